//! The state of a kind, as reported to operators.

#![expect(clippy::disallowed_types, reason = "the public API has std's maps")]

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use starlings_registry::Key;
use starlings_registry::internal::keyed::names;
use starlings_runtime::NodeId;

use super::Kind;
use super::wire::{Mark, Name, Stage};

/// How the shards of a keyed actor type are distributed over the nodes, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KindInfo {
    /// The name of the kind.
    pub name: String,
    /// The nodes that have declared it, and how many shards each has.
    pub nodes: BTreeMap<NodeId, usize>,
    /// How many shards have no owner.
    pub free: usize,
    /// The shards that are moving to or from a node.
    pub moves: Vec<Move>,
    rebalance_status: RebalanceStatus,
}

impl KindInfo {
    /// Returns whether the shards are balanced, are moving, or are waiting to be rebalanced.
    #[must_use]
    pub const fn rebalance_status(&self) -> &RebalanceStatus {
        &self.rebalance_status
    }
}

/// A shard that is moving between nodes. Calls to its keys wait until the move is complete.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Move {
    /// The shard's number.
    pub slot: u16,
    /// The node that currently owns the shard.
    pub on: NodeId,
    /// Why the shard is moving.
    pub cause: MoveCause,
}

/// Why a shard is moving, and so is not accepting messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MoveCause {
    /// Rebalancing: the shard's owner has more than its share, and is giving the shard to the given node.
    EvenedOutTo(NodeId),
    /// The kind is stopping on the node that owns the shard.
    HostStops,
    /// The new owner has taken the shard, and is waiting for the handoff values (`hand_on`) of its actors.
    AwaitsValues,
}

/// The state of rebalancing for the shards of a keyed actor type.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RebalanceStatus {
    /// The shards are balanced: each node has its share.
    Even,
    /// Shards are moving, or are about to move.
    UnderWay,
    /// A node has joined or left, and rebalancing starts after this time. Only nodes that have declared the kind report
    /// this state.
    After(Duration),
    /// Rebalancing is paused, because some nodes that host the kind are not connected to each other.
    Parted,
    /// Nodes have declared the kind differently, so no shards move and no key is reachable. The later declaration stops
    /// within seconds.
    Mismatch(String),
    /// Some nodes have more than their share, because [residents](crate::Keyed::residents) run in all their shards. A
    /// shard moves when its last resident has ended.
    Occupied,
}

pub(super) fn of(now: Duration, names: &names::State, name: &Key, kind: &Kind) -> KindInfo {
    let nodes = kind.candidates.hosts().map(|host| (host.node().clone(), 0)).collect();
    let moves = Vec::new();
    let rebalance_status = RebalanceStatus::Even;
    let mut info =
        KindInfo { name: name.as_str().to_owned(), nodes, free: 0, moves, rebalance_status };
    let shards = match kind.candidates.shape() {
        Some(Ok(shape)) => shape.slots,
        Some(Err(why)) => {
            return KindInfo {
                rebalance_status: RebalanceStatus::Mismatch(why.to_string()),
                ..info
            };
        }
        None => 0,
    };
    for shard in 0..shards {
        let Some(owner) = names.whereis(&Name::of_shard(name, shard)) else {
            info.free += 1;
            continue;
        };
        let on = owner.pid.node().clone();
        *info.nodes.entry(on.clone()).or_default() += 1;
        let cause = Mark::of(owner).and_then(|Mark { stage, next, .. }| match stage {
            Stage::Open => None,
            Stage::Opening => Some(MoveCause::AwaitsValues),
            Stage::Closing => Some(next.map_or(MoveCause::HostStops, MoveCause::EvenedOutTo)),
        });
        info.moves.extend(cause.map(|cause| Move { slot: shard, on, cause }));
    }
    let quiet_in = kind.shards.as_ref().and_then(|shards| shards.quiet_at().checked_sub(now));
    // A node that has withdrawn and is empty has no share.
    let takes_shards = |node| kind.candidates.staying().any(|host| host.node() == node);
    let counts = || {
        info.nodes
            .iter()
            .filter(|(node, count)| **count > 0 || takes_shards(*node))
            .map(|(_, count)| *count)
    };
    let spread = counts().max().zip(counts().min());
    let is_still = info.free == 0 && info.moves.is_empty();
    info.rebalance_status = if kind.views_due_at <= now && !kind.candidates.see_each_other() {
        RebalanceStatus::Parted
    } else if is_still && spread.is_none_or(|(most, least)| most - least <= 1) {
        RebalanceStatus::Even
    } else if is_still && quiet_in.is_none() && kind.candidates.is_any_pinned() {
        RebalanceStatus::Occupied
    } else {
        quiet_in.filter(|_| is_still).map_or(RebalanceStatus::UnderWay, RebalanceStatus::After)
    };
    info
}

impl fmt::Display for MoveCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EvenedOutTo(node) => write!(f, "the shard is being rebalanced to {node}"),
            Self::HostStops => {
                f.write_str("the shard's node is about to stop hosting this keyed actor type")
            }
            Self::AwaitsValues => {
                f.write_str("the shard's new node is waiting for the actors' handoff state")
            }
        }
    }
}

impl fmt::Display for RebalanceStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Even => f.write_str("the shards are balanced"),
            Self::UnderWay => f.write_str("shards are moving between nodes, or are about to move"),
            Self::After(time) => write!(f, "rebalancing starts in {} s", time.as_secs() + 1),
            Self::Occupied => f.write_str("the shards are not balanced, because those with running residents do not move"),
            Self::Parted => f.write_str("rebalancing is paused until all nodes that host this keyed actor type are connected to each other"),
            Self::Mismatch(why) => write!(f, "two nodes declare this keyed actor type differently ({why}): use the same declaration on all nodes"),
        }
    }
}
