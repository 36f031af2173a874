//! The actor's side of a reminder: the commit of its handler also ends its job.
//!
//! A handler cannot wait for a read, so the [worker](super::reminding) reads the job. It first leaves a [`Ticket`] with the instance.
//! The answer passes the output gate, so the read sees every earlier commit, and any later change of the reminder revokes the ticket.
//!
//! Invariant: a handler runs only for a job that no commit of its actor has ended, cancelled or replaced.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use starlings_runtime::Cx;
use tokio::sync::oneshot;

use super::Durable;
use super::book::{Book, Receipt, Staged};
use super::serving::apply;
use super::turn::{add_change, instance_of};
use super::wire::{Message, Occurrence, ReminderId, Response, Ticket};
use crate::error::TableError;
use crate::saved::commit::Change;
use crate::saved::instance::Instance;
use crate::store::StateKey;
use crate::transaction::Tx;

/// Most tickets of one instance, beyond which the oldest is revoked. Its reminders overlap only after a dispatcher has failed.
const TICKETS_MAX: usize = 16;

thread_local! {
    static MISSED: Cell<u64> = const { Cell::new(0) };
}

/// The extension of a node that ends the job of a reminder, and adds its [successor](Occurrence::successor).
#[derive(Debug)]
pub struct EndReminder(pub End);

/// The extension of a node that cancels all reminders of an actor.
#[derive(Debug)]
pub struct CancelReminders(pub fn(&mut Tx<'_>, &StateKey) -> Result<(), TableError>);

type End = fn(&mut Tx<'_>, &ReminderId, Option<&[u8]>) -> Result<(), TableError>;

/// Returns [`Occurrence::missed`] for the message that this thread is decoding. A `Reminder` cannot carry the number itself, because
/// its schema is part of its handler's key.
#[must_use]
pub fn missed_occurrences() -> u64 {
    MISSED.get()
}

/// Revokes the tickets of the reminders that the running handler changes. After a rollback, the worker only has to ask again.
pub fn revoke_ticket<A: Durable>(cx: &Cx<A>, is_changed: impl Fn(&ReminderId) -> bool) {
    instance_of(cx).state.lock().book().tickets.retain(|ticket| !is_changed(&ticket.reminder));
}

/// Adds the cancellation of all reminders to the turn. An actor on a node without `Reminders` cannot have set any.
pub(super) fn cancel_all<A: Durable>(cx: &Cx<A>) {
    if let Some(cancel) = cx.node().find_extension::<CancelReminders>() {
        let key = instance_of(cx).key.clone();
        add_change(cx, crate::KEY_BYTES_MAX, move |tx| cancel.0(tx, &key));
        revoke_ticket(cx, |_| true);
    }
}

/// Runs the handler of a reminder. A handler that has no effect leaves the job alone, because it may only be a query before the
/// call that counts.
pub(super) fn remind<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    ticket: u64,
    occurrence: &Occurrence,
    message: Option<&Message>,
) -> Result<Response, Response> {
    let instance = instance_of(cx);
    let kept = instance.state.lock().book().tickets.iter().find(|kept| kept.id == ticket).cloned();
    let Ticket { reminder, .. } = kept.ok_or(Response::NoTicket)?;
    let Some(message) = message else { return Ok(instance.end_reminder(reminder, occurrence)) };

    let commits_before = instance.state.lock().output.persisted();
    let mut has_succeeded = false;
    MISSED.set(occurrence.missed);
    let reply = apply(actor, cx, message, &mut |_, is_err| {
        has_succeeded = !is_err;
        if has_succeeded {
            let ending = instance.take_ending(reminder.clone(), occurrence);
            instance.state.lock().book().staged.ending = ending;
        }
        Receipt::Reply
    });
    MISSED.set(0);

    let has_committed = instance.state.lock().output.persisted() > commits_before;
    reply.map(if has_succeeded && has_committed { Response::Ended } else { Response::Reply })
}

impl Book {
    fn take_ticket(&mut self, reminder: &ReminderId) -> Option<Ticket> {
        let index = self.tickets.iter().position(|ticket| ticket.reminder == *reminder)?;
        Some(self.tickets.remove(index))
    }
}

impl Instance {
    pub(super) fn watch(&self, ticket: Ticket) -> Response {
        if self.tables.node().find_extension::<EndReminder>().is_none() {
            return Response::Refused("the actor's node must run `Reminders`".to_owned());
        }

        let mut state = self.state.lock();
        let book = state.book();
        book.take_ticket(&ticket.reminder);
        if book.tickets.len() == TICKETS_MAX {
            book.tickets.remove(0);
        }
        book.tickets.push(ticket);
        Response::Done
    }

    fn end_reminder(self: &Arc<Self>, reminder: ReminderId, occurrence: &Occurrence) -> Response {
        let ending = self.take_ending(reminder, occurrence);
        let staged = Staged { ending, has_effects: true, ..Staged::default() };
        match self.commit_turn(None, staged, Receipt::Reply) {
            Ok(()) => Response::Ended(Bytes::new()),
            Err(error) => Response::Refused(error.to_string()),
        }
    }

    /// Uses the ticket up. If the handler has revoked it, by cancelling or replacing its own reminder, that has no successor.
    fn take_ending(&self, reminder: ReminderId, occurrence: &Occurrence) -> Option<Change> {
        let end = self.tables.node().find_extension::<EndReminder>()?.0;
        let is_revoked = self.state.lock().book().take_ticket(&reminder).is_none();
        let successor = if is_revoked { None } else { occurrence.successor.clone() };
        let apply = move |tx: &mut Tx<'_>| end(tx, &reminder, successor.as_deref());
        Some(Change { apply: Box::new(apply), caller: oneshot::channel().0 })
    }
}
