//! State handoff: values that one instance of an actor passes to the next, which may run on another node.
//!
//! A [`Handoff`] connects one instance to the service that transfers its values: the cluster name registry, or the host
//! of keyed actors. The service gives it the values that earlier instances have left, and collects the remaining values
//! when the instance exits. The chunks of the [backlog](super::backlog) are transferred in the same way.
//!
//! A handoff has three parts: the instance's identity, which is set once and read without a lock; the data that it has
//! inherited; and its phase, which holds what exists only during that phase.
//!
//! Invariant: a value leaves a handoff exactly once. It is consumed when an actor whose `init` has read it starts,
//! delivered to the actor as an event, or returned to the service.

use std::collections::VecDeque;
use std::fmt;
use std::mem::{replace, take};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::codec::Form;
use crate::drain::unit::IdleCheck;
use crate::error::SpawnError;
use crate::escaped::Escaped;
use crate::hosting::backlog::{Inherit, Part, SessionLost};
use crate::hosting::crash_history::{Attempt, CrashHistory, Verdict};
use crate::hosting::keyed_start::Notice;
use crate::node::Node;
use crate::node::stored_values::StoreError;
use crate::node::timers::saturating_add;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;
use crate::routing::dead_letters::{DeadLetterReason, Recipient};

const LOG_TARGET: &str = "starlings_runtime::life::handoff";

/// The largest value that an actor can hand off to its successor, in encoded bytes. A larger value is refused.
///
/// The limit is 8 MiB because the successor waits for the value, and a 100 Mbit/s network transfers that much within a
/// second.
pub const HAND_ON_BYTES_MAX: usize = 8 << 20;

/// The largest backlog, in encoded bytes. An actor that keeps crashing could otherwise accept casts without limit.
const BACKLOG_BYTES_MAX: usize = 256 << 20;

/// Why [stale](super::backlog) casts are dropped.
pub(super) const OVERTAKEN: &str =
    "another instance took over while a connection was lost, and may have handled later messages";

/// Why a state handoff failed, either in sending the value or in taking it. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HandOnError {
    /// No earlier instance of the actor has handed off a value.
    #[error(
        "there is no handoff state: no earlier instance of the actor has left any with `hand_on`"
    )]
    Nothing,
    /// The actor cannot have a successor, because it has neither a cluster name nor a key.
    #[error(
        "the actor has no successor: only an actor that was started with a cluster name or a key can use state handoff"
    )]
    NoSuccessor,
    /// The encoded value is larger than [`HAND_ON_BYTES_MAX`].
    #[error("the value has {bytes} bytes, but the limit for a state handoff is {bytes_max}")]
    TooLarge {
        /// The size of the encoded value in bytes.
        bytes: usize,
        /// The limit in bytes.
        bytes_max: usize,
    },
    /// The value cannot be encoded, or does not have the requested type.
    #[error("cannot encode or decode the actor's handoff state: {}", Escaped(.0))]
    BadValue(String),
}

/// The event that delivers a value which another instance of the actor has handed off, and which `init` has not taken.
///
/// During a network partition, two instances can run at once. When the partition heals, one instance exits, and the
/// other receives its value as this event. If the actor has no `#[info]` method for the event, the value is dropped
/// with a warning.
pub struct HandedOn {
    node: Node,
    value: Encoded,
}

impl HandedOn {
    /// Decodes the value as a `T`.
    ///
    /// # Errors
    /// `BadValue` if the value is not a `T`. The failure is logged, because the value is lost when this event is
    /// dropped.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, HandOnError> {
        self.value.read(&self.node).inspect_err(|error| {
            tracing::warn!(target: LOG_TARGET, node = %self.node.name(), %error, "cannot decode the handoff state from another instance of the actor");
        })
    }
}

/// An encoded value in transit from one instance to the next. It is cheap to clone. Its fields are part of the wire
/// format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encoded {
    /// The tag that says how to decode the bytes.
    pub form: Form,
    /// The value.
    pub bytes: Bytes,
}

impl Encoded {
    fn new<T: Serialize + ?Sized>(node: &Node, value: &T) -> Result<Self, HandOnError> {
        let bytes_max = HAND_ON_BYTES_MAX;
        let (bytes, form) =
            node.encode_stored(value, bytes_max, &[]).map_err(|error| match error {
                StoreError::BadValue(why) => HandOnError::BadValue(why),
                StoreError::TooLarge { bytes } => HandOnError::TooLarge { bytes, bytes_max },
            })?;
        Ok(Self { form, bytes: bytes.into_boxed_slice().into() })
    }

