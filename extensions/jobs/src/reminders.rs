//! Reminders: timers of keyed actors and singletons that outlive the actor. Each is a job that calls the actor.
//!
//! A durable actor [ends](ending) a reminder in the commit of its handler. For any other actor,
//! the reply acknowledges the reminder, and is held until the actor's state is durable. An event has no reply and does
//! not cross nodes, so it would need a second way of delivery. The call has no deadline, because
//! a reminder that timed out would starve behind a busy mailbox, or run again although it was handled.
//!
//! On the actor's node, a delivery is exempt from the capacity of the mailbox, and on another node it waits until that
//! node's senders are resumed. It waits at most 10 s for the casts that `Ref`s on its own node have queued for the
//! actor.

mod ending;
pub(crate) mod ordering;

use std::fmt::Display;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_registry::DEFAULT_SCOPE;
use starlings_runtime::internal::hosting::{CxForHosting, Namespace};
use starlings_runtime::internal::jobs::RefForJobs;
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::{NodeForServices, ReadBack, decode_kept};
use starlings_runtime::{
    Addressable, CallError, ChildSpec, Cx, ExitReason, Node, Ref, RefError, Supervisor,
};
use starlings_tables::internal::jobs::{
    CancelReminders, Codec, EndReminder, OwnerFence, Progress, Reminding, TablesForJobs as _,
    TxForJobs as _, missed_occurrences,
};
use starlings_tables::store::StateKey;
use starlings_tables::{TableError, Tables, Tx};

use crate::builder::store_of;
use crate::error::JobError;
use crate::handle::{Cancel, QueueHandle, system_time};
use crate::job::{Job, JobResult};
use crate::new_job::{ARGS_BYTES_MAX, Due, NewJob};
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Key, Status};
use crate::proto::lines::occurrence_at;
use crate::proto::postponement::Cause;
use crate::proto::wire::{Failure, Outcome, Payload, truncated};
use crate::proto::{Micros, micros};
use crate::queue::Queue;
use crate::store::{Change, OnKeyTaken, encode};
use crate::worker::{Handler, Worker, outcome_of};

/// How many reminders one node delivers at once.
const SLOTS_DEFAULT: usize = 256;

/// How long a delivery occupies its slot. It then continues without one, so that hung actors do not stop the reminders of
/// others. A slower handler is taken for one that only waits.
const SLOT_TIME: Duration = Duration::from_secs(10);

/// A delay of 50 years or more is almost certainly a time since 1970, such as a sum with `unix_time`.
const DELAY_MAX: Duration = Duration::from_secs(50 * 365 * 24 * 60 * 60);

/// The kinds of the exits that do not count against a reminder.
const INTERRUPTIONS: [&str; 5] = [
    "Shutdown",
    "NoConnection",
    ExitReason::NO_STORE,
    ExitReason::REPLACED,
    ExitReason::NAME_CONFLICT,
];

/// A reminder that is due. It is the argument of the actor's handler.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reminder {
    name: String,
    due: Micros,
    value: Payload,
    #[serde(skip, default = "missed_occurrences")]
    missed: u64,
}

/// The arguments of a reminder's job. They are stored. The period is [beside them](Payload::reminder_period).
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Delivery {
    /// Empty for a singleton.
    kind: String,
    key: String,
    reminder: Reminder,
}

impl Reminder {
    /// The name under which the reminder was set.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The time for which the reminder was set, rounded up to a microsecond. For a periodic reminder, it is the latest
    /// occurrence that has passed.
    ///
    /// To recognize an outdated reminder, compare this with the deadline in the actor's state. Do not compare that deadline with
    /// the clock, which may be behind that of the node that has found the reminder due.
    #[must_use]
    pub fn due(&self) -> SystemTime {
        system_time(self.due)
    }

    /// How many occurrences of a durable actor's periodic reminder were merged into this one, as after an outage. To bill for
    /// each period, charge `1 + missed()` times.
    ///
    /// An occurrence whose handler kept failing until the next one was due does not count as missed. The number is 0 for an
    /// actor that is not durable, and it is not kept in a copy that is stored or sent on.
    #[must_use]
    pub const fn missed(&self) -> u64 {
        self.missed
    }

