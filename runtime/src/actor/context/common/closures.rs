//! Takes turns between the closures of `Cx::then` and `Cx::then_ahead`, and an actor's other work.
//!
//! A *round* runs the closures of one [`Order`] that were due when it began. A closure of `then_ahead` is due as soon as it is
//! ready, and one of `then` when its marker is [cleared](LookAhead).
//!
//! The next round begins only after the actor has taken a message or an event, so neither side starves the other. There is
//! always such an event, because a closure that a round has missed has a marker in the mailbox.

use std::sync::Arc;

use super::{Common, Started};
use crate::actor::context::Continuation;
use crate::actor::events::Info;
use crate::actor::tasks::Tasks;
use crate::actor::tasks::continuations::look_ahead::{LookAhead, Scanner};
use crate::actor::tasks::continuations::{Continuations, Order, Ready, ReadyMarker};
use crate::mailbox::{AnyMailbox, AnyQueue};
use crate::panics::discard;

/// The state of an actor that has started a continuation.
pub(super) struct Closures {
    shared: Arc<Continuations>,
    kept: Round,
    ahead: Round,
    look_ahead: LookAhead,
}

#[derive(Default)]
struct Round {
    /// How many closures of the current round are left.
    due: usize,
    /// The count of handled messages when the latest round began, unless the actor has taken an uncounted item since.
    /// Comparing counts keeps this bookkeeping off the fast path of messages.
    began_at: Option<u64>,
}

impl Round {
    fn may_begin(&self, handled: u64) -> bool {
        self.due == 0 && self.began_at != Some(handled)
    }

    const fn begin(&mut self, due: usize, handled: u64) {
        if due > 0 {
            *self = Self { due, began_at: Some(handled) };
        }
    }
}

impl Closures {
    #[inline]
    pub(super) const fn has_due(&self) -> bool {
        self.kept.due > 0 || self.ahead.due > 0
    }

    #[inline]
    pub(super) fn has_ready(&self) -> bool {
        self.shared.has_ready()
    }

    fn begin_rounds(&mut self, batch: &dyn AnyQueue, mailbox: &AnyMailbox) {
        let handled = mailbox.handled();
        if self.ahead.may_begin(handled) {
            self.ahead.begin(self.shared.count_ready(Order::Ahead), handled);
        }

        let ready = self.shared.count_ready(Order::Kept);
        if self.kept.may_begin(handled) && ready > 0 {
            let cleared = self.look_ahead.advance(self.shared.scanner, batch, mailbox);
            let due = self.shared.count_kept_until(cleared);
            // The actor is going to be killed, possibly before it has reached the markers.
            let overtakes = due < ready && mailbox.is_overdue();
            self.kept.begin(if overtakes { ready } else { due }, handled);
        }
    }

    const fn allow_rounds(&mut self) {
        self.kept.began_at = None;
        self.ahead.began_at = None;
    }

    fn take_due(&mut self, order: Order, tasks: &Tasks) -> Option<Continuation> {
        let round = match order {
            Order::Kept => &mut self.kept,
            Order::Ahead => &mut self.ahead,
        };

        while round.due > 0 {
            round.due -= 1;
            if let Some(continuation) = unless_cancelled(self.shared.take_oldest(order)?, tasks) {
                return Some(continuation);
            }
        }
        None
    }
}

fn unless_cancelled(ready: Ready, tasks: &Tasks) -> Option<Continuation> {
    if tasks.finish_continuation(ready.task) {
        return Some(ready.continuation);
    }

    discard(ready);
    None
}

impl Common {
    /// Returns what the actor shares with the tasks of its continuations, and creates that on first use.
    pub(crate) fn share_continuations(&mut self, scanner: Scanner) -> Arc<Continuations> {
        self.started();
        let Some(started) = self.started.get_mut() else { unreachable!("it was just created") };

        let closures = started.closures.get_or_insert_with(|| {
            Box::new(Closures {
                shared: Arc::new(Continuations::new(scanner)),
                kept: Round::default(),
                ahead: Round::default(),
                look_ahead: LookAhead::default(),
            })
        });
        Arc::clone(&closures.shared)
    }

    pub(crate) fn continuations(&self) -> Option<&Arc<Continuations>> {
        Some(&self.started.get()?.closures.as_ref()?.shared)
    }

    #[inline]
    fn closures(&mut self) -> Option<&mut Closures> {
        self.started.get_mut()?.closures.as_deref_mut()
    }

    /// Begins a round if closures are due and it is their turn. `batch` holds the items that the actor has taken from `mailbox`.
    #[inline]
    pub(crate) fn consider_closures(&mut self, batch: &dyn AnyQueue, mailbox: &AnyMailbox) {
        if let Some(closures) = self.closures()
            && closures.has_ready()
        {
            closures.begin_rounds(batch, mailbox);
        }
    }

    /// Gives the closures their next turn after a postponed message, which the mailbox does not count again.
    #[inline]
    pub(crate) fn note_postponed_taken(&mut self) {
        if let Some(closures) = self.closures() {
            closures.allow_rounds();
        }
    }

    /// Gives the closures their next turn after an event of the batch, which the mailbox does not count.
    #[inline]
    pub(crate) fn note_event_taken(&mut self) {
        if let Some(closures) = self.closures() {
            closures.allow_rounds();
            closures.look_ahead.note_event_taken();
        }
    }

    pub(super) fn note_marker_taken(&mut self, marker: ReadyMarker) {
        if let Some(closures) = self.closures() {
            closures.look_ahead.note_marker_taken(marker);
        }
    }

    /// Takes the next closure of `Cx::then` in the current round.
    pub(crate) fn take_kept_closure(&mut self) -> Option<Info> {
        self.started.get_mut()?.take_due_closure(Order::Kept)
    }

    /// Takes any closure that is ready. This is for a stopping actor, which has no messages left to wait for.
    pub(crate) fn take_ready_closure(&self) -> Option<Continuation> {
        let shared = self.continuations()?;
        loop {
            let ready =
                shared.take_oldest(Order::Ahead).or_else(|| shared.take_oldest(Order::Kept))?;
            if let Some(continuation) = unless_cancelled(ready, &self.started().tasks) {
                return Some(continuation);
            }
        }
    }
}

impl Started {
    pub(super) fn take_due_closure(&mut self, order: Order) -> Option<Info> {
        self.closures.as_mut()?.take_due(order, &self.tasks).map(Info::new)
    }
}