    fn read<T: DeserializeOwned>(&self, node: &Node) -> Result<T, HandOnError> {
        node.read_kept(&self.bytes, self.form).map_err(HandOnError::BadValue)
    }
}

/// The values that one instance of an actor has received from its predecessors, and those that it leaves to its
/// successor.
#[derive(Default)]
pub struct Handoff {
    /// The kind and key of a keyed actor, or an empty string and a cluster name.
    name: OnceLock<(Arc<str>, Arc<str>)>,
    /// The host of a keyed actor, which receives its [`Notice`]s, and the `shutdown` time of its type.
    host: OnceLock<(AnyPid, Duration)>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    phase: Phase,
    inherited: Inherited,
    /// The value for the next instance.
    left: Option<Encoded>,
    /// Set once the instance is asked to exit, which can happen in any phase.
    stop: Option<Box<Stop>>,
    /// Whether a drain stops the instance with the reason `Idle`.
    is_idle: bool,
    /// Whether the instance has lost its name, its shard or its saved state.
    is_superseded: bool,
    /// Whether the instance has finished its work. This is provisional until it has exited.
    has_finished: bool,
    /// The actor's pending replies.
    pending_replies: BusyCount,
    /// The actor's tasks and one-shot timers.
    work: BusyCount,
    /// Allocated only for an actor that owns children.
    unit: Option<Box<IdleCheck>>,
}

/// What earlier instances have left.
#[derive(Default)]
struct Inherited {
    /// The values that the actor has not seen yet.
    values: VecDeque<Encoded>,
    /// Chunks of casts, in the order in which they are to be handled. An exiting instance adds its own.
    backlog: VecDeque<Encoded>,
    /// How many casts have come, and how many of them the instance has taken from `backlog`.
    casts: u64,
    taken_casts: u64,
    history: CrashHistory,
    /// The [`SessionLost`] markers that are still among the actor's messages.
    lost_sessions: BusyCount,
}

/// The lifecycle phase of the instance. It only advances.
enum Phase {
    /// `init` may run when `arrival` has succeeded.
    Waiting { arrival: Option<Arrival>, on_wait: Option<OnWait> },
    /// `init` is skipped, and the spawn fails with this error.
    Refused(Box<SpawnError>),
    /// The values that `init` has read are returned to the service if the start fails.
    Initializing { read: Vec<Encoded>, on_wait: Option<OnWait> },
    /// `init` has succeeded.
    Running(Weak<dyn AnyCell>),
    /// The instance handles no more messages.
    Exiting(Weak<dyn AnyCell>, Exit),
    /// The service has collected the values that the instance has left.
    Collected,
}

type Arrival = BoxFuture<'static, Result<(), SpawnError>>;

/// Called if `init` waits for another instance to start.
type OnWait = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct Exit {
    /// When the time for `terminate` is up, if the instance was asked to exit.
    terminate_by: Option<Instant>,
    /// Whether `terminate` has returned, and the instance is waiting until its state is saved.
    is_flushing: bool,
    /// Set if the message loop has ended on an inherited cast.
    attempt: Option<Attempt>,
    /// The history that the backlog takes along.
    history: CrashHistory,
}

struct Stop {
    asked_at: Instant,
    /// How long `terminate` may take. The work before it gets as long.
    terminate_time: Duration,
    /// Whether the instance [settles](crate::drain) with its mailbox open.
    is_settling: bool,
}

impl Stop {
    fn begin(terminate_time: Duration, is_settling: bool) -> Box<Self> {
        Box::new(Self { asked_at: Instant::now(), terminate_time, is_settling })
    }
}

impl Default for Phase {
    fn default() -> Self {
        Self::Waiting { arrival: None, on_wait: None }
    }
}

impl State {
    /// The actor, once it has started.
    fn actor(&self) -> Option<Arc<dyn AnyCell>> {
        let (Phase::Running(actor) | Phase::Exiting(actor, _)) = &self.phase else { return None };
        actor.upgrade()
    }

