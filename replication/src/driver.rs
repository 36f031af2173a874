//! Runs the machine of a service: locks it, hands it what happens, and does what it says.
//!
//! The machine stands beside the server actor, not in it. So it outlives a crash of the server, and commands of
//! the program need no message. Events are performed under the lock, so that readers and subscribers see changes
//! in their order. Whatever takes time is begun there and finished later, by another command. Only the server sends
//! changes, so they leave in order and callers do not wait for that.

mod phase;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use starlings_runtime::{
    Alarm, AnyPid, CallError, ChildSpec, Node, NodeId, NodeInstance, Platform, Reply,
};

use tokio::time::Instant;

use crate::proto::batch::{self, Batch, Message, NOT_KNOWN, Need};
use crate::proto::holding::Holding;
use crate::proto::{Input, Machine, Output};
use crate::server::{self, Poked};
use crate::services::Services;
use phase::{AtomicPhase, Phase};

/// How long after the server has run it runs again at the earliest: changes that come in quick succession are sent
/// together. A single change is sent at once.
const BURST: Duration = Duration::from_millis(1);

/// Different refusals that a service remembers, so as to log each once. Count. Beyond it, further ones are not
/// logged.
const REPORTED_MAX: usize = 1024;

/// How long a machine that another thread has is waited for, by those who must not wait. 2 ms: longer than many threads
/// take that use it in turn, and nothing beside the silent period of a session.
const GLANCE_MAX: Duration = Duration::from_millis(2);

