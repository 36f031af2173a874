//! Supervision: restart strategies, backoff between restarts, state that survives a crash, and a supervisor that gives
//! up.

use std::time::Duration;

use starlings::prelude::*;
use starlings::{Backoff, ChildInfo};
use tokio::time::Instant;

type Failure = Box<dyn std::error::Error>;

/// Panics on every third job, and passes its job count to its next instance.
struct Fragile {
    name: String,
    jobs: u32,
}

#[actor]
impl Fragile {
    fn init(name: String, cx: &mut Cx<Self>) -> Self {
        let jobs = cx.take_local_restart_state().unwrap_or(0);
        println!("  {name} starts as {} after {jobs} jobs", cx.pid());
        Self { name, jobs }
    }
    #[call]
    fn work(&mut self) -> u32 {
        self.jobs += 1;
        assert!(!self.jobs.is_multiple_of(3), "the third job is too much");
        self.jobs
    }
    fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        println!("  {} exits: {reason}", self.name);
        cx.set_local_restart_state(self.jobs);
    }
}

/// Sends jobs to the named child until it crashes. Returns the number of the last job that succeeded.
async fn crash(node: &Node, name: &str) -> u32 {
    // During a restart, a call through the `Ref` waits for the next instance.
    let child = node.get::<Fragile>(name);
    let mut last = 0;
    while let Ok(jobs) = child.work().await {
        last = jobs;
    }
    last
}

/// Waits until all children are running and the child `id` has been restarted `restarts` times, and returns them.
async fn settled(supervisor: &Pid<Supervisor>, id: &str, restarts: u64) -> Vec<ChildInfo> {
    loop {
        let children = supervisor.which_children().await.unwrap_or_default();
        let restarted = children.iter().any(|one| one.id == id && one.restarts == restarts);
        if restarted && children.iter().all(|child| child.pid.is_some()) {
            return children;
        }
        tokio::task::yield_now().await;
    }
}

fn fragile(id: &str) -> ChildSpec {
    spec::<Fragile>(id.to_owned()).id(id).name(id)
}

async fn strategies(node: &Node) -> Result<(), Failure> {
    let cases = [
        ("one for one", Supervisor::one_for_one(), [false, true, false]),
        ("rest for one", Supervisor::rest_for_one(), [false, true, true]),
        ("one for all", Supervisor::one_for_all(), [true, true, true]),
    ];
    for (strategy, spec, expected) in cases {
        println!("{strategy}: b crashes");
        let spec = spec.child(fragile("a")).child(fragile("b")).child(fragile("c"));
        let supervisor = spec.start(node).await?;
        let before = supervisor.which_children().await?;
        crash(node, "b").await;
        let after = settled(&supervisor, "b", 1).await;
        let restarted: Vec<_> = before.iter().zip(&after).map(|(a, b)| a.pid != b.pid).collect();
        assert_eq!(restarted, expected);
        let ended = node.monitor(&supervisor);
        node.stop(&supervisor, ExitReason::Shutdown);
        ended.await;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    // The supervisor reports panics, so the default hook's output would only be noise.
    std::panic::set_hook(Box::new(|_| {}));
    let node = Node::builder("supervision@localhost").start().await?;
    strategies(&node).await?;

    println!("two restarts are allowed, after 50 ms and after 100 ms; the job count is kept");
    let backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1)).jitter(0.0);
    let patient = fragile("patient").backoff(backoff).keep_local_restart_state();
    let spec = Supervisor::one_for_one().intensity(2, Duration::from_secs(60)).child(patient);
    let supervisor = spec.start(&node).await?;
    let (ended, began) = (node.monitor(&supervisor), Instant::now());
    let jobs = [crash(&node, "patient").await, crash(&node, "patient").await];
    assert_eq!(jobs, [2, 5], "the second instance must continue the count");
    assert_eq!(crash(&node, "patient").await, 8);
    assert!(began.elapsed() >= Duration::from_millis(150));
    let down = ended.await;
    println!("after the third crash the supervisor gave up: {}", down.reason);
    assert_eq!(down.reason, ExitReason::Shutdown);
    node.shutdown_within(Duration::from_secs(10)).await;
    Ok(())
}
