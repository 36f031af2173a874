//! Residents: keyed actors that run from `start` until they finish or are stopped.
//!
//! The tests watch the instances from outside, because a message could start one that would not run otherwise.

mod bad_input;
mod failures;
mod lifecycle;
mod moves;
mod random_faults;

use std::cell::RefCell;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::keyed::{CheckpointError, Kind};
use starlings::prelude::*;
use starlings_fixtures::{Fallible, seeds};
use starlings_runtime::internal::hosting::CxForHosting;
use starlings_testing::World;
use tokio::time::sleep;

/// The argument of a match.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Plan {
    Play(u32),
    FinishAfter(Duration),
    CrashAfter(Duration),
    FailToStart,
}

#[derive(Debug, Serialize, Deserialize)]
struct Confirmed {
    score: u32,
    host: NodeId,
}

struct Match {
    plan: Plan,
    score: u32,
    logged: Logged,
}

#[derive(Debug)]
struct Due;

#[actor(name = "lobby.match")]
impl Match {
    fn init(plan: Plan, cx: &mut Cx<Self>) -> Result<Self, &'static str> {
        let logged = Logged::new(plan, cx);
        match plan {
            Plan::Play(_) => {}
            Plan::FinishAfter(time) | Plan::CrashAfter(time) => _ = cx.send_after(time, Due),
            Plan::FailToStart => return Err("no pitch"),
        }
        Ok(Self { plan, score: cx.handed_on().unwrap_or(0), logged })
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        cx.hand_on(&self.score).unwrap();
    }

    #[cast]
    fn add(&mut self, points: u32) {
        self.score += points;
    }

    #[call]
    async fn add_safely(
        &mut self,
        points: u32,
        cx: &mut Cx<Self>,
    ) -> Result<Confirmed, CheckpointError> {
        self.score += points;
        cx.checkpoint(&self.score)?.confirmed().await?;
        Ok(Confirmed { score: self.score, host: cx.node().name().clone() })
    }

    #[call]
    fn read(&self) -> (Plan, u32) {
        (self.plan, self.score)
    }

    #[call]
    fn finish(&self, cx: &mut Cx<Self>) {
        self.logged.update(|instance| instance.has_finished = true);
        cx.stop(ExitReason::Normal);
    }

    #[cast]
    async fn finish_slowly(&self, time: Duration, cx: &mut Cx<Self>) {
        sleep(time).await;
        self.logged.update(|instance| instance.has_finished = true);
        cx.stop(ExitReason::Normal);
    }

    #[cast]
    fn crash(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::error("a bug"));
    }

    #[info]
    fn due(&mut self, _: Due, cx: &mut Cx<Self>) -> Result<(), &'static str> {
        if matches!(self.plan, Plan::CrashAfter(_)) {
            return Err("a bug");
        }
        self.logged.update(|instance| instance.has_finished = true);
        cx.stop(ExitReason::Normal);
        Ok(())
    }
}

#[derive(Debug, Clone)]
struct Instance {
    id: String,
    plan: Plan,
    node: NodeId,
    is_alive: bool,
    has_finished: bool,
}

// A world runs all its nodes on one thread.
thread_local!(static LOG: RefCell<Vec<Instance>> = RefCell::default());

/// The position of an instance in the log.
struct Logged(usize);

impl Logged {
    fn new(plan: Plan, cx: &Cx<Match>) -> Self {
        let (_, id) = cx.lasting_name().unwrap();
        let node = cx.node().name().clone();
        let instance =
            Instance { id: id.to_string(), plan, node, is_alive: true, has_finished: false };
        LOG.with_borrow_mut(|log| {
            log.push(instance);
            Self(log.len() - 1)
        })
    }

    fn update(&self, change: impl FnOnce(&mut Instance)) {
        LOG.with_borrow_mut(|log| log.get_mut(self.0).map(change));
    }
}

impl Drop for Logged {
    fn drop(&mut self) {
        self.update(|instance| instance.is_alive = false);
    }
}

fn count(condition: impl Fn(&Instance) -> bool) -> usize {
    LOG.with_borrow(|log| log.iter().filter(|instance| condition(instance)).count())
}

fn alive() -> usize {
    count(|instance| instance.is_alive)
}

fn alive_on(node: &Node) -> usize {
    count(|instance| instance.is_alive && instance.node == *node.name())
}

fn starts() -> usize {
    count(|_| true)
}

/// A killed process runs no destructors.
fn kill(world: &World, node: &Node) {
    world.kill(node);
    LOG.with_borrow_mut(|log| {
        for instance in log.iter_mut().filter(|instance| instance.node == *node.name()) {
            instance.is_alive = false;
        }
    });
}

fn declared() -> Keyed<Match> {
    Keyed::residents().shards(64)
}

async fn client(builder: NodeBuilder) -> Fallible<Node> {
    let node = builder.start().await?;
    node.ready().await;
    Ok(node)
}

async fn host_of<A: starlings::actors::Remote>(
    builder: NodeBuilder,
    keyed: Keyed<A>,
) -> Fallible<Node> {
    let node = client(builder).await?;
    Supervisor::one_for_one().child(keyed.into_child("matches")).start(&node).await?;
    Ok(node)
}

async fn host(builder: NodeBuilder) -> Fallible<Node> {
    host_of(builder, declared()).await
}

/// Starts three hosts and a node that hosts nothing, and waits until the shards are balanced.
async fn cluster_of(world: &World, keyed: Keyed<Match>) -> Fallible<[Node; 4]> {
    LOG.take();
    let startup = async move |builder| host_of(builder, keyed.clone()).await;
    let [a, b, c] = world.start(["a", "b", "c"], startup).await?;
    let [web] = world.start(["web"], client).await?;
    wait(15).await;
    Ok([a, b, c, web])
}

async fn cluster(world: &World) -> Fallible<[Node; 4]> {
    cluster_of(world, declared()).await
}

fn matches(node: &Node) -> Kind<Match> {
    node.keyed("matches")
}

fn id(number: u32) -> String {
    format!("m{number}")
}

fn get(node: &Node, number: u32) -> Ref<Match> {
    matches(node).get(id(number))
}

async fn start_all(node: &Node, numbers: Range<u32>) -> Fallible {
    for number in numbers {
        matches(node).start(&id(number), Plan::Play(number)).await?;
    }
    wait(1).await;
    Ok(())
}

async fn assert_scores(node: &Node, numbers: Range<u32>, score: u32) -> Fallible {
    for number in numbers {
        assert_eq!(get(node, number).read().await?, (Plan::Play(number), score));
    }
    Ok(())
}

/// Makes the traffic of a node slow and uneven, so that its messages overtake each other.
fn slow_down(world: &World, node: &Node, others: [&Node; 2]) {
    for other in others {
        world.delay(node, other, Duration::from_millis(5)..=Duration::from_millis(40));
    }
}

async fn wait(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}
