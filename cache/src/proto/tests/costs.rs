//! The traffic and the memory of a cache whose replicas lag behind or never return, compared with the size of the cache.

use std::time::Duration;

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{
    Identity, NetworkConditions, Random, Step, World, run_all, seeds,
};

use crate::proto::interface::Sizes;
use crate::proto::tests::invariants::agreement::CacheAgreement;
use crate::proto::tests::machine::{Command, Event, Node};

const KEYS: usize = 10;
const VALUE_BYTES: usize = 4000;
const CACHE_BYTES: usize = KEYS * VALUE_BYTES;

/// How often each key is rewritten in one phase of a run.
const REWRITES: usize = 60;

/// The most that an operation takes on the wire without a value.
const OP_BYTES: usize = 20;

/// Long enough for a session to come back, and for its replicas to catch up.
const SETTLING: Duration = Duration::from_secs(40);

/// No replica holds more than three values of each key, and no key that is only rewritten is ever without a value.
struct HoldsOneCache;

impl Invariant<Node> for HoldsOneCache {
    fn name(&self) -> &'static str {
        "cache memory"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        for event in &step.events {
            if let Event::Changed { key, after: None, .. } = event {
                return Err(format!("{key} has no value"));
            }
        }

        let Some(node) = world.machine(step.node) else { return Ok(()) };
        let writes = (0..KEYS).flat_map(|number| node.cache.writes_of(key(number).as_bytes()));
        let held: usize = writes.map(|write| write.value().len()).sum();
        if held > 3 * CACHE_BYTES {
            return Err(format!("{held} bytes are held for a cache of {CACHE_BYTES}"));
        }
        Ok(())
    }
}

fn key(number: usize) -> String {
    format!("k{number}")
}

fn rewrite(world: &mut World<Node>, times: usize) {
    for _ in 0..times {
        for number in 0..KEYS {
            world.command(0, Command::PutLarge(key(number), VALUE_BYTES));
        }
        world.run_for(Duration::from_millis(5));
    }
}

fn sent_bytes(world: &World<Node>) -> usize {
    let nodes = world.alive().into_iter().filter_map(|node| world.machine(node));
    nodes.map(|node| node.sent_bytes).sum()
}

/// Node 0 writes. Node 1 is first cut off, and then has a link that carries less than is written.
fn run_with_backlog(seed: u64) {
    let mut random = Random::new(seed);
    let conditions = NetworkConditions::sessions(&mut random);
    let len = 2 + random.index(2);
    let mut world: World<Node> = World::new("cache_backlog", seed, len, conditions);
    world.check(CacheAgreement::default());
    world.check(HoldsOneCache);
    for node in 0..len {
        let sizes = Sizes { batch_bytes: VALUE_BYTES, weight: 20, ..Sizes::default() };
        world.command(node, Command::Sizes(sizes));
    }
    if random.chance(500) {
        world.command(0, Command::Limit(1000));
    }
    world.run_for(SETTLING);
    rewrite(&mut world, 1);
    world.run_for(SETTLING);

    world.partition(&[1]);
    world.run_for(SETTLING);
    rewrite(&mut world, REWRITES);
    world.run_for(SETTLING);
    let before = sent_bytes(&world);
    world.heal();
    world.run_for(SETTLING);

    // A value is sent early and with its own operation. A relay may send the same until the writer is connected.
    let sent = sent_bytes(&world) - before;
    let allowed = (len - 1) * (2 * CACHE_BYTES + REWRITES * KEYS * OP_BYTES) + CACHE_BYTES / 4;
    assert!(sent <= allowed, "seed {seed}: {sent} bytes were sent for a cache of {CACHE_BYTES}");
    assert_eq!(world.machine(1).map(Node::entries), world.machine(0).map(Node::entries));

    world.command(0, Command::Refuse(u32::try_from(random.below(200)).unwrap_or(0)));
    rewrite(&mut world, REWRITES);
    world.command(0, Command::Refuse(0));
    world.run_for(SETTLING);
    world.rest();
}

/// All replicas have a limit. One after the other crashes while it writes, and is replaced under another name.
fn run_with_replacements(seed: u64) {
    const LIMIT: usize = 10;

    let mut random = Random::new(seed);
    let conditions = NetworkConditions::sessions(&mut random);
    let mut world: World<Node> = World::new("cache_replacements", seed, 3, conditions);
    for node in 0..world.len() {
        world.command(node, Command::Limit(LIMIT as u64));
    }
    world.run_for(SETTLING);

    for _ in 0..4 {
        let lost = random.index(world.len());
        for number in 0..3 * LIMIT {
            world.command(lost, Command::Put(key(number % (2 * LIMIT)), None));
        }
        world.run_for(random.between(Duration::ZERO, Duration::from_millis(100)));
        world.crash(lost);
        world.restart_as(lost, Identity::Renamed);
        world.run_for(SETTLING);

        for number in 0..3 * LIMIT {
            world.command(random.index(world.len()), Command::Put(key(100 + number), None));
        }
        world.run_for(SETTLING);
        for node in 0..world.len() {
            let held = world.machine(node).map_or(0, |node| node.entries().len());
            assert!(held <= LIMIT, "seed {seed}: node {node} holds {held} entries");
        }
    }
}

#[test]
fn a_lagging_replica_costs_about_as_much_as_the_cache() {
    run_all(&seeds(80), run_with_backlog);
}

#[test]
fn limits_hold_while_replicas_are_lost_for_good() {
    run_all(&seeds(80), run_with_replacements);
}
