//! The index of the public API: one module for each subject, with its introduction and its re-exports.

#[cfg(doc)]
use crate::{actors::Ref, *};

/// Actors, their pids, and the messages that they exchange.
///
/// Write an actor with [`#[actor]`](macro@crate::actor), and start it with [`Node::spawn`]. Its [`Pid`] sends one-way
/// casts and [`Call`]s that wait for a reply. Inside a handler, [`Cx`] links, monitors, spawns and stops.
///
/// Mailboxes are bounded: a full one applies backpressure, as [`Overflow`] describes. A call that gets no reply fails
/// with a [`CallError`], which says whether it is safe to retry.
///
/// `Counter` is the actor from the first example of the crate `starlings`.
///
/// ```
/// use starlings::prelude::*;
///
/// # struct Counter(i64);
/// # #[actor(name = "shop.counter")]
/// # impl Counter {
/// #     fn init(start: i64) -> Self {
/// #         Self(start)
/// #     }
/// #     #[call]
/// #     fn add(&mut self, amount: i64) -> i64 {
/// #         self.0 += amount;
/// #         self.0
/// #     }
/// # }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// let counter = node.spawn::<Counter>(40).await?;
/// assert_eq!(counter.add(2).await?, 42);
///
/// let monitor = node.monitor(&counter);
/// node.stop(&counter, ExitReason::Normal);
/// assert_eq!(monitor.await.reason, ExitReason::Normal);
/// assert_eq!(counter.add(1).await, Err(CallError::NoProc));
/// # Ok(()) }
/// ```
#[doc(alias("mailbox", "backpressure", "link", "monitor"))]
pub mod actors {
    pub use starlings_runtime::{
        Actor, Addressable, AnyPid, CALL_TIMEOUT_DEFAULT, CALL_TIMEOUT_MAX, CAPACITY_DEFAULT, Call,
        CallError, CastError, Casts, Cx, DeadLetter, DeadLetterReason, Down, Event, Exit,
        ExitReason, Forwardable, HAND_ON_BYTES_MAX, HandOnError, HandedOn, Implements, Info,
        IntoRef, ItemStream, Items, Monitor, MonitorRef, Overflow, PendingCall, PendingRefCall,
        Pid, PidExtras, PidParseError, PidText, PidTextError, REASON_BYTES_MAX,
        REF_TIMEOUT_DEFAULT, REMOTE_BYTES_MAX, Recipient, Ref, RefCall, RefError, Referable,
        Referent, RegisterError, Remote, Reply, Result, SendItemError, Spawnable, StreamError,
        TRACE_TARGET, Trace, TraceContext, TraceContextError, WaitingCast,
    };
}

/// The building blocks of the code that `#[actor]` and `#[remote]` generate.
///
/// Most programs never need this module. Use it to implement [`Remote`] by hand, so that other nodes can reach an
/// actor that the macro cannot express. An actor that stays on its own node needs only the
/// trait [`Actor`], whose documentation has an example.
#[doc(alias("without macro"))]
pub mod by_hand {
    pub use starlings_runtime::{
        CallRef, DecodeReply, Envelope, FunctionArgs, InitOutcome, LaneKey, Method, MethodKey,
        Origin, Outcome, ReplyTo, Requeue, Wire, WireError, append, decode, decode_reply,
        function_key, method_key, shape,
    };
}

/// Timers and background tasks of an actor.
///
/// [`Cx::send_after`] and [`Cx::send_every`] send the actor an event later, and [`Cx::timeout`] returns a [`Timeout`]
/// that cancels its event when dropped. [`Cx::task`] runs a future while the actor handles other messages, and delivers
/// the result as a [`TaskDone`]. Timers and tasks are cancelled when their actor exits.
///
/// ```
/// use std::time::Duration;
///
/// use starlings::prelude::*;
///
/// #[derive(Debug)]
/// struct Expired;
///
/// struct Session;
///
/// #[actor]
/// impl Session {
///     fn init(cx: &mut Cx<Self>) -> Self {
///         cx.send_after(Duration::from_millis(10), Expired);
///         Self
///     }
///
///     #[info]
///     fn expired(&mut self, _: Expired, cx: &mut Cx<Self>) {
///         cx.stop(ExitReason::Normal);
///     }
/// }
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// let session = node.spawn::<Session>(()).await?;
/// node.monitor(&session).await;
/// # Ok(()) }
/// ```
#[doc(alias("schedule", "interval"))]
pub mod timers {
    pub use starlings_runtime::{DelayedCast, INTERVAL_MIN, TaskDone, TaskRef, Timeout, TimerRef};
}

