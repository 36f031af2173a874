//! Groups and names under faults.

mod invariants;
mod machine;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use starlings_simulator::invariant::Invariant;
use starlings_simulator::swarm::{Trace, Users, assert_repeats, run_under_faults, swarm};
use starlings_simulator::world::{NetworkConditions, Random, Step, World, seeds};

use self::invariants::agreement::RegistryAgreement;
use self::invariants::conflict_once::ConflictOnce;
use self::invariants::monitor_replay::MonitorReplay;
use self::invariants::newest_wins::NewestWins;
use self::invariants::no_resurrection::NoResurrection;
use self::invariants::one_owner::OneOwner;
use self::invariants::own_writes::RegistryOwnWrites;
use self::machine::{Command, Event, Node};
use crate::Key;

/// Long enough for the slowest repair: failure detection, a missed digest, and retries with exponential backoff.
const REST: Duration = Duration::from_secs(120);

/// The number of groups that an actor joins in one burst. This is more than one sync message holds.
const HERD: usize = 600;

fn key(kind: &str, number: impl std::fmt::Display) -> Key {
    Key::new(&format!("{kind}{number}")).expect("a short key")
}

/// Chooses the next commands for a node.
fn command(random: &mut Random, node: &Node) -> Vec<Command> {
    let actors: Vec<u64> = node.actors.iter().copied().collect();
    let Some(actor) = random.pick(&actors).copied() else {
        return vec![Command::Spawn];
    };
    let (group, name) = (key("g", random.below(4)), key("n", random.below(4)));
    let joins: Vec<_> = node.joins.keys().cloned().collect();
    vec![match random.below(1000) {
        100..170 => Command::Exit(actor),
        170..400 => Command::Join(group, actor),
        400..560 => match random.pick(&joins) {
            Some((group, member)) => Command::Leave(group.clone(), *member),
            None => Command::Spawn,
        },
        560..680 => Command::Register(name, actor),
        680..760 => Command::RegisterNewest(key(NewestWins::PREFIX, random.below(2)), actor),
        760..820 => Command::ReRegister(name, actor),
        820..890 => Command::Unregister(name),
        890..930 => Command::Monitor(random.chance(500).then_some(group)),
        0..100 | 930..980 => Command::Spawn,
        980..984 => Command::Refuse(u32::try_from(random.below(400)).unwrap_or(0)),
        984..990 => Command::Serve(false),
        990..996 => Command::Serve(true),
        _ => {
            return (0..HERD).map(|number| Command::Join(key("h", number), actor)).collect();
        }
    }]
}

/// Lets the program of a node send a message to some of its peers.
fn send_messages(random: &mut Random, world: &mut World<Node>, node: usize) {
    let peers = world.machine(node).map(|machine| machine.up.clone());
    for peer in peers.unwrap_or_default() {
        if random.chance(300) {
            world.command(node, Command::SendAhead(peer));
        }
    }
}

/// The workload: in each round, one node receives a random command.
struct Programs;

impl Users<Node> for Programs {
    const REST: Duration = REST;

    fn round(&mut self, random: &mut Random, world: &mut World<Node>, pause: Duration) -> Duration {
        let node = random.index(world.len());
        let commands = world.machine(node).map(|machine| command(random, machine));
        for command in commands.unwrap_or_default() {
            world.command(node, command);
        }
        send_messages(random, world, node);
        pause
    }

    fn end_faults() -> Vec<Command> {
        vec![Command::Refuse(0), Command::Serve(true)]
    }
}

fn run(label: &'static str, seed: u64, conditions: fn(&mut Random) -> NetworkConditions) -> Trace {
    let mut random = Random::new(seed);
    let conditions = conditions(&mut random);
    let len = 2 + random.index(4);
    let mut world: World<Node> = World::new(label, seed, len, conditions);
    world.check(NoResurrection::default());
    world.check(MonitorReplay::default());
    world.check(ConflictOnce::default());
    world.check(RegistryOwnWrites);
    world.check(RegistryAgreement);
    world.check(OneOwner);
    world.check(NewestWins::default());
    run_under_faults(seed, random, world, Programs)
}

/// A workload in which all kinds of claim compete for one name.
struct MixedClaims;

impl Users<Node> for MixedClaims {
    const REST: Duration = REST;

    fn round(&mut self, random: &mut Random, world: &mut World<Node>, pause: Duration) -> Duration {
        let node = random.index(world.len());
        let Some(machine) = world.machine(node) else { return pause };
        let actors: Vec<u64> = machine.actors.iter().copied().collect();
        let name = key("n", 0);
        let command = match (random.pick(&actors).copied(), random.below(10)) {
            (None, _) | (_, 0) => Command::Spawn,
            (Some(actor), 1) => Command::Exit(actor),
            (Some(actor), 2) => Command::ReRegister(name, actor),
            (Some(actor), 3..5) => Command::Register(name, actor),
            (Some(actor), _) => Command::RegisterNewest(name, actor),
        };
        world.command(node, command);
        send_messages(random, world, node);
        pause
    }

    fn end_faults() -> Vec<Command> {
        Vec::new()
    }
}

