//! `Pick::SameZone`, with six workers in the zones `a` and `b`, and a caller in `a`.

use std::collections::BTreeMap;

use starlings::groups::Pick;
use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::plain;
use starlings_fixtures::{ms, secs, simulate, simulate_races};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use super::{Worker, WorkerMethods as _, labelled, short_name};

const IN_A: &str = "a1:20 a2:20 a3:20";
const IN_B: &str = "b1:20 b2:20 b3:20";

struct Zones {
    caller: Node,
    near: [Node; 3],
    far: [Node; 3],
}

impl Zones {
    async fn start(world: &World) -> Self {
        let [caller] = labelled(world, ["caller"], &[("zone", "a")]).await;
        let near = labelled(world, ["a1", "a2", "a3"], &[("zone", "a")]).await;
        let far = labelled(world, ["b1", "b2", "b3"], &[("zone", "b")]).await;
        for node in near.iter().chain(&far) {
            add_worker(node).await;
        }
        sleep(secs(1)).await;
        Self { caller, near, far }
    }

    /// Calls for 15 s after a fault of the near workers. Only the calls that begin before the fault is detected may fail.
    async fn assert_calls_continue(&self, detected_within: std::time::Duration) {
        let pool = pool(&self.caller);
        let fault = Instant::now();
        while fault.elapsed() < secs(15) {
            let began = fault.elapsed();
            match pool.place().await {
                Ok(place) => assert!(place.starts_with('b'), "{place} answered"),
                Err(error) => assert!(began < detected_within, "after {began:?}: {error}"),
            }
            sleep(ms(100)).await;
        }
        assert_eq!(answers(&self.caller).await, IN_B);
    }
}

async fn add_worker(node: &Node) -> Pid<Worker> {
    node.spawn::<Worker>(()).group("workers").await.unwrap()
}

fn pool(node: &Node) -> Ref<Worker> {
    node.groups().get("workers", Pick::SameZone)
}

/// Makes 60 calls, and returns how many each node has answered.
async fn answers(caller: &Node) -> String {
    let pool = pool(caller);
    let mut counts = BTreeMap::<String, usize>::new();
    for _ in 0..60 {
        *counts.entry(pool.place().await.unwrap()).or_default() += 1;
    }
    Vec::from_iter(counts.iter().map(|(place, count)| format!("{place}:{count}"))).join(" ")
}

/// Blocks the worker on a node for a minute, and fills its mailbox until it pauses the caller's node.
async fn fill(caller: &Node, node: &Node) {
    let members = caller.groups().members("workers");
    let member = members.iter().find(|pid| pid.node() == node.name()).unwrap();
    let worker: Pid<Worker> = caller.pid(member);

    worker.stall(60).unwrap();
    while worker.stall(0).is_ok() {
        sleep(ms(10)).await;
    }
}

// promise: group.zone: `SameZone` sends no message to another zone while the caller's zone has a serving member that
// has room, and at which no call has waited for a tenth of its timeout.
#[test]
fn no_call_crosses_while_the_zone_has_a_member_with_room() {
    simulate(async |world| {
        let Zones { caller, near, far } = Zones::start(&world).await;
        assert_eq!(answers(&caller).await, IN_A);
        assert_eq!(answers(&near[0]).await, IN_A);
        assert_eq!(answers(&far[0]).await, IN_B);

        fill(&caller, &near[0]).await;
        fill(&caller, &near[1]).await;
        assert_eq!(answers(&caller).await, "a3:60");

        fill(&caller, &near[2]).await;
        let overflow = answers(&caller).await;
        assert!(!overflow.contains('a'), "{overflow}");

        sleep(secs(70)).await;
        assert_eq!(answers(&caller).await, IN_A);
    });
}

#[test]
fn calls_continue_when_the_workers_of_the_zone_are_killed() {
    simulate_races(async |world| {
        let zones = Zones::start(&world).await;
        world.kill(&zones.near[0]);
        world.kill(&zones.near[1]);
        sleep(secs(1)).await;
        assert_eq!(answers(&zones.caller).await, "a3:60");

        world.kill(&zones.near[2]);
        zones.assert_calls_continue(secs(1)).await;

        add_worker(&world.restart(&zones.near[0]).await.unwrap()).await;
        sleep(secs(1)).await;
        assert_eq!(answers(&zones.caller).await, "a1:60");
    });
}

#[test]
fn calls_continue_when_the_workers_of_the_zone_are_paused() {
    simulate_races(async |world| {
        let zones = Zones::start(&world).await;
        zones.near.iter().for_each(|node| world.pause(node));
        zones.assert_calls_continue(secs(7)).await;

        zones.near.iter().for_each(|node| world.resume(node));
        sleep(secs(30)).await;
        assert_eq!(answers(&zones.caller).await, IN_A);
    });
}

