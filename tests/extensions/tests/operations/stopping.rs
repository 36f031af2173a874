//! A planned stop finishes the accepted work, takes about as long as that work, and ends by its deadline.

mod background;
mod broadcasts;
mod bystanders;
mod chains;
mod default_drain;
mod groups;
mod last_hosts;
mod late_casts;
mod links;
mod moving_helpers;
mod moving_keys;
mod remote;
mod replies;
mod spawns;
mod streams;
mod together;
mod waits;

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use starlings::actors::Items;
use starlings::prelude::*;
use starlings_fixtures::world::{mesh, start_with};
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_testing::World;
use tokio::time::{Instant, sleep};

#[derive(Debug, Default)]
struct Tally {
    hops: AtomicU32,
    terminated: AtomicU32,
}

#[derive(Debug)]
struct Tick(Pid<Stage>);

#[derive(Debug)]
struct Countdown(u32);

struct Stage {
    tally: Arc<Tally>,
    hangs: bool,
}

#[actor]
impl Stage {
    fn init(tally: Arc<Tally>) -> Self {
        Self { tally, hangs: false }
    }

    #[cast]
    async fn bounce(&self, other: Pid<Self>, left: u32, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        self.tally.hops.fetch_add(1, SeqCst);
        if left > 1 {
            let _ = other.bounce(cx.pid(), left - 1);
        }
    }

    #[call]
    async fn own(&self, cx: &mut Cx<Self>) -> Pid<Self> {
        let child = cx.child::<Self>(Arc::clone(&self.tally), |child| child).await;
        child.unwrap().pid().await.unwrap()
    }

    #[call]
    async fn link(&self, cx: &mut Cx<Self>) {
        cx.spawn::<Self>(Arc::clone(&self.tally)).linked().await.unwrap();
    }

    #[call]
    async fn work(&self) {
        sleep(ms(10)).await;
    }

    #[call(stream)]
    fn follow(&self, out: Items<u32>, cx: &mut Cx<Self>) {
        cx.task(async move {
            while out.send(1).await.is_ok() {
                sleep(secs(1)).await;
            }
        });
    }

    #[cast]
    fn tick_for(&self, other: Pid<Self>, cx: &mut Cx<Self>) {
        cx.send_every(ms(10), move || Tick(other.clone()));
    }

    #[info]
    async fn tick(&self, tick: Tick, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        let _ = tick.0.bounce(cx.pid(), 1);
    }

    #[info]
    async fn count_down(&self, left: Countdown, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        self.tally.hops.fetch_add(1, SeqCst);
        if left.0 > 1 {
            cx.node().notify(cx.pid().any(), Countdown(left.0 - 1));
        }
    }

    #[cast]
    fn read_for_ever(&self, cx: &mut Cx<Self>) {
        cx.stream(futures_util::stream::poll_fn(|_| Some(Countdown(1)).into()));
    }

    /// Reads a stream that yields `burst` items after each pause.
    #[cast]
    fn read_bursts(&self, pause: Duration, burst: u32, cx: &mut Cx<Self>) {
        let (items, mut queue) = tokio::sync::mpsc::channel(100);
        cx.stream(futures_util::stream::poll_fn(move |task| queue.poll_recv(task)));
        tokio::spawn(async move {
            sleep(pause).await;
            while (0..burst).all(|_| items.try_send(Countdown(1)).is_ok()) {
                sleep(pause).await;
            }
        });
    }

    #[cast]
    fn hang_at_exit(&mut self) {
        self.hangs = true;
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        if self.hangs {
            pending::<()>().await;
        }
        sleep(ms(10)).await;
        self.tally.terminated.fetch_add(1, SeqCst);
    }
}

/// A keyed actor or a singleton.
struct Desk(Arc<Tally>);

#[actor(name = "test.stopping.desk")]
impl Desk {
    async fn init(start_time: Duration) -> Self {
        sleep(start_time).await;
        Self(Arc::default())
    }

    #[call]
    fn request(&self, time: Duration, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.task(async move {
            sleep(time).await;
            reply.send(());
        });
    }

