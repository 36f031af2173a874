//! The children of a supervisor on several nodes, and the log of their shutdown.

use serde::{Deserialize, Serialize};

/// A child that is to be started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildSetup {
    /// Its number, counted from 1 in start order.
    pub number: u32,
    /// The node to start it on.
    pub on: String,
    /// How it is stopped.
    pub stop: Stop,
    /// Whether it exits when asked to, instead of running until it is killed.
    pub obeys: bool,
}

/// How a child is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stop {
    /// Killed at once.
    Brutal,
    /// Asked to stop, and killed after this many milliseconds.
    AfterMs(u64),
    /// Asked to stop, and waited for without a limit.
    Infinity,
}

/// What a child reports while it stops.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Word")]
pub enum StopReport {
    /// The child was asked to stop.
    Asked {
        /// Which child.
        number: u32,
        /// The children that were alive on its node at that moment, including itself, in order.
        alive: Vec<u32>,
    },
    /// The child has finished its `terminate`.
    Done(u32),
}

/// What a node has seen of the children of its supervisor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildrenLog {
    /// The children's reports, in order of arrival.
    pub words: Vec<StopReport>,
    /// Each child's exit reason, in order of arrival.
    pub downs: Vec<(u32, String)>,
    /// The supervisor's exit reason, and how many milliseconds it took to stop.
    pub ended: Option<(String, u64)>,
    /// The children on this node, of any supervisor.
    pub here: Vec<u32>,
}