    /// Decodes the value that the reminder was set with. A pid or `Ref` in the value must be passed to `Node::bind` or
    /// `Ref::bind` before it is used.
    ///
    /// # Errors
    /// `BadValue` if the value is not a `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, JobError> {
        decode_kept(&self.value.bytes, self.value.form).map_err(JobError::BadValue)
    }
}

/// The declaration of the actor types that have reminders, and of their handlers.
///
/// Start it on every node that runs these actors, and list it before them.
///
/// With tables, at least one node with this child must have a replica, so start it on the voters too.
///
/// While an actor cannot be reached, its first reminder is retried at least every 15 s, and while it fails to start, at least
/// every 2 minutes. These attempts are not failures, and the actor's later reminders wait.
/// A singleton's reminders work only if its name is in the default scope.
///
/// If you raise `cx.max_staleness`, an instance that was replaced can handle a reminder with its outdated state.
#[derive(Debug, Clone)]
#[must_use]
#[doc(alias("alarm", "durable timer"))]
pub struct Reminders {
    worker: Worker,
}

/// The actor types whose reminders this node delivers.
#[derive(Default)]
struct Declared(RwLock<OrdSet<&'static str>>);

impl Reminders {
    /// The name of the queue that holds all reminders. Use it to inspect, retry or pause them.
    pub const QUEUE: &str = "starlings.reminders";

    /// Declares reminders for no actor type yet.
    pub fn new() -> Self {
        let mut worker = Worker::of(Self::QUEUE).slots(SLOTS_DEFAULT);
        worker.settings.slot_time = SLOT_TIME;
        Self { worker }
    }

    /// Delivers the reminders of the actor type `A` with a call, as in `|cart: Ref<Cart>, reminder| cart.due(reminder)`.
    ///
    /// A reminder is done when the call has returned `()` or `Ok`. If the handler returns an error, panics, stops its actor
    /// without a reply or drops its `Reply`, the reminder is retried like a job, and the actor's later reminders do not wait
    /// for it. After a shutdown, a replaced instance or a lost node, it is retried too, but that is not a failure.
    ///
    /// A durable actor ends the reminder in the commit of a handler that does not return an `Err`. Whatever `call` does after the
    /// first such commit is not retried, so let the handler enqueue a job for further work. The reminder waits and is
    /// reported while the actor's node does not run `Reminders`.
    ///
    /// The call waits in the actor's mailbox without a deadline, even if that is full. To limit the wait and the handler together, write
    /// `cart.due(reminder).timeout(time)`; a call that times out counts as a failure.
    ///
    /// Reminders are stored under the `name` of the actor type, so keep that name.
    pub fn deliver<A, C, R>(
        mut self,
        call: impl Fn(Ref<A>, Reminder) -> C + Send + Sync + 'static,
    ) -> Self
    where
        A: Addressable,
        C: IntoFuture<Output = Result<R, RefError>, IntoFuture: Send> + 'static,
        R: JobResult + 'static,
    {
        let call = Arc::new(call);
        let handler: Handler = Arc::new(move |node, job, args| {
            let call = Arc::clone(&call);
            Box::pin(async move { deliver(&*call, &node, job, args).await })
        });
        self.worker.settings.on_start.push(declare::<A>);
        Self { worker: self.worker.handler(A::NAME, handler) }
    }

    /// Deletes the reminders of an actor type that the program no longer has, each when it is due. They otherwise wait for ever.
    pub fn discard(self, actor_type: &'static str) -> Self {
        Self { worker: self.worker.discard(actor_type) }
    }

    /// Sets how many reminders this node delivers at once: 256 by default. Each actor occupies at most one slot.
    ///
    /// A delivery that takes longer than 10 s continues without a slot. With those, a node has at most 16,384 deliveries.
    pub fn slots(self, count: usize) -> Self {
        Self { worker: self.worker.slots(count) }
    }

    /// Returns the child spec. The child fails to start if no actor type is declared, or if the node has a cookie but no list of
    /// voters. With `jobs_in`, it also fails if the tables have reminders that were not [copied](crate::CopyJobs).
    /// If a declared type is durable, it fails unless saved state and jobs are both in the tables, or both in a database.
    #[must_use]
    pub fn into_child(self) -> ChildSpec {
        let queue = Queue::new(Self::QUEUE).into_child();
        let worker = self.worker.with_aliases(periodic_function);
        Supervisor::one_for_one().child(queue).child(worker.into_child()).into_child("reminders")
    }
}

impl Default for Reminders {
    fn default() -> Self {
        Self::new()
    }
}

fn declare<A: Addressable>(node: &Node) -> Result<(), ExitReason> {
    if const { A::TYPE_FLAGS.is_durable } {
        let (store, change) = (store_of(node).queue(Reminders::QUEUE), Change::SetPaused(false));
        let tried = Tables::of(node).rehearse(&|tx| store.change_within(tx, &change).map(drop));
        tried.map_err(ExitReason::error)?;
        node.extension(|| EndReminder(ending::end));
        node.extension(|| CancelReminders(cancel_all));
    }
    node.extension(Declared::default).0.write().insert(A::NAME);
    Ok(())
}

/// Returns `None` unless the actor type is durable.
fn codec_of<A: Addressable>() -> Option<Codec> {
    A::durable_codec()?.downcast_ref::<Codec>().copied()
}

pub(crate) fn cancel_all(tx: &mut Tx<'_>, actor: &StateKey) -> Result<(), TableError> {
    let queue = store_of(tx.node()).queue(Reminders::QUEUE);
    queue.cancel_reminders_within(tx, &actor.kind, &actor.key)
}

/// Periodic reminders have a function of their own, so that a worker which would end them after one delivery never gets them.
pub(crate) fn periodic_function(actor_type: &str) -> String {
    format!("{actor_type}/periodic")
}

async fn deliver<A, C, R>(
    call: &(impl Fn(Ref<A>, Reminder) -> C + Sync),
    node: &Node,
    job: Job,
    args: Payload,
) -> Outcome
where
    A: Addressable,
    C: IntoFuture<Output = Result<R, RefError>> + 'static,
    R: JobResult + 'static,
{
    let decoded = decode_kept(&args.bytes, 0)
        .and_then(|delivery: Delivery| Ok((node.read_kept(&delivery.encoded_ref(), 0)?, delivery)));
    let (actor, mut delivery) = match decoded {
        Ok(decoded) => decoded,
        Err(why) => return Outcome::Failed(Failure::BadArguments(truncated(&why))),
    };
    let (first, period) = (delivery.reminder.due, args.reminder_period());
    let due = match if period == 0 { Ok(first) } else { due_in_store(node, job.id()).await } {
        Ok(due) => due,
        Err(outcome) => return outcome,
    };
    let latest = || occurrence_at(first, period, due.max(micros(node.platform().wall_clock())));
    let Some(actor) = Ref::without_deadline(actor) else {
        let why = "no connected node runs this keyed actor type or singleton";
        return Outcome::Postponed(why.to_owned());
    };

    delivery.reminder.due = latest();
    let run = |actor, reminder| {
        let answer = call(actor, reminder).into_future();
        async { answer.await.map_or_else(|error| outcome_of_error(&error), outcome_of) }
    };
    let outcome = if let Some(codec) = codec_of::<A>() {
        // Each earlier run of this job has delivered one occurrence.
        let earlier = (delivery.reminder.due - first).checked_div(period).unwrap_or(0);
        delivery.reminder.missed = earlier.saturating_sub(job.run().wrapping_sub(1).into());
        let attempt = ending::Attempt { node: node.clone(), job, delivery, period };
        deliver_durably(run, actor, codec, attempt).await
    } else {
        run(actor, delivery.reminder).await
    };
    if period == 0 { outcome } else { outcome.recurring(latest().saturating_add(period)) }
}

async fn deliver_durably<A: Addressable, F: Future<Output = Outcome>>(
    run: impl FnOnce(Ref<A>, Reminder) -> F,
    actor: Ref<A>,
    codec: Codec,
    attempt: ending::Attempt,
) -> Outcome {
    let reminder = attempt.delivery.reminder.clone();
    let counts_missed = attempt.period > 0;
    let (node, to) = (attempt.node.clone(), (*actor).as_ref().clone());
    let reminding = Arc::new(Reminding::new(node, to, codec, Box::new(attempt)));
    let detour = Arc::downgrade(&reminding);
    let mut outcome = run(Ref::with_detour(&actor, detour), reminder).await;

    // Even if the handler had no effect, the missed occurrences must not be counted again.
    if counts_missed
        && matches!(outcome, Outcome::Succeeded(_))
        && let Err(error) = reminding.end().await
    {
        outcome = outcome_of_error(&error);
    }

    match reminding.progress() {
        Progress::Open | Progress::Ended => outcome,
        Progress::Handled => outcome_of(()),
        Progress::Withdrawn => Outcome::Interrupted,
    }
}

/// Returns the time at which the dispatcher has found a periodic reminder due, or the outcome if it must not be delivered.
async fn due_in_store(node: &Node, job: JobId) -> Result<Micros, Outcome> {
    let store = store_of(node).queue(Reminders::QUEUE);
    let status = store.job(job).await.map_err(|error| Outcome::Postponed(truncated(&error)))?;
    let Status { due, error, .. } = status.ok_or(Outcome::NotStarted)?;
    // A dispatcher that does not know periodic reminders stores the text of the outcome, and claims the job again within 15 s.
    let last = error.map(Outcome::Postponed);
    last.filter(|it| it.recurrence().is_some_and(|(_, next)| due < next)).map_or(Ok(due), Err)
}

impl Delivery {
    /// The bytes of a stored `Ref` to the actor.
    fn encoded_ref(&self) -> Vec<u8> {
        let namespace = if self.kind.is_empty() {
            Namespace::Scope(DEFAULT_SCOPE.to_owned())
        } else {
            Namespace::Kind(self.kind.clone())
        };
        encode(&(namespace, &self.key))
    }
}

/// An error is a failure, unless the actor was out of reach, or has exited for a reason that is not its own.
fn outcome_of_error(error: &RefError) -> Outcome {
    let postponed = |cause: Cause, why: &dyn Display| {
        Outcome::Postponed(truncated(&format_args!("{}{why}", cause.text())))
    };
    let is_interruption = matches!(error, RefError::Call(CallError::NoConnection(_)))
        || matches!(error, RefError::Call(CallError::Down(it)) if INTERRUPTIONS.contains(&it.kind()));
    if let RefError::Start(why) = error {
        postponed(Cause::NotStarted, why)
    } else if error.is_retry_safe() || matches!(error, RefError::Mismatch(_)) {
        postponed(Cause::Unreachable, error)
    } else if is_interruption {
        postponed(Cause::Interrupted, error)
    } else {
        Outcome::Failed(Failure::Error(truncated(error)))
    }
}

/// Adds methods to the context of a keyed actor or a singleton that set and cancel its reminders.
///
/// A reminder survives passivation, moves and restarts, and starts the actor when it is due. An actor gets its reminders
/// one at a time, by due time. A reminder of a durable actor takes effect once, and never after a handler has cancelled or
/// replaced it. Any other actor can get a reminder twice, or after its cancellation, so its handler must check its state.
pub trait Remind {
    /// Prepares a reminder, which replaces any earlier one of this actor with the same name. A durable actor passes the
    /// result to [`Enqueue::enqueue`](crate::Enqueue::enqueue). Any other actor awaits it, or passes it to
    /// [`JobsTx::enqueue`](crate::JobsTx::enqueue).
    ///
    /// Setting it can fail with `Anonymous`, `NotDeclared`, and the errors of [`NewJob`]. Like a save, it also fails if another
    /// instance has taken the actor's saved state over.
    ///
    /// If the handler of a reminder sets the same name again, the current reminder is not retried when the handler
    /// fails. `UNIX_EPOCH + node.unix_time()` is the current `SystemTime`, also in a simulation.
    ///
    /// A reminder or a cancellation is committed together with what the actor has passed to `persist`, `save` or `remove_saved`
    /// since its last await. After a `persist`, it waits even through an outage. If the store refuses the reminder, as it does
    /// when the queue is full, the state is stored without it.
    ///
    /// If the state and the reminders are in different stores, they cannot be committed together. With the reminders in Postgres,
    /// a paused instance can then also overwrite its successor's reminder. So put the deadline into the reminder's name, set
    /// the new reminder, save the state, and only then cancel the old reminder. A crash in between leaves a spare reminder
    /// instead of a missing one.
    fn remind<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        due: impl Into<Due>,
        value: &T,
    ) -> NewJob;

    /// Prepares a reminder that is due at `first`, and then after each `period`, until it is cancelled or replaced. It is set
    /// like one from [`remind`](Remind::remind), and fails with `BadSetting` if the period is zero.
    ///
    /// Occurrences that are missed during an outage are merged into one delivery, and those that pass during a delivery are
    /// skipped. If the handler fails, the reminder is retried until its next occurrence, and it never becomes dead.
    /// For a durable actor, [`Reminder::missed`] counts the merged and skipped ones, and each occurrence is a job with an id of its own.
    #[doc(alias("periodic", "recurring", "interval"))]
    fn remind_every<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        first: impl Into<Due>,
        period: Duration,
        value: &T,
    ) -> NewJob {
        let job = self.remind(name, first, value).every(micros(period));
        if (Duration::from_micros(1)..DELAY_MAX).contains(&period) {
            return job;
        }
        job.refused(|| {
            JobError::BadSetting("the period of a reminder must be between 1 µs and 50 years")
        })
    }

    /// Prepares the cancellation of a reminder. Await the result, or pass it to [`JobsTx::cancel`](crate::JobsTx::cancel).
    ///
    /// If the state and the reminders are both in Postgres, the result is `true` even if there was no reminder.
    fn cancel_reminder(&self, name: &str) -> Cancel;
}

