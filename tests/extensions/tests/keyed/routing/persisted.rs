//! Keyed actors that persist their state in outages, in moves and under load.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::keyed::Kind;
use starlings::prelude::*;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{DEADLINE, ms, secs, simulate, supervise};
use starlings_testing::World;
use tokio::time::sleep;

use super::cluster::{KIND, Load, join_all, start, start_voters};

struct Tally(u64);

#[actor(name = "test.routing.tally")]
impl Tally {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or_default()))
    }

    #[cast]
    fn bump(&mut self, cx: &mut Cx<Self>) {
        self.0 += 1;
        let _ = cx.persist(&self.0);
    }

    #[cast]
    async fn bump_slowly(&mut self, time: Duration, cx: &mut Cx<Self>) {
        sleep(time).await;
        self.bump(cx);
    }

    #[call]
    fn count(&self) -> u64 {
        self.0
    }
}

fn tallies(node: &Node) -> Kind<Tally> {
    node.keyed(KIND)
}

async fn host_tallies(node: &Node) {
    supervise(node, Keyed::<Tally>::by(|_| ()).shards(4).shutdown(secs(1)).into_child(KIND)).await;
}

/// Starts the nodes, and returns them with the leader first.
async fn start_leader_first<const N: usize>(world: &World, names: [&str; N]) -> [Node; N] {
    let mut nodes = start_voters(world, names).await;
    let leader = nodes[0].tables().voters().leader.unwrap();
    nodes.sort_by_key(|node| *node.name() != leader);
    // The followers become voters.
    sleep(secs(5)).await;
    nodes
}

/// The outage lasts longer than the 5 s for which a write waits for a quorum.
#[test]
fn persisted_casts_outlast_a_loss_of_the_quorum() {
    simulate(async |world| {
        let [leader, follower, host] = start_leader_first(&world, ["a", "b", "c"]).await;
        host_tallies(&host).await;
        let tally = tallies(&host).get("x");
        assert_eq!(tally.count().await, Ok(0));
        world.kill(&leader);
        world.kill(&follower);
        for _ in 0..70 {
            sleep(ms(100)).await;
            tally.bump().unwrap();
        }
        world.restart(&leader).await.unwrap();
        assert_eq!(tally.count().timeout(DEADLINE).await, Ok(70));
        assert_eq!(tallies(&host).saved::<u64>().get("x").await.unwrap(), Some(70));
    });
}

/// The election takes longer than the actor's `shutdown` time.
#[test]
fn a_move_during_an_election_waits_for_the_persisted_state() {
    simulate(async |world| {
        let [leader, new, _, old] = start_leader_first(&world, ["a", "b", "c", "d"]).await;
        host_tallies(&old).await;
        let tally = tallies(&new).get("x");
        assert_eq!(tally.count().await, Ok(0));
        host_tallies(&new).await;
        sleep(secs(1)).await;
        world.power_off(&leader);
        for _ in 0..10 {
            tally.bump().unwrap();
            sleep(ms(10)).await;
        }
        old.evacuate_keys().await.unwrap();
        assert_eq!(tally.count().timeout(DEADLINE).await, Ok(10));
    });
}

#[test]
fn the_state_of_a_key_that_persists_all_the_time_can_be_removed() {
    simulate(async |world| {
        let [leader, host, remover] = start_leader_first(&world, ["a", "b", "c"]).await;
        host_tallies(&host).await;
        let tally = tallies(&host).get("x");
        tally.count().await.unwrap();
        world.delay(&remover, &leader, ms(5)..=ms(5));
        let mut load = Load::default();
        load.add(&world, async move |_| {
            tally.bump().unwrap();
            sleep(ms(2)).await;
        });
        sleep(ms(100)).await;
        assert!(tallies(&remover).saved::<u64>().remove("x").await.unwrap());
        load.stop().await;
    });
}

#[test]
fn only_one_of_two_concurrent_removals_finds_the_state() {
    simulate(async |world| {
        let [a, b, c] = start_leader_first(&world, ["a", "b", "c"]).await;
        host_tallies(&a).await;
        let tally = tallies(&a).get("x");
        tally.bump().unwrap();
        tally.count().await.unwrap();
        let [on_b, on_c] = [&b, &c].map(|node| tallies(node).saved::<u64>());
        let (first, second) = tokio::join!(on_b.remove("x"), on_c.remove("x"));
        assert_ne!(first.unwrap(), second.unwrap());
    });
}

