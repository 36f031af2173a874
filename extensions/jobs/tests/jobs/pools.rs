//! Pools.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::PoolError;
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use crate::common::{Log, simulate};

const POOL: &str = "images";

#[remote(name = "test.double")]
async fn double(number: u32, time: Duration, node: &Node) -> u32 {
    let _running = Log::begin(node, number, 0);
    sleep(time).await;
    number.checked_mul(2).expect("the number is too large")
}

#[remote(name = "test.unlisted")]
fn unlisted(_bytes: Vec<u8>) {}

/// Starts `p1` and `p2` with the pool, `w1` and `w2` with two slots each, and a client.
async fn start(world: &World, log: &Log) -> Fallible<[Node; 5]> {
    let mut nodes = Vec::new();
    for name in ["p1", "p2", "w1", "w2", "client"] {
        let log = log.clone();
        let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
            let node = builder.drain_within(secs(10)).start().await?;
            node.ready().await;
            log.install(&node);
            let child = match name {
                "p1" | "p2" => Pool::new(POOL).into_child(),
                "client" => return Ok(node),
                _ => Worker::of_pool(POOL).function(double).slots(2).into_child(),
            };
            Supervisor::one_for_one().child(child).start(&node).await?;
            Ok(node)
        };
        nodes.extend(world.start([name], startup).await?);
    }
    sleep(secs(1)).await;
    Ok(nodes.try_into().unwrap())
}

/// Starts calls that take a second each, and returns a future of their results.
fn call_all(
    world: &World,
    client: &Node,
    count: u32,
) -> impl Future<Output = Vec<Result<u32, PoolError>>> + use<> {
    let call = |number| world.spawn(client.pool(POOL).run(double, (number, secs(1))).into_future());
    let calls: Vec<_> = (0..count).map(call).collect();
    async move {
        let mut results = Vec::new();
        for call in calls {
            results.push(call.await.unwrap());
        }
        results
    }
}

#[test]
fn calls_go_to_whichever_worker_is_free() {
    simulate(async |world| {
        let [.., client] = start(&world, &Log::default()).await?;
        let _slow = world.spawn(client.pool(POOL).run(double, (0, secs(30))).into_future());
        let start = Instant::now();
        let results = call_all(&world, &client, 12).await;
        assert_eq!(results, (0..12).map(|number| Ok(2 * number)).collect::<Vec<_>>());
        assert!(start.elapsed() < secs(5));
        Ok(())
    });
}

// promise: pool.once: A pool runs each call at most once.
#[test]
fn no_call_runs_twice_when_a_worker_or_the_pool_is_lost() {
    for victim in [0, 2] {
        simulate(async |world| {
            let log = Log::default();
            let nodes = start(&world, &log).await?;
            let calls = call_all(&world, &nodes[4], 12);
            log.until(6).await;
            world.kill(&nodes[victim]);
            let results = calls.await;
            assert!(results.iter().any(|it| matches!(it, Err(PoolError::Lost(_)))), "{results:?}");
            for (number, result) in (0..).zip(results) {
                let runs = log.labels().iter().filter(|it| **it == number).count();
                let is_retry_safe = result.as_ref().is_err_and(PoolError::is_retry_safe);
                assert!(
                    runs <= usize::from(!is_retry_safe),
                    "{number} ran {runs} times: {result:?}"
                );
            }
            assert_eq!(nodes[4].pool(POOL).run(double, (21, secs(0))).await, Ok(42));
            Ok(())
        });
    }
}

#[test]
fn a_graceful_shutdown_of_a_worker_or_the_pool_fails_no_call() {
    for victim in [0, 2] {
        simulate(async |world| {
            let log = Log::default();
            let nodes = start(&world, &log).await?;
            let calls = call_all(&world, &nodes[4], 20);
            log.until(6).await;
            nodes[victim].shutdown_within(secs(20)).await;
            assert_eq!(calls.await, (0..20).map(|number| Ok(2 * number)).collect::<Vec<_>>());
            assert_eq!(log.runs().len(), 20);
            Ok(())
        });
    }
}

