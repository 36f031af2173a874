//! `persist` lets an actor continue, and holds its replies until the state is durable.

use std::cell::RefCell;
use std::fmt::Debug;
use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::voters::{LIST, numbers};
use starlings_fixtures::world::{
    by_role, cut_off, fix_delay, heal, silence, spawn_all, three_voters, three_voters_with,
};
use starlings_fixtures::{DEADLINE, alone_with_tables, assert_fails, simulate};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use super::journal::{Journal, JournalMethods as _, keyed, start, start_rival, stored};
use super::ledger::{SECOND, supervise};

#[track_caller]
fn assert_down<T: Debug>(outcome: Result<T, CallError>, kind: &str) {
    assert_fails!(outcome, CallError::Down(reason) if reason.kind() == kind);
}

/// Starts three voters whose disks take a second for each write. Their network stays fast.
async fn voters_with_slow_disks(world: &World) -> ([Node; 3], Pid<Journal>) {
    let nodes = three_voters_with(world, TablesConfig::voters(LIST).stored_in("tables")).await;
    let (journal, _) = start(&nodes[1]).await;
    nodes.iter().for_each(|node| world.slow_disk(node, SECOND..=SECOND));
    (nodes, journal)
}

// promise: state.persist: While there is no quorum, the write is retried until the node stops its actors. If the state
// cannot be stored for another reason, the held calls fail with `Down`, and the instance exits without writing again.
// After `Down` or `Timeout`, the state may have been stored. While 1,024 replies are held, the instance takes no
// further message. An instance that stops gracefully sends its held replies first.
#[test]
fn the_actor_continues_while_its_replies_wait_and_many_calls_share_a_write() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, progress) = start(&node).await;
        let (before, began) = (node.tables().voters().version, Instant::now());
        silence(&world, &node);
        let calls = (0..100).map(|entry| journal.add(entry).timeout(DEADLINE).send());
        let calls = spawn_all(&world, calls.map(|call| async { (call.await, Instant::now()) }));
        sleep(SECOND).await;
        assert_eq!(progress.count(), 100);
        heal(&world).await;
        for (outcome, at) in calls.await {
            outcome.unwrap();
            assert!(at - began >= SECOND);
        }
        assert!(node.tables().voters().version - before <= 3);
        assert_eq!(stored(&node).await, Vec::from_iter(0..100));
    });
}

// promise: state.persist
#[test]
fn reads_wait_too_from_any_node_and_through_a_task() {
    simulate(async |world| {
        let ([other, ..], journal) = voters_with_slow_disks(&world).await;
        let began = Instant::now();
        journal.push(1).unwrap();
        let pids = [journal.clone(), other.pid::<Journal>(journal.any())];
        let reads = pids.iter().flat_map(|it| [it.entries().send(), it.entries_by_task().send()]);
        let reads = spawn_all(&world, reads.map(|read| async { (read.await, Instant::now()) }));
        for (entries, at) in reads.await {
            assert_eq!(entries.unwrap(), [1]);
            assert!(at - began >= SECOND);
        }
        let began = Instant::now();
        journal.entries().await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO, "a read of a durable state has waited");
    });
}

/// Sequence: the second state is queued while the first one is being written.
// promise: state.persist
#[test]
fn a_reply_waits_for_the_state_before_it_and_for_no_later_one() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        fix_delay(&world, SECOND / 10);
        let first = journal.add(1).send();
        sleep(SECOND / 20).await;
        let second = journal.add(2).send();
        first.await.unwrap();
        let between = Instant::now();
        second.await.unwrap();
        assert!(between.elapsed() >= SECOND / 5);
    });
}

#[test]
fn a_save_that_supersedes_a_persisted_state_releases_its_replies() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        let calls = [journal.add(1).send(), journal.add(2).send(), journal.add_by_save(3).send()];
        for call in calls {
            call.await.unwrap();
        }
        until(DEADLINE, async || stored(&node).await == [1, 2, 3]).await.unwrap();
    });
}

// promise: state.persist
#[test]
fn an_actor_pauses_at_1024_held_replies() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, progress) = start(&node).await;
        silence(&world, &node);
        let calls = spawn_all(&world, (0..1500).map(|it| journal.add(it).timeout(DEADLINE).send()));
        sleep(SECOND).await;
        assert_eq!(progress.count(), 1024);
        heal(&world).await;
        assert!(calls.await.iter().all(Result::is_ok));
        assert_eq!(stored(&node).await.len(), 1500);
    });
}

#[test]
fn a_paused_actor_continues_as_soon_as_its_replies_are_released() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        fix_delay(&world, Duration::from_millis(1));
        let began = Instant::now();
        journal.push(1).unwrap();
        let reads = spawn_all(&world, (0..1500).map(|_| journal.entries().send()));
        assert!(reads.await.iter().all(Result::is_ok));
        assert!(began.elapsed() < SECOND / 10);
    });
}

