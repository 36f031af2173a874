//! State handoff: values that one instance of an actor passes to the next, which may run on another node.
//!
//! A [`Handoff`] connects one instance to the service that transfers its values: the cluster name registry, or the host
//! of keyed actors. The service gives it the values that earlier instances have left, and collects the remaining values
//! when the instance exits. The chunks of the [backlog](super::backlog) are transferred in the same way.
//!
//! Invariant: a value leaves a handoff exactly once. It is consumed when an actor whose `init` has read it starts,
//! delivered to the actor as an event, or returned to the service.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::actor::info::Info;
use crate::error::SpawnError;
use crate::escaped::Escaped;
use crate::life::backlog::{Inherit, Part, SessionLost};
use crate::life::cell::AnyCell;
use crate::life::crash_history::{Attempt, CrashHistory, Verdict};
use crate::life::hosted::Notice;
use crate::node::Node;
use crate::node::timers::saturating_add;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;
use crate::remote::wire::Form;
use crate::routing::dead_letters::{DeadLetterReason, Recipient};
use crate::stored::StoreError;

/// The largest value that an actor can hand off to its successor, in encoded bytes. A larger value is refused.
///
/// The limit is 8 MiB because the successor waits for the value, and a 100 Mbit/s network transfers that much within a
/// second.
pub const HAND_ON_BYTES_MAX: usize = 8 << 20;

/// The largest backlog, in encoded bytes. An actor that keeps crashing could otherwise accept casts without limit.
const BACKLOG_BYTES_MAX: usize = 256 << 20;

/// Why [stale](super::backlog) casts are dropped.
const OVERTAKEN: &str =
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
            tracing::warn!(node = %self.node.name(), %error, "cannot decode the handoff state from another instance of the actor");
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
pub struct Handoff(Mutex<Values>);

#[derive(Default)]
struct Values {
    /// Values from earlier instances that the actor has not seen yet.
    received: VecDeque<Encoded>,
    /// Values that `init` has read. They are returned to the service if the start fails.
    read: Vec<Encoded>,
    left: Option<Encoded>,
    /// The future that must complete before `init` runs.
    arrival: Option<BoxFuture<'static, ()>>,
    /// If set when `arrival` completes, `init` is skipped and the spawn fails with this error.
    refusal: Option<Box<SpawnError>>,
    /// The kind and key of a keyed actor, or an empty string and a cluster name.
    name: Option<(Arc<str>, Arc<str>)>,
    /// Set once the actor has started.
    actor: Option<Weak<dyn AnyCell>>,
    is_idle: bool,
    /// The host of a keyed actor, which receives its [`Notice`]s.
    host: Option<AnyPid>,
    /// The `shutdown` time of a keyed actor's type.
    shutdown_time: Option<Duration>,
    /// Whether the instance was asked to exit, and [settles](super::draining) with its mailbox open.
    is_settling: bool,
    /// How long `terminate` may take, if the instance was asked to exit.
    terminate_time: Option<Duration>,
    /// When that time is up.
    terminate_by: Option<Instant>,
    /// The actor's pending replies.
    pending_replies: BusyCount,
    /// The actor's tasks and one-shot timers.
    work: BusyCount,
    /// Called if `init` waits for another instance to start.
    on_wait: Option<Box<dyn FnOnce() + Send>>,
    /// Chunks of casts, in the order in which they are to be handled.
    backlog: VecDeque<Encoded>,
    phase: Phase,
    /// The [`SessionLost`] markers that are still among the actor's messages.
    lost_sessions: BusyCount,
    /// Whether the instance has lost its name, its shard or its saved state.
    is_superseded: bool,
    /// How many inherited casts the instance has taken from `backlog`.
    taken_casts: u64,
    /// How many casts the instance has inherited, and the history that came with them.
    inherited_casts: u64,
    inherited_history: CrashHistory,
    /// Set if the message loop has ended on an inherited cast.
    attempt: Option<Attempt>,
    /// Set if the instance has exited because of an inherited cast.
    next_history: Option<CrashHistory>,
}

impl Values {
    /// Whether a chunk is stale, and an actor that has begun `handled` messages has begun one from its own mailbox.
    const fn is_overtaken(&self, chunk: &Encoded, handled: u64) -> bool {
        chunk.is_stale() && handled > self.taken_casts
    }

