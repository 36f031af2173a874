//! A planned stop finishes the work of keyed actors, and moves them. The core has its own tests of the drain.

mod bystanders;
mod chains;
mod last_hosts;
mod moving_helpers;
mod moving_keys;
mod remote;
mod streams;
mod together;
mod waits;

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use starlings::prelude::*;
use starlings_fixtures::drain::{Desk, StageMethods as _, draining, stage, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_runtime::internal::builder::NodeForBuilder;
use tokio::time::sleep;

async fn host_desks(node: &Node) {
    let tree = Supervisor::one_for_one()
        .child(spec::<Desk>(ms(0)).cluster_name("desk"))
        .child(Keyed::<Desk>::by(|_| ms(0)).idle(secs(4)).into_child("desks"));
    tree.start(node).await.unwrap();
    sleep(ms(500)).await;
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
