//! Residents keep their state through faults, and the larger side of a partition wins.

mod bad_input;
mod balance;
mod deployments;
mod endings;
mod fates;
mod faults;
mod normal_ends;
mod overlaps;
mod restarts;
mod rivals;
mod sessions;
mod start_reasons;
mod traffic;
mod upgrades;
mod warnings;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::actors::Remote;
use starlings::keyed::{CheckpointError, Kind};
use starlings::prelude::*;
use starlings::timers::Timeout;
use starlings::{HandedOn, NodeBuilder};
use starlings_fixtures::{Fallible, ms, secs, seeds};
use starlings_testing::World;
use tokio::time::sleep;

/// The number of residents in most tests.
const TOTAL: usize = 20;

/// `init` fails with this score, until the bug is fixed.
const UNLUCKY: u32 = 1313;

/// The argument of a resident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Plan {
    /// Records only when it is called.
    Quiet,
    /// Also records every second, so that a stale instance writes as soon as it can.
    Ticking,
    /// Finishes if `add` is not called for this long.
    Session(Duration),
    RecordsAtExit,
    HandsOnAtExit,
}

#[derive(Default, Serialize, Deserialize)]
struct State {
    score: u32,
    padding: String,
}

struct Score {
    plan: Plan,
    state: State,
    silence: Option<Timeout>,
}

#[derive(Debug)]
struct Tick;

#[derive(Debug)]
struct Silent;

// A world runs all its nodes on one thread.
thread_local! {
    /// The node of each instance that has begun `init`.
    static STARTS: RefCell<Vec<NodeId>> = RefCell::default();
    /// The scores that have arrived as events.
    static RECEIVED: RefCell<Vec<u32>> = RefCell::default();
    static IS_BUG_FIXED: Cell<bool> = Cell::default();
}

#[actor(name = "it.score")]
impl Score {
    fn init(plan: Plan, cx: &mut Cx<Self>) -> anyhow::Result<Self> {
        STARTS.with_borrow_mut(|starts| starts.push(cx.node().name().clone()));
        let state: State = cx.handed_on_or_default()?;
        anyhow::ensure!(state.score != UNLUCKY || IS_BUG_FIXED.get(), "an unlucky score");

        if plan == Plan::Ticking {
            cx.send_every(secs(1), || Tick);
        }
        let mut score = Self { plan, state, silence: None };
        score.renew_session(cx);
        Ok(score)
    }

    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        match self.plan {
            Plan::RecordsAtExit => _ = cx.checkpoint(&self.state).unwrap(),
            Plan::HandsOnAtExit => cx.hand_on(&self.state).unwrap(),
            Plan::Quiet | Plan::Ticking | Plan::Session(_) => {}
        }
    }

    /// Returns the new score once it is confirmed.
    #[call]
    async fn add(&mut self, points: u32, cx: &mut Cx<Self>) -> Result<u32, CheckpointError> {
        self.renew_session(cx);
        self.state.score += points;
        cx.checkpoint(&self.state)?.confirmed().await?;
        Ok(self.state.score)
    }

    #[call]
    async fn add_after(
        &mut self,
        work: Duration,
        points: u32,
        cx: &mut Cx<Self>,
    ) -> Result<u32, CheckpointError> {
        sleep(work).await;
        self.add(points, cx).await
    }

    #[call]
    fn add_without_waiting(&mut self, points: u32, cx: &mut Cx<Self>) {
        self.state.score += points;
        cx.checkpoint(&self.state).unwrap();
    }

    #[call]
    fn add_in_memory(&mut self, points: u32) {
        self.state.score += points;
    }

    #[call]
    fn pad(&mut self, bytes: usize) {
        self.state.padding = "x".repeat(bytes);
    }

    #[call]
    fn read(&self) -> u32 {
        self.state.score
    }

    #[call]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    #[cast]
    fn shut_down(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Shutdown);
    }

    #[call]
    fn link_to(&self, other: AnyPid, cx: &mut Cx<Self>) {
        cx.link(&other);
    }

    #[cast]
    fn crash(&self) -> Result<(), &'static str> {
        Err("a bug")
    }

    #[cast]
    fn give_up(&self) -> Result<(), ExitReason> {
        Err(ExitReason::custom("Upstream", "no connection"))
    }

    #[cast]
    async fn work(&self, time: Duration) {
        sleep(time).await;
    }

    #[cast]
    async fn hang(&self) {
        std::future::pending::<()>().await;
    }

    #[info]
    fn tick(&self, _: Tick, cx: &mut Cx<Self>) {
        cx.checkpoint(&self.state).unwrap();
    }

    #[info]
    fn silent(&self, _: Silent, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    #[info]
    fn received(&self, other: HandedOn) {
        let score = other.read::<State>().unwrap().score;
        RECEIVED.with_borrow_mut(|scores| scores.push(score));
    }
}

impl Score {
    fn renew_session(&mut self, cx: &Cx<Self>) {
        if let Plan::Session(silence) = self.plan {
            self.silence = Some(cx.timeout(silence, Silent));
        }
    }
}