/// Sequence: the node has no quorum for longer than a write waits. A second state is queued behind the first.
// promise: state.persist
#[test]
fn held_replies_fail_with_down_if_the_node_shuts_down_without_a_quorum() {
    simulate(async |world| {
        let [leader, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        journal.add(1).await.unwrap();
        cut_off(&world, &node).await;
        let first = journal.add(2).timeout(DEADLINE).send();
        sleep(SECOND).await;
        let second = journal.add(3).timeout(DEADLINE).send();
        let read = journal.entries().timeout(DEADLINE).send();
        sleep(20 * SECOND).await;
        node.shutdown().await;
        assert_down(first.await, "PersistFailed");
        assert_down(second.await, "PersistFailed");
        assert_down(read.await, "PersistFailed");
        assert_eq!(stored(&leader).await, [1]);
    });
}

// promise: state.persist
#[test]
fn a_caller_on_another_node_gets_down_from_an_instance_that_was_replaced() {
    simulate(async |world| {
        let [other, node, _] = three_voters(&world).await;
        let (old, _) = start(&node).await;
        let exit = node.monitor(&old);
        let refused = other.pid::<Journal>(old.any()).add_slowly(1).send();
        sleep(SECOND / 2).await;
        start_rival(&node).await.add(2).await.unwrap();
        assert_down(refused.await, ExitReason::REPLACED);
        assert_eq!(exit.await.reason.kind(), ExitReason::REPLACED);
        assert_eq!(stored(&node).await, [2]);
    });
}

#[test]
fn a_state_that_is_too_large_stops_the_actor_and_fails_only_later_replies() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        let exit = node.monitor(&journal);
        let (earlier, refused) = (journal.add(1).send(), journal.persist_too_much().send());
        earlier.await.unwrap();
        assert_down(refused.await, "PersistFailed");
        assert_eq!(exit.await.reason.kind(), "PersistFailed");
        assert_eq!(stored(&node).await, [1]);
    });
}

#[tokio::test(start_paused = true)]
async fn a_state_of_another_type_is_refused_and_nothing_is_written_after_it() {
    for node in [
        alone_with_tables().await,
        Node::builder("a@h")
            .positional_values()
            .tables(TablesConfig::alone().in_memory())
            .start()
            .await
            .unwrap(),
    ] {
        let (journal, _) = start(&node).await;
        journal.add(1).await.unwrap();
        assert_down(journal.persist_another_type().await, "PersistFailed");
        assert_eq!(stored(&node).await, [1]);
    }
}

#[derive(Debug)]
struct Forgetful;