    fn why_barred(&self, is_stale: bool) -> Option<&'static str> {
        if is_stale && self.is_superseded {
            return Some(OVERTAKEN);
        }
        self.next_history
            .is_some_and(CrashHistory::is_hopeless)
            .then_some("the actor keeps crashing on the casts that it inherits")
    }
}

/// The lifecycle phase of the instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// `init` is not allowed to run yet.
    #[default]
    Waiting,
    Started,
    /// The instance handles no more messages.
    Terminating,
    /// The instance is waiting until its state is saved.
    Flushing,
    /// The service has collected the values that the instance has left.
    Collected,
}

/// A guard that is counted while it exists, for example to keep a keyed actor from being passivated.
#[derive(Debug)]
pub(crate) struct Busy(#[expect(dead_code, reason = "its drop counts")] Arc<()>);

/// Counts values of [`Busy`].
#[derive(Default)]
struct BusyCount(Weak<()>);

impl BusyCount {
    fn add(&mut self) -> Busy {
        let shared = self.0.upgrade().unwrap_or_default();
        self.0 = Arc::downgrade(&shared);
        Busy(shared)
    }

    fn is_zero(&self) -> bool {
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
        self.0.lock().arrival = Some(arrival);
    }

    /// Makes `init` wait for `gate` first. If `gate` fails, the spawn fails with its error.
    pub fn start_if(self: &Arc<Self>, gate: BoxFuture<'static, Result<(), SpawnError>>) {
        let arrival = self.take_arrival();
        let handoff = Arc::downgrade(self);
        self.wait_for(Box::pin(async move {
            match (gate.await, arrival) {
                (Err(error), _) => {
                    if let Some(handoff) = handoff.upgrade() {
                        handoff.0.lock().refusal = Some(Box::new(error));
                    }
                }
                (Ok(()), Some(arrival)) => arrival.await,
                (Ok(()), None) => {}
            }
        }));
    }

    /// Sets a function that is called once if `init` waits for a keyed or named actor that may not have started.
    pub fn on_wait(&self, act: Box<dyn FnOnce() + Send>) {
        self.0.lock().on_wait = Some(act);
    }

    /// Sets the name that all instances of the actor share: see [`Cx::lasting_name`](crate::Cx::lasting_name).
    pub fn set_name(&self, kind: Arc<str>, name: Arc<str>) {
        self.0.lock().name = Some((kind, name));
    }

    /// Sets the actor that receives the [`Notice`]s of a keyed instance, and the `shutdown` time of its type.
    pub fn set_host(&self, host: AnyPid, shutdown_time: Duration) {
        let mut values = self.0.lock();
        values.host = Some(host);
        values.shutdown_time = Some(shutdown_time);
    }

    /// Whether the instance was asked to exit, but must still receive the messages of its key, because it may owe replies.
    #[must_use]
    pub fn is_settling(&self) -> bool {
        self.0.lock().is_settling
    }

    /// Gives the actor a value, or a chunk of casts, from another instance. Stale casts become dead letters if the actor has
    /// already begun a message of its own.
    pub fn give(&self, value: Encoded) {
        let mut values = self.0.lock();
        let actor = values.actor.as_ref().and_then(Weak::upgrade);
        let casts = value.is_backlog().then(|| value.count_casts());
        if let Some(casts) = casts {
            if let Some(actor) =
                actor.as_ref().filter(|it| values.is_overtaken(&value, it.fill().handled))
            {
                drop(values);
                if let Some(node) = actor.core().pid().home().owner() {
                    self.drop_chunks(&node, [value], OVERTAKEN);
                }
                return;
            }
            values.inherited_casts += casts;
            values.inherited_history = values.inherited_history.or(value.crash_history());
            let precedes = |chunk: &Encoded| value.is_from_waiting() || !chunk.is_from_waiting();
            let place = values.backlog.iter().rposition(precedes);
            values.backlog.insert(place.map_or(0, |before| before + 1), value);
        } else {
            values.received.push_back(value);
        }
        let Some(actor) = actor else { return };
        // This runs under the lock, so that the casts are counted before the actor can take them.
        if let Some(count) = casts {
            actor.note_inherited(count);
        }
        drop(values);
        actor.push_info(if casts.is_some() {
            Info::new(Inherit)
        } else {
            Info::new(ValueReceived)
        });
    }

    /// Whether the actor handles no more messages, and is running `terminate`.
    #[must_use]
    pub fn is_terminating(&self) -> bool {
        self.0.lock().phase == Phase::Terminating
    }

    /// Whether the actor has calls that it has started to handle, but has not answered.
    #[must_use]
    pub fn owes_replies(&self) -> bool {
        !self.0.lock().pending_replies.is_zero()
    }

    /// Whether the actor has taken any message. Valid while the actor is running or being torn down.
    #[must_use]
    pub fn has_taken_messages(&self) -> bool {
        let actor = self.0.lock().actor.as_ref().and_then(Weak::upgrade);
        actor.is_some_and(|actor| actor.fill().handled > 0)
    }

    /// Returns how many messages the actor has taken, if it is idle. Returns `None` before it has started, while it is
    /// handling a message, while messages or callers wait for it, and while it has tasks or one-shot timers.
    #[must_use]
    pub fn handled_at_rest(&self) -> Option<u64> {
        let values = self.0.lock();
        let is_free = values.pending_replies.is_zero() && values.work.is_zero();
        let actor = values.actor.as_ref().filter(|_| is_free)?.upgrade();
        drop(values);
        let fill = actor?.fill();
        (fill.is_waiting && fill.postponed == 0).then_some(fill.handled)
    }

    /// Returns the actor's exit reason while the actor is being torn down.
    #[must_use]
    pub fn exit_reason(&self) -> Option<ExitReason> {
        let actor = self.0.lock().actor.as_ref()?.upgrade();
        actor?.core().ended()
    }

    /// Records that the instance has lost its name, its shard or its saved state, so that the stale casts which it leaves
    /// become dead letters.
    pub fn note_superseded(&self, node: &Node) {
        self.0.lock().is_superseded = true;
        // An exiting instance has put its casts here already. A running one drops those that it has inherited at its exit.
        if self.0.lock().phase != Phase::Started {
            self.drop_barred_backlog(node);
        }
    }

    /// Makes the actor exit with the reason `Idle` when it is drained.
    pub fn note_idle(&self) {
        self.0.lock().is_idle = true;
    }

    /// Takes the values for the next instance, after this one has exited. The instance's own value comes first.
    #[must_use]
    pub fn take_left(&self) -> Vec<Encoded> {
        let mut values = self.0.lock();
        let name = values.name.clone();
        let phase = Phase::Collected;
        let Values { received, read, left, actor, mut backlog, phase, next_history, .. } =
            std::mem::replace(&mut *values, Values { name, phase, ..Values::default() });
        drop(values);
        if phase != Phase::Waiting {
            backlog.iter_mut().for_each(Encoded::mark_from_started);
        }
        if let Some(first) = backlog.front_mut() {
            first.set_crash_history(next_history.unwrap_or_default());
        }
        let left = left.filter(|_| actor.is_some());
        left.into_iter().chain(read).chain(received).chain(backlog).collect()
    }
}

/// Methods that the actor calls.
impl Handoff {
    pub(crate) fn take_arrival(&self) -> Option<BoxFuture<'static, ()>> {
        self.0.lock().arrival.take()
    }

    /// Records that `init` is about to run.
    pub(crate) fn note_started(&self) {
        self.advance(Phase::Waiting, Phase::Started);
    }

    pub(crate) fn note_wait(&self) {
        let act = self.0.lock().on_wait.take();
        if let Some(act) = act {
            act();
        }
    }

    pub(crate) fn note_asked_to_exit(&self, is_settling: bool, terminate_time: Duration) {
        let mut values = self.0.lock();
        values.is_settling = is_settling && matches!(values.phase, Phase::Waiting | Phase::Started);
        values.terminate_time = Some(terminate_time);
    }

    /// Tells the host that the instance passivates itself, unless it is already stopping. Returns `false` if it has no host.
    pub(crate) fn note_passivating(&self, node: &Node) -> bool {
        let mut values = self.0.lock();
        let Some(shutdown_time) = values.shutdown_time else { return false };
        if values.terminate_time.is_none() {
            // `terminate` may begin before the host has reacted.
            values.terminate_time = Some(shutdown_time);
            drop(values);
            self.notify_host(node, Notice::Passivating);
        }
        true
    }

    /// Records that the mailbox has been shut. The host must not send the key's messages to the next instance before that.
    pub(crate) fn end_settling(&self, node: &Node) {
        let was_settling = std::mem::take(&mut self.0.lock().is_settling);
        if was_settling {
            self.notify_host(node, Notice::Settled);
        }
    }

    fn notify_host(&self, node: &Node, notice: fn(Arc<str>) -> Notice) {
        let values = self.0.lock();
        let Some((host, (_, key))) = values.host.clone().zip(values.name.clone()) else { return };
        drop(values);
        node.notify(&host, notice(key));
    }

    pub(crate) fn note_terminating(&self) {
        self.advance(Phase::Started, Phase::Terminating);
        let mut values = self.0.lock();
        values.terminate_by = values.terminate_time.map(|it| saturating_add(Instant::now(), it));
    }

    /// How long a call from `terminate` may wait for its callee to start: half of the time that `terminate` has left, and at
    /// least a tenth of its whole time.
    pub(crate) fn start_wait_max(&self) -> Option<Duration> {
        let values = self.0.lock();
        let left = values.terminate_by?.saturating_duration_since(Instant::now());
        Some((left / 2).max(values.terminate_time? / 10))
    }

    pub(crate) fn note_flushing(&self) {
        self.advance(Phase::Terminating, Phase::Flushing);
    }

    fn advance(&self, from: Phase, to: Phase) {
        let phase = &mut self.0.lock().phase;
        if *phase == from {
            *phase = to;
        }
    }

    pub(crate) fn busy(&self) -> Busy {
        self.0.lock().work.add()
    }

    pub(crate) fn refusal(&self) -> Option<SpawnError> {
        self.0.lock().refusal.as_deref().cloned()
    }

    pub(crate) fn name(&self) -> Option<(Arc<str>, Arc<str>)> {
        self.0.lock().name.clone()
    }

    /// Returns `kind/key` for a keyed actor, and the cluster name for a singleton.
    pub(crate) fn address(&self) -> String {
        self.with_recipient(|to| to.to_string())
    }

    pub(crate) fn add_pending_reply(&self) -> Busy {
        self.0.lock().pending_replies.add()
    }

    pub(crate) fn leave<T: Serialize + ?Sized>(
        &self,
        node: &Node,
        value: &T,
    ) -> Result<(), HandOnError> {
        let value = Encoded::new(node, value)?;
        self.0.lock().left = Some(value);
        Ok(())
    }

    pub(crate) fn read<T: DeserializeOwned>(&self, node: &Node) -> Result<T, HandOnError> {
        let first = self.0.lock().received.front().cloned();
        // Decode outside of the lock, because decoding runs application code.
        let value = first.ok_or(HandOnError::Nothing)?.read(node)?;
        let mut values = self.0.lock();
        let first = values.received.pop_front().filter(|_| values.actor.is_none());
        values.read.extend(first);
        Ok(value)
    }

    /// Records that `init` has succeeded. The values that it has not read are delivered as events.
    pub(crate) fn note_init_succeeded(&self, actor: &Arc<dyn AnyCell>) {
        let mut values = self.0.lock();
        values.actor = Some(Arc::downgrade(actor));
        values.read = Vec::new();
        values.on_wait = None;
        let count = values.received.len();
        if !values.backlog.is_empty() {
            actor.note_inherited(values.backlog.iter().map(Encoded::count_casts).sum());
        }
        drop(values);
        for _ in 0..count {
            actor.push_info(Info::new(ValueReceived));
        }
    }

    /// Returns the event for a [`ValueReceived`] marker, unless a handler has read the value in the meantime.
    pub(crate) fn take_event(&self, node: &Node) -> Option<Info> {
        let value = self.0.lock().received.pop_front()?;
        Some(Info::failure(HandedOn { node: node.clone(), value }))
    }

    /// Returns the reason with which a drain stops the actor, if that differs from the usual one.
    pub(crate) fn drain_reason(&self) -> Option<ExitReason> {
        self.0.lock().is_idle.then(passivated)
    }
}

