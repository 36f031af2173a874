//! Actors stay in their groups while a drain finishes its work, are picked last, and leave before they refuse calls.

use std::sync::Arc;
use std::time::Duration;

use starlings::groups::Pick;
use starlings::prelude::*;
use starlings_fixtures::drain::{Stage, StageMethods as _, Tally, stage, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_testing::World;
use tokio::time::sleep;

struct Worker {
    heard_count: u32,
    next: Option<Pid<Stage>>,
}

#[actor(name = "test.stopping.worker")]
impl Worker {
    fn init() -> Self {
        Self { heard_count: 0, next: None }
    }

    #[call]
    async fn work(&self, time: Duration) {
        sleep(time).await;
    }

    #[cast]
    fn hear(&mut self) {
        self.heard_count += 1;
    }

    #[call]
    fn heard_count(&self) -> u32 {
        self.heard_count
    }

    #[cast]
    fn look_up(&self, cx: &mut Cx<Self>) {
        cx.then(sleep(ms(200)), |_, (), _| Ok(()));
    }

    #[cast]
    fn forward(&self, other: Pid<Self>, cx: &mut Cx<Self>) {
        if other.any().node() == cx.node().name() {
            let _ = other.look_up();
        }
    }

    #[call]
    fn fetch(&self, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.then(sleep(ms(200)), |_, (), _| {
            reply.send(());
            Ok(())
        });
    }

    /// Passes each message on to a local stage, which is then busy for nine tenths of the time.
    #[cast]
    async fn relay(&mut self, cx: &mut Cx<Self>) {
        if self.next.is_none() {
            self.next = Some(stage(cx.node(), &Arc::default()).await);
        }
        sleep(ms(100)).await;
        let next = self.next.as_ref().unwrap();
        let _ = next.bounce(next.clone(), 1);
    }
}

struct Scheduler;

#[actor(name = "test.stopping.scheduler")]
impl Scheduler {
    async fn init(hosts: Vec<NodeId>, cx: &mut Cx<Self>) -> Self {
        for host in hosts {
            cx.start_child(worker_on(host)).await.unwrap();
        }
        Self
    }

    #[call]
    async fn batch(&self, cx: &mut Cx<Self>) -> usize {
        let pool = cx.node().groups().get::<Worker>("workers", Pick::LeastBusy);
        let mut done_count = 0;
        for _ in 0..30 {
            done_count += usize::from(pool.work(ms(100)).await.is_ok());
        }
        done_count
    }
}

fn worker_on(host: NodeId) -> ChildSpec {
    spec_on::<Worker>(Placement::FirstOf(vec![host]), ()).group("workers")
}

async fn cluster(world: &World) -> [Node; 3] {
    mesh(world, ["a", "b", "c"], |builder| builder.drain_within(secs(18)).spawnable::<Worker>())
        .await
}

/// Gives the node's drain 5 s of work.
async fn keep_busy(node: &Node) {
    let busy = stage(node, &Arc::<Tally>::default()).await;
    busy.bounce(busy.clone(), 50).unwrap();
}

#[test]
fn a_scheduler_finishes_its_batch_with_its_workers_on_other_nodes() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world).await;
        let hosts = vec![b.name().clone(), c.name().clone()];
        for node in [&a, &b] {
            supervise(node, spec::<Scheduler>(hosts.clone()).cluster_name("scheduler")).await;
            sleep(secs(1)).await;
        }

        let batch = c.names().get::<Scheduler>("scheduler").batch().timeout(secs(30)).send();
        sleep(ms(250)).await;
        let (done_count, took) = tokio::join!(batch, time_of(a.shutdown()));
        assert_eq!(done_count.unwrap(), 30);
        assert!(took < secs(5), "{took:?}");
    });
}

#[test]
fn members_that_exit_with_a_draining_node_hear_broadcasts_and_are_picked_last() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world).await;
        a.spawn::<Worker>(()).cluster_name("named").group("workers").await.unwrap();
        supervise(&a, worker_on(b.name().clone())).await;
        let staying = c.spawn::<Worker>(()).group("workers").await.unwrap();
        sleep(secs(1)).await;
        keep_busy(&a).await;

        let meanwhile = async {
            for _ in 0..40 {
                sleep(ms(100)).await;
                c.groups().cast_all::<Worker>("workers", &WorkerMessage::Hear {}).unwrap();
                for pick in [Pick::RoundRobin, Pick::LeastBusy, Pick::ByKey("key"), Pick::Nearest] {
                    assert_eq!(b.groups().pick("workers", pick).as_ref(), Some(staying.any()));
                }
            }

            sleep(ms(100)).await;
            let heard = c.groups().call_all::<Worker, _>("workers", |pid| pid.heard_count()).await;
            let counts: Vec<_> = heard.into_iter().map(|(_, count)| count.unwrap()).collect();
            assert_eq!(counts, [40, 40, 40]);
        };
        tokio::join!(a.shutdown(), meanwhile);
    });
}

