//! Supervisors and owned children: OTP's rules in `local`, and faults of children, of nodes and of the network.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

#[expect(dead_code, reason = "the tests of actors use the rest")]
#[path = "../actors/bridge.rs"]
mod bridge;
#[path = "../actors/captured_log.rs"]
mod captured_log;
mod children;
mod control;
mod failover;
mod finishing;
#[expect(dead_code, reason = "the tests of actors use the rest")]
#[path = "../actors/fixture.rs"]
mod fixture;
mod hand_on;
#[path = "../actors/hanging.rs"]
mod hanging;
mod lifetimes;
mod local;
mod part;
mod pending;
#[expect(dead_code, reason = "the tests of actors use the rest")]
#[path = "../actors/puppet.rs"]
mod puppet;
mod random_trees;
mod replaced;
mod reports;
mod restart_groups;
mod singletons;
mod standby;
mod starts;
mod units;

use part::Part;
use starlings::{Node, NodeBuilder};
use starlings_fixtures::Fallible;

/// Starts a node that runs no children for other nodes.
async fn boss(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.start().await?)
}

async fn host(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.spawnable::<Part>().start().await?)
}