impl<A: Addressable> Remind for Cx<A> {
    fn remind<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        due: impl Into<Due>,
        value: &T,
    ) -> NewJob {
        let node = self.node();
        let queue = queue_of(self);
        let due = due.into();
        let is_too_far = matches!(due, Due::After(delay) if delay >= DELAY_MAX);
        let due = due.resolve(queue.now());
        let (kind, key) = self.lasting_name().unwrap_or_default();
        let args =
            node.encode_stored(value, ARGS_BYTES_MAX, &[ReadBack::unchanged::<T>()]).map(|value| {
                let reminder =
                    Reminder { name: name.to_owned(), due, value: value.into(), missed: 0 };
                (encode(&Delivery { kind: kind.to_string(), key: key.to_string(), reminder }), 0)
                    .into()
            });
        let job = NewJob::new(queue, A::NAME, args).due_at(due).timeout(Duration::MAX);
        let is_declared = node.extension(Declared::default).0.read().contains(A::NAME);
        match key_of(self, name) {
            Ok(_) if is_too_far => job.refused(|| {
                JobError::BadSetting(
                    "the delay of a reminder must be less than 50 years: for a time since 1970, pass `UNIX_EPOCH + time`",
                )
            }),
            Ok(key) if is_declared => job.with_key(key, OnKeyTaken::Replace),
            Ok(_) => job.refused(|| JobError::NotDeclared),
            Err(refusal) => job.refused(refusal),
        }
    }

    fn cancel_reminder(&self, name: &str) -> Cancel {
        queue_of(self).cancel_holder(key_of(self, name))
    }
}

fn queue_of<A: Addressable>(cx: &Cx<A>) -> QueueHandle {
    QueueHandle::new(cx.node(), Reminders::QUEUE).fenced_by(OwnerFence::of(cx))
}

fn key_of<A: Addressable>(cx: &Cx<A>, name: &str) -> Result<Key, fn() -> JobError> {
    let Some((kind, key)) = cx.lasting_name() else { return Err(|| JobError::Anonymous) };
    Ok(Key::Reminder { kind: kind.to_string(), key: key.to_string(), name: name.to_owned() })
}
