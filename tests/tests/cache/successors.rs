//! An actor's successor on another node reads what the actor has written to a cache.

use starlings::caches::Confirm;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::world::{fix_delay, mesh, simulate, simulate_races};
use starlings_fixtures::{DEADLINE, Idle, ms, secs};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

/// Counts its instances in the cache, and saves that number as late as it can.
struct Generation(u32);

#[actor(name = "generation")]
impl Generation {
    async fn init(login: Option<String>, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        if let Some(name) = login {
            cx.node().names().claim(&name, &cx.pid()).newest_wins().await?;
        }
        Ok(Self(cx.node().cache("c")?.get("generation")?.unwrap_or(0) + 1))
    }

    #[call]
    fn number(&self) -> u32 {
        self.0
    }

    #[cast]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        let cache = cx.node().cache("c").unwrap();
        // The number is replicated behind a large write, so that the exit could overtake it.
        cache.put("filler", &vec![0_u8; 300_000]).unwrap();
        cache.put("generation", &self.0).unwrap();
    }
}

async fn three_replicas(world: &World) -> [Node; 3] {
    let declare = |builder: NodeBuilder| builder.cache("c").spawnable::<Generation>();
    let nodes = mesh(world, ["a", "b", "c"], declare).await;
    for node in &nodes {
        node.cache("c").unwrap().confirm(Confirm::Nodes(3), DEADLINE).await.unwrap();
    }
    nodes
}

// promise: cache.successor
#[test]
fn a_singleton_that_moves_in_a_shutdown_leaves_its_writes_to_its_successor() {
    simulate_races(async |world| {
        let nodes = three_replicas(&world).await;
        for node in &nodes {
            let singleton = spec::<Generation>(None).cluster_name("generation");
            Supervisor::one_for_one().child(singleton).start(node).await.unwrap();
        }
        let singleton = nodes[2].names().get::<Generation>("generation");
        assert_eq!(singleton.number().await, Ok(1));

        nodes[0].shutdown().await;
        assert_eq!(singleton.number().await, Ok(2));
    });
}

/// Only `c` has received the confirmed write, and the standby is on `b`, which is far from `c`.
async fn confirm_beside_the_standby_and_kill(world: &World, [a, b, c]: &[Node; 3]) {
    sleep(secs(1)).await;
    world.delay(a, b, ms(300)..=ms(300));
    world.delay(b, c, ms(350)..=ms(350));

    let cache = a.cache("c").unwrap();
    cache.put("generation", &7_u32).unwrap();
    cache.confirm(Confirm::Nodes(2), DEADLINE).await.unwrap();
    world.partition(&[a], &[b]);
    world.reset(a, b);
    world.kill(a);
}

// promise: cache.recovery
#[test]
fn a_singleton_reads_the_confirmed_writes_of_a_killed_node() {
    simulate_races(async |world| {
        let nodes = three_replicas(&world).await;
        for node in &nodes[..2] {
            let singleton = spec::<Generation>(None).cluster_name("generation");
            Supervisor::one_for_one().child(singleton).start(node).await.unwrap();
        }

        confirm_beside_the_standby_and_kill(&world, &nodes).await;
        let singleton = nodes[1].names().get::<Generation>("generation");
        until(DEADLINE, async || singleton.number().await.is_ok()).await.unwrap();
        assert_eq!(singleton.number().await, Ok(8));
    });
}

// promise: cache.recovery
#[test]
fn a_placed_child_reads_the_confirmed_writes_of_a_killed_node() {
    simulate_races(async |world| {
        let nodes @ [a, b, _] = &three_replicas(&world).await;
        let placement = Placement::FirstOf(vec![a.name().clone(), b.name().clone()]);
        let (child, generation): (_, Ref<Generation>) =
            spec_on::<Generation>(placement, None).with_ref(b);
        Supervisor::one_for_one().child(child).start(b).await.unwrap();

        confirm_beside_the_standby_and_kill(&world, nodes).await;
        until(DEADLINE, async || generation.number().await.is_ok()).await.unwrap();
        assert_eq!(generation.number().await, Ok(8));
    });
}

// promise: cache.recovery
#[test]
fn a_silent_peer_delays_the_successor_of_a_killed_node_by_a_second() {
    simulate(async |world| {
        let [a, b, c] = &three_replicas(&world).await;
        for node in [a, b] {
            let singleton = spec::<Generation>(None).cluster_name("generation");
            Supervisor::one_for_one().child(singleton).start(node).await.unwrap();
        }
        sleep(secs(1)).await;

        world.pause(c);
        world.kill(a);
        let killed_at = Instant::now();
        until(DEADLINE, async || b.names().get::<Generation>("generation").number().await.is_ok())
            .await
            .unwrap();
        assert!(killed_at.elapsed() < ms(1200), "{:?}", killed_at.elapsed());
    });
}

// promise: cache.successor
#[test]
fn a_login_on_another_node_reads_what_the_previous_connection_has_saved() {
    simulate_races(async |world| {
        let nodes = three_replicas(&world).await;
        for (number, node) in (1..10).zip(nodes.iter().cycle()) {
            let connection = node.spawn::<Generation>(Some("ann".to_owned())).await.unwrap();
            assert_eq!(connection.number().await, Ok(number));

            let is_known =
                |node: &Node| node.names().whereis("ann").as_ref() == Some(connection.any());
            until(DEADLINE, async || nodes.iter().all(is_known)).await.unwrap();
        }
    });
}

