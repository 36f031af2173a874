//! Owned children on other nodes: a build farm, whose steps and owners record what happens to them.

mod attempts;
mod broken_workers;
mod ends;
mod evacuation;
mod farm;
mod places;

use std::cell::RefCell;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::nodes::NodeInstance;
use starlings::prelude::*;
use starlings::supervision::StartChildError;
use starlings_fixtures::{Fallible, secs};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

/// What each instance of a step does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Plan {
    PassAfter(Duration),
    FailAfter(Duration),
    FailToStart,
    Serve,
}

/// One call of a step's `init`.
#[derive(Debug, Clone)]
struct Run {
    id: String,
    node: NodeInstance,
    began: Instant,
    ended: Option<Instant>,
}

#[derive(Default)]
struct Log {
    runs: Vec<Run>,
    /// The positions of the runs that have not ended.
    running: Vec<usize>,
    /// The most steps that have run on one node at a time.
    peak: usize,
    ends: Vec<ChildExited>,
    notes: usize,
    /// The node on which every step does this instead of its own plan.
    fault: Option<(NodeId, Plan)>,
}

// A world runs all its nodes on one thread.
thread_local!(static LOG: RefCell<Log> = RefCell::default());

fn log<T>(read: impl FnOnce(&mut Log) -> T) -> T {
    LOG.with_borrow_mut(read)
}

#[derive(Debug)]
struct Due;

struct Step {
    plan: Plan,
    position: usize,
}

#[actor(name = "ci.step")]
impl Step {
    fn init(id: String, plan: Plan, cx: &mut Cx<Self>) -> Result<Self, &'static str> {
        let node = cx.node().instance().clone();
        let fault = log(|log| log.fault.clone()).filter(|(broken, _)| *broken == node.node);
        let plan = fault.map_or(plan, |(_, plan)| plan);
        let position = log(|log| {
            let beside = log.running.iter().filter(|other| log.runs[**other].node == node).count();
            log.peak = log.peak.max(beside + 1);
            log.running.push(log.runs.len());
            log.runs.push(Run { id, node, began: Instant::now(), ended: None });
            log.runs.len() - 1
        });

        let step = Self { plan, position };
        match plan {
            Plan::PassAfter(time) | Plan::FailAfter(time) => _ = cx.send_after(time, Due),
            Plan::FailToStart => return Err("no compiler"),
            Plan::Serve => {}
        }
        Ok(step)
    }

    #[cast]
    async fn note(&self) {
        sleep(Duration::from_millis(10)).await;
        log(|log| log.notes += 1);
    }

    #[cast]
    fn finish(&self, reason: ExitReason, cx: &mut Cx<Self>) {
        cx.stop(reason);
    }

    #[info]
    fn due(&self, _: Due, cx: &mut Cx<Self>) {
        cx.stop(if matches!(self.plan, Plan::PassAfter(_)) {
            ExitReason::Normal
        } else {
            failure()
        });
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        let _ = LOG.try_with(|log| {
            let mut log = log.borrow_mut();
            log.running.retain(|position| *position != self.position);
            log.runs[self.position].ended = Some(Instant::now());
        });
    }
}

fn failure() -> ExitReason {
    ExitReason::custom("failed", "status 1")
}

type Options = fn(ChildSpec) -> ChildSpec;

struct Owner;

#[actor]
impl Owner {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn run(
        &self,
        id: String,
        plan: Plan,
        with: Options,
        cx: &mut Cx<Self>,
    ) -> Result<Ref<Step>, StartChildError> {
        cx.child_on::<Step>(Placement::Spread, (id.clone(), plan), |step| with(step.id(id))).await
    }

    #[call]
    async fn cancel(&self, step: Ref<Step>, cx: &mut Cx<Self>) {
        cx.stop_child(&step).await;
    }

    #[info]
    fn step_exited(&self, step: ChildExited) {
        log(|log| log.ends.push(step));
    }
}

async fn plain(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.start().await?)
}

/// Starts a node that runs no steps, and workers with this many places each. Also clears the log.
async fn cluster<const N: usize>(
    world: &World,
    workers: [&str; N],
    places: usize,
) -> Fallible<(Node, [Node; N])> {
    log(|log| *log = Log::default());
    let [boss] = world.start(["boss"], plain).await?;
    Ok((boss, add_workers(world, workers, places).await?))
}

async fn add_workers<const N: usize>(
    world: &World,
    names: [&str; N],
    places: usize,
) -> Fallible<[Node; N]> {
    let worker =
        async move |builder: NodeBuilder| builder.spawnable_up_to::<Step>(places).start().await;
    let workers = world.start(names, worker).await?;
    sleep(secs(1)).await;
    Ok(workers)
}

fn placed(id: &str, placement: Placement) -> ChildSpec {
    spec_on::<Step>(placement, (id.to_owned(), Plan::Serve)).id(id)
}

/// The nodes on which a step has been started, in order.
fn hosts_of(id: &str) -> Vec<String> {
    let host = |run: &Run| run.node.node.as_str().split('@').next().unwrap().to_owned();
    log(|log| log.runs.iter().filter(|run| run.id == id).map(host).collect())
}

/// The sorted ids of the steps that are running on a node.
fn running_on(node: &Node) -> Vec<String> {
    let mut ids: Vec<String> = log(|log| {
        let running = log.running.iter().map(|position| &log.runs[*position]);
        running.filter(|run| run.node == *node.instance()).map(|run| run.id.clone()).collect()
    });
    ids.sort();
    ids
}

/// The reason of each event about a step, and whether the event is final.
fn ends_of(id: &str) -> Vec<(ExitReason, bool)> {
    log(|log| {
        let ends = log.ends.iter().filter(|end| end.id == id);
        ends.map(|end| (end.reason.clone(), end.is_final)).collect()
    })
}

fn count_finished() -> usize {
    log(|log| log.ends.iter().filter(|end| end.is_final).count())
}
