//! What a node remembers of the faults in which it has lost its peers. The [merits](super::merit) of its claims depend on that.

use std::time::Duration;

use starlings_replication::internal::proto::SessionLoss;
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::ordered::OrdMap;

use super::wire::Presence;

/// Losses that follow each other within this time are one fault. A node notices all losses of a partition within it.
const FAULT_GAP_MAX: Duration = Duration::from_secs(10);

/// The most lost peers that are remembered. Beyond it, the earliest loss is forgotten.
const LOST_MAX: usize = 1024;

/// The loss of a peer, as this node has experienced it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) began: Duration,
    pub(super) presence: Presence,
}

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// A peer stays when it returns, because its claims may take long to arrive.
    by_peer: OrdMap<NodeInstance, Fault>,
    last_loss_at: Duration,
    /// When this node last lost a peer because it had been paused itself.
    paused_at: Option<Duration>,
    /// The peers that the latest fault has taken, and that have not returned.
    missing: Vec<NodeInstance>,
}

impl Losses {
    pub(super) fn on_lost(&mut self, now: Duration, loss: &SessionLoss<'_>) {
        let Some(peer) = loss.peer else { return };
        if now > self.last_loss_at + FAULT_GAP_MAX {
            self.missing.clear();
        }
        self.last_loss_at = now;
        self.missing.push(peer.clone());

        let mut presence = Presence::Present;
        if loss.was_paused {
            presence = Presence::Paused;
            self.paused_at = Some(now);
        }
        self.by_peer.insert(peer.clone(), Fault { began: now, presence });
        if self.missing.len() > loss.present {
            for peer in &self.missing {
                if let Some(fault) = self.by_peer.get_mut(peer) {
                    fault.presence = fault.presence.min(Presence::SmallerSide);
                }
            }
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
        let paused_at = self.paused_at.filter(|at| now <= *at + FAULT_GAP_MAX);
        let pause = paused_at.map(|began| Fault { began, presence: Presence::Paused });
        self.by_peer.get(peer).copied().or(pause)
    }
}
