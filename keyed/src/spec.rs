//! The declaration of a kind.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{
    AnyPid, BoxFuture, ChildSpec, Handoff, Node, Remote, SPAWN_TIMEOUT_DEFAULT, Shutdown,
    SpawnError, spec,
};

use crate::host::Host;
use crate::proto::{SLOTS_MAX, Shape};

/// Slots of a kind by default. Count. 1,024: ten for each of 100 nodes.
const SLOTS_DEFAULT: u16 = 1024;

/// How long an actor gets no message before it ends, by default. Source: Akka's cluster sharding.
const IDLE_DEFAULT: Duration = Duration::from_secs(120);

/// Shortest and longest idle time. 1 s: half of it is what a message may take. A century is for ever.
const IDLE_MIN: Duration = Duration::from_secs(1);
const TIME_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Actors of a kind on one node by default. Count. 1 Mi: with small states, some 2 GiB.
const ACTORS_DEFAULT: usize = 1 << 20;

/// Most that the values of a kind's idle keys weigh on one node by default. Bytes.
const IDLE_BYTES_DEFAULT: usize = 256 << 20;

/// How long an actor may take to finish its messages and stop by default, as a child may.
const SHUTDOWN_DEFAULT: Duration = Duration::from_secs(5);

/// Declares keyed actors, also known as virtual actors or cluster sharding: one actor for each key.
///
/// Use keyed actors for many independent entities, such as carts or games. The first message to a key starts its actor,
/// and an [idle](Self::idle) actor is stopped (passivated). Keys are hashed to [shards](Self::slots), which are
/// rebalanced when nodes join or leave.
///
/// Add [`into_child`](Self::into_child) to a supervisor on each node that should run the actors. Any node can then reach
/// them through [`KeyedActors::keyed`](crate::KeyedActors::keyed).
///
/// An actor loses its state when it stops or moves, unless it saves the state or
/// [hands it on](starlings_runtime::Cx::hand_on). During a network partition, each side may run an actor for the same key.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("examples/keyed.md"))]
#[doc(alias("virtual actor", "grain", "entity", "sharding", "passivation"))]
pub struct Keyed<A> {
    rules: Rules,
    actor: PhantomData<fn() -> A>,
}

/// What a host is started with.
#[derive(Clone)]
pub(crate) struct Rules {
    pub(crate) kind: Arc<str>,
    pub(crate) shape: Shape,
    pub(crate) idle: Duration,
    pub(crate) actors_max: usize,
    pub(crate) idle_bytes_max: usize,
    pub(crate) start_timeout: Duration,
    pub(crate) shutdown: Duration,
    pub(crate) start: Arc<Start>,
}

type Start = dyn Fn(Node, String, Arc<Handoff>, Duration) -> BoxFuture<'static, Result<AnyPid, SpawnError>>
    + Send
    + Sync;

impl<A: Remote> Keyed<A> {
    /// Actors of type `A`, whose `init` gets what `args` makes of the key.
    #[must_use]
    pub fn by(args: impl Fn(String) -> A::Args + Send + Sync + 'static) -> Self {
        let start = move |node: Node, key, handoff, timeout| -> BoxFuture<'static, _> {
            let spawn = node.spawn::<A>(args(key)).hosted(handoff, timeout);
            Box::pin(async move { Ok(spawn.await?.into()) })
        };
        let rules = Rules {
            kind: Arc::default(),
            shape: Shape { slots: SLOTS_DEFAULT, actor: A::NAME.to_owned() },
            idle: IDLE_DEFAULT,
            actors_max: ACTORS_DEFAULT,
            idle_bytes_max: IDLE_BYTES_DEFAULT,
            start_timeout: SPAWN_TIMEOUT_DEFAULT,
            shutdown: SHUTDOWN_DEFAULT,
            start: Arc::new(start),
        };
        Self { rules, actor: PhantomData }
    }

    /// Sets how long an actor gets no message before it ends with the reason `Idle`: 2 min by default, 1 s at least.
    /// It ends up to half of that later. Events, such as those of its timers, do not count as messages.
    /// An actor that is at work, owes a reply, or has messages that wait for a guard is not idle.
    #[must_use]
    pub fn idle(mut self, time: Duration) -> Self {
        self.rules.idle = time.min(TIME_MAX);
        self
    }

    /// Sets into how many slots the keys fall, which move between nodes as a whole: 1,024 by default, 1 to 16,384.
    ///
    /// All nodes need the same number, so it changes only when the kind has stopped on all.
    #[must_use]
    pub const fn slots(mut self, count: u16) -> Self {
        self.rules.shape.slots = count;
        self
    }

    /// Limits how many actors of this keyed actor type run on this node. At the limit, a message that would start another
    /// actor fails with `Full`. The default is 1,048,576.
    #[must_use]
    pub const fn max_actors(mut self, count: usize) -> Self {
        self.rules.actors_max = count;
        self
    }

    /// Limits what idle keys have handed on, on this node: 256 MiB by default, with 128 bytes more for each value.
    /// Beyond it, the oldest values are dropped with a warning. No value is dropped before it has waited for the idle
    /// time.
    #[must_use]
    pub const fn max_idle_bytes(mut self, bytes: usize) -> Self {
        self.rules.idle_bytes_max = bytes;
        self
    }

    /// Limits the time that `init` may take: 5 s by default. The time for which `saved` queues behind the loads and saves
    /// of other actors does not count.
    #[must_use]
    pub fn start_timeout(mut self, time: Duration) -> Self {
        self.rules.start_timeout = time.min(TIME_MAX);
        self
    }

    /// Limits the time in which an actor finishes its messages when it moves: 5 s by default. Then its other messages
    /// are dropped with a warning, and it has as long again for `terminate`, until it is killed.
    ///
    /// All actors of a node that shuts down end at once: the time has to do for all that share a database.
    /// Under `shutdown_within`, the first time is half of what the node has left at most.
    #[must_use]
    pub fn shutdown(mut self, time: Duration) -> Self {
        self.rules.shutdown = time.min(TIME_MAX);
        self
    }

    /// The child that runs this node's share of the keys. `kind` is its id, and the name by which callers know the
    /// kind: 1 to 128 bytes without a slash.
    ///
    /// Its start fails if a name or a setting is out of bounds, if this node has the kind already, or if a connected
    /// node has it with other slots or another actor.
    #[must_use]
    pub fn into_child(mut self, kind: impl Into<String>) -> ChildSpec {
        self.rules.kind = kind.into().into();
        let (id, time) = (self.rules.kind.to_string(), self.rules.end_time());
        spec::<Host>(self.rules).id(id).shutdown(Shutdown::After(time))
    }
}

impl Rules {
    /// By when all actors of a slot that closes have ended. One that has just begun to start is drained after that.
    pub(crate) fn end_time(&self) -> Duration {
        self.start_timeout + 2 * self.shutdown + Duration::from_secs(2)
    }

    /// What is wrong with the settings.
    pub(crate) fn fault(&self) -> Option<String> {
        if !(1..=SLOTS_MAX).contains(&self.shape.slots) {
            return Some(format!("`slots` must be 1 to {SLOTS_MAX}, not {}", self.shape.slots));
        }
        let is_short = self.idle < IDLE_MIN;
        is_short.then(|| format!("`idle` must be at least {IDLE_MIN:?}, not {:?}", self.idle))
    }
}

impl<A> Clone for Keyed<A> {
    fn clone(&self) -> Self {
        Self { rules: self.rules.clone(), actor: PhantomData }
    }
}

impl<A> fmt::Debug for Keyed<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Keyed").field(&self.rules.shape).finish()
    }
}
