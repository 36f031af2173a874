//! A supervised cluster singleton that fails over to another node when it exits.

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::{cluster, start};
use starlings_fixtures::{DEADLINE, connect, simulate};
use starlings_testing::World;

struct Leader;

#[actor(name = "standby.leader")]
impl Leader {
    fn init(cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.node().names().claim("leader", &cx.pid()).without_waiting()?;
        Ok(Self)
    }
}

/// A node with a leader, whose supervisor gives up at the first restart that counts.
async fn lead(world: &World, name: &str) -> (Node, Pid<Supervisor>) {
    let node = start(world, name).await;
    let once = Supervisor::one_for_one().intensity(0, DEADLINE);
    let supervisor = once.child(spec::<Leader>(())).start(&node).await.unwrap();
    (node, supervisor)
}

/// Sequence: two disconnected nodes each have a leader, and then connect. The loser finds the name taken when it is
/// restarted. Then the winner exits.
// promise: name.loser
// promise: supervisor.standby
#[test]
fn a_leader_that_lost_its_name_leads_when_the_winner_is_gone() {
    simulate(async |world| {
        let (one, two) = (lead(&world, "a").await, lead(&world, "b").await);
        let end = |node: &Node| node.monitor(&node.names().whereis("leader").unwrap());
        let (end_of_one, end_of_two) = (end(&one.0), end(&two.0));
        connect(&one.0, &two.0).await;
        let (down, winner, loser) = tokio::select! {
            biased;
            down = end_of_one => (down, two, one),
            down = end_of_two => (down, one, two),
        };
        assert_eq!(down.reason.kind(), "NameConflict");

        let child = async || loser.1.which_children().await.unwrap().remove(0);
        tokio::time::sleep(DEADLINE).await;
        assert_eq!((child().await.pid, child().await.restarts), (None, 0));
        winner.0.kill(&winner.1);
        until(DEADLINE, async || child().await.pid.is_some()).await.unwrap();
        assert_eq!(child().await.pid, loser.0.names().whereis("leader"));
    });
}

struct Singleton;

#[actor(name = "standby.singleton")]
impl Singleton {
    fn init() -> Self {
        Self
    }
}

/// Goal: every node has the same child, only one instance runs, and a successor starts as soon as that instance exits.
// promise: supervisor.standby
#[test]
fn child_with_a_cluster_name_runs_once_and_moves_when_its_node_stops() {
    simulate(async |world| {
        let [observer, a, b, c] = cluster(&world, ["observer", "a", "b", "c"]).await;
        let mut nodes = vec![a, b, c];
        for node in &nodes {
            let child = spec::<Singleton>(()).cluster_name("singleton");
            Supervisor::one_for_one()
                .intensity(0, DEADLINE)
                .child(child)
                .start(node)
                .await
                .unwrap();
        }
        let owner = || observer.names().whereis("singleton");
        let mut instances = Vec::new();
        while !nodes.is_empty() {
            let is_next = async || owner().is_some_and(|pid| !instances.contains(&pid));
            until(DEADLINE, is_next).await.unwrap();
            let pid = owner().unwrap();
            let its_node = nodes.extract_if(.., |node| node.name() == pid.node()).next();
            its_node.unwrap().shutdown().await;
            instances.push(pid);
        }
        assert_eq!(instances.len(), 3);
    });
}
