//! A rate limiter on several nodes, with network delay and a continuous stream of requests.

use std::time::Duration;

use starlings_simulator::world::{NetworkConditions, Random, World, run_all, seeds};

use crate::proto::interface::Sizes;
use crate::proto::tests::machine::{Command, Event, Node};

const PERIOD: Duration = Duration::from_secs(1);
const PERIODS: u32 = 6;
const LIMIT: i64 = 50;

/// The time between two requests. One period has four times as many requests as the limit allows.
const GAP: Duration = Duration::from_millis(5);

fn run(seed: u64) {
    let mut random = Random::new(seed);
    let delay = Duration::from_millis(1 + random.below(40));
    let latency_min = if random.chance(500) { delay } else { delay / 2 };
    let conditions = NetworkConditions {
        latency_min,
        latency_max: delay,
        ..NetworkConditions::sessions(&mut random)
    };
    let len = 2 + random.index(5);
    let is_round_robin = random.chance(500);
    let mut world: World<Node> = World::new("rate_limit", seed, len, conditions);
    for node in 0..len {
        world.command(node, Command::Sizes(Sizes::default()));
    }
    world.run_for(Duration::from_secs(30));

    // Requests pass in one burst at the start of each period. The run ends in the middle of the last period.
    let end = world.now() + PERIODS * PERIOD - PERIOD / 3;
    let mut bursts: Vec<i64> = Vec::new();
    let mut passed_at = Duration::ZERO;
    for turn in (0..len).cycle() {
        if world.now() >= end {
            break;
        }
        let node = if is_round_robin { turn } else { random.index(len) };
        let events = world.command(node, Command::CountFor("user".to_owned(), PERIOD));
        if events.iter().any(|event| matches!(event, Event::Counted(sum) if *sum <= LIMIT)) {
            match bursts.last_mut() {
                Some(passed) if world.now() < passed_at + PERIOD / 4 => *passed += 1,
                _ => bursts.push(1),
            }
            passed_at = world.now();
        }
        world.run_for(GAP);
    }

    // Counts that are in transit when the limit is reached pass too, and so may some when a period ends.
    let in_transit =
        i64::try_from(delay.as_millis().div_ceil(GAP.as_millis())).expect("a small number");
    let allowed = LIMIT - in_transit..=LIMIT + 3 * in_transit;
    let is_right = bursts.iter().all(|passed| allowed.contains(passed));
    assert!(
        is_right && u32::try_from(bursts.len()) == Ok(PERIODS),
        "seed {seed}, {len} nodes, {delay:?} apart: {bursts:?} passed, not {PERIODS} times {allowed:?}"
    );
}

// promise: cache.period
#[test]
fn a_rate_limit_admits_its_limit_once_in_each_period() {
    run_all(&seeds(40), run);
}
