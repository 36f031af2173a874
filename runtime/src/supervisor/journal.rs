//! A supervisor's entries in the journal of its node.

use std::fmt;

use crate::diagnostics::journal::Topic;
use crate::pid::AnyPid;

/// Adds an entry about a child to the journal of its supervisor's node.
pub(super) fn record_in_journal(
    supervisor: &AnyPid,
    kind: &'static str,
    child: &str,
    why: &dyn fmt::Display,
) {
    if let Some(node) = supervisor.home().owner() {
        node.journal().note((Topic::Children, kind), &child, Some(supervisor), why);
    }
}
