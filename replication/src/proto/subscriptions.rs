//! The actors that subscribe to a service's data. Each gets a snapshot, and then every change.
//!
//! A subscriber that is too slow gets no changes for a while, and then a new snapshot. The driver detects slow
//! subscribers, and this module keeps track of them.

use std::time::Duration;

use starlings_runtime::AnyPid;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::RECHECK_INTERVAL;

/// The maximum number of subscriptions to one service on one node; further ones are refused. 64 Ki allows one for each of
/// many actors, and still exposes a leak.
pub const SUBSCRIPTIONS_MAX: usize = 1 << 16;

/// There are [`SUBSCRIPTIONS_MAX`] subscriptions already.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the limit of {SUBSCRIPTIONS_MAX} subscriptions is reached: cancel unused subscriptions")]
pub struct TooMany;

/// The subscriptions to one service, by topic. A number is never used twice.
#[derive(Debug)]
pub struct Subscriptions<T> {
    last_number: u64,
    all: OrdMap<u64, Subscription<T>>,
    /// Indexed by topic. `None` holds the subscriptions to all topics.
    by_topic: OrdMap<Option<T>, OrdSet<u64>>,
    /// By the serial of the local subscriber.
    by_subscriber: OrdMap<u64, OrdSet<u64>>,
    lagging: OrdSet<u64>,
    /// When to check next whether the lagging subscribers have room again.
    poll_at: Duration,
}

/// One subscription.
#[derive(Debug, Clone)]
pub struct Subscription<T> {
    /// The topic, or `None` for all topics.
    pub topic: Option<T>,
    /// The actor that gets the events.
    pub subscriber: AnyPid,
}

impl<T> Default for Subscriptions<T> {
    fn default() -> Self {
        let (all, by_topic, by_subscriber, lagging) = Default::default();
        Self { last_number: 0, all, by_topic, by_subscriber, lagging, poll_at: Duration::ZERO }
    }
}

impl<T: Ord + Clone> Subscriptions<T> {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Subscribes an actor, and returns the number of the subscription.
    ///
    /// # Errors
    /// [`TooMany`]; nothing has changed.
    pub fn add(&mut self, topic: Option<T>, subscriber: AnyPid) -> Result<u64, TooMany> {
        if self.all.len() >= SUBSCRIPTIONS_MAX {
            return Err(TooMany);
        }
        self.last_number += 1;
        self.by_topic.entry(topic.clone()).or_default().insert(self.last_number);
        self.by_subscriber.entry(subscriber.serial()).or_default().insert(self.last_number);
        self.all.insert(self.last_number, Subscription { topic, subscriber });
        Ok(self.last_number)
    }

    /// Removes a subscription. Returns `false` if there is none with this number.
    pub fn remove(&mut self, number: u64) -> bool {
        let Some(Subscription { topic, subscriber }) = self.all.remove(&number) else {
            return false;
        };
        self.lagging.remove(&number);
        take_from(&mut self.by_topic, &topic, number);
        take_from(&mut self.by_subscriber, &subscriber.serial(), number);
        true
    }

    /// Removes the subscriptions of a local actor that has exited.
    pub fn forget(&mut self, subscriber: &AnyPid) {
        for number in self.numbers_of(subscriber) {
            self.remove(number);
        }
    }

    /// Returns the subscriptions of a local actor.
    #[must_use]
    pub fn numbers_of(&self, subscriber: &AnyPid) -> Vec<u64> {
        self.by_subscriber.get(&subscriber.serial()).into_iter().flatten().copied().collect()
    }

    /// Returns, in order, the subscriptions to notify of a change to a topic. Lagging subscriptions are left out.
    pub fn of(&self, topic: &T) -> Vec<u64> {
        if self.all.is_empty() {
            return Vec::new();
        }
        let one = self.by_topic.get(&Some(topic.clone()));
        let all = [one, self.by_topic.get(&None)].into_iter().flatten().flatten();
        all.filter(|number| !self.lagging.contains(number)).copied().collect()
    }

    /// One subscription.
    #[must_use]
    pub fn get(&self, number: u64) -> Option<&Subscription<T>> {
        self.all.get(&number)
    }

    /// Marks a subscription as lagging. It gets nothing until [`Subscriptions::catch_up`].
    pub fn lag(&mut self, number: u64) {
        if self.all.contains_key(&number) {
            self.lagging.insert(number);
        }
    }

    /// Returns the lagging subscriptions, if there are any and it is time to check whether their subscribers have room.
    pub fn lagging(&mut self, now: Duration) -> Option<Vec<u64>> {
        if self.lagging.is_empty() || now < self.poll_at {
            return None;
        }
        self.poll_at = now + RECHECK_INTERVAL;
        Some(self.lagging.iter().copied().collect())
    }

    /// When [`Subscriptions::lagging`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        (!self.lagging.is_empty()).then_some(self.poll_at)
    }

    /// Marks a subscription as no longer lagging. The caller sends the subscriber a new snapshot.
    pub fn catch_up(&mut self, number: u64) {
        self.lagging.remove(&number);
    }
}

fn take_from<K: Ord>(index: &mut OrdMap<K, OrdSet<u64>>, key: &K, number: u64) {
    if let Some(numbers) = index.get_mut(key) {
        numbers.remove(&number);
        if numbers.is_empty() {
            index.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use starlings_runtime::{Incarnation, NodeInstance};

    use super::*;

    fn pid(serial: u64) -> AnyPid {
        let node = "a@h".parse().unwrap();
        AnyPid::unbound(NodeInstance { node, incarnation: Incarnation(1) }, serial)
    }

    #[test]
    fn a_change_reaches_those_who_follow_its_topic_or_everything() {
        let mut all = Subscriptions::default();
        let one = all.add(Some("g"), pid(1)).unwrap();
        let every = all.add(None, pid(1)).unwrap();
        let other = all.add(Some("h"), pid(2)).unwrap();
        assert_eq!((all.of(&"g"), all.of(&"h")), (vec![one, every], vec![other, every]));
        all.lag(one);
        assert_eq!(all.of(&"g"), [every]);
        all.catch_up(one);
        all.forget(&pid(1));
        assert_eq!((all.of(&"g"), all.of(&"h")), (vec![], vec![other]));
        assert!(all.remove(other) && !all.remove(other) && all.is_empty());
    }

    #[test]
    fn subscriptions_are_bounded() {
        let mut all = Subscriptions::default();
        for _ in 0..SUBSCRIPTIONS_MAX {
            all.add(Some(1), pid(1)).unwrap();
        }
        assert_eq!(all.add(None, pid(1)), Err(TooMany));
        all.forget(&pid(1));
        assert!(all.add(None, pid(1)).is_ok());
    }
}