/// The drain of the busy node takes 4.6 s, which is more than half of the time of the shutdown.
#[test]
fn idle_voters_stay_for_a_draining_node_under_a_short_deadline() {
    simulate(async |world| {
        let startup = async |builder: NodeBuilder| {
            let tables = TablesConfig::voters(["a@test", "b@test", "c@test"]).stored_in("tables");
            builder.tables(tables).drain_within(secs(5)).start().await
        };
        let nodes = world.start(["a", "b", "c"], startup).await.unwrap();
        nodes[2].tables().all_voters_ready().await.unwrap();
        host_tallies(&nodes[2]).await;
        let tally = tallies(&nodes[2]).get("x");
        tally.count().await.unwrap();
        (0..46).for_each(|_| tally.bump_slowly(ms(100)).unwrap());
        join_all(&world, nodes.map(|node| async move { node.shutdown_within(secs(8)).await }))
            .await;
        let [node, ..] = world.start(["a", "b", "c"], startup).await.unwrap();
        node.tables().ready().await.unwrap();
        assert_eq!(tallies(&node).saved::<u64>().get("x").await.unwrap(), Some(46));
    });
}

struct Register {
    value: u64,
    is_open: bool,
}

#[actor(name = "test.routing.register")]
impl Register {
    async fn init(is_open: bool, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self { value: cx.saved().await?.unwrap_or_default(), is_open })
    }

    fn is_open(&self) -> bool {
        self.is_open
    }

    #[cast]
    async fn nap(&self) {
        sleep(secs(1)).await;
    }

    #[cast]
    async fn set(&mut self, value: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.save(&value).await?;
        self.value = value;
        Ok(())
    }

    #[cast(when = is_open)]
    async fn set_when_open(&mut self, value: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.set(value, cx).await
    }

    #[call]
    fn value(&self) -> u64 {
        self.value
    }
}

#[test]
#[ignore = "slow"]
fn the_old_casts_of_a_replaced_instance_do_not_undo_a_later_write() {
    for is_behind_guard in [false, true] {
        simulate(async |world| {
            let [sender, old, new] = start_leader_first(&world, ["a", "b", "c"]).await;
            let child =
                |is_open| Keyed::<Register>::by(move |_| is_open).shards(1).into_child(KIND);
            let register = sender.keyed::<Register>(KIND).get("x");
            supervise(&old, child(false)).await;
            register.value().await.unwrap();
            supervise(&new, child(true)).await;
            let letters = old.dead_letters();
            if is_behind_guard {
                register.set_when_open(1).unwrap();
            } else {
                register.nap().and_then(|()| register.set(1)).unwrap();
            }
            sleep(ms(500)).await;
            world.pause(&old);
            sleep(secs(30)).await;
            register.set(2).unwrap();
            assert_eq!(register.value().await, Ok(2));
            world.resume(&old);
            sleep(secs(30)).await;
            assert_eq!((register.value().await, letters.len()), (Ok(2), 1));
        });
    }
}

/// The remover is the Raft leader, so it learns of the commit long before the actor's node does.
// promise: state.outside: `get` and `range` of saved states see every state that was acknowledged before the call, and
// start no actor. After `remove`, an instance that had loaded the state cannot save it again, and the next instance
// starts without a state.
#[test]
fn a_cast_that_follows_a_removal_goes_to_a_new_instance() {
    simulate(async |world| {
        let [remover, host, _] = start_leader_first(&world, ["a", "b", "c"]).await;
        host_tallies(&host).await;
        world.slow_disk(&host, ms(50)..=ms(50));
        let (tally, saved) = (tallies(&remover).get("x"), tallies(&remover).saved::<u64>());
        for _ in 0..5 {
            tally.bump().unwrap();
            assert_eq!(tally.count().await, Ok(1));
            assert!(saved.remove("x").await.unwrap());
        }
    });
}

#[test]
fn a_client_without_the_list_of_voters_cannot_read_or_remove_saved_state() {
    simulate(async |world| {
        let [host, ..] = start_leader_first(&world, ["a", "b", "c"]).await;
        host_tallies(&host).await;
        let [client] = start(&world, ["client"]).await;
        assert_eq!(tallies(&client).get("x").count().await, Ok(0));
        let [tool] = mesh(&world, ["tool"], NodeBuilder::hidden).await;
        for node in [client, tool] {
            let saved = tallies(&node).saved::<u64>();
            assert!(matches!(saved.get("x").await, Err(TableError::BadList(_))));
            assert!(matches!(saved.range(..).await, Err(TableError::BadList(_))));
            assert!(matches!(saved.remove("x").await, Err(TableError::BadList(_))));
        }
    });
}
