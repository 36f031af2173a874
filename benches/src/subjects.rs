//! The systems that are measured. Each subject does the same work through its own API.

mod durable;
mod erlang;
mod etcd;
mod kameo;
pub mod program;
mod ractor;
mod starlings;
mod tokio;

use ::starlings::nodes::Encryption;

pub use self::starlings::{feature_costs, large_tables, queues};
use crate::child::Result;
use crate::cost::cpu_nanos;
use crate::erlang_nodes::Distribution;
use crate::figure::Figure;
use crate::workload::Bench;

/// How many actors monitor the others in `monitor_storm`.
const WATCHERS: u64 = 100;

/// How often a group is read, and a name is looked up.
const READS: u64 = 1_000_000;

/// The number of rows in one range of `table_range`.
const TABLE_RANGE: u64 = 100;

/// `timers_fire` cycles through delays of 1 ms, 2 ms, and so on up to this value.
const FIRE_MS_MAX: u64 = 100;

/// How often `supervisor_restart` restarts a child before it switches to a new supervisor. On each restart, OTP scans all
/// restarts of the last second, so a single supervisor would measure the length of that list.
const RESTARTS_EACH: u32 = 100;

/// Each supervisor allows `RESTARTS_EACH` restarts within this many seconds.
const RESTARTS_SECONDS: u64 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// Starlings with its defaults, which encrypt.
    Starlings,
    /// Starlings with `Encryption::Off`, for comparisons with subjects that do not encrypt.
    StarlingsPlain,
    /// Starlings in another build of these benchmarks.
    Before,
    /// The baseline: plain tokio, without an actor system.
    Tokio,
    /// The baseline for many concurrent callers: one task for each, sharing one socket.
    TokioTasks,
    /// The second baseline for remote messages: a socket that passes each message to a task.
    TokioMailbox,
    Ractor,
    Kameo,
    /// The actor of `RactorCluster`, hosted on `StarlingsPlain`.
    HostedRactor,
    RactorCluster,
    RactorClusterTls,
    KameoRemote,
    Tellus,
    Erlang,
    ErlangTls,
    Etcd,
}

impl Subject {
    const ALL: [Self; 16] = [
        Self::Starlings,
        Self::StarlingsPlain,
        Self::Before,
        Self::Tokio,
        Self::TokioTasks,
        Self::TokioMailbox,
        Self::Ractor,
        Self::Kameo,
        Self::HostedRactor,
        Self::RactorCluster,
        Self::RactorClusterTls,
        Self::KameoRemote,
        Self::Tellus,
        Self::Erlang,
        Self::ErlangTls,
        Self::Etcd,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Starlings => "starlings",
            Self::StarlingsPlain => "starlings_plain",
            Self::Before => "before",
            Self::Tokio => "tokio",
            Self::TokioTasks => "tokio_tasks",
            Self::TokioMailbox => "tokio_mailbox",
            Self::Ractor => "ractor",
            Self::Kameo => "kameo",
            Self::HostedRactor => "hosted_ractor",
            Self::RactorCluster => "ractor_cluster",
            Self::RactorClusterTls => "ractor_cluster_tls",
            Self::KameoRemote => "kameo_remote",
            Self::Tellus => "tellus",
            Self::Erlang => "erlang",
            Self::ErlangTls => "erlang_tls",
            Self::Etcd => "etcd",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|subject| subject.name() == name)
    }

    /// Whether this subject is another system whose nodes encrypt their traffic.
    pub fn is_encrypted_peer(self) -> bool {
        matches!(
            self,
            Self::RactorClusterTls | Self::KameoRemote | Self::Tellus | Self::ErlangTls
        )
    }

    /// Runs the workload once, and returns the result in the workload's unit.
    pub fn measure(self, bench: Bench, count: u64) -> Result<Figure> {
        let is_remote = bench.is_remote();
        match self {
            Self::Starlings if bench.is_of_registry() => {
                starlings::registry::measure(bench, count).map(Figure::from)
            }
            Self::Starlings if bench.is_of_cache() => {
                starlings::cache::measure(bench, count).map(Figure::from)
            }
            Self::Starlings if bench.is_of_tables() => {
                starlings::tables::measure(bench, count).map(Figure::from)
            }
            Self::Starlings if bench.is_durable() => starlings::durable::measure(bench, count),
            Self::Starlings if is_remote => {
                starlings::remote::measure(bench, count, Encryption::On)
            }
            Self::Starlings => starlings::measure(bench, count).map(Figure::from),
            Self::StarlingsPlain => starlings::remote::measure(bench, count, Encryption::Off),
            Self::Tokio if is_remote => tokio::tcp::measure(bench, count),
            Self::Tokio => tokio::measure(bench, count).map(Figure::from),
            Self::TokioTasks => tokio::tcp::measure_tasks(bench, count),
            Self::TokioMailbox => tokio::tcp::mailbox::measure(bench, count),
            Self::Ractor => ractor::measure(bench, count).map(Figure::from),
            Self::HostedRactor => starlings::hosted::measure(bench, count),
            Self::Kameo => kameo::measure(bench, count).map(Figure::from),
            Self::Erlang => erlang::measure(bench, count, Distribution::Tcp),
            Self::ErlangTls => erlang::measure(bench, count, Distribution::Tls),
            Self::Etcd => etcd::measure(bench, count),
            Self::Before
            | Self::RactorCluster
            | Self::RactorClusterTls
            | Self::KameoRemote
            | Self::Tellus => Err(format!("{} is measured by its own program", self.name()).into()),
        }
    }

    /// Runs the other node of a two-node workload.
    pub fn serve(self, name: &str) -> Result<()> {
        match self {
            Self::Starlings => starlings::remote::serve(name, Encryption::On),
            Self::StarlingsPlain => starlings::remote::serve(name, Encryption::Off),
            Self::Tokio => tokio::tcp::serve(),
            Self::TokioMailbox => tokio::tcp::mailbox::serve(),
            Self::Before
            | Self::TokioTasks
            | Self::Ractor
            | Self::Kameo
            | Self::HostedRactor
            | Self::RactorCluster
            | Self::RactorClusterTls
            | Self::KameoRemote
            | Self::Tellus
            | Self::Erlang
            | Self::ErlangTls
            | Self::Etcd => Err(format!("{} has no server here", self.name()).into()),
        }
    }
}

/// Returns `count` keys below `end` in a scrambled order. The factor is a prime, so each key occurs once if `count`
/// equals `end`.
fn scattered(count: u64, end: u64) -> impl Iterator<Item = u64> {
    (0..count).map(move |number| number * 2_654_435_761 % end)
}

fn not_measured<T>(subject: Subject, bench: Bench) -> Result<T> {
    Err(format!("{bench:?} is not measured for {}", subject.name()).into())
}

/// The CPU time that this process has used so far.
fn cpu_micros() -> Result<f64> {
    Ok(cpu_nanos(std::process::id())? as f64 / 1e3)
}

/// The resident memory of this process.
pub fn resident_bytes() -> Result<u64> {
    /// The page size on all machines that these benchmarks run on.
    const PAGE_BYTES: u64 = 4096;
    let statm = std::fs::read_to_string("/proc/self/statm")?;
    let pages: u64 = statm
        .split(' ')
        .nth(1)
        .ok_or("no resident pages in statm")?
        .parse()?;
    Ok(pages * PAGE_BYTES)
}

/// The memory of each of `count` actors, given the resident memory `before` they started.
fn bytes_each(before: u64, count: u64) -> Result<f64> {
    Ok(resident_bytes()?.saturating_sub(before) as f64 / count as f64)
}
