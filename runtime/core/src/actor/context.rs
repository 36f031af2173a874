//! The context through which a handler does anything other than change the actor's state.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::actor::Actor;
use crate::actor::info::{Down, Event, Info, MonitorRef, NodeEvent};
use crate::actor::tasks::{Request, TaskRef, Tasks};
use crate::actor::timing::{self, ActorTimers, Timeout, TimerRef};
use crate::bond::signal::Signal;
use crate::life::activity::Activity;
use crate::life::cell::{ActorCell, AnyCell};
use crate::life::core::Core;
use crate::life::draining::{CheckDrained, DeferredReplies, DrainMarker};
use crate::life::gate::{AskGate, Gate};
use crate::life::handoff::{self, HandOnError, Handoff, ValueReceived};
use crate::life::spawn::{Spawn, Spawning};
use crate::message::reply::Reply;
use crate::node::Node;
use crate::panics::discard;
use crate::pid::{AnyPid, Pid};
use crate::proto::bonds::{Bonds, LostMonitors, QueuedExit};
use crate::reason::ExitReason;
use crate::supervisor::Supervisor;

/// The context of a running actor, through which it spawns, links, monitors, sets timers, runs tasks and stops.
///
/// To use it, add the parameter `cx: &mut Cx<Self>` to `init` or to a handler. Timers, tasks and monitors report back
/// with events, which the actor handles in `#[info]` methods.
///
/// | To | Use |
/// |---|---|
/// | get the actor's own pid or node | [`pid`](Self::pid), [`node`](Self::node) |
/// | start a supervised child, or any other actor | [`child`](Self::child), [`spawn`](Self::spawn) |
/// | stop this actor | [`stop`](Self::stop) |
/// | learn of another actor's exit | [`monitor`](Self::monitor), [`link`](Self::link) |
/// | do something later | [`send_after`](Self::send_after), [`send_every`](Self::send_every) |
/// | run slow work without blocking the mailbox | [`task`](Self::task), [`task_blocking`](Self::task_blocking) |
/// | pass state to the next instance | [`set_local_restart_state`](Self::set_local_restart_state), [`hand_on`](Self::hand_on) |
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../examples/cx.md"))]
#[doc(alias("Context", "ActorContext", "ctx"))]
pub struct Cx<A: Actor> {
    node: Node,
    cell: Arc<ActorCell<A>>,
    /// What a handler can set up through a shared reference, allocated on first use.
    started: OnceLock<Box<Started>>,
    extras: Option<Box<Extras>>,
}

/// The work that an actor has started for itself.
#[derive(Default)]
struct Started {
    /// Events to be handled before the rest of the mailbox.
    next: Mutex<VecDeque<Info>>,
    /// Monitors of actors on lost nodes. Their `Down`s are handled after the events in `next`.
    lost: Option<LostMonitors>,
    timers: OnceLock<Arc<ActorTimers>>,
    tasks: Tasks,
}

/// State that most actors do not need. It is boxed because the context is stored in every actor's task.
#[derive(Default)]
struct Extras {
    deferred: DeferredReplies,
    /// Set for an actor with a cluster name or a key.
    handoff: Option<Arc<Handoff>>,
    /// Set if such an actor uses persistent state.
    gate: OnceLock<Arc<dyn Gate>>,
    /// Whether such an actor is about to exit, and leaves calls with deferred replies to its successor.
    is_exiting: bool,
    /// Whether it has passivated itself, and exits as soon as it owes no replies.
    is_passivating: AtomicBool,
    /// The supervisor of the children that the actor owns.
    supervisor: Option<Pid<Supervisor>>,
}

impl<A: Actor> Cx<A> {
    pub(crate) fn new(node: Node, cell: Arc<ActorCell<A>>, handoff: Option<Arc<Handoff>>) -> Self {
        let extras = handoff.map(|handoff| {
            cell.core().set_handoff(Arc::clone(&handoff));
            node.note_routed_actor();
            Box::new(Extras { handoff: Some(handoff), ..Extras::default() })
        });
        Self { node, cell, started: OnceLock::new(), extras }
    }

