//! The child that runs the jobs of a queue, or the calls of a pool.
//!
//! | file | holds |
//! |---|---|
//! | `actor` | the session with the dispatcher, and the shutdown |
//! | `attempts` | the running attempts, and their outcomes |
//! | `keeper` | the actors of a pool's worker, which has several after a move or a lost session |

mod actor;
mod attempts;
mod keeper;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, SHUTDOWN_DEFAULT};
use starlings_runtime::{
    AnyPid, BoxFuture, ChildSpec, ExitReason, Node, RemoteFunction, Shutdown, spec,
};

use crate::endpoint::Source;
use crate::error::JobError;
use crate::job::{Job, JobArgs, JobResult, arguments};
use crate::pool::{Pool, VALUE_BYTES_MAX};
use crate::proto::roster::{FUNCTIONS_MAX, SLOTS_MAX};
use crate::proto::wire::{Failure, Outcome, Payload, READS_NAMES, truncated};
use crate::queue::Queue;
pub(crate) use actor::REPORT_TIME;
use actor::WorkerActor;
pub(crate) use attempts::REPORTED_MAX;
use keeper::Keeper;

const SLOTS_DEFAULT: usize = 10;

/// Runs one attempt, from its encoded arguments.
pub(crate) type Handler =
    Arc<dyn Fn(Node, Job, Payload) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// The declaration of a worker, which runs the jobs of a [`Queue`] or the calls of a [`Pool`] as tasks on its node.
///
/// A worker gets only the jobs whose functions it lists. It needs no tables, and may run on any node of the cluster, or
/// [outside of it](Worker::through).
///
/// A job whose function no worker lists waits, and other jobs continue. A worker gets no jobs while it cannot reach the
/// dispatcher's node, but keeps its running ones for 15 s. There is no visibility timeout, so two attempts of a job
/// overlap only if a worker is cut off or suspended for longer, or if a job blocks its thread for 15 s beyond its
/// timeout.
#[must_use]
pub struct Worker<Of = Queue> {
    pub(crate) settings: Settings,
    of: PhantomData<Of>,
}

#[derive(Clone)]
pub(crate) struct Settings {
    source: Source,
    handlers: OrdMap<String, Handler>,
    has_duplicate_function: bool,
    slots: usize,
    /// After this time, an attempt continues without occupying a slot.
    pub(crate) slot_time: Duration,
    prefetch: usize,
    shutdown: Duration,
    gateway: Option<String>,
    keeper: Option<AnyPid>,
    /// The slots that calls of an earlier dispatcher occupy.
    slots_taken: usize,
    /// These run whenever the worker starts. Each prepares the node for one function, or says why it cannot run there.
    pub(crate) on_start: Vec<Prepare>,
}

type Prepare = fn(&Node) -> Result<(), ExitReason>;

impl Worker<Queue> {
    /// Declares a worker for the durable queue with this name.
    pub fn of(queue: impl Into<String>) -> Self {
        Self::new(Source::Queue(queue.into()))
    }

    /// Lets the worker run the jobs of a `#[remote]` function, whose first parameter is a [`Job`].
    ///
    /// An attempt fails if the function returns an error, panics or times out. A function that is not `async` runs on tokio's
    /// blocking pool: see [`Job::blocking`] and [`Job::is_cancelled`].
    pub fn job<F>(mut self, function: F) -> Self
    where
        F: RemoteFunction<Args: JobArgs, Output: JobResult>,
    {
        let _ = function;
        self.settings.on_start.push(arguments::prepare::<F>);
        self.handler(
            F::NAME,
            Arc::new(|node, job, args| {
                Box::pin(async move {
                    let shared = Arc::clone(&job.shared);
                    let args = match arguments::read::<F>(&node, &args, shared.names().1) {
                        Ok(stored) => F::Args::join(job, stored),
                        Err(why) => return Outcome::Failed(Failure::BadArguments(truncated(&why))),
                    };
                    shared.call::<F>(args, node, |_, result| outcome_of(result)).await
                })
            }),
        )
    }