    #[call(stream)]
    fn subscribe(&self, out: Items<u32>, cx: &mut Cx<Self>) {
        cx.task(async move { out.closed().await });
    }

    #[cast]
    async fn delegate(&self, hops: u32, cx: &mut Cx<Self>) {
        let child = cx.child::<Stage>(Arc::clone(&self.0), |child| child).await.unwrap();
        child.bounce(child.pid().await.unwrap(), hops).unwrap();
    }

    #[call]
    fn hops(&self) -> u32 {
        self.0.hops.load(SeqCst)
    }
}

async fn draining(world: &World) -> Node {
    start_with(world, "a", |builder| builder.drain_within(secs(30))).await
}

async fn stage(node: &Node, tally: &Arc<Tally>) -> Pid<Stage> {
    node.spawn::<Stage>(Arc::clone(tally)).await.unwrap()
}

async fn host_desks(node: &Node) {
    let tree = Supervisor::one_for_one()
        .child(spec::<Desk>(ms(0)).cluster_name("desk"))
        .child(Keyed::<Desk>::by(|_| ms(0)).idle(secs(4)).into_child("desks"));
    tree.start(node).await.unwrap();
    sleep(ms(500)).await;
}

async fn time_of(stop: impl Future) -> Duration {
    let began = Instant::now();
    stop.await;
    began.elapsed()
}

#[test]
fn work_that_is_passed_on_is_finished_although_a_caller_never_pauses() {
    for how in ["shutdown", "drain", "crash"] {
        simulate(async |world| {
            let (node, tally) = (draining(&world).await, Arc::default());
            let owner = stage(&node, &tally).await;
            let child = owner.own().await.unwrap();
            let other = if how == "crash" { owner.own().await.unwrap() } else { owner.clone() };
            child.bounce(other, 30).unwrap();
            let _caller = world.spawn(async move { while child.work().await.is_ok() {} });

            let took = match how {
                "shutdown" => time_of(node.shutdown()).await,
                "drain" => time_of(node.drain(&owner, secs(30))).await,
                _ => time_of(node.stop_within(&owner, ExitReason::error("bug"), secs(30))).await,
            };
            assert_eq!(tally.hops.load(SeqCst), 30, "{how}");
            assert!(took < secs(4), "{how}: {took:?}");
        });
    }
}

#[test]
fn timers_that_keep_actors_busy_do_not_hold_up_a_drain() {
    simulate(async |world| {
        let (node, tally) = (draining(&world).await, Arc::default());
        for _ in 0..3 {
            stage(&node, &tally).await.tick_for(stage(&node, &tally).await).unwrap();
            sleep(ms(130)).await;
        }
        let took = time_of(node.shutdown()).await;
        assert!(took < secs(1), "{took:?}");
    });
}

#[test]
fn the_endless_streams_of_nested_children_share_one_shutdown_time() {
    simulate(async |world| {
        let (node, tally) = (draining(&world).await, Arc::default());
        let owner = stage(&node, &tally).await;
        let mut streams = Vec::new();
        for _ in 0..4 {
            let grandchild = owner.own().await.unwrap().own().await.unwrap();
            streams.push(grandchild.follow().await.unwrap());
        }
        let took = time_of(node.stop_within(&owner, ExitReason::Shutdown, secs(60))).await;
        assert_eq!((took.as_secs(), tally.terminated.load(SeqCst)), (5, 9));
    });
}

#[test]
fn a_parent_and_its_linked_helper_both_run_terminate() {
    simulate(async |world| {
        let (node, tally) = (draining(&world).await, Arc::<Tally>::default());
        let child = |name| spec::<Stage>(Arc::clone(&tally)).id(name).name(name);
        let tree = Supervisor::one_for_one().child(child("parent")).child(child("later"));
        tree.start(&node).await.unwrap();
        node.get::<Stage>("parent").link().await.unwrap();
        node.shutdown().await;
        assert_eq!(tally.terminated.load(SeqCst), 3);
    });
}

