//! Jobs and reminders within the handlers of durable actors.

use starlings_runtime::Cx;
use starlings_runtime::internal::durable::{after_commit, refuse_commit};
use starlings_tables::durable::Durable;
use starlings_tables::internal::jobs::{ReminderId, add_change, revoke_ticket};

use crate::builder::is_in_database;
use crate::error::JobError;
use crate::handle::{Cancel, QueueHandle};
use crate::new_job::NewJob;
use crate::store::{Change, Key, Target};

/// What a change counts towards the limit of a handler, besides its arguments.
const CHANGE_BYTES: usize = 1 << 10;

/// Adds methods to the context of a durable actor that commit jobs and reminders together with its state.
///
/// The jobs must be in the same store as the state: both in the tables, or both in one Postgres. Otherwise
/// [`Reminders`](crate::Reminders) for a durable actor refuses to start, and a handler that enqueues is rolled back. It is also rolled
/// back if a job is invalid, if its queue is full, or if the handler enqueues and dequeues more than about 500 jobs, or
/// 512 KiB of arguments.
///
/// A queue may become full just before the commit, and a node without a replica learns of that only from the commit. Then neither
/// the job nor the state is stored. The actor exits, and the calls whose replies were waiting fail with `Down`.
///
/// # Panics
/// Both methods panic in `init`.
pub trait Enqueue {
    /// Adds a job or sets a reminder when this handler commits, as in `cx.enqueue(cx.remind("expire", delay, &()))`.
    fn enqueue(&self, job: NewJob);

    /// Cancels a job or a reminder when this handler commits, as in `cx.dequeue(cx.cancel_reminder("expire"))`.
    fn dequeue(&self, cancel: Cancel);
}

impl<A: Durable> Enqueue for Cx<A> {
    fn enqueue(&self, job: NewJob) {
        let added = job.change().and_then(|change| add(self, &job.queue, change));
        added.unwrap_or_else(|error| refuse_commit(&error));
    }

    fn dequeue(&self, cancel: Cancel) {
        let added = cancel.to_change().and_then(|(_, change)| add(self, &cancel.queue, change));
        added.unwrap_or_else(|error| refuse_commit(&error));
    }
}

fn add<A: Durable>(cx: &Cx<A>, queue: &QueueHandle, change: Change) -> Result<(), JobError> {
    let (node, name) = (cx.node().clone(), queue.name().to_owned());
    let store = queue.checked_store(&node)?.clone();
    let bytes = if let Change::Add(job) = &change { job.spec.args.bytes.len() } else { 0 };
    let target = target_of(&change);

    // A replaced reminder may be under way, and its worker must be able to read that it is over.
    if let (Change::Add(job), Some(key @ Target::Key(Key::Reminder { .. }))) = (&change, &target)
        && store.job_unless_replaced(job.id).is_none()
    {
        let (store, cancel) = (store.clone(), Change::Cancel(key.clone()));
        add_change(cx, 0, move |tx| store.change_within(tx, &cancel).map(drop));
    }
    add_change(cx, CHANGE_BYTES + bytes, move |tx| store.change_within(tx, &change).map(drop));
    revoke_ticket(cx, |reminder| target.as_ref().is_some_and(|target| refers_to(target, reminder)));

    if is_in_database(&node) {
        after_commit(move || crate::queue::wake(&node, &name));
    }
    Ok(())
}

/// The job that a change may cancel or replace.
fn target_of(change: &Change) -> Option<Target> {
    match change {
        Change::Add(job) => job.spec.options.key.clone().map(Target::Key),
        Change::Cancel(target) => Some(target.clone()),
        Change::Retry(..) | Change::Finish(_) | Change::SetPaused(_) => None,
    }
}

fn refers_to(target: &Target, reminder: &ReminderId) -> bool {
    match target {
        Target::Id(id) => id.to_bytes() == reminder.job,
        Target::Key(Key::Reminder { name, .. }) => *name == reminder.name,
        Target::Key(Key::Unique(_) | Key::Cron(_)) => false,
    }
}
