//! Actors that follow what a service knows: each gets a snapshot, and then every change.
//!
//! A subscriber that is too slow gets no changes for a while, and then a new snapshot. The driver finds out
//! which one is too slow; this remembers it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_runtime::AnyPid;

/// Most subscriptions to one service of one node; a further one is refused. 64 Ki: one for each of many actors,
/// and a leak still shows.
pub const SUBSCRIPTIONS_MAX: usize = 1 << 16;

/// How often it is looked whether a subscriber that was too slow has room again.
const LAG_LOOK: Duration = Duration::from_millis(100);

/// There are [`SUBSCRIPTIONS_MAX`] subscriptions already.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the limit of {SUBSCRIPTIONS_MAX} subscriptions is reached: cancel unused subscriptions")]
pub struct TooMany;

/// The subscriptions to one service, by topic. A number is never used twice.
#[derive(Debug)]
pub struct Subscriptions<T> {
    made: u64,
    all: BTreeMap<u64, Subscription<T>>,
    /// By topic; without one, those to everything.
    by_topic: BTreeMap<Option<T>, BTreeSet<u64>>,
    /// By the serial of the local subscriber.
    by_subscriber: BTreeMap<u64, BTreeSet<u64>>,
    lagging: BTreeSet<u64>,
    /// When it is looked next whether these have room again.
    look_at: Duration,
}

/// One subscription.
#[derive(Debug, Clone)]
pub struct Subscription<T> {
    /// What it is about; `None` for everything.
    pub topic: Option<T>,
    /// The actor that gets the events.
    pub subscriber: AnyPid,
}

impl<T> Default for Subscriptions<T> {
    fn default() -> Self {
        let (all, by_topic, by_subscriber, lagging) = Default::default();
        Self { made: 0, all, by_topic, by_subscriber, lagging, look_at: Duration::ZERO }
    }
}

impl<T: Ord + Clone> Subscriptions<T> {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Subscribes an actor, and gives the number of the subscription.
    ///
    /// # Errors
    /// [`TooMany`]; nothing has changed.
    pub fn add(&mut self, topic: Option<T>, subscriber: AnyPid) -> Result<u64, TooMany> {
        if self.all.len() >= SUBSCRIPTIONS_MAX {
            return Err(TooMany);
        }
        self.made += 1;
        self.by_topic.entry(topic.clone()).or_default().insert(self.made);
        self.by_subscriber.entry(subscriber.serial()).or_default().insert(self.made);
        self.all.insert(self.made, Subscription { topic, subscriber });
        Ok(self.made)
    }

    /// Ends a subscription; `false` if there is none with this number.
    pub fn remove(&mut self, number: u64) -> bool {
        let Some(Subscription { topic, subscriber }) = self.all.remove(&number) else {
            return false;
        };
        self.lagging.remove(&number);
        take_from(&mut self.by_topic, &topic, number);
        take_from(&mut self.by_subscriber, &subscriber.serial(), number);
        true
    }

    /// An actor of this node has ended: its subscriptions go.
    pub fn forget(&mut self, subscriber: &AnyPid) {
        let numbers = self.by_subscriber.get(&subscriber.serial()).cloned().unwrap_or_default();
        for number in numbers {
            self.remove(number);
        }
    }

    /// The subscriptions that a change of a topic matters to, in order; without those that lag.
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

    /// The subscriber is too slow: it gets nothing until [`Subscriptions::catch_up`].
    pub fn lag(&mut self, number: u64) {
        if self.all.contains_key(&number) {
            self.lagging.insert(number);
        }
    }

    /// The subscriptions that lag, if there are any and it is time to look whether their subscribers have room again.
    pub fn lagging(&mut self, now: Duration) -> Option<Vec<u64>> {
        if self.lagging.is_empty() || now < self.look_at {
            return None;
        }
        self.look_at = now + LAG_LOOK;
        Some(self.lagging.iter().copied().collect())
    }

    /// When [`Subscriptions::lagging`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        (!self.lagging.is_empty()).then_some(self.look_at)
    }

    /// The subscriber has room again, and gets a new snapshot now.
    pub fn catch_up(&mut self, number: u64) {
        self.lagging.remove(&number);
    }
}

fn take_from<K: Ord>(index: &mut BTreeMap<K, BTreeSet<u64>>, key: &K, number: u64) {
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