    /// Makes the worker delete the jobs of a function that the program no longer has, each when it is due.
    ///
    /// Such jobs otherwise wait for ever. The report `queues` names their function in the column `oldest_function`. A cron job
    /// comes again until it is removed with `cancel_cron`.
    pub fn discard(self, function: &'static str) -> Self {
        let succeed: Handler = Arc::new(|_, _, _| Box::pin(std::future::ready(outcome_of(()))));
        self.handler(function, succeed)
    }

    /// Lets a busy worker fetch up to this many jobs in advance: none by default.
    ///
    /// Without prefetching, a slot stays empty after each job until the queue has committed the claim of the next one. Use it
    /// for jobs that take only milliseconds, or for a distant worker, and begin with the number of slots.
    ///
    /// A prefetched job counts as running, and is lost with its worker. It can start up to a second after
    /// the queue was paused, or a job of a higher priority was added. If it gets no slot, it returns to the queue within two
    /// seconds, without counting a failure. Nothing is prefetched while jobs take more than 250 ms, or from a queue with a `limit`
    /// or a `rate`.
    ///
    /// A worker prefetches no job for which another worker has a free slot. A job that returns to the queue has used an
    /// attempt. In Postgres, a cancellation can take 250 ms to reach the worker, and a prefetched job can start in that
    /// time.
    #[doc(alias("local queue", "batching"))]
    pub const fn prefetch(mut self, count: usize) -> Self {
        self.settings.prefetch = count;
        self
    }
}

pub(crate) fn outcome_of(result: impl JobResult) -> Outcome {
    match result.into_error() {
        Some(error) => Outcome::Failed(Failure::Error(error)),
        None => Outcome::Succeeded(Payload::default()),
    }
}

impl Worker<Pool> {
    /// Declares a worker for the pool with this name.
    pub fn of_pool(pool: impl Into<String>) -> Self {
        Self::new(Source::Pool(pool.into()))
    }

    /// Lets the worker run a `#[remote]` function for the pool's callers. Unlike a job, the function takes no [`Job`].
    ///
    /// A function that is not `async` runs on tokio's blocking pool, and keeps its slot until it returns.
    pub fn function<F: RemoteFunction>(mut self, function: F) -> Self {
        let _ = function;
        self.settings.on_start.push(|node| Ok(F::check_provided(node)?));
        self.handler(
            F::NAME,
            Arc::new(|node, job, args| {
                Box::pin(async move {
                    let args = match node.read_kept(&args.bytes, args.form) {
                        Ok(args) => args,
                        Err(why) => return Outcome::Failed(Failure::BadArguments(truncated(&why))),
                    };
                    let outcome = |node: &Node, output| match node.encode_stored(
                        &output,
                        VALUE_BYTES_MAX,
                        &[],
                    ) {
                        Ok(output) => Outcome::Succeeded(output.into()),
                        Err(error) => {
                            let error =
                                JobError::of_encoding(error, "bytes of output", VALUE_BYTES_MAX);
                            Outcome::Failed(Failure::BadOutput(truncated(&error)))
                        }
                    };
                    job.shared.call::<F>(args, node, outcome).await
                })
            }),
        )
    }
}

impl<Of> Worker<Of> {
    fn new(source: Source) -> Self {
        let settings = Settings {
            source,
            handlers: OrdMap::new(),
            has_duplicate_function: false,
            slots: SLOTS_DEFAULT,
            slot_time: Duration::MAX,
            prefetch: 0,
            shutdown: SHUTDOWN_DEFAULT,
            gateway: None,
            keeper: None,
            slots_taken: 0,
            on_start: Vec::new(),
        };
        Self { settings, of: PhantomData }
    }

    pub(crate) fn handler(mut self, function: &'static str, handler: Handler) -> Self {
        let earlier = self.settings.handlers.insert(function.to_owned(), handler);
        self.settings.has_duplicate_function |= earlier.is_some();
        self
    }

