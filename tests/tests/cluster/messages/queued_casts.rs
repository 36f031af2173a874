//! Casts for a singleton stay on their sender's node while its supervisor retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use starlings::prelude::*;
use starlings::supervision::Backoff;
use starlings_fixtures::world::plain;
use starlings_fixtures::{secs, seeds};

use super::pass;

#[derive(Default)]
struct Database {
    is_down: AtomicBool,
    /// How many orders have arrived in sequence.
    len: AtomicU32,
}

struct Orders(Arc<Database>);

#[actor(name = "test.queued_orders", spawnable = false)]
impl Orders {
    async fn init(database: Arc<Database>) -> Result<Self, &'static str> {
        pass(secs(1)).await;
        if database.is_down.load(Relaxed) {
            Err("the database is down")
        } else {
            Ok(Self(database))
        }
    }

    #[cast]
    fn add(&self, order: u32) {
        assert_eq!(self.0.len.fetch_add(1, Relaxed), order);
    }
}

async fn produce(orders: Ref<Orders>) -> Result<(), CastError> {
    for order in 0..500 {
        orders.waiting().add(order).await?;
    }
    Ok(())
}

#[test]
fn casts_for_a_singleton_wait_until_it_starts_or_is_removed() {
    for case in ["restart", "restart of the branch", "removal"] {
        for is_remote in [false, true] {
            seeds(1).run(async |world| {
                let [a, b] = world.start(["a", "b"], plain).await?;
                let database = Arc::<Database>::default();
                let backoff = Backoff::new(secs(40), secs(50));
                let child =
                    spec::<Orders>(Arc::clone(&database)).id("orders").cluster_name("orders");
                let branch = Supervisor::one_for_one().name("branch").child(child.backoff(backoff));
                let root =
                    Supervisor::one_for_one().child(branch.into_child("branch").backoff(backoff));
                root.start(&a).await?;
                pass(secs(1)).await;

                let branch = a.pid::<Supervisor>(&a.whereis("branch").ok_or("no branch")?);
                database.is_down.store(true, Relaxed);
                if case == "restart of the branch" {
                    a.kill(&branch);
                } else {
                    a.kill(&a.names().get::<Orders>("orders").pid().await?);
                }
                pass(secs(1)).await;

                let sender = if is_remote { b } else { a };
                let letters = sender.dead_letters();
                let producer = world.spawn(produce(sender.names().get("orders")));
                pass(secs(120)).await;
                assert!(!producer.is_finished() && letters.is_empty(), "{case} {is_remote}");

                if case == "removal" {
                    branch.terminate_child("orders".into()).await??;
                    branch.delete_child("orders".into()).await??;
                    pass(secs(1)).await;
                    assert_eq!(letters.len(), 256);
                    assert_eq!(producer.await?, Err(CastError::NoProc));
                } else {
                    database.is_down.store(false, Relaxed);
                    producer.await??;
                    pass(secs(1)).await;
                    assert_eq!(database.len.load(Relaxed), 500);
                }
                Ok(())
            });
        }
    }
}
