//! Random supervision trees with default limits, under random faults that come one at a time.
//!
//! After each fault, the top supervisor must still run, every part must run exactly once, and no part may have started
//! beside an older instance. Trees on one node also run on real threads, which have races that a world does not.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use starlings::prelude::*;
use starlings::supervision::SupervisorSpec;
use starlings_fixtures::{Fallible, ms, secs};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use super::part::{Helper, Ledger, PartMethods as _, Plan};
use super::{boss, host};

const SEEDS: u64 = if cfg!(starlings_long) { 300 } else { 6 };
const FAULTS_PER_SEED: usize = 5;
const SEEDS_ON_THREADS: u64 = if cfg!(starlings_long) { 5000 } else { 150 };

/// A tree that is being drawn, and what it consists of.
struct Tree {
    random: Xoshiro256PlusPlus,
    ledger: Ledger,
    hosts: Vec<NodeId>,
    /// The longest time that a part takes to start, to stop, or to handle a message.
    slowest: Duration,
    parts: Vec<String>,
    branches: Vec<String>,
}

impl Tree {
    fn new(seed: u64, hosts: &[Node], slowest: Duration) -> Self {
        Self {
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            ledger: Ledger::new(),
            hosts: hosts.iter().map(|node| node.name().clone()).collect(),
            slowest,
            parts: Vec::new(),
            branches: Vec::new(),
        }
    }

    fn one_in(&mut self, count: u32) -> bool {
        self.random.random_ratio(1, count)
    }

    fn time(&mut self) -> Duration {
        if self.one_in(2) { Duration::ZERO } else { self.slowest.mul_f64(self.random.random()) }
    }

    fn supervisor(&mut self, depth: u32) -> SupervisorSpec {
        let strategies =
            [Supervisor::one_for_one, Supervisor::one_for_all, Supervisor::rest_for_one];
        let mut supervisor = strategies.choose(&mut self.random).unwrap()();
        for _ in 0..self.random.random_range(2..5) {
            supervisor = supervisor.child(if depth < 2 && self.one_in(3) {
                let name = format!("branch{}", self.branches.len());
                self.branches.push(name.clone());
                self.supervisor(depth + 1).name(&name).into_child(name)
            } else {
                self.leaf()
            });
        }
        supervisor
    }

    fn leaf(&mut self) -> ChildSpec {
        let plan = self.plan(0);
        let name = plan.id.clone();
        let mut order = self.hosts.clone();
        order.rotate_left(self.random.random_range(0..=self.hosts.len()));
        let child = match self.random.random_range(0..4) {
            0 | 1 if !order.is_empty() => plan.placed(Placement::Spread),
            2 if !order.is_empty() => plan.placed(Placement::FirstOf(order)),
            _ => plan.child(),
        };
        if self.one_in(2) { child.name(name) } else { child }
    }

    fn plan(&mut self, depth: u32) -> Plan {
        let id = format!("part{}", self.parts.len());
        self.parts.push(id.clone());
        let mut plan = Plan {
            traps_exits: self.one_in(2),
            start_time: self.time() / 4,
            stop_time: self.time(),
            ..self.ledger.plan(&id)
        };
        while depth < 2 && plan.helpers.len() < 2 && self.one_in(3) {
            let helper = self.plan(depth + 1);
            let is_supervised = self.one_in(3);
            plan.helpers.push(if is_supervised {
                Helper::Supervised(secs(5), helper)
            } else {
                Helper::Linked(helper)
            });
        }
        plan
    }

    /// Keeps some parts busy, and crashes or kills one actor.
    fn fault_of_an_actor(&mut self, node: &Node) -> Fallible<String> {
        for id in self.parts.clone() {
            if self.one_in(4) {
                self.ledger.one(&id).work(self.time())?;
            }
        }
        if let Some(branch) =
            self.branches.choose(&mut self.random).cloned().filter(|_| self.one_in(2))
        {
            node.kill(&node.whereis(&branch).unwrap());
            return Ok(format!("kill {branch}"));
        }
        let id = self.parts.choose(&mut self.random).unwrap().clone();
        let pid = self.ledger.one(&id);
        if self.one_in(2) {
            pid.fail()?;
        } else {
            node.kill(&pid);
        }
        Ok(format!("crash {id}"))
    }

    fn is_whole(&self) -> bool {
        let mut parts = self.parts.clone();
        parts.sort();
        self.ledger.ids() == parts
    }
}

