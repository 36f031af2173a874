//! The three health probes, and the heartbeat that checks whether the program's threads accept work.
//!
//! Readiness is a latch: `ready` waits until the node has joined a peer and reached its database, and from then on fails only
//! for the node's own faults. So a partition neither restarts a pod nor takes one out of service.
//!
//! The readiness probe asks `starlings-core` about the tables. If the observer had a feature for them, a program could
//! have tables and forget their check.
//!
//! The kind of a database's error is guessed from its text, so it does not decide whether the database was reached. The
//! observer's probe needs no quorum, and gives up on silent peers after 30 s, since existing StatefulSets start one pod
//! at a time. A closed connection or an HTTP error is silence, because proxies answer so for a node that is down.
//!
//! A node that was ready unless it knew of a fault would let a rollout with a wrong cookie replace every pod.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::histogram::Histogram;
use starlings_core::Node;
use starlings_core::inspection::Escaped;
use starlings_core::nodes::NotWorkingKind;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long the program may block all its threads and still count as alive. This is generous because a restart loses
/// its state.
pub(crate) const LIVE_WITHIN_DEFAULT: Duration = Duration::from_secs(30);

/// How long `ready` waits for silent peers to connect and send their data. They may not have been created yet, because
/// they wait for this node to be ready.
const SHARED_WAIT_MAX: Duration = Duration::from_secs(30);

/// The timeout of the checks of one probe. Kubernetes waits for 1 s by default.
const CHECK_TIME_MAX: Duration = Duration::from_millis(500);

/// The interval between two heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The program's settings for the probes.
#[derive(Debug)]
pub(crate) struct Probes {
    pub(crate) startup: Vec<Check>,
    pub(crate) ready: Vec<Check>,
    pub(crate) live_within: Duration,
}

/// A health check that the program supplied. Probes that overlap share one call of it, so they do not wait for each
/// other, and a hung check occupies only one thread.
pub(crate) struct Check {
    name: String,
    holds: Arc<dyn Fn() -> bool + Send + Sync>,
    /// The result of the latest call. Its sender is dropped when that call returns or panics.
    latest: Mutex<Option<watch::Receiver<Option<bool>>>>,
}

#[derive(Debug)]
pub(crate) struct Health {
    node: Node,
    probes: Probes,
    /// When the pending heartbeat task was spawned on the program's threads.
    heartbeat_since: Mutex<Option<Instant>>,
    lags: Histogram,
    /// When the startup checks first passed.
    started: Mutex<Option<Instant>>,
    has_joined: AtomicBool,
    is_withdrawn: AtomicBool,
}

impl Check {
    pub(crate) fn new(name: &str, holds: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { name: name.to_owned(), holds: Arc::new(holds), latest: Mutex::default() }
    }

    /// Starts the check unless it is running, and returns a future of its outcome.
    fn start(&self) -> impl Future<Output = Result<(), String>> {
        let mut result = self.join_or_call();
        let deadline = Instant::now() + CHECK_TIME_MAX;
        async move {
            let why = match timeout_at(deadline, result.wait_for(Option::is_some)).await {
                Ok(Ok(holds)) if *holds == Some(true) => return Ok(()),
                Ok(Ok(_)) => "has failed",
                Ok(Err(_)) => "has panicked",
                Err(_) => "did not finish in time",
            };
            Err(format!("the health check \"{}\" {why}", Escaped(&self.name)))
        }
    }

    fn join_or_call(&self) -> watch::Receiver<Option<bool>> {
        let mut latest = self.latest.lock();
        latest.take_if(|result| result.borrow().is_some() || result.has_changed().is_err());
        let call = || {
            let (sender, result) = watch::channel(None);
            let holds = Arc::clone(&self.holds);
            tokio::task::spawn_blocking(move || sender.send_replace(Some(holds())));
            result
        };
        latest.get_or_insert_with(call).clone()
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Check").field(&self.name).finish()
    }
}

impl Health {
    pub(crate) fn new(node: &Node, probes: Probes) -> Self {
        let (heartbeat_since, started, has_joined, is_withdrawn) = Default::default();
        let lags = Histogram::new([0.001, 0.01, 0.1, 1.0, 10.0]);
        Self {
            node: node.clone(),
            probes,
            heartbeat_since,
            lags,
            started,
            has_joined,
            is_withdrawn,
        }
    }

    /// Spawns a task on the program's threads each second. Returns when their runtime has shut down.
    pub(crate) async fn drive_heartbeat(&self) {
        loop {
            let since = *self.heartbeat_since.lock().insert(Instant::now());
            let Ok(lag) = self.node.run(async move { since.elapsed() }).await else { return };
            *self.heartbeat_since.lock() = None;
            self.lags.observe(lag.as_secs_f64());
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    /// The histogram of how long heartbeat tasks have waited.
    pub(crate) const fn lags(&self) -> &Histogram {
        &self.lags
    }

    /// How long the pending heartbeat task has been waiting.
    pub(crate) fn blocked_for(&self) -> Duration {
        self.heartbeat_since.lock().map(|since| since.elapsed()).unwrap_or_default()
    }

    pub(crate) fn withdraw(&self) {
        self.is_withdrawn.store(true, Ordering::Relaxed);
    }

    pub(crate) async fn startup(&self) -> Result<(), String> {
        if self.started.lock().is_none() {
            run_checks(&self.probes.startup).await.map_err(|why| self.with_cause(why))?;
            self.started.lock().get_or_insert_with(Instant::now);
        }
        Ok(())
    }

    pub(crate) fn live(&self) -> Result<(), String> {
        let blocked = self.blocked_for();
        if blocked > self.probes.live_within {
            return Err(format!("the program has blocked all its threads for {blocked:.0?}"));
        }
        Ok(())
    }

    pub(crate) async fn ready(&self) -> Result<(), String> {
        if self.is_withdrawn.load(Ordering::Relaxed) || self.node.is_leaving() {
            return Err("the node is shutting down".to_owned());
        }
        self.live()?;
        self.startup().await?;
        starlings_core::nodes::check_tables_ready(&self.node)
            .map_err(|why| format!("the tables are not ready: {why}"))?;
        if !self.has_joined.load(Ordering::Relaxed) {
            let may_wait = self.started.lock().is_some_and(|at| at.elapsed() < SHARED_WAIT_MAX);
            match starlings_core::nodes::check_peers(&self.node) {
                Err(why) if may_wait || why.kind() == NotWorkingKind::Refused => {
                    return Err(why.to_string());
                }
                Ok(()) | Err(_) => self.has_joined.store(true, Ordering::Relaxed),
            }
        }
        run_checks(&self.probes.ready).await.map_err(|why| self.with_cause(why))
    }

    /// Adds why the node is held back, which a check cannot say.
    fn with_cause(&self, failure: String) -> String {
        match starlings_core::nodes::held_back(&self.node) {
            Some(cause) => format!("{failure}; this node is held back: {cause}"),
            None => failure,
        }
    }
}

/// Runs checks concurrently, and returns the error of the first in the list that fails.
async fn run_checks(checks: &[Check]) -> Result<(), String> {
    for outcome in checks.iter().map(Check::start).collect::<Vec<_>>() {
        outcome.await?;
    }
    Ok(())
}
