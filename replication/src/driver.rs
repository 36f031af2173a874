//! Runs the state machine of a service: locks it, passes it inputs, and performs its outputs.
//!
//! The machine is stored outside the server actor. It therefore survives a crash of the server, and the program's
//! commands need no message. Events are performed under the lock, so that readers and subscribers see changes in order.
//! Slow work is only started under the lock, and a later command completes it. Only the server sends changes, so they are
//! sent in order and callers do not wait for the sending.
//!
//! Every change of the machine goes through `Driver::change`, which wakes the tasks that wait for a condition on it.

mod phase;
mod service;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use starlings_runtime::ordered::OrdSet;
use starlings_runtime::service::Platform;
use starlings_runtime::{Alarm, AnyPid, CallError, ChildSpec, Node, NodeId, NodeInstance, Reply};

use tokio::time::Instant;

use crate::proto::batch::{Batch, Message, NOT_KNOWN, Need};
use crate::proto::holding::Holding;
use crate::proto::{Input, Machine, Output};
use crate::server::{self, Address, Poked};
use crate::services::Services;
use phase::{AtomicPhase, Phase};
pub use service::Service;

/// The maximum number of distinct refusals that a service remembers in order to log each only once. Further ones are not
/// logged.
const REPORTED_MAX: usize = 1024;

/// How long callers that must not block wait for the machine's lock. 2 ms is enough for many threads to take the lock one
/// after another, and negligible compared with the silent period of a session.
const LOCK_WAIT_MAX: Duration = Duration::from_millis(2);

/// Batches to send once the machine's lock is released, each with its recipients.
type Sends = Vec<(Vec<NodeInstance>, Bytes)>;

/// The side effects of a service: everything that its pure state machine cannot do itself.
pub trait Effects<M: Machine>: Send + Sync + fmt::Debug + Sized + 'static {
    /// Whether the server runs on the node's service thread and uses the service lane. Such a service keeps working while
    /// the program blocks all its threads. It must run no user code, take no long steps, and keep its messages below 64
    /// KiB: larger messages wait for the program's threads, and so does [`Input::Up`].
    const ON_SERVICE_THREAD: bool = false;

    /// Whether a service on the service thread limits its own bytes in flight, to well below 64 MiB for each node. A full
    /// connection then queues its batches instead of refusing them.
    const HAS_FLOW_CONTROL: bool = false;

    /// The minimum time between two runs of the server, so that changes in quick succession are sent together. A single
    /// change is sent at once.
    const RUN_INTERVAL_MIN: Duration = Duration::from_millis(1);

    /// Performs an event. The machine is locked, so this must not block.
    fn on_event(&self, node: &Node, machine: &mut M, event: M::Event);

    /// Runs after each input or command, once its events were performed. The machine is locked, so this must not block.
    fn on_handled(&self, node: &Node, machine: &mut M) {
        let _ = (node, machine);
    }

    /// Runs when the service has finished leaving, or has run out of time for it. The machine is locked, so this must not
    /// block.
    fn on_left(&self, node: &Node, machine: &M) {
        let _ = (node, machine);
    }

    /// Answers a question from another node; both are [batches](crate::proto::batch). An empty answer means that the question is unknown.
    #[deprecated = "implement `on_question`, which can also reply at once"]
    fn answer(
        &self,
        driver: &Arc<Driver<M, Self>>,
        from: &NodeInstance,
        question: &[u8],
    ) -> Vec<u8> {
        let _ = (driver, from, question);
        Vec::new()
    }

    /// Answers a question from another node, at once or later while the server continues. Both are [batches](crate::proto::batch), and an
    /// empty answer means that the question is unknown. The service must bound the number of pending replies.
    fn on_question(
        &self,
        driver: &Arc<Driver<M, Self>>,
        from: &NodeInstance,
        question: &[u8],
        reply: Reply<Bytes>,
    ) {
        #[expect(deprecated, reason = "an implementation may override only the deprecated method")]
        reply.send(self.answer(driver, from, question).into());
    }
}

/// This node does not run the service: it has not been started, or it was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this operation needs a replicated service (such as a cache, the name registry or a group scope) that is not running on this node: the service was never started or has stopped"
)]
pub struct Closed;

/// A service of one node.
pub struct Driver<M: Machine, S: Effects<M>> {
    node: Node,
    effects: S,
    /// The registered name of the server, which is the same on all nodes.
    name: String,
    version: u32,
    machine: Mutex<M>,
    /// The runtime that the server runs on.
    threads: Platform,
    started: Instant,
    alarm: Alarm,
    /// Schedules the server's next run during a burst of changes.
    burst: Alarm,
    /// When the server last ran, in microseconds since `started`.
    ran_at: AtomicU64,
    phase: AtomicPhase,
    /// The machine's last answers to `needs` (for this node) and `holding`, for use while its lock is busy.
    last_needs: AtomicBool,
    last_holding: Mutex<Holding>,
    /// Whether the server has been told that there is work to do.
    is_poked: AtomicBool,
    /// The serials of the local actors whose exits are passed to the machine.
    followed: Followed,
    reported: Reported,
}