/// Spawning actors and calling functions (RPC), on this node or another.
///
/// [`Node::spawn`] returns a [`Spawn`], whose options name, link or monitor the new actor. [`Node::on`] selects another
/// node, where you can spawn an actor or run a [`#[remote]`](macro@crate::remote) function. Nodes exchange no code, so
/// that node must have registered the type or function on its [`NodeBuilder`].
///
/// ```
/// use starlings::prelude::*;
///
/// #[remote(name = "shop.total")]
/// fn total(prices: Vec<u32>) -> u32 {
///     prices.iter().sum()
/// }
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let builder = |name| Node::builder(name).listen("127.0.0.1:0").cookie("an example secret");
/// let a = builder("a@localhost").start().await?;
/// let b = builder("b@localhost").function(total).start().await?;
/// a.connect(b.name(), b.address().as_deref()).await?;
///
/// assert_eq!(a.on(b.name()).run(total, vec![40, 2]).await?, 42);
/// # Ok(()) }
/// ```
#[doc(alias("rpc", "remote spawn"))]
pub mod spawning {
    pub use starlings_runtime::{
        MonitoredSpawn, MultiRun, On, RemoteFunction, Run, RunError, Running,
        SPAWN_TIMEOUT_DEFAULT, Spawn, SpawnError, Spawning,
    };
}

/// Supervisors, which restart actors that fail.
///
/// Describe each child with [`spec`], or with [`spec_on`] if it may run on another node. Add the resulting
/// [`ChildSpec`]s to a [`Supervisor`], whose strategy decides which children restart together.
/// [`ChildSpec::cluster_name`] makes a child a cluster singleton, which fails over to another node.
///
/// `Counter` is the actor from the first example of the crate `starlings`.
///
/// ```
/// use starlings::prelude::*;
///
/// # struct Counter(i64);
/// # #[actor(name = "shop.counter")]
/// # impl Counter {
/// #     fn init(start: i64) -> Self {
/// #         Self(start)
/// #     }
/// #     #[call]
/// #     fn add(&mut self, amount: i64) -> i64 {
/// #         self.0 += amount;
/// #         self.0
/// #     }
/// # }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// let child = spec::<Counter>(40).name("counter");
/// Supervisor::one_for_one().child(child).start(&node).await?;
///
/// let counter = node.named::<Counter>("counter").ok_or("not running")?;
/// assert_eq!(counter.add(2).await?, 42);
/// # Ok(()) }
/// ```
#[doc(alias("restart", "otp"))]
pub mod supervision {
    pub use starlings_runtime::{
        AutoShutdown, Backoff, Candidate, ChildCounts, ChildError, ChildInfo, ChildSpec,
        ChildState, Choice, Intensity, Placement, Restart, SentSpec, Shutdown, SpecError,
        StartChildError, Strategy, Supervisor, SupervisorMethods, SupervisorSpec, spec, spec_on,
        spec_once,
    };
}

/// Starting nodes, and connecting them into a cluster.
///
/// [`NodeBuilder`] configures a [`Node`]. Nodes that share a secret cookie can connect, and form a full mesh by
/// default; larger clusters use gossip ([`MembershipConfig`]). [`NodeExt`] adds methods to a running node, and
/// [`NodeEvent`] reports peers that connect and disconnect.
///
/// ```
/// use starlings::prelude::*;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let builder = |name| Node::builder(name).listen("127.0.0.1:0").cookie("an example secret");
/// let a = builder("a@localhost").start().await?;
/// let b = builder("b@localhost").start().await?;
/// a.connect(b.name(), b.address().as_deref()).await?;
///
/// assert_eq!(a.nodes(), [b.name().clone()]);
/// a.shutdown().await;
/// b.shutdown().await;
/// # Ok(()) }
/// ```
#[doc(alias("cluster", "membership"))]
pub mod nodes {
    #[doc(hidden)]
    pub use crate::builder::{is_hidden, listens_as_member, share_a_cookie};
    #[cfg(feature = "reports")]
    #[doc(hidden)]
    pub use crate::{
        system::check_tables_ready, system::has_peer_data, working::latch::check_peers,
    };
    pub use starlings_runtime::{
        ConnectError, DownReason, DuplicateType, Hold, Incarnation, NodeEvent, NodeId, NodeIdError,
        NodeInstance, NotProvided, PeerLimits,
    };
    /// How quickly gossip probes members, suspects them and spreads news: the field `timings` of [`MembershipConfig`].
    #[cfg(feature = "net")]
    pub use starlings_transport::proto::membership::Config as GossipTimings;
    /// Which optional refinements of the gossip protocol are enabled: the field `parts` of [`GossipTimings`].
    #[cfg(feature = "net")]
    pub use starlings_transport::proto::membership::Parts as GossipParts;
    #[cfg(feature = "net")]
    pub use starlings_transport::{
        AutoConnect, Compress, Cookie, MembershipConfig, MembershipError, StartError,
    };

