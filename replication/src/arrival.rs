//! Waits for the first data of a node's peers, for as long as that keeps arriving.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::services::{DELAY_NOTICE_INTERVAL, NodeForServices};
use starlings_runtime::{Escaped, Node, NodeInstance};
use tokio::time::timeout;

use crate::driver::Service;
use crate::services::Services;

/// How long the data may make no progress. 30 s outlasts the detection of a silent peer, and the wait for its return.
const STALL_MAX: Duration = Duration::from_secs(30);

/// Awaits `arrival`, a wait for the data of `services`. Meanwhile, the starts of actors on this node do not time out.
///
/// # Errors
/// What is missing, if the data has made no progress for 30 s.
pub async fn while_arriving(
    node: &Node,
    services: &[Arc<dyn Service>],
    arrival: impl Future<Output = ()>,
) -> Result<(), String> {
    let progress = || {
        let arrived = services.iter().map(|service| service.arrived());
        arrived.fold(node.nodes().len() as u64, u64::wrapping_add)
    };

    // Time is counted in steps, so that a pause of this process does not count as the silence of its peers.
    let mut arrival = pin!(arrival);
    let mut latest = None;
    let mut stalled_for = Duration::ZERO;
    while let Some(step) = wait_one_step(node, &mut arrival).await {
        node.delay_starts();
        let current = Some(progress());
        if current == latest {
            stalled_for += step;
        } else {
            latest = current;
            stalled_for = Duration::ZERO;
        }

        if stalled_for >= STALL_MAX {
            return Err(format!("for {} s, {}", STALL_MAX.as_secs(), missing(node, services)));
        }
    }
    Ok(())
}

/// Returns how much time the peers have had in this step, or `None` if their data has arrived.
#[expect(
    clippy::disallowed_methods,
    reason = "a paused clock jumps ahead while other threads run the handshakes"
)]
async fn wait_one_step(node: &Node, arrival: impl Future<Output = ()>) -> Option<Duration> {
    let began = node.joins_in_real_time().then(std::time::Instant::now);
    timeout(DELAY_NOTICE_INTERVAL, arrival).await.err()?;
    Some(began.map_or(DELAY_NOTICE_INTERVAL, |began| began.elapsed().min(DELAY_NOTICE_INTERVAL)))
}

/// Says what the node is waiting for, and what to check.
fn missing(node: &Node, services: &[Arc<dyn Service>]) -> String {
    const REMEDY: &str = "check whether a peer is overloaded, or has blocked its threads";
    let all = Services::of(node);
    if !all.has_discovered() {
        return "the search for peers has not finished: check the discovery strategies".to_owned();
    }

    let names = |peers: &[NodeInstance]| {
        Vec::from_iter(peers.iter().map(|peer| peer.node.as_str())).join(", ")
    };
    if let Some(service) = services.iter().find(|service| !service.is_ready()) {
        let (name, peers) = (Escaped(service.name()), names(&all.nodes_of(service.name())));
        return format!("no data of {name} has arrived from {peers}: {REMEDY}");
    }

    let connected = node.nodes().into_iter().filter_map(|name| node.connected_instance(&name));
    let silent: Vec<_> = connected.filter(|peer| all.awaits_data_of(peer)).collect();
    format!("no names or groups have arrived from {}: {REMEDY}", names(&silent))
}
