//! Fault tests with nodes as real processes: the commands and responses of the program `fault-node`, and the oracle
//! that checks the logs of all nodes.
//!
//! ```text
//!   test ── Command, one line of JSON ──▶ fault-node   sends streams of numbered messages to
//!        ◀── Response, one line of JSON ─              the loggers of another node
//!   oracle: what was sent (SendLog), received (LoggerLog) and monitored (WatchLog)
//! ```
//!
//! An epoch is the traffic that one `Drive` command starts. Nodes connect only when the test tells them to, and only
//! after the previous epoch has completed or lost its session. So no epoch spans two sessions.
//!
//! A node may be built from other sources than the test and its peer. The serde names of these types, and the method
//! and argument names of the node's actors, must therefore stay as they are.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use children::{ChildSetup, ChildrenLog};

pub mod body;
pub mod children;
pub mod oracle;
mod wait_timer;

pub use wait_timer::WaitTimer;

/// How a node is started: the first argument of the program.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Setup {
    /// Its name.
    pub name: String,
    /// Where it listens.
    pub listen: String,
    /// The heartbeat interval.
    pub heartbeat_ms: u64,
    /// How many beats may be missed.
    pub missed_max: u32,
    /// How many loggers it has.
    pub loggers: u32,
}

/// A command for a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Command {
    /// Connect to a node.
    Connect {
        /// Its name.
        node: String,
        /// Its address.
        address: String,
    },
    /// Close the session with a node gracefully.
    Disconnect {
        /// Its name.
        node: String,
    },
    /// Send numbered messages from every sender to every logger.
    Drive(Workload),
    /// Report how many messages were accepted for sending since the start.
    Progress,
    /// Report the progress counter and the pending operations.
    #[serde(rename = "Moves")]
    Snapshot,
    /// List the connected nodes.
    Nodes,
    /// Report the logs of the loggers and the watcher.
    Log,
    /// Start a supervisor with these children.
    Supervise(Vec<ChildSetup>),
    /// Ask that supervisor to stop.
    EndSupervisor,
    /// Report how its children exited.
    Children,
}

/// The workload of one epoch.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Workload {
    /// Which epoch this is.
    pub epoch: u32,
    /// The loggers, in the long form of their pids.
    pub to: Vec<String>,
    /// How many senders there are.
    pub senders: u32,
    /// How many messages each sender has for each logger.
    pub messages: u64,
}

/// A line of a node's output.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Line {
    /// The number of the command that is answered, counted from 1. The start-up line has 0.
    pub n: u64,
    /// The answer.
    #[serde(rename = "said")]
    pub response: Response,
}

/// A node's response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The node has started.
    Started(Started),
    /// The error, if connecting failed.
    Connected(Option<String>),
    /// Whether there was a session to end.
    Disconnected(bool),
    /// Everything was sent, or the session was lost.
    Driven(SendLog),
    /// How many messages were accepted.
    Progress(u64),
    /// The progress counter and the pending operations.
    #[serde(rename = "Moves")]
    Snapshot {
        /// How many times something was sent, received or completed.
        #[serde(rename = "moves")]
        progress: u64,
        /// The first few pending operations.
        open: Vec<String>,
    },
    /// The connected nodes.
    Nodes(Vec<String>),
    /// The node's logs.
    Log(NodeLog),
    /// All children are up.
    Supervised,
    /// The supervisor has been asked to stop.
    Ending,
    /// The log of the supervisor's children.
    Children(ChildrenLog),
}

/// A node that has started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Started {
    /// Where it listens.
    pub address: String,
    /// Its incarnation.
    #[serde(rename = "life")]
    pub incarnation: u64,
    /// Its loggers, in the long form of their pids.
    pub loggers: Vec<String>,
}

/// The send log of one epoch of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendLog {
    /// The epoch.
    pub epoch: u32,
    /// One entry for each combination of sender and logger.
    pub streams: Vec<Sent>,
    /// The same for calls.
    pub asks: Vec<CallLog>,
    /// Pairs of actors that were linked.
    #[serde(rename = "ties")]
    pub pairs: Vec<LinkedPair>,
}

