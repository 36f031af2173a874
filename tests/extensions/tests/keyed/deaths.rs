//! How soon the keyed actors and residents of a killed node answer elsewhere, beside a singleton and a remote child.

use std::time::Duration;

use starlings::prelude::*;
use starlings::supervision::Placement;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{DEADLINE, Fallible, simulate};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// Enough for a few round trips of a world, and less than any wait for a node's return.
const AT_ONCE: Duration = Duration::from_millis(50);

struct Desk;

#[actor(name = "deaths.desk")]
impl Desk {
    fn init() -> Self {
        Self
    }

    #[call]
    fn home(&self, cx: &mut Cx<Self>) -> NodeId {
        cx.node().name().clone()
    }
}

async fn start_host(builder: NodeBuilder) -> Fallible<Node> {
    let node = builder.spawnable::<Desk>().start().await?;
    node.ready().await;
    let tree = Supervisor::one_for_one()
        .child(spec::<Desk>(()).cluster_name("manager"))
        .child(Keyed::<Desk>::by(|_| ()).into_child("desks"))
        .child(Keyed::<Desk>::residents().into_child("residents"));
    tree.start(&node).await?;
    Ok(node)
}

/// Starts three hosts. Returns them with the singleton's owner first, and its standbys in their order.
async fn hosts(world: &World) -> [Node; 3] {
    let nodes = world.start(["a", "b", "c"], start_host).await.unwrap();
    sleep(20 * SECOND).await;
    let standbys = nodes[0].names().standbys().remove(0);
    let node_of = |pid: AnyPid| nodes.iter().find(|node| node.name() == pid.node()).cloned();
    let in_order = standbys.owner.into_iter().chain(standbys.next).filter_map(node_of);
    in_order.collect::<Vec<_>>().try_into().unwrap()
}

async fn supervise_child(supervisor: &Node, hosts: [&Node; 2]) -> Ref<Desk> {
    let placement = Placement::FirstOf(hosts.map(|host| host.name().clone()).into());
    let (child, desk) = spec_on::<Desk>(placement, ()).with_ref::<Desk>(supervisor);
    Supervisor::one_for_one().child(child).start(supervisor).await.unwrap();
    desk
}

async fn time_to_answer(desk: &Ref<Desk>) -> Duration {
    let began = Instant::now();
    until(DEADLINE, async || desk.home().await.is_ok()).await.unwrap();
    began.elapsed()
}

/// Kills the node of a singleton, a keyed actor, a resident and a remote child. Returns how soon each of them answers again.
async fn failover_times(world: &World, kill: fn(&World, &Node)) -> [Duration; 4] {
    let [victim, client, _other] = hosts(world).await;
    let (desks, residents) = (client.keyed::<Desk>("desks"), client.keyed::<Desk>("residents"));
    let (mut keyed, mut resident) = (None, None);
    for key in (0..30).map(|number| format!("key-{number}")) {
        residents.start(&key, ()).await.unwrap();
        for (kind, found) in [(&desks, &mut keyed), (&residents, &mut resident)] {
            if kind.get(&key).home().await.unwrap() == *victim.name() {
                *found = Some(kind.get(&key));
            }
        }
    }
    let (keyed, resident) = (keyed.unwrap(), resident.unwrap());
    let singleton = client.names().get::<Desk>("manager");
    let child = supervise_child(&client, [&victim, &client]).await;

    kill(world, &victim);
    let times = tokio::join!(
        biased;
        time_to_answer(&singleton),
        time_to_answer(&keyed),
        time_to_answer(&resident),
        time_to_answer(&child),
    );
    times.into()
}

// promise: node.killed
#[test]
fn the_actors_of_a_killed_node_answer_elsewhere_at_once() {
    simulate(async |world| {
        let times = failover_times(&world, World::kill).await;
        assert!(times.iter().all(|time| *time <= AT_ONCE), "{times:?}");
    });
}

#[test]
fn behind_a_proxy_the_peers_wait_for_the_killed_node_to_return() {
    simulate(async |world| {
        let [named @ .., child] = failover_times(&world, World::kill_behind_proxy).await;
        assert!(named.iter().all(|time| (SECOND..SECOND + AT_ONCE).contains(time)), "{named:?}");
        assert!((AT_ONCE..SECOND).contains(&child), "{child:?}");
    });
}
