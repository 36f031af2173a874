//! A singleton that crashes on inherited casts while more casts arrive.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_runtime::internal::services::NodeForServices;
use starlings_testing::World;
use tokio::time::sleep;

/// Takes 300 ms to fail, and counts the jobs that it completes on its node.
struct Jobs {
    is_broken: bool,
}

#[actor(name = "test.slow_jobs")]
impl Jobs {
    fn init(is_broken: bool) -> Self {
        Self { is_broken }
    }
    #[cast]
    async fn run(&self, is_good: bool, cx: &mut Cx<Self>) -> Result<()> {
        if self.is_broken || !is_good {
            sleep(Duration::from_millis(300)).await;
            return Err(ExitReason::error("the job has failed"));
        }
        completed(cx.node()).fetch_add(1, Relaxed);
        Ok(())
    }
    #[call]
    fn ping(&self) {}
}

#[derive(Default)]
struct Completed(Arc<AtomicU32>);

fn completed(node: &Node) -> Arc<AtomicU32> {
    Arc::clone(&node.extension(Completed::default).0)
}

/// The number of completed jobs, and of the supervisors that still run.
#[derive(Debug, PartialEq)]
struct Outcome {
    jobs: u32,
    supervisors: usize,
}

/// Runs the singleton on the first of three nodes, and sends it a burst, and then a good job every `gap_ms` for 30 s.
async fn run(world: &World, is_first_broken: bool, burst: &[bool], gap_ms: u64) -> Outcome {
    let start = async |builder: NodeBuilder| builder.start().await;
    let nodes = world.start(["a", "b", "c"], start).await.unwrap();
    let jobs = nodes[1].names().get::<Jobs>("jobs");
    let mut supervisors = Vec::new();
    for node in &nodes {
        let child = spec::<Jobs>(is_first_broken && supervisors.is_empty()).cluster_name("jobs");
        supervisors.push(Supervisor::one_for_one().child(child).start(node).await.unwrap());
        jobs.ping().await.unwrap();
    }
    for is_good in burst {
        jobs.run(*is_good).unwrap();
    }
    for _ in 0..30_000 / gap_ms {
        jobs.run(true).unwrap();
        sleep(Duration::from_millis(gap_ms)).await;
    }
    let alive = nodes.iter().zip(&supervisors).filter(|(node, it)| node.is_alive(it.any()));
    let jobs = nodes.iter().map(|node| completed(node).load(Relaxed)).sum();
    Outcome { jobs, supervisors: alive.count() }
}

#[test]
fn a_broken_node_fails_over_with_its_growing_backlog() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        let outcome = run(&world, true, &[], 100).await;
        assert!(outcome.supervisors == 2 && outcome.jobs >= 275, "{outcome:?}");
        Ok(())
    });
}

/// Seventeen jobs crash an instance, and no other is lost.
#[test]
fn a_broken_node_gives_way_to_a_standby_with_its_shrinking_backlog() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        let outcome = run(&world, true, &[true; 100], 10_000).await;
        assert_eq!(outcome, Outcome { jobs: 103 - 17, supervisors: 3 });
        Ok(())
    });
}

/// Crashes on every cast, and fails to start from its 18th instance on, which is the first after it has given way.
struct Failing;

#[actor(name = "test.failing")]
impl Failing {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        let earlier_starts = completed(cx.node()).fetch_add(1, Relaxed);
        if earlier_starts < 17 { Ok(Self) } else { Err(ExitReason::error("the disk is gone")) }
    }
    #[cast]
    fn run(&self) -> Result<()> {
        Err(ExitReason::error("the job has failed"))
    }
}

#[test]
fn an_intensity_counts_the_failed_starts_of_a_singleton_that_has_no_standby_to_give_way_to() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        let [node] = world.start(["a"], async |builder: NodeBuilder| builder.start().await).await?;
        let child = spec::<Failing>(()).cluster_name("failing");
        let tree = Supervisor::one_for_one().intensity(3, Duration::from_secs(5));
        let supervisor = tree.child(child).start(&node).await?;
        for _ in 0..100 {
            node.names().get::<Failing>("failing").run()?;
        }
        tokio::time::timeout(Duration::from_secs(10), node.monitor(&supervisor)).await?;
        assert!(completed(&node).load(Relaxed) > 17);
        Ok(())
    });
}

/// Crashes on each cast, and cannot start while its node's count is not zero.
struct Fragile;

#[actor(name = "test.fragile")]
impl Fragile {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        if completed(cx.node()).load(Relaxed) > 0 {
            Err(ExitReason::error("an outage"))
        } else {
            Ok(Self)
        }
    }
    #[cast]
    fn crash(&self) -> Result<()> {
        Err(ExitReason::error("the test has asked for it"))
    }
}

#[test]
fn no_supervisor_gives_up_in_outages_that_follow_each_other_closely() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        let nodes =
            world.start(["a", "b"], async |builder: NodeBuilder| builder.start().await).await?;
        let mut supervisors = Vec::new();
        for node in &nodes {
            let child = spec::<Fragile>(()).cluster_name("fragile");
            supervisors.push(Supervisor::one_for_one().child(child).start(node).await?);
            // An owner yields only to candidates that it has heard of.
            sleep(Duration::from_secs(1)).await;
        }
        for _ in 0..4 {
            for (is_broken, seconds) in [(true, 3), (false, 15)] {
                for node in &nodes {
                    completed(node).store(is_broken.into(), Relaxed);
                }
                if is_broken {
                    nodes[0].names().get::<Fragile>("fragile").crash()?;
                }
                sleep(Duration::from_secs(seconds)).await;
            }
        }
        assert!(nodes.iter().zip(&supervisors).all(|(node, it)| node.is_alive(it.any())));
        Ok(())
    });
}

#[test]
fn a_short_burst_of_bad_casts_exhausts_no_supervisor_although_the_backlog_grows() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        assert_eq!(
            run(&world, false, &[false; 16], 100).await,
            Outcome { jobs: 300, supervisors: 3 }
        );
        Ok(())
    });
}

#[test]
fn a_long_burst_of_bad_casts_exhausts_only_one_supervisor() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        assert_eq!(run(&world, false, &[false; 200], 100).await.supervisors, 2);
        Ok(())
    });
}