#[test]
fn the_node_of_a_pool_drains_promptly_under_steady_load() {
    simulate(async |world| {
        let nodes = start(&world, &Log::default()).await?;
        let (world, client) = (world.clone(), nodes[4].clone());
        let load = world.clone().spawn(async move {
            let mut calls = Vec::new();
            for _ in 0..20 {
                calls.push(call_all(&world, &client, 2));
                sleep(secs(6) / 10).await;
            }
            calls
        });
        sleep(secs(2)).await;
        let start = Instant::now();
        nodes[0].shutdown_within(secs(20)).await;
        assert!(start.elapsed() < secs(4), "{:?}", start.elapsed());
        for calls in load.await? {
            assert_eq!(calls.await, [Ok(0), Ok(2)]);
        }
        Ok(())
    });
}

#[test]
fn a_drain_waits_for_a_long_call_on_the_node_of_its_pool_or_its_worker() {
    for victims in [[0, 1], [2, 3]] {
        simulate(async |world| {
            let nodes = start(&world, &Log::default()).await?;
            let call = world.spawn(nodes[4].pool(POOL).run(double, (1, secs(9))).into_future());
            sleep(secs(1) / 10).await;
            let [one, other] = victims.map(|index| nodes[index].shutdown_within(secs(30)));
            tokio::join!(one, other);
            assert_eq!(call.await?, Ok(2));
            Ok(())
        });
    }
}

#[test]
fn a_long_call_leaves_the_last_third_of_a_shutdown_free() {
    for victims in [[0, 1], [2, 3]] {
        simulate(async |world| {
            let nodes = start(&world, &Log::default()).await?;
            let call = world.spawn(nodes[4].pool(POOL).run(double, (1, secs(30))).into_future());
            sleep(secs(1) / 10).await;
            let began = Instant::now();
            let [one, other] = victims.map(|index| nodes[index].shutdown_within(secs(8)));
            tokio::join!(one, other);
            assert!(began.elapsed() < secs(7), "{:?}", began.elapsed());
            assert!(matches!(call.await?, Err(PoolError::Lost(_))));
            Ok(())
        });
    }
}

#[test]
fn a_worker_serves_a_pool_that_has_moved_while_it_finishes_its_long_calls() {
    simulate(async |world| {
        let log = Log::default();
        let [first, second, .., client] = start(&world, &log).await?;
        world.pause(&first);
        sleep(secs(20)).await;
        let long = || world.spawn(client.pool(POOL).run(double, (1, secs(50))).into_future());
        let long_calls = [long(), long(), long()];
        sleep(secs(1)).await;
        world.resume(&first);
        sleep(secs(1)).await;
        assert_eq!(
            second.pool(POOL).run(double, (2, secs(0))).timeout(secs(2)).await.ok(),
            Some(4)
        );
        for worker in world.nodes().iter().filter(|it| it.name().as_str().starts_with('w')) {
            world.reset(worker, &second);
        }
        for call in long_calls {
            assert_eq!(call.await?, Ok(2));
        }
        Ok(())
    });
}

#[test]
fn each_error_names_its_cause() {
    simulate(async |world| {
        let log = Log::default();
        let [.., client] = start(&world, &log).await?;
        let pool = client.pool(POOL);
        assert_eq!(pool.run(double, (1, secs(9))).timeout(secs(1)).await, Err(PoolError::Timeout));
        let panicked = PoolError::Panicked("the number is too large".into());
        assert_eq!(pool.run(double, (u32::MAX, secs(1))).await, Err(panicked));
        assert!(log.runs()[0].ended.is_some());
        for (call, cause) in [
            (
                pool.run(unlisted, vec![]),
                "no worker of the pool has the function \"test.unlisted\"",
            ),
            (pool.run(unlisted, vec![0; 5 << 20]), "bytes of arguments, but the maximum is"),
            (
                client.pool("other").run(unlisted, vec![]),
                "no connected node runs the pool \"other\"",
            ),
            (client.pool("").run(unlisted, vec![]), "invalid name"),
        ] {
            let error = call.timeout(secs(1)).await.unwrap_err();
            assert!(error.is_retry_safe() && error.to_string().contains(cause), "{error}");
        }
        Ok(())
    });
}

