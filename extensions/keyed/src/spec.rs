//! The declaration of a kind.

use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::hosting::{Encoded, HoldsKey, Hosted, NodeForHosting};
use starlings_runtime::internal::services::{
    ChildSpecForServices, NodeForServices, SHUTDOWN_DEFAULT,
};
use starlings_runtime::{
    AnyPid, BoxFuture, ChildSpec, Node, Remote, SPAWN_TIMEOUT_DEFAULT, Shutdown, SpawnError,
    Spawnable, spec,
};

use crate::checkpoint::StateType;
use crate::host::Host;
use crate::proto::resident::NotStarted;
use crate::proto::{SHARDS_MAX, Shape};

/// The default number of shards of a kind, which gives ten to each of 100 nodes.
const SHARDS_DEFAULT: u16 = 1024;

/// How long an actor gets no message before it ends, by default. Source: Akka's cluster sharding.
const IDLE_DEFAULT: Duration = Duration::from_secs(120);

/// Shortest and longest idle time. 1 s: half of it is what a message may take. A century is for ever.
const IDLE_MIN: Duration = Duration::from_secs(1);
const TIME_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The default limit on the actors of a kind on one node. With small states, they take about 2 GiB.
const ACTORS_DEFAULT: usize = 1 << 20;

/// The default limit on the total size of the values of a kind's idle keys on one node, in bytes.
const IDLE_BYTES_DEFAULT: usize = 256 << 20;

/// How many actors of a kind start at a time on one node by default, and how many stop.
const CONCURRENCY_DEFAULT: usize = 256;

/// Declares keyed actors, also known as virtual actors or cluster sharding: one actor for each key.
///
/// Use keyed actors for many independent entities, such as carts or games. The first message to a key starts its actor,
/// and an [idle](Self::idle) actor is stopped (passivated). Keys are hashed to [shards](Self::shards), which are
/// rebalanced when nodes join or leave.
///
/// Add [`into_child`](Self::into_child) to a supervisor on each node that should run the actors. Any node can then reach
/// them through [`KeyedActors::keyed`](crate::KeyedActors::keyed).
///
/// An actor loses its state when it stops or moves, unless it saves the state or
/// [hands it on](starlings_runtime::Cx::hand_on). During a network partition, each side may run an actor for the same key.
///
/// For actors that you start with arguments, and that run until they are done, declare [residents](Self::residents).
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
    pub(crate) concurrency: usize,
    pub(crate) start_timeout: Duration,
    pub(crate) shutdown: Duration,
    pub(crate) start: Arc<Start>,
    /// Whether the arguments of a new resident can be decoded.
    pub(crate) check_args: fn(&Node, &Encoded) -> Result<(), String>,
    pub(crate) checkpoint: Option<StateType>,
    /// Set if the program has chosen whether running residents are rebalanced.
    pub(crate) rebalances_running: Option<bool>,
    pub(crate) task: fn(&Node, &str, HoldsKey) -> Option<BoxFuture<'static, ()>>,
}

/// Starts the instance of a key. It gets arguments if the key is a resident.
type Start = dyn Fn(&Node, &str, Option<&Encoded>, Hosted) -> Option<AnyPid> + Send + Sync;

impl<A: Remote> Keyed<A> {
    /// Declares keyed actors of type `A`. `args` turns a key into the arguments for that actor's `init`, and must not
    /// block.
    ///
    /// `args` can also pass local resources, such as a database pool. If they cannot be serialized, declare the actor
    /// with `#[actor(name = "..", spawnable = false)]`.
    #[must_use]
    pub fn by(args: impl Fn(String) -> A::Args + Send + Sync + 'static) -> Self {
        Self::new(Arc::new(move |node, key, _, hosted| {
            node.start_hosted::<A>(|| args(key.to_owned()), hosted)
        }))
    }

    fn new(start: Arc<Start>) -> Self {
        let rules = Rules {
            kind: Arc::default(),
            shape: Shape { slots: SHARDS_DEFAULT, actor: A::NAME.to_owned(), has_residents: false },
            idle: IDLE_DEFAULT,
            actors_max: ACTORS_DEFAULT,
            idle_bytes_max: IDLE_BYTES_DEFAULT,
            concurrency: CONCURRENCY_DEFAULT,
            start_timeout: SPAWN_TIMEOUT_DEFAULT,
            shutdown: SHUTDOWN_DEFAULT,
            start,
            check_args: |_, _| Ok(()),
            checkpoint: None,
            rebalances_running: None,
            task: A::host_task,
        };
        Self { rules, actor: PhantomData }
    }

