//! The steps of a build farm, which run on workers with a limited number of places.

use std::cell::RefCell;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_testing::World;
use tokio::time::sleep;

/// What each instance of a step does.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Plan {
    PassAfter(Duration),
    Serve,
}

/// One call of a step's `init`.
struct Run {
    id: String,
    pid: AnyPid,
}

// A world runs all its nodes on one thread.
thread_local!(static RUNS: RefCell<Vec<Run>> = RefCell::default());

#[derive(Debug)]
struct Due;

pub(super) struct Step;

#[actor(name = "ci.step")]
impl Step {
    fn init(id: String, plan: Plan, cx: &mut Cx<Self>) -> Self {
        RUNS.with_borrow_mut(|runs| runs.push(Run { id, pid: cx.pid().any().clone() }));
        if let Plan::PassAfter(time) = plan {
            cx.send_after(time, Due);
        }
        Self
    }

    #[info]
    fn due(&self, _: Due, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }
}

/// Starts a node that runs no steps, and workers with this many places each. Also forgets the earlier runs.
pub(super) async fn cluster<const N: usize>(
    world: &World,
    workers: [&str; N],
    places: usize,
) -> Fallible<(Node, [Node; N])> {
    RUNS.set(Vec::new());
    let [boss] = world.start(["boss"], async |builder: NodeBuilder| builder.start().await).await?;
    let worker =
        async move |builder: NodeBuilder| builder.spawnable_up_to::<Step>(places).start().await;
    let workers = world.start(workers, worker).await?;
    sleep(secs(1)).await;
    Ok((boss, workers))
}

/// The nodes on which a step has been started, in order.
pub(super) fn hosts_of(id: &str) -> Vec<String> {
    let host = |run: &Run| run.pid.node().as_str().trim_end_matches("@test").to_owned();
    RUNS.with_borrow(|runs| runs.iter().filter(|run| run.id == id).map(host).collect())
}

/// How many steps are running on a node.
pub(super) fn count_running(node: &Node) -> usize {
    let is_running = |run: &&Run| run.pid.node() == node.name() && node.is_alive(&run.pid);
    RUNS.with_borrow(|runs| runs.iter().filter(is_running).count())
}