/// Shows only the name, because the state of a service can be huge.
impl<M: Machine, S: Effects<M>> fmt::Debug for Driver<M, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver").field("name", &self.name).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct Followed(Mutex<OrdSet<u64>>);

impl Followed {
    fn insert(&self, serial: u64) -> bool {
        self.0.lock().insert(serial)
    }

    fn remove(&self, serial: u64) {
        self.0.lock().remove(&serial);
    }
}

/// The refusals that were logged, as a sorted list of peers and message numbers.
#[derive(Debug, Default)]
struct Reported(Mutex<Vec<(NodeId, u32)>>);

impl Reported {
    fn warn_once(&self, service: &str, peer: &NodeId, number: u32, why: &str) {
        let mut reported = self.0.lock();
        let refusal = (peer.clone(), number);
        if reported.len() < REPORTED_MAX
            && let Err(at) = reported.binary_search(&refusal)
        {
            reported.insert(at, refusal);
            drop(reported);
            tracing::warn!(service, %peer, number, why, "a replication message between this node and a peer could not be processed");
        }
    }
}

impl<M: Machine, S: Effects<M>> Driver<M, S> {
    /// Creates a service that is not running yet.
    #[must_use]
    pub fn new(node: &Node, name: String, version: u32, machine: M, effects: S) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            effects,
            name,
            version,
            machine: Mutex::new(machine),
            threads: if S::ON_SERVICE_THREAD {
                node.service_platform()
            } else {
                node.platform().clone()
            },
            started: Instant::now(),
            alarm: Alarm::default(),
            burst: Alarm::default(),
            ran_at: AtomicU64::new(0),
            phase: AtomicPhase::default(),
            last_needs: AtomicBool::new(false),
            last_holding: Mutex::default(),
            is_poked: AtomicBool::new(false),
            followed: Followed::default(),
            reported: Reported::default(),
        })
    }

    /// Returns the child spec of a service's server, like [`child`](crate::child), but on the threads that
    /// [`Effects::ON_SERVICE_THREAD`] selects.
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

    #[doc(hidden)]
    #[deprecated = "use `effects`"]
    #[must_use]
    pub const fn shell(&self) -> &S {
        &self.effects
    }

    /// The current time on the machine's clock.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Checks that the service is running.
    ///
    /// # Errors
    /// [`Closed`]
    pub fn check_open(&self) -> Result<(), Closed> {
        if self.phase.is(Phase::Open) { Ok(()) } else { Err(Closed) }
    }

    /// Refuses commands until [`Driver::resume`], without telling other nodes.
    #[doc(hidden)]
    pub fn suspend(&self) {
        self.change_phase(|phase, _| phase.change(Phase::Open, Phase::Suspended));
    }

    /// Accepts commands again after [`Driver::suspend`], unless the service has started to leave in the meantime.
    #[doc(hidden)]
    pub fn resume(&self) {
        // Under the lock, so that `leave` cannot miss both phases.
        self.change_phase(|phase, _| phase.change(Phase::Suspended, Phase::Open));
    }

    /// Locks the machine and reads from it.
    pub fn read<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        read(&self.machine.lock())
    }

    /// Like `read`, for threads that must not block: returns `None` if the lock is not free within [`LOCK_WAIT_MAX`].
    fn try_read<T>(&self, read: impl FnOnce(&M) -> T) -> Option<T> {
        let Some(machine) = self.machine.try_lock_for(LOCK_WAIT_MAX) else {
            // A waiter that gets no answer must check again, and the lock's holder may be a reader, which wakes nobody.
            self.node.state_waiters().wake();
            return None;
        };
        Some(read(&machine))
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

    /// Applies a command from the program to the machine, and performs the resulting outputs.
    pub fn apply<T>(
        &self,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> T {
        let result = self.apply_quietly(act);
        self.poke();
        result
    }

    /// Like [`Driver::apply`], but only while the service is running: a later change would reach no other node.
    ///
    /// # Errors
    /// [`Closed`]; the machine has not seen the command.
    pub fn command<T>(
        &self,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> Result<T, Closed> {
        // Checked under the lock, so that `Input::Leaving` comes after every accepted command.
        self.apply(|machine, now, outbox| {
            self.check_open()?;
            Ok(act(machine, now, outbox))
        })
    }

    /// Like [`Driver::command`], but wakes the server only if the command has brought the machine's deadline forward. Use
    /// it for frequent commands that often leave nothing to do.
    ///
    /// # Errors
    /// [`Closed`]; the machine has not seen the command.
    pub fn frequent_command<T>(&self, act: impl FnOnce(&mut M) -> T) -> Result<T, Closed> {
        let deadline = |machine: &M| machine.deadline().unwrap_or(Duration::MAX);
        let (result, is_due_earlier) = self.change(|machine, _| {
            self.check_open()?;
            let before = deadline(machine);
            let result = act(machine);
            self.effects.on_handled(&self.node, machine);
            Ok((result, deadline(machine) < before))
        })?;

        if is_due_earlier {
            self.poke();
        }
        Ok(result)
    }

    /// Waits until the other nodes that run this service have sent their data, or have been silent for a few seconds.
    pub async fn met(&self) {
        let services = Services::of(&self.node);
        services.known().await;
        services.met().await;
    }

    /// Like [`Driver::apply`], but does not wake the server.
    fn apply_quietly<T>(
        &self,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> T {
        self.change(|machine, sends| {
            let mut outbox = Vec::new();
            let result = act(machine, self.started.elapsed(), &mut outbox);
            *sends = self.perform(machine, outbox);
            result
        })
    }

    /// Locks the machine for a change. Then sends the resulting batches, and wakes the node's waiters. They are woken
    /// last, because one of them may end the sessions.
    fn change<T>(&self, act: impl FnOnce(&mut M, &mut Sends) -> T) -> T {
        let mut sends = Sends::new();
        let result = act(&mut self.machine.lock(), &mut sends);
        self.send(sends);
        self.node.state_waiters().wake_after_unlock();
        result
    }

    /// Changes the phase under the machine's lock. Waiters read the phase without that lock, so they need a full wake-up.
    fn change_phase<T>(&self, act: impl FnOnce(&AtomicPhase, &M) -> T) -> T {
        let result = self.change(|machine, _| act(&self.phase, machine));
        self.node.state_waiters().wake();
        result
    }

    /// Arranges for the exit of a local actor to be passed to the machine, before any actor is told of the exit.
    pub fn follow(self: &Arc<Self>, pid: &AnyPid) {
        if !self.followed.insert(pid.serial()) {
            return;
        }
        let driver = Arc::downgrade(self);
        let ended = pid.clone();
        let service = Arc::downgrade(self);
        let is_dropped = move || service.strong_count() == 0;
        self.node.at_end_unless(pid, is_dropped, move || {
            if let Some(driver) = driver.upgrade() {
                driver.followed.remove(ended.serial());
                driver.handle(Input::Ended(&ended));
            }
        });
    }

    /// Performs the outputs that need the lock, and returns the batches to send once it is released.
    fn perform(&self, machine: &mut M, outbox: Vec<Output<M::Event>>) -> Sends {
        let mut sends = Vec::new();
        for output in outbox {
            match output {
                Output::Event(event) => self.effects.on_event(&self.node, machine, event),
                Output::Send { to, bytes } => sends.push((to, bytes)),
                Output::Refuse { from, number, is_required, why } => {
                    self.report(&from.node, number, why);
                    if is_required {
                        let bytes = Batch::of(NOT_KNOWN, Need::Optional, &number);
                        sends.push((vec![from], bytes));
                    }
                }
            }
        }
        self.effects.on_handled(&self.node, machine);
        sends
    }

    fn send(&self, sends: Sends) {
        for (to, batch) in sends {
            for peer in to {
                let server = self.address();
                if let Err(error) = server::send(&self.node, &peer.node, server, batch.clone()) {
                    tracing::debug!(service = self.name, peer = %peer.node, %error, "cannot send a service's messages to a peer");
                    self.change(|machine, _| {
                        let mut outbox = Vec::new();
                        machine.handle(self.started.elapsed(), Input::Refused(&peer), &mut outbox);
                        self.perform(machine, outbox);
                    });
                }
            }
        }
    }

    /// Wakes the server to do the work that is due. If no server is running, the next one does that work when it starts.
    fn poke(&self) {
        // Usually the flag is set already, so load it first: a store for each change would slow down all callers.
        if self.is_poked.load(Ordering::Acquire) || self.is_poked.swap(true, Ordering::AcqRel) {
            return;
        }

        let next = Duration::from_micros(self.ran_at.load(Ordering::Acquire)) + S::RUN_INTERVAL_MIN;
        if next <= self.started.elapsed() {
            return poke(&self.node, &self.name);
        }

        let node = self.node.clone();
        let name = self.name.clone();
        self.burst
            .set_on_platform(&self.threads, Some(self.started + next), move || poke(&node, &name));
    }

    /// Logs, once, that this node or a peer could not process a message from the other.
    fn report(&self, peer: &NodeId, number: u32, why: &str) {
        self.reported.warn_once(&self.name, peer, number, why);
    }

    fn on_message(&self, from: &NodeInstance, message: Message<'_>) {
        if message.number == NOT_KNOWN {
            let number = match message.read::<u32>() {
                Some((number, _)) => number,
                None => NOT_KNOWN,
            };
            let why = "the peer runs a different release, and does not understand a message that this node sent";
            return self.report(&from.node, number, why);
        }
        self.handle(Input::Received { from, message });
    }
}

/// Wakes the server of a service to do the work that is due.
fn poke(node: &Node, name: &str) {
    if let Some(server) = node.whereis(name) {
        node.notify(&server, Poked);
    }
}

#[cfg(test)]
mod tests;