#[test]
fn calls_continue_when_the_workers_of_the_zone_are_cut_off() {
    simulate_races(async |world| {
        let zones = Zones::start(&world).await;
        let rest = Vec::from_iter(zones.far.iter().chain([&zones.caller]));
        world.partition(&zones.near.each_ref(), &rest);
        zones.assert_calls_continue(secs(7)).await;

        world.heal();
        sleep(secs(30)).await;
        assert_eq!(answers(&zones.caller).await, IN_A);
    });
}

#[test]
fn calls_leave_the_zone_while_one_waits_there_for_too_long() {
    simulate(async |world| {
        let [caller, near] = labelled(&world, ["caller", "a1"], &[("zone", "a")]).await;
        let [far] = labelled(&world, ["b1"], &[("zone", "b")]).await;
        let worker = add_worker(&near).await;
        add_worker(&far).await;
        sleep(secs(1)).await;

        worker.stall(3).unwrap();
        let waiting = pool(&caller).place().timeout(secs(5)).send();
        sleep(ms(600)).await;
        assert_eq!(pool(&caller).place().await.unwrap(), "b1");

        assert_eq!(waiting.await.unwrap(), "a1");
        assert_eq!(answers(&caller).await, "a1:60");
    });
}

#[test]
fn no_call_fails_while_the_workers_of_the_zone_shut_down() {
    simulate_races(async |world| {
        let [caller] = labelled(&world, ["caller"], &[("zone", "a")]).await;
        let [far] = labelled(&world, ["b1"], &[("zone", "b")]).await;
        let draining =
            async |it: NodeBuilder| plain(it.label("zone", "a").drain_within(secs(5))).await;
        let [near] = world.start(["a1"], draining).await.unwrap();
        add_worker(&far).await;
        add_worker(&near).await;
        sleep(secs(1)).await;
        assert_eq!(answers(&caller).await, "a1:60");

        let shutdown = world.spawn(async move { near.shutdown().await });
        while !shutdown.is_finished() {
            pool(&caller).place().await.unwrap();
            sleep(ms(10)).await;
        }
        assert_eq!(answers(&caller).await, "b1:60");
    });
}

#[test]
fn a_starting_member_of_the_zone_is_passed_over_until_it_serves() {
    simulate(async |world| {
        let [caller] = labelled(&world, ["caller"], &[("zone", "a")]).await;
        let [far] = labelled(&world, ["b1"], &[("zone", "b")]).await;
        let starting = async |it: NodeBuilder| plain(it.label("zone", "a").starting()).await;
        let [near] = world.start(["a1"], starting).await.unwrap();
        add_worker(&far).await;
        add_worker(&near).await;
        sleep(secs(1)).await;
        assert_eq!(answers(&caller).await, "b1:60");

        near.begin_serving();
        sleep(secs(1)).await;
        assert_eq!(answers(&caller).await, "a1:60");
    });
}

#[test]
fn nodes_without_a_zone_do_not_form_one() {
    simulate(async |world| {
        let [caller, other] = labelled(&world, ["caller", "other"], &[]).await;
        let [zoned] = labelled(&world, ["a1"], &[("zone", "a")]).await;
        for node in [&caller, &other, &zoned] {
            add_worker(node).await;
        }
        sleep(secs(1)).await;

        assert_eq!(answers(&caller).await, "a1:20 caller:20 other:20");
        assert_eq!(answers(&zoned).await, "a1:60");
    });
}

#[test]
fn a_group_that_is_large_enough_to_be_sampled_keeps_to_the_zone() {
    simulate(async |world| {
        let Zones { caller, far, .. } = Zones::start(&world).await;
        for _ in 0..100 {
            add_worker(&far[0]).await;
        }
        sleep(secs(1)).await;

        assert_eq!(answers(&caller).await, IN_A);
        for _ in 0..6 {
            let picked = caller.groups().pick("workers", Pick::SameZone).unwrap();
            assert!(short_name(picked.node()).starts_with('a'), "{picked}");
        }
    });
}

#[starlings::remote(name = "test.labels.ask")]
async fn ask(pool: Ref<Worker>) -> String {
    pool.place().await.unwrap()
}

#[test]
fn a_ref_that_is_sent_to_another_node_uses_the_zone_of_that_node() {
    simulate(async |world| {
        let Zones { caller, .. } = Zones::start(&world).await;
        let asking = async |it: NodeBuilder| plain(it.label("zone", "b").function(ask)).await;
        let [other] = world.start(["other"], asking).await.unwrap();

        for _ in 0..6 {
            let place = caller.on(other.name()).run(ask, pool(&caller)).await.unwrap();
            assert!(place.starts_with('b'), "{place}");
        }
    });
}
