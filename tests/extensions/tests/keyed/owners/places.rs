//! Residents and keyed actors that have children.

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::inspection::Query;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs, seeds};
use starlings_testing::World;
use tokio::time::sleep;

use super::steps::{Plan, Step, cluster, count_running, hosts_of};

const BUILDS: usize = 30;

/// How a build starts its step.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Bond {
    Owned,
    Linked,
}

struct Build;

#[actor(name = "ci.build")]
impl Build {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        cx.checkpoint(&0_u32)?;
        Ok(Self)
    }

    #[call]
    async fn run(&self, bond: Bond, worker: NodeId, plan: Plan, cx: &mut Cx<Self>) -> Result<()> {
        let args = ("step".to_owned(), plan);
        match bond {
            Bond::Owned => {
                drop(cx.child_on::<Step>(Placement::Spread, args, ChildSpec::transient).await?);
            }
            Bond::Linked => {
                drop(cx.node().on(&worker).spawn::<Step>(args).from(cx).linked().await?);
            }
        }
        Ok(())
    }
}

async fn add_host(world: &World, name: &str, builds: fn() -> Keyed<Build>) -> Fallible<Node> {
    let host = async move |builder: NodeBuilder| -> Fallible<Node> {
        let node = builder.start().await?;
        Supervisor::one_for_one()
            .child(builds().shards(8).into_child("builds"))
            .start(&node)
            .await?;
        Ok(node)
    };
    let [node] = world.start([name], host).await?;
    Ok(node)
}

async fn count_builds(host: &Node) -> Fallible<u64> {
    Ok(host.report(host.name(), Query::new("residents")).await?.total)
}

/// Starts builds on one host, gives each a step for five minutes, and returns a second host that has joined since.
async fn join_busy_host(
    world: &World,
    bond: Bond,
    builds: fn() -> Keyed<Build>,
) -> Fallible<[Node; 3]> {
    let (_, [worker]) = cluster(world, ["worker"], BUILDS).await?;
    let first = add_host(world, "first", builds).await?;
    sleep(secs(5)).await;

    let kind = first.keyed::<Build>("builds");
    // The second step shows that a resident is pinned again after it has had no children for a while.
    for time in [secs(1), secs(300)] {
        for number in 0..BUILDS {
            let id = number.to_string();
            if time == secs(1) {
                kind.start(&id, ()).await?;
            }
            kind.get(&id).run(bond, worker.name().clone(), Plan::PassAfter(time)).await?.unwrap();
        }
        sleep(secs(70)).await;
    }

    let second = add_host(world, "second", builds).await?;
    sleep(secs(120)).await;
    Ok([worker, first, second])
}

// promise: residents.undisturbed
#[test]
fn a_resident_is_rebalanced_only_when_its_children_have_finished() {
    for bond in [Bond::Owned, Bond::Linked] {
        seeds(1).run(async |world| {
            let builds = || Keyed::residents().checkpoints::<u32>();
            let [worker, first, second] = join_busy_host(&world, bond, builds).await?;
            assert_eq!((count_running(&worker), count_builds(&second).await?), (BUILDS, 0));
            assert!(first.problems().iter().any(|problem| problem.kind == "ResidentsLopsided"));

            if matches!(bond, Bond::Owned) {
                let tree = first.report(first.name(), Query::new("tree")).await?;
                assert!(tree.column("id").any(|id| id.to_string() == "builds/7"));
            }
            sleep(secs(200)).await;
            assert_ne!(count_builds(&second).await?, 0);
            Ok(())
        });
    }
}

#[test]
fn rebalance_running_moves_a_resident_that_has_children() {
    seeds(1).run(async |world| {
        let builds = || Keyed::residents().checkpoints::<u32>().rebalance_running();
        let [worker, ..] = join_busy_host(&world, Bond::Owned, builds).await?;
        assert!(count_running(&worker) < BUILDS);
        Ok(())
    });
}

struct Session;

#[actor(name = "ci.session")]
impl Session {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn run(&self, cx: &mut Cx<Self>) -> Result<()> {
        cx.child_on::<Step>(Placement::Spread, ("step".into(), Plan::Serve), ChildSpec::transient)
            .await?;
        Ok(())
    }
}

#[test]
fn a_keyed_owner_is_not_passivated_while_its_child_waits_for_a_place() {
    seeds(1).run(async |world| {
        let (boss, [worker]) = cluster(&world, ["worker"], 1).await?;
        let sessions = Keyed::<Session>::default().idle(secs(10)).shards(8);
        Supervisor::one_for_one().child(sessions.into_child("sessions")).start(&boss).await?;
        boss.on(worker.name()).spawn::<Step>(("other".into(), Plan::PassAfter(secs(100)))).await?;
        boss.keyed::<Session>("sessions").get("ada").run().await?.unwrap();

        sleep(secs(101)).await;
        assert_eq!(hosts_of("step"), ["worker"]);
        Ok(())
    });
}
