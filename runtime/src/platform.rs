//! All that a node takes from its surroundings apart from the network: tasks, threads, the wall clock, random numbers
//! and files. A [`Simulator`] can replace them, so that a test repeats exactly.
//!
//! The monotonic clock is not here, since tokio can pause its own.

mod simulator;

use std::hash::{BuildHasher as _, RandomState};
use std::panic::Location;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use simulator::Scheduled;
pub use simulator::{ScheduledTask, SimulatedFile, Simulator, TaskOrigin};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::life::hosting::spawn_boxed;
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;
use crate::remote::sender::NumberedSenders;

/// A tokio runtime on which a node runs tasks, and the simulator that controls the node in a test.
#[derive(Debug, Clone)]
pub struct Platform {
    runtime: Handle,
    simulator: Option<Arc<dyn Simulator>>,
    has_paused_clock: bool,
}

impl Platform {
    /// The runtime in which this is called.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    #[must_use]
    pub fn current() -> Self {
        Self { runtime: Handle::current(), simulator: None, has_paused_clock: is_clock_paused() }
    }

    /// The runtime in which this is called, under the control of a simulator.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    #[must_use]
    pub fn simulated(simulator: Arc<dyn Simulator>) -> Self {
        Self { runtime: Handle::current(), simulator: Some(simulator), has_paused_clock: true }
    }

    /// The same platform with another runtime of the node.
    #[must_use]
    pub fn on(&self, runtime: Handle) -> Self {
        Self { runtime, simulator: self.simulator.clone(), ..*self }
    }

    /// The same platform with the runtime in which this is called, for a task that should stay with its caller's threads.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    #[must_use]
    pub fn here(&self) -> Self {
        self.on(Handle::current())
    }

    /// The runtime. Pass a task through [`Platform::adopt`] before you spawn it there.
    #[must_use]
    pub const fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// The simulator, if the node runs in one.
    #[must_use]
    pub fn simulator(&self) -> Option<&dyn Simulator> {
        self.simulator.as_deref()
    }

    /// Whether tokio's clock was paused when the node started.
    ///
    /// The node's services then run on the program's threads, and follow that clock: it would jump ahead while another
    /// thread works. Handshakes and heartbeats keep their own threads and the real time, which any peer can follow.
    #[must_use]
    pub const fn has_paused_clock(&self) -> bool {
        self.has_paused_clock
    }

    /// The same platform, for a node whose services keep their own thread and the real time even if the clock is paused.
    #[must_use]
    pub fn ignoring_paused_clock(self) -> Self {
        Self { has_paused_clock: false, ..self }
    }

    /// Runs a future as a task of the node.
    #[track_caller]
    pub fn spawn<T: Send + 'static>(&self, task: BoxFuture<'static, T>) -> JoinHandle<T> {
        spawn_boxed(&self.runtime, self.adopt(task))
    }

    /// Makes a future a task of the node, for a caller that spawns it in a `JoinSet`.
    #[track_caller]
    #[must_use]
    pub fn adopt<T: 'static>(&self, task: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
        self.schedule(TaskOrigin::Spawned(Location::caller()), task)
    }

    /// Runs an actor of this type as a task of the node.
    pub(crate) fn spawn_actor(
        &self,
        name: &'static str,
        life: BoxFuture<'static, ()>,
    ) -> JoinHandle<()> {
        spawn_boxed(&self.runtime, self.schedule(TaskOrigin::Actor(name), life))
    }

    fn schedule<T: 'static>(
        &self,
        origin: TaskOrigin,
        task: BoxFuture<'static, T>,
    ) -> BoxFuture<'static, T> {
        match &self.simulator {
            None => task,
            Some(simulator) => Box::pin(Scheduled::new(task, simulator.add_task(origin))),
        }
    }

    /// Runs blocking work on a thread that is meant for it. In a simulator, it runs as a task.
    #[track_caller]
    pub fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match self.simulator {
            None => self.runtime.spawn_blocking(work),
            Some(_) => self.spawn(Box::pin(async move { work() })),
        }
    }

    /// Like [`Platform::spawn_blocking`], for the program's own work. That may use tokio's blocking functions, which panic
    /// on a thread that runs tasks. So a simulator runs it on another thread, and waits for that thread within one poll.
    #[track_caller]
    pub(crate) fn spawn_program_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        if self.simulator.is_none() {
            return self.spawn_blocking(work);
        }
        let runtime = self.runtime.clone();
        self.spawn_blocking(move || {
            let thread = std::thread::spawn(move || {
                let _entered = runtime.enter();
                // The id of the thread differs between runs, so it must not choose the lane of a message.
                let _numbered = NumberedSenders::begin();
                work()
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Waits for as long as a simulated disk takes to save something. A real disk blocks its caller instead.
    pub async fn disk_latency(&self) {
        let latency = self.simulator().map(Simulator::disk_latency).unwrap_or_default();
        if !latency.is_zero() {
            tokio::time::sleep(latency).await;
        }
    }

    /// Tells the simulator if an actor of this type, or one of its tasks, has ended with a panic.
    pub(crate) fn note_exit(&self, actor: &str, reason: &ExitReason) {
        if let (Some(simulator), ExitReason::Panic(message)) = (&self.simulator, reason) {
            simulator.note_panic(actor, message);
        }
    }

    /// The time since 1970. It may jump in either direction.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "this is the only reader of the wall clock")]
    pub fn wall_clock(&self) -> Duration {
        match &self.simulator {
            None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
            Some(simulator) => simulator.wall_clock(),
        }
    }

    /// A random number for ids and jitter, but not for secrets.
    #[must_use]
    pub fn random(&self) -> u64 {
        match &self.simulator {
            // The system gives random keys to hash tables, and each table gets other ones.
            None => RandomState::new().hash_one(()),
            Some(simulator) => simulator.random(),
        }
    }
}

/// tokio has no function for this, so this compares its clock with the system's.
#[expect(clippy::disallowed_methods, reason = "it only waits for one tick of the system's clock")]
fn is_clock_paused() -> bool {
    let before = tokio::time::Instant::now();
    let real = std::time::Instant::now();
    while real.elapsed().is_zero() {
        std::hint::spin_loop();
    }
    before.elapsed().is_zero()
}
