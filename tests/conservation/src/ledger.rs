//! The record of what was sent, what each sender was told, and what the worker has handled.

use std::time::Duration;

use starlings::prelude::*;

use crate::senders::Kind;

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) phase: Phase,
    /// The messages in the order sent. A message's id is its index.
    pub(crate) entries: Vec<Entry>,
    /// The ids in the order in which their handlers began.
    pub(crate) handled: Vec<usize>,
    /// The id of the message whose handler has crashed.
    pub(crate) crashed_on: Option<usize>,
    /// The node of each instance that has finished `init`.
    pub(crate) instances: Vec<NodeId>,
    /// How often `init` has failed or hung.
    pub(crate) bad_starts: usize,
}

/// How far a case has come.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    #[default]
    Before,
    /// The first instance is held up, under pressure, or exiting.
    Disturbed,
    /// The first instance has exited, so its mailbox cannot take a message with it.
    Exited,
    /// The event is over, and all queues have emptied.
    After,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) sender: usize,
    pub(crate) node: NodeId,
    pub(crate) kind: Kind,
    pub(crate) sent_in: Phase,
    pub(crate) timeout: Duration,
    pub(crate) outcome: Outcome,
    /// How long the sender waited for the outcome.
    pub(crate) waited: Duration,
    /// The instances that have begun to handle the message, as indexes into [`Ledger::instances`].
    pub(crate) handled_by: Vec<usize>,
}

/// What a sender was told.
#[derive(Debug, PartialEq)]
pub(crate) enum Outcome {
    Waiting,
    /// A cast was accepted, or a call got its whole reply.
    Ok,
    /// A call got another reply than its own.
    WrongReply(String),
    /// The errors of pids and casts are converted to this type.
    Failed(RefError),
    /// The sender dropped the future.
    Abandoned,
}

impl Entry {
    pub(crate) fn is_handled(&self) -> bool {
        !self.handled_by.is_empty()
    }

    pub(crate) fn is_lost_cast(&self) -> bool {
        self.kind.is_cast() && self.outcome == Outcome::Ok && !self.is_handled()
    }
}
