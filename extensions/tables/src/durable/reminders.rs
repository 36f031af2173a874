//! The actor's side of a reminder: the commit of its handler also ends its job.
//!
//! A handler cannot wait for a read, so the [worker](super::reminder_worker) reads the job. It first leaves a [`Ticket`] with the instance.
//! The answer passes the output gate, so the read sees every earlier commit, and any later change of the reminder revokes the ticket.
//!
//! Invariant: a handler runs only for a job that no commit of its actor has ended, cancelled or replaced.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use starlings_runtime::Cx;
use starlings_runtime::internal::services::NodeForServices;

use super::Durable;
use super::in_memory::{Book, Receipt, Staged, instance_of};
use super::staging::add_change;
use super::submit::StateChange;
use super::wire::{Due, Occurrence, Proof, ReminderId, Response, Ticket, encode};
use crate::error::TableError;
use crate::proto::tree::Item as _;
use crate::service::Tables;
use crate::state::commit::{Apply, Change};
use crate::state::instance::Instance;
use crate::store::StateKey;
use crate::table::reserved::ReservedTable;
use crate::transaction::Tx;

/// Most tickets of one instance, beyond which the oldest is revoked. Its reminders overlap only after a dispatcher has failed.
const TICKETS_MAX: usize = 16;

/// The queue of all reminders. Frozen: stores have it.
const QUEUE: &str = "starlings.reminders";

/// The table in which the crate for jobs keeps the keys of reminders. Frozen: files have it.
const KEYS_TABLE: &str = "queue\tstarlings.reminders\tkeys";

/// The index of that crate's variant `Key::Reminder`. The actor's kind and key, and the reminder's name, follow it. Frozen too.
const REMINDER_VARIANT: u8 = 2;

thread_local! {
    static MISSED: Cell<u64> = const { Cell::new(0) };
}

/// The extension of a node that ends the job of a reminder, and adds its [successor](super::wire::Occurrence::successor).
#[derive(Debug)]
pub struct EndReminder(pub End);

