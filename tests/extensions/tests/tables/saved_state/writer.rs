//! The saves of an instance are ordered and coalesced, and wait for room.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::voters::numbers;
use starlings_fixtures::world::{cut_off, heal, silence, spawn_all, three_voters};
use starlings_fixtures::{DEADLINE, alone_with_tables, simulate};
use tokio::time::sleep;

use super::ledger::{Ledger, LedgerMethods as _, SECOND, count_owner_rows, keyed, supervise};

async fn start(node: &Node) -> Pid<Ledger> {
    node.spawn::<Ledger>(None).cluster_name("ledger").await.unwrap()
}

/// Kills an instance, and returns what the next one finds.
async fn entries_after_kill(node: &Node, ledger: &Pid<Ledger>) -> Vec<u64> {
    let exit = node.monitor(ledger);
    node.kill(ledger);
    exit.await;
    start(node).await.entries().await.unwrap()
}

// promise: state.saved
#[test]
fn saves_take_effect_in_the_order_of_their_calls_and_share_writes() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let ledger = start(&node).await;
        let before = node.tables().voters().version;
        ledger.add_all((0..50).collect()).await.unwrap().unwrap();
        let calls: Vec<_> = (50..100).map(|entry| ledger.add_in_task(entry).send()).collect();
        for call in calls {
            call.await.unwrap().unwrap();
        }
        assert!(node.tables().voters().version - before <= 4);
        assert_eq!(entries_after_kill(&node, &ledger).await, Vec::from_iter(0..100));
    });
}

// promise: state.saved
#[test]
fn the_exit_of_an_instance_waits_for_its_saves() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let ledger = start(&node).await;
        silence(&world, &node);
        for entry in [1, 2] {
            ledger.add_unawaited(entry).await.unwrap();
            sleep(SECOND / 10).await;
        }
        let exit = node.monitor(&ledger);
        node.stop(&ledger, ExitReason::Normal);
        sleep(3 * SECOND).await;
        assert!(node.is_alive(ledger.any()));
        heal(&world).await;
        exit.await;
        assert_eq!(start(&node).await.entries().await.unwrap(), [1, 2]);
    });
}

