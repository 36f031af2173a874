//! The loss of a session: how the bonds that depended on it end.
//!
//! Each bond belongs to the epoch of the other node in which this side's signal was sent, and a loss ends
//! the bonds of its epoch and of earlier ones. This actor may send a signal after a loss, but before it is
//! notified of that loss. The signal then goes over the next session, and its bond stands on both sides.
//!
//! An actor may have any number of monitors on that node. They are marked, and one notice in the mailbox
//! replaces their `Down`s. The actor takes the `Down`s one by one when it reads the notice. So notifying
//! all actors of a loss is quick, and no event is kept for each monitor.

use std::ops::Bound;

use super::{Bonds, Effect, Link, LinkState, Watch, WatchState};
use crate::actor::info::{Down, MonitorRef};
use crate::bond::signal::Signal;
use crate::identity::NodeInstance;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// The epoch of a bond that the other side requested. No session begins before all actors are notified of
/// the previous loss, so the next loss ends this bond.
pub(super) const EPOCH_OF_OTHERS: u64 = 0;

/// The epoch of a bond whose signal is not sent yet: no loss ends it.
const EPOCH_TO_COME: u64 = u64::MAX;

/// What ended with a session.
#[derive(Debug)]
pub(crate) struct Loss {
    /// The effect of each link that ended.
    pub(crate) links: Vec<Effect>,
    /// The notice for the mailbox, if monitors ended.
    pub(crate) monitors: Option<LostMonitors>,
    /// Whether there is no bond with that node any more.
    pub(crate) is_last: bool,
}

/// The monitors that ended with one loss, and whose `Down`s the actor has not taken yet.
#[derive(Debug)]
pub(crate) struct LostMonitors {
    loss: u64,
    reason: ExitReason,
    /// The actor has taken the `Down`s up to this one.
    taken: Option<MonitorRef>,
}

impl Bonds {
    /// Notes that this signal is about to be sent to `other`.
    pub(crate) fn on_signal_queued(&mut self, other: &AnyPid, signal: &Signal) {
        if let Some(epoch) = self.epoch_of(other, signal) {
            *epoch = EPOCH_TO_COME;
        }
    }

    /// Notes the epoch in which this signal, the last one about its bond, was sent, or why it cannot
    /// arrive. If the epoch is another one by `now`, the other side may have lost the bond already: then it
    /// has ended on this side too. `unlink` is a ref for an unlink; it is given if the signal was queued in
    /// an earlier epoch than it was sent in.
    pub(crate) fn on_signal_sent(
        &mut self,
        other: &AnyPid,
        signal: &Signal,
        sent: Result<u64, ExitReason>,
        now: u64,
        unlink: Option<u64>,
    ) -> Effect {
        let Some(of_bond) = self.epoch_of(other, signal) else {
            let (Signal::Link { from }, Some(unlink)) = (signal, unlink) else {
                return Effect::Nothing;
            };
            // The other side unlinked before it got this request. It has forgotten that with the lost
            // session, and takes the request for a new link.
            let state = LinkState::Unlinking(unlink);
            self.links.insert(other.clone(), Link { state, ..Link::new(EPOCH_TO_COME) });
            return Effect::Answer(other.clone(), Signal::Unlink { from: from.clone(), unlink });
        };
        let reason = match sent {
            Ok(epoch) if epoch == now => {
                *of_bond = epoch;
                return Effect::Nothing;
            }
            Ok(_) => ExitReason::NoConnection,
            Err(reason) => reason,
        };
        if let Signal::Monitor { monitor, .. } = signal {
            return self.on_down(*monitor, other.clone(), reason);
        }
        match self.links.get_mut(other).filter(|link| link.is_asked) {
            // The link exists on the other side, which did not get the signal.
            Some(link) => {
                *link = Link::new(EPOCH_OF_OTHERS);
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
                self.monitors.get_mut(monitor).map(|watch| &mut watch.epoch)
            }
            Signal::UnlinkAck { .. }
            | Signal::Exit { .. }
            | Signal::Stop { .. }
            | Signal::Drain { .. }
            | Signal::Kill
            | Signal::Demonitor { .. }
            | Signal::Down { .. } => None,
        }
    }

    /// Ends the bonds that depended on the session with this node, in this epoch, for this reason. Monitors
    /// from that node are forgotten.
    pub(crate) fn lose(&mut self, node: &NodeInstance, epoch: u64, reason: &ExitReason) -> Loss {
        self.watchers.retain(|(watcher, _), _| watcher.instance() != node);
        self.losses += 1;
        let (loss, taken) = (self.losses, None);
        let mut monitors = None;
        let ends = |watch: &&mut Watch| {
            let hangs = watch.epoch <= epoch && watch.target.instance() == node;
            hangs && watch.state == WatchState::Active
        };
        for watch in self.monitors.values_mut().filter(ends) {
            watch.state = WatchState::Lost(loss);
            monitors.get_or_insert_with(|| LostMonitors { loss, reason: reason.clone(), taken });
        }
        let mut ended = Vec::new();
        for (pid, link) in self.links.iter_mut().filter(|(pid, _)| pid.instance() == node) {
            link.is_asked = false;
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

    /// The next `Down` of a loss, without monitors that were ended meanwhile; `None` after the last.
    pub(crate) fn take_lost(&mut self, lost: &mut LostMonitors) -> Option<Down> {
        let state = WatchState::Lost(lost.loss);
        let from = lost.taken.map_or(Bound::Unbounded, Bound::Excluded);
        let mut left = self.monitors.range((from, Bound::Unbounded));
        let monitor = *left.find(|(_, watch)| watch.state == state)?.0;
        lost.taken = Some(monitor);
        let pid = self.monitors.remove(&monitor)?.target;
        Some(Down { monitor, pid, reason: lost.reason.clone() })
    }
}
