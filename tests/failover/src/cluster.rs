//! A simulated cluster that places children, and the actions of its operator.

use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use starlings_replication::internal::proto::Machine as _;
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Identity, NetworkConditions, Random, Step, World};

use crate::invariants::single_instance::SingleInstance;
use crate::invariants::values_kept::ValuesKept;
use crate::machine::{Command, Event, Node, Placer, Setup, Stage};

/// The time between two actions of the operator, which is longer than a message takes.
pub const TICK: Duration = Duration::from_millis(100);

/// How long two instances may run on connected nodes. It covers closing a shard, a round trip, the mailbox lag, an `init`
/// and a `terminate`.
const OVERLAP_MAX: Duration = Duration::from_millis(1100);

/// How long a program waits for `ready`.
const READY_MAX: Duration = Duration::from_secs(5);

/// Long enough for the slowest repair, and for rebalancing after it.
const REST: Duration = Duration::from_secs(120);

/// The severity of a run's faults. Each level includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Faults {
    /// Nodes join and shut down, and shards are rebalanced.
    None,
    /// Nodes and hosts are killed, and children stop by themselves.
    Kills,
    /// Partitions, cuts and flaps.
    Cuts,
    /// Servers restart and sends are refused. In half of the runs, messages are also lost, duplicated and delayed.
    Losses,
}

/// Counts of events on all nodes.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// The instances that have begun.
    pub starts: u64,
    /// The starts that happened while another instance was running.
    pub beside: u64,
    /// The instances that have exited or were killed.
    pub ends: u64,
    /// The values that arrived after `init`.
    pub late: u64,
    /// The casts that were sent, and have not returned.
    pub sent: u64,
    /// The casts that were handled.
    pub counted: u64,
    copies: BTreeMap<u16, u32>,
}

struct Counting(Rc<RefCell<Tally>>);

/// Nodes that run a [`Placer`], and are checked against the invariants after each step.
#[expect(missing_debug_implementations, reason = "a failure prints the world's own dump")]
pub struct Cluster<P: Placer> {
    /// The nodes and their network.
    pub world: World<Node<P>>,
    /// The source of the operator's choices.
    pub random: Random,
    /// The settings for nodes that boot.
    pub setup: Setup,
    /// The nodes whose programs are waiting to start, and since when.
    pub booting: BTreeMap<usize, Duration>,
    /// When each node's program started.
    began_at: BTreeMap<usize, Duration>,
    tally: Rc<RefCell<Tally>>,
}

impl<P: Placer> Cluster<P> {
    /// Boots a cluster. `size` is the number of nodes and the number of children. With every third seed, shards are those of
    /// residents.
    pub fn new(label: &'static str, seed: u64, size: (usize, u16), faults: Faults) -> Self {
        let mut random = Random::new(seed);
        let is_lossy = faults == Faults::Losses && random.chance(500);
        let mut conditions =
            if is_lossy { NetworkConditions::careless } else { NetworkConditions::sessions }(
                &mut random,
            );
        // The transport guarantees that nodes detect a silent peer less than one election turn apart.
        conditions.detection_max = conditions.detection_max * 2 / 3;
        let setup = Setup { children: size.1, has_residents: seed % 3 == 1, ..Setup::default() };
        Self::with_setup(World::new(label, seed, size.0, conditions), random, setup, faults)
    }

    /// Like [`Cluster::new`], in a freshly created world, and without residents.
    pub fn in_world(world: World<Node<P>>, random: Random, children: u16, faults: Faults) -> Self {
        Self::with_setup(world, random, Setup { children, ..Setup::default() }, faults)
    }

    fn with_setup(
        mut world: World<Node<P>>,
        mut random: Random,
        setup: Setup,
        faults: Faults,
    ) -> Self {
        let (tally, is_slow) = (Rc::default(), faults == Faults::Losses);
        world.check(SingleInstance::within(if is_slow { REST } else { OVERLAP_MAX }));
        world.check(ValuesKept::new(faults > Faults::None, is_slow));
        world.check(Counting(Rc::clone(&tally)));
        let [work_max, lag_max] = [150, 100].map(|most| Duration::from_millis(random.below(most)));
        let setup = Setup { work_max, lag_max, ..setup };
        let (booting, began_at) = Default::default();
        let mut cluster = Self { world, random, setup, booting, began_at, tally };
        (0..cluster.world.len()).for_each(|node| cluster.boot(node));
        cluster
    }

