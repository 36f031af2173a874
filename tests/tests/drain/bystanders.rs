//! A drain that one actor prolongs does no harm to the others.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings::supervision::Shutdown;
use starlings_fixtures::drain::{Desk, Stage, StageMethods as _, Tally, draining, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use tokio::time::sleep;

#[derive(Debug)]
struct Refresh;

struct Client(Vec<Reply<()>>);

#[actor(name = "test.stopping.client")]
impl Client {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.send_every(secs(60), || Refresh);
        Self(Vec::new())
    }

    #[info]
    fn refresh(&self, _: Refresh) {}

    #[cast]
    async fn hang(&self) {
        pending::<()>().await;
    }

    #[cast]
    async fn upload(&self, time: Duration) {
        sleep(time).await;
    }

    #[call]
    async fn fetch(&self, time: Duration) {
        sleep(time).await;
    }

    #[call]
    fn long_poll(&mut self, reply: Reply<()>) {
        self.0.push(reply);
    }
}

/// A healthy actor with a slow `terminate`.
struct Uploader;

#[actor(name = "test.stopping.uploader")]
impl Uploader {
    fn init() -> Self {
        Self
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(secs(2)).await;
    }
}

fn client(name: &str) -> ChildSpec {
    spec::<Client>(()).id(name).name(name)
}

#[test]
fn a_slow_handler_is_spared_if_it_has_a_longer_shutdown_time_or_holds_up_no_other_actor() {
    for is_alone in [false, true] {
        simulate(async |world| {
            let node = draining(&world).await;
            let tree = if is_alone {
                Supervisor::one_for_one().child(client("slow"))
            } else {
                let slow = client("slow").shutdown(Shutdown::After(secs(8)));
                Supervisor::one_for_one().child(spec::<Stage>(Arc::default())).child(slow)
            };
            tree.start(&node).await.unwrap();

            let call = node.get::<Client>("slow").fetch(ms(22_800)).timeout(secs(60)).send();
            let (outcome, ()) = tokio::join!(call, node.shutdown_within(secs(27)));
            outcome.unwrap();
        });
    }
}

#[test]
fn a_stop_does_not_wait_for_a_reply_whose_caller_has_given_up() {
    for (is_local, is_dropped) in [(false, false), (false, true), (true, false), (true, true)] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
            let plain = a.spawn::<Client>(()).await.unwrap();
            for node in [&a, &b] {
                supervise(node, spec::<Client>(()).cluster_name("single")).await;
                sleep(secs(1)).await;
            }

            // The callers give up 2 s into the drain.
            let caller = if is_local { &a } else { &b };
            let timeout = if is_dropped { secs(3600) } else { secs(3) };
            let by_pid = caller.pid::<Client>(plain.any()).long_poll().timeout(timeout);
            let by_name = caller.names().get::<Client>("single").long_poll().timeout(timeout);
            let polls = tokio::time::timeout(ms(3100), async { tokio::join!(by_pid, by_name) });
            let stop = async {
                sleep(secs(1)).await;
                time_of(a.shutdown()).await
            };

            let (_, took) = tokio::join!(polls, stop);
            assert!(secs(2) < took && took < secs(4), "{is_local}, {is_dropped}: {took:?}");
        });
    }
}

#[test]
fn backlogs_of_slow_messages_leave_time_for_terminate_and_a_backlog_of_quick_ones_is_not_killed() {
    for (deadline, time) in [(secs(9), secs(4)), (secs(27), secs(4)), (secs(27), secs(10))] {
        simulate(async |world| {
            let (node, tally) = (draining(&world).await, Arc::<Tally>::default());
            let names: Vec<_> = (0..20).map(|number| format!("client-{number}")).collect();
            let tree =
                Supervisor::one_for_one().child(spec::<Stage>(Arc::clone(&tally)).name("quick"));
            let tree = names.iter().fold(tree, |tree, name| tree.child(client(name)));
            tree.start(&node).await.unwrap();

            for name in &names {
                for _ in 0..20 {
                    node.get::<Client>(name).upload(time).unwrap();
                }
                sleep(ms(470)).await;
            }
            let quick = node.get::<Stage>("quick").pid().await.unwrap();
            for _ in 0..300 {
                quick.bounce(quick.clone(), 1).unwrap();
            }

            node.shutdown_within(deadline).await;
            assert_eq!(tally.terminated.load(SeqCst), 1, "{deadline:?}, {time:?}");
        });
    }
}

#[test]
fn hung_children_on_another_node_leave_time_for_terminate_and_still_exit() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| {
            builder.drain_within(secs(30)).spawnable::<Client>().spawnable::<Uploader>()
        })
        .await;
        let tally = Arc::<Tally>::default();
        let on_b = || Placement::FirstOf(vec![b.name().clone()]);
        let mut tree = Supervisor::one_for_one()
            .child(spec::<Stage>(Arc::clone(&tally)))
            .child(spec_on::<Uploader>(on_b(), ()).group("healthy"));
        for number in 0..8 {
            tree = tree.child(spec_on::<Client>(on_b(), ()).id(format!("{number}")).group("hung"));
        }
        tree.start(&a).await.unwrap();
        sleep(secs(1)).await;

        let healthy = b.monitor(&b.groups().members("healthy")[0]);
        let mut exits = Vec::new();
        for pid in b.groups().members_as::<Client>("hung") {
            pid.hang().unwrap();
            exits.push(b.monitor(&pid));
        }
        assert_eq!(exits.len(), 8);

        a.shutdown_within(secs(27)).await;
        assert_eq!(tally.terminated.load(SeqCst), 1);
        assert_eq!(healthy.await.reason, ExitReason::Shutdown);
        for exit in exits {
            tokio::time::timeout(secs(10), exit).await.unwrap();
        }
    });
}

#[test]
fn a_tree_that_never_finishes_starting_stops_in_time_and_its_started_actors_terminate() {
    for deadline in [secs(9), secs(27)] {
        simulate(async |world| {
            let [node] =
                mesh(&world, ["a"], |builder| builder.starting().drain_within(secs(30))).await;
            let tally = Arc::<Tally>::default();
            let tree = Supervisor::one_for_one()
                .child(spec::<Stage>(Arc::clone(&tally)))
                .child(spec::<Desk>(secs(3600)).start_timeout(secs(3600)));
            let stop = async {
                sleep(secs(1)).await;
                time_of(node.shutdown_within(deadline)).await
            };

            let (started, took) = tokio::join!(tree.start(&node), stop);
            started.unwrap_err();
            assert!(took < deadline, "{took:?}");
            assert_eq!(tally.terminated.load(SeqCst), 1, "{deadline:?}");
        });
    }
}