/// Starts the pool on `p1` and `p2`, a gateway on `inner` whose outer node is `gate`, and a worker on `far`.
async fn start_with_gateway(world: &World) -> Fallible<[Node; 5]> {
    let startup = async |builder: NodeBuilder| builder.drain_within(secs(60)).start().await;
    let [inner, first, second, far] = world.start(["inner", "p1", "p2", "far"], startup).await?;
    let hidden = async |builder: NodeBuilder| builder.drain_within(secs(60)).hidden().start().await;
    let [gate] = world.start(["gate"], hidden).await?;
    world.partition(&[&inner, &first, &second], &[&gate, &far]);
    sleep(secs(15)).await;
    let gateway = Gateway::on(gate.clone()).pools([POOL]).into_child();
    let worker = Worker::of_pool(POOL).function(double).through("gate@test").into_child();
    Log::default().install(&far);
    for (node, child) in [
        (&first, Pool::new(POOL).into_child()),
        (&second, Pool::new(POOL).into_child()),
        (&inner, gateway),
        (&far, worker),
    ] {
        Supervisor::one_for_one().child(child).start(node).await?;
        sleep(secs(2)).await;
    }
    Ok([inner, first, second, gate, far])
}

#[test]
fn a_call_through_a_gateway_outlasts_a_reset_in_a_drain_or_after_a_move() {
    for has_moved in [false, true] {
        simulate(async |world| {
            let [inner, first, second, gate, far] = start_with_gateway(&world).await?;
            let call = world.spawn(second.pool(POOL).run(double, (1, secs(40))).into_future());
            sleep(secs(1)).await;
            let leaving = if has_moved { first.clone() } else { inner.clone() };
            let shutdown = world.spawn(async move { leaving.shutdown().await });
            sleep(secs(20)).await;
            if has_moved {
                world.reset(&gate, &far);
            } else {
                world.reset(&inner, &first);
            }
            assert_eq!(call.await?, Ok(2));
            shutdown.await?;
            Ok(())
        });
    }
}

/// The gateway passes `Moved` on, but the connection is reset before it arrives.
#[test]
fn a_remote_worker_that_has_missed_the_move_of_its_pool_serves_the_new_dispatcher() {
    simulate(async |world| {
        let [inner, first, second, gate, far] = start_with_gateway(&world).await?;
        let _call = world.spawn(second.pool(POOL).run(double, (1, secs(40))).into_future());
        far.extension(Log::default).until(1).await;
        world.one_way(&gate, &far);
        let leaving = first.clone();
        let _shutdown = world.spawn(async move { leaving.shutdown().await });
        sleep(secs(2)).await;
        world.reset(&gate, &far);
        world.heal();
        world.partition(&[&inner, &first, &second], &[&gate, &far]);
        assert_eq!(second.pool(POOL).run(double, (2, secs(0))).timeout(secs(10)).await, Ok(4));
        Ok(())
    });
}

/// The worker misses the news of the move, and could reach the next dispatcher before the one that gave it the call.
#[test]
fn a_call_survives_a_move_while_its_worker_is_disconnected_or_paused() {
    for (is_paused, time) in [(false, 1), (false, 10), (true, 10)] {
        simulate(async |world| {
            let log = Log::default();
            let [first, _, one, other, client] = start(&world, &log).await?;
            let call = world.spawn(client.pool(POOL).run(double, (1, secs(time))).into_future());
            log.until(1).await;
            for worker in [&one, &other] {
                if is_paused {
                    world.pause(worker);
                }
                world.reset(worker, &first);
            }
            world.partition(&[&one, &other], &[&first]);
            let _shutdown = world.spawn(async move { first.shutdown().await });
            if !is_paused {
                sleep(secs(1)).await;
                let next = client.pool(POOL).run(double, (2, secs(0))).timeout(secs(2));
                assert_eq!(next.await, Ok(4));
            }
            sleep(secs(2)).await;
            world.heal();
            if is_paused {
                world.resume(&one);
                world.resume(&other);
            }
            assert_eq!(call.await?, Ok(2));
            Ok(())
        });
    }
}

