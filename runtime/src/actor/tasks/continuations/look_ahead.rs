//! Finds the closures of `Cx::then` that have nothing but calls ahead of them.
//!
//! The actor reads its batch, and then its mailbox's queue, up to the first cast or event. Each [`ReadyMarker`] on the way is
//! *cleared*, which means that its closures may run. No item moves, and senders do no work for this.
//!
//! An overloaded actor may have thousands of calls ahead of each closure, so it remembers how far it has read, and reads each
//! item about once. Invariant: it never remembers more items than are really passable at the front of the mailbox.

use std::any::Any;
use std::ops::ControlFlow;

use super::ReadyMarker;
use crate::actor::Actor;
use crate::actor::events::Info;
use crate::call::no_deadline::ReplyDropped;
use crate::drain::{CheckDrained, DrainMarker};
use crate::hosting::backlog::SessionLost;
use crate::hosting::gate::AskGate;
use crate::mailbox::queue::Queue;
use crate::mailbox::{AnyMailbox, AnyQueue, Item};

/// Reads the queues of one actor type. Only `Cx::then` creates it, so other actors get no code for it.
#[derive(Clone, Copy)]
pub(crate) struct Scanner {
    visit_from: fn(&dyn AnyQueue, usize, Visitor<'_>) -> ControlFlow<()>,
}

type Visitor<'a> = &'a mut dyn FnMut(Queued) -> ControlFlow<()>;

/// What an item of the mailbox means for the closures behind it.
enum Queued {
    /// A call, or an event that only the runtime sees.
    Passable,
    Marker(ReadyMarker),
    /// A cast or an event.
    Barrier,
}

/// How far an actor has read ahead. A *position* counts the messages and events that the actor has taken.
#[derive(Default)]
pub(crate) struct LookAhead {
    /// The latest marker that has no cast or event ahead of it.
    cleared: ReadyMarker,
    /// The number of taken events. The mailbox counts the messages.
    events_taken: u64,
    /// The position of the first item that is not known to be passable.
    passable_until: u64,
    /// Whether that item is a barrier. Otherwise, it had not arrived yet.
    is_at_barrier: bool,
    /// The mailbox's count of dropped messages at that time.
    dropped: u64,
}

impl Scanner {
    pub(crate) fn of<A: Actor>() -> Self {
        Self { visit_from: visit_from::<A> }
    }

    pub(super) fn ends_with_marker(self, queue: &dyn AnyQueue) -> bool {
        matches!(self.item_at(queue, queue.len().saturating_sub(1)), Some(Queued::Marker(_)))
    }

    fn item_at(self, queue: &dyn AnyQueue, index: usize) -> Option<Queued> {
        let mut found = None;
        let _ = (self.visit_from)(queue, index, &mut |item| {
            found = Some(item);
            ControlFlow::Break(())
        });
        found
    }
}

fn visit_from<A: Actor>(queue: &dyn AnyQueue, start: usize, visit: Visitor<'_>) -> ControlFlow<()> {
    let Some(queue) = (queue as &dyn Any).downcast_ref::<Queue<Item<A::Message>>>() else {
        unreachable!("an actor scans only its own queues")
    };

    queue.visit_from(start, &mut |item| {
        visit(match item {
            Item::Info(info) => Queued::of_event(info),
            _ if item.message().is_some_and(A::is_call) => Queued::Passable,
            Item::Message(_) | Item::Traced(_) => Queued::Barrier,
        })
    })
}

impl Queued {
    fn of_event(info: &Info) -> Self {
        if let Some(marker) = info.get::<ReadyMarker>() {
            return Self::Marker(*marker);
        }

        let runs_no_handler = info.is::<DrainMarker>()
            || info.is::<CheckDrained>()
            || info.is::<SessionLost>()
            || info.is::<AskGate>()
            || info.is::<ReplyDropped>();
        if runs_no_handler { Self::Passable } else { Self::Barrier }
    }
}

impl LookAhead {
    pub(crate) const fn note_event_taken(&mut self) {
        self.events_taken += 1;
    }

    pub(crate) fn note_marker_taken(&mut self, marker: ReadyMarker) {
        self.cleared = self.cleared.max(marker);
    }

    /// Reads on as far as possible, and returns the latest cleared marker.
    pub(crate) fn advance(
        &mut self,
        scanner: Scanner,
        batch: &dyn AnyQueue,
        mailbox: &AnyMailbox,
    ) -> ReadyMarker {
        let position = mailbox.handled() + self.events_taken;
        let is_before_known_barrier = self.is_at_barrier && position <= self.passable_until;
        // An actor that works through a backlog of casts must not contend with their senders for the lock.
        if is_before_known_barrier || matches!(scanner.item_at(batch, 0), Some(Queued::Barrier)) {
            return self.cleared;
        }

        mailbox.inspect_queue(|queue, dropped| {
            // `DropOldest` removes a message and at most one marker. Each may have moved an unread item into the known range.
            let removed = 2 * (dropped - self.dropped);
            let known = self.passable_until.saturating_sub(position + removed);
            self.dropped = dropped;
            self.passable_until = position + known;

            let mut visit = |item| {
                match item {
                    Queued::Passable => {}
                    Queued::Marker(marker) => self.cleared = self.cleared.max(marker),
                    Queued::Barrier => return ControlFlow::Break(()),
                }
                self.passable_until += 1;
                ControlFlow::Continue(())
            };

            let start = known as usize;
            let start_in_queue = start.saturating_sub(batch.len());
            self.is_at_barrier = (scanner.visit_from)(batch, start, &mut visit).is_break()
                || (scanner.visit_from)(queue, start_in_queue, &mut visit).is_break();
        });
        self.cleared
    }
}