// promise: cache.successor
#[test]
fn an_actor_that_is_started_on_demand_reads_what_the_previous_one_has_saved() {
    simulate_races(async |world| {
        let [a, b, _] = &three_replicas(&world).await;
        for (number, [node, next]) in (1..10).zip([[a, b], [b, a]].into_iter().cycle()) {
            let spawn = node.spawn::<Generation>(None);
            let session = node.names().find_or_start("ann", spawn).await.unwrap();
            assert_eq!(session.number().await, Ok(number));

            let exit = next.monitor(session.any());
            session.finish().unwrap();
            exit.await;
        }
    });
}

// promise: cache.successor
#[test]
fn the_writes_of_a_remote_child_arrive_before_its_exit() {
    simulate_races(async |world| {
        let [a, b, _c] = three_replicas(&world).await;
        let on_b = Placement::FirstOf(vec![b.name().clone()]);
        let tree = Supervisor::one_for_one().child(spec_on::<Generation>(on_b, None).id("child"));
        let tree = tree.start(&a).await.unwrap();
        a.stop_within(&tree, ExitReason::Shutdown, DEADLINE).await;
        assert_eq!(a.cache("c").unwrap().get("generation"), Ok(Some(1)));
    });
}

/// Sequence: a third replica is frozen, and named actors exit one after another.
#[test]
fn only_the_first_exit_waits_for_a_frozen_replica() {
    simulate(async |world| {
        let [a, b, c] = three_replicas(&world).await;
        fix_delay(&world, ms(1));
        world.pause(&c);

        let begun = Instant::now();
        for (name, number) in ('a'..='j').zip(1..) {
            let actor = a.spawn::<Generation>(Some(name.to_string())).await.unwrap();
            let exit = a.monitor(actor.any());
            actor.finish().unwrap();
            exit.await;
            assert_eq!(b.cache("c").unwrap().get("generation"), Ok(Some(number)));
        }
        assert!(begun.elapsed() < secs(1), "{:?}", begun.elapsed());
    });
}

/// Keeps an entry in the cache from a task, and removes it when it stops. It then stops its linked helper.
struct Presence {
    helper: Pid<Idle>,
}

#[actor]
impl Presence {
    async fn init(cx: &mut Cx<Self>) -> Result<Self> {
        let cache = cx.node().cache("c")?;
        cx.task(async move {
            while cache.put("online", &true).is_ok() {
                sleep(ms(5)).await;
            }
        });
        Ok(Self { helper: cx.spawn::<Idle>(()).linked().await? })
    }

    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        cx.node().cache("c").unwrap().remove("online");
        cx.node().stop(&self.helper, ExitReason::Shutdown);
    }
}

#[test]
fn while_an_exit_waits_its_tasks_do_not_run_and_no_signal_changes_its_reason() {
    simulate(async |world| {
        let [a, b, _c] = three_replicas(&world).await;
        fix_delay(&world, ms(35));
        let presence = a.spawn::<Presence>(()).cluster_name("ann").await.unwrap();
        sleep(secs(1)).await;

        // The time ends during the wait, so the actor is also killed.
        assert_eq!(a.stop_within(&presence, ExitReason::Normal, ms(10)).await, ExitReason::Normal);
        sleep(secs(1)).await;
        assert!(!b.cache("c").unwrap().contains("online"));
    });
}

#[test]
fn an_exit_does_not_wait_for_the_writes_of_others() {
    simulate(async |world| {
        let [a, _b, _c] = three_replicas(&world).await;
        fix_delay(&world, ms(35));
        let _writer = a.spawn::<Presence>(()).await.unwrap();
        let named = a.spawn::<Idle>(()).cluster_name("ann").await.unwrap();

        let begun = Instant::now();
        a.stop_within(&named, ExitReason::Normal, DEADLINE).await;
        assert!(begun.elapsed() < ms(35), "{:?}", begun.elapsed());
    });
}

/// Sequence: 100 named children each write in `terminate`, so their round trips would take 7 s.
#[test]
fn the_waits_of_exits_do_not_use_up_the_time_of_a_shutdown() {
    simulate(async |world| {
        let [a, b, _c] = three_replicas(&world).await;
        fix_delay(&world, ms(35));
        let tree = Supervisor::one_for_one().start(&a).await.unwrap();
        for name in (0..100).map(|number| format!("room {number}")) {
            let room = tree.start_child(spec::<Room>(()).id(&name)).await.unwrap();
            a.names().claim(&name, &room).without_waiting().unwrap();
        }

        a.shutdown_within(secs(5)).await;
        assert_eq!(b.cache("c").unwrap().get::<i64>("closed rooms"), Ok(Some(100)));
    });
}

struct Room;

#[actor]
impl Room {
    fn init() -> Self {
        Self
    }

    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        cx.node().cache("c").unwrap().increment("closed rooms", 1).unwrap();
    }
}