#[actor(name = "test.forgetful")]
impl Forgetful {
    fn init() -> Self {
        Self
    }
    #[call]
    fn keep(&self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.persist(&1_u64)
    }
    #[call]
    async fn load_and_keep(&self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        let count: u64 = cx.saved().await?.unwrap_or(0);
        cx.persist(&(count + 1))
    }
    #[call]
    async fn transact(&self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.transaction(|_| Ok(())).await
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_needs_a_name_and_a_loaded_state() {
    let node = alone_with_tables().await;
    let unnamed = node.spawn::<Forgetful>(()).await.unwrap();
    let exit = node.monitor(&unnamed);
    assert_fails!(unnamed.transact().await.unwrap(), TableError::NoSuccessor);
    assert_fails!(unnamed.keep().await.unwrap(), TableError::NoSuccessor);
    assert_eq!(exit.await.reason.kind(), "PersistFailed");

    let named = node.spawn::<Forgetful>(()).cluster_name("forgetful").await.unwrap();
    assert_fails!(named.transact().await.unwrap(), TableError::NotTakenOver);
    assert_down(named.keep().await, "PersistFailed");
}

/// The reply of the call that loads the state would otherwise overtake the write.
// promise: state.persist
#[tokio::test(start_paused = true)]
async fn persist_is_refused_if_the_state_was_loaded_by_a_handler() {
    let node = alone_with_tables().await;
    let lazy = node.spawn::<Forgetful>(()).cluster_name("lazy").await.unwrap();
    assert_fails!(lazy.load_and_keep().await.unwrap(), TableError::CannotHoldReplies);
}

struct HandWritten;

impl starlings::actors::Actor for HandWritten {
    type Args = ();
    type Message = Reply<Result<(), TableError>>;

    async fn init((): (), cx: &mut Cx<Self>) -> Result<Self> {
        cx.saved::<u64>().await?;
        Ok(Self)
    }

    async fn handle(&mut self, reply: Self::Message, cx: &mut Cx<Self>) -> Result<()> {
        reply.send(cx.persist(&1_u64));
        Ok(())
    }
}

// promise: state.persist
#[tokio::test(start_paused = true)]
async fn persist_is_refused_in_an_actor_that_is_written_by_hand() {
    let node = alone_with_tables().await;
    let actor = node.spawn::<HandWritten>(()).cluster_name("by hand").await.unwrap();
    assert_fails!(actor.call(|reply| reply).await.unwrap(), TableError::CannotHoldReplies);
}

// promise: state.persist
#[test]
fn an_actor_that_is_stopped_sends_its_held_replies_first() {
    simulate(async |world| {
        let ([other, node, _], journal) = voters_with_slow_disks(&world).await;
        let calls = [journal.add(1).send(), other.pid::<Journal>(journal.any()).add(2).send()];
        let calls = spawn_all(&world, calls);
        sleep(SECOND / 2).await;
        node.stop(&journal, ExitReason::Normal);
        assert_eq!(calls.await, [Ok(()), Ok(())]);
    });
}

// promise: state.persist
#[test]
fn a_node_that_shuts_down_sends_its_held_replies_first() {
    simulate(async |world| {
        let ([other, node, _], journal) = voters_with_slow_disks(&world).await;
        let call = other.pid::<Journal>(journal.any()).add(1).timeout(DEADLINE).send();
        sleep(SECOND / 2).await;
        node.shutdown().await;
        call.await.unwrap();
    });
}

/// Goal: every entry that a caller has seen, as an acknowledgement or in a read, survives a loss of power on all nodes.
// promise: state.persist
#[test]
#[ignore = "slow"]
fn no_caller_sees_a_state_that_a_crash_loses() {
    let seeds = if cfg!(starlings_long) { 5 } else { 2 };
    World::seeds(seeds).allow_nondeterminism().run(async |world| {
        let config = TablesConfig::voters(LIST).stored_in("tables");
        let nodes = three_voters_with(&world, config).await;
        for node in &nodes {
            supervise(node, keyed("journals")).await;
            world.slow_disk(node, SECOND / 200..=SECOND / 20);
        }
        let seen = RefCell::new(Vec::new());
        let client = async |node: &Node, first: u64| {
            let journal = node.keyed::<Journal>("journals").via("key");
            for entry in first..u64::MAX {
                if journal.call(|it| it.add(entry)).await.is_ok() {
                    seen.borrow_mut().push(entry);
                }
                let entries = journal.call(|it| it.entries()).await.unwrap_or_default();
                seen.borrow_mut().extend(entries.last());
            }
        };
        let crash_time = async {
            until(DEADLINE, async || seen.borrow().len() > 20).await.unwrap();
            sleep(world.random(Duration::ZERO..SECOND / 5)).await;
        };
        tokio::select! {
            biased;
            () = crash_time => {}
            () = client(&nodes[0], 0) => {}
            () = client(&nodes[1], 1_000_000) => {}
            () = client(&nodes[2], 2_000_000) => {}
        }
        nodes.iter().for_each(|node| world.power_off(node));
        world.heal();
        for node in &nodes {
            world.restart(node).await?;
        }
        let [node, ..] = by_role(&world).await;
        let stored = node.keyed::<Journal>("journals").saved::<Vec<u64>>().get("key").await?;
        let stored = stored.unwrap_or_default();
        assert!(seen.borrow().iter().all(|entry| stored.contains(entry)));
        Ok(())
    });
}

/// Sequence: two of the three voters have no work, and would leave while the third one still persists.
#[test]
fn voters_that_shut_down_together_keep_their_quorum_until_all_actors_have_stopped() {
    simulate(async |world| {
        let config = TablesConfig::voters(LIST).stored_in("tables");
        let nodes = three_voters_with(&world, config.clone()).await;
        let (journal, _) = start(&nodes[1]).await;
        let _call = journal.add_slowly(1).send();
        sleep(SECOND / 10).await;
        spawn_all(&world, nodes.map(|node| async move { node.shutdown().await })).await;
        let [node, ..] = three_voters_with(&world, config).await;
        assert_eq!(stored(&node).await, [1]);
    });
}

// promise: state.persist
#[test]
fn a_persisted_state_outlasts_an_outage_in_which_other_writes_fill_the_queue() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        let table = numbers(&node).await;
        table.put(&0, &0).await.unwrap();
        silence(&world, &node);
        let put = |key| {
            let table = table.clone();
            async move { table.put(&key, &0).await }
        };
        let _puts = spawn_all(&world, (0..1500).map(put));
        sleep(SECOND).await;
        journal.push(1).unwrap();
        sleep(20 * SECOND).await;
        heal(&world).await;
        assert_eq!(journal.entries().timeout(DEADLINE).await.unwrap(), [1]);
        assert_eq!(stored(&node).await, [1]);
    });
}
