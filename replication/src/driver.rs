//! Runs the state machine of a replicated service, such as a cache or the process groups.
//!
//! The machine is pure: it takes an input, and returns outputs. An output is a message for a peer, or an *event* for this node,
//! such as "a member has joined". Each service supplies [`Effects`], the code that acts on its events.
//!
//! The [`Driver`] keeps the machine behind a lock, and any thread may use it:
//!
//! 1. The thread locks the machine, and passes it a command of the program or a message from a peer.
//! 2. It passes the events to the effects while it still has the lock, so that subscribers see them in order.
//! 3. It releases the lock, and sends the messages to the peers, in batches.
//!
//! A command usually just records its change, and sends nothing. Each service has an actor, its *server*, which the command
//! wakes. The server goes through the same three steps, and the machine then outputs the recorded changes for the peers. So the
//! program never waits for replication. The machine is not part of the server's state, and survives if the server crashes.

mod effects;
mod exits;
mod outputs;
mod phase;
mod runs;
mod service;
mod unprocessed;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use starlings_runtime::internal::services::{NodeForServices, Platform};
use starlings_runtime::{CallError, ChildSpec, Node, NodeId};
use tokio::time::Instant;

use crate::proto::{Machine, Output};
use crate::server::{self, Address};
use crate::services::Services;
pub use effects::Effects;
use exits::WatchedActors;
use phase::{AtomicPhase, Phase};
use runs::Runs;
use service::LastAnswers;
pub use service::Service;

/// This node does not run the service: it has not been started, or it was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this operation needs a replicated service (such as a cache, the name registry or a group scope) that is not running on this node: the service was never started or has stopped"
)]
pub struct Closed;

/// One replicated service on one node.
pub struct Driver<M: Machine, S: Effects<M>> {
    node: Node,
    /// The registered name of the server, which is the same on all nodes.
    name: String,
    /// The version of the service, which is announced to other nodes.
    version: u32,

    machine: Mutex<M>,
    /// Acts on the machine's events, for example by notifying subscribers.
    effects: S,
    /// Whether the service accepts commands.
    phase: AtomicPhase,
    /// The instant from which the machine's clock counts.
    started: Instant,

    /// The threads that the server runs on.
    threads: Platform,
    /// When the server runs next.
    server_runs: Runs,

    /// The local actors whose exits are passed to the machine.
    watched_actors: WatchedActors,
    /// Lets the node's reports describe the machine while its lock is busy.
    last_answers: LastAnswers,
    /// Whether the reader of a lane has given up waiting for the machine's lock, and the server has not run since.
    is_occupied: AtomicBool,
}

/// Shows only the name, because the state of a service can be huge.
impl<M: Machine, S: Effects<M>> fmt::Debug for Driver<M, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<M: Machine, S: Effects<M>> Driver<M, S> {
    /// Creates a service that is not running yet.
    #[must_use]
    pub fn new(node: &Node, name: String, version: u32, machine: M, effects: S) -> Arc<Self> {
        let threads =
            if S::ON_SERVICE_THREAD { node.service_platform() } else { node.platform().clone() };

        Arc::new(Self {
            node: node.clone(),
            name,
            version,
            machine: Mutex::new(machine),
            effects,
            phase: AtomicPhase::default(),
            started: Instant::now(),
            threads,
            server_runs: Runs::default(),
            watched_actors: WatchedActors::default(),
            last_answers: LastAnswers::default(),
            is_occupied: AtomicBool::new(false),
        })
    }

    /// Returns the child spec with which a supervisor starts the service's server. Each start calls `open` to get the driver.
    ///
    /// The server runs on the threads that [`Effects::ON_SERVICE_THREAD`] selects.
    #[must_use]
    pub fn child(
        id: impl Into<String>,
        open: impl Fn(&Node) -> Arc<Self> + Send + Sync + 'static,
    ) -> ChildSpec {
        server::child_on(S::ON_SERVICE_THREAD, id.into(), Arc::new(move |node| open(node)))
    }

    /// Sends a question to this service on any node, and returns the answer; both are [batches](crate::proto::batch).
    ///
    /// # Errors
    /// `NoProc` if that node does not run the service, `Timeout` after 5 s, and any other [`CallError`].
    pub async fn ask(&self, to: &NodeId, question: Bytes) -> Result<Bytes, CallError> {
        server::ask_on(&self.node, to, self.address(), question).await
    }

