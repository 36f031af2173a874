//! A planned stop finishes the accepted work, takes about as long as that work, and ends by its deadline.

mod background;
mod broadcasts;
mod bystanders;
mod default_drain;
mod groups;
mod late_casts;
mod links;
mod remote;
mod replies;
mod spawns;
mod streams;
mod together;
mod waits;

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use starlings::prelude::*;
use starlings_fixtures::drain::{
    Countdown, Desk, Stage, StageMethods as _, Tally, draining, stage, time_of,
};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_runtime::internal::builder::NodeForBuilder;
use tokio::time::sleep;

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
