//! All functions of the observer and of a program's commands and reports, and the paths that probes and scrapers know.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use starlings::commands::{Commands, ServeCommandsError};
use starlings::inspection::{Query, Reports, Rows};
use starlings::prelude::*;
use starlings_observer::{Observer, ObserverError, Observing};

struct Prices;

#[actor(name = "compat.prices")]
impl Prices {
    fn init() -> Self {
        Self
    }

    #[call]
    fn get(&self) -> u32 {
        1
    }
}

fn get(address: SocketAddr, path: &str) -> std::io::Result<String> {
    let (mut stream, mut answer) = (TcpStream::connect(address)?, String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: proxy.example\r\n\r\n").as_bytes())?;
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("compat@localhost").start().await?;
    node.spawn::<Prices>(()).await?;

    let reports = Reports::of(&node);
    assert!(
        reports.add_blocking("orders", &["order"], |_: &Node, rows: &mut Rows| rows
            .push(["A-1".into()]))
    );
    assert!(reports.add("later", &["count"], async |_: Node, mut rows: Rows| {
        rows.note_cost(Duration::from_millis(1));
        rows.push([1_u64.into()]);
        rows
    }));
    assert!(node.report(node.name(), "later").await?.cost >= Duration::from_millis(1));
    for (name, column) in [
        ("node", "lag"),
        ("actors", "busy"),
        ("types", "rate"),
        ("outline", "count"),
        ("events", "why"),
        ("totals", "count"),
        ("sessions", "queued"),
        ("lanes", "sent"),
        ("names", "scope"),
        ("groups", "members"),
        ("caches", "bytes"),
        ("orders", "order"),
    ] {
        node.report(node.name(), Query::new(name).sort_by(column)).await?;
    }

    let count = async |_: Node, words: Vec<String>| Ok::<_, String>(words.len());
    let commands = Commands::new().actor::<Prices>().add("count words", "WORD..", "counts", count);
    commands.allow(|_: &NodeId, what: &str| what != "count words").serve(&node).await?;
    assert!(matches!(Commands::default().serve(&node).await, Err(ServeCommandsError::Served)));

    let short = Observer::new("127.0.0.1:0").outside().token("short").start(&node).await;
    assert!(matches!(short, Err(ObserverError::BadToken)));
    let observer = Observer::new("127.0.0.1:0")
        .token("sixteen-or-more-characters")
        .allow_host("proxy.example");
    let observer =
        observer.startup("a", || true).ready("b", || true).live_within(Duration::from_secs(60));
    let observing: Observing = observer.start(&node).await?;
    assert!(observing.url().ends_with("/#token=sixteen-or-more-characters"));
    for path in ["/", "/metrics", "/health/startup", "/health/live", "/health/ready"] {
        let is_ok =
            async || get(observing.address(), path).is_ok_and(|answer| answer.contains(" 200 OK"));
        starlings::until(Duration::from_secs(30), is_ok).await?;
    }
    assert!(observing.metrics().await.contains("starlings_actors{"));
    observing.withdraw(Duration::ZERO).await;
    assert!(get(observing.address(), "/health/ready")?.contains(" 503 "));
    observing.stop();
    node.shutdown().await;
    Ok(())
}