/// What surrounds the machine of a service.
pub trait Effects<M: Machine>: Send + Sync + fmt::Debug + Sized + 'static {
    /// Whether the server runs on the node's service thread, and talks by the service lane. Such a service goes on while
    /// the program blocks all its threads. It runs no code of the program, takes no long steps, and keeps its messages
    /// below 64 KiB: longer ones wait for the program's threads, and so does [`Input::Up`].
    const ON_SERVICE_THREAD: bool = false;

    /// Performs an event. The machine is locked: this must not wait.
    fn on_event(&self, node: &Node, machine: &mut M, event: M::Event);

    /// Runs after each input and command, behind its events. The machine is locked: this must not wait.
    fn on_handled(&self, node: &Node, machine: &mut M) {
        let _ = (node, machine);
    }

    /// Runs when the service has said goodbye, or its time for that is over. The machine is locked: this must not wait.
    fn on_left(&self, node: &Node, machine: &M) {
        let _ = (node, machine);
    }

    /// Answers a question of another node; both are [`batch`]es. No bytes: the question is not known.
    fn answer(
        &self,
        driver: &Arc<Driver<M, Self>>,
        from: &NodeInstance,
        question: &[u8],
    ) -> Vec<u8> {
        let _ = (driver, from, question);
        Vec::new()
    }

    /// As [`Effects::answer`], for answers that may come later: the server goes on meanwhile. The service bounds the
    /// replies that it keeps.
    fn on_question(
        &self,
        driver: &Arc<Driver<M, Self>>,
        from: &NodeInstance,
        question: &[u8],
        reply: Reply<Bytes>,
    ) {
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
#[derive(Debug)]
pub struct Driver<M: Machine, S: Effects<M>> {
    node: Node,
    effects: S,
    /// The local name of the server, the same on all nodes.
    name: String,
    version: u32,
    machine: Mutex<M>,
    /// The runtime of the server.
    threads: Platform,
    started: Instant,
    alarm: Alarm,
    /// When the server runs next, in a burst of changes.
    burst: Alarm,
    /// When it ran last. Microseconds since `started`.
    ran_at: AtomicU64,
    phase: AtomicPhase,
    /// What the machine said last: whether it has something to share, and what it holds.
    shares: AtomicBool,
    held: Mutex<Holding>,
    /// Whether the server knows that there is something to do.
    is_poked: AtomicBool,
    /// See [`Service::sent`].
    sent: AtomicU64,
    /// Serials of the local actors whose ends the machine gets.
    followed: Followed,
    reported: Reported,
}

#[derive(Debug, Default)]
struct Followed(Mutex<BTreeSet<u64>>);

impl Followed {
    fn insert(&self, serial: u64) -> bool {
        self.0.lock().insert(serial)
    }

    fn remove(&self, serial: u64) {
        self.0.lock().remove(&serial);
    }
}

/// The refusals that were logged: the peer, and the number of the message. In order.
#[derive(Debug, Default)]
struct Reported(Mutex<Vec<(NodeId, u32)>>);

impl Reported {
    fn warn_once(&self, service: &str, peer: &NodeId, number: u32, why: &str) {
        let (mut reported, refusal) = (self.0.lock(), (peer.clone(), number));
        if reported.len() < REPORTED_MAX
            && let Err(at) = reported.binary_search(&refusal)
        {
            reported.insert(at, refusal);
            drop(reported);
            tracing::warn!(service, %peer, number, why, "a replication message between this node and a peer could not be processed");
        }
    }
}

/// A service, whatever its machine is.
pub trait Service: Send + Sync + fmt::Debug + 'static {
    /// The local name of its server.
    fn name(&self) -> &str;

    /// The version that other nodes get to know.
    fn version(&self) -> u32;

    /// Notes that the service runs, or does not run any more.
    fn set_open(&self, is_open: bool);

    /// Begins to say goodbye; returns whether a goodbye is under way, even one that began earlier. Commands of the
    /// program are refused from then on.
    fn leave(&self) -> bool {
        false
    }

    /// Whether nothing is left to be said.
    fn has_left(&self) -> bool {
        true
    }

    /// Whether data would be lost that a connected node can still take, if it ended now.
    fn would_lose(&self) -> bool {
        false
    }

    /// The service has said goodbye, or its time for that is over.
    fn on_left(&self) {}

    /// Changes while other nodes take what only this one has.
    fn taken(&self) -> u64 {
        0
    }

    /// Changes when the service sends something to another node.
    #[doc(hidden)]
    fn sent(&self) -> u64 {
        0
    }

    /// Handles an input.
    fn handle(&self, input: Input<'_>);

    /// Takes what the server of another node sent.
    fn receive(&self, from: &NodeInstance, bytes: &[u8]);

    /// Answers a question of another node.
    fn answer(self: Arc<Self>, from: &NodeInstance, question: &[u8]) -> Vec<u8>;

    /// Takes a question of another node, to answer it now or later.
    fn on_question(self: Arc<Self>, from: &NodeInstance, question: &[u8], reply: Reply<Bytes>) {
        reply.send(self.answer(from, question).into());
    }

    /// Does what is due, in the server.
    fn run(self: Arc<Self>);

    /// Whether it wants to know of the ends of actors of other nodes.
    fn follows_remote(&self) -> bool {
        false
    }

    /// Whether all that connected nodes had to share at first has arrived. Not while the machine is busy for long.
    fn is_ready(&self) -> bool {
        true
    }

    /// What it holds, or held before the machine was busy for long.
    fn holding(&self) -> Holding {
        let (service, version) = (self.name().to_owned(), self.version());
        Holding { service, version, ..Holding::default() }
    }

    /// Whether facts of a connected node are still on their way, or may be, while the machine is busy for long.
    fn lacks(&self, peer: &NodeInstance) -> bool;

    /// Whether the session with a node is needed, or may be, while the machine is busy for long. For this node itself:
    /// whether there is something to share.
    fn needs(&self, peer: &NodeInstance) -> bool;
}

impl<M: Machine, S: Effects<M>> Driver<M, S> {
    /// A service that does not run yet.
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
            shares: AtomicBool::new(false),
            held: Mutex::default(),
            is_poked: AtomicBool::new(false),
            sent: AtomicU64::new(0),
            followed: Followed::default(),
            reported: Reported::default(),
        })
    }

    /// The server of a service, as [`child`](crate::child) makes it, on the threads that the service wants.
    #[must_use]
    pub fn child(
        id: impl Into<String>,
        open: impl Fn(&Node) -> Arc<Self> + Send + Sync + 'static,
    ) -> ChildSpec {
        server::child_on(S::ON_SERVICE_THREAD, id.into(), Arc::new(move |node| open(node)))
    }

    /// Asks this service on another node, or on this one, and gives its answer; both are [`batch`]es.
    ///
    /// # Errors
    /// `NoProc` if that node does not run the service, `Timeout` after 5 s, and any other [`CallError`].
    pub async fn ask(&self, to: &NodeId, question: Bytes) -> Result<Bytes, CallError> {
        server::ask_on(&self.node, to, (&self.name, S::ON_SERVICE_THREAD), question).await
    }

    /// Runs a task on the threads of the server: for what takes time.
    #[track_caller]
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.threads.spawn(Box::pin(task));
    }

    /// Its node.
    #[must_use]
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// What surrounds the machine.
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

    /// The time of its machine.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Whether the service runs.
    ///
    /// # Errors
    /// [`Closed`]
    pub fn check_open(&self) -> Result<(), Closed> {
        if self.phase.is(Phase::Open) { Ok(()) } else { Err(Closed) }
    }

    /// Refuses commands until [`Driver::resume`], without telling other nodes.
    #[doc(hidden)]
    pub fn suspend(&self) {
        self.read(|_| self.phase.change(Phase::Open, Phase::Suspended));
    }

    /// Takes commands again after [`Driver::suspend`], unless the goodbye has begun meanwhile.
    #[doc(hidden)]
    pub fn resume(&self) {
        // Under the lock, so that `leave` cannot miss both phases.
        self.read(|_| self.phase.change(Phase::Suspended, Phase::Open));
    }

    /// Looks at the machine.
    pub fn read<T>(&self, look: impl FnOnce(&M) -> T) -> T {
        look(&self.machine.lock())
    }

    /// Looks at the machine, unless another thread has it for long: for threads that must not wait.
    fn glance<T>(&self, look: impl FnOnce(&M) -> T) -> Option<T> {
        self.machine.try_lock_for(GLANCE_MAX).map(|machine| look(&machine))
    }

    /// Gives the machine a command of the program, and performs what follows from it.
    pub fn apply<T>(
        &self,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> T {
        let result = self.apply_quietly(act);
        self.poke();
        result
    }

    /// As [`Driver::apply`], while the service runs: afterwards, what a command changes would reach no other node.
    ///
    /// # Errors
    /// [`Closed`]; the machine has not seen the command.
    pub fn command<T>(
        &self,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> Result<T, Closed> {
        // Under the lock: `Input::Leaving` comes after a command that was taken.
        self.apply(|machine, now, outbox| self.check_open().map(|()| act(machine, now, outbox)))
    }

    /// Waits until the nodes that run this service too have sent what they share, or have been silent for some seconds.
    pub async fn met(&self) {
        let services = Services::of(&self.node);
        services.known().await;
        services.met().await;
    }

    /// The same as [`Driver::apply`] for what leaves nothing to do for the server.
    fn apply_quietly<T>(
        &self,
        act: impl FnOnce(&mut M, Duration, &mut Vec<Output<M::Event>>) -> T,
    ) -> T {
        let mut outbox = Vec::new();
        let mut machine = self.machine.lock();
        let result = act(&mut machine, self.started.elapsed(), &mut outbox);
        let sends = self.perform(&mut machine, outbox);
        drop(machine);
        self.send(sends);
        result
    }

    /// Hands the end of a local actor to the machine, before the end is reported to any actor.
    pub fn follow(self: &Arc<Self>, pid: &AnyPid) {
        if !self.followed.insert(pid.serial()) {
            return;
        }
        let (driver, ended) = (Arc::downgrade(self), pid.clone());
        let service = Arc::downgrade(self);
        let is_dropped = move || service.strong_count() == 0;
        self.node.at_end_unless(pid, is_dropped, move || {
            if let Some(driver) = driver.upgrade() {
                driver.followed.remove(ended.serial());
                driver.handle(Input::Ended(&ended));
            }
        });
    }

    /// Performs the outputs that belong under the lock, and gives the others.
    fn perform(
        &self,
        machine: &mut M,
        outbox: Vec<Output<M::Event>>,
    ) -> Vec<(Vec<NodeInstance>, Bytes)> {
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

    fn send(&self, sends: Vec<(Vec<NodeInstance>, Bytes)>) {
        for (to, batch) in sends {
            self.sent.fetch_add(1, Ordering::Relaxed);
            for peer in to {
                let server = (self.name.as_str(), S::ON_SERVICE_THREAD);
                if let Err(error) = server::send(&self.node, &peer.node, server, batch.clone()) {
                    tracing::debug!(service = self.name, peer = %peer.node, %error, "cannot send a service's messages to a peer");
                    let (mut machine, mut outbox) = (self.machine.lock(), Vec::new());
                    machine.handle(self.started.elapsed(), Input::Refused(&peer), &mut outbox);
                    self.perform(&mut machine, outbox);
                }
            }
        }
    }

    /// Has the server do what is due. Without a server, its successor does.
    fn poke(&self) {
        // Usually the server knows already: a store for each change would slow all callers down.
        if self.is_poked.load(Ordering::Acquire) || self.is_poked.swap(true, Ordering::AcqRel) {
            return;
        }
        let next = Duration::from_micros(self.ran_at.load(Ordering::Acquire)) + BURST;
        if next <= self.started.elapsed() {
            return poke(&self.node, &self.name);
        }
        let (node, name) = (self.node.clone(), self.name.clone());
        self.burst
            .set_on_platform(&self.threads, Some(self.started + next), move || poke(&node, &name));
    }

    /// Logs once what a peer sent that this node cannot use, or the other way round.
    fn report(&self, peer: &NodeId, number: u32, why: &str) {
        self.reported.warn_once(&self.name, peer, number, why);
    }

    fn on_message(&self, from: &NodeInstance, message: Message<'_>) {
        if message.number == NOT_KNOWN {
            let number = message.read::<u32>().map_or(NOT_KNOWN, |(number, _)| number);
            let why = "the peer runs a different release, and does not understand a message that this node sent";
            return self.report(&from.node, number, why);
        }
        self.handle(Input::Received { from, message });
    }
}

/// Has the server of a service do what is due.
fn poke(node: &Node, name: &str) {
    if let Some(server) = node.whereis(name) {
        node.notify(&server, Poked);
    }
}

impl<M: Machine, S: Effects<M>> Service for Driver<M, S> {
    fn name(&self) -> &str {
        &self.name
    }

    fn version(&self) -> u32 {
        self.version
    }

    fn set_open(&self, is_open: bool) {
        if is_open {
            self.machine.lock().on_open();
        }
        self.phase.set(if is_open { Phase::Open } else { Phase::Closed });
    }

    fn leave(&self) -> bool {
        // Under the lock, so that a second caller cannot ask `has_left` before the machine knows that it leaves.
        self.apply(|machine, now, outbox| {
            if self.phase.change(Phase::Open, Phase::Leaving)
                || self.phase.change(Phase::Suspended, Phase::Leaving)
            {
                machine.handle(now, Input::Leaving, outbox);
            }
            self.phase.is(Phase::Leaving)
        })
    }

    fn has_left(&self) -> bool {
        self.phase.is(Phase::Closed) || self.read(Machine::has_left)
    }

    fn would_lose(&self) -> bool {
        !self.phase.is(Phase::Closed) && self.read(Machine::would_lose)
    }

    fn on_left(&self) {
        if self.phase.change(Phase::Leaving, Phase::Closed) {
            self.read(|machine| self.effects.on_left(&self.node, machine));
        }
    }

    fn taken(&self) -> u64 {
        self.read(Machine::taken)
    }

    fn handle(&self, input: Input<'_>) {
        // Its own node tells the others of the end of a remote actor.
        let is_quiet = matches!(&input, Input::Ended(pid) if !pid.is_local());
        self.apply_quietly(|machine, now, outbox| machine.handle(now, input, outbox));
        if !is_quiet {
            self.poke();
        }
    }

    fn receive(&self, from: &NodeInstance, bytes: &[u8]) {
        match batch::read(bytes) {
            Ok(messages) => messages.into_iter().for_each(|message| self.on_message(from, message)),
            Err(error) => self.report(&from.node, u32::MAX, &error.to_string()),
        }
    }

    fn answer(self: Arc<Self>, from: &NodeInstance, question: &[u8]) -> Vec<u8> {
        self.effects.answer(&self, from, question)
    }

    fn on_question(self: Arc<Self>, from: &NodeInstance, question: &[u8], reply: Reply<Bytes>) {
        self.effects.on_question(&self, from, question, reply);
    }

    fn run(self: Arc<Self>) {
        let (now, mut outbox) = (self.started.elapsed(), Vec::new());
        self.ran_at.store(u64::try_from(now.as_micros()).unwrap_or(u64::MAX), Ordering::Release);
        self.is_poked.store(false, Ordering::Release);
        let (sends, spent) = {
            let mut machine = self.machine.lock();
            machine.handle(now, Input::Elapsed, &mut outbox);
            (self.perform(&mut machine, outbox), machine.take_spent())
        };
        self.send(sends);
        drop(spent);
        let deadline = self.read(Machine::deadline);
        if deadline.is_some_and(|deadline| deadline <= self.started.elapsed()) {
            // There is more to send, or to remove: other messages of the server come in between.
            self.is_poked.store(true, Ordering::Release);
            return poke(&self.node, &self.name);
        }
        let driver = Arc::downgrade(&self);
        self.alarm.set_on_platform(
            &self.threads,
            deadline.map(|deadline| self.started + deadline),
            move || {
                if let Some(driver) = driver.upgrade() {
                    driver.poke();
                }
            },
        );
    }

    fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    fn follows_remote(&self) -> bool {
        M::FOLLOWS_REMOTE
    }

    fn is_ready(&self) -> bool {
        self.glance(Machine::is_ready).unwrap_or(false)
    }

    fn holding(&self) -> Holding {
        if let Some(holding) = self.glance(Machine::holding) {
            *self.held.lock() = holding;
        }
        let (service, version) = (self.name.clone(), self.version);
        Holding { service, version, ..self.held.lock().clone() }
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.glance(|machine| machine.lacks(peer)).unwrap_or(true)
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        let needs = self.glance(|machine| machine.needs(peer));
        if peer != self.node.instance() {
            // A session that is kept for nothing is closed at the next look.
            return needs.unwrap_or(true);
        }
        if let Some(shares) = needs {
            self.shares.store(shares, Ordering::Relaxed);
        }
        self.shares.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests;
