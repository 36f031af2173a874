//! Pools, which run a function on whichever worker is free, and return its output. Nothing is stored.

mod dispatcher;

use std::fmt;
use std::future::IntoFuture;
use std::marker::PhantomData;
use std::time::Duration;

use starlings_runtime::internal::services::{
    NodeForServices, OpenCall, RetryPolicy, SHUTDOWN_DEFAULT, StoreError,
};
use starlings_runtime::{
    BoxFuture, CALL_TIMEOUT_MAX, CallError, ChildSpec, Node, RemoteFunction, Shutdown, Supervisor,
    spec,
};
use tokio::time::{Instant, sleep};

use crate::endpoint::{Endpoint, Source};
use crate::error::{JobError, PoolError};
use crate::proto::micros;
use crate::proto::wire::Payload;
use dispatcher::Elector;
pub(crate) use dispatcher::{PoolDispatcher, PoolDispatcherMethods};

/// The largest encoded arguments or output of a pool's function.
pub(crate) const VALUE_BYTES_MAX: usize = 4 << 20;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// How much longer a caller waits than the dispatcher, whose error says whether the function has begun.
const ANSWER_MARGIN: Duration = Duration::from_secs(1);

/// The declaration of a pool, which hands calls to its free [workers](crate::Worker::of_pool) in the order of their arrival.
///
/// A function runs at most once, and a pool needs no tables. The child is a cluster singleton: start it on several nodes, and
/// one of them takes over if the active one is lost.
///
/// When the pool moves, its waiting calls follow it, and its running calls continue with the node that gave them out. A call
/// fails with `Lost` if that node is lost or cut off from the caller, if the worker is lost or disconnected for 15 s, or if the
/// worker's gateway restarts after a move. The calls of a node that is lost keep their slots for up to 15 s.
#[derive(Debug, Clone)]
#[must_use]
#[doc(alias("worker pool", "poolboy", "nkcluster"))]
pub struct Pool {
    name: String,
    shutdown: Duration,
}

impl Pool {
    /// Declares a pool.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), shutdown: SHUTDOWN_DEFAULT }
    }

    /// Sets how long running calls may continue once the pool is stopped: 5 s by default. They then fail with `Lost`. In a
    /// shutdown of the node, this time follows the drain, which also waits for them.
    pub const fn shutdown(mut self, time: Duration) -> Self {
        self.shutdown = time;
        self
    }

    /// Returns the child spec. The child fails to start if its name is invalid.
    #[must_use]
    pub fn into_child(self) -> ChildSpec {
        let id = format!("pool/{}", self.name);
        let name = Source::Pool(self.name.clone()).registered_name();
        let local_name = format!("{name}/dispatcher");
        let limit = Shutdown::After(self.shutdown.saturating_add(ANSWER_MARGIN));
        Supervisor::rest_for_one()
            .child(
                spec::<PoolDispatcher>(self.name)
                    .id("dispatcher")
                    .name(&local_name)
                    .shutdown(limit),
            )
            .child(spec::<Elector>(local_name).id("elector").cluster_name(name))
            .into_child(id)
    }
}

/// A pool, as one node sees it. `node.pool(name)` returns it.
#[derive(Debug, Clone)]
pub struct PoolHandle {
    node: Node,
    name: String,
}

impl PoolHandle {
    pub(crate) fn new(node: &Node, name: &str) -> Self {
        Self { node: node.clone(), name: name.to_owned() }
    }

    /// Runs a `#[remote]` function on the next free worker that has it. Await the result to get the output.
    pub fn run<F: RemoteFunction>(&self, function: F, args: F::Args) -> PoolRun<F> {
        let _ = function;
        let args = self.node.encode_stored(&args, VALUE_BYTES_MAX, &[]).map(Payload::from);
        PoolRun { pool: self.clone(), args, timeout: TIMEOUT_DEFAULT, function: PhantomData }
    }

    async fn call(
        &self,
        function: &str,
        args: Result<Payload, StoreError>,
        timeout: Duration,
    ) -> Result<Payload, PoolError> {
        let bad = |error: JobError| PoolError::BadArguments(error.to_string());
        JobError::check_name(&self.name).map_err(bad)?;
        let args = args.map_err(|error| bad(JobError::of_arguments(error, VALUE_BYTES_MAX)))?;
        let (source, start) = (Source::Pool(self.name.clone()), Instant::now());
        let mut pauses = RetryPolicy::TRANSIENT.pauses();
        loop {
            let time_left = timeout.saturating_sub(start.elapsed());
            if time_left.is_zero() {
                break;
            }
            if let Some(Endpoint::Pool(dispatcher)) = Endpoint::find(&self.node, &source) {
                let call = dispatcher.run(
                    function.to_owned(),
                    args.clone(),
                    micros(time_left).div_ceil(1000),
                );
                match call.timeout(time_left + ANSWER_MARGIN).await {
                    Ok(answer) => return answer.map_err(PoolError::of),
                    Err(CallError::Overloaded) => return Err(PoolError::Overloaded),
                    Err(CallError::Timeout) => return Err(PoolError::Timeout),
                    Err(error) if error.is_retry_safe() => {}
                    Err(error) => {
                        return Err(PoolError::Lost(format!("the pool has failed: {error}")));
                    }
                }
            }
            sleep(pauses.next_pause().min(time_left)).await;
        }
        Err(PoolError::Unavailable(format!("no connected node runs the pool \"{}\"", self.name)))
    }
}

/// A call of a function in a pool. It begins when it is awaited.
///
/// # Cancel safety
/// If the future is dropped, the function may still run.
#[must_use = "a function does not run until this is awaited"]
pub struct PoolRun<F> {
    pool: PoolHandle,
    args: Result<Payload, StoreError>,
    timeout: Duration,
    function: PhantomData<fn(F)>,
}

impl<F> PoolRun<F> {
    /// Limits the time for which the call waits for a worker and runs: 60 s by default.
    pub fn timeout(mut self, time: Duration) -> Self {
        self.timeout = time.min(CALL_TIMEOUT_MAX);
        self
    }
}

impl<F: RemoteFunction> IntoFuture for PoolRun<F> {
    type Output = Result<F::Output, PoolError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let PoolHandle { node, name, .. } = &self.pool;
            let decode = |Payload { form, bytes }| {
                node.read_kept(&bytes, form).map_err(PoolError::BadOutput)
            };
            let address = fmt::from_fn(|f| write!(f, "pool {name}"));
            let open = OpenCall::new(node, F::NAME, &address);
            let outcome = self.pool.call(F::NAME, self.args, self.timeout).await.and_then(decode);
            open.finish(outcome, PoolError::kind)
        })
    }
}

impl<F: RemoteFunction> fmt::Debug for PoolRun<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PoolRun")
            .field("pool", &self.pool.name)
            .field("function", &F::NAME)
            .finish()
    }
}
