//! A read-through cache with a size limit in front of a database. Concurrent callers share one load of a missing value,
//! and the value is replicated to all nodes. To keep the state of actors in a database, see the manual's page "Stores".

use std::net::{SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use redis::AsyncCommands as _;
use redis::aio::MultiplexedConnection;
use starlings::prelude::*;
use starlings::until;

/// The time limit for each wait in this example.
const SOON: Duration = Duration::from_secs(10);

/// The number of loads from the database.
static LOADS: AtomicU32 = AtomicU32::new(0);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The system chooses a free port, and Redis then listens on it.
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let _server = Redis::start(address).map_err(|error| {
        format!("skipped: this example needs the program redis-server: {error}")
    })?;
    let client = redis::Client::open(format!("redis://{address}"))?;
    until(SOON, async || client.get_multiplexed_async_connection().await.is_ok()).await?;
    let mut redis = client.get_multiplexed_async_connection().await?;
    let () = redis.set("tea", 7).await?;

    let (a, b) = (start("a@localhost").await?, start("b@localhost").await?);
    a.connect_to(b.name()).at(b.address().ok_or("b is not listening")?).await?;
    let here = a.open_cache("prices").max_entries(10_000).await?;
    let there = b.open_cache("prices").max_entries(10_000).await?;

    let callers = (0..1000).map(|_| {
        let (prices, redis) = (here.clone(), redis.clone());
        tokio::spawn(async move { prices.get_or_load("tea", load(&redis, "tea")).await })
    });
    for caller in callers.collect::<Vec<_>>() {
        assert_eq!(caller.await??, 7);
    }
    println!("1000 callers, {} load", LOADS.load(Ordering::Relaxed));
    assert_eq!(LOADS.load(Ordering::Relaxed), 1);

    until(SOON, async || there.contains("tea")).await?;
    println!("{} got the value by replication: {:?}", b.name(), there.get::<u32>("tea")?);

    // Write to the database first, because that write may fail. Then invalidate the cached value.
    let () = redis.set("tea", 8).await?;
    here.remove("tea");
    until(SOON, async || !there.contains("tea")).await?;
    let price = there.get_or_load("tea", load(&redis, "tea")).await?;
    println!("{} loads the new price: {price}", b.name());
    assert_eq!((price, LOADS.load(Ordering::Relaxed)), (8, 2));
    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}

async fn load(redis: &MultiplexedConnection, key: &str) -> redis::RedisResult<u32> {
    LOADS.fetch_add(1, Ordering::Relaxed);
    redis.clone().get(key).await
}

async fn start(name: &str) -> Result<Node, starlings::StartNodeError> {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    builder.start().await
}

/// A Redis server for this example, which is killed when this value is dropped.
struct Redis(Child);

impl Redis {
    fn start(address: SocketAddr) -> std::io::Result<Self> {
        let mut command = Command::new("redis-server");
        command.args(["--save", "", "--bind", "127.0.0.1", "--port", &address.port().to_string()]);
        command.stdout(Stdio::null()).spawn().map(Self)
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