/// Methods that the backlog uses.
impl Handoff {
    pub(super) fn has_backlog(&self) -> bool {
        !self.0.lock().backlog.is_empty()
    }

    /// Takes the next chunk for an actor that has begun `handled` messages. The error holds a chunk that has come too late.
    pub(super) fn take_chunk(&self, handled: u64) -> Option<Result<Encoded, Encoded>> {
        let mut values = self.0.lock();
        let chunk = values.backlog.pop_front()?;
        let is_late = values.is_overtaken(&chunk, handled);
        values.taken_casts += chunk.count_casts();
        Some(if is_late { Err(chunk) } else { Ok(chunk) })
    }

    pub(super) fn drop_late_chunk(&self, node: &Node, chunk: Encoded) {
        self.drop_chunks(node, [chunk], OVERTAKEN);
    }

    pub(super) fn mark_backlog_stale(&self) {
        self.0.lock().backlog.iter_mut().for_each(Encoded::mark_stale);
    }

    /// Whether a [`SessionLost`] marker follows the oldest cast that the actor has not begun.
    pub(super) fn has_session_marker(&self) -> bool {
        !self.0.lock().lost_sessions.is_zero()
    }

    pub(super) fn mark_lost_session(&self) -> SessionLost {
        SessionLost { _count: self.0.lock().lost_sessions.add() }
    }

