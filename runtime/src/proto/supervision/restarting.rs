//! Whether a child that ended is restarted, and which others with it. Source: `supervisor:do_restart/3`;
//! for children on other nodes D43 in `docs/contributing/decisions.md`.

use std::collections::VecDeque;
use std::time::Duration;

use super::children::{Child, ChildKey, Life};
use super::departures::{Sign, SignKind};
use super::ending::EndCause;
use super::rules::{Restart, Strategy};
use super::tracks::Purpose;
use super::{Outbox, State};
use crate::pid::AnyPid;
use crate::reason::ExitReason;

impl State {
    /// Handles a child that ended by itself.
    pub(super) fn deal_with_end(
        &mut self,
        now: Duration,
        key: ChildKey,
        pid: &AnyPid,
        outbox: &mut Outbox,
    ) {
        let Some(child) = self.children.get_mut(key) else { return };
        // The child may have been restarted or stopped with its group meanwhile.
        let Life::Ended { pid: ended, reason, since } = &child.life else { return };
        if ended != pid {
            return;
        }
        let elsewhere = *pid.node() != self.own;
        let kind = SignKind::of_end(reason).filter(|_| elsewhere);
        let sign = kind.map(|kind| Sign { node: pid.node().clone(), kind, began: child.began });
        let abnormal = match reason {
            ExitReason::Normal | ExitReason::Shutdown => false,
            ExitReason::Killed
            | ExitReason::NoProc
            | ExitReason::NoConnection
            | ExitReason::Panic(_)
            | ExitReason::Error(_)
            | ExitReason::Custom { .. } => true,
        };
        let up = now.saturating_sub(*since);
        if child.rules.backoff.as_ref().is_some_and(|backoff| up >= backoff.reset_after) {
            child.streak = 0;
        }
        let is_wanted = match child.rules.restart {
            Restart::Permanent => true,
            Restart::Transient => abnormal,
            Restart::Temporary => false,
        };
        if is_wanted && !child.is_drained {
            return self.restart(now, key, sign, outbox);
        }
        let significant = child.rules.significant;
        self.settle(key, outbox);
        if significant {
            self.consider_auto_shutdown(outbox);
        }
    }

    /// Notes that a child is not to be restarted when this life of it ends.
    pub(super) fn on_drained(&mut self, pid: &AnyPid) {
        if let Some(child) = self.children.by_pid(pid).and_then(|key| self.children.get_mut(key)) {
            child.is_drained = true;
        }
    }

    /// Repeats a start that failed during a restart. That is one more restart.
    pub(super) fn try_again(&mut self, now: Duration, key: ChildKey, outbox: &mut Outbox) {
        let Some(child) = self.children.get(key) else { return };
        if child.life == Life::Retrying {
            let (kind, began) = (SignKind::Lost, child.began);
            let sign = child.lost_with.clone().map(|node| Sign { node, kind, began });
            self.restart(now, key, sign, outbox);
        }
    }

    /// Starts a child after the delay of its restart. The restart was counted when it was decided.
    pub(super) fn start_delayed(
        &mut self,
        now: Duration,
        key: ChildKey,
        at: Duration,
        outbox: &mut Outbox,
    ) {
        let Some(child) = self.children.get(key) else { return };
        if child.life == (Life::Waiting { at }) {
            let is_stopped = |key: &ChildKey| {
                self.children.get(*key).is_none_or(|child| child.life == Life::Stopped)
            };
            // Children that were terminated meanwhile stay stopped.
            let starts = self.group(key).filter(|key| !is_stopped(key)).collect();
            self.start_group(now, key, starts, outbox);
        }
    }

    /// One burst of bad casts counts as one failure. The runtime reports only a limited number of these crashes.
    pub(super) fn on_inherited_crash(&mut self, pid: &AnyPid) {
        if let Some(child) = self.children.by_pid(pid).and_then(|key| self.children.get_mut(key)) {
            child.is_exempt_from_intensity = true;
        }
    }

    fn restart(&mut self, now: Duration, key: ChildKey, sign: Option<Sign>, outbox: &mut Outbox) {
        let is_exempt_from_intensity = |child: &mut Child| {
            std::mem::take(&mut child.is_exempt_from_intensity)
                || child.is_standby()
                || child.lacks_node
        };
        if !self.children.get_mut(key).is_some_and(is_exempt_from_intensity)
            && !self.is_within_intensity(now, sign)
        {
            self.settle(key, outbox);
            return self.end(ExitReason::Shutdown, EndCause::Intensity, outbox);
        }
        let Some(child) = self.children.get_mut(key) else { return };
        child.restarts += 1;
        let delay = child.next_delay(&self.standby, || self.chance.draw());
        if delay.is_zero() {
            return self.start_group(now, key, self.group(key).collect(), outbox);
        }
        self.children.set_life(key, Life::Retrying);
        let stops = self.others(key);
        let purpose = Purpose::Delay(key, now.saturating_add(delay));
        self.operate(now, self.track_of(key), purpose, stops, VecDeque::new(), outbox);
    }

    /// Counts one more restart, unless it belongs to a node's departure that was counted before. Returns
    /// whether the restarts are still within the intensity.
    fn is_within_intensity(&mut self, now: Duration, sign: Option<Sign>) -> bool {
        let at = self.tracks.arrival();
        if sign.as_ref().is_some_and(|sign| self.departures.explain(now, sign, at)) {
            return true;
        }
        if let Some(sign) = sign {
            self.departures.note(now, sign, at);
        }
        self.recent.allows(now)
    }

    /// Stops the rest of a child's group, and starts the children in `starts`.
    fn start_group(
        &mut self,
        now: Duration,
        key: ChildKey,
        starts: VecDeque<ChildKey>,
        outbox: &mut Outbox,
    ) {
        // An earlier child may fail to start, and be terminated: then this one is not started either.
        self.children.set_life(key, Life::Stopped);
        let stops = self.others(key);
        self.operate(now, self.track_of(key), Purpose::Restart, stops, starts, outbox);
    }

    /// The children to stop before a child that has ended is restarted.
    fn others(&self, key: ChildKey) -> Vec<ChildKey> {
        self.group(key).filter(|other| *other != key).collect()
    }

    /// The children that are restarted with a child, including itself, in start order.
    pub(super) fn group(&self, key: ChildKey) -> impl Iterator<Item = ChildKey> {
        let first = match self.rules.strategy {
            Strategy::OneForAll => ChildKey(0),
            Strategy::OneForOne | Strategy::RestForOne | Strategy::Dynamic => key,
        };
        let alone = !self.rules.strategy.is_grouped();
        self.children.keys_from(first).take(if alone { 1 } else { usize::MAX })
    }
}
