//! The monitors of names. A monitor gets the present owner, and then an event for each other owner and each release.
//!
//! A subscriber whose mailbox is full *lags*: it gets no events until it has room for the present owner.
//!
//! Invariant: two consecutive events of a monitor differ in their owner, unless the second says that it has lagged.

use std::time::Duration;

use starlings_replication::internal::proto::subscriptions::{Subscription, Subscriptions, TooMany};
use starlings_runtime::AnyPid;
use starlings_runtime::internal::ordered::OrdMap;

use crate::key::Key;
use crate::proto::groups::TooManyMonitors;

/// Identifies the monitor of a name within one scope on one node. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NameMonitorId(u64);

#[derive(Debug, Default)]
pub(crate) struct Monitors {
    all: Subscriptions<Key>,
    /// The owner of which each monitor was last told, if it was told of one.
    told: OrdMap<u64, AnyPid>,
    /// The lagging monitors whose subscribers the driver is to check for room.
    due: Vec<u64>,
}

/// A monitor whose subscriber is to be told of its name's owner.
#[derive(Debug)]
pub(crate) struct Notice {
    pub(crate) monitor: NameMonitorId,
    pub(crate) name: Key,
    pub(crate) subscriber: AnyPid,
}

impl Monitors {
    /// Adds a monitor whose subscriber knows `owner`.
    pub(crate) fn add(
        &mut self,
        name: Key,
        subscriber: AnyPid,
        owner: Option<&AnyPid>,
    ) -> Result<NameMonitorId, TooManyMonitors> {
        let number = self.all.add(Some(name), subscriber).map_err(|TooMany| TooManyMonitors)?;
        self.on_told(NameMonitorId(number), owner);
        Ok(NameMonitorId(number))
    }

    /// Returns `false` if the monitor does not exist.
    pub(crate) fn remove(&mut self, NameMonitorId(number): NameMonitorId) -> bool {
        self.told.remove(&number);
        self.all.remove(number)
    }

    /// Removes the monitors of a local actor that has exited.
    pub(super) fn forget(&mut self, subscriber: &AnyPid) {
        if self.all.is_empty() {
            return;
        }
        for number in self.all.numbers_of(subscriber) {
            self.remove(NameMonitorId(number));
        }
    }

    /// Returns the monitors of a name that do not lag, and to which `owner` is news.
    pub(crate) fn unaware_of(&self, name: &Key, owner: Option<&AnyPid>) -> Vec<Notice> {
        let mut numbers = self.all.of(name);
        numbers.retain(|number| self.told.get(number) != owner);
        self.notices(numbers)
    }

    /// Records that a subscriber has been sent the present owner.
    pub(crate) fn on_told(&mut self, NameMonitorId(number): NameMonitorId, owner: Option<&AnyPid>) {
        self.all.catch_up(number);
        match owner {
            Some(owner) => self.told.insert(number, owner.clone()),
            None => self.told.remove(&number),
        };
    }

    /// Records that a subscriber has missed an event.
    pub(crate) fn lag(&mut self, NameMonitorId(number): NameMonitorId) {
        self.all.lag(number);
    }

    pub(super) fn poll_lagging(&mut self, now: Duration) {
        self.due = self.all.lagging(now).unwrap_or_default();
    }

    /// Returns the lagging monitors, if it is time to offer them the present owner.
    pub(crate) fn take_lagging(&mut self) -> Option<Vec<Notice>> {
        if self.due.is_empty() {
            return None;
        }
        let due = std::mem::take(&mut self.due);
        Some(self.notices(due))
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.all.deadline()
    }

    fn notices(&self, numbers: Vec<u64>) -> Vec<Notice> {
        let notice = |number| {
            let Subscription { topic, subscriber } = self.all.get(number)?.clone();
            Some(Notice { monitor: NameMonitorId(number), name: topic?, subscriber })
        };
        numbers.into_iter().filter_map(notice).collect()
    }
}