    /// Returns why a cast must not be passed to another instance, or `None` if it may be.
    pub(super) fn why_barred(&self, is_stale: bool) -> Option<&'static str> {
        self.0.lock().why_barred(is_stale)
    }

    pub(super) fn drop_barred_backlog(&self, node: &Node) {
        let mut values = self.0.lock();
        let mut barred = Vec::new();
        for chunk in std::mem::take(&mut values.backlog) {
            match values.why_barred(chunk.is_stale()) {
                Some(why) => barred.push((chunk, why)),
                None => values.backlog.push_back(chunk),
            }
        }
        drop(values);
        for (chunk, why) in barred {
            self.drop_chunks(node, [chunk], why);
        }
    }

    /// Records that the message loop has ended on an inherited cast, after it had begun this many.
    pub(super) fn note_exit_on_inherited_cast(&self, begun_casts: u64) {
        let mut values = self.0.lock();
        values.attempt = Some(Attempt { inherited_casts: values.inherited_casts, begun_casts });
    }

    /// Adds the exit to the backlog's history. Returns `None` if no inherited cast has caused it.
    pub(super) fn update_crash_history(
        &self,
        supervisor: u32,
        reason: &ExitReason,
    ) -> Option<Verdict> {
        let mut values = self.0.lock();
        let verdict = values.inherited_history.after(values.attempt?, supervisor, reason)?;
        values.next_history = Some(verdict.history);
        Some(verdict)
    }

    fn drop_chunks(&self, node: &Node, chunks: impl IntoIterator<Item = Encoded>, why: &str) {
        let reason = DeadLetterReason::CannotHandOff(why.to_owned());
        self.with_recipient(|to| {
            for chunk in chunks {
                node.drop_backlog(to, &chunk, &reason);
            }
        });
    }

    pub(super) fn leave_backlog(&self, node: &Node, part: Part, mut chunks: Vec<Encoded>) {
        if chunks.is_empty() {
            return;
        }
        let mut values = self.0.lock();
        let why = if values.phase == Phase::Collected {
            "the actor was killed together with its `Keyed` child"
        } else {
            let backlog = &mut values.backlog;
            match part {
                Part::Taken => {
                    for chunk in chunks.drain(..).rev() {
                        backlog.push_front(chunk);
                    }
                }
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
        drop(values);
        self.drop_chunks(node, chunks, why);
    }

    pub(super) fn report_dead_letter(&self, node: &Node, method: &str, reason: &DeadLetterReason) {
        self.with_recipient(|to| node.report_dead_letter(to, method, reason));
    }

    fn with_recipient<T>(&self, act: impl FnOnce(Recipient<'_>) -> T) -> T {
        let (kind, name) = self.name().unwrap_or_default();
        act(Recipient { kind: Some(&*kind).filter(|kind| !kind.is_empty()), name: &name })
    }
}

impl Node {
    /// Whether a local instance has lost its name or its shard in a conflict.
    #[doc(hidden)]
    #[must_use]
    pub fn has_lost_conflict(&self, instance: &AnyPid) -> bool {
        let handoff = self.cell_of(instance).and_then(|cell| cell.core().handoff());
        handoff.is_some_and(|handoff| handoff.0.lock().is_superseded)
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
