//! What a node remembers of the faults in which it has lost its peers. The [merits](super::merit) of its claims depend on that.

use std::time::Duration;

use starlings_replication::proto::SessionLoss;
use starlings_runtime::NodeInstance;
use starlings_runtime::ordered::OrdMap;

use super::wire::Presence;

/// Losses that follow each other within this time are one fault. A node notices all losses of a partition within it.
const FAULT_GAP_MAX: Duration = Duration::from_secs(10);

/// The most lost peers that are remembered. Beyond it, the earliest loss is forgotten.
const LOST_MAX: usize = 1024;

/// A fault, as this node has experienced it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) began: Duration,
    pub(super) presence: Presence,
}

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// A peer stays when it returns, because its claims may take long to arrive.
    by_peer: OrdMap<NodeInstance, Fault>,
    /// The latest fault, with the time of its last loss.
    latest: Option<(Fault, Duration)>,
    /// The peers that it has taken, and that have not returned.
    missing: Vec<NodeInstance>,
}

impl Losses {
    pub(super) fn on_lost(&mut self, now: Duration, loss: &SessionLoss<'_>) {
        let Some(peer) = loss.peer else { return };
        let mut fault = self.ongoing(now).unwrap_or_else(|| {
            self.missing.clear();
            Fault { began: now, presence: Presence::Present }
        });
        self.missing.push(peer.clone());

        if loss.was_paused {
            fault.presence = Presence::Paused;
        } else if self.missing.len() > loss.present {
            fault.presence = fault.presence.min(Presence::SmallerSide);
        }
        self.latest = Some((fault, now));
        for peer in &self.missing {
            self.by_peer.insert(peer.clone(), fault);
        }

        if self.by_peer.len() > LOST_MAX
            && let Some((earliest, _)) = self.by_peer.iter().min_by_key(|(_, fault)| fault.began)
        {
            let earliest = earliest.clone();
            self.by_peer.remove(&earliest);
            self.missing.retain(|peer| *peer != earliest);
        }
    }

    /// A peer has connected. A later incarnation shows that the lost one was on no other side.
    pub(super) fn on_met(&mut self, peer: &NodeInstance) {
        self.missing.retain(|missing| missing.node != peer.node);
    }

    /// Returns the fault that has kept this node and a peer apart. A pause also counts against nodes that have joined meanwhile.
    pub(super) fn fault_with(&self, now: Duration, peer: &NodeInstance) -> Option<Fault> {
        let pause = self.ongoing(now).filter(|fault| fault.presence == Presence::Paused);
        self.by_peer.get(peer).copied().or(pause)
    }

    fn ongoing(&self, now: Duration) -> Option<Fault> {
        let (fault, last_loss) = self.latest?;
        (now <= last_loss + FAULT_GAP_MAX).then_some(fault)
    }
}
