//! The workloads: what is measured, how many operations, for which subjects, and the targets for Starlings.

use crate::child::CALLERS;
use crate::subjects::Subject::{
    self, Before, Erlang, ErlangTls, Etcd, HostedRactor, Kameo, KameoRemote, Ractor, RactorCluster,
    RactorClusterTls, Starlings, StarlingsPlain, Tellus, Tokio, TokioMailbox, TokioTasks,
};

/// The kind of work that a workload measures. `count` is the workload's size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bench {
    /// Casts from one sender to one actor, until the last is handled.
    LocalCast,
    /// Sequential local calls.
    ///
    /// Starlings can beat the bare channel, because it does not wake a second worker thread.
    LocalCall,
    /// The resident memory of an idle actor that was called once.
    SpawnBytes,
    /// Casts of 64 bytes to an actor of another process, until the last is handled.
    RemoteCast64,
    /// The same with 4 KiB.
    RemoteCast4k,
    /// The same with 1 MiB.
    ///
    /// Starlings and Erlang apply backpressure, while `ractor_cluster` queues everything in memory. The baseline copies each
    /// byte twice more, to encode and decode it.
    RemoteCast1m,
    /// A stream of 64-byte items from an actor of another process, until the last is read.
    ///
    /// The same processes first run `RemoteCast64`, and the metric `of_casts` is the ratio of the two rates.
    RemoteStream64,
    /// Sequential remote calls.
    RemoteCall,
    /// The same for 64 callers at once.
    RemoteCall64,
    /// Actors started on the other node, each called once and then told to stop.
    RemoteSpawn,
    /// The same for 64 callers at once.
    RemoteSpawn64,
    /// How much longer remote calls take while messages of 100 MB go to the same process.
    LatencyUnderBulk,
    /// The time from killing another process until all monitors of its actors have fired.
    MonitorStorm,
    /// Timers that are set far ahead, and then cancelled.
    TimersSet,
    /// The CPU time of short timers that fire.
    TimersFire,
    /// A supervised child is killed and restarted, and each instance is called once.
    ///
    /// All supervisors restart one for one, with a restart limit. ractor is left out, as it restarts no children.
    SupervisorRestart,
    /// Children started one after the other, and stopped with their supervisor.
    SupervisorChildren,
    /// Actors that join one group, until two other nodes see all of them.
    GroupJoin,
    /// Reads of a group with `count` members, while another actor joins and leaves.
    GroupMembers,
    /// A message to all members of a group on three nodes, until each has handled it.
    ///
    /// A round lasts only milliseconds, so comparing two builds takes hundreds of rounds.
    GroupCast,
    /// Cluster names registered, until two other nodes know them.
    NameRegister,
    /// Cluster names that 64 callers claim, each awaiting one claim at a time.
    NameClaim,
    /// Lookups among `count` cluster names.
    NameWhereis,
    /// The highest latency of a registration when a node with `count` names and members is lost.
    NodeLost,
    /// A node with `count` names and members reconnects, until all of them are known.
    NodeReturn,
    /// Keyed actors on the callers' node, each started by one call.
    KeyedStart,
    /// The same on another node, one after the other.
    KeyedFind,
    /// Calls to one key on another node, one after the other.
    KeyedCall,
    /// A graceful shutdown that hands `count` keyed actors, with their state, to another process.
    KeyedHandoff,
    /// Rows put into a table on one node, each in a separate write.
    ///
    /// A write is much slower than in the baseline, because it is a transaction and leaves existing snapshots intact.
    TablePut,
    /// The same rows in transactions of 1,000.
    ///
    /// The baseline still inserts the rows one by one.
    TableLoad,
    /// Rows read from a table with `count` rows.
    TableGet,
    /// The same in ranges of 100.
    TableRange,
    /// Transactions of one caller on a follower of three voters, each of which reads and writes a row.
    TableCommit,
    /// The same with 16 callers.
    TableCommit16,
    /// Puts of new keys through a follower of three voters with files, for `count` milliseconds.
    DurablePut { callers: u64, value_bytes: usize },
    /// Three voters with files compete for one lock, for `count` milliseconds.
    LockHandover,
    /// 16 callers on three voters with files read and increment one row, for `count` milliseconds.
    HotRowUpdate,
    /// The same with atomic additions.
    HotRowAdd,
    /// Calls from 256 callers to one key that persists its state, on three voters with files.
    ///
    /// The files lie beside the benchmark program, so the result depends on how fast that disk syncs.
    Persist,
    /// The same with 1,000 keys.
    Persist1000,
    /// The same with durable actors.
    Durable1000,
    /// Transfers among those actors, each by a durable send.
    DurableTransfers,
    /// Entries put into a cache, each under a key of its own.
    CachePut,
    /// Entries read from a cache.
    CacheGet,
    /// A new replica, until it has all `count` entries.
    CacheBootstrap,
    /// The bytes needed to repair one differing key among `count`, including the handshakes of the new session.
    CacheRepair,
    /// The bytes per second between two nodes with ten idle caches.
    CacheIdle,
    /// `count` keys are written on each side of a partition. Measures the time until both replicas have all of them.
    CacheHeal,
    /// The same with five replicas.
    CacheHeal5,
    /// Memory of an entry beyond its key and its value.
    CacheMemory,
    /// The highest latency of a put into a cache with `count` entries, while another node joins, keys are sorted, and a
    /// size limit is set.
    ///
    /// The long waits occur when mimalloc collects memory that other threads have freed. They occur in only some rounds, so
    /// a few rounds cannot compare two builds. They are much shorter if the two processes do not compete for the cores.
    CacheWait,
    /// `count` nodes in one process start at once, until they form a full mesh.
    Mesh,
    /// The CPU use of such a mesh while it is idle.
    MeshIdle,
    /// `count` actors are sorted for the observer's page.
    ObserverList,
    /// The CPU use of a node with `count` actors and an observer, while no page is open.
    ObserverIdle,
    /// The same while a page is open.
    ///
    /// The observer slows its polling only after it has produced each report twice, so a large node costs more at first.
    ObserverOpen,
}

