//! Records the exit of an actor on its own node: in the journal, and in the log unless a supervisor logs it.

use tracing::field::display;

use crate::actor::activity::Activity;
use crate::actor::cell::AnyCell;
use crate::actor::lifecycle::Core;
use crate::diagnostics::journal::{Details, Topic, format_truncated};
use crate::diagnostics::log_limit::LogRate;
use crate::escaped::Escaped;
use crate::node::Node;
use crate::panics::catch_panic;
use crate::reason::{ExitClass, ExitReason};

/// An error or a panic of which no supervisor and no spawner is told.
pub(crate) struct UnseenFailure {
    key: Option<String>,
    method: Option<&'static str>,
}

impl Node {
    /// Adds an exit to the journal, unless it was a planned one. Returns what the log must say about it.
    pub(crate) fn record_exit(
        &self,
        actor: &dyn AnyCell,
        reason: &ExitReason,
    ) -> Option<UnseenFailure> {
        let core = actor.core();
        let kind = failure_kind(core, reason)?;
        let is_supervised = core.is_supervised() && core.parent().is_some();
        let is_running_program =
            actor.activity().is_some_and(|it| !it.is_built_in() && !it.is_starting());
        let has_crashed = matches!(reason, ExitReason::Error(_) | ExitReason::Panic(_));

        let key = core.handoff().map(|it| format_truncated(String::new(), &it.address()));
        let method = actor.activity().and_then(Activity::note_failure);
        let unseen = if has_crashed && is_running_program && !is_supervised {
            Some(UnseenFailure { key: key.clone(), method })
        } else {
            None
        };

        let details = Details { count: 0, key, method, is_supervised: Some(is_supervised) };
        let pid = Some(core.pid());
        self.journal().push((Topic::Failures, kind), &core.type_name(), pid, reason, details);
        unseen
    }

    pub(crate) fn log_failure(
        &self,
        actor: &dyn AnyCell,
        failure: UnseenFailure,
        reason: &ExitReason,
    ) {
        let (pid, kind) = (actor.core().pid(), actor.core().type_name());
        let Some(line) = self.admit_log_line(LogRate::BURST, "actor failed", kind) else { return };

        let UnseenFailure { key, method } = failure;
        let key = key.map(|key| display(Escaped(key)));
        // The program's subscriber may panic, and the actor's links have not been told yet.
        let _ = catch_panic(|| {
            tracing::warn!(node = %self.name(), %pid, kind, key, method, %reason, omitted = line.omitted, "actor failed");
        });
    }
}

/// Returns the label of an exit in the journal, or `None` if it is no failure.
fn failure_kind(actor: &Core, reason: &ExitReason) -> Option<&'static str> {
    match reason.class() {
        // In the last two cases, a newer actor has taken this one's place, as the program intends.
        ExitClass::Normal
        | ExitClass::Shutdown
        | ExitClass::Passivation
        | ExitClass::NewerClaim
        | ExitClass::Replaced => None,
        ExitClass::Stopped if actor.is_stopped_by_ractor(reason) => None,
        ExitClass::Killed => Some("Killed"),
        ExitClass::NoProc => Some("NoProc"),
        ExitClass::NoConnection => Some("NoConnection"),
        ExitClass::Panic => Some("Panic"),
        ExitClass::Error => Some("Error"),
        ExitClass::NameConflict
        | ExitClass::NoStore
        | ExitClass::NoResident
        | ExitClass::Stopped
        | ExitClass::Other => Some("Custom"),
    }
}
