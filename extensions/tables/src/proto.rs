//! The protocol of the tables: Raft, client sessions and membership. It is pure, so that all of it can be simulated.
//! `docs/contributing/protocol/tables.md` describes it.
//!
//! ```text
//!   state ─┬─ messages, hellos, status        what it receives, sends and reports
//!          ├─ membership ── roster            who bootstraps, joins and votes
//!          ├─ voter_change, reform            the operator's calls
//!          ├─ departure                       when a node that shuts down may leave
//!          ├─ leader_changes                  which changes of the leader are logged
//!          ├─ persistence                     what waits for the file
//!          ├─ standalone                      the fast path of a node without voters or a file
//!          ├─ fragments                       long messages
//!          ├─ client ── requests, reads       this node's writes, linearizable reads and lease
//!          └─ raft_node ─┬─ election          followers and candidates
//!                        ├─ leader ── proposals, reconfiguration, progress ── snapshot_transfer
//!                        │            └─ reservations, guest_reports
//!                        └─ replica ─┬─ log   the Raft log
//!                                    └─ store ── rows ── spare, row
//! ```
//!
//! Names follow Ongaro's dissertation, *Consensus: Bridging Theory and Practice*. The public types in [`wire`] differ:
//! `Append` is AppendEntries, `Vote` is RequestVote, `Piece` is a chunk of InstallSnapshot, and `Read` asks for a read
//! index.

pub mod keys;
pub mod roster;
pub mod row;
pub mod rows;
pub mod store;
pub mod wire;

pub use starlings_replication::internal::proto::tree;

mod client;
mod departure;
mod election;
mod fragments;
mod guest_reports;
mod leader;
mod leader_changes;
mod log;
mod membership;
mod persistence;
mod progress;
mod proposals;
mod raft_node;
mod reads;
mod reconfiguration;
mod replica;
mod requests;
mod reservations;
mod snapshot_transfer;
mod spare;
mod state;
#[cfg(test)]
mod tests;
mod window;

use std::time::Duration;

#[cfg(feature = "durable")]
pub(crate) use membership::member_id;
pub use membership::{COPIES_MAX, VOTERS_MAX, is_of};
pub use persistence::{Identity, Save, Saved};
pub use requests::Answer;
pub(crate) use requests::{Content, REQUESTS_BYTES_MAX, REQUESTS_MAX};
use starlings_runtime::NodeId;
use starlings_runtime::internal::services::{outlasts, splitmix64};
pub(crate) use state::NotCreated;
pub(crate) use state::StandaloneWrite;
pub use state::{GuestStatus, Setup, State};

use rows::Rows;
use wire::Group;

/// Time between the heartbeats of a leader, and between the renewals of a session.
pub const HEARTBEAT: Duration = Duration::from_secs(1);

/// How long a follower bears with a silent leader, and a leader with a silent majority. 5 s, as a session does. The end
/// of a session is acted on at once.
pub const SILENCE_MAX: Duration = Duration::from_secs(5);
const _: () = assert!(outlasts(SILENCE_MAX, HEARTBEAT));

/// How long a write or a fresh read waits. 5 s, as a call does.
pub const WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a node counts on its session, from when it sent a renewal that was confirmed. 8 s: that outlasts the election
/// after a leader fell silent.
pub const LEASE_TIME: Duration = Duration::from_secs(8);
const _: () = assert!(outlasts(LEASE_TIME, SILENCE_MAX.saturating_add(HEARTBEAT)));

/// How long a leader leaves a session open, from when it received its last renewal. 11 s: with clocks that are a tenth
/// off, either way, a second is left after the lease.
pub const SESSION_TIME: Duration = Duration::from_secs(11);
const _: () = assert!(outlasts(SESSION_TIME.saturating_mul(9), LEASE_TIME.saturating_mul(11)));

/// Sizes that simulations make small.
#[derive(Debug, Clone, Copy)]
pub struct Sizes {
    /// Most bytes of operations or rows in one message, unless a single transaction is larger.
    pub message_bytes: u64,
    /// Bytes of applied entries that are kept for lagging replicas. A replica that lags further gets a snapshot.
    pub log_bytes: u64,
    /// Bytes of entries after which a snapshot is written to the file. It contains the rows that they changed.
    pub snapshot_after_bytes: u64,
}

impl Default for Sizes {
    fn default() -> Self {
        // Messages of up to 64 KiB take the service lane.
        Self { message_bytes: 32 << 10, log_bytes: 16 << 20, snapshot_after_bytes: 1 << 20 }
    }
}