    fn address(&self) -> Address<'_> {
        Address {
            name: &self.name,
            is_on_service_thread: S::ON_SERVICE_THREAD,
            has_flow_control: S::HAS_FLOW_CONTROL,
        }
    }

    /// Spawns a task on the server's threads. Use it for slow work.
    #[track_caller]
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.threads.spawn(Box::pin(task));
    }

    /// The node that the service belongs to.
    #[must_use]
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// The side effects of the service.
    #[must_use]
    pub const fn effects(&self) -> &S {
        &self.effects
    }

    /// The current time on the machine's clock.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// An instant on the machine's clock.
    #[must_use]
    pub fn time_of(&self, instant: Instant) -> Duration {
        instant.saturating_duration_since(self.started)
    }

    /// Checks that the service is running.
    ///
    /// # Errors
    /// [`Closed`]
    pub fn check_open(&self) -> Result<(), Closed> {
        if self.phase.is(Phase::Open) { Ok(()) } else { Err(Closed) }
    }

    /// Refuses commands until [`Driver::resume`], without telling other nodes.
    pub fn suspend(&self) {
        self.change_phase(Phase::Open, Phase::Suspended);
    }

    /// Accepts commands again after [`Driver::suspend`], unless the service has begun to shut down in the meantime.
    pub fn resume(&self) {
        self.change_phase(Phase::Suspended, Phase::Open);
    }

    fn change_phase(&self, from: Phase, to: Phase) {
        // Commands and shutdowns check the phase while they have the machine's lock, and it must not change under them.
        let machine = self.machine.lock();
        self.phase.change(from, to);
        drop(machine);

        self.node.state_waiters().wake();
    }

    /// Locks the machine and reads from it.
    pub fn read<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        read(&self.machine.lock())
    }

    /// Waits until a condition on the machine holds. Use it to wait until the service is ready.
    ///
    /// `holds` runs under the machine's lock, at once and after changes, and must depend only on the machine. On a busy
    /// node, one call covers many changes, so a condition that holds only briefly can be missed.
    ///
    /// # Cancel safety
    /// Nothing is lost.
    pub async fn until(&self, holds: impl Fn(&M) -> bool) {
        self.node.state_waiters().until(|| self.read(&holds)).await;
    }

    /// Waits until this node has met its peers: it has found them, and has received their data. Use it after the node starts,
    /// before relying on a read. The wait covers all services of the node, and gives up on a silent peer after a few seconds.
    pub async fn met(&self) {
        let services = Services::of(&self.node);
        services.until_announced().await;
        services.until_synced().await;
    }
}

/// Changing the machine.
impl<M: Machine, S: Effects<M>> Driver<M, S> {
    /// Changes the machine, whether or not the service is running, and then wakes the server to replicate the change.
    ///
    /// `act` gets the machine, the current time, and a list for its outputs, which are performed before this returns.
    pub fn apply<T>(
        &self,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> T {
        let result = self.step(act);
        self.wake_server();
        result
    }

    /// Passes the lock to a thread that waits for it. A long series of changes calls this in between, because the lock is not fair.
    pub fn give_way(&self) {
        MutexGuard::unlock_fair(self.machine.lock());
    }

    /// Like [`Driver::apply`], but fails if the service is not running, because the change would then reach no other node.
    ///
    /// # Errors
    /// [`Closed`]; the machine has not seen the command.
    pub fn command<T>(
        &self,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> Result<T, Closed> {
        self.apply(|machine, now, outbox| {
            // This check runs under the lock, so that the service cannot shut down between it and the command.
            self.check_open()?;
            Ok(act(machine, now, outbox))
        })
    }

    /// A cheaper form of [`Driver::command`], for a command without outputs. It wakes the server only if the command has made
    /// the machine's background work due earlier. Otherwise the server's next run, which is already scheduled, replicates the change.
    ///
    /// # Errors
    /// [`Closed`]; the machine has not seen the command.
    pub fn frequent_command<T>(&self, act: impl FnOnce(&mut M) -> T) -> Result<T, Closed> {
        let mut machine = self.machine.lock();
        self.check_open()?;

        let old_deadline = machine.deadline().unwrap_or(Duration::MAX);
        let result = act(&mut machine);
        self.effects.on_handled(&self.node, &mut machine);
        let new_deadline = machine.deadline().unwrap_or(Duration::MAX);
        drop(machine);

        self.wake_waiters();
        if new_deadline < old_deadline {
            self.wake_server();
        }
        Ok(result)
    }

    /// Runs `act` on the machine, and performs all its outputs.
    fn step<T>(&self, act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T) -> T {
        self.step_locked(self.machine.lock(), act)
    }

    #[inline]
    fn step_locked<T>(
        &self,
        mut machine: MutexGuard<'_, M>,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> T {
        let mut outbox = Vec::new();
        let result = act(&mut machine, self.now(), &mut outbox);
        let batches = self.perform(&mut machine, outbox);
        drop(machine);

        // The batches leave first, because a waiter may be a shutdown that goes on to close the connections.
        self.send(batches);
        self.wake_waiters();
        result
    }

    /// Makes the tasks in [`Driver::until`] check their conditions again. Call this after each change of the machine.
    fn wake_waiters(&self) {
        self.node.state_waiters().wake_after_unlock();
    }
}

#[cfg(test)]
mod tests;
