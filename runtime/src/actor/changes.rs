//! Tells whether an actor may have changed its state, which decides a conflict about its cluster name.
//!
//! The code that `#[actor]` generates reports each handler that takes `&mut self`. A message does not say who has sent it, so
//! what the actor and its tasks send to it is counted by method, and that many runs of the method are taken for its own.

use serde::{Deserialize, Serialize};

use crate::actor::Actor;
use crate::actor::context::Cx;
use crate::pid::AnyPid;

/// Which handlers with `&mut self` have run in an actor's life. It is sent between nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Changes {
    /// None.
    #[default]
    None,
    /// Only those of its timers, its events, and the messages from itself and its tasks. Taking a handed-on value counts as one.
    Own,
    /// One for a cast or a call from someone else.
    Requested,
}

impl AnyPid {
    /// Returns `None` unless this is a running local actor whose handlers the macro has seen.
    #[must_use]
    pub(crate) fn changes(&self) -> Option<Changes> {
        let record = self.home().owner()?.cell_of(self)?.into_record()?;
        if !record.actor_type().reports_changes {
            return None;
        }
        record.activity()?.changes()
    }
}

/// Called before a handler of a cast or a call that takes `&mut cx`.
#[inline]
pub fn note_changing_message<A: Actor>(cx: &Cx<A>) {
    cx.activity().note_changing_message();
}

/// Called before any other handler that takes `&mut cx`.
#[inline]
pub fn note_own_change<A: Actor>(cx: &Cx<A>) {
    cx.activity().note_own_change();
}
