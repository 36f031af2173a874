//! Runs under random faults.

use starlings_simulator::say;
use starlings_simulator::world::{Identity, Random, run_all, seeds};

use crate::cluster::{Cluster, Faults, TICK};
use crate::machine::{Command, Placer, Stage};

/// The number of ticks in which events may happen. They last 40 s, so that some runs rebalance their shards.
const TICKS: usize = 400;

/// Draws the probability of each event in a tick, in permille. Each event is absent from a third of the runs.
fn rates(random: &mut Random, faults: Faults) -> [u32; 11] {
    let most = [
        (Faults::None, 40),
        (Faults::None, 30),
        (Faults::None, 900),
        (Faults::Kills, 20),
        (Faults::Kills, 20),
        (Faults::Kills, 50),
        (Faults::Cuts, 15),
        (Faults::Cuts, 20),
        (Faults::Cuts, 60),
        (Faults::Losses, 60),
        (Faults::Losses, 20),
    ];
    most.map(|(from, most)| {
        let is_on = from <= faults && random.chance(667);
        if is_on { u32::try_from(random.below(most)).unwrap() } else { 0 }
    })
}

/// Triggers each event with its probability.
fn inject<P: Placer>(cluster: &mut Cluster<P>, rates: [u32; 11]) {
    let (len, random) = (cluster.world.len(), &mut cluster.random);
    let [leave, spread, cast, kill, kill_host, exit, part, cut, flap, restart, refuse] =
        rates.map(|rate| random.chance(rate));
    let node = random.index(len);
    let other = (node + 1 + random.index(len - 1)) % len;
    let side: Vec<_> = (0..len).filter(|_| random.chance(500)).collect();
    let child = u16::try_from(random.below(cluster.setup.children.into())).unwrap();
    let (heal, join) = (random.chance(15), random.chance(80));
    let identity = if random.chance(300) { Identity::Renamed } else { Identity::Next };
    let leaving = if random.chance(300) { side.clone() } else { vec![node] };
    let commands = [
        (cast, Command::Cast(child)),
        (exit, Command::Exit(child)),
        (restart, Command::Restart(random.between(TICK / 100, 10 * TICK))),
        (refuse, Command::Refuse(u32::try_from(random.below(400)).unwrap())),
    ];
    for (_, command) in commands.into_iter().filter(|(happens, _)| *happens) {
        cluster.world.command(node, command);
    }
    for node in leaving.into_iter().filter(|_| leave) {
        if cluster.may_go(node) {
            cluster.world.command(node, Command::Leave);
        }
    }
    if kill && cluster.may_go(node) {
        cluster.kill(node);
    }
    if kill_host && P::REBALANCES && cluster.stage(node) == Some(Stage::Stays) {
        cluster.world.command(node, Command::KillHost);
        cluster.boot(node);
    }
    if join {
        cluster.join(other, identity);
    }
    if spread {
        cluster.tell_all(&Command::Spread);
    }
    let world = &mut cluster.world;
    part.then(|| world.partition(&side));
    cut.then(|| world.cut_one_way(node, other));
    flap.then(|| world.drop_session(node, other));
    heal.then(|| world.heal());
}

/// Runs one seed, and returns the cluster at rest.
pub fn run<P: Placer>(label: &'static str, seed: u64, faults: Faults) -> Cluster<P> {
    let mut random = Random::new(!seed);
    let size = (2 + random.index(5), u16::try_from(1 + random.below(16)).unwrap());
    let (mut cluster, rates) =
        (Cluster::new(label, seed, size, faults), rates(&mut random, faults));
    for _ in 0..TICKS {
        inject(&mut cluster, rates);
        cluster.tick();
    }
    cluster.rest();
    if faults == Faults::None {
        let tally = cluster.tally();
        cluster.expect(tally.beside == 0, "no child starts beside another copy");
        cluster.expect(!P::REBALANCES || tally.sent == tally.counted, "no cast is lost");
        cluster.expect(cluster.count() == tally.counted, "no count is lost");
    }
    cluster
}

/// Runs many seeds, and prints their totals.
pub fn swarm<P: Placer>(label: &'static str, faults: Faults) {
    let seeds = seeds(80);
    let runs = run_all(&seeds, |seed| {
        let cluster = run::<P>(label, seed, faults);
        let tally = cluster.tally();
        [cluster.world.steps(), tally.starts, tally.beside, tally.late]
    });
    let [steps, starts, beside, late] =
        [0, 1, 2, 3].map(|it| runs.iter().map(|run| run[it]).sum::<u64>());
    say!(
        "{label}: {} seeds, {steps} steps, {starts} starts, {beside} beside a copy, {late} late values",
        seeds.len()
    );
    assert!(faults >= Faults::Cuts || beside * 1000 < starts, "{beside} of {starts} beside a copy");
}
