//! The standby election: individual rules, and failovers among several candidates that learn of events late.

use std::time::Duration;

use super::super::{ChildKey, Sight, Standing, Turns};
use crate::identity::{Incarnation, NodeInstance};
use crate::pid::AnyPid;
use crate::proto::random::Random;

const KEY: ChildKey = ChildKey(1);

/// When the name becomes free, in milliseconds.
const FREE_AT: u64 = 10_000;

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn supervisor(number: usize) -> AnyPid {
    let node = format!("n{number}@h").parse().unwrap();
    AnyPid::unbound(NodeInstance { node, incarnation: Incarnation(1) }, 1)
}

fn standby() -> Turns<ChildKey> {
    let mut election = Turns::default();
    election.enter(Duration::ZERO, KEY);
    election
}

/// Returns how many milliseconds after `from` the candidate is elected.
fn wait(election: &mut Turns<ChildKey>, from: u64, rank: u32, is_lost: bool) -> u128 {
    let mut now = ms(from);
    while !election.look(now, KEY, Sight::Free { rank, is_lost }) {
        now = election.deadline().unwrap();
    }
    (now - ms(from)).as_millis()
}

#[test]
fn a_candidate_waits_for_those_before_it_for_a_lost_node_and_until_it_is_known() {
    assert_eq!([0, 1, 3].map(|rank| wait(&mut standby(), FREE_AT, rank, false)), [0, 2000, 6000]);
    assert_eq!([0, 1].map(|rank| wait(&mut standby(), FREE_AT, rank, true)), [1000, 3000]);
    assert_eq!(wait(&mut standby(), 0, 0, false), 250);
}

#[test]
fn an_owner_in_between_begins_the_turns_again_and_a_taken_name_costs_nothing() {
    let mut election = standby();
    assert_eq!(wait(&mut election, FREE_AT, 1, false), 2000);
    election.note_changed(KEY);
    assert_eq!(wait(&mut election, 2 * FREE_AT, 1, false), 2000);
    assert!(!election.look(ms(3 * FREE_AT), KEY, Sight::Taken));
    assert_eq!(election.deadline(), None);
}

#[test]
fn a_candidate_whose_starts_fail_pauses_longer_each_time_until_another_has_lasted() {
    let mut election = standby();
    let mut now = FREE_AT;
    for pause in [1000, 2000, 4000] {
        election.note_failed(ms(now), KEY);
        election.look(ms(now), KEY, Sight::Taken);
        assert_eq!(election.standing(KEY), Some(Standing::Unfit));
        assert_eq!(wait(&mut election, now, 0, false), pause.into());
        now += pause;
    }
    election.look(ms(now + 30_000), KEY, Sight::Taken);
    assert_eq!(election.standing(KEY), Some(Standing::Ready));
}

#[test]
fn the_holder_comes_first_and_names_spread_over_the_others() {
    let all: Vec<_> = (0..5).map(|it| (supervisor(it), Standing::Ready as u8)).collect();
    let ranks = |standing| -> Vec<_> {
        (0..500).map(|name| Turns::rank(&name.to_string(), (&all[0].0, standing), &all)).collect()
    };
    assert_eq!((ranks(Standing::Holder), ranks(Standing::Unfit)), (vec![0; 500], vec![4; 500]));
    let firsts = ranks(Standing::Ready).into_iter().filter(|rank| *rank == 0).count();
    assert!((70..130).contains(&firsts), "{firsts}");
}

/// Goal: exactly one start succeeds, that of the first working candidate.
/// Method: 2 to 7 candidates see the name become free up to 1.5 s apart, and see the last holder leave up to 200 ms after
/// that. Some candidates are stuck, and start nothing. A claim takes 100 ms to reach the others.
#[test]
fn one_candidate_starts_whenever_each_learns_of_the_exit() {
    for seed in 0..2000 {
        let mut random = Random(seed);
        let len = 2 + random.below(6);
        let name = seed.to_string();
        let is_lost = random.one_in(2);
        let mut all: Vec<_> = (0..len).map(|it| (supervisor(it), Standing::Ready as u8)).collect();
        all.push((supervisor(len), Standing::Holder as u8));
        let mut starts = Vec::new();
        let mut stuck = 0;
        for (number, (me, _)) in all[..len].iter().enumerate() {
            if number > 0 && random.one_in(4) {
                stuck += 1;
                continue;
            }
            let mut now = ms(FREE_AT + random.below(1500) as u64);
            let mut election = standby();
            let left_at = now + ms(random.below(200) as u64);
            loop {
                let seen = if now < left_at { &all[..] } else { &all[..len] };
                let rank = Turns::rank(&name, (me, Standing::Ready), seen);
                if election.look(now, KEY, Sight::Free { rank, is_lost }) {
                    break starts.push(now);
                }
                now = election.deadline().unwrap();
            }
        }
        let first = *starts.iter().min().unwrap();
        assert_eq!(starts.iter().filter(|at| **at <= first + ms(100)).count(), 1, "seed {seed}");
        assert!(first <= ms(FREE_AT + 2500 + 2000 * stuck), "seed {seed}");
    }
}
