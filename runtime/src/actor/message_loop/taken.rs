//! The messages that an actor has taken from its mailbox, and the choice of the next one to handle.
//!
//! Events that a handler has scheduled to run next come first, then the closures of `Cx::then_ahead` whose turn it is, then
//! postponed messages whose guard holds, then the closures of `Cx::then` whose turn it is, and then the batch. All but the last
//! are called *priority items*. Calls whose callers have given up are skipped.

use super::gating;
use crate::actor::Actor;
use crate::actor::cell::{ActorCell, ActorRecord};
use crate::actor::context::Cx;
use crate::actor::events::{Exit, Info};
use crate::diagnostics::problems::Loss;
use crate::error::CallError;
use crate::hosting::backlog::{self, Inherit, SessionLost};
use crate::hosting::gate::Admission;
use crate::hosting::handoff::Handoff;
use crate::interface::table::methods_len;
use crate::lazy::Outlined;
use crate::mailbox::Item;
use crate::mailbox::leftovers::Leftovers;
use crate::mailbox::postponed::{Postponed, waits_for};
use crate::mailbox::queue::Queue;
use crate::message::erased::{AnyItem, Typed};
use crate::node::Node;

/// The messages that an actor has taken from its mailbox, but has not started to handle. Dropping this leaves them to the
/// next instance, as far as that is possible.
pub(super) struct TakenMessages<'a, A: Actor> {
    pub(super) cx: &'a mut Cx<A>,
    pub(super) batch: Queue<Item<A::Message>>,
    /// `None` until a message is postponed, because most actors have no guards, and this is stored in every actor's task.
    postponed: Outlined<Box<Postponed>>,
}

/// What [`TakenMessages::peek`] has found.
///
/// This is separate from [`Next`], whose `match` costs a jump table and a copy of the message.
#[derive(Clone, Copy)]
pub(super) enum Front {
    /// The batch begins with a message that can be handled at once, by the method with this index.
    ReadyMessage {
        method: usize,
    },
    /// The batch is empty, and there is no stop request, gate, waiting sender or priority item to attend to.
    Empty,
    Other,
}

/// What an actor's loop does next.
pub(super) enum Next<M> {
    /// Handle this item. If it is an event, it is already in the form that the actor sees.
    Item(Item<M>),
    /// Handle nothing, because the item was postponed or is no longer wanted.
    Skip,
    /// Wait for the gate.
    WaitForGate,
    /// Ask the mailbox, which returns the next batch, or the reason to stop.
    RefillOrStop,
}

impl<'a, A: Actor> TakenMessages<'a, A> {
    #[inline]
    pub(super) fn new(cx: &'a mut Cx<A>) -> Self {
        let mut taken = Self { cx, batch: Queue::default(), postponed: Outlined::NONE };
        // The casts that an earlier instance has left are older than anything in the mailbox.
        if taken.cx.handoff().is_some_and(Handoff::has_backlog) {
            taken.batch.push_back(Item::Info(Info::new(Inherit)));
        }
        taken
    }

    /// Looks at what comes next, without taking it.
    #[inline]
    pub(super) fn peek(&mut self, actor: &A, cell: &ActorCell<A>) -> Front {
        if self.needs_checks(cell) || self.cx.common.may_have_next() || self.has_postponed() {
            return Front::Other;
        }

        let Some(item) = self.batch.front() else { return Front::Empty };
        let Item::Message(message) = item else { return Front::Other };
        if waits_for(actor, message).is_some() || A::is_given_up(message) {
            return Front::Other;
        }
        Front::ReadyMessage { method: A::method_index(message) }
    }

    /// Whether there are events that a handler has scheduled to run next, closures that are due, or postponed messages.
    #[inline]
    pub(super) fn has_priority_items(&mut self) -> bool {
        self.cx.common.has_next() || self.has_postponed()
    }

    #[inline]
    fn has_postponed(&self) -> bool {
        self.postponed.as_ref().is_some_and(|postponed| !postponed.is_empty())
    }

    /// Called when the actor stops. On a draining node, an actor without a successor fails its unhandled calls, so that their
    /// callers can retry elsewhere.
    #[inline]
    pub(super) fn reject_if_draining(&mut self, node: &Node) {
        if node.is_draining() && self.cx.handoff().is_none() {
            self.dispose(|leftovers| leftovers.reject());
        }
    }

