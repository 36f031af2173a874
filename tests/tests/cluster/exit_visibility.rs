//! What a program can rely on after a call returns or an event arrives. After an actor's exit, its name is free and it
//! has left its groups. After `connect`, the other node's names are known.

use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::world::{cluster, sever, start};
use starlings_fixtures::{DEADLINE, alone, connect, seeds, simulate};
use starlings_testing::World;

/// Enough rounds to expose a race between two threads.
const ROUNDS: usize = 200;

/// A world orders the tasks differently in each round, and further seeds add further orders.
const SIMULATED_ROUNDS: usize = 10;

struct Member;

#[actor(name = "ends.member")]
impl Member {
    fn init(cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.node().groups().join("members", &cx.pid())?;
        cx.node().names().claim("leader", &cx.pid()).without_waiting()?;
        Ok(Self)
    }
}

/// Starts `b`, which the world keeps connected to all earlier nodes: `a`, which runs, and `c`, which is down.
async fn join(world: &World) -> Node {
    let [b] = world.start(["b@h"], NodeBuilder::start).await.unwrap();
    b
}

/// Asserts that the name is free and the group is empty, and then spawns a member on this node.
async fn succeed(node: &Node) -> Pid<Member> {
    assert_eq!(node.groups().members("members").len(), 0);
    assert_eq!(node.names().whereis("leader"), None);
    node.spawn::<Member>(()).await.unwrap()
}

/// Goal: a successor on the same node can take the name without retrying.
// promise: end.known
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn a_name_is_free_when_the_exit_of_its_owner_is_heard_of() {
    let node = alone().await;
    for _ in 0..ROUNDS {
        let member = succeed(&node).await;
        let end = node.monitor(&member);
        node.kill(&member);
        end.await;
    }
}

/// Goal: a successor needs no retry either when the owner exits on another, connected node.
// promise: end.known
#[test]
fn a_name_is_free_when_the_exit_of_its_remote_owner_is_heard_of() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        for _ in 0..SIMULATED_ROUNDS {
            let member = a.spawn::<Member>(()).await.unwrap();
            until(DEADLINE, async || b.names().whereis("leader").is_some()).await.unwrap();
            until(DEADLINE, async || b.groups().members("members").len() == 1).await.unwrap();
            let end = b.monitor(&b.names().whereis("leader").unwrap());
            a.kill(&member);
            end.await;
            let successor = succeed(&b).await;
            // The dead owner's registration may reach this node after its exit, and must be ignored.
            assert_eq!(b.names().whereis("leader").as_ref(), Some(successor.any()));
            until(DEADLINE, async || a.names().whereis("leader").is_some()).await.unwrap();
            let end = b.monitor(&successor);
            b.kill(&successor);
            end.await;
            until(DEADLINE, async || a.names().whereis("leader").is_none()).await.unwrap();
        }
    });
}

/// Goal: a successor needs no retry either when the owner's node is lost.
// promise: end.known
#[test]
fn a_name_is_free_when_the_loss_of_its_owners_node_is_heard_of() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        for _ in 0..SIMULATED_ROUNDS {
            let member = a.spawn::<Member>(()).await.unwrap();
            until(DEADLINE, async || b.names().whereis("leader").is_some()).await.unwrap();
            let end = b.monitor(&b.names().whereis("leader").unwrap());
            sever(&world, &a, &b);
            end.await;
            let successor = succeed(&b).await;
            b.stop_within(&successor, ExitReason::Normal, DEADLINE).await;
            a.stop_within(&member, ExitReason::Normal, DEADLINE).await;
            world.heal();
            connect(&b, &a).await;
        }
    });
}

/// Goal: a node that joins a running cluster does not displace its leader.
// promise: node.connect: When `connect` returns, this node has received the other node's names and groups, unless
// receiving them takes more than 5 s.
#[test]
fn a_name_of_the_other_node_is_taken_when_connect_returns() {
    seeds(5).run(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let leader = a.spawn::<Member>(()).await.unwrap();
        connect(&b, &a).await;
        assert_eq!(b.names().whereis("leader").as_ref(), Some(&b.bind(leader.any())));
        assert_eq!(b.groups().members("members").len(), 1);
        let refused = b.spawn::<Member>(()).await.unwrap_err().to_string();
        assert!(refused.contains("taken"), "{refused}");
        assert!(a.is_alive(leader.any()));
        a.shutdown().await;
        b.shutdown().await;
        Ok(())
    });
}

/// Goal: `ready` works regardless of the order in which nodes start, and even if some never start.
// promise: node.ready
#[test]
fn a_name_of_another_node_is_taken_when_a_node_is_ready() {
    seeds(5).run(async |world| {
        let a = start(&world, "a").await;
        world.kill(&start(&world, "c").await);
        a.ready().await;
        let leader = a.spawn::<Member>(()).await.unwrap();
        let b = join(&world).await;
        b.ready().await;
        assert_eq!(b.names().whereis("leader").as_ref(), Some(leader.any()));
        assert_eq!(b.groups().members("members").len(), 1);
        a.shutdown().await;
        b.shutdown().await;
        Ok(())
    });
}

/// Sequence: a node starts beside a running one, opens the cache and waits until it is ready. It must see the existing
/// entry, since a program would otherwise overwrite that entry with a default.
// promise: cache.ready
#[test]
fn a_cache_that_is_ready_has_what_a_node_to_stay_connected_with_has() {
    simulate(async |world| {
        let a = start(&world, "a").await;
        world.kill(&start(&world, "c").await);
        let there = a.open_cache("settings").await.unwrap();
        there.ready().await;
        there.put("workers", &7).unwrap();
        for _ in 0..SIMULATED_ROUNDS {
            let b = join(&world).await;
            let here = b.open_cache("settings").await.unwrap();
            here.ready().await;
            assert_eq!(here.get("workers"), Ok(Some(7)));
            b.shutdown().await;
        }
        a.shutdown().await;
    });
}
