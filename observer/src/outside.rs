//! An observer outside of the cluster connects with the nodes that its peers have sessions with.
//!
//! It is a hidden node, and those take no part in the mesh. So it remembers the nodes that it has heard of, and dials them
//! again by itself.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use starlings::inspection::{Query, peers_in};
use starlings::{DownReason, NodeEvent, NodeExt as _, NodeId};
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::answers::Answers;

/// Time between two rounds. 2 s: as often as the page asks.
const ROUND: Duration = Duration::from_secs(2);

/// Peers that are asked in one round, in turn. Count. In a mesh each of them knows all nodes.
const ASKED_AT_ONCE: usize = 3;

/// Nodes that are learnt from one peer, and that are remembered in all. Count.
const NODES_MAX: usize = 500;

/// How long a node is dialled that the others do not know any more. As long as the page misses it.
const MISSED_FOR: Duration = Duration::from_secs(60 * 60);

/// The nodes that the observer has heard of, and that have not shut down.
#[derive(Debug, Default)]
pub(crate) struct Outside(Mutex<BTreeMap<NodeId, Heard>>);

#[derive(Debug)]
struct Heard {
    address: Option<String>,
    at: Instant,
    /// Why the last session ended, or the last dial failed.
    trouble: Option<String>,
}

impl Outside {
    /// The nodes that are not among these, and why.
    pub(crate) fn unreached(&self, connected: &[NodeId]) -> BTreeMap<String, String> {
        let heard = self.0.lock();
        let missing = heard.iter().filter(|(peer, _)| !connected.contains(peer));
        missing.filter_map(|(peer, it)| Some((peer.to_string(), it.trouble.clone()?))).collect()
    }

    pub(crate) async fn drive(&self, answers: &Answers) {
        let rounds = async {
            for round in 0_usize.. {
                self.learn(answers, round).await;
                tokio::join!(self.dial(answers), tokio::time::sleep(ROUND));
            }
        };
        let mut events = answers.node().node_events();
        let sessions = async {
            loop {
                match events.recv().await {
                    Ok(event) => self.on_event(event),
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return,
                }
            }
        };
        tokio::join!(rounds, sessions);
    }

    fn on_event(&self, event: NodeEvent) {
        match event {
            NodeEvent::Up { peer, .. } => self.hear(peer.node, None),
            NodeEvent::Down { peer, reason: DownReason::Shutdown, .. } => {
                self.0.lock().remove(&peer.node);
            }
            NodeEvent::Down { peer, reason, .. } => self.note_trouble(&peer.node, &reason),
        }
    }

    fn hear(&self, peer: NodeId, address: Option<String>) {
        let (mut all, at) = (self.0.lock(), Instant::now());
        if all.len() < NODES_MAX || all.contains_key(&peer) {
            let heard = all.entry(peer).or_insert(Heard { address: None, at, trouble: None });
            (heard.address, heard.at) = (address.or_else(|| heard.address.take()), at);
        }
    }

    fn note_trouble(&self, peer: &NodeId, why: &dyn ToString) {
        self.0.lock().entry(peer.clone()).and_modify(|heard| heard.trouble = Some(why.to_string()));
    }

    async fn learn(&self, answers: &Answers, round: usize) {
        let known = answers.nodes();
        known.iter().for_each(|peer| self.hear(peer.clone(), None));
        // Not while it is alone: then it may be the one that is cut off.
        self.0.lock().retain(|_, heard| known.is_empty() || heard.at.elapsed() < MISSED_FOR);
        let first = round.wrapping_mul(ASKED_AT_ONCE) % known.len().max(1);
        for peer in known.iter().cycle().skip(first).take(ASKED_AT_ONCE.min(known.len())) {
            let known =
                answers.ask(peer, Query::new("sessions").limit(NODES_MAX)).within(ROUND).await;
            // An old answer may name a node that has shut down since.
            let fresh = known.last.as_ref().filter(|answer| answer.at.elapsed() < ROUND / 4);
            if let Some(Ok(report)) = fresh.map(|answer| &answer.report) {
                peers_in(report).into_iter().for_each(|(peer, address)| self.hear(peer, address));
            }
        }
    }

    async fn dial(&self, answers: &Answers) {
        let (known, mut dials) = (answers.nodes(), JoinSet::new());
        for (peer, heard) in self.0.lock().iter().filter(|(peer, _)| !known.contains(peer)) {
            let (peer, dial) = (peer.clone(), answers.node().connect_to(peer));
            let dial = heard.address.iter().fold(dial, |dial, address| dial.at(address));
            dials.spawn(async move { (peer, dial.await) });
        }
        for (peer, outcome) in dials.join_all().await {
            outcome.err().inspect(|error| self.note_trouble(&peer, error));
        }
    }
}