/// Causes one fault of a node or of the network, and ends it. Returns whether a node was cut off without being told.
async fn fault_of_a_node(
    world: &World,
    tree: &Tree,
    boss: &Node,
    hosts: &mut [Node; 3],
) -> Fallible<bool> {
    let at = world.random(0..hosts.len());
    let host = hosts[at].clone();
    let lasts = ms(world.random(500..20_000));
    let kind = world.random(0..7);
    world.note(format_args!("fault {kind} with {} for {lasts:?}", host.name()));
    match kind {
        0 => hosts.iter().for_each(|host| world.reset(boss, host)),
        1 => {
            world.kill(&host);
            tree.ledger.forget(&host);
        }
        2 => host.shutdown().await,
        3 => {
            tree.ledger.with(|it| it.broken.insert(host.name().clone()));
            let mut parts = tree.parts.iter().map(|id| tree.ledger.one(id));
            parts.find(|pid| pid.any().node() == host.name()).map(|pid| pid.fail()).transpose()?;
        }
        4 => world.partition(&[boss], &hosts.each_ref()),
        5 => world.pause(boss),
        _ => world.pause(&host),
    }
    sleep(lasts).await;
    match kind {
        1 | 2 => hosts[at] = world.restart(&host).await?,
        4 => world.heal(),
        5 => world.resume(boss),
        6 => world.resume(&host),
        _ => tree.ledger.with(|it| it.broken.clear()),
    }
    Ok(kind >= 4)
}

// promise: supervisor.order
#[test]
#[ignore = "slow"]
fn a_tree_outlasts_any_one_fault() {
    World::seeds(SEEDS).run(outlast_faults);
}

/// In this seed, a reset makes a supervisor restart a branch whose remote child is still stopping.
#[test]
#[ignore = "slow"]
fn a_restarted_branch_waits_for_the_children_that_a_reset_has_cut_off() {
    World::only_seed(47).allow_nondeterminism().run(outlast_faults);
}

async fn outlast_faults(world: World) -> Fallible {
    let [boss] = world.start(["boss"], boss).await?;
    let mut hosts = world.start(["a", "b", "c"], host).await?;
    for host in &hosts {
        world.delay(&boss, host, ms(1)..=ms(20));
    }
    let mut tree = Tree::new(world.seed(), &hosts, secs(2));
    let top = tree.supervisor(0).start(&boss).await?;
    for _ in 0..FAULTS_PER_SEED {
        if world.random(0..3) == 0 {
            world.note(tree.fault_of_an_actor(&boss)?);
        } else if fault_of_a_node(&world, &tree, &boss, &mut hosts).await? {
            // A successor may start while the old instance cannot be reached, and the nodes may then reconnect.
            sleep(secs(20)).await;
            tree.ledger.with(|it| it.overlaps.clear());
        }
        sleep(secs(90)).await;
        assert!(boss.is_alive(top.any()), "the top supervisor has given up");
        assert!(tree.is_whole(), "{:?} of {}", tree.ledger.ids(), tree.parts.len());
        tree.ledger.assert_no_overlap();
    }
    Ok(())
}

#[test]
#[ignore = "real time"]
fn a_local_tree_outlasts_any_one_fault_on_real_threads() {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build();
    runtime.unwrap().block_on(async {
        let node = Node::builder("a@localhost").start().await.unwrap();
        for seed in 0..SEEDS_ON_THREADS {
            let mut tree = Tree::new(seed, &[], ms(seed % 2));
            let top = tree.supervisor(0).start(&node).await.unwrap();
            let starts = tree.ledger.with(|it| it.starts.len());
            let fault = tree.fault_of_an_actor(&node).unwrap();
            let began = Instant::now();
            while !(tree.ledger.with(|it| it.starts.len()) > starts && tree.is_whole()) {
                assert!(node.is_alive(top.any()), "seed {seed}, {fault}: the supervisor gave up");
                assert!(began.elapsed() < secs(60), "seed {seed}, {fault}: the tree is not whole");
                sleep(ms(1)).await;
            }
            node.stop_within(&top, ExitReason::Shutdown, secs(60)).await;
            assert_eq!(tree.ledger.ids(), [""; 0], "seed {seed}, {fault}");
            assert_eq!(tree.ledger.with(|it| it.overlaps.clone()), [""; 0], "seed {seed}, {fault}");
        }
    });
}