    const fn exit(&mut self) -> Option<&mut Exit> {
        if let Phase::Exiting(_, exit) = &mut self.phase { Some(exit) } else { None }
    }

    /// Whether a chunk is stale, and an actor that has begun `handled` messages has begun one from its own mailbox.
    const fn is_overtaken(&self, chunk: &Encoded, handled: u64) -> bool {
        chunk.is_stale() && handled > self.inherited.taken_casts
    }

    /// Returns why a cast must not be passed to another instance, or `None` if it may be.
    fn why_barred(&mut self, is_stale: bool) -> Option<&'static str> {
        if is_stale && self.is_superseded {
            return Some(OVERTAKEN);
        }
        let is_hopeless = self.exit()?.history.is_hopeless();
        is_hopeless.then_some("the actor keeps crashing on the casts that it inherits")
    }
}

/// A guard that is counted while it exists, for example to keep a keyed actor from being passivated.
#[derive(Debug)]
pub(crate) struct Busy(#[expect(dead_code, reason = "its drop counts")] Arc<()>);

/// Counts values of [`Busy`].
#[derive(Default)]
pub(crate) struct BusyCount(Weak<()>);

impl BusyCount {
    pub(crate) const ZERO: Self = Self(Weak::new());

    pub(crate) fn add(&mut self) -> Busy {
        let shared = self.0.upgrade().unwrap_or_default();
        self.0 = Arc::downgrade(&shared);
        Busy(shared)
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// Represents a received value in the mailbox. The value itself stays in the handoff, so it is not lost with the
/// mailbox.
#[derive(Debug)]
pub(crate) struct ValueReceived;

/// Methods that the service calls.
impl Handoff {
    /// Makes `init` wait for `arrival`, which completes when the values in transit have arrived.
    pub fn wait_for(&self, arrival: BoxFuture<'static, ()>) {
        self.start_if(Box::pin(async {
            arrival.await;
            Ok(())
        }));
    }

    /// Makes `init` wait for `gate` first. If `gate` fails, the spawn fails with its error.
    pub fn start_if(&self, gate: BoxFuture<'static, Result<(), SpawnError>>) {
        let Phase::Waiting { arrival, .. } = &mut self.state.lock().phase else { return };
        *arrival = Some(match arrival.take() {
            Some(later) => Box::pin(async {
                gate.await?;
                later.await
            }),
            None => gate,
        });
    }

    /// Sets a function that is called once if `init` waits for a keyed or named actor that may not have started.
    pub fn on_wait(&self, act: Box<dyn FnOnce() + Send>) {
        if let Phase::Waiting { on_wait, .. } = &mut self.state.lock().phase {
            *on_wait = Some(act);
        }
    }

    /// Sets the name that all instances of the actor share: see [`Cx::lasting_name`](crate::Cx::lasting_name). It is set once.
    pub fn set_name(&self, kind: Arc<str>, name: Arc<str>) {
        _ = self.name.set((kind, name));
    }

    /// Sets the actor that receives the [`Notice`]s of a keyed instance, and the `shutdown` time of its type. They are set once.
    pub fn set_host(&self, host: AnyPid, shutdown_time: Duration) {
        _ = self.host.set((host, shutdown_time));
    }

    /// Whether the instance was asked to exit, but must still receive the messages of its key, because it may owe replies.
    #[must_use]
    pub fn is_settling(&self) -> bool {
        self.state.lock().stop.as_ref().is_some_and(|stop| stop.is_settling)
    }

    /// Gives the actor a value, or a chunk of casts, from another instance. Stale casts become dead letters if the actor has
    /// already begun a message of its own.
    pub fn give(&self, value: Encoded) {
        let mut state = self.state.lock();
        let actor = state.actor();
        let marker = if !value.is_backlog() {
            state.inherited.values.push_back(value);
            Info::new(ValueReceived)
        } else if let Some(actor) =
            actor.as_ref().filter(|it| state.is_overtaken(&value, it.fill().handled))
        {
            drop(state);
            let Some(node) = actor.core().pid().home().owner() else { return };
            return self.drop_chunk(&node, &value, OVERTAKEN);
        } else {
            let Inherited { backlog, casts, history, .. } = &mut state.inherited;
            *casts += value.count_casts();
            *history = history.or(value.crash_history());
            // This runs under the lock, so that the casts are counted before the actor can take them.
            actor.iter().for_each(|actor| actor.note_inherited(value.count_casts()));
            let precedes = |chunk: &Encoded| value.is_from_waiting() || !chunk.is_from_waiting();
            let place = backlog.iter().rposition(precedes);
            backlog.insert(place.map_or(0, |before| before + 1), value);
            Info::new(Inherit)
        };
        drop(state);
        if let Some(actor) = actor {
            actor.push_info(marker);
        }
    }

    /// Whether the actor handles no more messages, and is running `terminate`.
    #[must_use]
    pub fn is_terminating(&self) -> bool {
        self.state.lock().exit().is_some_and(|exit| !exit.is_flushing)
    }

    /// Whether a supervised instance that has exited has finished its work.
    #[doc(hidden)]
    #[must_use]
    pub fn has_finished(&self) -> bool {
        self.state.lock().has_finished
    }

    /// Whether the actor has calls that it has started to handle, but has not answered.
    #[must_use]
    pub fn owes_replies(&self) -> bool {
        !self.state.lock().pending_replies.is_zero()
    }

    /// Whether the actor has taken any message. Valid while the actor is running or being torn down.
    #[must_use]
    pub fn has_taken_messages(&self) -> bool {
        let actor = self.state.lock().actor();
        actor.is_some_and(|actor| actor.fill().handled > 0)
    }

    /// Returns how many messages the actor has taken, if it is idle. Returns `None` before it has started, while it is
    /// handling a message, while messages or callers wait for it, and while it has tasks or one-shot timers. The same
    /// goes for the local children that it owns.
    #[must_use]
    pub fn handled_at_rest(&self) -> Option<u64> {
        let state = self.state.lock();
        let is_free = state.pending_replies.is_zero() && state.work.is_zero();
        let actor = is_free.then(|| state.actor())?;
        drop(state);
        let actor = actor?;
        let fill = actor.fill();
        let has_busy_children = || self.check_unit(&actor, IdleCheck::finds_work) == Some(true);
        (fill.is_waiting && fill.postponed == 0 && !has_busy_children()).then_some(fill.handled)
    }

    /// Whether an actor that has been at rest for long enough may be passivated. If it owns children on other nodes, those are
    /// asked first, and a later sweep finds their answer.
    #[must_use]
    pub fn confirm_idle(&self) -> bool {
        let actor = self.state.lock().actor();
        actor.and_then(|actor| self.check_unit(&actor, IdleCheck::confirm)).unwrap_or(true)
    }

    /// Returns `None` if the actor owns no children.
    fn check_unit(
        &self,
        actor: &Arc<dyn AnyCell>,
        check: fn(&mut IdleCheck, &Node, &Arc<dyn AnyCell>) -> bool,
    ) -> Option<bool> {
        let node = actor.core().pid().home().owner()?;
        node.supervisor_of_unit(actor.core())?;

        let mut unit = self.state.lock().unit.take().unwrap_or_default();
        let outcome = check(&mut unit, &node, actor);
        self.state.lock().unit = Some(unit);
        Some(outcome)
    }

    /// Returns the actor's exit reason while the actor is being torn down.
    #[must_use]
    pub fn exit_reason(&self) -> Option<ExitReason> {
        let actor = self.state.lock().actor();
        actor?.core().ended()
    }

    /// Records that the instance has lost its name, its shard or its saved state, so that the stale casts which it leaves
    /// become dead letters.
    pub fn note_superseded(&self, node: &Node) {
        self.state.lock().is_superseded = true;
        // An exiting instance has put its casts here already. A running one drops those that it has inherited at its exit.
        if !matches!(self.state.lock().phase, Phase::Initializing { .. } | Phase::Running(_)) {
            self.drop_barred_backlog(node);
        }
    }

    /// Makes the actor exit with the reason `Idle` when it is drained.
    pub fn note_idle(&self) {
        self.state.lock().is_idle = true;
    }

    /// Takes the values for the next instance, after this one has exited. The instance's own value comes first.
    #[must_use]
    pub fn take_left(&self) -> Vec<Encoded> {
        let collected = State { phase: Phase::Collected, ..State::default() };
        let State { phase, inherited, left, .. } = replace(&mut *self.state.lock(), collected);
        let Inherited { values, mut backlog, .. } = inherited;
        if !matches!(phase, Phase::Waiting { .. } | Phase::Refused(_)) {
            backlog.iter_mut().for_each(Encoded::mark_from_started);
        }
        let (mut all, history) = match phase {
            Phase::Initializing { read, .. } => (read, CrashHistory::default()),
            Phase::Running(_) => (Vec::from_iter(left), CrashHistory::default()),
            Phase::Exiting(_, exit) => (Vec::from_iter(left), exit.history),
            Phase::Waiting { .. } | Phase::Refused(_) | Phase::Collected => Default::default(),
        };
        if let Some(chunk) = backlog.front_mut() {
            chunk.set_crash_history(history);
        }
        if !values.is_empty() || !backlog.is_empty() {
            all.extend(values.into_iter().chain(backlog));
        }
        all
    }
}

/// Methods that the actor calls.
impl Handoff {
    pub(crate) fn take_arrival(&self) -> Option<Arrival> {
        let Phase::Waiting { arrival, .. } = &mut self.state.lock().phase else { return None };
        arrival.take()
    }

    /// Ends the wait with the outcome of the arrival. Returns whether `init` may run, which it may not once the service has
    /// given the instance up.
    pub(crate) fn begin_init(&self, arrived: Result<(), SpawnError>) -> bool {
        let phase = &mut self.state.lock().phase;
        let Phase::Waiting { on_wait, .. } = phase else {
            return !matches!(phase, Phase::Collected);
        };
        *phase = match arrived {
            Ok(()) => Phase::Initializing { read: Vec::new(), on_wait: on_wait.take() },
            Err(error) => Phase::Refused(Box::new(error)),
        };
        matches!(phase, Phase::Initializing { .. })
    }

    pub(crate) fn note_wait(&self) {
        let mut state = self.state.lock();
        let Phase::Initializing { on_wait, .. } = &mut state.phase else { return };
        let Some(act) = on_wait.take() else { return };
        drop(state);
        act();
    }

    pub(crate) fn note_asked_to_exit(&self, may_settle: bool, terminate_time: Duration) {
        let mut state = self.state.lock();
        let has_ended = matches!(state.phase, Phase::Exiting(..) | Phase::Collected);
        state.stop = Some(Stop::begin(terminate_time, may_settle && !has_ended));
    }

    /// Tells the host that the instance passivates itself, unless it is already stopping. Returns `false` if it has no host.
    pub(crate) fn note_passivating(&self, node: &Node) -> bool {
        let Some(&(_, terminate_time)) = self.host.get() else { return false };
        let mut state = self.state.lock();
        if state.stop.is_none() {
            // `terminate` may begin before the host has reacted.
            state.stop = Some(Stop::begin(terminate_time, false));
            drop(state);
            self.notify_host(node, Notice::Passivating);
        }
        true
    }

    /// Records that the mailbox has been shut. The host must not send the key's messages to the next instance before that.
    pub(crate) fn end_settling(&self, node: &Node) {
        if self.state.lock().stop.as_mut().is_some_and(|stop| take(&mut stop.is_settling)) {
            self.notify_host(node, Notice::Settled);
        }
    }

    fn notify_host(&self, node: &Node, notice: fn(Arc<str>) -> Notice) {
        if let Some(((host, _), (_, key))) = self.host.get().zip(self.name.get()) {
            node.notify(host, notice(Arc::clone(key)));
        }
    }

    pub(crate) fn note_terminating(&self) {
        let State { phase, stop, .. } = &mut *self.state.lock();
        let Phase::Running(actor) = phase else { return };
        let terminate_by =
            stop.as_ref().map(|stop| saturating_add(Instant::now(), stop.terminate_time));
        *phase = Phase::Exiting(Weak::clone(actor), Exit { terminate_by, ..Exit::default() });
    }

    /// How long a call from `terminate` may wait for its callee to start: half of the time that `terminate` has left, and at
    /// least a tenth of its whole time.
    pub(crate) fn start_wait_max(&self) -> Option<Duration> {
        let mut state = self.state.lock();
        let left = state.exit()?.terminate_by?.saturating_duration_since(Instant::now());
        Some((left / 2).max(state.stop.as_ref()?.terminate_time / 10))
    }

    /// How much longer the instance may work, if it has been asked to exit.
    pub(crate) fn work_time_left(&self) -> Option<Duration> {
        let state = self.state.lock();
        state.stop.as_ref().map(|stop| stop.terminate_time.saturating_sub(stop.asked_at.elapsed()))
    }

    pub(crate) fn note_flushing(&self) {
        if let Some(exit) = self.state.lock().exit() {
            exit.is_flushing = true;
        }
    }

    pub(crate) fn busy(&self) -> Busy {
        self.state.lock().work.add()
    }

    pub(crate) fn is_busy(&self) -> bool {
        let state = self.state.lock();
        !state.pending_replies.is_zero() || !state.work.is_zero()
    }

    pub(crate) fn is_asked_to_exit(&self) -> bool {
        self.state.lock().stop.is_some()
    }

    pub(crate) fn refusal(&self) -> Option<SpawnError> {
        let Phase::Refused(error) = &self.state.lock().phase else { return None };
        Some(SpawnError::clone(error))
    }

    pub(crate) fn name(&self) -> Option<(Arc<str>, Arc<str>)> {
        self.name.get().cloned()
    }

    pub(crate) fn set_finished(&self, has_finished: bool) {
        self.state.lock().has_finished = has_finished;
    }

    /// It is displayed as `kind/key` for a keyed actor, and as the cluster name for a singleton.
    pub(crate) fn recipient(&self) -> Recipient<'_> {
        let (kind, name) = self.name.get().map_or(("", ""), |(kind, name)| (&**kind, &**name));
        Recipient { kind: Some(kind).filter(|kind| !kind.is_empty()), name }
    }

    /// Returns `kind/key` for a keyed actor, and the cluster name for a singleton.
    pub(crate) fn address(&self) -> String {
        self.recipient().to_string()
    }

    pub(crate) fn add_pending_reply(&self) -> Busy {
        self.state.lock().pending_replies.add()
    }

    pub(crate) fn leave<T: Serialize + ?Sized>(
        &self,
        node: &Node,
        value: &T,
    ) -> Result<(), HandOnError> {
        let value = Encoded::new(node, value)?;
        self.state.lock().left = Some(value);
        Ok(())
    }

    pub(crate) fn read<T: DeserializeOwned>(&self, node: &Node) -> Result<T, HandOnError> {
        let first = self.state.lock().inherited.values.front().cloned();
        // Decode outside of the lock, because decoding runs application code.
        let value = first.ok_or(HandOnError::Nothing)?.read(node)?;
        let State { phase, inherited, .. } = &mut *self.state.lock();
        if let (Some(first), Phase::Initializing { read, .. }) =
            (inherited.values.pop_front(), phase)
        {
            read.push(first);
        }
        Ok(value)
    }

    /// Records that `init` has succeeded. The values that it has not read are delivered as events.
    pub(crate) fn note_init_succeeded(&self, actor: &Arc<dyn AnyCell>) {
        let mut state = self.state.lock();
        let Phase::Initializing { .. } = state.phase else { return };
        state.phase = Phase::Running(Arc::downgrade(actor));
        let Inherited { values, backlog, .. } = &state.inherited;
        let count = values.len();
        if !backlog.is_empty() {
            actor.note_inherited(backlog.iter().map(Encoded::count_casts).sum());
        }
        drop(state);
        for _ in 0..count {
            actor.push_info(Info::new(ValueReceived));
        }
    }

    /// Returns the event for a [`ValueReceived`] marker, unless a handler has read the value in the meantime.
    pub(crate) fn take_event(&self, node: &Node) -> Option<Info> {
        let value = self.state.lock().inherited.values.pop_front()?;
        Some(Info::failure(HandedOn { node: node.clone(), value }))
    }

    /// Returns the reason with which a drain stops the actor, if that differs from the usual one.
    pub(crate) fn drain_reason(&self) -> Option<ExitReason> {
        self.state.lock().is_idle.then(passivated)
    }
}

/// Methods that the backlog uses.
impl Handoff {
    pub(crate) fn has_backlog(&self) -> bool {
        !self.state.lock().inherited.backlog.is_empty()
    }

    /// Takes the next chunk for an actor that has begun `handled` messages. The error holds a chunk that has come too late.
    pub(super) fn take_chunk(&self, handled: u64) -> Option<Result<Encoded, Encoded>> {
        let mut state = self.state.lock();
        let chunk = state.inherited.backlog.pop_front()?;
        let is_late = state.is_overtaken(&chunk, handled);
        state.inherited.taken_casts += chunk.count_casts();
        Some(if is_late { Err(chunk) } else { Ok(chunk) })
    }

    pub(super) fn mark_backlog_stale(&self) {
        self.state.lock().inherited.backlog.iter_mut().for_each(Encoded::mark_stale);
    }

    pub(super) fn mark_lost_session(&self) -> SessionLost {
        SessionLost { _count: self.state.lock().inherited.lost_sessions.add() }
    }

    /// Returns whether the oldest cast that the actor has not begun is stale, which it is if a [`SessionLost`] marker follows
    /// it. The error says why the cast must not be passed to another instance.
    pub(super) fn judge_oldest_cast(&self) -> Result<bool, &'static str> {
        let mut state = self.state.lock();
        let is_stale = !state.inherited.lost_sessions.is_zero();
        state.why_barred(is_stale).map_or(Ok(is_stale), Err)
    }

    pub(super) fn drop_barred_backlog(&self, node: &Node) {
        let mut state = self.state.lock();
        let mut barred = Vec::new();
        for chunk in take(&mut state.inherited.backlog) {
            match state.why_barred(chunk.is_stale()) {
                Some(why) => barred.push((chunk, why)),
                None => state.inherited.backlog.push_back(chunk),
            }
        }
        drop(state);
        barred.iter().for_each(|(chunk, why)| self.drop_chunk(node, chunk, why));
    }

    /// Records that the message loop has ended on an inherited cast, after it had begun this many.
    pub(crate) fn note_exit_on_inherited_cast(&self, begun_casts: u64) {
        if let State { phase: Phase::Exiting(_, exit), inherited, .. } = &mut *self.state.lock() {
            exit.attempt = Some(Attempt { inherited_casts: inherited.casts, begun_casts });
        }
    }

    /// Adds the exit to the backlog's history. Returns `None` if no inherited cast has caused it.
    pub(super) fn judge_exit(&self, supervisor: u32, reason: &ExitReason) -> Option<Verdict> {
        let mut state = self.state.lock();
        let verdict = state.inherited.history.after(state.exit()?.attempt?, supervisor, reason)?;
        state.exit()?.history = verdict.history;
        Some(verdict)
    }

    pub(super) fn drop_chunk(&self, node: &Node, chunk: &Encoded, why: &str) {
        let reason = DeadLetterReason::CannotHandOff(why.to_owned());
        node.drop_backlog(self.recipient(), chunk, &reason);
    }

    pub(super) fn leave_backlog(&self, node: &Node, part: Part, mut chunks: Vec<Encoded>) {
        if chunks.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        let why = if matches!(state.phase, Phase::Collected) {
            "the actor was killed together with its `Keyed` child"
        } else {
            let backlog = &mut state.inherited.backlog;
            match part {
                Part::Taken => chunks.drain(..).rev().for_each(|chunk| backlog.push_front(chunk)),
                Part::Queued => backlog.extend(chunks.drain(..)),
            }
            let mut bytes = 0;
            let fitting = backlog.iter().take_while(|chunk| {
                bytes += chunk.bytes.len();
                bytes <= BACKLOG_BYTES_MAX
            });
            let fitting = fitting.count();
            chunks.extend(backlog.drain(fitting..));
            "the casts that wait for the actor exceed 256 MiB"
        };
        drop(state);
        chunks.iter().for_each(|chunk| self.drop_chunk(node, chunk, why));
    }
}

impl Node {
    /// Whether a local instance has lost its name or its shard in a conflict.
    #[doc(hidden)]
    #[must_use]
    pub fn has_lost_conflict(&self, instance: &AnyPid) -> bool {
        let handoff = self.cell_of(instance).and_then(|cell| cell.core().handoff());
        handoff.is_some_and(|handoff| handoff.state.lock().is_superseded)
    }
}

/// The exit reason of a keyed actor that is passivated.
pub(crate) fn passivated() -> ExitReason {
    ExitReason::custom("Idle", "the actor was passivated, and the next message will start it again")
}

impl fmt::Debug for HandedOn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HandedOn").field(&self.value).finish()
    }
}

/// Omits the application's bytes, because events are logged.
impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

impl fmt::Debug for Handoff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Handoff")
    }
}