    fn started(&self) -> &Started {
        self.started.get_or_init(Box::default)
    }

    pub(crate) fn cell(&self) -> Arc<ActorCell<A>> {
        Arc::clone(&self.cell)
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.cell.activity
    }

    /// The actor's own pid.
    #[must_use]
    pub fn pid(&self) -> Pid<A> {
        Pid::local(Arc::clone(&self.cell))
    }

    /// The node on which the actor runs.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Spawns an actor on this node, with this actor as its parent. Add `.linked()` or `.monitored()` to link this actor to
    /// the child, or to monitor it.
    pub fn spawn<B: Actor>(&self, args: B::Args) -> Spawn<B> {
        self.node.spawn::<B>(args).child_of(self.me())
    }

    /// Stops this actor after the current message. Its `terminate` runs.
    pub fn stop(&self, reason: ExitReason) {
        self.note_closing();
        self.cell.mailbox.stop(reason);
    }

    pub(crate) fn note_closing(&self) {
        self.cell.core().note_closing();
    }

    /// Passivates this keyed actor after the current message, to free its memory. It exits with the reason `Idle`, and its
    /// `terminate` runs.
    ///
    /// Messages that it has not begun start the key's next instance, which handles them.
    ///
    /// If its tasks or timers still owe replies, the actor keeps running until they have sent them, for at most the `shutdown`
    /// time of its keyed actor type.
    #[doc(alias("deactivate", "DeactivateOnIdle"))]
    pub fn passivate(&self) {
        // The host limits the wait.
        if let Some(Extras { handoff: Some(handoff), is_passivating, .. }) = self.extras.as_deref()
            && handoff.note_passivating(&self.node)
            && handoff.owes_replies()
        {
            is_passivating.store(true, Ordering::Relaxed);
        } else {
            self.stop(handoff::passivated());
        }
    }

    /// Links this actor to another: when one of them exits abnormally, the other exits too.
    ///
    /// Links are symmetric, and linking twice is the same as linking once. If the other actor has exited or is
    /// unreachable, this actor receives an exit with the reason `NoProc` or `NoConnection`. If you link again before
    /// the exit of the earlier link was handled, the new link produces its own exit. Modelled on `erlang:link/1`.
    pub fn link(&self, other: &impl AsRef<AnyPid>) {
        let other = self.node.bind(other.as_ref());
        if other == *self.me() {
            return;
        }
        let core = self.cell.core();
        let signal = Signal::Link { from: self.me().clone() };
        let link = |bonds: &mut Bonds| {
            let is_new = bonds.link(other.clone());
            ((), is_new.then(|| (other.clone(), signal)))
        };
        let _ = core.change_links(&self.node, link);
        core.await_outgoing();
    }

    /// Removes a link on both sides. Afterwards this actor sees no exit from that link, not even one that is already in
    /// its mailbox. Modelled on `erlang:unlink/1`, followed by the mailbox flush that its documentation shows.
    pub fn unlink(&self, other: &impl AsRef<AnyPid>) {
        let other = self.node.bind(other.as_ref());
        let core = self.cell.core();
        let unlink = self.node.next_ref();
        let signal = Signal::Unlink { from: self.me().clone(), unlink };
        let _ = core.change_links(&self.node, |bonds| {
            let must_signal = bonds.unlink(&other, unlink);
            ((), must_signal.then(|| (other.clone(), signal)))
        });
        core.await_outgoing();
    }

    /// Monitors another actor: this actor receives exactly one [`Down`] when the target exits. An actor can have
    /// several monitors on the same target, each with its own `Down`. Modelled on `erlang:monitor/2`.
    pub fn monitor(&self, target: &impl AsRef<AnyPid>) -> MonitorRef {
        let target = self.node.bind(target.as_ref());
        let core = self.cell.core();
        core.monitor(&self.node, core.lane(), &target)
    }