    pub use crate::builder::{NodeBuilder, StartNode, StartNodeError};
    #[cfg(feature = "net")]
    pub use crate::net::HeartbeatError;
    #[cfg(feature = "net")]
    pub use crate::net::connect::ConnectTo;
    #[cfg(feature = "net")]
    #[doc(hidden)]
    pub use crate::net::options::NodeSimulation;
    pub use crate::node_ext::NodeExt;
    pub use crate::working::{CheckWorking, NotWorking, NotWorkingKind};
    #[cfg(feature = "net")]
    #[doc(hidden)]
    pub use starlings_replication::forget as forget_on;
    #[cfg(feature = "net")]
    pub use {crate::net::forgetting::ForgetNode, starlings_replication::ForgetError};
}

/// Finding the other nodes of a cluster through DNS, Kubernetes, a list of hosts or multicast.
///
/// Use discovery when addresses are not known in advance. [`NodeBuilder::discover`] selects a built-in strategy by a
/// URL such as `dns:shop:4040`. To use another source, implement
/// [`DiscoveryStrategy`](discovery::DiscoveryStrategy), and pass it to [`NodeBuilder::discover_by`].
///
/// ```
/// use starlings::prelude::*;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let builder = |name| Node::builder(name).listen("127.0.0.1:0").cookie("an example secret");
/// let seed = builder("seed@localhost").start().await?;
/// let address = seed.address().ok_or("not listening")?;
///
/// let node = builder("shop@localhost").discover(format!("hosts:{address}")).start().await?;
/// node.ready().await;
/// assert_eq!(node.nodes(), [seed.name().clone()]);
/// # Ok(()) }
/// ```
#[cfg(feature = "net")]
#[doc(alias("service discovery", "libcluster"))]
pub mod discovery {
    #[cfg(feature = "dns")]
    pub use starlings_discovery::DnsQuery;
    pub use starlings_discovery::proto::places::DiscoveredNode;
    pub use starlings_discovery::{
        DiscoveryError, DiscoveryStrategy, Dns, Hosts, LocalNode, Machine, Multicast, NAMES_PORT,
        NamedNode, StrategyStatus, UrlError, names_at,
    };
    #[cfg(feature = "kubernetes")]
    pub use starlings_discovery::{Kubernetes, Rancher};
    pub use starlings_runtime::BoxFuture;

    #[doc(hidden)]
    pub use crate::net::connect::{keep_connected, node_at};
    #[doc(hidden)]
    #[expect(deprecated, reason = "programs import them from here")]
    pub use crate::renamed::{Here, LookError, Looking, Named, Place, Strategy};
}

