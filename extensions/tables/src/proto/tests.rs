//! Tables under faults: partitions, loss, crashes with and without disks, pauses, clock drift, changes to the list of
//! voters, and operator mistakes.

mod cases;
mod cluster;
mod departures;
mod machine;
mod reforms;
mod serial;
mod sessions;
mod voters;
mod write_path;

use std::time::Duration;

use starlings_simulator::say;
use starlings_simulator::world::{NetworkConditions, Random, run_all, seeds};

use self::machine::{Command, Disk};
use cluster::{Cluster, secs};

/// The number of rounds in a run. Each round submits some work, may inject faults, and lets time pass.
const ROUNDS: usize = 120;

/// The results of a run: the numbers of steps, committed writes and granted locks, and the hash of its trace.
type Run = (u64, usize, usize, u64);

#[test]
fn tables_keep_their_promises_with_one_seed() {
    let (_, commits, grants, _) = run(2);
    assert!(commits > 0 && grants > 0, "choose a seed that commits writes and grants locks");
}

#[test]
#[ignore = "slow"]
fn tables_keep_their_promises_under_faults() {
    let seeds = seeds(200);
    let runs = run_all(&seeds, run);
    assert_eq!(run(seeds[0]), runs[0], "a seed gives the same run again");
    let (steps, commits, grants) =
        runs.iter().fold((0, 0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1, sum.2 + run.2));
    assert!(seeds.len() < 10 || (commits > 10 * seeds.len() && grants > seeds.len()));
    say!(
        "tables: {} seeds, {steps} steps, {commits} commits, {grants} locks, 0 violations",
        runs.len()
    );
}

fn run(seed: u64) -> Run {
    let mut random = Random::new(seed ^ 0x7ab1e5);
    let conditions = random_conditions(&mut random);
    let (len, voters) =
        *random.pick(&[(3, 3), (3, 3), (4, 3), (5, 5), (5, 3), (6, 3), (3, 1), (2, 2)]).unwrap();
    let disk = if random.chance(600) { Disk::Kept } else { Disk::None };
    // A sole voter that has lost its state immediately founds a new Raft group, even if other replicas remain.
    let may_lose_quorum = random.chance(200) && voters > 1;
    let label = "tables_keep_their_promises_under_faults";
    let replicas_max = (len > voters && random.chance(700)).then(|| voters + random.index(2));
    let cluster = Cluster::stopped(label, seed, (len, voters), conditions, disk, may_lose_quorum);
    let mut cluster = cluster.started(replicas_max);
    // Each kind of fault is absent from half of the runs.
    let rates: [u32; 12] = [60, 40, 80, 60, 25, 30, 30, 30, 8, 30, 15, 600].map(|most| {
        if random.chance(500) { u32::try_from(random.below(most)).unwrap() } else { 0 }
    });
    for _ in 0..ROUNDS {
        for _ in 0..random.below(4) {
            work(&mut cluster, &mut random);
        }
        for (fault, rate) in rates.into_iter().enumerate() {
            if random.chance(rate) {
                inject(&mut cluster, fault, &mut random);
            }
        }
        if random.chance(70) {
            cluster.world.heal();
        }
        if random.chance(200) {
            cluster.start(random.index(len), disk);
        }
        let span = *random.pick(&[1, 10, 10, 100, 100, 400, 1500, 3000]).unwrap();
        cluster.world.run_for(random.between(Duration::ZERO, Duration::from_millis(span)));
    }
    cluster.come_to_rest();
    let (commits, grants) = cluster.counts();
    (cluster.world.steps(), commits, grants, cluster.world.trace_hash())
}

fn random_conditions(random: &mut Random) -> NetworkConditions {
    match random.below(4) {
        0 => NetworkConditions {
            latency_max: Duration::from_millis(1 + random.below(600)),
            ..NetworkConditions::lossy(random)
        },
        1 => NetworkConditions {
            latency_max: Duration::from_millis(1 + random.below(100)),
            ..NetworkConditions::careless(random)
        },
        _ => NetworkConditions::sessions(random),
    }
}

fn work(cluster: &mut Cluster, random: &mut Random) {
    let (node, number) = (random.index(cluster.world.len()), cluster.number());
    let mut small = |end| u8::try_from(random.below(end)).unwrap();
    let command = match small(11) {
        0..5 => Command::Transfer(number, small(4), small(4)),
        5..7 => Command::Read(number),
        7..9 => Command::Lock(number, small(2)),
        9 => Command::Count(number),
        _ => Command::Unlock,
    };
    cluster.world.command(node, command);
}

fn inject(cluster: &mut Cluster, fault: usize, random: &mut Random) {
    let len = cluster.world.len();
    // Faults hit the leader more often than other nodes.
    let node = cluster.leader().filter(|_| random.chance(400)).unwrap_or_else(|| random.index(len));
    let other = (node + 1 + random.index(len - 1)) % len;
    match fault {
        0 => cluster.world.partition(
            &(0..len).filter(|it| *it == node || random.chance(250)).collect::<Vec<_>>(),
        ),
        1 => cluster.world.cut_one_way(node, other),
        2 => cluster.world.drop_session(node, other),
        3 => cluster.crash(node),
        4 if cluster.may_forget() && cluster.disk == Disk::Kept => {
            cluster.crash(node);
            cluster.start(node, Disk::Wiped);
        }
        5 => drop(
            cluster.world.command(node, Command::Pause(random.between(Duration::ZERO, secs(14)))),
        ),
        6 => drop(
            cluster.world.command(node, Command::SlowDisk(random.between(Duration::ZERO, secs(8)))),
        ),
        7 if cluster.disk == Disk::Kept || cluster.may_forget() => cluster.restart_gracefully(node),
        8 => cluster.change_list(node, random),
        9 if cluster.disk == Disk::Kept && random.chance(300) => {
            (0..len).for_each(|node| cluster.crash(node));
        }
        10 => cluster.restart_without_list(node),
        // Reform even if a quorum is still alive on the other side of a partition.
        11 if cluster.may_lose_quorum => drop(cluster.world.command(node, Command::Reform)),
        _ => {}
    }
}
