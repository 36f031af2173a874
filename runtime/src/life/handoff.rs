//! Values that one life of an actor hands on to the next, which may run on another node.
//!
//! A [`Handoff`] stands between one life and the service that carries its values: the cluster names, or the host of
//! keyed actors. The service gives it what earlier lives have left, and takes from it what is left at the end.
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
use crate::life::cell::AnyCell;
use crate::life::draining::Debt;
use crate::node::Node;
use crate::plain::Plain;
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;
use crate::remote::wire::Form;
use crate::stored::StoreError;

/// The largest value that an actor can hand off to its successor, in encoded bytes. A larger value is refused.
///
/// The limit is 8 MiB because the successor waits for the value, and a 100 Mbit/s network transfers that much within a
/// second.
pub const HAND_ON_BYTES_MAX: usize = 8 << 20;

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
    /// The actor holds one share of it, and each reply that it owes another.
    debt: Weak<Debt>,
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

    /// Sets what all lives of the actor are known by: see [`Cx::lasting_name`](crate::Cx::lasting_name).
    pub fn set_name(&self, kind: Arc<str>, name: Arc<str>) {
        self.0.lock().name = Some((kind, name));
    }

    /// Gives the actor a value of another life.
    pub fn give(&self, value: Encoded) {
        let mut values = self.0.lock();
        values.given.push_back(value);
        let actor = values.actor.as_ref().and_then(Weak::upgrade);
        drop(values);
        actor.inspect(|actor| actor.push_info(Info::new(Given)));
    }

    /// How many messages the actor has taken; `None` while it is at work, while messages or callers wait for it, and
    /// before its birth.
    #[must_use]
    pub fn handled_at_rest(&self) -> Option<u64> {
        let values = self.0.lock();
        let actor = values.actor.as_ref().filter(|_| values.debt.strong_count() <= 1)?.upgrade();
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

    /// Has a drain end the actor with the reason `Idle`.
    pub fn note_idle(&self) {
        self.0.lock().is_idle = true;
    }

    /// What is left for the next life, once this one has ended: its own value first.
    #[must_use]
    pub fn take_left(&self) -> Vec<Encoded> {
        let Values { given, read, left, actor, .. } = std::mem::take(&mut *self.0.lock());
        let left = left.filter(|_| actor.is_some());
        left.into_iter().chain(read).chain(given).collect()
    }
}

/// For the actor.
impl Handoff {
    pub(crate) fn take_arrival(&self) -> Option<BoxFuture<'static, ()>> {
        self.0.lock().arrival.take()
    }

    pub(crate) fn refusal(&self) -> Option<SpawnError> {
        self.0.lock().refusal.as_deref().cloned()
    }

    pub(crate) fn name(&self) -> Option<(Arc<str>, Arc<str>)> {
        self.0.lock().name.clone()
    }

    pub(crate) fn note_debt(&self, debt: &Arc<Debt>) {
        self.0.lock().debt = Arc::downgrade(debt);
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
        let count = values.given.len();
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
        self.0.lock().is_idle.then(|| {
            ExitReason::custom(
                "Idle",
                "the actor was passivated, because it received no message within its `idle` time",
            )
        })
    }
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