/// Sequence: the write is sent over a network that has gone silent, and its outcome is unknown after 5 s.
#[test]
fn a_save_outlasts_a_short_outage_and_fails_in_a_long_one() {
    for (outage, expected) in [(8 * SECOND, Ok(())), (20 * SECOND, Err("Unknown".to_owned()))] {
        simulate(async |world| {
            let [_, node, _] = three_voters(&world).await;
            let ledger = start(&node).await;
            silence(&world, &node);
            let adding = ledger.add(1).timeout(DEADLINE).send();
            sleep(outage).await;
            heal(&world).await;
            assert_eq!(adding.await.unwrap(), expected);
            ledger.add(2).await.unwrap().unwrap();
            assert_eq!(entries_after_kill(&node, &ledger).await, [1, 2]);
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_was_only_read_leaves_no_row() {
    let node = alone_with_tables().await;
    supervise(&node, Keyed::<Ledger>::by(|_| None).idle(SECOND).into_child("ledgers")).await;
    let ledgers = node.keyed::<Ledger>("ledgers");
    ledgers.via("read").call(|it| it.entries()).await.unwrap();
    ledgers.via("written").call(|it| it.add(1)).await.unwrap().unwrap();
    assert_eq!(count_owner_rows(&node).await, 2);
    sleep(5 * SECOND).await;
    assert_eq!(count_owner_rows(&node).await, 1);
    assert_eq!(ledgers.via("written").call(|it| it.entries()).await.unwrap(), [1]);
}

/// Goal: 8,000 keys load at once, and then ask for 104,000 saves at once. Other writes of the node overtake them.
// promise: state.burst
#[test]
#[ignore = "slow"]
fn a_burst_of_loads_and_saves_waits_for_room() {
    simulate(async |world| {
        const KEYS: usize = 8000;
        let [_, node, _] = three_voters(&world).await;
        supervise(&node, keyed()).await;
        let keys = (0..KEYS).map(|key| node.keyed::<Ledger>("ledgers").via(key.to_string()));
        let loads = keys.map(|key| async move { key.pid().await.unwrap() });
        let ledgers = spawn_all(&world, loads).await;

        let table = numbers(&node).await;
        let saved = Arc::new(AtomicUsize::new(0));
        silence(&world, &node);
        let saves = ledgers.iter().map(|ledger| {
            let adding = ledger.add_all((0..13).collect()).timeout(DEADLINE).send();
            let saved = Arc::clone(&saved);
            async move {
                adding.await.unwrap().unwrap();
                saved.fetch_add(1, Ordering::Relaxed);
            }
        });
        let saves = spawn_all(&world, saves);
        sleep(SECOND).await;
        heal(&world).await;
        table.put(&1, &1).await.unwrap();
        assert!(saved.load(Ordering::Relaxed) < KEYS / 2);
        saves.await;
    });
}

#[test]
#[ignore = "slow"]
fn saves_that_wait_for_room_fail_in_a_long_outage() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        supervise(&node, keyed()).await;
        let keys = (0..3000).map(|key| node.keyed::<Ledger>("ledgers").via(key.to_string()));
        let loads = keys.map(|key| async move { key.pid().await.unwrap() });
        let ledgers = spawn_all(&world, loads).await;
        cut_off(&world, &node).await;
        let calls: Vec<_> =
            ledgers.iter().map(|it| it.add(1).timeout(25 * SECOND).send()).collect();
        for call in calls {
            assert_eq!(call.await.unwrap(), Err("NoQuorum".to_owned()));
        }
    });
}

/// Sequence: saves that wait for a silent leader use up all room for writes, for three times as long as the start
/// timeout.
// promise: state.burst
#[test]
#[ignore = "slow"]
fn the_wait_for_room_does_not_count_towards_the_start_timeout() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let child = Keyed::<Ledger>::by(|_| None).start_timeout(SECOND).into_child("ledgers");
        supervise(&node, child).await;
        let key = |key: u32| node.keyed::<Ledger>("ledgers").via(key.to_string());
        let loads = (1..600).map(key).map(|key| async move { key.pid().await });
        let ledgers = spawn_all(&world, loads).await;
        silence(&world, &node);
        for ledger in ledgers {
            ledger.unwrap().push(1).unwrap();
        }
        sleep(SECOND / 10).await;
        let late = key(0);
        let starting = world.spawn(async move { late.pid().await });
        sleep(3 * SECOND).await;
        heal(&world).await;
        starting.await.unwrap().unwrap();
    });
}

/// Keeps its count in memory, and saves it only when it exits.
#[derive(Debug)]
struct Visits(u64);

#[actor(name = "test.visits")]
impl Visits {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or(0)))
    }
    #[call]
    fn visit(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
    async fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        cx.save(&self.0).await.unwrap();
    }
}

// promise: state.burst
#[test]
#[ignore = "slow"]
fn all_actors_of_a_node_can_save_when_it_shuts_down() {
    simulate(async |world| {
        let [stays, leaves, _] = three_voters(&world).await;
        let visit_all = async || {
            let keys = (0..3000).map(|key| stays.keyed::<Visits>("visits").via(key.to_string()));
            let calls = keys.map(|key| async move { key.call(|it| it.visit()).await.unwrap() });
            spawn_all(&world, calls).await
        };
        supervise(&leaves, Keyed::<Visits>::by(|_| ()).into_child("visits")).await;
        visit_all().await;
        leaves.shutdown().await;
        supervise(&stays, Keyed::<Visits>::by(|_| ()).into_child("visits")).await;
        assert!(visit_all().await.iter().all(|count| *count == 2));
    });
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_cannot_read_the_state_does_not_take_it_over() {
    let node = alone_with_tables().await;
    let ledger = start(&node).await;
    ledger.add(1).await.unwrap().unwrap();
    node.names().unregister("ledger").await.unwrap();
    assert!(node.spawn::<Visits>(()).cluster_name("ledger").await.is_err());
    until(DEADLINE, async || node.names().whereis("ledger").is_none()).await.unwrap();
    ledger.add(2).await.unwrap().unwrap();
}
