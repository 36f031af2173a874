//! Decides which actors of a set have work, and when all of it is done.
//!
//! An actor that is given work is *marked*, and gets a marker behind that work. It stays marked until it has reached the marker.
//! What a marked actor sends is work too, so marks follow the work from mailbox to mailbox.
//!
//! A *round* ends when its marks are gone, and those that followed from them. Work from outside of the set is left to the next
//! round, so that a caller who never pauses cannot hold one up.
//!
//! Invariant: the receiver of work is marked before its sender loses its mark.

use std::mem::{replace, take};

use crate::ordered::{OrdMap, OrdSet};

/// The marks of the actors, by their serials.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// The actors that need a marker.
    due: OrdMap<u64, Origin>,
    /// Those that have a marker of this round.
    asked: OrdMap<u64, Origin>,
    /// Those that had work outside of their mailboxes at their latest markers.
    occupied: OrdSet<u64>,
    /// Those that have had messages from [`Origin::Background`].
    background: OrdSet<u64>,
    was_background_awaited: bool,
    round: u64,
    was_passed_on: bool,
    was_quiet: bool,
}

/// Where work has come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// A member without a mark, which may be handling a one-shot timer or the item of a stream, or a broadcast from outside.
    /// That may be periodic, so these messages are awaited only once, after all other work.
    Background,
    Outside,
    Inside,
}

/// Identifies a marker.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MarkerId {
    pub(crate) actor: u64,
    round: u64,
}

/// What an actor has found at its marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    NoWork,
    /// It owed replies, and has sent them since. The handler that sent the last one may still be running.
    Replied,
    /// It has work outside of its mailbox, whose end nothing reports.
    Occupied,
}

/// How a round has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Work is waiting outside of the mailboxes.
    Waiting,
    PassedOn,
    /// One more round must handle what has come from outside during this one, which may have been long.
    Quiet,
    Done,
}

impl Marks {
    pub(crate) fn mark(&mut self, actor: u64, origin: Origin) {
        if origin == Origin::Background {
            self.background.insert(actor);
            return;
        }

        let known = self.due.entry(actor).or_insert(origin);
        *known = origin.max(*known);
        self.was_passed_on |= origin == Origin::Inside;
    }

    pub(crate) fn is_marked(&self, actor: u64) -> bool {
        self.due.contains_key(&actor)
            || self.asked.contains_key(&actor)
            || self.occupied.contains(&actor)
    }

    /// Lists the marked actors, some of them twice.
    pub(super) fn marked(&self) -> impl Iterator<Item = &u64> {
        self.due.keys().chain(self.asked.keys()).chain(&self.occupied)
    }

    pub(super) fn occupied(&self) -> &OrdSet<u64> {
        &self.occupied
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.due.is_empty() && self.asked.is_empty() && self.occupied.is_empty()
    }

    /// Returns the markers to send. An actor gets its next marker only when it has reached the previous one.
    pub(crate) fn take_due(&mut self) -> Vec<MarkerId> {
        let mut markers = Vec::new();
        for (actor, origin) in take(&mut self.due) {
            if self.asked.contains_key(&actor) {
                self.due.insert(actor, origin);
            } else {
                self.asked.insert(actor, origin);
                markers.push(MarkerId { actor, round: self.round });
            }
        }
        markers
    }

    pub(crate) fn on_reached(&mut self, MarkerId { actor, round }: MarkerId, finding: Finding) {
        if round != self.round {
            return;
        }

        self.asked.remove(&actor);
        match finding {
            Finding::NoWork => _ = self.occupied.remove(&actor),
            Finding::Replied => {
                self.occupied.remove(&actor);
                self.mark(actor, Origin::Outside);
            }
            Finding::Occupied => _ = self.occupied.insert(actor),
        }
    }

    /// Stops waiting for an actor that will not reach its marker.
    pub(crate) fn excuse(&mut self, actor: u64) {
        self.due.remove(&actor);
        self.asked.remove(&actor);
        self.occupied.remove(&actor);
    }

    pub(crate) fn recheck_occupied(&mut self) {
        for actor in self.occupied.clone() {
            self.mark(actor, Origin::Outside);
        }
    }

    /// Begins a round that waits for all marked actors.
    pub(crate) fn begin_round(&mut self) {
        let with_messages =
            take(&mut self.due).into_keys().chain(take(&mut self.asked).into_keys());
        for actor in with_messages.chain(take(&mut self.occupied)) {
            self.due.insert(actor, Origin::Inside);
        }
        self.round += 1;
        self.was_passed_on = false;
    }

    pub(crate) fn is_round_over(&self) -> bool {
        self.asked.values().chain(self.due.values()).all(|origin| *origin == Origin::Outside)
    }

    pub(crate) fn end_round(&mut self, has_queued_casts: bool) -> Outcome {
        let is_waiting = has_queued_casts || !self.occupied.is_empty();
        let was_quiet = replace(&mut self.was_quiet, !is_waiting && !self.was_passed_on);
        if is_waiting {
            Outcome::Waiting
        } else if self.was_passed_on {
            Outcome::PassedOn
        } else if !was_quiet {
            Outcome::Quiet
        } else if self.background.is_empty() || self.was_background_awaited {
            Outcome::Done
        } else {
            self.was_background_awaited = true;
            for actor in take(&mut self.background) {
                self.mark(actor, Origin::Outside);
            }
            Outcome::Quiet
        }
    }
}
