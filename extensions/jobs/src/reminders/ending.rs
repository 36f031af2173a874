//! The job of a durable actor's reminder: how its worker checks it, and how the actor's commit ends it.
//!
//! The commit cancels the job. Finishing it would fail if the dispatcher had given the attempt up meanwhile, and with it the commits
//! of other handlers. A periodic reminder continues as a new job, because no [`Change`] reschedules a running one.

use serde::{Deserialize, Serialize};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{BoxFuture, Node};
use starlings_tables::internal::jobs::{DueReminder, Occurrence, ReminderId, TxForJobs as _};
use starlings_tables::{TableError, Tx};

use super::{Delivery, Reminders};
use crate::builder::store_of;
use crate::job::Job;
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Key, Options, Phase, Status};
use crate::proto::lines::occurrence_at;
use crate::proto::wire::Payload;
use crate::proto::{Micros, micros};
use crate::store::{
    Addition, Change, Changed, OnKeyTaken, QueueStore, Spec, Target, decode, encode,
};

/// An attempt to deliver one occurrence.
pub(super) struct Attempt {
    pub(super) node: Node,
    pub(super) job: Job,
    pub(super) delivery: Delivery,
    /// It is 0 unless the reminder is periodic.
    pub(super) period: Micros,
}

/// The job of the next occurrence. It travels to the actor's node, so fields may only be added at the end.
#[derive(Serialize, Deserialize)]
struct Successor {
    id: JobId,
    created_at: Micros,
    spec: Spec,
    status: Status,
}

impl DueReminder for Attempt {
    fn id(&self) -> ReminderId {
        ReminderId { name: self.delivery.reminder.name.clone(), job: self.job.id().to_bytes() }
    }

    fn retried_occurrence(&self) -> Option<String> {
        if self.job.attempt() == 1 {
            return None;
        }
        Some(format!("{}/{}", self.job.id(), self.delivery.reminder.due))
    }

    fn read(&self) -> BoxFuture<'_, Result<Option<Occurrence>, TableError>> {
        Box::pin(async {
            let (store, id) = (store_of(&self.node).queue(Reminders::QUEUE), self.job.id());
            let status = store.job_unless_replaced(id).unwrap_or_else(|| store.job(id)).await?;
            let is_current = |status: &Status| {
                status.running_attempt(id) == Some(self.job.attempt)
                    && matches!(status.phase, Phase::Running { decision: None, .. })
            };
            let Some(status) = status.filter(is_current) else { return Ok(None) };
            self.job.shared.state.lock().outlasts_cancellation = true;

            let successor =
                if self.period == 0 { None } else { Some(encode(&self.successor(status)).into()) };
            Ok(Some(Occurrence { missed: self.delivery.reminder.missed, successor }))
        })
    }
}

impl Attempt {
    /// The successor's arguments name the first occurrence that is not accounted for, even if its due time skips that one.
    fn successor(&self, status: Status) -> Successor {
        let platform = self.node.platform();
        let now = micros(platform.wall_clock());
        let mut delivery = self.delivery.clone();
        let due =
            occurrence_at(delivery.reminder.due, self.period, now).saturating_add(self.period);
        delivery.reminder.due = delivery.reminder.due.saturating_add(self.period);

        let args = Payload::of_periodic_reminder(encode(&delivery).into(), self.period);
        let Delivery { kind, key, reminder } = delivery;
        let options = Options {
            key: Some(Key::Reminder { kind, key, name: reminder.name }),
            schedule: None,
            timeout_ms: self.job.timeout_ms,
            failures_max: u32::MAX,
        };
        let status = Status {
            phase: Phase::Waiting,
            due,
            is_delayed: true,
            attempt: 0,
            failures: 0,
            error: None,
            runs: 0,
            token: 0,
            ..status
        };
        Successor {
            id: JobId::new(now, platform.random()),
            created_at: now,
            spec: Spec { options, args },
            status,
        }
    }
}

/// Ends a reminder within its actor's commit.
pub(super) fn end(
    tx: &mut Tx<'_>,
    reminder: &ReminderId,
    successor: Option<&[u8]>,
) -> Result<(), TableError> {
    let store = store_of(tx.node()).queue(Reminders::QUEUE);
    let job = JobId::from_bytes(reminder.job);
    match successor {
        Some(successor) => pass_key_on(&*store, tx, job, decode(successor)?),
        None => store.change_within(tx, &cancel(job)).map(drop),
    }
}

/// Cancels a job, and adds its successor only if the job still had its key. A task or an operator may have cancelled or replaced it
/// without revoking the ticket.
///
/// A database applies the changes later, so their results cannot decide this. Instead, a placeholder takes the key if it is free.
/// The successor then gets the key only if this cancellation frees it.
fn pass_key_on(
    store: &dyn QueueStore,
    tx: &mut Tx<'_>,
    job: JobId,
    successor: Successor,
) -> Result<(), TableError> {
    let id = JobId::new(successor.created_at, tx.node().platform().random());
    let spec = Spec { options: successor.spec.options.clone(), args: Payload::default() };
    let placeholder = Successor { id, spec, status: successor.status.clone(), ..successor };
    let holder = store.change_within(tx, &placeholder.into_change(OnKeyTaken::KeepOther))?;

    let changes = if holder == Changed::Added(job) {
        // Only the tables answer at once. Their queue may be full, and then accepts only a replacement.
        vec![successor.into_change(OnKeyTaken::Replace), cancel(job)]
    } else {
        vec![cancel(job), successor.into_change(OnKeyTaken::KeepOther), cancel(id)]
    };
    changes.iter().try_for_each(|change| store.change_within(tx, change).map(drop))
}

const fn cancel(job: JobId) -> Change {
    Change::Cancel(Target::Id(job))
}

impl Successor {
    fn into_change(self, on_key_taken: OnKeyTaken) -> Change {
        let Self { id, created_at, spec, status } = self;
        let parameters = String::new();
        Change::Add(Box::new(Addition { id, created_at, spec, parameters, status, on_key_taken }))
    }
}