    /// Cancels a monitor, and removes its `Down` if that is already in the mailbox. Returns `false` if the monitor had
    /// already ended. Modelled on `erlang:demonitor(Ref, [flush])`.
    pub fn demonitor(&self, monitor: MonitorRef) -> bool {
        match self.cell.core().with_bonds(|bonds| bonds.demonitor(monitor)) {
            Ok(Some(target)) => {
                let watcher = self.me().clone();
                self.signal(&target, Signal::Demonitor { watcher, monitor });
                true
            }
            Ok(None) | Err(_) => false,
        }
    }

    /// Sets whether exit signals arrive as [`Exit`](crate::Exit) events instead of stopping this actor.
    ///
    /// A kill is never trapped. The setting applies to signals that arrive after this call. If several fatal signals
    /// arrive, the first one stops the actor. Modelled on Erlang's `process_flag(trap_exit, true)`.
    pub fn trap_exits(&self, traps: bool) {
        let _ = self.cell.core().with_bonds(|bonds| bonds.set_trap_exits(traps));
    }

    /// Sends an exit signal to another actor, as if this actor were linked to it and had exited with `reason`. `Normal`
    /// has no effect on an actor that does not trap exits. Modelled on Erlang's `exit/2`.
    pub fn exit(&self, other: &impl AsRef<AnyPid>, reason: ExitReason) {
        let other = self.node.bind(other.as_ref());
        let from = self.me().clone();
        let reason = reason.bounded();
        self.signal(&other, Signal::Exit { from, reason, linked: false });
    }

    /// Subscribes this actor to [`NodeEvent`]s. It first receives an `Up` for each node that is already connected, and
    /// then every change, with no gap or duplicate. Modelled on OTP's `net_kernel:monitor_nodes/1`.
    pub fn monitor_nodes(&self) {
        // Subscribe outside of `list`, because subscribing pushes events. The actor cannot exit while it runs this.
        self.cell.core().list(|| ());
        self.node.subscribe_nodes(self.me().serial(), |event: NodeEvent| {
            self.cell.mailbox.push_info(Info::new(event));
        });
    }

    /// Keeps a value across a local restart, for the next instance of this actor. It replaces any earlier value.
    ///
    /// The child spec must set [`keep_local_restart_state`](crate::ChildSpec::keep_local_restart_state); otherwise the
    /// value is dropped. The value is kept until the next `init` takes it, the child is deleted, or the supervisor exits.
    /// For a successor on another node, use [`Cx::hand_on`].
    pub fn set_local_restart_state<T: Any + Send>(&self, value: T) {
        if let Some(slot) = self.cell.core().slot() {
            slot.leave(value);
        }
    }

    /// The earlier name of [`Self::set_local_restart_state`].
    #[doc(hidden)]
    #[deprecated = "renamed to `set_local_restart_state`"]
    pub fn hand_over<T: Any + Send>(&self, value: T) {
        self.set_local_restart_state(value);
    }

    /// Takes the value that an earlier instance last passed to [`Cx::set_local_restart_state`]. A value that is not a
    /// `T` is left in place.
    ///
    /// Call this in `init`. If `init` fails afterwards, the value is lost unless it is set again.
    #[must_use]
    pub fn take_local_restart_state<T: Any + Send>(&self) -> Option<T> {
        self.cell.core().slot()?.take()
    }

    /// The earlier name of [`Self::take_local_restart_state`].
    #[doc(hidden)]
    #[deprecated = "renamed to `take_local_restart_state`"]
    #[must_use]
    pub fn handed_over<T: Any + Send>(&self) -> Option<T> {
        self.take_local_restart_state()
    }

    /// Hands a value off to this actor's successor on any node (state handoff). It replaces any earlier value.
    ///
    /// The successor is the next actor that is started with the same cluster name or key. The value is encoded
    /// immediately, and sent after this instance has exited. It is lost if the process is killed before it has arrived.
    /// It is also lost if this node shuts down and no other node takes the actor over in time; the node logs how many
    /// values were lost. A node sends each peer at most 2 MiB of values per round trip, so allow for that in
    /// `shutdown_within`. A value can arrive twice if the connection breaks during the transfer, and the actor moves
    /// again before the nodes reconnect.
    ///
    /// The value of a passivated keyed actor stays in memory until the next message. To avoid that, skip this call when
    /// the exit reason's kind is `"Idle"`.
    ///
    /// # Errors
    /// `NoSuccessor`, `TooLarge` or `BadValue`, each of which is also logged. Any earlier value is kept.
    pub fn hand_on<T: Serialize + ?Sized>(&self, value: &T) -> Result<(), HandOnError> {
        let handoff = self.handoff().ok_or(HandOnError::NoSuccessor);
        handoff.and_then(|handoff| handoff.leave(&self.node, value)).inspect_err(|error| {
            let node = self.node.name();
            let pid = self.me();
            let kind = self.cell.core().type_name();
            tracing::warn!(%node, %pid, kind, %error, "state handoff failed: the actor's successor will not receive this state");
        })
    }