impl Bench {
    /// Whether this is a workload of the registry, which needs three nodes.
    pub fn is_of_registry(self) -> bool {
        matches!(
            self,
            Self::GroupJoin
                | Self::GroupMembers
                | Self::GroupCast
                | Self::NameRegister
                | Self::NameClaim
                | Self::NameWhereis
                | Self::NodeLost
                | Self::NodeReturn
        )
    }

    pub fn is_of_tables(self) -> bool {
        matches!(
            self,
            Self::TablePut
                | Self::TableLoad
                | Self::TableGet
                | Self::TableRange
                | Self::TableCommit
                | Self::TableCommit16
                | Self::Persist
                | Self::Persist1000
                | Self::Durable1000
                | Self::DurableTransfers
        )
    }

    /// Whether this is a workload that is compared with etcd.
    pub fn is_durable(self) -> bool {
        matches!(
            self,
            Self::DurablePut { .. } | Self::LockHandover | Self::HotRowUpdate | Self::HotRowAdd
        )
    }

    pub fn is_of_cache(self) -> bool {
        matches!(
            self,
            Self::CachePut
                | Self::CacheGet
                | Self::CacheBootstrap
                | Self::CacheRepair
                | Self::CacheIdle
                | Self::CacheHeal
                | Self::CacheHeal5
                | Self::CacheMemory
                | Self::CacheWait
        )
    }