    /// The counts so far.
    pub fn tally(&self) -> Ref<'_, Tally> {
        self.tally.borrow()
    }

    /// The placer of a running node.
    pub fn placer(&self, node: usize) -> &P {
        &self.world.machine(node).unwrap().placer
    }

    /// The stage of a node, unless it is down.
    pub fn stage(&self, node: usize) -> Option<Stage> {
        self.world.machine(node).map(|node| node.cx.stage)
    }

    /// Whether another candidate is running and has been for long enough to be known. The last candidate takes all values
    /// with it.
    pub fn may_go(&self, node: usize) -> bool {
        let mut known = self.began_at.iter().filter(|(_, at)| **at + TICK <= self.world.now());
        known.any(|(other, _)| *other != node && self.stage(*other) == Some(Stage::Stays))
    }

    /// The nodes on which a child runs.
    pub fn places(&self, child: u16) -> Vec<usize> {
        let mut nodes = self.world.alive();
        nodes.retain(|node| self.placer(*node).instance(child).is_some());
        nodes
    }

    /// The sum of all children's counts.
    pub fn count(&self) -> u64 {
        let of =
            |node| (0..self.setup.children).filter_map(move |it| self.placer(node).instance(it));
        self.world.alive().into_iter().flat_map(of).map(|instance| instance.count).sum()
    }

    /// Fails the run unless the condition holds.
    #[track_caller]
    pub fn expect(&self, holds: bool, what: &str) {
        if !holds {
            self.world.fail(what, &format!("not so, after {:?}", self.tally()));
        }
    }

    /// Configures a node, and lets its program start when the node is ready.
    pub fn boot(&mut self, node: usize) {
        self.world.command(node, Command::Set(self.setup.clone()));
        self.booting.insert(node, self.world.now());
    }

    /// Starts a node, if it is down.
    pub fn join(&mut self, node: usize, identity: Identity) {
        if self.stage(node).is_none() {
            self.world.restart_as(node, identity);
            self.boot(node);
        }
    }

    /// Kills a node.
    pub fn kill(&mut self, node: usize) {
        self.world.command(node, Command::Kill);
        self.world.crash(node);
        self.booting.remove(&node);
    }

    /// Sends a command to all nodes.
    pub fn tell_all(&mut self, command: &Command) {
        (0..self.world.len()).for_each(|node| drop(self.world.command(node, command.clone())));
    }

    /// Runs for one tick. Then starts one program whose node is ready, and ends the processes of nodes that have shut
    /// down.
    pub fn tick(&mut self) {
        self.world.run_for(TICK);
        let (now, alive) = (self.world.now(), self.world.alive());
        let has_all_of = |node: usize, peer: usize| {
            let lacks = || self.placer(node).names().lacks(self.world.instance(peer).unwrap());
            node == peer || self.world.is_linked(node, peer) && !lacks()
        };
        let ready = self.booting.iter().find(|(node, since)| {
            **since + READY_MAX <= now || alive.iter().all(|peer| has_all_of(**node, *peer))
        });
        if let Some((&node, _)) = ready {
            self.booting.remove(&node);
            self.began_at.insert(node, now);
            self.world.command(node, Command::Begin);
        }
        for node in alive {
            if matches!(self.stage(node), Some(Stage::Gone(at)) if at + TICK <= now) {
                self.kill(node);
            }
        }
    }

    /// Runs for this many seconds.
    pub fn run_secs(&mut self, seconds: u64) {
        (0..seconds * 10).for_each(|_| self.tick());
    }

    /// Runs until a condition holds, for at most a minute, and returns how long that took.
    pub fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Duration {
        let began = self.world.now();
        while !holds(self) {
            self.expect(self.world.now() < began + Duration::from_secs(60), what);
            self.tick();
        }
        self.world.now() - began
    }

    /// Runs until each child has exactly one running instance.
    pub fn until_all_run(&mut self) -> Duration {
        let runs = |it: &Self, child| {
            let is_running = |node| it.placer(node).instance(child).unwrap().runs();
            matches!(it.places(child)[..], [node] if is_running(node))
        };
        self.until("all run", |it| (0..it.setup.children).all(|child| runs(it, child)))
    }

    /// Makes every running node cast to each child.
    pub fn cast_to_all(&mut self) {
        (0..self.setup.children).for_each(|child| self.tell_all(&Command::Cast(child)));
    }

    /// Ends all faults, and checks the invariants at rest. Also checks that no child moves any more, and that casts
    /// arrive.
    pub fn rest(&mut self) {
        self.world.heal();
        self.world.stop_message_faults();
        self.tell_all(&Command::Refuse(0));
        self.until("programs begin, and shutdowns end", |it| {
            let has_begun =
                |node| matches!(it.stage(node), None | Some(Stage::Boots | Stage::Stays));
            it.booting.is_empty() && (0..it.world.len()).all(has_begun)
        });
        self.world.run_for(REST);
        self.world.rest();
        let before = self.tally().clone();
        self.cast_to_all();
        self.world.run_for(REST);
        let after = self.tally().clone();
        self.expect((after.starts, after.ends) == (before.starts, before.ends), "nothing moves");
        let callers = if P::REBALANCES { self.world.alive().len() as u64 } else { 1 };
        let casts = callers * u64::from(self.setup.children);
        self.expect(after.counted - before.counted >= casts, "casts arrive at rest");
    }
}

impl<P: Placer> Invariant<Node<P>> for Counting {
    fn name(&self) -> &'static str {
        "counting"
    }

    fn after_step(&mut self, _: &World<Node<P>>, step: &Step<Node<P>>) -> Result<(), String> {
        let tally = &mut *self.0.borrow_mut();
        for event in &step.events {
            match *event {
                Event::Began(child) => {
                    let copies = tally.copies.entry(child).or_default();
                    tally.beside += u64::from(*copies > 0);
                    (tally.starts, *copies) = (tally.starts + 1, *copies + 1);
                }
                Event::Ended(child) => {
                    *tally.copies.entry(child).or_default() -= 1;
                    tally.ends += 1;
                }
                Event::Late(..) => tally.late += 1,
                Event::Sent(_) => tally.sent += 1,
                Event::Returned(_) => tally.sent -= 1,
                Event::Counted(_) => tally.counted += 1,
                Event::Left(..) | Event::Read(..) | Event::Dropped(..) | Event::Stranded(_) => {}
            }
        }
        Ok(())
    }
}
