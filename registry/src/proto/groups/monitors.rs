//! The monitors of process groups. A monitor gets a snapshot of the members, and then an event for each change.
//!
//! A subscriber whose mailbox is full *lags*: it gets no events until it has room for a new snapshot.
//!
//! Invariant: a monitor's snapshot, with its later events applied, equals [`State::members`] once lost members are removed.

use std::time::Duration;

use starlings_replication::internal::proto::Output;
use starlings_replication::internal::proto::subscriptions::TooMany;
use starlings_runtime::AnyPid;

use super::{Change, Event, Outbox, State};
use crate::key::Key;

/// Identifies a group monitor within one scope on one node. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MonitorId(u64);

/// There are too many monitors already.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", TooMany)]
pub struct TooManyMonitors;

/// Members of groups at one moment.
pub type Snapshot = Vec<(Key, AnyPid)>;

impl State {
    /// Starts monitoring one group or all groups, and returns the current memberships. The monitor gets an event for
    /// every later change, and for no earlier one.
    ///
    /// # Errors
    /// [`TooManyMonitors`]; nothing is watched.
    pub fn monitor(
        &mut self,
        group: Option<Key>,
        subscriber: AnyPid,
        outbox: &mut Outbox,
    ) -> Result<(MonitorId, Snapshot), TooManyMonitors> {
        // Take the snapshot first: it may report lost members, and the new monitor must not get those events.
        let snapshot = self.snapshot(group.as_ref(), outbox);
        let number = self.monitors.add(group, subscriber).map_err(|TooMany| TooManyMonitors)?;
        Ok((MonitorId(number), snapshot))
    }

    /// Cancels a monitor, so that no later event names it. Returns `false` if it does not exist.
    pub fn demonitor(&mut self, MonitorId(number): MonitorId) -> bool {
        self.monitors.remove(number)
    }

    /// The actor that gets the events of a monitor.
    #[must_use]
    pub fn subscriber(&self, MonitorId(number): MonitorId) -> Option<&AnyPid> {
        self.monitors.get(number).map(|subscription| &subscription.subscriber)
    }

    pub(super) fn notify_monitors(
        &self,
        group: Key,
        pid: AnyPid,
        change: Change,
        outbox: &mut Outbox,
    ) {
        let monitors = self.monitors.of(&group).into_iter().map(MonitorId).collect();
        outbox.push(Output::Event(Event::Changed { group, pid, change, monitors }));
    }

    /// Records that the subscriber missed an event. It gets no more until it has room for a snapshot.
    pub fn lag(&mut self, MonitorId(number): MonitorId) {
        self.monitors.lag(number);
    }

    /// Asks the driver to check the subscribers that have missed events, if that check is due.
    pub(super) fn poll_lagging(&mut self, now: Duration, outbox: &mut Outbox) {
        if let Some(lagging) = self.monitors.lagging(now) {
            let lagging = lagging.into_iter().map(MonitorId).collect();
            outbox.push(Output::Event(Event::Lagging(lagging)));
        }
    }

    /// A new snapshot for a monitor whose subscriber was too slow.
    pub fn snapshot_for(
        &mut self,
        MonitorId(number): MonitorId,
        outbox: &mut Outbox,
    ) -> Option<(AnyPid, Snapshot)> {
        let subscription = self.monitors.get(number)?.clone();
        let snapshot = self.snapshot(subscription.topic.as_ref(), outbox);
        Some((subscription.subscriber, snapshot))
    }

    /// Records that the subscriber received the snapshot, and resumes its events.
    pub fn catch_up(&mut self, MonitorId(number): MonitorId) {
        self.monitors.catch_up(number);
    }

    /// Lists the members of one group, or of all. Lost members are removed first, so that no `Left` follows for a member
    /// that the snapshot lacks.
    fn snapshot(&mut self, group: Option<&Key>, outbox: &mut Outbox) -> Snapshot {
        let groups: Vec<Key> = match group {
            Some(group) => vec![group.clone()],
            None => self.groups.keys().cloned().collect(),
        };

        let mut snapshot = Vec::new();
        for group in groups {
            self.remove_lost(&group, outbox);
            let members = self.members(&group);
            snapshot.extend(members.iter().map(|pid| (group.clone(), pid)));
        }
        snapshot
    }
}