    pub fn is_remote(self) -> bool {
        matches!(
            self,
            Self::RemoteCast64
                | Self::RemoteCast4k
                | Self::RemoteCast1m
                | Self::RemoteStream64
                | Self::RemoteCall
                | Self::RemoteCall64
                | Self::RemoteSpawn
                | Self::RemoteSpawn64
                | Self::KeyedFind
                | Self::KeyedCall
                | Self::KeyedHandoff
                | Self::LatencyUnderBulk
                | Self::MonitorStorm
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    PerSecond,
    BytesPerSecond,
    Bytes,
    Seconds,
    /// Microseconds of CPU time, summed over all threads.
    CpuMicros,
    /// The ratio between two measurements of the same subject.
    Ratio,
    /// Seconds of CPU time per second, summed over all threads.
    Cores,
}

impl Unit {
    pub fn name(self) -> &'static str {
        match self {
            Self::PerSecond => "op/s",
            Self::BytesPerSecond => "B/s",
            Self::Bytes => "B",
            Self::Seconds => "s",
            Self::CpuMicros => "CPU us",
            Self::Ratio => "ratio",
            Self::Cores => "cores",
        }
    }
}

/// A target for Starlings' result.
#[derive(Debug, Clone, Copy)]
pub enum Target {
    /// At least this multiple of that subject's result.
    Times(Subject, f64),
    /// At least this multiple of the result of each other system that encrypts.
    TimesEncryptedPeers(f64),
    /// At most this multiple of that subject's result.
    AtMostTimes(Subject, f64),
    /// At most this value.
    AtMost(f64),
    /// At least this value.
    AtLeast(f64),
    /// At least this value in the secondary metric with this name.
    BesideAtLeast(&'static str, f64),
}

pub struct Workload {
    pub bench: Bench,
    pub name: &'static str,
    /// The workload's row in the table of targets.
    pub row: &'static str,
    pub unit: Unit,
    count: u64,
    pub subjects: &'static [Subject],
    pub targets: &'static [Target],
}

impl Workload {
    /// The variant of Starlings that a subject is compared with, so that both encrypt or neither does. The other variants
    /// and builds of Starlings are compared with its default.
    pub fn ours_for(&self, subject: Subject) -> Subject {
        let is_ours = matches!(subject, Starlings | StarlingsPlain | Before);
        if is_ours || subject.is_encrypted_peer() || !self.subjects.contains(&StarlingsPlain) {
            Starlings
        } else {
            StarlingsPlain
        }
    }

