//! Values that one life of an actor hands on to the next, which may run on another node.
//!
//! A [`Handoff`] stands between one life and the service that carries its values: the cluster names, or the host of
//! keyed actors. The service gives it what earlier lives have left, and takes from it what is left at the end. The
//! chunks of the [backlog](super::backlog) take the same way.
//!
//! Invariant: a value leaves a handoff once: with the birth of an actor whose `init` has read it, as an event that the
//! actor sees, or back to the service.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::actor::info::Info;
use crate::error::SpawnError;
use crate::life::backlog::{FROM_STARTED, Inherit, Part, SessionLost};
use crate::life::cell::AnyCell;
use crate::life::crash_history::CrashHistory;
use crate::node::Node;
use crate::plain::Plain;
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
    #[error("cannot encode or decode the actor's handoff state: {}", Plain(.0))]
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

/// A value on its way from one life to the next. Cheap to clone. Its fields are sent.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encoded {
    /// How the bytes are read.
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

/// What one life of an actor was handed, and what it hands on.
#[derive(Default)]
pub struct Handoff(Mutex<Values>);

#[derive(Default)]
struct Values {
    /// Of earlier lives, and not seen yet.
    given: VecDeque<Encoded>,
    /// What `init` has read: it goes back if the start fails.
    read: Vec<Encoded>,
    left: Option<Encoded>,
    /// What `init` waits for.
    arrival: Option<BoxFuture<'static, ()>>,
    /// Why `init` is not to run, once that wait is over.
    refusal: Option<Box<SpawnError>>,
    /// The kind of a keyed actor and its key; or nothing, and a cluster name.
    name: Option<(Arc<str>, Arc<str>)>,
    /// From its birth on.
    actor: Option<Weak<dyn AnyCell>>,
    is_idle: bool,
    /// The replies that the actor owes.
    owed: BusyCount,
    /// Its tasks and one-shot timers.
    work: BusyCount,
    /// Called if `init` waits for another instance to start.
    on_wait: Option<Box<dyn FnOnce() + Send>>,
    /// Chunks of casts, in the order in which they are to be handled.
    backlog: VecDeque<Encoded>,
    progress: Progress,
    /// The markers of lost sessions that are still among its messages.
    lost_sessions: BusyCount,
    /// Whether another instance has run at the same time, and has prevailed.
    is_superseded: bool,
    /// What came with the backlog.
    inherited_history: CrashHistory,
    /// Set if the instance has exited on an inherited cast that is exempt from the restart limit.
    next_history: Option<CrashHistory>,
}

/// How far the instance has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    /// `init` is not allowed to run yet.
    #[default]
    Waiting,
    Started,
    /// It handles no more messages.
    Terminating,
    /// It waits until its state is saved.
    Flushing,
    /// The service has taken what the instance has left.
    Collected,
}

/// Counts while it exists, for example to keep a keyed actor from being passivated.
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

/// Stands in the mailbox for a value. So a value is not lost with the mailbox.
#[derive(Debug)]
pub(crate) struct Given;

/// For the service.
impl Handoff {
    /// Has `init` wait for values that are on their way.
    pub fn wait_for(&self, arrival: BoxFuture<'static, ()>) {
        self.0.lock().arrival = Some(arrival);
    }

    /// Has `init` wait for this first, and the spawn fail if this does.
    pub fn start_if(self: &Arc<Self>, gate: BoxFuture<'static, Result<(), SpawnError>>) {
        let (arrival, handoff) = (self.take_arrival(), Arc::downgrade(self));
        self.wait_for(Box::pin(async move {
            match (gate.await, arrival) {
                (Err(error), _) => drop(
                    handoff.upgrade().inspect(|it| it.0.lock().refusal = Some(Box::new(error))),
                ),
                (Ok(()), Some(arrival)) => arrival.await,
                (Ok(()), None) => {}
            }
        }));
    }

    /// Sets a function that is called once if `init` waits for a keyed or named actor that may not have started.
    pub fn on_wait(&self, act: Box<dyn FnOnce() + Send>) {
        self.0.lock().on_wait = Some(act);
    }

    /// Sets what all lives of the actor are known by: see [`Cx::lasting_name`](crate::Cx::lasting_name).
    pub fn set_name(&self, kind: Arc<str>, name: Arc<str>) {
        self.0.lock().name = Some((kind, name));
    }

