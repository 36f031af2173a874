//! Tracks the exits of linked actors from their arrival until the actor handles them, so that the actor can cancel
//! them.
//!
//! An `unlink` cancels an exit that is still in the mailbox. Linking again while an exit is in the mailbox creates a
//! new link, and the actor then receives the exits of both links.
//!
//! The exit of a supervised child is held back here, from the end of the child's `init` until the report of the start
//! is in its supervisor's mailbox. A supervisor therefore never sees a child's exit before its start.

use crate::actor::events::Exit;
use crate::ordered::{OrdMap, OrdSet};
use crate::pid::AnyPid;

/// The exits of linked actors that one actor has not handled yet.
#[derive(Debug, Default)]
pub(super) struct PendingExits {
    /// The exits in the mailbox.
    queued: OrdSet<(AnyPid, u64)>,
    /// The number of the latest exit.
    latest: u64,
    /// The children whose exits are held back, each with its exit if that has arrived. There is one entry for each
    /// start that has not been reported yet.
    held: OrdMap<AnyPid, Option<Exit>>,
}

/// The exit of a linked actor, as it is put in the mailbox. When the actor reads it, [`PendingExits::take`] tells whether it
/// has been cancelled.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct QueuedExit {
    pub(crate) exit: Exit,
    number: u64,
}

impl PendingExits {
    /// Records an exit. Returns it to be put in the mailbox, unless it is held back.
    pub(super) fn on_arrival(&mut self, exit: Exit) -> Option<QueuedExit> {
        if let Some(held) = self.held.get_mut(&exit.pid) {
            held.get_or_insert(exit);
            return None;
        }
        self.latest += 1;
        self.queued.insert((exit.pid.clone(), self.latest));
        Some(QueuedExit { exit, number: self.latest })
    }

    /// Cancels all exits of `pid` that have arrived so far.
    pub(super) fn cancel(&mut self, pid: &AnyPid) {
        if let Some(held) = self.held.get_mut(pid) {
            *held = None;
        }
        let taken = self.queued.range((pid.clone(), 0)..=(pid.clone(), u64::MAX)).cloned();
        for exit in taken.collect::<Vec<_>>() {
            self.queued.remove(&exit);
        }
    }

    /// Whether an exit of `pid` has arrived and has not been handled yet.
    pub(super) fn is_pending(&self, pid: &AnyPid) -> bool {
        let mut queued = self.queued.range((pid.clone(), 0)..=(pid.clone(), u64::MAX));
        queued.next().is_some() || self.held.get(pid).is_some_and(Option::is_some)
    }

    /// Removes the record of a queued exit. Returns `false` if the exit has been cancelled.
    pub(super) fn take(&mut self, QueuedExit { exit, number }: &QueuedExit) -> bool {
        self.queued.remove(&(exit.pid.clone(), *number))
    }

    pub(super) fn hold(&mut self, child: AnyPid) {
        self.held.insert(child, None);
    }

    /// Cancels the exits of `child`, and ends its `hold`.
    pub(super) fn forget(&mut self, child: &AnyPid) {
        self.cancel(child);
        self.held.remove(child);
    }

    pub(super) fn release(&mut self, child: &AnyPid) -> Option<QueuedExit> {
        let exit = self.held.remove(child)??;
        self.on_arrival(exit)
    }
}
