//! The cache under faults, with a workload like that of real programs.

mod costs;
mod invariants;
mod machine;
mod rate_limit;

use std::collections::BTreeMap;
use std::time::Duration;

use starlings_simulator::swarm::{Trace, Users, assert_repeats, run_under_faults, swarm};
use starlings_simulator::world::{Identity, NetworkConditions, Random, World};

use self::invariants::agreement::CacheAgreement;
use self::invariants::answers::CacheAnswers;
use self::invariants::counters::CacheCounters;
use self::invariants::events::CacheEvents;
use self::invariants::loads::CacheLoads;
use self::invariants::renewals::CacheRenewals;
use self::invariants::truth::CacheTruth;
use self::machine::{Command, Node};

/// The number of contended keys that the invariants watch.
const WATCHED: u64 = 6;

/// The number of keys that are written only with versions. The invariants watch these too.
const VERSIONED: u64 = 2;

/// The size of a large value, which fills a message.
const LARGE_BYTES: usize = 500;

/// The number of counters.
const COUNTERS: u64 = 2;

/// The number of keys that are loaded from a database and removed after each change. As many again are both loaded and
/// put.
const LOADED: u64 = 2;

/// The number of keys in one bulk load. This is several times what the operation log or one message holds.
const BULK: usize = 120;

fn key(kind: &str, number: impl std::fmt::Display) -> String {
    format!("{kind}{number}")
}

/// The workload of a run, with the rate of each kind of command.
struct Programs {
    random: Random,
    /// The values in the database.
    database: BTreeMap<String, u64>,
    /// The relative weights of removals, counts, loads, bulk changes and cache restarts.
    removals: u64,
    counts: u64,
    loads: u64,
    bulks: u64,
    restarts: u64,
    /// In how many of every thousand rounds a node leaves gracefully or comes back.
    goes: u32,
}

impl Programs {
    fn new(seed: u64, goes: u32) -> Self {
        let mut random = Random::new(seed ^ 0x0005_e705);
        let mut often = |most| if random.chance(700) { random.below(most) } else { 0 };
        let (removals, counts, loads) = (often(400), often(300), often(100));
        let (bulks, restarts) = (often(12), often(30));
        Self { random, database: BTreeMap::new(), removals, counts, loads, bulks, restarts, goes }
    }

    /// Sends a random command to one node.
    fn act(&mut self, world: &mut World<Node>, node: usize) {
        let random = &mut self.random;
        let watched = key("k", random.below(WATCHED));
        let versioned = key("v", random.below(VERSIONED));
        let counter = key("c", random.below(COUNTERS));
        let time = Duration::from_millis(random.below(20_000));
        let mut kinds =
            [self.removals, self.counts, self.loads, self.bulks, self.restarts, 40, 400];
        let mut at = random.below(kinds.iter().sum());
        let kind = kinds.iter_mut().position(|often| {
            let is_it = at < *often;
            at = at.saturating_sub(*often);
            is_it
        });
        let commands = match kind {
            Some(0) if random.chance(200) => vec![Command::Remove(counter)],
            Some(0) if random.chance(100) => vec![Command::Remove(versioned)],
            Some(0) => vec![Command::Remove(watched)],
            Some(1) => vec![
                Command::Count(counter, u32::try_from(random.below(9)).unwrap_or(1)),
                Command::CountFor(key("r", 0), time),
            ],
            Some(2) => return self.load(world, node),
            Some(3) if random.chance(500) => {
                (0..BULK).map(|number| Command::Put(key("b", number), None)).collect()
            }
            Some(3) => (0..BULK).map(|number| Command::Remove(key("b", number))).collect(),
            Some(4) => vec![match random.below(7) {
                0 => Command::Reload,
                1 => Command::Reopen,
                2 => Command::Refuse(u32::try_from(random.below(400)).unwrap_or(0)),
                3 => Command::Serve(false),
                4 | 5 => Command::Serve(true),
                _ => Command::Jump(random.below(7_200_000)),
            }],
            Some(5) if random.chance(300) => vec![Command::Await(random.chance(500))],
            Some(5) => vec![Command::Save],
            _ if random.chance(200) => {
                // Versions rise with time, but many arrive out of order.
                let version = world.now().as_secs() + random.below(10);
                vec![Command::PutVersioned(versioned, version)]
            }
            _ if random.chance(100) => vec![Command::PutLarge(watched, LARGE_BYTES); 5],
            _ if random.chance(150) => vec![Command::Put(watched, Some(time))],
            _ => vec![Command::Put(watched, None)],
        };
        for command in commands {
            world.command(node, command);
        }
    }

    /// Renews a key on one node, or changes it while other nodes may be renewing it.
    fn use_session(&mut self, world: &mut World<Node>, node: usize) {
        let random = &mut self.random;
        let [first, second] = CacheRenewals::SESSIONS;
        let session = if random.index(2) == 0 { first } else { second }.to_owned();
        let ttl = random.chance(700).then(|| Duration::from_millis(1 + random.below(20_000)));
        let command = match random.below(20) {
            0..3 => Command::Put(session, ttl),
            3..5 => Command::Remove(session),
            5..7 => Command::Put(CacheRenewals::LASTING.to_owned(), None),
            7..11 => Command::Renew(CacheRenewals::LASTING.to_owned(), None),
            _ => Command::Renew(session, ttl),
        };
        world.command(node, command);
    }