/// The cluster's registry, in which a name identifies one actor on any node.
///
/// [`Names`] registers and looks up names. [`Names::get`] returns a [`Ref`], which sends each message to the
/// current owner of a name, so it keeps working when the actor restarts or moves. For an actor type that has no `name`
/// or is written by hand, use a [`Via`] instead.
///
/// The registry stays available in a network partition, so each side can have an owner (split brain). When the sides
/// meet, one owner loses the name; see [`OnConflict`]. [`ChildSpec::strong_name`] prevents two owners.
///
/// `Counter` is the actor from the first example of the crate `starlings`.
///
/// ```
/// use starlings::prelude::*;
///
/// # struct Counter(i64);
/// # #[actor(name = "shop.counter")]
/// # impl Counter {
/// #     fn init(start: i64) -> Self {
/// #         Self(start)
/// #     }
/// #     #[call]
/// #     fn add(&mut self, amount: i64) -> i64 {
/// #         self.0 += amount;
/// #         self.0
/// #     }
/// # }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// node.spawn::<Counter>(40).cluster_name("visits").await?;
///
/// let visits = node.names().get::<Counter>("visits");
/// assert_eq!(visits.add(2).await?, 42);
/// # Ok(()) }
/// ```
#[cfg(feature = "registry")]
#[doc(alias("registry", "global"))]
pub mod names {
    pub use starlings_registry::{
        Claim, DEFAULT_SCOPE, FACTS_BYTES_MAX, FACTS_MAX, KEY_BYTES_MAX, Key, KeyError,
        METADATA_BYTES_MAX, Metadata, NameConflict, NameError, Names, NamesError, OnConflict,
        RESOLVE_MAX, Registry, Standbys, TooManyFacts, Via,
    };

    #[doc(hidden)]
    #[expect(deprecated, reason = "programs import them from here")]
    pub use crate::renamed::{Claiming, Full};
}

/// Keyed actors, also known as virtual actors or cluster sharding: one actor for each key.
///
/// The first message to a key starts its actor on one of the nodes, and an idle actor is stopped (passivated). Declare
/// the actors with [`Keyed`] on each node that should run them, and reach them from any node through
/// [`KeyedActors::keyed`]. [`Kind::get`] returns a [`Ref`] to the actor of one key, which
/// stays valid when that actor is passivated, restarts or moves.
///
/// `Counter` is the actor from the first example of the crate `starlings`.
///
/// ```
/// use starlings::prelude::*;
///
/// # struct Counter(i64);
/// # #[actor(name = "shop.counter")]
/// # impl Counter {
/// #     fn init(start: i64) -> Self {
/// #         Self(start)
/// #     }
/// #     #[call]
/// #     fn add(&mut self, amount: i64) -> i64 {
/// #         self.0 += amount;
/// #         self.0
/// #     }
/// # }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// let counters = Keyed::<Counter>::by(|_page| 0).into_child("visits");
/// Supervisor::one_for_one().child(counters).start(&node).await?;
///
/// let visits = node.keyed::<Counter>("visits");
/// assert_eq!(visits.get("home").add(2).await?, 2);
/// assert_eq!(visits.get("about").add(1).await?, 1);
/// # Ok(()) }
/// ```
#[cfg(feature = "keyed")]
#[doc(alias("sharding", "virtual actor"))]
pub mod keyed {
    pub use starlings_keyed::{
        Evacuate, HostStats, Keyed, KeyedActors, KeyedError, Kind, KindInfo, Move, MoveCause,
        RebalanceStatus, ViaKey,
    };

    #[doc(hidden)]
    pub use crate::renamed::Evening;
}

/// Process groups: named sets of actors on any nodes, for worker pools, pub/sub and presence.
///
/// [`Groups`] lists the members of a group, broadcasts to them, or [`Pick`]s one for load balancing. An actor leaves
/// its groups when it exits. Membership is eventually consistent, and lookups never wait for the network.
///
/// `Counter` is the actor from the first example of the crate `starlings`.
///
/// ```
/// use starlings::prelude::*;
///
/// # struct Counter(i64);
/// # #[actor(name = "shop.counter")]
/// # impl Counter {
/// #     fn init(start: i64) -> Self {
/// #         Self(start)
/// #     }
/// #     #[call]
/// #     fn add(&mut self, amount: i64) -> i64 {
/// #         self.0 += amount;
/// #         self.0
/// #     }
/// # }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// node.spawn::<Counter>(0).group("counters").await?;
/// node.spawn::<Counter>(0).group("counters").await?;
///
/// let replies = node.groups().call_all("counters", |counter: &Pid<Counter>| counter.add(1)).await;
/// assert_eq!(replies.len(), 2);
/// # Ok(()) }
/// ```
#[cfg(feature = "registry")]
#[doc(alias("pubsub", "pg"))]
pub mod groups {
    pub use starlings_registry::{
        Change, GroupError, GroupEvent, GroupLagged, Groups, GroupsError, Members, MonitorId, Pick,
        TooManyFacts, TooManyMonitors,
    };

    #[doc(hidden)]
    #[expect(deprecated, reason = "programs import them from here")]
    pub use crate::renamed::Full;
}

