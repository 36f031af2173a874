//! Nodes without a replica.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::rows::add;
use starlings_fixtures::voters::{LIST, numbers};
use starlings_fixtures::world::{spawn_all, start_tables, three_voters_with};
use starlings_fixtures::{DEADLINE, assert_fails, simulate};
use starlings_tables::internal::testing::TablesConfigForTests as _;
use starlings_testing::World;
use tokio::time::{Instant, sleep};

#[derive(Debug)]
struct Counter(u64);

#[actor(name = "test.guest-counter", spawnable = false)]
impl Counter {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or(0)))
    }
    #[call]
    async fn next(&mut self, cx: &mut Cx<Self>) -> Result<u64, TableError> {
        self.0 += 1;
        cx.save(&self.0).await.map(|()| self.0)
    }
    #[call]
    fn get(&self) -> u64 {
        self.0
    }
}

/// Starts three voters that hold all replicas, and two guests. Returns the leader and the guests.
async fn with_guests(world: &World) -> [Node; 3] {
    let config = TablesConfig::voters(LIST).replicas_max(3).in_memory();
    let [leader, ..] = three_voters_with(world, config.clone()).await;
    let guests =
        [start_tables(world, "g", config.clone()).await, start_tables(world, "h", config).await];
    for guest in &guests {
        guest.tables().ready().await.unwrap();
        assert!(!guest.tables().has_replica());
    }
    let [g, h] = guests;
    [leader, g, h]
}

// promise: table.guest: A node without a replica can write, run transactions, take locks and save state, with the same
// guarantees as any other node.
#[test]
fn a_guest_runs_transactions_and_refuses_local_reads() {
    simulate(async |world| {
        let [leader, guest, _] = with_guests(&world).await;
        let table = numbers(&guest).await;
        numbers(&leader).await.put(&1, &10).await.unwrap();
        assert_eq!(table.fetch(&1).await.unwrap(), Some(10));
        assert_eq!(table.add(&2, 20).await.unwrap(), 20);
        table.put(&3, &30).await.unwrap();
        let moving = guest.transaction(|tx| {
            // The closure never sees a row as absent that is merely not fetched yet.
            assert_eq!(tx.get(&table, &1)?, Some(10));
            tx.remove(&table, &1)?;
            assert_eq!(tx.first(&table, .., 1)?, [(2, 20)]);
            assert_eq!(tx.last(&table, .., 1)?, [(3, 30)]);
            tx.range(&table, ..)
        });
        assert_eq!(moving.await.unwrap(), [(2, 20), (3, 30)]);
        assert_fails!(table.get(&2), TableError::NoReplica);
        assert_fails!(table.range(..), TableError::NoReplica);
        assert_fails!(table.fresh().await, TableError::NoReplica);
        let wrong: Table<String, i64> = guest.open_table("numbers").await.unwrap();
        assert_fails!(wrong.fetch("a").await, TableError::WrongKey { .. });
        assert_fails!(wrong.put("a", &1).await, TableError::WrongKey { .. });
        table.clear().await.unwrap();
        assert_eq!(table.fetch(&2).await.unwrap(), None);
    });
}

#[test]
fn a_guest_cannot_fetch_a_large_table_at_once() {
    simulate(async |world| {
        let [leader, guest, _] = with_guests(&world).await;
        let texts = async |node: &Node| node.open_table::<u8, String>("texts").await.unwrap();
        for key in 0..9 {
            texts(&leader).await.put(&key, &"x".repeat(1_000_000)).await.unwrap();
        }
        let table = texts(&guest).await;
        assert_fails!(
            guest.transaction(|tx| tx.range(&table, ..)).await,
            TableError::TooLarge { .. }
        );
        assert_eq!(guest.transaction(|tx| tx.first(&table, .., 1)).await.unwrap().len(), 1);
    });
}

// promise: table.guest
#[test]
fn guests_hand_a_lock_over_at_once_and_keep_it_when_the_leader_dies() {
    simulate(async |world| {
        let [leader, g, h] = with_guests(&world).await;
        drop(g.lock(["job"]).await.unwrap());
        let lock = g.lock(["job"]).timeout(Duration::ZERO).await.unwrap();
        assert_fails!(h.lock(["job"]).timeout(Duration::ZERO).await, TableError::Busy { .. });
        let waiting = world.spawn(h.lock(["job"]).into_future());
        world.power_off(&leader);
        sleep(Duration::from_secs(15)).await;
        assert!(lock.is_held() && !waiting.is_finished());
        let first = lock.token();
        let released = Instant::now();
        lock.unlock().await.unwrap();
        assert!(waiting.await.unwrap().unwrap().token() > first);
        assert!(released.elapsed() < Duration::from_millis(200));
    });
}

#[test]
fn an_actor_on_a_guest_exits_when_its_state_is_removed_from_outside() {
    simulate(async |world| {
        let [_, g, h] = with_guests(&world).await;
        let counter = g.spawn::<Counter>(()).cluster_name("counter").await.unwrap();
        assert_eq!(counter.next().await.unwrap().unwrap(), 1);
        let states = h.tables().singleton_states::<u64>();
        assert_eq!(states.get("counter").await.unwrap(), Some(1));
        assert!(states.remove("counter").await.unwrap());
        until(DEADLINE, async || counter.get().await.is_err()).await.unwrap();
    });
}

