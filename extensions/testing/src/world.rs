//! The handle that a test gets: its nodes, its random numbers and its own tasks.

mod databases;
mod faults;
mod starting;

use std::cell::{Cell, RefCell};
use std::fmt::{self, Write as _};
use std::panic::Location;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use databases::Databases;
use rand::RngExt as _;
use rand::distr::uniform::{SampleRange, SampleUniform};
use starlings::{Node, NodeId};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::internal::simulator::TaskOrigin;
use starting::Startup;
use tokio::task::JoinHandle;

use crate::failure::Event;
use crate::network::{Network, Traffic};
use crate::process::{Machine, Process, Status};
use crate::random::{self, Random};
use crate::scheduler::{ProcessId, Scheduler, TaskHandle};

/// A simulated cluster: machines with disks, the network between them, and one virtual clock.
///
/// [`World::seeds`] runs a test with a new world for each seed. The test starts real nodes in it with [`World::start`],
/// and injects faults such as [`World::partition`] and [`World::crash`]. Clones refer to the same world.
///
/// Methods that take a [`Node`] panic if it was not started in this world. Except for [`World::on`], they use only the
/// node's name, so a handle from before a restart also refers to the restarted node.
///
/// Virtual time advances only when every task is waiting, and then jumps to the next timer. Computation takes no time,
/// delays are whole milliseconds, and all clocks run at the same rate. Messages are encoded as in production, and the
/// folder of a simulated file need not exist. A call through a pid is sent from the node on which the pid was obtained.
///
/// - A fault needs a [`Node`], so to disturb an early step such as the first election, leave it out of the startup function
///   and run it with [`World::on`].
/// - A shutdown does not end the process: its tasks and unfinished saves continue until the restart or [`World::kill`]. The
///   values of a crashed node are dropped only when the run is over.
/// - Tasks from `tokio::spawn` and `spawn_blocking` are not controlled. They outlive a crash, their panics do not fail the
///   run, and if they never wait or never return, the test hangs without a report.
/// - Actors with `thread = true` share the one thread, so the test hangs if code blocks while it waits for another task.
/// - A panic in a message's `Serialize` or `Deserialize`, or in a closure such as `allow_peers`, becomes an error as in
///   production, and does not fail the run.
/// - A node with `gossip` does not start, because gossip needs a real UDP socket.
///
/// A debug build is many times slower, so use `cargo test --release` for long runs.
///
/// Unlike a real network, a world does not resume sessions unless both builders have `recovery(Recovery::Resume)`. Everything
/// runs on one thread, so a world cannot find races between threads.
#[doc(alias("simulation", "deterministic", "DST"))]
#[derive(Clone)]
pub struct World(Rc<Inner>);

struct Inner {
    seed: u64,
    scheduler: Arc<Scheduler>,
    /// The owner of the test's own tasks.
    test: ProcessId,
    network: Network,
    databases: Databases,
    /// The stream of the test's own draws.
    test_random: RefCell<Random>,
    /// The stream from which machines and processes get theirs, and from which faults are drawn.
    random: RefCell<Random>,
    members: RefCell<OrdMap<NodeId, Member>>,

    /// The tasks that need not be `Send`, and have not ended. tokio does not count them as tasks of its runtime.
    local_tasks: Rc<()>,
    has_warned_of_strays: Cell<bool>,
    has_restarted: Cell<bool>,
}

/// A machine and the node that ran on it last.
#[derive(Clone)]
struct Member {
    machine: Machine,
    /// The node holds the same `Arc` as its simulator.
    process: Arc<Process>,
    startup: Startup,
    /// `None` until the startup function has returned.
    node: Option<Node>,
}

impl Member {
    /// Whether the node has crashed, or has finished its shutdown.
    fn has_exited(&self) -> bool {
        self.process.status() == Status::Dead || self.node.as_ref().is_some_and(Node::is_released)
    }

    /// Whether this is a handle of the member's current process.
    fn runs(&self, node: &Node) -> bool {
        node.platform().simulator().is_some_and(|it| std::ptr::addr_eq(it, &*self.process))
    }
}

impl World {
    pub(crate) fn new(seed: u64, mut random: Random, scheduler: Arc<Scheduler>) -> Self {
        Self(Rc::new(Inner {
            seed,
            test: scheduler.add_process("the test"),
            scheduler,
            network: Network::new(random::fork(&mut random)),
            databases: Databases::new(random::of_seed(!seed)),
            test_random: RefCell::new(random::fork(&mut random)),
            random: RefCell::new(random),
            members: RefCell::default(),

            local_tasks: Rc::new(()),
            has_warned_of_strays: Cell::new(false),
            has_restarted: Cell::new(false),
        }))
    }