/// The rows of a copy after one entry.
#[derive(Debug, Clone)]
pub struct View {
    /// The rows.
    pub rows: Rows,
    /// The entry.
    pub index: u64,
    /// The group whose log has it.
    pub group: Group,
}

/// What the machine reports to its node.
#[derive(Debug, Clone)]
pub enum Event {
    /// The rows have changed. None comes before the copy has once had all that was acknowledged.
    View(View),
    /// What became of the write with this number.
    Answer(u64, Answer),
    /// The reads up to a ticket are over.
    Read {
        /// The ticket.
        ticket: u64,
        /// Whether the last view has all that was acknowledged before they were asked for. Else their time is over.
        is_fresh: bool,
    },
    /// The rows that this node holds are its own until then.
    Lease(Duration),
    /// The rows of the write with this number are not this node's any more.
    Lost(u64),
    /// This is to be saved, and [`State::saved`] called then.
    Save(Box<Save>),
    /// The node takes no part any more.
    Halted(HaltReason),
    /// The node has another leader; or has had none for 10 s, and why.
    Leader(Result<NodeId, NoQuorumCause>),
    /// The node shuts down.
    Leaving,
    /// A node has tables that have nothing to do with those of this one.
    Apart(NodeId),
    /// A node of the list has rows of another group.
    OtherGroup(NodeId),
}

/// Why a node has stopped participating in its Raft group. Its tables file keeps its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HaltReason {
    /// This node's file is an old copy, such as a restored backup: other nodes have seen a later state of it.
    ///
    /// Nodes remember each other's write counts only in memory. An old copy therefore goes unnoticed if its node runs
    /// alone, or reaches only nodes that have restarted or never learned the later count. Acknowledged writes may then be
    /// lost, and fencing tokens may decrease.
    #[error(
        "the tables file is an old copy, and lacks votes or writes that this node has acknowledged: move the file away and restart the node, which will then rejoin"
    )]
    Backup,
    /// The leader lacks a log entry that this node has committed.
    #[error(
        "the leader lacks a committed write: some voter's tables file was replaced by an older copy"
    )]
    Diverged,
    /// The Raft log contains an operation from a newer release, which this node does not understand.
    #[error("the Raft log was written by a newer release: upgrade this node")]
    LaterBuild,
    /// Another node has the same identity in the Raft group, because both were started from copies of one file.
    #[error(
        "this node and another node were started from copies of the same tables file: restart one of them without its file"
    )]
    Twin,
    /// This node has met a later Raft group, which `reform` or a restore has made to replace this node's group. The halt is
    /// saved in the tables file, so a restart does not end it.
    ///
    /// If the later group was a mistake, stop its nodes, connect all halted nodes, and call `reform` on one of them. No
    /// acknowledged write of their group is lost if they include a quorum. Then restart the other nodes without their files.
    /// The reformed node reports `TablesHalted` until its next restart.
    #[error(
        "this node's Raft group was replaced by `reform` or a restore: to join the new group, move the tables file away and restart the node; to keep this node's data instead, stop the new group and run `reform` here"
    )]
    Superseded,
}