    /// How many operations one measurement of a subject does.
    pub fn count(&self, subject: Subject, quick: bool) -> u64 {
        let count = match subject {
            KameoRemote => self.count / KAMEO_REMOTE_DIVISOR,
            Erlang
                if matches!(
                    self.bench,
                    Bench::NameRegister | Bench::NameClaim | Bench::NameWhereis
                ) =>
            {
                self.count / GLOBAL_DIVISOR
            }
            _ => self.count,
        };
        let count = if quick { count / QUICK_DIVISOR } else { count };
        // Each caller of `remote_call_64` makes at least one call.
        count.max(if self.name == "remote_call_64" {
            CALLERS
        } else {
            1
        })
    }
}

/// The size of a value in a cache.
pub const VALUE_BYTES: usize = 64;

const QUICK_DIVISOR: u64 = 10;

/// kameo's remote actors handle about 2,000 casts or 700 calls a second, so the full count would take ten minutes.
const KAMEO_REMOTE_DIVISOR: u64 = 100;

/// Erlang's `global` registers only about 1,000 names a second.
const GLOBAL_DIVISOR: u64 = 10;

/// How long a workload of the family `durable` runs. A fixed number of operations would not suit all disks.
const DURABLE_MS: u64 = 2000;

const DURABLE: &[Subject] = &[Starlings, Etcd];
const LOCAL: &[Subject] = &[Starlings, Tokio, Ractor, Kameo, Erlang];
const REMOTE: &[Subject] = &[
    Starlings,
    ErlangTls,
    RactorClusterTls,
    KameoRemote,
    Tellus,
    StarlingsPlain,
    Tokio,
    RactorCluster,
    Erlang,
];
const SMALL_REMOTE: &[Subject] = &[
    Starlings,
    ErlangTls,
    RactorClusterTls,
    KameoRemote,
    Tellus,
    StarlingsPlain,
    Tokio,
    TokioMailbox,
    HostedRactor,
    RactorCluster,
    Erlang,
];

pub static WORKLOADS: [Workload; 67] = [
    Workload {
        bench: Bench::LocalCast,
        name: "local_cast",
        row: "local_cast",
        unit: Unit::PerSecond,
        count: 2_000_000,
        subjects: LOCAL,
        targets: &[
            Target::Times(Tokio, 0.8),
            Target::Times(Ractor, 4.0),
            Target::Times(Erlang, 1.3),
        ],
    },
    Workload {
        bench: Bench::LocalCall,
        name: "local_call",
        row: "local_call",
        unit: Unit::PerSecond,
        count: 200_000,
        subjects: LOCAL,
        targets: &[
            Target::Times(Tokio, 0.7),
            Target::Times(Ractor, 1.5),
            Target::Times(Kameo, 1.5),
        ],
    },
    Workload {
        bench: Bench::SpawnBytes,
        name: "spawn_bytes",
        row: "spawn_bytes",
        unit: Unit::Bytes,
        count: 100_000,
        subjects: LOCAL,
        targets: &[Target::AtMost(2048.0)],
    },
    Workload {
        bench: Bench::RemoteCast64,
        name: "remote_cast_64",
        row: "remote_cast_64",
        unit: Unit::PerSecond,
        count: 1_000_000,
        subjects: SMALL_REMOTE,
        targets: &[
            Target::Times(Tokio, 0.5),
            Target::Times(Erlang, 10.0),
            Target::Times(RactorCluster, 5.0),
            Target::TimesEncryptedPeers(2.0),
            Target::Times(StarlingsPlain, 0.75),
        ],
    },
    Workload {
        bench: Bench::RemoteCast4k,
        name: "remote_cast_4k",
        row: "remote_cast_4k",
        unit: Unit::BytesPerSecond,
        count: 100_000,
        subjects: REMOTE,
        targets: &[Target::Times(Tokio, 0.7), Target::TimesEncryptedPeers(2.0)],
    },
    Workload {
        bench: Bench::RemoteCast1m,
        name: "remote_cast_1m",
        row: "remote_cast_1m",
        unit: Unit::BytesPerSecond,
        count: 500,
        subjects: REMOTE,
        targets: &[Target::Times(Tokio, 0.7), Target::TimesEncryptedPeers(2.0)],
    },
    Workload {
        bench: Bench::RemoteStream64,
        name: "remote_stream_64",
        row: "remote_stream_64",
        unit: Unit::PerSecond,
        count: 1_000_000,
        subjects: &[Starlings, StarlingsPlain],
        targets: &[Target::BesideAtLeast("of_casts", 0.5)],
    },
    Workload {
        bench: Bench::RemoteCall,
        name: "remote_call",
        row: "remote_call",
        unit: Unit::PerSecond,
        count: 20_000,
        subjects: SMALL_REMOTE,
        targets: &[
            Target::Times(Tokio, 0.6),
            Target::Times(Erlang, 1.3),
            Target::TimesEncryptedPeers(1.0),
            Target::Times(StarlingsPlain, 0.75),
        ],
    },
    Workload {
        bench: Bench::RemoteCall64,
        name: "remote_call_64",
        row: "remote_call_64",
        unit: Unit::PerSecond,
        count: 128_000,
        subjects: &[
            Starlings,
            ErlangTls,
            RactorClusterTls,
            KameoRemote,
            Tellus,
            StarlingsPlain,
            TokioTasks,
            TokioMailbox,
            Tokio,
            HostedRactor,
            RactorCluster,
            Erlang,
        ],
        // A task that writes all requests itself wakes no caller, and so does less work than 64 callers.
        targets: &[
            Target::Times(TokioTasks, 0.5),
            Target::Times(Erlang, 5.0),
            Target::TimesEncryptedPeers(2.0),
            Target::Times(StarlingsPlain, 0.75),
        ],
    },
    Workload {
        bench: Bench::RemoteSpawn,
        name: "remote_spawn",
        row: "remote_spawn",
        unit: Unit::PerSecond,
        count: 10_000,
        subjects: &[Starlings, StarlingsPlain, Tokio, Erlang],
        // Three times Erlang's rate would be at or above the tokio baseline.
        targets: &[Target::Times(Tokio, 0.6)],
    },
    Workload {
        bench: Bench::RemoteSpawn64,
        name: "remote_spawn_64",
        row: "remote_spawn",
        unit: Unit::PerSecond,
        count: 64_000,
        subjects: &[Starlings, StarlingsPlain, TokioTasks, Tokio, Erlang],
        targets: &[Target::Times(TokioTasks, 0.5), Target::Times(Erlang, 3.0)],
    },
    Workload {
        bench: Bench::LatencyUnderBulk,
        name: "latency_under_bulk",
        row: "latency_under_bulk",
        unit: Unit::Ratio,
        count: 20_000,
        subjects: &[
            Starlings,
            KameoRemote,
            StarlingsPlain,
            Tokio,
            RactorCluster,
            Erlang,
        ],
        targets: &[Target::AtMost(3.0)],
    },
    Workload {
        bench: Bench::MonitorStorm,
        name: "monitor_storm",
        row: "monitor_storm",
        unit: Unit::Seconds,
        count: 100_000,
        subjects: &[Starlings, StarlingsPlain, Erlang],
        targets: &[Target::AtMostTimes(Erlang, 1.0 / 3.0)],
    },
    Workload {
        bench: Bench::TimersSet,
        name: "timers_set",
        row: "timers",
        unit: Unit::PerSecond,
        count: 100_000,
        subjects: &[Starlings, Tokio, Erlang],
        targets: &[],
    },
    Workload {
        bench: Bench::TimersFire,
        name: "timers_fire",
        row: "timers",
        unit: Unit::CpuMicros,
        count: 100_000,
        subjects: &[Starlings, Tokio, Erlang],
        targets: &[],
    },
    Workload {
        bench: Bench::SupervisorRestart,
        name: "supervisor_restart",
        row: "supervisor_restart",
        unit: Unit::PerSecond,
        count: 100_000,
        subjects: &[Starlings, Kameo, Erlang],
        targets: &[Target::Times(Kameo, 0.6), Target::Times(Erlang, 1.2)],
    },
    Workload {
        bench: Bench::SupervisorChildren,
        name: "supervisor_children",
        row: "supervisor_children",
        unit: Unit::PerSecond,
        count: 100_000,
        subjects: &[Starlings, Erlang],
        targets: &[],
    },
    Workload {
        bench: Bench::GroupJoin,
        name: "group_join",
        row: "group_join",
        unit: Unit::PerSecond,
        count: 10_000,
        subjects: &[Starlings, Erlang],
        targets: &[Target::Times(Erlang, 10.0)],
    },
    Workload {
        bench: Bench::GroupJoin,
        name: "group_join_100k",
        row: "group_join",
        unit: Unit::PerSecond,
        count: 100_000,
        // `pg` takes more than two minutes.
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::GroupMembers,
        name: "group_members",
        row: "group_members",
        unit: Unit::PerSecond,
        count: 10,
        subjects: &[Starlings, Tokio, Erlang],
        targets: &[Target::Times(Tokio, 0.2)],
    },
    Workload {
        bench: Bench::GroupMembers,
        name: "group_members_100k",
        row: "group_members",
        unit: Unit::PerSecond,
        count: 100_000,
        subjects: &[Starlings, Tokio, Erlang],
        targets: &[Target::Times(Tokio, 0.2)],
    },
    Workload {
        bench: Bench::GroupCast,
        name: "group_cast",
        row: "group_cast",
        unit: Unit::PerSecond,
        count: 9_999,
        subjects: &[Starlings, Erlang],
        targets: &[Target::Times(Erlang, 5.0)],
    },
    Workload {
        bench: Bench::NameRegister,
        name: "name_register",
        row: "name_register",
        unit: Unit::PerSecond,
        count: 10_000,
        subjects: &[Starlings, Erlang],
        targets: &[Target::Times(Erlang, 50.0)],
    },
    Workload {
        bench: Bench::NameClaim,
        name: "name_claim_64",
        row: "name_claim_64",
        unit: Unit::PerSecond,
        count: 32_000,
        subjects: &[Starlings, Erlang],
        targets: &[Target::Times(Erlang, 20.0)],
    },
    Workload {
        bench: Bench::NameWhereis,
        name: "name_whereis",
        row: "name_whereis",
        unit: Unit::PerSecond,
        count: 10_000,
        subjects: &[Starlings, Tokio, Erlang],
        targets: &[Target::Times(Tokio, 0.7)],
    },
    Workload {
        bench: Bench::NodeLost,
        name: "node_lost",
        row: "node_lost",
        unit: Unit::Seconds,
        count: 100_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(0.010)],
    },
    Workload {
        bench: Bench::NodeReturn,
        name: "node_return",
        row: "node_return",
        unit: Unit::Seconds,
        count: 100_000,
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::KeyedStart,
        name: "keyed_start",
        row: "keyed",
        unit: Unit::PerSecond,
        count: 128_000,
        subjects: &[Starlings],
        targets: &[Target::AtLeast(100_000.0)],
    },
    Workload {
        bench: Bench::KeyedStart,
        name: "keyed_start_1m",
        row: "keyed",
        unit: Unit::PerSecond,
        count: 1_280_000,
        subjects: &[Starlings],
        targets: &[Target::AtLeast(100_000.0)],
    },
    Workload {
        bench: Bench::KeyedFind,
        name: "keyed_find",
        row: "keyed",
        unit: Unit::PerSecond,
        count: 10_000,
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::KeyedCall,
        name: "keyed_call",
        row: "keyed",
        unit: Unit::PerSecond,
        count: 20_000,
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::KeyedHandoff,
        name: "keyed_handoff",
        row: "keyed",
        unit: Unit::Seconds,
        count: 512_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(20.0)],
    },
    Workload {
        bench: Bench::KeyedHandoff,
        name: "keyed_handoff_1m",
        row: "keyed",
        unit: Unit::Seconds,
        count: 1_024_000,
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::TablePut,
        name: "table_put",
        row: "tables",
        unit: Unit::PerSecond,
        count: 1_000_000,
        subjects: &[Starlings, Tokio],
        targets: &[Target::Times(Tokio, 0.5)],
    },
    Workload {
        bench: Bench::TableLoad,
        name: "table_load",
        row: "tables",
        unit: Unit::PerSecond,
        count: 1_000_000,
        subjects: &[Starlings, Tokio],
        targets: &[],
    },
    Workload {
        bench: Bench::TableGet,
        name: "table_get",
        row: "tables",
        unit: Unit::PerSecond,
        count: 1_000_000,
        subjects: &[Starlings, Tokio],
        targets: &[Target::Times(Tokio, 0.5)],
    },
    Workload {
        bench: Bench::TableRange,
        name: "table_range",
        row: "tables",
        unit: Unit::PerSecond,
        count: 1_000_000,
        subjects: &[Starlings, Tokio],
        targets: &[Target::Times(Tokio, 0.5)],
    },
    Workload {
        bench: Bench::TableCommit,
        name: "table_commit",
        row: "tables",
        unit: Unit::PerSecond,
        count: 8_000,
        subjects: &[Starlings, Erlang],
        targets: &[Target::Times(Erlang, 4.0)],
    },
    Workload {
        bench: Bench::TableCommit16,
        name: "table_commit_16",
        row: "tables",
        unit: Unit::PerSecond,
        count: 32_000,
        subjects: &[Starlings, Erlang],
        targets: &[Target::Times(Erlang, 10.0)],
    },
    Workload {
        bench: Bench::DurablePut {
            callers: 1,
            value_bytes: 64,
        },
        name: "durable_put",
        row: "durable",
        unit: Unit::PerSecond,
        count: DURABLE_MS,
        subjects: DURABLE,
        targets: &[Target::Times(Etcd, 1.5)],
    },
    Workload {
        bench: Bench::DurablePut {
            callers: 16,
            value_bytes: 64,
        },
        name: "durable_put_16",
        row: "durable",
        unit: Unit::PerSecond,
        count: DURABLE_MS,
        subjects: DURABLE,
        targets: &[Target::Times(Etcd, 3.0)],
    },
    Workload {
        bench: Bench::DurablePut {
            callers: 256,
            value_bytes: 64,
        },
        name: "durable_put_256",
        row: "durable",
        unit: Unit::PerSecond,
        count: DURABLE_MS,
        subjects: DURABLE,
        targets: &[Target::Times(Etcd, 3.0)],
    },
    Workload {
        bench: Bench::DurablePut {
            callers: 256,
            value_bytes: 4096,
        },
        name: "durable_put_256_4k",
        row: "durable",
        unit: Unit::PerSecond,
        count: DURABLE_MS,
        subjects: DURABLE,
        targets: &[Target::Times(Etcd, 2.0)],
    },
    Workload {
        bench: Bench::LockHandover,
        name: "lock_handover",
        row: "durable",
        unit: Unit::PerSecond,
        count: DURABLE_MS,
        subjects: DURABLE,
        targets: &[],
    },
    Workload {
        bench: Bench::HotRowUpdate,
        name: "hot_row_update",
        row: "durable",
        unit: Unit::PerSecond,
        count: DURABLE_MS,
        subjects: DURABLE,
        targets: &[],
    },
    Workload {
        bench: Bench::HotRowAdd,
        name: "hot_row_add",
        row: "durable",
        unit: Unit::PerSecond,
        count: DURABLE_MS,
        subjects: DURABLE,
        targets: &[],
    },
    Workload {
        bench: Bench::Persist,
        name: "persist_one_key",
        row: "persist",
        unit: Unit::PerSecond,
        count: 128_000,
        subjects: &[Starlings],
        targets: &[Target::AtLeast(20_000.0)],
    },
    Workload {
        bench: Bench::Persist1000,
        name: "persist_1000_keys",
        row: "persist",
        unit: Unit::PerSecond,
        count: 128_000,
        subjects: &[Starlings],
        targets: &[Target::AtLeast(20_000.0)],
    },
    Workload {
        bench: Bench::Durable1000,
        name: "durable_1000_keys",
        row: "persist",
        unit: Unit::PerSecond,
        count: 128_000,
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::DurableTransfers,
        name: "durable_transfers",
        row: "persist",
        unit: Unit::PerSecond,
        count: 128_000,
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::CachePut,
        name: "cache_put",
        row: "cache_put",
        unit: Unit::PerSecond,
        count: 100_000,
        subjects: &[Starlings, Tokio],
        targets: &[],
    },
    Workload {
        bench: Bench::CachePut,
        name: "cache_put_1m",
        row: "cache_put",
        unit: Unit::PerSecond,
        count: 1_000_000,
        subjects: &[Starlings, Tokio],
        targets: &[],
    },
    Workload {
        bench: Bench::CacheGet,
        name: "cache_get",
        row: "cache_get",
        unit: Unit::PerSecond,
        count: 100_000,
        subjects: &[Starlings, Tokio],
        targets: &[Target::Times(Tokio, 0.7)],
    },
    Workload {
        bench: Bench::CacheBootstrap,
        name: "cache_bootstrap",
        row: "cache_bootstrap",
        unit: Unit::Seconds,
        count: 100_000,
        subjects: &[Starlings, Tokio],
        targets: &[Target::AtMostTimes(Tokio, 15.0)],
    },
    Workload {
        bench: Bench::CacheBootstrap,
        name: "cache_bootstrap_1m",
        row: "cache_bootstrap",
        unit: Unit::Seconds,
        count: 1_000_000,
        subjects: &[Starlings, Tokio],
        targets: &[Target::AtMostTimes(Tokio, 10.0)],
    },
    Workload {
        bench: Bench::CacheRepair,
        name: "cache_repair",
        row: "cache_repair",
        unit: Unit::Bytes,
        count: 100_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(4096.0)],
    },
    Workload {
        bench: Bench::CacheIdle,
        name: "cache_idle",
        row: "cache_idle",
        unit: Unit::Bytes,
        count: 60,
        subjects: &[Starlings],
        targets: &[Target::AtMost(100.0)],
    },
    Workload {
        bench: Bench::CacheHeal,
        name: "cache_heal",
        row: "cache_heal",
        unit: Unit::Seconds,
        count: 10_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(0.5)],
    },
    Workload {
        bench: Bench::CacheHeal5,
        name: "cache_heal_5",
        row: "cache_heal",
        unit: Unit::Seconds,
        count: 10_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(0.5)],
    },
    Workload {
        bench: Bench::CacheMemory,
        name: "cache_memory",
        row: "cache_memory",
        unit: Unit::Bytes,
        count: 1_000_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(80.0)],
    },
    Workload {
        bench: Bench::CacheWait,
        name: "cache_wait_10m",
        row: "cache_wait",
        unit: Unit::Seconds,
        count: 10_000_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(0.01)],
    },
    Workload {
        bench: Bench::Mesh,
        name: "mesh_100",
        row: "mesh_100",
        unit: Unit::Seconds,
        count: 100,
        subjects: &[Starlings],
        targets: &[Target::AtMost(1.5)],
    },
    Workload {
        bench: Bench::MeshIdle,
        name: "mesh_100_idle",
        row: "mesh_100",
        unit: Unit::Cores,
        count: 100,
        subjects: &[Starlings],
        targets: &[Target::AtMost(0.15)],
    },
    Workload {
        bench: Bench::ObserverList,
        name: "observer_list",
        row: "observer",
        unit: Unit::Seconds,
        count: 100_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(1.0)],
    },
    Workload {
        bench: Bench::ObserverList,
        name: "observer_list_1m",
        row: "observer",
        unit: Unit::Seconds,
        count: 1_000_000,
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::ObserverIdle,
        name: "observer_idle",
        row: "observer",
        unit: Unit::Cores,
        count: 100_000,
        subjects: &[Starlings],
        targets: &[],
    },
    Workload {
        bench: Bench::ObserverOpen,
        name: "observer_open",
        row: "observer",
        unit: Unit::Cores,
        count: 100_000,
        subjects: &[Starlings],
        targets: &[Target::AtMost(0.05)],
    },
];