    /// Takes the value that the previous instance of this actor [handed on](Cx::hand_on).
    ///
    /// Call this in `init`. If `init` fails afterwards, the value goes to the next instance, even if it caused the
    /// failure. A value that is not taken arrives as a [`HandedOn`](crate::HandedOn) event.
    ///
    /// # Errors
    /// `Nothing` if there is no value. `BadValue` if the value is not a `T`; it is kept, so you can try again with the type
    /// that an earlier build used. Without `named_values` on the node builder, fields are matched by position, not by name.
    pub fn handed_on<T: DeserializeOwned>(&self) -> Result<T, HandOnError> {
        self.handoff().ok_or(HandOnError::Nothing)?.read(&self.node)
    }

    /// Like [`Cx::handed_on`], but returns the default if there is no value.
    ///
    /// If the value has an unknown type and `init` propagates the error, the value is not lost: it waits for a build that
    /// can read it.
    ///
    /// # Errors
    /// `BadValue` if the value is not a `T`.
    pub fn handed_on_or_default<T: DeserializeOwned + Default>(&self) -> Result<T, HandOnError> {
        match self.handed_on() {
            Err(HandOnError::Nothing) => Ok(T::default()),
            taken => taken,
        }
    }

    fn me(&self) -> &AnyPid {
        self.cell.core().pid()
    }

    /// Sends a signal on this actor's lane, even if the handler has lent the context to another thread.
    fn signal(&self, to: &AnyPid, signal: Signal) {
        self.node.signal_by(self.cell.core().lane(), to, signal);
    }
}

/// For actors written by hand: the step that `#[actor]` performs before it passes a call to its method.
impl<A: Actor> Cx<A> {
    /// Declares that a call will be answered after its handler has returned, so that a drain of the actor or of its node
    /// waits for the reply. From here on, no error that is sent through `reply` makes a `Ref` send the call again,
    /// and [`Reply::is_given_up`] also reports a cancellation from another node or through a forwarding actor.
    pub fn defer<R>(&mut self, reply: &mut Reply<R>) {
        let pending = self.deferred().add();
        reply.mark_deferred(pending, self.handoff().map(Handoff::add_pending_reply));
    }

    /// Called after a method has returned the reply to its call, and before that reply is sent.
    #[doc(hidden)]
    pub fn before_answer(&self) {
        self.cell.mailbox.protect_queued();
    }
}

/// Events, timers and tasks.
impl<A: Actor> Cx<A> {
    /// Schedules an event to be handled next, ahead of everything in the mailbox.
    ///
    /// An event from `init` is handled before the first message. Several events are handled in the order in which they
    /// were scheduled. Modelled on `gen_server`'s `continue` and `gen_statem`'s `next_event`.
    ///
    /// Use it in `init` for slow setup that should not delay the spawn.
    pub fn continue_with(&self, event: impl Event) {
        self.started().next.lock().push_back(Info::new(event));
    }

    /// Sends an event to this actor after a delay, accurate to a millisecond. Modelled on `erlang:send_after/3`.
    pub fn send_after(&self, after: Duration, event: impl Event) -> TimerRef {
        self.timers().once(after, event)
    }

    /// Sends an event to this actor periodically, starting after one period.
    ///
    /// A period shorter than a millisecond is rounded up, and the timer does not drift. If the actor is slow, at most
    /// one event waits in its mailbox, and the others are skipped. Modelled on OTP's `timer:send_interval/2`.
    pub fn send_every<E: Event>(
        &self,
        period: Duration,
        make: impl FnMut() -> E + Send + 'static,
    ) -> TimerRef {
        self.timers().every(period, make)
    }