#[test]
fn a_keyed_owner_is_passivated_only_when_its_child_is_idle() {
    simulate(async |world| {
        let node = draining(&world).await;
        host_desks(&node).await;
        let desk = node.keyed::<Desk>("desks").get("x");
        desk.delegate(150).unwrap();
        sleep(secs(16)).await;
        assert_eq!(desk.hops().await, Ok(150));
        sleep(secs(15)).await;
        assert_eq!(desk.hops().await, Ok(0));
    });
}

#[test]
fn a_shutdown_delivers_its_casts_to_a_remote_singleton_that_starts_slowly() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let child = spec::<Desk>(secs(8)).cluster_name("desk").start_timeout(secs(20));
        Supervisor::one_for_one().child(child).start(&b).await.unwrap();
        b.kill(&b.names().whereis("desk").unwrap());
        sleep(secs(1)).await;

        a.names().get::<Desk>("desk").delegate(1).unwrap();
        a.shutdown().await;
        sleep(secs(8)).await;
        assert_eq!(b.names().get::<Desk>("desk").hops().await, Ok(1));
    });
}

#[test]
fn endless_work_and_a_hanging_terminate_neither_outlast_the_deadline_nor_prevent_handovers() {
    for time in [secs(1), secs(9)] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
            host_desks(&a).await;
            let desks = [b.names().get::<Desk>("desk"), b.keyed::<Desk>("desks").get("x")];
            let mut exits = Vec::new();
            for desk in &desks {
                exits.push(b.monitor(&desk.pid().await.unwrap()));
            }
            host_desks(&b).await;

            let endless = stage(&a, &Arc::default()).await;
            endless.hang_at_exit().unwrap();
            endless.bounce(endless.clone(), u32::MAX).unwrap();
            let _stream = endless.follow().await.unwrap();
            assert!(time_of(a.shutdown_within(time)).await < time + ms(100));

            for (desk, exit) in desks.iter().zip(exits) {
                assert_eq!(exit.await.reason, ExitReason::Shutdown);
                assert_eq!(desk.hops().await, Ok(0));
            }
        });
    }
}

/// Each node stops as under the runner with a grace period of 30 s, while it has a request of its own, and the next node calls.
#[test]
fn a_rolling_restart_fails_no_request_of_ten_seconds_beside_open_streams() {
    simulate(async |world| {
        let names = ["a", "b", "c"];
        let nodes = mesh(&world, names, |builder| builder.drain_within(secs(30))).await;
        host_desks(&nodes[0]).await;
        for (old, new) in nodes.iter().zip(&nodes[1..]) {
            let desks = [new.names().get::<Desk>("desk"), new.keyed::<Desk>("desks").get("x")];
            let _streams =
                [desks[0].subscribe().await.unwrap(), desks[1].subscribe().await.unwrap()];
            host_desks(new).await;

            let old = old.clone();
            let stop = world.spawn(async move {
                old.limit_shutdown(secs(27));
                sleep(secs(5)).await;
                let requests = old.drain_with_requests();
                let local = stage(&old, &Arc::default()).await;
                sleep(secs(10)).await;
                assert_eq!(local.work().await, Ok(()));
                drop(requests);
                old.shutdown_within(secs(12)).await;
                assert_eq!(old.late_phase(), None);
            });

            let mut calls = Vec::new();
            while !stop.is_finished() {
                for desk in desks.clone() {
                    calls.push(
                        world.spawn(async move { desk.request(secs(10)).timeout(secs(30)).await }),
                    );
                }
                sleep(ms(500)).await;
            }
            stop.await.unwrap();
            for call in calls {
                assert_eq!(call.await.unwrap(), Ok(()));
            }
        }
    });
}

#[test]
fn a_drain_waits_for_the_events_that_handlers_send() {
    simulate(async |world| {
        let (node, tally) = (draining(&world).await, Arc::default());
        node.notify(stage(&node, &tally).await.any(), Countdown(30));
        node.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 30);
    });
}