    /// Offers each function under a second name too, as far as the limits on names and functions allow.
    pub(crate) fn with_aliases(mut self, alias_of: fn(&str) -> String) -> Self {
        let handlers = &mut self.settings.handlers;
        for (function, handler) in handlers.clone() {
            let alias = alias_of(&function);
            if handlers.len() < FUNCTIONS_MAX && JobError::check_name(&alias).is_ok() {
                handlers.entry(alias).or_insert(handler);
            }
        }
        self
    }

    /// Sets how many jobs the worker runs at once: 10 by default.
    #[doc(alias = "concurrency")]
    pub const fn slots(mut self, count: usize) -> Self {
        self.settings.slots = count;
        self
    }

    /// Sets how long running jobs may continue once the worker is stopped: 5 s by default. They are then interrupted, and a
    /// durable job goes to another worker without counting a failure.
    ///
    /// When the node shuts down, jobs may run for its drain time, or for this time if that is longer: both count from the start
    /// of the shutdown. A pool's worker takes calls throughout the drain, so its time follows the drain. No worker waits into the
    /// last third of the time given to `shutdown_within`.
    pub const fn shutdown(mut self, time: Duration) -> Self {
        self.settings.shutdown = time;
        self
    }

    /// Makes the worker take its jobs from the [`Gateway`](crate::Gateway) on the node with this name, to which the worker's
    /// node must be connected.
    ///
    /// Such a worker cannot add jobs or call `tx.finish`. To keep working when a gateway is lost, start one worker for
    /// each gateway; their slots add up.
    pub fn through(mut self, gateway: impl Into<String>) -> Self {
        self.settings.gateway = Some(gateway.into());
        self
    }

    /// Returns the child spec. The child fails to start if a name or a setting is invalid, if it has no function,
    /// or if its node does not provide a function's `#[local]` parameter.
    #[must_use]
    pub fn into_child(self) -> ChildSpec {
        let Settings { source, shutdown, gateway, .. } = &self.settings;
        let route = gateway.as_ref().map(|name| format!("/{name}")).unwrap_or_default();
        let id = format!("worker/{}/{}{route}", source.kind(), source.name());
        let limit = shutdown.saturating_add(2 * REPORT_TIME);
        let child = match source {
            Source::Queue(_) => spec::<WorkerActor>(self.settings),
            Source::Pool(_) => spec::<Keeper>(self.settings),
        };
        child.id(id).shutdown(Shutdown::After(limit))
    }
}

impl Settings {
    /// The functions that the worker announces to its dispatcher.
    fn functions(&self) -> Vec<String> {
        let reads_names = self.handlers.len() < FUNCTIONS_MAX;
        self.handlers.keys().cloned().chain(reads_names.then(|| READS_NAMES.to_owned())).collect()
    }

    fn check_on(&self, node: &Node) -> Result<(), ExitReason> {
        self.check()?;
        self.on_start.iter().try_for_each(|prepare| prepare(node))
    }

    fn check(&self) -> Result<(), JobError> {
        JobError::check_name(self.source.name())?;
        self.handlers.keys().try_for_each(|function| JobError::check_name(function))?;
        JobError::check_size("functions of a worker", self.handlers.len(), FUNCTIONS_MAX)?;
        JobError::check_size("slots of a worker", self.slots, SLOTS_MAX)?;
        let held_max = self.slots.saturating_add(self.prefetch);
        JobError::check_size("slots and prefetched jobs of a worker", held_max, SLOTS_MAX)?;
        if self.slots == 0 || self.handlers.is_empty() {
            return Err(JobError::BadSetting("a worker needs at least one slot and one function"));
        }
        if self.has_duplicate_function {
            return Err(JobError::BadSetting("two functions of a worker have the same name"));
        }
        Ok(())
    }
}

impl<Of> Clone for Worker<Of> {
    fn clone(&self) -> Self {
        Self { settings: self.settings.clone(), of: PhantomData }
    }
}

impl<Of> fmt::Debug for Worker<Of> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.settings.fmt(f)
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("source", &self.source)
            .field("functions", &Vec::from_iter(self.handlers.keys()))
            .field("slots", &self.slots)
            .field("prefetch", &self.prefetch)
            .finish_non_exhaustive()
    }
}