/// Goal: nodes agree although the two rules for conflicts give no single order of the claims.
#[test]
#[ignore = "slow"]
fn registry_with_mixed_claims() {
    swarm("registry_with_mixed_claims", |seed| {
        let mut random = Random::new(seed);
        let conditions = NetworkConditions::sessions(&mut random);
        let mut world: World<Node> = World::new("registry_with_mixed_claims", seed, 4, conditions);
        world.check(RegistryOwnWrites);
        world.check(RegistryAgreement);
        world.check(OneOwner);
        run_under_faults(seed, random, world, MixedClaims)
    });
}

// promise: group.death
// promise: group.local: Joins and leaves are visible immediately on the node that made them.
// promise: group.agree
// promise: group.monitor
// promise: name.owner
// promise: name.conflict
// promise: name.death
#[test]
fn registry_with_two_seeds() {
    run("registry_lossy", 1, NetworkConditions::careless);
    run("registry", 2, NetworkConditions::sessions);
}

#[test]
#[ignore = "slow"]
fn registry() {
    swarm("registry", |seed| run("registry", seed, NetworkConditions::sessions));
}

// promise: group.agree
#[test]
#[ignore = "slow"]
fn registry_lossy() {
    swarm("registry_lossy", |seed| run("registry_lossy", seed, NetworkConditions::careless));
}

#[test]
#[ignore = "slow"]
fn registry_repeats_itself() {
    for conditions in [NetworkConditions::sessions, NetworkConditions::careless] {
        assert_repeats(|seed| run("registry", seed, conditions));
    }
}

/// Goal: two nodes that can reach only a third node agree on one owner of each name, and the loser is notified once.
/// Method: the path between two of three nodes stays cut while all register the same names.
// promise: name.over
#[test]
fn names_have_one_owner_over_a_third_node() {
    let losses = Losses::default();
    for seed in seeds(100) {
        let mut random = Random::new(seed);
        let conditions = NetworkConditions::sessions(&mut random);
        let mut world: World<Node> = World::new("names_have_one_owner_over", seed, 3, conditions);
        world.check(ConflictOnce::default());
        world.check(RegistryOwnWrites);
        world.check(NewestWins::default());
        world.check(losses.clone());
        world.cut_one_way(0, 1);
        world.cut_one_way(1, 0);
        for _ in 0..60 {
            let node = random.index(3);
            let name = key("n", random.below(3));
            let actors: Vec<u64> = world.machine(node).unwrap().actors.iter().copied().collect();
            let command = match random.pick(&actors) {
                Some(actor) if random.chance(100) => Command::Exit(*actor),
                Some(_) if random.chance(100) => Command::Unregister(name),
                Some(actor) if random.chance(300) => {
                    Command::RegisterNewest(key(NewestWins::PREFIX, 0), *actor)
                }
                Some(actor) => Command::Register(name, *actor),
                None => Command::Spawn,
            };
            world.command(node, command);
            world.run_for(random.between(Duration::ZERO, Duration::from_secs(3)));
        }
        world.run_for(REST);
        let claims = |node: usize| world.machine(node).unwrap().claims().collect::<Vec<_>>();
        for (name, serial) in (0..3).flat_map(claims) {
            let owners: Vec<_> =
                (0..3).map(|node| world.machine(node).unwrap().whereis(name)).collect();
            let held = (0..3).flat_map(claims).filter(|(other, _)| *other == name).count();
            assert_eq!(
                held, 1,
                "seed {seed}: {name} is claimed by {serial} and others: {owners:?}"
            );
        }
    }
    assert!(losses.0.load(Ordering::Relaxed) > 0, "no conflict was ever seen");
}

/// Goal: the changes that are sent ahead are enough to bring a peer up to date, from wherever its copy is.
/// Method: from time to time, the sender's own batches are all refused.
// promise: group.order
#[test]
fn changes_that_are_sent_ahead_complete_a_copy() {
    for seed in seeds(200) {
        let mut random = Random::new(seed);
        let conditions = NetworkConditions::sessions(&mut random);
        let mut world: World<Node> = World::new("changes_that_are_sent_ahead", seed, 2, conditions);
        world.check(MonitorReplay::default());
        world.run_for(REST);
        let peer = world.instance(1).unwrap().clone();

        for _ in 0..100 {
            let commands = command(&mut random, world.machine(0).unwrap());
            for command in commands.into_iter().take(50) {
                world.command(0, command);
            }
            world.command(0, Command::Refuse(if random.chance(700) { 1000 } else { 0 }));
            world.run_for(random.between(Duration::ZERO, Duration::from_millis(20)));
            if random.chance(300) {
                world.command(0, Command::Refuse(1000));
                world.command(0, Command::SendAhead(peer.clone()));
                world.run_for(Duration::from_secs(5));

                let [here, there] = [0, 1].map(|node| world.machine(node).unwrap());
                assert!(here.all_names().eq(there.all_names()), "seed {seed}");
                for group in here.all_groups().chain(there.all_groups()) {
                    assert_eq!(here.members(group), there.members(group), "seed {seed}");
                }
            }
        }
    }
}

/// Counts the actors that lost a name.
#[derive(Debug, Clone, Default)]
struct Losses(Arc<AtomicU64>);

impl Invariant<Node> for Losses {
    fn name(&self) -> &'static str {
        "losses"
    }

    fn after_step(&mut self, _: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let lost = step.events.iter().filter(|event| matches!(event, Event::Lost { .. })).count();
        self.0.fetch_add(lost as u64, Ordering::Relaxed);
        Ok(())
    }
}