/// Replicated caches, which are eventually consistent and stay available in a partition.
///
/// Each node that opens a [`Cache`] reads and writes its own replica, and changes reach the others in the background.
/// Of two concurrent writes to a key, the last writer wins; counters, [`CacheSet`] and [`CacheMap`] merge instead.
/// Entries can have a time to live. If a conflicting write must be refused, use [`tables`].
///
/// ```
/// use starlings::prelude::*;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// let prices = node.open_cache("prices").await?;
/// prices.put("tea", &7_u32)?;
/// assert_eq!(prices.get("tea")?, Some(7_u32));
/// # Ok(()) }
/// ```
#[cfg(feature = "cache")]
#[doc(alias("crdt", "ttl"))]
pub mod caches {
    pub use starlings_cache::{
        CACHE_NAME_BYTES_MAX, Cache, CacheChange, CacheChanged, CacheEntry, CacheError,
        CacheLagged, CacheMap, CacheOpening, CacheSet, CacheStats, Changes, Confirm,
        KEY_BYTES_MAX as CACHE_KEY_BYTES_MAX, KEYS_MAX as CACHE_KEYS_MAX, LoadError, OpenCaches,
        PutError, Snapshot, VALUE_BYTES_MAX as CACHE_VALUE_BYTES_MAX, WATCHES_MAX, WatchId,
    };
}

/// Strongly consistent data: transactional tables, distributed locks and persistent actor state.
///
/// A [`Table`](tables::Table) is a sorted map with serializable transactions. A [`Lock`](tables::Lock) has one holder,
/// and a fencing token. [`SaveState`](tables::SaveState) keeps an actor's state across crashes and moves.
///
/// By default, a node has its own tables, in memory. With [`NodeBuilder::tables`], nodes replicate them through Raft,
/// and a write needs a quorum of the voters. The feature `durable` stores them on disk.
///
/// ```
/// use starlings::prelude::*;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// let stock: Table<String, u32> = node.open_table("stock").await?;
/// stock.put("tea", &7).await?;
///
/// let sale = node.transaction(|tx| {
///     let left = tx.get(&stock, "tea")?.unwrap_or(0);
///     tx.put(&stock, "tea", &left.checked_sub(1).ok_or(Abort("sold out"))?)
/// });
/// sale.await?;
/// assert_eq!(stock.get("tea")?, Some(6));
/// # Ok(()) }
/// ```
///
/// # Coming from Mnesia or ETS
///
/// A table belongs to its node, not to an actor. Each write is a transaction, so there are no dirty writes.
///
/// | Mnesia | ETS | Starlings |
/// |---|---|---|
/// | `create_schema`, `ram_copies` | | `.tables([..])` on the builder; not needed on one node |
/// | `disc_copies` | `tab2file`, DETS | `stored_in(file)` |
/// | `create_table`, `wait_for_tables` | `new` | `node.open_table(name)` |
/// | `dirty_read`, `dirty_write`, `dirty_delete` | `lookup`, `insert`, `delete` | `table.get`, `put`, `remove` |
/// | `transaction`, `abort` | | `node.transaction(closure)`, `Abort` |
/// | `read`, `write`, `delete` | | `tx.get`, `tx.put`, `tx.remove` |
/// | `dirty_update_counter` | `update_counter`, `insert_new`, `take` | `add`, `put_if_absent`, `take` |
/// | `first`, `next`, `select`, `foldl` | the same functions | `table.range(..)`; `tx.range`, `tx.first` |
/// | `activate_checkpoint` | `safe_fixtable`, which does not hide concurrent writes | `table.snapshot()` |
/// | `add_table_index`, `index_read` | | `table.index(..)` and `build`; `index.get`, `tx.find` |
/// | `subscribe` | | `table.watch(range, &pid)` |
/// | `table_info` | `info` | `table.snapshot()?.stats()` |
/// | `add_table_copy` | | start another node with the same list of voters |
/// | `force_load_table` | | `node.tables().reform()` |
/// | `lock({global, ..})`, `:global.trans` | | `node.lock(keys)` |
#[cfg(feature = "tables")]
#[doc(alias("raft", "consensus", "mnesia", "persistence"))]
pub mod tables {
    #[doc(inline)]
    pub use starlings_tables::durable;
    pub use starlings_tables::{
        Abort, ActorTx, HaltReason, Index, KEY_BYTES_MAX, Lock, Locking, Member, NoQuorumCause,
        PendingWrite, ReformError, SaveState, SavedRows, SavedStates, TRANSACTION_BYTES_MAX, Table,
        TableChanged, TableError, TableKey, TableLagged, TableRows, TableSnapshot, TableStats,
        TableWatch, Tables, TablesConfig, TextKey, ToKey, Token, Tx, VALUE_BYTES_MAX, Versioned,
        Voters, VotersError, WRITES_MAX,
    };
    pub use starlings_tables::{BackupSummary, verify_backup};
    pub use starlings_tables::{TableChange, TableChanges, TableChangesError};