/// The extension of a node that cancels all reminders of an actor. `Reminders` and `jobs_in` set it.
#[derive(Debug)]
pub struct CancelReminders(pub fn(&mut Tx<'_>, &StateKey) -> Result<(), TableError>);

type End = fn(&mut Tx<'_>, &ReminderId, Option<&[u8]>) -> Result<(), TableError>;

/// Returns [`missed`](super::wire::Occurrence::missed) for the message that this thread is decoding. A `Reminder` cannot carry the number itself, because
/// its schema is part of its handler's key.
#[must_use]
pub fn missed_occurrences() -> u64 {
    MISSED.get()
}

/// Revokes the tickets of the reminders that the running handler changes. After a rollback, the worker only has to ask again.
pub fn revoke_ticket<A: Durable>(cx: &Cx<A>, is_changed: impl Fn(&ReminderId) -> bool) {
    instance_of(cx).state.lock().book().tickets.retain(|ticket| !is_changed(&ticket.reminder));
}

/// Adds the cancellation of all reminders to the turn, even on a node without `Reminders`.
pub(super) fn cancel_all<A: Durable>(cx: &Cx<A>) {
    let instance = instance_of(cx);
    let cancel = if let Some(extension) = cx.node().find_extension::<CancelReminders>() {
        extension.0
    } else if instance.tables.database().is_some() {
        cancel_in_database
    } else {
        remove_keys
    };
    let actor = instance.key.clone();
    let change = move |tx: &mut Tx<'_>| cancel(tx, &actor);

    // A durable actor can have reminders only in the store of its state.
    if matches!(instance.tables.rehearse(&change), Err(TableError::OtherStore)) {
        return;
    }

    add_change(cx, crate::KEY_BYTES_MAX, change);
    revoke_ticket(cx, |_| true);
}

/// Cancels reminders in the tables without the crate for jobs. A job that has lost its key counts as replaced, so when it falls due,
/// it is deleted instead of delivered.
fn remove_keys(tx: &mut Tx<'_>, actor: &StateKey) -> Result<(), TableError> {
    let keys = ReservedTable::new(KEYS_TABLE);
    for row in keys.prefix(tx, key_prefix(actor))? {
        keys.set(tx, row.key(), None)?;
    }
    Ok(())
}

/// Cancels reminders in the database of the actor's state, on a node that does not use it for jobs.
/// Fails with `OtherStore` if that database keeps no jobs.
fn cancel_in_database(tx: &mut Tx<'_>, actor: &StateKey) -> Result<(), TableError> {
    let tables = Tables::of(tx.node());
    let prefix = key_prefix(actor);
    let change =
        tables.database().and_then(|database| database.store.jobs_cancellation(QUEUE, &prefix));
    tx.attach(change.ok_or(TableError::OtherStore)?, prefix.len())
}

/// The beginning of the keys of an actor's reminders.
fn key_prefix(actor: &StateKey) -> Vec<u8> {
    encode(&(REMINDER_VARIANT, &*actor.kind, &*actor.key))
}

impl Book {
    fn take_ticket(&mut self, reminder: &ReminderId) -> Option<Ticket> {
        let index = self.tickets.iter().position(|ticket| ticket.reminder == *reminder)?;
        Some(self.tickets.remove(index))
    }
}

impl Instance {
    pub(super) fn watch(&self, ticket: Ticket) -> Response {
        let can_end = self.tables.node().find_extension::<EndReminder>().is_some();
        let mut state = self.state.lock();
        let book = state.book();
        book.take_ticket(&ticket.reminder);
        if book.tickets.len() == TICKETS_MAX {
            book.tickets.remove(0);
        }
        book.tickets.push(ticket);
        if can_end { Response::Done } else { Response::CannotEnd }
    }

    /// Runs the turn of a reminder, which must say whether its reply is an `Err` before it commits. A handler that has
    /// no effect commits no proof, because it may only be a query before the call that counts.
    pub(super) fn remind(
        &self,
        due: &Due,
        turn: impl FnOnce(&mut dyn FnMut(bool)) -> Result<Bytes, Response>,
    ) -> Response {
        let kept =
            self.state.lock().book().tickets.iter().find(|kept| kept.id == due.ticket).cloned();
        let Some(Ticket { reminder, .. }) = kept else { return Response::NoTicket };

        let Proof::End(occurrence) = &due.proof;
        let commits_before = self.state.lock().output.persisted();
        let mut counts = false;
        MISSED.set(occurrence.missed);
        let reply = turn(&mut |is_err| {
            if !is_err {
                counts = true;
                let change = self.prove(reminder.clone(), occurrence);
                self.state.lock().book().staged.reminder_change =
                    change.map(Change::without_caller);
            }
        });
        MISSED.set(0);

        let has_committed = self.state.lock().output.persisted() > commits_before;
        match reply {
            Ok(reply) if counts && has_committed => Response::Ended(reply),
            Ok(reply) => Response::Reply(reply),
            Err(refusal) => refusal,
        }
    }

    pub(super) fn end_reminder(self: &Arc<Self>, due: &Due) -> Response {
        self.remind(due, |on_reply| {
            on_reply(false);
            let staged = Staged { has_effects: true, ..self.take_staged() };
            match self.submit_to_writer(StateChange::Keep, staged, Receipt::Call) {
                Ok(()) => Ok(Bytes::new()),
                Err(error) => Err(Response::Refused(error.to_string())),
            }
        })
    }

    /// Uses the ticket up. If the handler has revoked it, by cancelling or replacing its own reminder, that has no successor.
    fn prove(&self, reminder: ReminderId, occurrence: &Occurrence) -> Option<Apply> {
        let is_revoked = self.state.lock().book().take_ticket(&reminder).is_none();
        let end = self.tables.node().find_extension::<EndReminder>()?.0;
        let successor = if is_revoked { None } else { occurrence.successor.clone() };
        Some(Box::new(move |tx| end(tx, &reminder, successor.as_deref())))
    }
}