    /// Gives the actor a value, or a chunk of casts, of another instance.
    pub fn give(&self, value: Encoded) {
        let mut values = self.0.lock();
        let casts = value.is_backlog().then(|| value.count_casts());
        if casts.is_some() {
            values.inherited_history = values.inherited_history.merged(value.crash_history());
            let place = values.backlog.iter().rposition(|chunk| chunk.form <= value.form);
            values.backlog.insert(place.map_or(0, |before| before + 1), value);
        } else {
            values.given.push_back(value);
        }
        let Some(actor) = values.actor.as_ref().and_then(Weak::upgrade) else { return };
        // Under the lock, so that the casts are counted before the actor can take them.
        casts.inspect(|count| actor.note_inherited(*count));
        drop(values);
        actor.push_info(if casts.is_some() { Info::new(Inherit) } else { Info::new(Given) });
    }

    /// Whether the actor handles no more messages, and is running `terminate`.
    #[must_use]
    pub fn is_terminating(&self) -> bool {
        self.0.lock().progress == Progress::Terminating
    }

    /// Whether the actor has calls that it has begun and not answered.
    #[must_use]
    pub fn owes_replies(&self) -> bool {
        !self.0.lock().owed.is_zero()
    }

    /// Whether the actor has taken any message, while it is running or being torn down.
    #[must_use]
    pub fn has_taken_messages(&self) -> bool {
        let actor = self.0.lock().actor.as_ref().and_then(Weak::upgrade);
        actor.is_some_and(|actor| actor.fill().handled > 0)
    }

    /// How many messages the actor has taken; `None` while it is at work, while messages or callers wait for it,
    /// while it has tasks or one-shot timers, and before its birth.
    #[must_use]
    pub fn handled_at_rest(&self) -> Option<u64> {
        let values = self.0.lock();
        let is_free = values.owed.is_zero() && values.work.is_zero();
        let actor = values.actor.as_ref().filter(|_| is_free)?.upgrade();
        drop(values);
        let fill = actor?.fill();
        (fill.is_waiting && fill.postponed == 0).then_some(fill.handled)
    }

    /// Why the actor has ended, while it is being torn down.
    #[must_use]
    pub fn exit_reason(&self) -> Option<ExitReason> {
        let actor = self.0.lock().actor.as_ref()?.upgrade();
        actor?.core().ended()
    }

    /// Records that another instance has run at the same time as this one, and has prevailed.
    pub fn note_superseded(&self) {
        self.0.lock().is_superseded = true;
    }

    /// Has a drain end the actor with the reason `Idle`.
    pub fn note_idle(&self) {
        self.0.lock().is_idle = true;
    }

    /// What is left for the next life, once this one has ended: its own value first.
    #[must_use]
    pub fn take_left(&self) -> Vec<Encoded> {
        let mut values = self.0.lock();
        let (name, progress) = (values.name.clone(), Progress::Collected);
        let Values { given, read, left, actor, mut backlog, progress, next_history, .. } =
            std::mem::replace(&mut *values, Values { name, progress, ..Values::default() });
        drop(values);
        if progress != Progress::Waiting {
            backlog.iter_mut().for_each(|chunk| chunk.form = FROM_STARTED);
        }
        let casts = backlog.iter().map(Encoded::count_casts).sum();
        if let Some(first) = backlog.front_mut() {
            first.set_crash_history(
                next_history.unwrap_or_else(|| CrashHistory::starting_with(casts)),
            );
        }
        let left = left.filter(|_| actor.is_some());
        left.into_iter().chain(read).chain(given).chain(backlog).collect()
    }
}

