//! The planned stop of a host does not hold up the calls to its keys for the wait that follows a lost node.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

struct Cart;

#[actor(name = "test.stopping.cart")]
impl Cart {
    fn init() -> Self {
        Self
    }

    #[call]
    fn look(&self) {}
}

/// Calls a key for 2 s, and returns the time of the slowest call.
async fn browse(cart: Ref<Cart>) -> Duration {
    let mut slowest = Duration::ZERO;
    for _ in 0..10 {
        let began = Instant::now();
        cart.look().await.unwrap();
        slowest = slowest.max(began.elapsed());
        sleep(ms(200)).await;
    }
    slowest
}

/// A peer may receive a host's withdrawal and its released shards together, and handles the shards first.
#[test]
#[ignore = "very slow"]
fn a_planned_stop_stalls_no_key_for_a_second() {
    World::seeds(3).allow_nondeterminism().run(async |world| {
        let [web, hosts @ ..] =
            mesh(&world, ["web", "a", "b", "c", "d", "e"], |builder| builder).await;
        let mut tops = Vec::new();
        for host in &hosts {
            let carts = Keyed::<Cart>::default().shards(32).into_child("carts");
            tops.push(Supervisor::one_for_one().child(carts).start(host).await?);
        }
        sleep(secs(15)).await;

        for (number, (host, top)) in hosts.iter().zip(&tops).take(4).enumerate() {
            let carts = web.keyed::<Cart>("carts");
            let customers: Vec<_> =
                (0..40).map(|key| world.spawn(browse(carts.get(key.to_string())))).collect();

            sleep(ms(world.random(300..700))).await;
            if number % 2 == 0 {
                host.shutdown().await;
            } else {
                host.stop(top, ExitReason::Shutdown);
            }

            for customer in customers {
                let slowest = customer.await?;
                assert!(slowest < ms(500), "stop {number} held up a call for {slowest:?}");
            }
        }
        Ok(())
    });
}
