//! A bounded cache in front of a database: a missing value is loaded once, whoever asks for it, and all nodes have it.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// How long anything here may take.
const SOON: Duration = Duration::from_secs(10);

/// How often the database was asked.
static LOADS: AtomicU32 = AtomicU32::new(0);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = std::env::temp_dir().join(format!("starlings-example-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let socket = folder.join("redis.sock");
    let Ok(server) = Redis::start(&socket) else {
        println!("this example needs redis-server, of the package with this name");
        return Ok(());
    };
    until(SOON, async || ask(&socket, "SET tea 7").await.is_ok()).await?;

    let (a, b) = (start("a@localhost").await?, start("b@localhost").await?);
    a.connect(b.name(), b.address().as_deref()).await?;
    let here = a.open_cache("prices").max_entries(10_000).await?;
    let there = b.open_cache("prices").max_entries(10_000).await?;

    let callers = (0..1000).map(|_| {
        let (prices, socket) = (here.clone(), socket.clone());
        tokio::spawn(async move { prices.get_or_load("tea", load(&socket, "tea")).await })
    });
    for caller in callers.collect::<Vec<_>>() {
        assert_eq!(caller.await??, 7);
    }
    println!("1000 callers, {} load", LOADS.load(Ordering::Relaxed));
    assert_eq!(LOADS.load(Ordering::Relaxed), 1);

    until(SOON, async || there.contains("tea")).await?;
    println!("{} has it from the other node: {:?}", b.name(), there.get::<u32>("tea")?);

    // First the database, which may refuse, then the cache.
    assert!(ask(&socket, "SET tea").await.is_err());
    ask(&socket, "SET tea 8").await?;
    here.remove("tea");
    until(SOON, async || !there.contains("tea")).await?;
    let price = there.get_or_load("tea", load(&socket, "tea")).await?;
    println!("{} loads the new price: {price}", b.name());
    assert_eq!((price, LOADS.load(Ordering::Relaxed)), (8, 2));
    a.shutdown().await;
    b.shutdown().await;
    drop(server);
    Ok(std::fs::remove_dir_all(folder)?)
}

async fn load(socket: &Path, key: &str) -> std::io::Result<u32> {
    LOADS.fetch_add(1, Ordering::Relaxed);
    ask(socket, &format!("GET {key}")).await?.parse().map_err(std::io::Error::other)
}

/// Has Redis carry out one command. A program would use the crate `redis`.
async fn ask(socket: &Path, command: &str) -> std::io::Result<String> {
    let (mut redis, mut reply) = (UnixStream::connect(socket).await?, String::new());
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
    fn start(socket: &Path) -> std::io::Result<Self> {
        let mut command = Command::new("redis-server");
        command.args(["--port", "0", "--save", "", "--unixsocket"]).arg(socket);
        command.stdout(Stdio::null()).spawn().map(Self)
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
