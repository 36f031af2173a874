//! Reminders: timers of keyed actors and singletons that outlive the actor. Each is a job that calls the actor.

mod outages;
mod queues;

use std::collections::BTreeSet;
use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_registry::DEFAULT_SCOPE;
use starlings_runtime::service::{Namespace, ReadBack, decode_kept};
use starlings_runtime::{Addressable, ChildSpec, Cx, Node, Ref, RefError, Supervisor};
use starlings_tables::OwnerFence;

use crate::error::JobError;
use crate::handle::{Cancel, QueueHandle, system_time};
use crate::job::JobResult;
use crate::new_job::{ARGS_BYTES_MAX, Due, NewJob};
use crate::proto::Micros;
use crate::proto::lifecycle::Key;
use crate::proto::wire::{Failure, Outcome, Payload, truncated};
use crate::queue::Queue;
use crate::store::{OnKeyTaken, encode};
use crate::worker::{Handler, Worker, outcome_of};
use outages::Outages;
use queues::DeliveryQueues;

/// How many reminders one node delivers at once.
const SLOTS_DEFAULT: usize = 256;

/// A delay of 50 years or more is almost certainly a time since 1970, such as a sum with `unix_time`.
const DELAY_MAX: Duration = Duration::from_secs(50 * 365 * 24 * 60 * 60);

/// A reminder that is due. It is the argument of the actor's handler.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reminder {
    name: String,
    due: Micros,
    value: Payload,
}

/// The arguments of a reminder's job. They are stored.
#[derive(Debug, Serialize, Deserialize)]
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

    /// The time for which the reminder was set, rounded up to a microsecond.
    ///
    /// To recognize an outdated reminder, compare this with the deadline in the actor's state. Do not compare that deadline with
    /// the clock, which may be behind that of the node that has found the reminder due.
    #[must_use]
    pub fn due(&self) -> SystemTime {
        system_time(self.due)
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
/// While no node runs an actor's keyed actor type or singleton, delivery is retried at least every 15 s, without
/// counting failures. A singleton's reminders work only if its name is in the default scope.
///
/// An instance that was replaced must not judge a reminder by its outdated state. So an actor type with reminders and
/// saved state behaves as if it had called `cx.max_staleness` with 2 s: without a quorum, its calls time out.
#[derive(Clone)]
#[must_use]
#[doc(alias("alarm", "durable timer"))]
pub struct Reminders {
    worker: Worker,
    slots: usize,
    deliveries: Vec<(&'static str, NewHandler)>,
}

/// Creates the handler of one actor type, for a node with this many slots.
type NewHandler = Arc<dyn Fn(usize) -> Handler + Send + Sync>;

/// The actor types whose reminders this node delivers.
#[derive(Default)]
struct Declared(RwLock<BTreeSet<&'static str>>);

impl Reminders {
    /// The name of the queue that holds all reminders. Use it to inspect, retry or pause them.
    pub const QUEUE: &str = "starlings.reminders";

    /// Declares reminders for no actor type yet.
    pub fn new() -> Self {
        Self { worker: Worker::of(Self::QUEUE), slots: SLOTS_DEFAULT, deliveries: Vec::new() }
    }

    /// Delivers the reminders of the actor type `A` with a call, as in `|cart: Ref<Cart>, reminder| cart.due(reminder)`.
    ///
    /// A reminder is done when the call has returned `()` or `Ok`. After an error, it is retried like a job.
    ///
    /// The call has the usual timeout of 10 s; for a slower handler, write `cart.due(reminder).timeout(time)`. Each
    /// node delivers one reminder at a time to an actor, but a call also waits behind those of other nodes.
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
        let new_handler = move |slots| -> Handler {
            let call = Arc::clone(&call);
            let courier = Arc::new(Courier {
                call,
                outages: Arc::default(),
                queues: DeliveryQueues::new(slots),
            });
            Arc::new(move |node, _, args| Box::pin(Arc::clone(&courier).deliver(node, args)))
        };
        self.deliveries.push((A::NAME, Arc::new(new_handler)));
        self.worker.settings.on_start.push(declare::<A>);
        self
    }

    /// Deletes the reminders of an actor type that the program no longer has, each when it is due. They otherwise wait for ever.
    pub fn discard(self, actor_type: &'static str) -> Self {
        Self { worker: self.worker.discard(actor_type), ..self }
    }

    /// Sets how many reminders this node delivers at once: 256 by default.
    pub fn slots(self, count: usize) -> Self {
        Self { slots: count, ..self }
    }

    /// Returns the child spec. The child fails to start if no actor type is declared, or if the node has a cookie but no list of
    /// voters. With `jobs_in`, it also fails if the tables have reminders that were not [copied](crate::CopyJobs).
    #[must_use]
    pub fn into_child(self) -> ChildSpec {
        let queue = Queue::new(Self::QUEUE).into_child();
        let mut worker = self.worker.slots(self.slots);
        for (actor_type, new_handler) in self.deliveries {
            worker = worker.handler(actor_type, new_handler(self.slots));
        }
        Supervisor::one_for_one().child(queue).child(worker.into_child()).into_child("reminders")
    }
}

impl fmt::Debug for Reminders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let actor_types: Vec<_> = self.deliveries.iter().map(|(name, _)| name).collect();
        f.debug_struct("Reminders")
            .field("actor_types", &actor_types)
            .field("slots", &self.slots)
            .finish_non_exhaustive()
    }
}

