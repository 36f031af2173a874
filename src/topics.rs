//! The public items by topic.

/// Actors: their traits and context, pids, messages and calls, and how these fail.
pub mod actors {
    pub use starlings_runtime::{
        Actor, AnyPid, CALL_TIMEOUT_DEFAULT, CALL_TIMEOUT_MAX, CAPACITY_DEFAULT, Call, CallError,
        CastError, Cx, Down, Event, Exit, ExitReason, HAND_ON_BYTES_MAX, HandOnError, HandedOn,
        Info, Monitor, MonitorRef, Overflow, PendingCall, Pid, PidParseError, PidText,
        PidTextError, REASON_BYTES_MAX, REMOTE_BYTES_MAX, RegisterError, Remote, Reply, Result,
        Spawnable, TRACE_TARGET, Trace, TraceContext, TraceContextError,
    };
}

/// What `#[actor]` and `#[remote]` generate, for programs that implement the traits by hand.
pub mod by_hand {
    pub use starlings_runtime::{
        CallRef, DecodeReply, Envelope, FunctionArgs, InitOutcome, LaneKey, Method, MethodKey,
        Origin, Outcome, ReplyTo, Requeue, Wire, WireError, append, decode, decode_reply,
        function_key, method_key, shape,
    };
}

/// The timers and timeouts of an actor, and tasks beside it.
pub mod timers {
    pub use starlings_runtime::{DelayedCast, INTERVAL_MIN, TaskDone, TaskRef, Timeout, TimerRef};
}

/// Starting actors and running functions, on this node or another.
pub mod spawning {
    pub use starlings_runtime::{
        MonitoredSpawn, MultiRun, On, RemoteFunction, Run, RunError, Running,
        SPAWN_TIMEOUT_DEFAULT, Spawn, SpawnError, Spawning,
    };
}

/// Supervisors and their children.
pub mod supervision {
    pub use starlings_runtime::{
        AutoShutdown, Backoff, Candidate, ChildCounts, ChildError, ChildInfo, ChildSpec,
        ChildState, Choice, Intensity, Placement, Restart, SentSpec, Shutdown, SpecError,
        StartChildError, Strategy, Supervisor, SupervisorMethods, SupervisorSpec, spec, spec_on,
    };
}

/// Nodes: how they start, connect and find each other.
pub mod nodes {
    pub use starlings_runtime::{
        ConnectError, DownReason, DuplicateType, Hold, Incarnation, NodeEvent, NodeId, NodeIdError,
        NodeInstance, PeerLimits,
    };
    /// How quickly gossip probes members, suspects them and spreads news: the part `timings` of
    /// [`MembershipConfig`].
    pub use starlings_transport::proto::membership::Config as GossipTimings;
    /// Which refinements of gossip are on: the part `parts` of [`GossipTimings`].
    pub use starlings_transport::proto::membership::Parts as GossipParts;
    pub use starlings_transport::{
        AutoConnect, Compress, Cookie, MembershipConfig, MembershipError, StartError,
    };

    pub use crate::builder::{NodeBuilder, StartNode, StartNodeError};
    pub use crate::connect::ConnectTo;
    pub use crate::node_ext::NodeExt;
    pub use crate::system::HeartbeatError;
}

/// Finding other nodes: the strategies, and the trait for one's own.
pub mod discovery {
    #[cfg(feature = "dns")]
    pub use starlings_discovery::DnsQuery;
    pub use starlings_discovery::proto::places::Place;
    pub use starlings_discovery::{
        DiscoveryError, Dns, Hosts, LocalNode, Machine, Multicast, NAMES_PORT, NamedNode, Strategy,
        StrategyStatus, UrlError, names_at,
    };
    #[cfg(feature = "kubernetes")]
    pub use starlings_discovery::{Kubernetes, Rancher};
    pub use starlings_runtime::BoxFuture;

    #[doc(hidden)]
    #[expect(deprecated, reason = "programs import them from here")]
    pub use crate::renamed::{Here, LookError, Looking, Named};
}

/// Names of the cluster: one actor each, found from every node.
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

/// Keyed actors: one for each key in the cluster, started by its first message.
pub mod keyed {
    pub use starlings_keyed::{
        Evening, HostStats, Keyed, KeyedActors, KeyedError, Kind, KindInfo, Move, MoveCause, ViaKey,
    };
}

/// Process groups: many actors under one key, on all nodes.
pub mod groups {
    pub use starlings_registry::{
        Change, GroupError, GroupEvent, GroupLagged, Groups, GroupsError, Members, MonitorId, Pick,
        TooManyFacts, TooManyMonitors,
    };

    #[doc(hidden)]
    #[expect(deprecated, reason = "programs import them from here")]
    pub use crate::renamed::Full;
}

/// The replicated cache.
pub mod caches {
    pub use starlings_cache::{
        CACHE_NAME_BYTES_MAX, Cache, CacheChange, CacheChanged, CacheEntry, CacheError,
        CacheLagged, CacheMap, CacheOpening, CacheSet, CacheStats, Changes, Confirm,
        KEY_BYTES_MAX as CACHE_KEY_BYTES_MAX, KEYS_MAX as CACHE_KEYS_MAX, LoadError, OpenCaches,
        PutError, Snapshot, VALUE_BYTES_MAX as CACHE_VALUE_BYTES_MAX, WATCHES_MAX, WatchId,
    };
}

/// Tables that several nodes agree on, with transactions; locks, strong names, and state that is saved.
pub mod tables {
    pub use starlings_tables::{
        Abort, Cause, Halt, Index, KEY_BYTES_MAX, Lock, Locking, Member, ReformError, SaveState,
        TRANSACTION_BYTES_MAX, Table, TableChanged, TableError, TableKey, TableLagged, TableRows,
        TableSnapshot, TableStats, TableWatch, Tables, TablesConfig, ToKey, Token, Tx, Unsettled,
        VALUE_BYTES_MAX, Voters, WRITES_MAX,
    };
}

/// Inspecting a node, this one or another.
pub mod inspection {
    pub use starlings_replication::{Cell, Holding, Query, Report, ReportError, Reports, Rows};
    pub use starlings_runtime::{ActorInfo, Counters, Counts, Plain};

    pub use crate::inspector::{Inspector, InspectorMethods, NodeStats, TreeNode};
    #[doc(hidden)]
    pub use crate::reports::sessions::peers_in;
}