/// For the actor.
impl Handoff {
    pub(crate) fn take_arrival(&self) -> Option<BoxFuture<'static, ()>> {
        self.0.lock().arrival.take()
    }

    /// `init` is about to run.
    pub(crate) fn note_started(&self) {
        self.advance(Progress::Waiting, Progress::Started);
    }

    pub(crate) fn note_wait(&self) {
        let act = self.0.lock().on_wait.take();
        act.into_iter().for_each(|act| act());
    }

    pub(crate) fn note_terminating(&self) {
        self.advance(Progress::Started, Progress::Terminating);
    }

    pub(crate) fn note_flushing(&self) {
        self.advance(Progress::Terminating, Progress::Flushing);
    }

    fn advance(&self, from: Progress, to: Progress) {
        let progress = &mut self.0.lock().progress;
        if *progress == from {
            *progress = to;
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

    pub(crate) fn owe_reply(&self) -> Busy {
        self.0.lock().owed.add()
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
        let first = self.0.lock().given.front().cloned();
        // Outside of the lock: this runs the program's code.
        let value = first.ok_or(HandOnError::Nothing)?.read(node)?;
        let mut values = self.0.lock();
        let first = values.given.pop_front().filter(|_| values.actor.is_none());
        values.read.extend(first);
        Ok(value)
    }

    /// `init` has succeeded: what it has not read comes as events.
    pub(crate) fn note_born(&self, actor: &Arc<dyn AnyCell>) {
        let mut values = self.0.lock();
        (values.actor, values.read) = (Some(Arc::downgrade(actor)), Vec::new());
        values.on_wait = None;
        let count = values.given.len();
        if !values.backlog.is_empty() {
            actor.note_inherited(values.backlog.iter().map(Encoded::count_casts).sum());
        }
        drop(values);
        (0..count).for_each(|_| actor.push_info(Info::new(Given)));
    }

    /// The event for a [`Given`], unless a handler has read the value meanwhile.
    pub(crate) fn take_event(&self, node: &Node) -> Option<Info> {
        let value = self.0.lock().given.pop_front()?;
        Some(Info::failure(HandedOn { node: node.clone(), value }))
    }

    /// The exit reason of the actor if it is drained, unless that is the usual one.
    pub(crate) fn drain_reason(&self) -> Option<ExitReason> {
        self.0.lock().is_idle.then(passivated)
    }
}

/// For the backlog.
impl Handoff {
    pub(super) fn has_backlog(&self) -> bool {
        !self.0.lock().backlog.is_empty()
    }

    pub(super) fn take_chunk(&self) -> Option<Encoded> {
        self.0.lock().backlog.pop_front()
    }

    pub(super) fn mark_lost_session(&self) -> SessionLost {
        SessionLost { _count: self.0.lock().lost_sessions.add() }
    }

    /// Why the oldest remaining cast must not go to another instance, if that is so.
    pub(super) fn why_barred(&self) -> Option<&'static str> {
        let values = self.0.lock();
        if values.is_superseded && !values.lost_sessions.is_zero() {
            return Some(
                "another instance took over while a connection was lost, and may have handled later messages",
            );
        }
        values
            .next_history
            .is_some_and(CrashHistory::is_hopeless)
            .then_some("the actor keeps crashing on the casts that it inherits")
    }

    pub(super) fn drop_barred_backlog(&self, node: &Node) {
        if let Some(why) = self.why_barred() {
            let chunks = std::mem::take(&mut self.0.lock().backlog);
            self.drop_chunks(node, chunks, why);
        }
    }

    /// Records that the instance exits on an inherited cast: see [`CrashHistory::after_exit`].
    pub(super) fn note_exit_on_inherited_cast(
        &self,
        taken: u64,
        is_crash: bool,
    ) -> Option<CrashHistory> {
        let mut values = self.0.lock();
        values.next_history = values.inherited_history.after_exit(taken, is_crash);
        values.next_history
    }

    fn drop_chunks(&self, node: &Node, chunks: impl IntoIterator<Item = Encoded>, why: &str) {
        let reason = DeadLetterReason::CannotHandOff(why.to_owned());
        self.with_recipient(|to| {
            chunks.into_iter().for_each(|chunk| node.drop_backlog(to, &chunk, &reason));
        });
    }

    pub(super) fn leave_backlog(&self, node: &Node, part: Part, mut chunks: Vec<Encoded>) {
        if chunks.is_empty() {
            return;
        }
        let mut values = self.0.lock();
        let why = if values.progress == Progress::Collected {
            "the actor was killed together with its `Keyed` child"
        } else {
            let backlog = &mut values.backlog;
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
        drop(values);
        self.drop_chunks(node, chunks, why);
    }

    pub(super) fn report_dead_letter(&self, node: &Node, method: &str, reason: &DeadLetterReason) {
        self.with_recipient(|to| node.report_dead_letter(to, method, reason));
    }

    fn with_recipient(&self, act: impl FnOnce(Recipient<'_>)) {
        let (kind, name) = self.name().unwrap_or_default();
        act(Recipient { kind: Some(&*kind).filter(|kind| !kind.is_empty()), name: &name });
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

/// Without the program's bytes, since events are logged.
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