fn without_checkpoints() -> Keyed<Score> {
    Keyed::residents().shards(16)
}

fn with_checkpoints() -> Keyed<Score> {
    without_checkpoints().checkpoints::<State>()
}

async fn hosts_of<A: Remote, const N: usize>(
    world: &World,
    names: [&str; N],
    keyed: Keyed<A>,
) -> Fallible<[Node; N]> {
    let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
        let node = builder.drain_within(Duration::ZERO).start().await?;
        Supervisor::one_for_one().child(keyed.clone().into_child("scores")).start(&node).await?;
        Ok(node)
    };
    world.start(names, startup).await
}

/// Starts hosts, waits until their shards are balanced, and makes their messages overtake each other.
async fn cluster_of<A: Remote, const N: usize>(
    world: &World,
    keyed: Keyed<A>,
) -> Fallible<[Node; N]> {
    STARTS.take();
    RECEIVED.take();
    IS_BUG_FIXED.set(false);

    let names = std::array::from_fn(|index| ["a", "b", "c", "d", "e"][index]);
    let hosts = hosts_of(world, names, keyed).await?;
    wait(12).await;
    for pair in hosts.windows(2) {
        world.delay(&pair[0], &pair[1], ms(1)..=ms(20));
    }
    Ok(hosts)
}

/// Starts hosts with checkpoints, and residents whose score is 5.
async fn cluster<const N: usize>(world: &World, plan: Plan) -> Fallible<[Node; N]> {
    let hosts = cluster_of(world, with_checkpoints()).await?;
    start_all(&hosts[0], plan).await?;
    add_to_all(&hosts[0], 5).await?;
    Ok(hosts)
}

fn scores(node: &Node) -> Kind<Score> {
    node.keyed("scores")
}

fn ids() -> impl Iterator<Item = String> {
    (0..TOTAL).map(|number| format!("s{number}"))
}

fn all(node: &Node) -> impl Iterator<Item = Ref<Score>> + use<> {
    let scores = scores(node);
    ids().map(move |id| scores.get(id))
}

async fn start_all(node: &Node, plan: Plan) -> Fallible {
    for id in ids() {
        scores(node).start(&id, plan).await?;
    }
    Ok(())
}

async fn add_to_all(node: &Node, points: u32) -> Fallible {
    for score in all(node) {
        score.add(points).await??;
    }
    Ok(())
}

async fn add_to_all_in_memory(node: &Node, points: u32) -> Fallible {
    for score in all(node) {
        score.add_in_memory(points).await?;
    }
    Ok(())
}

async fn read_all(node: &Node) -> Fallible<Vec<u32>> {
    let mut scores = Vec::new();
    for score in all(node) {
        scores.push(score.read().await?);
    }
    Ok(scores)
}

/// The ids of the residents that run on a node.
async fn ids_on(node: &Node) -> Fallible<Vec<String>> {
    let query = starlings::inspection::Query::new("residents").limit(1000);
    let report = node.report(node.name(), query).await?;
    Ok(report.column("id").map(ToString::to_string).collect())
}

/// Shuts the hosts down one after another, and starts each again.
async fn restart_in_turn(world: &World, hosts: &mut [Node]) -> Fallible {
    for host in hosts {
        host.shutdown().await;
        *host = world.restart(host).await?;
        wait(3).await;
    }
    Ok(())
}

/// The number of keys in a node's replica of the roster.
fn roster_len(node: &Node) -> usize {
    node.cache("starlings.residents/scores").unwrap().len()
}

/// The description and the cause of a problem, if the node has it.
fn problem(node: &Node, kind: &str) -> Option<String> {
    let problem = node.problems().into_iter().find(|problem| problem.kind == kind)?;
    Some(format!("{}: {}", problem.description, problem.why))
}

fn starts() -> usize {
    STARTS.with_borrow(Vec::len)
}

/// Returns when the other hosts have taken the residents over.
async fn kill(world: &World, host: &Node) {
    world.kill(host);
    wait(2).await;
}

async fn until_connected(node: &Node, peer: &Node) {
    let is_connected = async || node.connected_instance(peer.name()).is_some();
    starlings::until(secs(60), is_connected).await.unwrap();
}

async fn wait(seconds: u64) {
    sleep(secs(seconds)).await;
}

/// A fault after which the other hosts give a host up, although it keeps its residents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Absence {
    Pause,
    Partition,
}

impl Absence {
    /// Returns when the hosts have noticed the fault.
    async fn begin(self, world: &World, staying: &[&Node], absent: &[&Node]) {
        match self {
            Self::Pause => absent.iter().for_each(|node| world.pause(node)),
            Self::Partition => world.partition(staying, absent),
        }
        wait(15).await;
    }

    fn end(self, world: &World, absent: &[&Node]) {
        match self {
            Self::Pause => absent.iter().for_each(|node| world.resume(node)),
            Self::Partition => world.heal(),
        }
    }
}
