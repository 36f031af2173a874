//! Ends the links and monitors that depended on a lost session.
//!
//! A *connection epoch* is the time between two losses of a peer's sessions. Each bond belongs to the epoch in which
//! this side's signal was sent, and a loss ends the bonds of its own epoch and of earlier ones. Epochs are needed
//! because this actor may send a signal after a loss, but before it is notified of that loss. The signal then travels
//! over the next session, so its bond must survive on both sides.
//!
//! An actor may have any number of monitors on the lost node. They are marked as lost, and a single notice in the
//! mailbox replaces their `Down`s. When the actor reads the notice, it takes the `Down`s one by one. This makes it fast
//! to notify all actors of a loss, and avoids storing an event for each monitor.

use std::ops::Bound;

use super::{Bonds, Effect, Link, LinkState, MonitorEntry, MonitorState};
use crate::actor::events::{Down, MonitorRef};
use crate::identity::NodeInstance;
use crate::links::signal::Signal;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// The epoch of a bond that the other side requested. The next loss always ends such a bond, which is correct because
/// no session begins until all actors have been notified of the previous loss.
pub(super) const EPOCH_REMOTE_REQUEST: u64 = 0;

/// The epoch of a bond whose signal has not been sent yet. No loss ends such a bond.
const EPOCH_UNSENT: u64 = u64::MAX;

/// The bonds that ended when a session was lost.
#[derive(Debug)]
pub(crate) struct Loss {
    /// The effect of each link that ended.
    pub(crate) links: Vec<Effect>,
    /// The notice for the mailbox, if monitors ended.
    pub(crate) monitors: Option<LostMonitors>,
    /// Whether no bond with that node remains.
    pub(crate) is_last: bool,
}

/// The monitors that ended with one loss, and whose `Down`s the actor has not taken yet.
#[derive(Debug)]
pub(crate) struct LostMonitors {
    loss: u64,
    reason: ExitReason,
    /// The last monitor whose `Down` the actor has taken.
    last_taken: Option<MonitorRef>,
}

impl Bonds {
    /// Records that this signal is about to be sent to `other`.
    pub(crate) fn on_signal_queued(&mut self, other: &AnyPid, signal: &Signal) {
        if let Some(epoch) = self.epoch_of(other, signal) {
            *epoch = EPOCH_UNSENT;
        }
    }

    /// Records the outcome of sending `signal`, which must be the latest signal about its bond.
    ///
    /// `sent` is the epoch in which the signal was sent, or the reason why it cannot arrive. If that epoch differs from
    /// `current_epoch`, the other side may already have lost the bond, so the bond ends on this side too. `unlink` is a
    /// ref to use for an unlink, and is set if the signal was queued in an earlier epoch than it was sent in.
    pub(crate) fn on_signal_sent(
        &mut self,
        other: &AnyPid,
        signal: &Signal,
        sent: Result<u64, ExitReason>,
        current_epoch: u64,
        unlink: Option<u64>,
    ) -> Effect {
        let Some(bond_epoch) = self.epoch_of(other, signal) else {
            let (Signal::Link { from }, Some(unlink)) = (signal, unlink) else {
                return Effect::Nothing;
            };
            // The other side unlinked before it received this request. It forgot that unlink when the session was lost,
            // and will treat the request as a new link, so this side must unlink.
            let state = LinkState::Unlinking(unlink);
            self.links.insert(other.clone(), Link { state, ..Link::new(EPOCH_UNSENT) });
            return Effect::Answer(other.clone(), Signal::Unlink { from: from.clone(), unlink });
        };
        let reason = match sent {
            Ok(epoch) if epoch == current_epoch => {
                *bond_epoch = epoch;
                return Effect::Nothing;
            }
            Ok(_) => ExitReason::NoConnection,
            Err(reason) => reason,
        };
        if let Signal::Monitor { monitor, .. } = signal {
            return self.on_down(*monitor, other.clone(), reason);
        }
        match self.links.get_mut(other).filter(|link| link.is_requested_by_other) {
            // The other side did not receive the signal, but has requested the link itself, so the link exists there.
            Some(link) => {
                *link = Link::new(EPOCH_REMOTE_REQUEST);
                Effect::Bonded(other.clone())
            }
            None => self.on_exit(other.clone(), reason, true),
        }
    }

    /// The epoch of the bond that a signal creates or ends on the other side.
    fn epoch_of(&mut self, other: &AnyPid, signal: &Signal) -> Option<&mut u64> {
        match signal {
            Signal::Link { .. } | Signal::Unlink { .. } => {
                self.links.get_mut(other).map(|link| &mut link.epoch)
            }
            Signal::Monitor { monitor, .. } => {
                self.monitors.get_mut(monitor).map(|entry| &mut entry.epoch)
            }
            Signal::UnlinkAck { .. }
            | Signal::Exit { .. }
            | Signal::Stop { .. }
            | Signal::Drain(_)
            | Signal::Kill
            | Signal::Demonitor { .. }
            | Signal::Down { .. } => None,
        }
    }

    /// Ends the bonds with `node` that belong to `epoch` or an earlier one, with the given reason. The monitors that
    /// the node's actors have on this actor are removed.
    pub(crate) fn lose(&mut self, node: &NodeInstance, epoch: u64, reason: &ExitReason) -> Loss {
        self.watchers.retain(|(watcher, _), _| watcher.instance() != node);
        self.loss_count += 1;
        let loss = self.loss_count;
        let last_taken = None;
        let mut monitors = None;
        let is_lost = |entry: &&mut MonitorEntry| {
            let depends_on_session = entry.epoch <= epoch && entry.target.instance() == node;
            depends_on_session && entry.state == MonitorState::Active
        };
        for entry in self.monitors.values_mut().filter(is_lost) {
            entry.state = MonitorState::Lost(loss);
            monitors.get_or_insert_with(|| LostMonitors {
                loss,
                reason: reason.clone(),
                last_taken,
            });
        }
        let mut ended = Vec::new();
        for (pid, link) in self.links.iter_mut().filter(|(pid, _)| pid.instance() == node) {
            link.is_requested_by_other = false;
            if link.epoch <= epoch {
                ended.push(pid.clone());
            }
        }
        let exits = ended.into_iter().map(|from| self.on_exit(from, reason.clone(), true));
        let links = exits.collect();
        let is_last = !self.reach(node);
        if is_last {
            self.bonded.remove(node);
        }
        Loss { links, monitors, is_last }
    }

    /// Returns the next `Down` of a loss, or `None` after the last one. Skips monitors that have been removed since the
    /// loss.
    pub(crate) fn take_lost(&mut self, lost: &mut LostMonitors) -> Option<Down> {
        let state = MonitorState::Lost(lost.loss);
        let from = lost.last_taken.map_or(Bound::Unbounded, Bound::Excluded);
        let mut remaining = self.monitors.range((from, Bound::Unbounded));
        let monitor = *remaining.find(|(_, entry)| entry.state == state)?.0;
        lost.last_taken = Some(monitor);
        let pid = self.monitors.remove(&monitor)?.target;
        Some(Down { monitor, pid, reason: lost.reason.clone() })
    }
}
