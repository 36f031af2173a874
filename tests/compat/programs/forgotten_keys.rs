//! A call runs again once its idempotency key has been deleted.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

#[actor(name = "compat.forgetful_counter", durable = Strict)]
impl Counter {
    #[call]
    fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").start().await?;
    let counters = Keyed::<Counter>::default().into_child("counters");
    Supervisor::one_for_one().child(counters).start(&node).await?;
    let counter = node.keyed::<Counter>("counters").get("k");
    assert_eq!(counter.add().idempotency_key("1").await?, 1);

    let deleted: usize = node.tables().forget_idempotency_keys("counters", 10).await?;
    assert_eq!(deleted, 1);
    assert_eq!(counter.add().idempotency_key("1").await?, 2);
    node.shutdown().await;
    Ok(())
}