    /// Passes the unhandled messages on at once, instead of when this is dropped.
    #[cold]
    pub(super) fn leave_to_next_instance(&mut self) {
        self.dispose(|leftovers| leftovers.leave());
        self.postponed = Outlined::NONE;
    }

    /// Whether the actor must stop, must wake senders that wait for room, has a gate, or is exiting.
    #[inline]
    fn needs_checks(&mut self, cell: &ActorCell<A>) -> bool {
        cell.mailbox.needs_attention() || self.cx.common.checks_messages()
    }

    /// Takes the next item, and records which handler is about to run.
    #[inline(never)]
    pub(super) fn begin_next(&mut self, actor: &A, cell: &ActorCell<A>) -> Next<A::Message> {
        self.cx.common.consider_closures(&self.batch, &cell.mailbox);
        let next = if self.needs_checks(cell) {
            self.next_checked(actor, cell)
        } else if self.has_priority_items()
            && let Some(item) = self.take_priority_item(actor, cell)
        {
            unless_given_up(cell, item)
        } else {
            self.next_from_batch(actor, cell)
        };

        if let Next::Item(item) = &next {
            let method = match item.message() {
                Some(message) => A::method_index(message),
                // All events begin with the index after the last call or cast.
                None => const { methods_len(A::METHOD_NAMES, A::INTERFACES) },
            };
            cell.activity.begin(method);
        }
        next
    }

    /// The slow path, for an actor that [needs checks](Self::needs_checks).
    #[cold]
    fn next_checked(&mut self, actor: &A, cell: &ActorCell<A>) -> Next<A::Message> {
        self.cx.common.finish_passivation(cell);
        if cell.mailbox.is_stopping() {
            return Next::RefillOrStop;
        }

        let next = match self.admission() {
            Admission::Open => self.next_admitted(actor, cell),
            Admission::Wait => Next::WaitForGate,
            Admission::Exit(reason) => {
                cell.mailbox.stop(reason);
                Next::RefillOrStop
            }
        };

        cell.mailbox.make_room();
        next
    }

    /// Asks the actor's gate, if it has one and a handler may run next.
    fn admission(&mut self) -> Admission {
        let Some(gate) = self.cx.any_gate() else { return Admission::Open };
        let has_work =
            self.batch.front().is_some_and(gating::needs_admission) || self.has_priority_items();
        if has_work { gate.admit() } else { Admission::Open }
    }

    /// Takes the next item once the gate, if there is one, has admitted it.
    fn next_admitted(&mut self, actor: &A, cell: &ActorCell<A>) -> Next<A::Message> {
        let next = self.next_unexpired(actor, cell);
        let Next::Item(mut item) = next else { return next };
        let Some(message) = item.message_mut() else { return Next::Item(item) };

        // An exiting actor begins no call that it might answer only later. After `NoProc`, the caller can retry.
        if A::defers_reply(message) && self.cx.common.is_exiting() {
            if let Some(call) = item.into_message() {
                cell.any().refuse(&mut Typed::<A>::new(call), CallError::NoProc);
            }
            return Next::Skip;
        }

        if let Some(gate) = self.cx.any_gate() {
            gating::begin_message(gate, cell, message);
        }
        Next::Item(item)
    }

    /// Takes the next item, and refuses the expired calls before it, so that they do not each use up an admission, which may
    /// cost a round trip. The admission is valid for that item, since the whole batch arrived before it was requested.
    fn next_unexpired(&mut self, actor: &A, cell: &ActorCell<A>) -> Next<A::Message> {
        while let Some(item) = self.take_priority_item(actor, cell) {
            if let Next::Item(item) = unless_given_up(cell, item) {
                return Next::Item(item);
            }
        }

        while self.batch.front().and_then(Item::message).is_some_and(A::is_given_up)
            && let Some(call) = self.batch.pop_front()
        {
            cell.mailbox.note_handled();
            refuse_given_up(cell, Typed::<A>::erase(call));
        }

        self.next_from_batch(actor, cell)
    }

    fn take_priority_item(&mut self, actor: &A, cell: &ActorCell<A>) -> Option<Item<A::Message>> {
        if let Some(info) = self.cx.common.take_next(cell) {
            return Some(Item::Info(info));
        }

        // A postponed message has left the batch, so it is ahead of every closure that keeps its order.
        if let Some(postponed) = self.postponed.as_mut()
            && let Some(item) = postponed.take_ready(&|method| actor.admits(method), &cell.mailbox)
        {
            self.cx.common.note_postponed_taken();
            return Some(Typed::<A>::restore(item));
        }

        Some(Item::Info(self.cx.common.take_kept_closure()?))
    }