#[test]
fn no_call_to_a_listed_member_fails_in_a_drain() {
    for has_work in [false, true] {
        simulate(async |world| {
            let [a, b, c] = cluster(&world).await;
            world.delay(&a, &c, ms(10)..=ms(10));
            world.delay(&b, &c, ms(10)..=ms(10));
            supervise(&a, spec::<Worker>(()).group("workers")).await;
            supervise(&a, worker_on(b.name().clone())).await;
            c.spawn::<Worker>(()).group("workers").await.unwrap();
            for node in [&a, &b] {
                supervise(node, spec::<Worker>(()).cluster_name("single").group("workers")).await;
                supervise(node, spec::<Scheduler>(vec![b.name().clone()]).cluster_name("owner"))
                    .await;
                sleep(secs(1)).await;
            }
            if has_work {
                keep_busy(&a).await;
            }

            let callers = async {
                let mut calls = Vec::new();
                for _ in 0..1600 {
                    let members = c.groups().members_as::<Worker>("workers");
                    calls.extend(members.iter().map(|pid| world.spawn(pid.work(ms(0)).send())));
                    sleep(ms(5)).await;
                }
                for call in calls {
                    call.await.unwrap().unwrap();
                }
            };
            tokio::join!(a.shutdown(), callers);
        });
    }
}

#[test]
fn broadcasts_that_keep_a_pipeline_busy_do_not_prolong_a_drain() {
    for has_other_member in [false, true] {
        simulate(async |world| {
            let [a, b, _] = cluster(&world).await;
            a.spawn::<Worker>(()).group("workers").await.unwrap();
            if has_other_member {
                b.spawn::<Worker>(()).group("workers").await.unwrap();
            }
            let broadcasts = world.spawn(async move {
                loop {
                    b.groups().cast_all::<Worker>("workers", &WorkerMessage::Relay {}).unwrap();
                    sleep(ms(110)).await;
                }
            });
            sleep(secs(2)).await;

            let took = time_of(a.shutdown()).await;
            broadcasts.abort();
            assert!(took < secs(4), "{took:?}");
        });
    }
}

#[test]
fn members_whose_work_overlaps_stay_for_other_work_but_do_not_prolong_a_drain() {
    for how in ["broadcast", "forward", "call"] {
        for has_work in [false, true] {
            simulate(async |world| {
                let [a, b, _] = cluster(&world).await;
                for node in [&a, &a, &b] {
                    node.spawn::<Worker>(()).group("workers").await.unwrap();
                }
                let helper = b.pid::<Worker>(a.spawn::<Worker>(()).await.unwrap().any());
                let message = if how == "forward" {
                    WorkerMessage::Forward { other: helper }
                } else {
                    WorkerMessage::LookUp {}
                };

                let traffic = async {
                    let mut calls = Vec::new();
                    for _ in 0..200 {
                        if how == "call" {
                            let members = b.groups().members_as::<Worker>("workers");
                            calls.extend(members.iter().map(|pid| world.spawn(pid.fetch().send())));
                        } else {
                            b.groups().cast_all::<Worker>("workers", &message).unwrap();
                        }
                        sleep(ms(50)).await;
                    }
                    for call in calls {
                        call.await.unwrap().unwrap();
                    }
                };
                let stop = async {
                    sleep(secs(1)).await;
                    if has_work {
                        keep_busy(&a).await;
                    }
                    time_of(a.shutdown()).await
                };
                let meanwhile = async {
                    sleep(secs(5)).await;
                    b.groups().members("workers").len()
                };

                let ((), took, member_count) = tokio::join!(traffic, stop, meanwhile);
                assert!(took < secs(if has_work { 7 } else { 2 }), "{how}: {took:?}");
                assert_eq!(member_count, if has_work { 3 } else { 1 }, "{how}");
            });
        }
    }
}

/// Sequence: the member leaves its group, and the drain waits until the peer has acknowledged that.
#[test]
fn a_drain_does_not_wait_for_a_delayed_acknowledgement() {
    simulate(async |world| {
        let [a, _b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(10))).await;
        a.spawn::<Worker>(()).group("workers").await.unwrap();
        sleep(secs(1)).await;

        let begun = world.elapsed();
        a.shutdown().await;
        let time = world.elapsed() - begun;
        assert!(time < ms(450), "{time:?}");
    });
}
