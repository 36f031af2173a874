use std::collections::BTreeMap;
use std::ops::Bound as End;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use starlings_runtime::{Incarnation, NodeInstance};

use crate::proto::state::{Now, Put, State};

const ALL: (End<&[u8]>, End<&[u8]>) = (End::Unbounded, End::Unbounded);

/// A replica, and what it should hold.
struct Both(State, BTreeMap<Vec<u8>, Vec<u8>>);

impl Both {
    fn new(keys: u32) -> Self {
        let node = "a@h".parse().unwrap();
        let state = State::new(NodeInstance { node, incarnation: Incarnation(1) }, 1);
        let mut both = Self(state, BTreeMap::new());
        (0..keys).for_each(|key| both.change(u64::from(key) << 20, 0));
        both
    }

    /// Puts the key that a number names, or removes it.
    fn change(&mut self, number: u64, count: u64) {
        let key = (number >> 20 & 0xffff).to_string().into_bytes();
        if number & 3 == 3 {
            self.0.remove(&key, &mut Vec::new());
            self.1.remove(&key);
            return;
        }
        let value = count.to_le_bytes();
        let put = Put { value: &value, form: 0, ttl: None };
        let now = Now { at: Duration::ZERO, wall_ms: 1 };
        self.0.put(now, &key, &put, &mut Vec::new()).unwrap();
        self.1.insert(key, value.to_vec());
    }

    fn check(&self) {
        let sorted = self.0.table().range(ALL);
        let sorted = sorted.iter().map(|entry| (entry.key(), entry.value()));
        assert!(sorted.eq(self.1.iter().map(|(key, value)| (&key[..], &value[..]))));
    }
}

fn random(seed: &mut u64) -> u64 {
    *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    *seed >> 16
}

/// Goal: whatever changes while the keys are sorted, the order is that of a sorted map.
#[test]
#[ignore = "real time"]
fn what_changes_meanwhile_is_in_the_order() {
    let seeds = if cfg!(starlings_long) { 20 } else { 3 };
    for seed in 0..seeds {
        let mut both = Both::new(20_000);
        let mut random_of = seed;
        let done = AtomicBool::new(false);
        let table = std::sync::Arc::clone(both.0.table());
        std::thread::scope(|scope| {
            let sorting: Vec<_> = (0..2)
                .map(|_| {
                    scope.spawn(|| {
                        table.keep_order();
                        let keys: Vec<_> = table.range(ALL);
                        done.store(true, Relaxed);
                        assert!(keys.is_sorted_by(|one, other| one.key() < other.key()));
                    })
                })
                .collect();
            let mut count = 0;
            while !done.load(Relaxed) || count < 1000 {
                count += 1;
                both.change(random(&mut random_of), count);
            }
            sorting.into_iter().for_each(|thread| thread.join().unwrap());
        });
        both.check();
        (0..1000).for_each(|count| both.change(random(&mut random_of), count));
        both.check();
    }
}

#[test]
#[ignore = "slow"]
fn ranges_are_those_of_a_sorted_map() {
    let mut both = Both::new(5000);
    both.0.table().keep_order();
    let mut seed = 1;
    for _ in 0..1000 {
        let mut end = || {
            let key = (random(&mut seed) & 0x1fff).to_string().into_bytes();
            let kind = random(&mut seed) % 3;
            (key, kind)
        };
        let start = end();
        let last = end();
        let bound = |(key, kind): &(Vec<u8>, u64)| match kind {
            0 => End::Included(key.clone()),
            1 => End::Excluded(key.clone()),
            _ => End::Unbounded,
        };
        let start = bound(&start);
        let last = bound(&last);
        let within = |key: &Vec<u8>| {
            let start = start.as_ref();
            let last = last.as_ref();
            std::ops::RangeBounds::<Vec<u8>>::contains(&(start, last), key)
        };
        let expected = both.1.keys().filter(|key| within(key));
        let start = start.as_ref().map(|key| &key[..]);
        let last = last.as_ref().map(|key| &key[..]);
        let found = both.0.table().range((start, last));
        assert!(found.iter().map(|entry| entry.key()).eq(expected.map(|key| &key[..])));
    }
    both.change(7 << 20 | 3, 0);
    both.check();
}
