//! An observer outside of the cluster connects with the nodes that its peers have sessions with.
//!
//! It is a hidden node, and those take no part in the mesh.

use std::collections::BTreeMap;
use std::time::Duration;

use starlings::NodeExt as _;
use starlings::inspection::{Query, peers_in};
use tokio::task::JoinSet;

use crate::answers::Answers;

/// Time between two rounds. 2 s: as often as the page asks.
const ROUND: Duration = Duration::from_secs(2);

/// Peers that are asked in one round, in turn. Count. In a mesh each of them knows all nodes.
const ASKED_AT_ONCE: usize = 3;

/// Nodes that are learnt from one peer, and that are connected with in all. Count.
const NODES_MAX: usize = 500;

pub(crate) async fn drive(answers: &Answers) {
    let node = answers.node();
    for round in 0_usize.. {
        let (known, mut found) = (answers.nodes(), BTreeMap::new());
        let first = round.wrapping_mul(ASKED_AT_ONCE) % known.len().max(1);
        for peer in known.iter().cycle().skip(first).take(ASKED_AT_ONCE.min(known.len())) {
            let asked = answers.ask(peer, Query::new("sessions").limit(NODES_MAX));
            if let Some(Ok(report)) = asked.within(ROUND).await.last.as_ref().map(|it| &it.report) {
                found.extend(peers_in(report));
            }
        }
        found.retain(|peer, _| !known.contains(peer));
        let mut dials = JoinSet::new();
        for (peer, address) in found.into_iter().take(NODES_MAX.saturating_sub(known.len())) {
            let dial = node.connect_to(&peer);
            let dial = address.into_iter().fold(dial, |dial, address| dial.at(address));
            dials.spawn(async move {
                if let Err(error) = dial.await {
                    tracing::debug!(%peer, %error, "the observer does not reach a node");
                }
            });
        }
        tokio::join!(dials.join_all(), tokio::time::sleep(ROUND));
    }
}
