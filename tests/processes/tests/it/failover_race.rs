//! Failover of placed children while their node shuts down, with real threads.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, connect, memory};
use starlings_processes::shop::Clerk;

/// Sequence: for a moment, a node that has shut down still counts as connected, but its session refuses spawns. Each
/// supervisor gives up at its second restart. The window is a race between threads, so this test uses real ones.
// promise: supervisor.placement
#[tokio::test(flavor = "multi_thread")]
async fn supervisors_outlive_the_graceful_shutdowns_of_their_childrens_node() {
    let network = MemoryNetwork::default();
    let start = async |name| {
        memory::builder(&network, name).full_mesh(false).spawnable::<Clerk>().start().await.unwrap()
    };
    let (a, c) = (start("a").await, start("c").await);
    connect(&a, &c).await;
    let rounds = if std::env::var_os("STARLINGS_TEST_MANY").is_some() { 500 } else { 20 };
    for round in 0..rounds {
        let b = start("b").await;
        connect(&b, &a).await;
        connect(&b, &c).await;
        until(DEADLINE, async || a.nodes().len() == 2).await.unwrap();
        let job =
            spec_on::<Clerk>(Placement::FirstOf(vec![b.name().clone(), c.name().clone()]), ());
        let once = Supervisor::one_for_one().intensity(1, DEADLINE);
        let all = (0..8).fold(once, |all, id| all.child(job.clone().id(id.to_string())));
        let supervisor = all.child(job.cluster_name(round.to_string())).start(&a).await.unwrap();
        let are_on = async |node: &Node| {
            let mut children = supervisor.which_children().await.unwrap().into_iter();
            children.all(|child| child.pid.is_some_and(|pid| pid.node() == node.name()))
        };
        assert!(are_on(&b).await);
        b.shutdown().await;
        until(DEADLINE, async || are_on(&c).await).await.unwrap();
        a.stop_within(&supervisor, ExitReason::Shutdown, DEADLINE).await;
    }
}