    /// The seed of this run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.0.seed
    }

    /// The virtual time since this run began.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.0.scheduler.elapsed()
    }

    /// Draws a number or a `Duration` from a range, as the seed decides.
    ///
    /// # Panics
    /// If the range is empty.
    #[track_caller]
    pub fn random<T: SampleUniform>(&self, range: impl SampleRange<T>) -> T {
        assert!(!range.is_empty(), "cannot draw from an empty range");
        self.0.test_random.borrow_mut().random_range(range)
    }

    /// Runs a future beside the test, such as a client or a source of faults. It belongs to no node, so no fault stops it.
    ///
    /// The future need not be `Send`, so it can use a clone of the world. If it panics, the run fails, but an error that it
    /// returns is seen only by awaiting the handle. Make requests to a node that may crash through [`World::on`].
    #[track_caller]
    pub fn spawn<F: Future + 'static>(&self, future: F) -> JoinHandle<F::Output> {
        self.spawn_in(self.0.test, future)
    }

    /// The time on the wall clocks of all machines, except those that [`World::set_clock`] has changed. A run begins at the
    /// start of the year 2030.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + crate::process::WALL_CLOCK_AT_START + self.elapsed()
    }

    /// Runs a future on a node, like a handler of the node's HTTP server, and waits for its output.
    ///
    /// The future starts at once, and pauses and crashes with the node. The result is `None` if the node crashes before the
    /// future has finished, or if `node` has already crashed or shut down. So unlike a direct call through the node's handles,
    /// this returns only what a real client could have been told.
    #[track_caller]
    pub fn on<F: Future + 'static>(
        &self,
        node: &Node,
        future: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        let member = self.member(node);
        let is_up = member.runs(node) && !member.has_exited();
        let running = if is_up { Some(self.run_in(member.process, future)) } else { None };
        async move { running?.await }
    }

    #[track_caller]
    fn run_in<F: Future + 'static>(
        &self,
        process: Arc<Process>,
        future: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        let task = self.spawn_in(process.id(), future);
        async move {
            tokio::select! {
                biased;
                output = task => output.ok(),
                () = process.died() => None,
            }
        }
    }

    #[track_caller]
    fn spawn_in<F: Future + 'static>(
        &self,
        process: ProcessId,
        future: F,
    ) -> JoinHandle<F::Output> {
        let task = self.0.scheduler.add_task(process, TaskOrigin::Spawned(Location::caller()));
        let task = task.run(Box::pin(future));
        let counted = Rc::clone(&self.0.local_tasks);
        tokio::task::spawn_local(async move {
            let _counted = counted;
            task.await
        })
    }

    /// Returns the nodes that are running, sorted by name. Nodes that are starting, paused, crashed or shutting down are
    /// left out.
    #[must_use]
    pub fn nodes(&self) -> Vec<Node> {
        let members = self.0.members.borrow();
        let running = members.values().filter(|member| member.process.status() == Status::Running);
        running.filter_map(|member| member.node.clone()).filter(|node| !node.is_leaving()).collect()
    }

    /// Returns how much a node has sent to the others.
    #[must_use]
    #[track_caller]
    pub fn traffic(&self, node: &Node) -> Traffic {
        self.0.network.sent_by(self.member(node).machine.id)
    }

    /// Adds a line to the list of faults that the report of a failed run shows, and logs it.
    pub fn note(&self, text: impl fmt::Display) {
        tracing::info!(seed = self.seed(), at = ?self.elapsed(), "{text}");
        self.0.scheduler.note(text.to_string());
    }

    pub(crate) fn add_test_task(&self, origin: &'static Location<'static>) -> TaskHandle {
        self.0.scheduler.add_task(self.0.test, TaskOrigin::Spawned(origin))
    }

    /// Names the nodes that a test may be waiting for in vain.
    pub(crate) fn describe_stopped_nodes(&self) -> String {
        let mut text = String::new();
        for (name, member) in &*self.0.members.borrow() {
            let state = match (member.process.status(), &member.node) {
                (Status::Running, None) => "is still in its startup function",
                (Status::Running, Some(node)) if node.is_leaving() => {
                    "is shutting down, or has shut down"
                }
                (Status::Running, Some(_)) => continue,
                (Status::Paused, _) => "is paused, so calls through its handles may wait for ever",
                (Status::Dead, _) => "has crashed, so calls through its handles may wait for ever",
            };
            let _ = write!(text, "\n{name} {state}.");
        }
        if self.0.has_restarted.get() {
            text.push_str("\nAfter a restart, use the `Node` that `restart` returns, and get pids and tables from it again.");
        }
        text
    }

    /// Releases the nodes and startup functions, which may refer to this world, and returns the events.
    pub(crate) fn finish(&self) -> Vec<Event> {
        drop(self.0.members.take());
        self.0.scheduler.take_events()
    }

    #[track_caller]
    fn member(&self, node: &Node) -> Member {
        let member = self.0.members.borrow().get(node.name()).cloned();
        match member {
            Some(member) => member,
            None => panic!(
                "the node {} was not started by this world: start it with `World::start`",
                node.name()
            ),
        }
    }

    /// Warns once if tasks from `tokio::spawn` exist. They belong to no node, so they keep running when theirs stops.
    fn warn_of_stray_tasks(&self) {
        // The test itself and the dispatcher are each counted on one side only, and cancel out.
        let scheduled = self.0.scheduler.alive() - (Rc::strong_count(&self.0.local_tasks) - 1);
        let alive = tokio::runtime::Handle::current().metrics().num_alive_tasks();
        if alive > scheduled && !self.0.has_warned_of_strays.replace(true) {
            let text = format!(
                "tasks from `tokio::spawn` keep running when a node pauses or crashes, and there are {} of them: use \
                 `cx.task`, `node.task` or `world.spawn` instead",
                alive - scheduled
            );
            tracing::warn!(seed = self.seed(), "{text}");
            self.0.scheduler.note(text);
        }
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("seed", &self.0.seed).finish_non_exhaustive()
    }
}
