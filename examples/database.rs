//! A bounded cache in front of a database: a missing value is loaded once, whoever asks for it, and all nodes have it.

use std::net::{SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// How long anything here may take.
const SOON: Duration = Duration::from_secs(10);

/// How often the database was asked.
static LOADS: AtomicU32 = AtomicU32::new(0);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The system chooses a free port, and Redis then listens on it.
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let _server = Redis::start(address).map_err(|error| {
        format!("skipped: this example needs the program redis-server: {error}")
    })?;
    until(SOON, async || ask(address, "SET tea 7").await.is_ok()).await?;

    let (a, b) = (start("a@localhost").await?, start("b@localhost").await?);
    a.connect(b.name(), b.address().as_deref()).await?;
    let here = a.open_cache("prices").max_entries(10_000).await?;
    let there = b.open_cache("prices").max_entries(10_000).await?;

    let callers = (0..1000).map(|_| {
        let prices = here.clone();
        tokio::spawn(async move { prices.get_or_load("tea", load(address, "tea")).await })
    });
    for caller in callers.collect::<Vec<_>>() {
        assert_eq!(caller.await??, 7);
    }
    println!("1000 callers, {} load", LOADS.load(Ordering::Relaxed));
    assert_eq!(LOADS.load(Ordering::Relaxed), 1);

    until(SOON, async || there.contains("tea")).await?;
    println!("{} has it from the other node: {:?}", b.name(), there.get::<u32>("tea")?);

    // First the database, which may refuse, then the cache.
    assert!(ask(address, "SET tea").await.is_err());
    ask(address, "SET tea 8").await?;
    here.remove("tea");
    until(SOON, async || !there.contains("tea")).await?;
    let price = there.get_or_load("tea", load(address, "tea")).await?;
    println!("{} loads the new price: {price}", b.name());
    assert_eq!((price, LOADS.load(Ordering::Relaxed)), (8, 2));
    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}

async fn load(address: SocketAddr, key: &str) -> std::io::Result<u32> {
    LOADS.fetch_add(1, Ordering::Relaxed);
    ask(address, &format!("GET {key}")).await?.parse().map_err(std::io::Error::other)
}

/// Has Redis carry out one command. A program would use the crate `redis`.
async fn ask(address: SocketAddr, command: &str) -> std::io::Result<String> {
    let (mut redis, mut reply) = (TcpStream::connect(address).await?, String::new());
    redis.write_all(format!("{command}\r\nQUIT\r\n").as_bytes()).await?;
    redis.read_to_string(&mut reply).await?;
    let mut lines = reply.lines();
    match lines.next().unwrap_or_default().split_at_checked(1) {
        Some(("+", status)) => Ok(status.to_owned()),
        Some(("$", len)) if len != "-1" => Ok(lines.next().unwrap_or_default().to_owned()),
        _ => Err(std::io::Error::other(format!("{command}: {reply:?}"))),
    }
}

async fn start(name: &str) -> Result<Node, starlings::StartNodeError> {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    builder.named_values().start().await
}

/// A Redis of its own, which ends with this value.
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