impl Default for Reminders {
    fn default() -> Self {
        Self::new()
    }
}

fn declare<A: Addressable>(node: &Node) {
    node.extension(Declared::default).0.write().insert(A::NAME);
    // An instance that was replaced unawares would judge a reminder by an outdated state, and the reminder would be deleted.
    OwnerFence::require_confirmation::<A>(node);
}

/// Delivers the reminders of one actor type.
struct Courier<F> {
    call: Arc<F>,
    outages: Arc<Outages>,
    queues: DeliveryQueues,
}

impl<F> Courier<F> {
    async fn deliver<A, C, R>(self: Arc<Self>, node: Node, args: Payload) -> Outcome
    where
        F: Fn(Ref<A>, Reminder) -> C,
        A: Addressable,
        C: IntoFuture<Output = Result<R, RefError>>,
        R: JobResult,
    {
        let unreadable = |why| Outcome::Failed(Failure::BadArguments(truncated(&why)));
        let delivery: Delivery = match decode_kept(&args.bytes, 0) {
            Ok(delivery) => delivery,
            Err(why) => return unreadable(why),
        };
        let Some(admitted) = self.outages.admit(delivery.service().to_owned()) else {
            let why = "no connected node runs this keyed actor type or singleton";
            return Outcome::Postponed(why.to_owned());
        };
        let Some(_turn) = self.queues.wait(delivery.encoded_ref()).await else {
            return Outcome::Postponed("the actor is busy with other reminders".to_owned());
        };
        let call = match node.read_kept(&delivery.encoded_ref(), 0) {
            Ok(actor) => (self.call)(actor, delivery.reminder).into_future(),
            Err(why) => return unreadable(why),
        };
        let answer = call.await;
        admitted.end(matches!(answer, Err(RefError::Unavailable(_))));
        answer.map_or_else(|error| outcome_of_error(&error), outcome_of)
    }
}

impl Delivery {
    /// The kind of a keyed actor, or the name of a singleton.
    fn service(&self) -> &str {
        if self.kind.is_empty() { &self.key } else { &self.kind }
    }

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

/// A reminder whose actor has no host waits without counting failures.
fn outcome_of_error(error: &RefError) -> Outcome {
    if error.is_retry_safe() && !matches!(error, RefError::Start(_)) {
        Outcome::Postponed(truncated(error))
    } else {
        Outcome::Failed(Failure::Error(truncated(error)))
    }
}

/// Adds methods to the context of a keyed actor or a singleton that set and cancel its reminders.
///
/// A reminder survives passivation, moves and restarts, and starts the actor when it is due. It can arrive twice, or shortly
/// after it was cancelled or replaced, so the handler must check the actor's state.
pub trait Remind {
    /// Prepares a reminder, which replaces any earlier one of this actor with the same name. Await the result to set it, or pass
    /// it to [`JobsTx::enqueue`](crate::JobsTx::enqueue) to commit it together with the actor's state.
    ///
    /// Setting it can fail with `Anonymous`, `NotDeclared`, and the errors of [`NewJob`]. Like a save, it also fails if another
    /// instance has taken the actor's saved state over.
    ///
    /// If the handler of a reminder sets the same name again, the current reminder is not retried when the handler
    /// fails. `UNIX_EPOCH + node.unix_time()` is the current `SystemTime`, also in a simulation.
    ///
    /// Awaiting this or a cancellation first waits for earlier calls to `persist`, `save` and `remove_saved`, and for a
    /// `persist` even through an outage. The reminder is changed even if an earlier `save` or `remove_saved` has
    /// failed. After `remove_saved`, the change may succeed although a successor exists, if that successor has not
    /// saved a state.
    ///
    /// If the state and the reminders are in different stores, they cannot be committed together, and a paused instance
    /// can overwrite its successor's reminder. Then put the deadline into the reminder's name, set the new reminder,
    /// save the state, and only then cancel the old reminder. A crash in between leaves a spare reminder instead of a
    /// missing one.
    fn remind<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        due: impl Into<Due>,
        value: &T,
    ) -> NewJob;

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
                let reminder = Reminder { name: name.to_owned(), due, value: value.into() };
                (encode(&Delivery { kind: kind.to_string(), key: key.to_string(), reminder }), 0)
                    .into()
            });
        let job = NewJob::new(queue, A::NAME, args).due_at(due);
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