    /// Sets how long an actor may go without a message before it is passivated: 2 min by default, and at least 1 s.
    ///
    /// The actor then exits with the reason `Idle`, up to half of that time late. An actor is not idle while it runs a
    /// handler or a task, has a one-shot timer, owes a reply, or has messages that wait for a guard. Periodic timers do not
    /// keep it alive.
    #[must_use]
    pub fn idle(mut self, time: Duration) -> Self {
        self.rules.idle = time.min(TIME_MAX);
        self
    }

    /// Sets the number of shards that keys are hashed to: 1 to 16,384, and 1,024 by default.
    ///
    /// A shard moves between nodes as a whole. All nodes must use the same number, so to change it, first stop the kind
    /// on every node.
    ///
    /// Rebalancing begins once no node has joined or left for 10 s, or at once with `node.spread(kind)`. A moved actor
    /// never starts before its previous instance has exited, unless the old node is lost or stays blocked. A busy actor
    /// delays the other keys of its shard by at most 250 ms. A node logs a warning if nearly all its actors of the kind
    /// are in one shard.
    #[must_use]
    pub const fn shards(mut self, count: u16) -> Self {
        self.rules.shape.slots = count;
        self
    }

    /// Limits how many actors of this keyed actor type run on this node. At the limit, a call that would start another
    /// actor fails with `Full`, and a cast through a `Ref` waits up to 30 s for room before it becomes a dead letter. A key
    /// that has inherited casts from its previous instance is started even above the limit. The default is 1,048,576.
    #[must_use]
    pub const fn max_actors(mut self, count: usize) -> Self {
        self.rules.actors_max = count;
        self
    }

    /// Limits the total size of the handoff values (`hand_on`) that passivated actors leave on this node.
    ///
    /// The default is 256 MiB, and each value counts as its size plus 128 bytes. Above the limit, the oldest values are
    /// dropped with a warning, but only after they have been kept for the `idle` time.
    #[must_use]
    pub const fn max_idle_bytes(mut self, bytes: usize) -> Self {
        self.rules.idle_bytes_max = bytes;
        self
    }

    /// Limits how many actors of this keyed actor type start at a time on this node, and how many stop at a time when the
    /// node leaves. The default is 256.
    ///
    /// The limit keeps a burst of new keys from overloading what `init` uses, such as a database. Messages wait in the
    /// mailboxes of the queued actors. An `init` that calls another keyed actor no longer counts. If no `init` finishes for
    /// a second, the limit is raised until one does, so that actors which depend on each other cannot deadlock.
    #[doc(alias = "thundering herd")]
    #[must_use]
    pub const fn concurrency(mut self, count: usize) -> Self {
        self.rules.concurrency = count;
        self
    }

    /// Limits the time that `init` may take: 5 s by default. The time for which the actor is queued, or for which `saved`
    /// queues behind the loads and saves of other actors, does not count.
    #[must_use]
    pub fn start_timeout(mut self, time: Duration) -> Self {
        self.rules.start_timeout = time.min(TIME_MAX);
        self
    }

    /// Limits how long an actor keeps handling its queued messages when it moves or is passivated. The default is 5 s.
    ///
    /// After that time, the actor stops after its current message, and the remaining messages go to its next instance. The
    /// actor is killed if its `terminate` runs for longer than `time`. This is checked once per `time`, so the kill can come
    /// that much later.
    ///
    /// A move never interrupts a handler. A handler is killed only when the `Keyed` child or its resident is stopped, after
    /// twice `time`. If the node shuts down with `shutdown_within`, the handler may run until `time` before that deadline,
    /// unless a drain kills it earlier because it holds up other actors: see `Node::shutdown_within`.
    /// An actor that waits for its state to be saved after `terminate` is treated as if it were running a handler.
    #[must_use]
    pub fn shutdown(mut self, time: Duration) -> Self {
        self.rules.shutdown = time.min(TIME_MAX);
        self
    }

