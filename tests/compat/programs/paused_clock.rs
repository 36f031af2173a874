//! `without_own_threads` as of 0.1.3: a cluster with tables that runs entirely on tokio's paused clock.

use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use tokio::time::sleep;

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let network = MemoryNetwork::default();
    let builder = |name: &str| {
        Node::builder(&format!("{name}@test"))
            .cookie("the cookie of this program")
            .pipe(network.pipe(name))
            .listen(format!("memory:{name}"))
            .tables(["a@test"])
            .without_own_threads()
    };
    let voter = builder("a").start().await?;
    let replica = builder("b").keep_connected("a@test", "memory:a").start().await?;

    replica.open_table::<u8, u8>("numbers").await?.put(&1, &2).await?;
    let lock = replica.lock(["job"]).await?;
    sleep(Duration::from_secs(60)).await;
    assert!(lock.is_held());
    assert_eq!(voter.open_table::<u8, u8>("numbers").await?.get(&1)?, Some(2));

    network.silence("a", "b");
    network.swallow("a");
    network.swallow("b");
    sleep(Duration::from_secs(60)).await;
    assert!(voter.nodes().is_empty() && !lock.is_held());

    tokio::join!(voter.shutdown(), replica.shutdown());
    Ok(())
}