    /// Like [`Cx::send_after`], but dropping the returned value cancels the event. Modelled on OTP's `gen_statem`'s
    /// state timeouts.
    pub fn timeout(&self, after: Duration, event: impl Event) -> Timeout {
        let timers = self.timers();
        timers.guard(timers.once(after, event))
    }

    /// Cancels a timer. The actor does not see its event afterwards, even if the event is already in the mailbox.
    ///
    /// Returns the time that was left, or `None` if the event was already handled or the timer already cancelled.
    /// Modelled on `erlang:cancel_timer/1`.
    pub fn cancel(&self, timer: TimerRef) -> Option<Duration> {
        self.timers().cancel(timer)
    }

    /// Returns the time until a timer fires, or `None` if its event was already handled or the timer was cancelled.
    /// Modelled on `erlang:read_timer/1`.
    #[must_use]
    pub fn time_left(&self, timer: TimerRef) -> Option<Duration> {
        self.timers().left(timer)
    }

    /// Runs a future concurrently with this actor, and sends the actor a [`TaskDone`](crate::TaskDone) with its output.
    ///
    /// If the future panics, the event reports the panic. The task is cancelled when this actor exits, and monitors
    /// receive the actor's `Down` only after the task has stopped.
    pub fn task<T: Send + fmt::Debug + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> TaskRef {
        self.started().tasks.start(&self.node, Arc::clone(&self.cell) as Arc<dyn AnyCell>, work)
    }

    /// Delivers each item of a stream to this actor as an event, for an `#[info]` method that takes the item's type.
    ///
    /// The actor polls the stream itself, one item at a time and in turn with its messages, so a slow actor applies
    /// backpressure to the stream. The end of the stream, or a panic in it, arrives as a
    /// [`TaskDone<()>`](crate::TaskDone). [`Cx::cancel_task`] drops the stream, and so does the actor's exit. Unlike a
    /// task, a stream does not keep a keyed actor from being passivated, unless the actor owes a deferred reply.
    ///
    /// A busy actor takes about as many items as messages, but at most 64 for each pass through its mailbox.
    #[cfg(feature = "streams")]
    pub fn stream(
        &self,
        stream: impl futures_core::Stream<Item: Send + fmt::Debug + 'static> + Send + 'static,
    ) -> TaskRef {
        self.started().tasks.start_stream(
            &self.node,
            &(Arc::clone(&self.cell) as Arc<dyn AnyCell>),
            stream,
        )
    }

    /// Runs a spawn as a task.
    pub(crate) fn task_of_spawn<B: Actor>(
        &self,
        spawn: impl FnOnce(Request) -> Spawning<B>,
    ) -> TaskRef {
        self.started().tasks.start_spawn(
            &self.node,
            Arc::clone(&self.cell) as Arc<dyn AnyCell>,
            spawn,
        )
    }

    /// Like [`Cx::task`], for work that blocks its thread. Once started, the work runs to completion, even if this actor
    /// exits first.
    pub fn task_blocking<T: Send + fmt::Debug + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> TaskRef {
        self.started().tasks.start_blocking(
            &self.node,
            Arc::clone(&self.cell) as Arc<dyn AnyCell>,
            work,
        )
    }

    /// Cancels a task, and removes its result if that is already in the mailbox. Returns `false` if the actor has already
    /// handled the result.
    pub fn cancel_task(&self, task: TaskRef) -> bool {
        self.started().tasks.cancel(task)
    }

    fn timers(&self) -> &Arc<ActorTimers> {
        self.started().timers.get_or_init(|| {
            let cell = Arc::clone(&self.cell) as Arc<dyn AnyCell>;
            Arc::new(ActorTimers::new(self.node.clone(), cell))
        })
    }
}

/// For the actor's message loop.
impl<A: Actor> Cx<A> {
    /// Returns the name that all instances of this actor share: its kind and key, or an empty string and its cluster
    /// name.
    #[doc(hidden)]
    #[must_use]
    pub fn lasting_name(&self) -> Option<(Arc<str>, Arc<str>)> {
        self.handoff()?.name()
    }