    /// Returns the child spec that hosts this node's share of the keys.
    ///
    /// `kind` is both the child's id and the name by which callers address these actors. It must have 1 to 128 bytes,
    /// and no slash.
    ///
    /// The child fails to start if the name or a setting is out of range, if this node already hosts the kind, or if a
    /// connected node has declared it with another number of shards or another actor type.
    ///
    /// The actors' saved states are stored under `kind`, so they start without them if you change the name.
    ///
    /// After a failed start, a key's next start is delayed by 1 s. So is the start that follows an instance which ran
    /// for less than a second, if that instance took no message or its key is kept.
    ///
    /// If a partition has left two actors for a key, the one on the side with more nodes keeps running, and a frozen node
    /// loses. Otherwise the node that has held the shard longer wins.
    /// The other stops after its current message and hands off the casts in its mailbox, except that casts which were
    /// already queued when its node lost a connection become dead letters. [Residents](Self::residents) have their own rule.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("examples/keyed/into_child.md"))]
    #[must_use]
    pub fn into_child(mut self, kind: impl Into<String>) -> ChildSpec {
        self.rules.kind = kind.into().into();
        let id = self.rules.kind.to_string();
        // The host limits the time of each actor, and its own grows with their number.
        spec::<Host>(self.rules).id(id).shutdown(Shutdown::Infinity).running::<A>()
    }
}

impl<A: Spawnable> Keyed<A> {
    /// Declares *residents*: keyed actors that are started with arguments, and that the cluster keeps running until they are
    /// done. Use them for a match, an import or a subscription that must outlast the node which started it.
    ///
    /// Any node can [start](crate::Kind::start), [stop](crate::Kind::stop) and [list](crate::Kind::list) residents. A message
    /// never starts one: a call to an unknown id fails with `Start`, whose exit reason has the kind `NoResident`, and a cast
    /// becomes a dead letter. [`RefError::is_no_resident`](starlings_runtime::RefError::is_no_resident) recognizes that error.
    /// Such a call is not reported as a problem, and neither is a broadcast that meets a finished resident.
    ///
    /// A resident ends when it exits with the reason `Normal`, or is stopped. After any other exit, or the loss of its node,
    /// it starts again with the same arguments, and with its last [checkpoint](Self::checkpoints). It is never passivated for
    /// being idle.
    ///
    /// After a crash, a resident restarts at most once a second. From its third crash or failed start in a row, its node
    /// reports `ResidentKeepsFailing`; running for 30 s, or moving to another node, ends the series. If three instances in a
    /// row fail before they have completed a message, the resident also backs off: it waits for 2 s, and twice as long
    /// after each further failure, up to 30 s. Calls fail with `Start` meanwhile. A resident whose arguments no longer decode
    /// after an upgrade backs off in the same way, until you stop it or deploy a build that can read them.
    ///
    /// Residents run at least once. Each side of a partition runs all of them, and one that finishes just before its node
    /// fails may run again. They are recorded only in the memory of the nodes that host the kind, so they are forgotten when
    /// all those nodes stop.
    ///
    /// When a partition heals, an instance that has changed beats one that has not, and otherwise that of the side with more hosts
    /// wins. A change is a new checkpoint; without checkpoints, the host must guess, and may be wrong. The winner receives the other's
    /// state as a [`HandedOn`](starlings_runtime::HandedOn) event. Such a state may repeat history that the instance already has.
    /// An instance that began with nothing when its node was lost, and has recorded no checkpoint, instead restarts from the
    /// state that this node brings back.
    ///
    /// A host counts as being on the smaller side, for up to an hour, if one fault has cost it more hosts than remain.
    /// Losses that are more than 10 s apart count as separate faults, and the earlier ones only break a tie. So if five or
    /// more hosts split in several steps, either side may win.
    ///
    /// All hosts must declare the kind in the same way, so choose a name that no other keyed actors have had in this cluster.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("examples/residents.md"))]
    #[doc(alias("workers", "Horde", "swarm", "DynamicSupervisor", "distributed supervisor"))]
    #[must_use]
    pub fn residents() -> Self {
        let mut keyed = Self::new(Arc::new(|node, _, args, hosted| {
            let args = args.ok_or_else(|| NotStarted::NoResident.into());
            match args
                .and_then(|args| decode::<A::Args>(node, args).map_err(SpawnError::BadArguments))
            {
                Ok(args) => node.start_hosted::<A>(|| args, hosted),
                Err(error) => {
                    (hosted.on_start)(Err(error));
                    None
                }
            }
        }));
        keyed.rules.shape.has_residents = true;
        keyed.rules.check_args = |node, args| decode::<A::Args>(node, args).map(drop);
        keyed
    }

