//! The three probes, and the beat that tells whether the program's threads take work.
//!
//! No probe needs a peer to be reachable, so a partition restarts no pod, and takes none out of service. `ready` waits for
//! connected peers in two cases: for their data during its first 30 s, and while a restarted voter waits for its vote.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::histogram::Histogram;
use starlings::{Node, NodeExt as _, Plain};
use tokio::time::{Instant, timeout};

/// How long the program may block all its threads and count as alive. 30 s: a restart loses its state.
pub(crate) const LIVE_WITHIN_DEFAULT: Duration = Duration::from_secs(30);

/// How long `ready` waits for what other nodes share. 30 s: a peer that is connected and silent must not keep a node out.
const SHARED_WAIT_MAX: Duration = Duration::from_secs(30);

/// How long the checks of one probe may take. 500 ms: Kubernetes waits for 1 s by default.
const CHECK_TIME_MAX: Duration = Duration::from_millis(500);

/// Time between two beats.
const BEAT: Duration = Duration::from_secs(1);

/// What the program has set.
#[derive(Debug)]
pub(crate) struct Probes {
    pub(crate) startup: Vec<Check>,
    pub(crate) ready: Vec<Check>,
    pub(crate) live_within: Duration,
}

/// A condition of the program. Its lock lets one call run: a check that hangs holds one thread.
pub(crate) struct Check {
    name: String,
    holds: Arc<tokio::sync::Mutex<Box<dyn Fn() -> bool + Send + Sync>>>,
}

#[derive(Debug)]
pub(crate) struct Health {
    node: Node,
    probes: Probes,
    /// Since when the beat waits for a thread of the program.
    beat: Mutex<Option<Instant>>,
    lags: Histogram,
    /// When the startup checks were first seen to hold.
    started: Mutex<Option<Instant>>,
    is_informed: AtomicBool,
    is_withdrawn: AtomicBool,
}

impl Check {
    pub(crate) fn new(name: &str, holds: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { name: name.to_owned(), holds: Arc::new(tokio::sync::Mutex::new(Box::new(holds))) }
    }

    /// Begins the check, and gives its outcome.
    fn begin(&self) -> impl Future<Output = Result<(), String>> {
        let holds = Arc::clone(&self.holds);
        let outcome = tokio::spawn(timeout(CHECK_TIME_MAX, async move {
            let holds = holds.lock_owned().await;
            tokio::task::spawn_blocking(move || holds.as_ref()()).await
        }));
        async move {
            let why = match outcome.await {
                Ok(Ok(Ok(true))) => return Ok(()),
                Ok(Ok(Ok(false))) => "has failed",
                Ok(Ok(Err(_))) | Err(_) => "has panicked",
                Ok(Err(_)) => "did not finish in time",
            };
            Err(format!("the health check \"{}\" {why}", Plain(&self.name)))
        }
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Check").field(&self.name).finish()
    }
}

impl Health {
    pub(crate) fn new(node: &Node, probes: Probes) -> Self {
        let (beat, started, is_informed, is_withdrawn) = Default::default();
        let lags = Histogram::new([0.001, 0.01, 0.1, 1.0, 10.0]);
        Self { node: node.clone(), probes, beat, lags, started, is_informed, is_withdrawn }
    }

    /// Gives the program's threads a task each second. Ends when their runtime has.
    pub(crate) async fn drive_beat(&self) {
        loop {
            let since = *self.beat.lock().insert(Instant::now());
            let Ok(lag) = self.node.run(async move { since.elapsed() }).await else { return };
            *self.beat.lock() = None;
            self.lags.observe(lag.as_secs_f64());
            tokio::time::sleep(BEAT).await;
        }
    }

    /// How long the beats have waited.
    pub(crate) const fn lags(&self) -> &Histogram {
        &self.lags
    }

    /// How long the present beat has waited.
    pub(crate) fn blocked_for(&self) -> Duration {
        self.beat.lock().map(|since| since.elapsed()).unwrap_or_default()
    }

    pub(crate) fn withdraw(&self) {
        self.is_withdrawn.store(true, Ordering::Relaxed);
    }

    pub(crate) async fn startup(&self) -> Result<(), String> {
        if self.started.lock().is_none() {
            all_hold(&self.probes.startup).await?;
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
        self.node
            .tables()
            .check_ready()
            .map_err(|why| format!("the tables are not ready: {why}"))?;
        if !self.is_informed.load(Ordering::Relaxed) {
            let is_over = self.started.lock().is_some_and(|at| at.elapsed() >= SHARED_WAIT_MAX);
            if !is_over && timeout(Duration::ZERO, self.node.ready()).await.is_err() {
                return Err(
                    "this node has not yet received the names, groups or cache entries of its peers".to_owned()
                );
            }
            self.is_informed.store(true, Ordering::Relaxed);
        }
        all_hold(&self.probes.ready).await
    }
}

/// Runs checks side by side; the error is that of the first which fails.
async fn all_hold(checks: &[Check]) -> Result<(), String> {
    for outcome in checks.iter().map(Check::begin).collect::<Vec<_>>() {
        outcome.await?;
    }
    Ok(())
}