    /// Takes the next item of the batch, and postpones it if it is a message whose guard does not hold.
    fn next_from_batch(&mut self, actor: &A, cell: &ActorCell<A>) -> Next<A::Message> {
        let item = match self.batch.pop_front() {
            None => return Next::RefillOrStop,
            Some(Item::Info(info)) => return self.on_event(info, cell),
            Some(item) => item,
        };

        // A postponed message leaves the mailbox too, so that the message which would satisfy its guard finds room.
        cell.mailbox.note_handled();
        if let Some(message) = item.message()
            && let Some(method) = waits_for(actor, message)
        {
            self.postponed.get_or_insert_default().postpone(cell, method, Typed::<A>::erase(item));
            return Next::Skip;
        }

        unless_given_up(cell, item)
    }

    /// Handles an event that is meant for the runtime, and returns any other in the form that the actor sees.
    #[inline]
    fn on_event(&mut self, info: Info, cell: &ActorCell<A>) -> Next<A::Message> {
        self.cx.common.note_event_taken();
        if info.is::<Inherit>() {
            self.inherit(cell);
            return Next::Skip;
        }
        if info.is::<SessionLost>() {
            if let Some(postponed) = self.postponed.as_mut()
                && let Ok(marker) = info.downcast()
            {
                postponed.keep_marker(marker);
            }
            return Next::Skip;
        }

        let Some(info) = self.cx.unwrap(info) else { return Next::Skip };
        if stops_with_parent(cell, &info) {
            return Next::Skip;
        }
        Next::Item(Item::Info(info))
    }

    /// Puts the next chunk of an earlier instance's backlog at the front of the batch.
    fn inherit(&mut self, cell: &ActorCell<A>) {
        if let Some(postponed) = self.postponed.as_mut() {
            postponed.note_inherited();
        }

        if let Some(handoff) = self.cx.handoff() {
            backlog::inherit(self.cx.node(), cell, handoff, &mut |item| {
                self.batch.push_front(Typed::<A>::restore(item));
            });
        }
    }

    /// Passes the remaining messages to `dispose` without their type, so that its code is compiled only once.
    #[cold]
    fn dispose(&mut self, dispose: fn(Leftovers<'_>)) {
        let (cell, common) = self.cx.parts();
        let batch = &mut || Some(Typed::<A>::erase(self.batch.pop_front()?));
        dispose(Leftovers { cell, common, postponed: self.postponed.as_deref_mut(), batch });
    }
}

impl<A: Actor> Drop for TakenMessages<'_, A> {
    fn drop(&mut self) {
        if self.cx.handoff().is_some() || !self.batch.is_empty() || self.postponed.is_some() {
            self.dispose(|leftovers| leftovers.leave());
        }
    }
}

/// Counts and refuses a call whose caller has given up, and returns any other item.
fn unless_given_up<A: Actor>(cell: &ActorCell<A>, item: Item<A::Message>) -> Next<A::Message> {
    if !item.message().is_some_and(A::is_given_up) {
        return Next::Item(item);
    }
    refuse_given_up(cell, Typed::<A>::erase(item));
    Next::Skip
}

#[cold]
fn refuse_given_up(cell: &dyn ActorRecord, mut item: AnyItem) {
    cell.report_loss(Loss::GivenUp, 1, &"");
    if let Some(call) = item.message_mut() {
        cell.refuse(&mut **call, CallError::Timeout);
    }
}

/// Stops the actor if `info` is an exit from the parent that spawned it with a link. The actor exits with its parent even if it
/// traps exits. Source: how OTP's `gen_server` handles the exit of its parent.
fn stops_with_parent(cell: &dyn ActorRecord, info: &Info) -> bool {
    let Some(exit) = info.get::<Exit>() else { return false };
    if cell.core().parent() != Some(&exit.pid) {
        return false;
    }

    // The supervisor of owned children keeps running while they drain.
    let is_intercepted = cell.core().is_supervisor() && cell.core().intercept_stop(&exit.reason);
    if !is_intercepted {
        cell.mailbox().stop(exit.reason.clone());
    }
    true
}
