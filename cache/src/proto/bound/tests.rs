use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_runtime::{Incarnation, NodeInstance};

use super::Limit;
use super::policy::Policy;
use crate::proto::state::{Now, Put, State};

fn bounded(limit: Limit) -> State {
    let node = "a@h".parse().unwrap();
    let mut state = State::new(NodeInstance { node, incarnation: Incarnation(1) }, 1);
    state.limit(limit, &mut Vec::new());
    state
}

fn put(state: &mut State, key: u32, bytes: usize) {
    let put = Put { value: &vec![1; bytes], form: 0, ttl: None };
    let now = Now { at: Duration::ZERO, wall_ms: 1 };
    state.put(now, &key.to_le_bytes(), &put, &mut Vec::new()).unwrap();
}

fn has(state: &State, key: u32) -> bool {
    state.table().get(&key.to_le_bytes()).is_some()
}

/// Goal: a bound is the bound, whatever the number of cores.
#[test]
fn as_many_entries_are_kept_as_were_asked_for() {
    for most in [1, 2, 3, 10, 400, 5000] {
        let mut state = bounded(Limit::Entries(most));
        for key in 0..3 * u32::try_from(most).unwrap() {
            put(&mut state, key, 10);
            assert!(has(&state, key), "{key}: what was put last is there");
            let len = usize::try_from(most.min(u64::from(key) + 1)).unwrap();
            assert_eq!(state.table().len(), len);
        }
    }
}

#[test]
fn a_value_up_to_the_whole_bound_is_kept() {
    let overhead = 64 + 4;
    let mut state = bounded(Limit::Bytes(1 << 20));
    for (key, bytes) in [1000, 500_000, (1 << 20) - overhead, 300_000, 300_000, 300_000, 300_000]
        .into_iter()
        .enumerate()
    {
        let key = u32::try_from(key).unwrap();
        put(&mut state, key, bytes);
        assert!(has(&state, key), "{bytes}");
    }
    assert_eq!(state.table().len(), 3);
    put(&mut state, 9, (1 << 20) - overhead + 1);
    assert!(!has(&state, 9));
    assert_eq!(state.table().len(), 3, "what does not fit takes no room");
}

#[test]
#[ignore = "slow"]
fn what_is_read_again_and_again_outlives_what_is_read_once() {
    let mut state = bounded(Limit::Entries(1000));
    for key in 0..100_000 {
        put(&mut state, key, 1);
        let hot = key % 100;
        let once = key.saturating_sub(1);
        let _ = (has(&state, hot), key % 7 == 0 && has(&state, once));
    }
    let left = (0..100).filter(|key| has(&state, *key)).count();
    assert_eq!(left, 100);
}

/// Goal: the policy never holds more than its capacity, and knows what it holds.
#[test]
#[ignore = "slow"]
fn a_policy_agrees_with_a_plain_account_of_it() {
    let steps = if cfg!(starlings_long) { 20_000 } else { 2_000 };
    let mut policy = Policy::new(1000);
    let mut held = BTreeMap::new();
    let mut read = BTreeSet::new();
    let mut random = 1_u64;
    for _ in 0..steps {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let hash = random >> 40 & 255;
        let act = random >> 50 & 15;
        let weight = random >> 54 & 127;
        let weight = u32::try_from(weight).unwrap();
        match act {
            0 => {
                policy.remove(hash);
                held.remove(&hash);
            }
            1 => {
                policy.add_fixed(hash);
                held.insert(hash, 0);
            }
            2..5 => drop(read.insert(hash)),
            _ => {
                let weight = if weight == 127 { 1001 } else { weight };
                held.insert(hash, weight);
                for gone in policy.add(hash, weight, |hash| read.contains(&hash) && hash % 3 > 0) {
                    assert!(held.remove(&gone).is_some(), "{gone} was there");
                }
                assert_eq!(held.contains_key(&hash), weight <= 1000);
            }
        }
        assert!(held.values().sum::<u32>() <= 1000);
        assert!((0..256).all(|hash| policy.has(hash) == held.contains_key(&hash)));
    }
}