    #[cfg(feature = "keyed")]
    pub use crate::kind_ext::KindExt;
    #[doc(hidden)]
    pub use crate::renamed::{Cause, Halt, Unsettled};
}

/// Inspecting a running node, this one or another.
///
/// [`Node::actor_info`] and [`Node::counters`] describe the local node. [`NodeExt::report`] queries any node for tables
/// of its actors, supervision trees, connections and recent failures. The shell and the crate `starlings-observer`
/// are built on these reports.
///
/// # Reports
///
/// A report names its own columns. A query for a report that the node lacks, because of its features or because it has not
/// used that service, fails with `NoReport`. While the program blocks all its threads, a node still serves reports of up to
/// 64 KiB, but its supervisors and the hosts of keyed actors do not answer.
///
/// | Report | One row per |
/// |---|---|
/// | `node` | node, with its counters and the resources of its process |
/// | `actors`, `keys`, `types` | actor; keyed actor or singleton; actor type |
/// | `actor` | name or link of the actor whose pid, in its `Debug` form, is the filter; the first row describes the actor |
/// | `waits` | call that a handler awaits, for the oldest eight of each actor |
/// | `timings` | method's handler or calls, and `save`; `le_0.1` counts the operations that took at most 0.1 s |
/// | `problems` | kind and subject of a lost message, failed call or error |
/// | `tree`, `full_tree` | supervisor or child; a supervisor has 500 ms to answer, or 3 s in `full_tree` |
/// | `outline` | row of `tree`, but more than 8 siblings of one type share the row of the worst of them |
/// | `events`, `totals` | recent event, newest first; kind of event since the node started |
/// | `sessions`, `lanes` | peer; kind of connection, summed over all sessions since the node started |
/// | `names`, `groups`, `caches`, `services` | cluster or local name; process group; open cache; internal service |
/// | `keyed` | keyed actor type that the node hosts |
/// | `voters`, `raft` | replica or listed voter of the tables; node that uses tables |
/// | `tables`, `locks` | table, including the internal `starlings.*`; locked key or strong name, at most 10,000 of a database |
/// | `store`, `store_gauges` | database; measurement of it, such as `dead_job_rows` and `oldest_transaction_age` |
/// | `durable_messages` | first stored message from a sender to a receiver, among the first 1,000 matches unless the limit is higher; `waiting` includes the later ones |
/// | `topics`, `presence` | topic with subscribers; topic with presence entries or readers |
/// | `queues`, `dead_jobs` | job queue; one of its latest 1,000 dead jobs; both fail if the job store cannot be read |
/// | `jobs` | job, the latest due time first; the filter may have the words `queue=`, `state=`, `function=`, `after=CURSOR` and `show=arguments` |
/// | `dispatchers`, `workers` | queue or pool that this node dispatches; one of its workers |
///
/// # Columns
///
/// - `lag`: for a node, how long a new task waits for a thread; for a voter, the log entries that it lacks; for a queue,
///   how long the oldest due job has waited.
/// - `rate`: messages per second since the previous query. It is empty on the first, and after 5 minutes without one.
/// - `busy`: how long the actor has worked without taking a new message. For a very frequent method, it counts from the
///   first query that saw it. An actor that constantly handles events can also look busy.
/// - `key`, `method`: the actor's `kind/key` or cluster name, and the method that it is in, which can also be `init`,
///   `terminate`, `(events)` or `(waiting for its store)`.
/// - `waits_for`, `waits_for_key`, `called`, `waited`: the callee, method and age of the handler's oldest wait: for a
///   call, for room to send a cast, or for the `init` of a child. The pid is missing while the caller looks for a key or
///   name, and for a spawn on another node, whose name is then the key.
/// - `slowest` and `busiest_key`, in `types`: the actor with the greatest `busy` or `oldest`, and the key with the greatest
///   `rate`.
/// - `bytes`: for an actor, its waiting messages, without the heap data of local ones; for a cache, its keys and values,
///   plus 64 bytes per entry.
/// - `sent`, `received`, `queued`: bytes of protocol frames. `paused`: the peer's actors that apply backpressure.
/// - `restarts` includes a standby's attempts to start. `is_silent` marks a supervisor that did not answer, or is at the
///   depth limit of 16. The worst sibling is a silent one, or else has the most restarts, or else the fullest mailbox.
/// - `own`, `copied`, `behind`: a service's own records, those from other nodes, and the peers that lack some changes.
/// - In `keyed`, the counts begin when the node declared the kind. `starts` includes `failed_starts`, `moves` counts shards
///   given up, `refused` starts above `max_actors`, `overruns` actors that exceeded their `shutdown` time, and `kills`
///   those that did not stop. `values` are handoff values of keys without an actor, and `dropped_values` those above
///   `max_idle_bytes`.
/// - `last_index`, in `raft`: the length of the log, which is known even while `version` is 0 for lack of a quorum.
/// - In `store`, `latency` is that of the last renewal of the lease, and `busy` sums the durations of other operations.
/// - In `queues`, `waiting` includes delayed jobs, `dispatcher` is the node that last took the queue over, and
///   `oldest_function` belongs to the job that is due first. In `dispatchers`, `ignored` counts stale or invalid outcomes.
///
/// # Events and problems
///
/// A node keeps the last 256 events of each `topic`, and drops normal connects and disconnects first. `sessions` omits
/// hidden nodes and idle closes, and `failures` omits `Normal`, `Shutdown` and passivation. `children` has a supervisor's
/// events, such as `Restarted` and `GaveUp`, and `tables` has `Leader`, `NoLeader` and `Halted`. `names` has `Taken` by a
/// supervised child, `Moved` by `re_register`, `Conflict`, and `NotGranted` for a strong name. One problem has at most one
/// event every 10 s, with the `count` since the previous one.
///
/// A problem is *active* while it is in effect or for 30 s after it occurred, and *recent* for 10 minutes. Each failed
/// attempt of a save, a start or a reminder is counted, but a call that a `Ref` sends again only if it fails in the end. A
/// failed call is counted under its error, as `SelfCall`, or as `Abandoned` if its caller dropped it. A reply of `Err`, or
/// a call that was sent with `send` and never awaited, is no failure. The library's own actors retry, so their problems
/// have the topic `internal`. `WaitCycle` (a deadlock) and `LongWaitForRoom` are counted twice a second while they last.
/// `ChildPending` is counted for each failed attempt to start a pending child, and `ChildKeepsFailing` for each crash of a
/// child with a backoff, from the third in a row.
///
/// # Examples
///
/// `Counter` is the actor from the first example of the crate `starlings`.
///
/// ```
/// use starlings::prelude::*;
///
/// # struct Counter(i64);
/// # #[actor(name = "shop.counter")]
/// # impl Counter {
/// #     fn init(start: i64) -> Self {
/// #         Self(start)
/// #     }
/// #     #[call]
/// #     fn add(&mut self, amount: i64) -> i64 {
/// #         self.0 += amount;
/// #         self.0
/// #     }
/// # }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder("shop@localhost").start().await?;
/// let counter = node.spawn::<Counter>(0).await?;
/// println!("{:?}", node.actor_info(counter.any()));
/// println!("{:?}", node.counters());
/// # Ok(()) }
/// ```
#[doc(alias("introspection", "observability"))]
pub mod inspection {
    #[cfg(feature = "reports")]
    pub use starlings_replication::{Cell, Holding, Query, Report, ReportError, Reports, Rows};
    pub use starlings_runtime::{ActorInfo, Counters, Counts, Escaped};

    #[cfg(feature = "reports")]
    #[expect(deprecated, reason = "programs import them from here")]
    pub use crate::inspector::{Inspector, InspectorMethods, NodeStats, TreeNode};
    #[cfg(feature = "net")]
    #[doc(hidden)]
    pub use crate::net::reports::peers_in;
    #[doc(hidden)]
    pub use crate::renamed::Plain;
}
