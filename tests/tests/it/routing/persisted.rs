//! Keyed actors that persist their state in outages, in moves and under load.

use starlings::keyed::Kind;
use starlings::prelude::*;
use starlings_testing::World;
use starlings_tests::simulate;
use tokio::time::sleep;

use super::cluster::{DEADLINE, KIND, Load, ms, secs, start_voters, supervise};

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

    #[call]
    fn count(&self) -> u64 {
        self.0
    }
}

fn tallies(node: &Node) -> Kind<Tally> {
    node.keyed(KIND)
}

async fn host_tallies(node: &Node) {
    supervise(node, Keyed::<Tally>::by(|_| ()).slots(4).shutdown(secs(1)).into_child(KIND)).await;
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