#[test]
fn a_request_that_never_ends_fails_no_call_to_a_singleton() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(6))).await;
        for node in [&a, &b] {
            supervise(node, spec::<Desk>(ms(0)).cluster_name("desk")).await;
            sleep(ms(500)).await;
        }
        let desk = b.names().get::<Desk>("desk");

        let _requests = a.drain_with_requests();
        sleep(secs(4)).await;
        for _ in 0..5 {
            assert_eq!(desk.request(ms(700)).await, Ok(()));
        }
    });
}

#[test]
fn a_request_reaches_a_singleton_whose_node_stops_at_the_same_time() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
        for node in [&a, &b] {
            supervise(node, spec::<Desk>(ms(0)).cluster_name("desk")).await;
            sleep(ms(500)).await;
        }

        let _requests = b.drain_with_requests();
        let request = async {
            // This lasts until just before the end of the drain time.
            for _ in 0..29 {
                sleep(secs(1)).await;
                assert_eq!(b.names().get::<Desk>("desk").hops().await, Ok(0));
            }
        };
        tokio::join!(a.shutdown(), request);
    });
}

#[test]
fn periodic_streams_do_not_hold_up_a_drain_although_some_reader_is_always_busy() {
    simulate(async |world| {
        let (node, tally) = (draining(&world).await, Arc::default());
        for _ in 0..3 {
            stage(&node, &tally).await.read_bursts(ms(150), 1).unwrap();
            sleep(ms(200)).await;
        }
        let took = time_of(node.shutdown()).await;
        assert!(took < secs(1), "{took:?}");
    });
}

#[test]
fn a_drain_waits_for_a_backlog_that_a_stream_gets_meanwhile() {
    simulate(async |world| {
        let (node, tally) = (draining(&world).await, Arc::default());
        let other = stage(&node, &Arc::default()).await;
        other.bounce(other.clone(), 45).unwrap();
        stage(&node, &tally).await.read_bursts(secs(4), 30).unwrap();

        node.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 30);
    });
}

#[test]
fn the_reader_of_an_endless_stream_terminates_by_the_deadline() {
    for how in ["shutdown", "drain", "owner"] {
        simulate(async |world| {
            let (node, tally) = (draining(&world).await, Arc::default());
            let owner = stage(&node, &tally).await;
            let reader = owner.own().await.unwrap();
            let exit = node.monitor(&reader);
            reader.read_for_ever().unwrap();

            let took = match how {
                "shutdown" => time_of(node.shutdown_within(secs(6))).await,
                "drain" => time_of(node.drain(&reader, secs(6))).await,
                _ => time_of(node.stop_within(&owner, ExitReason::Shutdown, secs(30))).await,
            };
            assert_eq!(exit.await.reason, ExitReason::Shutdown, "{how}");
            assert!((secs(4)..secs(6)).contains(&took), "{how}: {took:?}");
        });
    }
}

#[test]
fn keys_move_after_the_accepted_work() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
        for node in [&a, &b] {
            supervise(node, Keyed::<Desk>::by(|_| ms(0)).shards(1).into_child("desks")).await;
            sleep(ms(500)).await;
        }
        let exit = a.monitor(&a.keyed::<Desk>("desks").get("x").pid().await.unwrap());
        let tally = Arc::default();
        let worker = stage(&a, &tally).await;
        worker.bounce(worker.clone(), 30).unwrap();

        tokio::join!(a.shutdown(), async {
            exit.await;
            assert_eq!(tally.hops.load(SeqCst), 30);
        });
    });
}

#[starlings::remote(name = "test.stopping.double")]
fn double(number: u32) -> u32 {
    2 * number
}

#[test]
fn requests_under_way_run_functions_and_spawn_actors_on_a_node_that_stops_too() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| {
            builder.drain_within(secs(30)).spawnable::<Desk>().function(double)
        })
        .await;
        let _requests = [a.drain_with_requests(), b.drain_with_requests()];
        sleep(secs(5)).await;

        for target in [a.name(), b.name()] {
            assert_eq!(a.on(target).run(double, 2).await, Ok(4));
            a.on(target).spawn::<Desk>(ms(0)).await.unwrap();
        }
    });
}