// promise: table.guest
#[test]
#[ignore = "slow"]
fn every_node_of_a_large_cluster_saves_state_and_takes_locks() {
    let default = if cfg!(starlings_long) { 100 } else { 18 };
    let count = std::env::var("STARLINGS_NODES").map_or(default, |it| it.parse().unwrap());
    simulate(async |world| {
        let names = (3..count).map(|number| format!("n{number}@h")).chain(LIST.map(str::to_owned));
        let nodes = world
            .start_all(names, async |it| {
                it.tables(TablesConfig::voters(LIST).in_memory()).start().await
            })
            .await
            .unwrap();
        let tasks = nodes.clone().into_iter().map(async |node| {
            node.tables().ready().await.unwrap();
            let counter =
                node.spawn::<Counter>(()).cluster_name(node.name().as_str()).await.unwrap();
            assert_eq!(counter.next().await.unwrap().unwrap(), 1);
            let lock = node.lock(["job"]).await.unwrap();
            add(&node, &numbers(&node).await, 0).await.unwrap();
            lock.unlock().await.unwrap();
        });
        spawn_all(&world, tasks).await;
        assert_eq!(nodes.iter().filter(|node| node.tables().has_replica()).count(), 16);
        assert_eq!(numbers(&nodes[0]).await.fetch(&0).await.unwrap(), Some(count));
    });
}

/// Goal: a transaction whose second key depends on a row that changes faster than the guest's round trip gets through.
#[test]
fn dependent_reads_of_a_guest_come_from_one_snapshot() {
    simulate(async |world| {
        let [leader, guest, _] = with_guests(&world).await;
        let append = async |node: Node| {
            let table = numbers(&node).await;
            let appending = node.transaction(|tx| {
                let next = tx.get(&table, &0)?.unwrap_or(0) + 1;
                assert_eq!(tx.get(&table, &next.cast_unsigned())?, None);
                tx.put(&table, &next.cast_unsigned(), &0)?;
                tx.put(&table, &0, &next)
            });
            appending.await
        };
        let delay = Duration::from_millis(20);
        world.delay(&leader, &guest, delay..=delay);
        world.spawn(async move {
            while append(leader.clone()).await.is_ok() {
                sleep(delay / 2).await;
            }
        });
        sleep(5 * delay).await;
        append(guest).await.unwrap();
    });
}

/// Goal: a save on a guest waits for slow voters as long as one on a replica does.
#[test]
fn a_save_on_a_guest_outlasts_stalled_disks() {
    simulate(async |world| {
        let config = TablesConfig::voters(LIST).replicas_max(3).stored_in("tables");
        let voters = three_voters_with(&world, config.clone()).await;
        let guest = start_tables(&world, "g", config).await;
        guest.tables().ready().await.unwrap();
        let counter = guest.spawn::<Counter>(()).cluster_name("counter").await.unwrap();
        let set_latency =
            |time| voters.iter().for_each(|voter| world.slow_disk(voter, time..=time));
        set_latency(Duration::from_secs(13));
        let table = numbers(&voters[0]).await;
        world.spawn(async move { table.put(&0, &0).await.is_ok() });
        sleep(Duration::from_millis(6500)).await;
        set_latency(Duration::ZERO);
        assert_eq!(counter.next().timeout(DEADLINE).await.unwrap().unwrap(), 1);
    });
}

#[test]
#[ignore = "slow"]
fn a_guest_that_hosts_kept_keys_writes_nothing_while_it_is_idle() {
    simulate(async |world| {
        let [leader, guest, _] = with_guests(&world).await;
        for node in [&guest, &leader] {
            let kind = Keyed::<Counter>::by(drop).into_child("counters");
            Supervisor::one_for_one().child(kind).start(node).await.unwrap();
        }
        for key in 0..8 {
            guest.keyed::<Counter>("counters").keep(&key.to_string()).await.unwrap();
        }
        sleep(DEADLINE).await;
        let version = leader.tables().voters().version;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(leader.tables().voters().version, version);
    });
}

#[test]
fn a_guest_drops_a_table_with_what_is_left_of_a_removed_index() {
    simulate(async |world| {
        let [leader, guest, _] = with_guests(&world).await;
        let table = numbers(&leader).await;
        table.put(&1, &1).await.unwrap();
        let index = table.index("gone", |it| *it).unwrap();
        index.build().await.unwrap();
        index.remove().await.unwrap();
        assert!(guest.tables().drop_table("numbers").await.unwrap());
        leader.tables().ready().await.unwrap();
        let query = starlings::inspection::Query::new("tables");
        let report = leader.report(leader.name(), query).await.unwrap();
        assert!(report.column("table").all(|it| !it.to_string().contains("numbers")), "{report:?}");
    });
}