    /// Lets the [residents](Self::residents) record [checkpoints](crate::Checkpoints::checkpoint) of the type `T`, with which
    /// they keep their state through crashes, moves and the loss of a node.
    ///
    /// `T` is a stored value, so it can evolve as the type of a table's rows does; `Schemas::checkpoints` adds it to the
    /// schema lock. If a checkpoint cannot be decoded as a `T`, its resident does not start, and is reported as
    /// `ResidentKeepsFailing`, until you stop it or deploy a build that can read it. A checkpoint that makes `init` fail
    /// has the same effect.
    ///
    /// Hosts do not compare this declaration, so you can add it in a rolling upgrade. A `T` that the earlier build has handed
    /// on becomes the resident's first checkpoint.
    ///
    /// This lets rebalancing move the running residents that have no children, because a move would end those. Choose
    /// [`rebalance_running`](Self::rebalance_running) to move all of them, or [`pin_running`](Self::pin_running) to move none.
    /// Rebalancing then also waits for 60 s after a host has left, so that a deployment moves few residents twice.
    #[must_use]
    pub fn checkpoints<T: Serialize + DeserializeOwned + 'static>(mut self) -> Self {
        self.rules.checkpoint = Some(StateType::of::<T>());
        self
    }

    /// Lets rebalancing move running [residents](Self::residents), as it always moves other keyed actors. A move ends a
    /// resident's children. So without this option, [checkpoints](Self::checkpoints) let only those move that have none.
    ///
    /// Otherwise only shards without residents are rebalanced, so a resident moves only when its node leaves. A new node then
    /// gets little work, and a rolling restart can leave a node empty, which is reported as `ResidentsLopsided`. Use this
    /// option if residents hand on their state, or have none. Each node applies its own setting to the shards that it has.
    #[must_use]
    pub const fn rebalance_running(mut self) -> Self {
        self.rules.rebalances_running = Some(true);
        self
    }

    /// Keeps [rebalancing](Self::rebalance_running) from moving running residents, even if they have checkpoints. Use this if
    /// a restart is costly. The problem `ResidentsLopsided` is then not reported.
    #[must_use]
    pub const fn pin_running(mut self) -> Self {
        self.rules.rebalances_running = Some(false);
        self
    }
}

pub(crate) fn decode<T: DeserializeOwned>(node: &Node, value: &Encoded) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(|| node.read_kept(&value.bytes, value.form)))
        .unwrap_or_else(|_| Err("the type's `Deserialize` panicked".to_owned()))
}

impl Rules {
    /// Residents with checkpoints lose nothing in a move, so they are rebalanced by default.
    pub(crate) fn rebalances_running(&self) -> bool {
        let has_checkpoints = self.checkpoint.is_some();
        self.rebalances_running.unwrap_or(has_checkpoints)
    }

    /// Whether a resident keeps its shard from being rebalanced only while it has children.
    pub(crate) const fn pins_parents(&self) -> bool {
        self.rebalances_running.is_none() && self.checkpoint.is_some()
    }

    /// What is wrong with the settings.
    pub(crate) fn fault(&self) -> Option<String> {
        if !(1..=SHARDS_MAX).contains(&self.shape.slots) {
            return Some(format!("`shards` must be 1 to {SHARDS_MAX}, not {}", self.shape.slots));
        }
        if self.checkpoint.is_some() && !self.shape.has_residents {
            return Some("`checkpoints` applies only to `Keyed::residents`".to_owned());
        }
        if self.concurrency == 0 {
            return Some("`concurrency` must be at least 1".to_owned());
        }
        let is_short = self.idle < IDLE_MIN;
        is_short.then(|| format!("`idle` must be at least {IDLE_MIN:?}, not {:?}", self.idle))
    }
}

/// Declares keyed actors whose `init` takes no arguments, or durable actors without an `init`.
impl<A: Remote<Args = ()>> Default for Keyed<A> {
    fn default() -> Self {
        Self::by(drop)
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