    fn load(&mut self, world: &mut World<Node>, node: usize) {
        if self.random.chance(300) {
            let key = key("e", self.random.below(LOADED));
            let time = Duration::from_millis(self.random.below(3000));
            let command = match self.random.below(4) {
                0 => Command::Put(key, Some(time)),
                1 | 2 => Command::BeginLoad(key, 0),
                _ => Command::EndLoads,
            };
            return drop(world.command(node, command));
        }
        let key = key("d", self.random.below(LOADED));
        let value = self.database.entry(key.clone()).or_default();
        match self.random.below(5) {
            0 if world.machine(node).is_some() => {
                *value += 1;
                world.command(node, Command::Remove(key));
            }
            0..3 => drop(world.command(node, Command::BeginLoad(key, *value))),
            _ => drop(world.command(node, Command::EndLoads)),
        }
    }
}

/// Makes a random node leave gracefully or, if it is down, restart under a random kind of identity.
fn come_and_go(random: &mut Random, world: &mut World<Node>) {
    let node = random.index(world.len());
    if world.machine(node).is_none() {
        let identity = match random.below(3) {
            0 => Identity::Next,
            1 => Identity::ClockSetBack,
            _ => Identity::Renamed,
        };
        world.restart_as(node, identity);
        if random.chance(300) {
            // The node connects to others, and leaves again right away.
            world.run_for(Duration::from_millis(random.below(3000)));
            leave(world, node);
        }
    } else if world.alive().len() > 1 {
        leave(world, node);
    }
}

fn leave(world: &mut World<Node>, node: usize) {
    world.command(node, Command::Leave);
    world.run_for(Duration::from_secs(1));
    world.crash(node);
}

impl Users<Node> for Programs {
    /// Long enough for the slowest session to come up, and for lost messages to be resent.
    const REST: Duration = Duration::from_secs(400);

    fn round(&mut self, random: &mut Random, world: &mut World<Node>, pause: Duration) -> Duration {
        let len = world.len();
        if random.chance(self.goes) {
            come_and_go(random, world);
        }
        self.act(world, random.index(len));
        for _ in 0..random.below(4) {
            self.use_session(world, random.index(len));
        }
        // Some timeouts take minutes and some a day. Simulate a day only in small clusters, which send few messages.
        match random.below(1000) {
            0 if len < 4 => {
                // Restart stopped servers first, or their peers would retry every second for a day.
                (0..len).for_each(|node| drop(world.command(node, Command::Serve(true))));
                Duration::from_secs(26 * 3600)
            }
            1..10 => Duration::from_secs(random.below(1200)),
            _ => pause,
        }
    }

    fn end_faults() -> Vec<Command> {
        vec![Command::Refuse(0), Command::Serve(true)]
    }
}

fn run(label: &'static str, seed: u64, conditions: fn(&mut Random) -> NetworkConditions) -> Trace {
    let mut random = Random::new(seed);
    let conditions = conditions(&mut random);
    let len = 2 + random.index(6);
    let weather_is_ordered = conditions.ordered;
    let mut world: World<Node> = World::new(label, seed, len, conditions);
    let watched = (0..WATCHED).map(|number| key("k", number));
    let watched = watched.chain((0..VERSIONED).map(|number| key("v", number)));
    // Watching the bulk keys makes a run three times as slow, so only every fifth seed does.
    let bulk = (0..BULK).map(|number| key("b", number)).filter(|_| seed.is_multiple_of(5));
    world.check(CacheTruth::new(watched.chain(bulk).collect()));
    world.check(CacheCounters::new((0..COUNTERS).map(|number| key("c", number)).collect()));
    world.check(CacheLoads::new("d".to_owned()));
    world.check(CacheRenewals::default());
    world.check(CacheEvents::default());
    world.check(CacheAgreement::default());
    if weather_is_ordered {
        // On an unordered network, a message from an earlier session may arrive in the current one.
        let some = (0..BULK).step_by(10).map(|number| key("b", number));
        world.check(CacheAnswers::new(some.collect()));
    }
    if random.chance(400) {
        for node in 0..len {
            if random.chance(500) {
                world.command(node, Command::Limit(1 + random.below(100)));
            }
        }
    }
    if random.chance(300) {
        // Start with old entries on one replica, so that others connect to a replica that has held them for a while.
        for number in 0..BULK {
            world.command(0, Command::Put(key("b", number), None));
        }
        world.command(0, Command::Save);
        world.run_for(Duration::from_secs(12));
    }
    let goes = if random.chance(500) { 30 } else { 0 };
    run_under_faults(seed, random, world, Programs::new(seed, goes))
}

// promise: cache.local
// promise: cache.converge
// promise: cache.kept
// promise: cache.watch
// promise: cache.renewal
#[test]
fn cache_with_two_seeds() {
    run("cache_lossy", 1, NetworkConditions::lossy);
    run("cache", 2, NetworkConditions::sessions);
}

#[test]
#[ignore = "slow"]
fn cache() {
    swarm("cache", |seed| run("cache", seed, NetworkConditions::sessions));
}

// promise: cache.converge
#[test]
#[ignore = "slow"]
fn cache_lossy() {
    swarm("cache_lossy", |seed| run("cache_lossy", seed, NetworkConditions::lossy));
}

#[test]
#[ignore = "very slow"]
fn cache_repeats_itself() {
    for conditions in [NetworkConditions::sessions, NetworkConditions::lossy] {
        assert_repeats(|seed| run("cache", seed, conditions));
    }
}