/// Why a node has no leader.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoQuorumCause {
    /// These voters are not connected to this node, or do not run tables.
    #[error("these voters are not connected to this node, or do not run tables: {}", names(.0))]
    Missing(Vec<NodeId>),
    /// The given node has a different list of voters.
    #[error("{0} has a different list of voters: give all nodes the same list")]
    ListsDiffer(NodeId),
    /// The tables of the given node belong to a different Raft group.
    #[error(
        "the tables of {0} belong to a different Raft group: decide which node's data to keep, and restart the other node without its tables file"
    )]
    OtherGroup(NodeId),
    /// Most voters have lost their rows, whether those were in memory or in a file.
    #[error(
        "most voters have lost their rows: run `reform` on a node that still has them, to form a new Raft group, unless that node reports another cause"
    )]
    MajorityLost,
    /// The new list of voters has not taken effect, and voters that are only on the earlier list are not connected.
    #[error(
        "voters of the earlier list are missing, and the new list has not taken effect: start them with their files and the new list, or run `reform` if they are gone for good"
    )]
    EarlierVotersMissing,
    /// Other nodes have a leader, but it has not added this node as a replica.
    /// Await `Tables::ready` when the node starts.
    #[error(
        "the leader has not added this node as a replica: the leader is still copying the rows to it, is unreachable, or runs an earlier release and already has {COPIES_MAX} replicas"
    )]
    NoCopy,
    /// This node, or a voter that is needed for a quorum, has been unable to save its file for 5 s.
    #[error("{0} cannot save its tables: see that node's log for the cause")]
    Stuck(NodeId),
    /// A quorum is connected, but has not answered in time.
    /// An election is under way, or the voters' disks or network are slow. Retry, and check the disks if it persists.
    #[error("the voters are connected, but have not answered in time")]
    Electing,
    /// This voter has restarted without its rows, and the leader has not given it its vote back yet.
    #[error("this voter has restarted without its rows, and is still catching up with the leader")]
    CatchingUp,
    /// No node belongs to a Raft group, and [`TablesConfig::bootstrap`](crate::TablesConfig::bootstrap) forbids
    /// creating one.
    #[error(
        "no node has any rows, and the voters may not start with empty tables: check that the nodes have their tables files; only if this is the cluster's first start, run `starlings attach HOST:PORT init`"
    )]
    NoGroup,
    /// The node uses a [store](crate::store) instead of the tables, and that database is unreachable, read-only or busy.
    #[error("the database is not available: {}", starlings_runtime::Escaped(.0))]
    Database(String),
    /// This node is cut off from most hosts of an actor, or has had no answer from one of them about its store, so it leaves
    /// the saved state to them.
    #[error("other hosts of the actor do not answer this node: check its connections")]
    CutOff,
    /// Only this node cannot use the store of the saved state. The given node can, so the actors move to other nodes.
    #[error("{0} can use the store, but this node cannot: check this node's disk and connections")]
    OnlyHere(NodeId),
    /// The write would add data, and every quorum has a voter whose disk is full, such as the given node.
    #[error(
        "the disk of {0} is full, so the write was not sent: remove rows or enlarge the volume"
    )]
    DiskFull(NodeId),
}

pub(crate) fn names(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::as_str).collect::<Vec<_>>().join(", ")
}

/// Why `reform` did not form a new Raft group. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReformError {
    /// This node belongs to no Raft group, has not received any of its data yet, or has stopped participating in it.
    #[error(
        "this node has no rows from which to form a Raft group: run `reform` on a node that has them"
    )]
    NoRows,
    /// The Raft group is not lost: a quorum is connected and has had less than 15 s to elect a leader, or a leader was
    /// heard from within the last 5 s. This is also the error if a connected node belongs to another group that has a leader.
    #[error(
        "`reform` was refused because the Raft group is not lost: a quorum is connected, or the group had a leader moments ago, or a connected node leads another group and must be stopped first"
    )]
    NotLost,
    /// The given node has a longer log, or knows of a leader.
    #[error("{0} has more recent data: run `reform` there instead")]
    Behind(NodeId),
    /// The given node was asked to reform the Raft group at the same time, and takes precedence.
    #[error("{0} is reforming the tables at the same time: check `voters` before you try again")]
    Preempted(NodeId),
}

/// Why `set_voters` did not complete. Nothing has changed, unless the error is `Interrupted`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VotersError {
    /// The given node is on the new list, but is not connected, does not share these tables, or cannot save them.
    #[error(
        "{0} is not connected or does not share these tables, so as a voter it would weaken the quorum: start it with the old or the new list of voters, or leave it out"
    )]
    NotConnected(NodeId),
    /// Another change is still under way, or has replaced this one.
    #[error("another change of the voters is under way: wait until `voters` shows its result")]
    InProgress,
    /// The answer of the given node cannot be read. Nodes of supported releases do not cause this.
    #[error("{0} runs a release that cannot follow `set_voters`: upgrade it first")]
    NotUpgraded(NodeId),
    /// The given node of the new list was lost after the change had been recorded.
    #[error(
        "{0} was lost during the change of the voters, which will complete when it returns: restart it, or set another list"
    )]
    Interrupted(NodeId),
}

/// Random numbers from a seed: splitmix64.
#[derive(Debug)]
struct Random(u64);

impl Random {
    const fn next(&mut self) -> u64 {
        splitmix64(&mut self.0)
    }

    const fn fork(&mut self) -> Self {
        Self(self.next())
    }

    fn below(&mut self, span: Duration) -> Duration {
        span * (self.next() >> 54) as u32 / 1024
    }
}
