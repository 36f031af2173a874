//! How soon the actors of a killed node answer elsewhere, if its peers can tell the death, and if they cannot.

use std::time::Duration;

use starlings::prelude::*;
use starlings::supervision::Placement;
use starlings::{NodeBuilder, until};
use starlings_fixtures::world::mesh;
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
    let tree = Supervisor::one_for_one().child(spec::<Desk>(()).cluster_name("manager"));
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

/// Kills the node of a singleton and a remote child. Returns how soon each of them answers again.
async fn failover_times(world: &World, kill: fn(&World, &Node)) -> [Duration; 2] {
    let [victim, client, _other] = hosts(world).await;
    let singleton = client.names().get::<Desk>("manager");
    let child = supervise_child(&client, [&victim, &client]).await;

    kill(world, &victim);
    let times = tokio::join!(
        biased;
        time_to_answer(&singleton),
        time_to_answer(&child),
    );
    times.into()
}

// promise: node.killed: If its peers can tell that a node has died, they take over its singletons, keyed actors, residents and
// remote children without waiting for its return.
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
        let [named, child] = failover_times(&world, World::kill_behind_proxy).await;
        assert!((SECOND..SECOND + AT_ONCE).contains(&named), "{named:?}");
        assert!((AT_ONCE..SECOND).contains(&child), "{child:?}");
    });
}

/// Sequence: one node still sees the dead owner when the successor claims the name, and relays the owner's older claim.
#[test]
fn a_node_that_learns_of_a_kill_late_unseats_no_successor() {
    simulate(async |world| {
        let [owner, next, last] = hosts(&world).await;
        let delay = Duration::from_millis(3500);
        world.delay(&owner, &last, delay..=delay);
        world.kill(&owner);
        sleep(AT_ONCE).await;
        let successor = next.names().whereis("manager").unwrap();

        sleep(20 * SECOND).await;
        assert_eq!(last.names().whereis("manager"), Some(successor));
    });
}

#[test]
fn the_remote_child_of_a_stopping_node_moves_at_once() {
    simulate(async |world| {
        let hosting = |builder: NodeBuilder| builder.spawnable::<Desk>().drain_within(10 * SECOND);
        let [a, b, c] = mesh(&world, ["a", "b", "c"], hosting).await;
        let child = supervise_child(&a, [&b, &c]).await;
        let stopping = b.clone();
        drop(world.on(&b, async move { stopping.shutdown().await }));

        let began = Instant::now();
        while began.elapsed() < SECOND {
            let pause = time_to_answer(&child).await;
            assert!(pause <= AT_ONCE, "{pause:?}");
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(child.home().await.unwrap(), *c.name());
    });
}

struct Porter;

#[actor(name = "deaths.porter")]
impl Porter {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.node().names().claim("porter", &cx.pid()).await?;
        Ok(Self)
    }
}

/// Sequence: the supervisor learns of the kill before the child's new node does, so the name is still taken at the first attempt.
#[test]
fn a_failed_early_restart_does_not_use_up_the_intensity() {
    simulate(async |world| {
        let [a, b, c] = mesh(&world, ["a", "b", "c"], |node| node.spawnable::<Porter>()).await;
        world.delay(&b, &c, AT_ONCE..=AT_ONCE);
        let child =
            spec_on::<Porter>(Placement::FirstOf(vec![b.name().clone(), c.name().clone()]), ());
        let supervisor = Supervisor::one_for_one().intensity(3, 5 * SECOND).child(child);
        let supervisor = supervisor.start(&a).await.unwrap();
        sleep(10 * SECOND).await;

        world.kill(&b);
        sleep(10 * SECOND).await;
        assert!(a.is_alive(supervisor.any()));
        assert_eq!(a.names().whereis("porter").unwrap().node(), c.name());
    });
}