    /// Makes a drain of the node treat this actor like a built-in service: the drain neither waits for its calls, nor refuses
    /// new ones.
    #[doc(hidden)]
    pub fn serve_until_stopped(&self) {
        self.cell.core().is_exempt_from_drain.store(true, Ordering::Relaxed);
    }

    /// Sets the input gate of this instance. Does nothing if it already has one, or has neither a cluster name nor a
    /// key.
    #[doc(hidden)]
    pub fn set_gate(&self, gate: Arc<dyn Gate>) {
        if let Some(extras) = self.extras.as_ref().filter(|extras| extras.handoff.is_some()) {
            let _ = extras.gate.set(gate);
        }
    }

    /// Whether a gate that is set now can hold every reply of this instance. A gate misses calls whose handlers have
    /// already started.
    #[doc(hidden)]
    #[must_use]
    pub fn can_hold_all_replies(&self) -> bool {
        A::EXPOSES_REPLIES && self.cell.mailbox.handled() == 0
    }

    /// The input gate of this instance, if it has one of this type.
    #[doc(hidden)]
    #[must_use]
    pub fn gate<G: Gate>(&self) -> Option<Arc<G>> {
        (self.any_gate()? as Arc<dyn Any + Send + Sync>).downcast().ok()
    }

    pub(crate) fn any_gate(&self) -> Option<Arc<dyn Gate>> {
        self.extras.as_ref()?.gate.get().cloned()
    }