#[test]
fn a_call_survives_a_reset_while_its_worker_stops() {
    simulate(async |world| {
        let log = Log::default();
        let [first, _, one, other, client] = start(&world, &log).await?;
        let call = world.spawn(client.pool(POOL).run(double, (1, secs(9))).into_future());
        let is_on_one = log.until(1).await[0].node == one.name().as_str();
        let worker = if is_on_one { one } else { other };
        let leaving = worker.clone();
        let _shutdown = world.spawn(async move { leaving.shutdown().await });
        sleep(secs(7)).await;
        world.reset(&worker, &first);
        assert_eq!(call.await?, Ok(2));
        Ok(())
    });
}

#[test]
fn the_calls_of_a_lost_session_keep_their_slots() {
    simulate(async |world| {
        let log = Log::default();
        let [first, _, one, other, client] = start(&world, &log).await?;
        let call = |_| world.spawn(client.pool(POOL).run(double, (1, secs(5))).into_future());
        let calls: Vec<_> = (0..8).map(call).collect();
        log.until(4).await;
        world.reset(&one, &first);
        world.reset(&other, &first);
        for call in calls {
            assert_eq!(call.await?, Ok(2));
        }
        assert_eq!(crate::common::most_at_once(&log.runs()), 4);
        Ok(())
    });
}

#[test]
fn a_call_through_a_gateway_survives_a_move_while_either_connection_is_down() {
    for is_outside in [false, true] {
        simulate(async |world| {
            let [inner, first, second, gate, far] = start_with_gateway(&world).await?;
            let call = world.spawn(second.pool(POOL).run(double, (1, secs(20))).into_future());
            far.extension(Log::default).until(1).await;
            let (one, other) = if is_outside { (&gate, &far) } else { (&inner, &first) };
            world.reset(one, other);
            world.partition(&[one], &[other]);
            let leaving = first.clone();
            let _shutdown = world.spawn(async move { leaving.shutdown().await });
            sleep(secs(2)).await;
            world.heal();
            world.partition(&[&inner, &first, &second], &[&gate, &far]);
            assert_eq!(call.await?, Ok(2));
            Ok(())
        });
    }
}

#[test]
fn a_call_survives_a_restart_of_its_gateway() {
    simulate(async |world| {
        let [inner, _, second, gate, far] = start_with_gateway(&world).await?;
        let call = world.spawn(second.pool(POOL).run(double, (1, secs(20))).into_future());
        far.extension(Log::default).until(1).await;
        let relay = gate.whereis("starlings.gateway").unwrap();
        gate.kill(&relay);
        assert_eq!(call.await?, Ok(2));
        assert!(gate.whereis("starlings.gateway") != Some(relay) && !inner.is_leaving());
        Ok(())
    });
}

#[test]
fn a_gateway_forgets_the_calls_of_a_dispatcher_that_has_exited() {
    simulate(async |world| {
        let [inner, first, second, _, far] = start_with_gateway(&world).await?;
        let call = world.spawn(second.pool(POOL).run(double, (1, secs(40))).into_future());
        let log = far.extension(Log::default);
        log.until(1).await;
        let group = first.groups().snapshot("starlings.pool/images");
        first.kill(&group.with_metadata().next().unwrap().0);
        assert!(call.await?.is_err());
        sleep(secs(3)).await;
        assert!(log.runs()[0].ended.is_some());
        let began = Instant::now();
        inner.shutdown().await;
        assert!(began.elapsed() < secs(5));
        Ok(())
    });
}