/// One sender's calls to one logger in one epoch, numbered consecutively from 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallLog {
    /// Which sender.
    pub sender: u32,
    /// The logger's index in [`Workload::to`].
    pub logger: u32,
    /// How many calls were made and have finished.
    pub asked: u64,
    /// How many were answered.
    pub answered: u64,
    /// How often each kind of error occurred.
    pub errors: BTreeMap<String, u64>,
    /// Violations: wrong or missing replies, and calls that took too long.
    #[serde(rename = "broken")]
    pub violations: Vec<String>,
}

/// Identifies a pair of linked actors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename = "TieId")]
pub struct PairId {
    /// The incarnation of the node that made it.
    #[serde(rename = "life")]
    pub incarnation: u64,
    /// The epoch in which the pair was made.
    pub epoch: u32,
    /// Its number within that epoch.
    pub number: u32,
}

/// A pair of actors that were linked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkedPair {
    /// The pair's id.
    #[serde(rename = "tie")]
    pub pair_id: PairId,
    /// Whether the partner replied after it was linked.
    pub is_settled: bool,
    /// Whether the maker was notified of its partner's exit in time, if the partner exited.
    pub is_told: bool,
    /// Whether the maker was killed.
    pub maker_killed: bool,
    /// Whether the partner was killed or told to exit.
    pub other_ends: bool,
}

/// What one actor of a pair has observed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "TieEnd")]
pub struct PairLog {
    /// Whether this actor created the link, and monitors its partner.
    pub is_maker: bool,
    /// The number of `Exit` signals received.
    pub exits: u32,
    /// The number of `Down` signals received.
    pub downs: u32,
    /// The number of messages received from the partner.
    pub words: u64,
    /// The violations that it has observed.
    #[serde(rename = "broken")]
    pub violations: Vec<String>,
}

/// One sender's messages to one logger in one epoch, numbered from 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sent {
    /// Which sender.
    pub sender: u32,
    /// The logger's index in [`Workload::to`].
    pub logger: u32,
    /// How many messages were accepted for sending.
    pub accepted: u64,
    /// How many of them the logger has confirmed.
    pub confirmed: u64,
    /// The error, if the stream ended early because the session was lost.
    pub failed: Option<String>,
    /// The violation, if the stream ended early although the session was not lost.
    #[serde(rename = "broken")]
    pub violation: Option<String>,
}

/// The logs of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLog {
    /// The log of each logger, in the order of [`Started::loggers`].
    pub loggers: Vec<LoggerLog>,
    /// The log of the actor that monitors the other node's actors.
    pub watcher: WatchLog,
}

/// What one logger received.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggerLog {
    /// The sessions that it was notified of, in order.
    pub sessions: Vec<SessionLog>,
    /// The number of calls that it answered in each stream.
    pub asked: Vec<Received>,
    /// The violations that it has observed.
    #[serde(rename = "broken")]
    pub violations: Vec<String>,
}

/// What one logger received between a node's `Up` event and the following `Down`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionLog {
    /// The incarnation of the peer.
    #[serde(rename = "peer_life")]
    pub peer_incarnation: u64,
    /// The number of messages received in each stream.
    pub streams: Vec<Received>,
    /// Why the session ended, if it has.
    pub ended: Option<String>,
}

/// How much of one stream arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Received {
    /// Who sent it.
    pub sender: u32,
    /// In which epoch.
    pub epoch: u32,
    /// How many messages.
    pub count: u64,
}

/// What one watcher has observed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchLog {
    /// The number of monitors created.
    pub made: u64,
    /// The number of monitors that have fired.
    pub ended: u64,
    /// The first few monitors that have not fired.
    pub open: Vec<String>,
    /// How often each exit reason was reported.
    pub reasons: BTreeMap<String, u64>,
    /// The reasons of `NodeDown`, in order.
    pub nodes_down: Vec<String>,
    /// The observations of the paired actors on this node.
    #[serde(rename = "ties")]
    pub pairs: Vec<(PairId, PairLog)>,
    /// The violations that it has observed.
    #[serde(rename = "broken")]
    pub violations: Vec<String>,
}