    #[inline]
    pub(crate) fn has_gate(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.gate.get().is_some())
    }

    /// Whether each message must be checked before it is handled.
    #[inline]
    pub(crate) fn checks_messages(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.gate.get().is_some()) || self.is_exiting()
    }

    #[inline]
    pub(crate) fn is_exiting(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.is_exiting) || self.is_passivating()
    }

    #[inline]
    fn is_passivating(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.is_passivating.load(Ordering::Relaxed))
    }

    /// Stops an actor that has passivated itself, once it has sent the replies that it owed.
    pub(crate) fn finish_passivation(&mut self) {
        if self.is_passivating() && !self.has_next() && !self.awaits_replies() {
            self.stop(handoff::passivated());
        }
    }

    pub(crate) fn handoff(&self) -> Option<&Handoff> {
        self.extras.as_ref()?.handoff.as_deref()
    }

    pub(crate) fn own_supervisor(&mut self) -> &mut Option<Pid<Supervisor>> {
        &mut self.extras.get_or_insert_default().supervisor
    }

    fn deferred(&mut self) -> &mut DeferredReplies {
        &mut self.extras.get_or_insert_default().deferred
    }

    pub(crate) fn has_next(&mut self) -> bool {
        self.started.get_mut().is_some_and(|it| !it.next.get_mut().is_empty() || it.lost.is_some())
    }

    pub(crate) fn take_next(&mut self) -> Option<Info> {
        let started = self.started.get_mut()?;
        if let Some(event) = started.next.get_mut().pop_front() {
            return Some(event);
        }
        let lost = started.lost.as_mut()?;
        let down = self.cell.core().with_bonds(|bonds| bonds.take_lost(lost)).ok().flatten();
        if down.is_none() {
            started.lost = None;
        }
        down.map(Info::down)
    }

    /// Ignores all exits from now on, since the actor handles no more events.
    pub(crate) fn ignore_exits(&self) {
        let _ = self.cell.core().with_bonds(Bonds::ignore_exits);
    }

    /// Converts an event from the mailbox to the form that the actor sees. Returns `None` if the runtime consumes the
    /// event itself, or if its link, monitor, timer or task was cancelled while the event was queued.
    pub(crate) fn unwrap(&mut self, info: Info) -> Option<Info> {
        let core = self.cell.core();
        let info = match info.downcast::<QueuedExit>() {
            Ok(queued) => {
                let wanted = core.with_bonds(|bonds| bonds.take_exit(&queued));
                return (wanted == Ok(true)).then(|| Info::new(queued.exit));
            }
            Err(info) => info,
        };
        let mut no_tasks = Tasks::default();
        let (timers, tasks) = self
            .started
            .get_mut()
            .map_or((None, &mut no_tasks), |it| (it.timers.get(), &mut it.tasks));
        let info = match timing::unwrap_fired(info, timers) {
            Ok(event) => return event,
            Err(info) => info,
        };
        #[cfg(feature = "streams")]
        let info = match tasks.unwrap_item(&self.node, info, self.cell.mailbox.handled()) {
            Ok(event) => {
                if event.as_ref().is_some_and(Info::is::<crate::TaskDone<()>>) {
                    self.queue_drain_check();
                }
                return event;
            }
            Err(info) => info,
        };
        let info = match tasks.unwrap_done(info) {
            Ok(event) => {
                self.queue_drain_check();
                return event;
            }
            Err(info) if info.is::<ValueReceived>() => {
                return self.handoff()?.take_event(&self.node);
            }
            Err(info) if info.is::<AskGate>() => return None,
            Err(info) => self.consume_drain_event(info)?,
        };
        match info.get::<Down>().map(|down| down.monitor) {
            Some(monitor) => {
                let wanted = self.cell.core().with_bonds(|bonds| bonds.take_down(monitor));
                (wanted == Ok(true)).then_some(info)
            }
            None => match info.downcast::<LostMonitors>() {
                Ok(lost) => {
                    self.started();
                    self.started.get_mut()?.lost = Some(lost);
                    None
                }
                Err(info) => Some(info),
            },
        }
    }

    /// Makes a draining actor check whether it may exit, after a task or a stream has ended. The check is queued instead of
    /// run at once, because the handler of that event may start another task.
    fn queue_drain_check(&self) {
        if self.extras.as_ref().is_some_and(|extras| extras.deferred.is_awaited) {
            self.cell.mailbox.push_info(Info::new(CheckDrained));
        }
    }

    /// Whether the actor owes replies that a task, a stream or a timer may send. An exit does not wait for those that
    /// only a new message could complete.
    fn awaits_replies(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.deferred.has_any())
            && self.started.get().is_some_and(|it| {
                it.tasks.has_any() || it.timers.get().is_some_and(|it| it.has_any())
            })
    }

    /// Consumes the events of [`draining`](crate::life::draining), and returns any other event.
    fn consume_drain_event(&mut self, info: Info) -> Option<Info> {
        if !info.is::<CheckDrained>() {
            return match info.downcast::<DrainMarker>() {
                Ok(mark) => {
                    self.deferred().keep(mark);
                    None
                }
                Err(other) => Some(other),
            };
        }
        if let Some(extras) = &mut self.extras {
            extras.is_exiting |= extras.handoff.as_ref().is_some_and(|it| it.is_settling());
        }
        if !self.awaits_replies() {
            let reason = self.handoff().and_then(Handoff::drain_reason);
            self.note_closing();
            self.cell.mailbox.drain(reason.unwrap_or(ExitReason::Shutdown));
            if let Some(handoff) = self.handoff() {
                handoff.end_settling(&self.node);
            }
        } else if !std::mem::replace(&mut self.deferred().is_awaited, true) {
            let cell = Arc::downgrade(&self.cell);
            self.deferred().keep(DrainMarker::Drain(cell));
        }
        None
    }
}

impl Started {
    fn cancel(&mut self, core: &Core) {
        if let Some(stopped) = self.tasks.cancel_all() {
            core.set_stopping_tasks(stopped);
        }
        if let Some(timers) = self.timers.get() {
            timers.cancel_all();
        }
        for event in self.next.get_mut().drain(..) {
            discard(event);
        }
    }
}

impl<A: Actor> Drop for Cx<A> {
    fn drop(&mut self) {
        if let Some(started) = self.started.get_mut() {
            started.cancel(self.cell.core());
        }
        if let Some(gate) = self.any_gate() {
            drop(gate.close());
        }
    }
}

impl<A: Actor> fmt::Debug for Cx<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Cx").field(self.me()).finish()
    }
}
