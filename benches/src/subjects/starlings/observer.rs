//! The overhead of the observer.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use serde_json::Value;
use starlings::inspection::Cell;
use starlings::prelude::*;
use starlings_observer::Observer;

use super::{CounterMethods as _, counter, node};
use crate::child::{self, check};

const TOKEN: &str = "the-token-of-the-benchmarks";

/// The queries of the two most expensive tabs: the cluster and the actors. Reading `timings` restores the sampled share of
/// each method, as a scrape of the metrics does.
const QUERIES: [&str; 9] = [
    "problems&limit=500",
    "waits&sort=waited&limit=200",
    "timings&sort=count&limit=300",
    "node",
    "types&sort=oldest&limit=200",
    "sessions&limit=500",
    "events&limit=120",
    "voters",
    "actors&sort=oldest&limit=50",
];

/// How often an open page polls.
const POLL: Duration = Duration::from_secs(2);

/// How long the CPU time is measured.
const COUNTED: Duration = Duration::from_secs(20);

/// With `STARLINGS_OBSERVED` set, the node of any workload has an observer whose page is open.
pub async fn if_wanted(node: Node) -> child::Result<Node> {
    if std::env::var_os("STARLINGS_OBSERVED").is_some() {
        open_page(start(&node).await?);
    }
    Ok(node)
}

/// Returns the seconds until the page can list the actors with the oldest messages, among `count` actors.
pub async fn list(count: u64) -> child::Result<f64> {
    let address = start(&crowded(count).await?).await?;
    let began = Instant::now();
    let total = loop {
        let answer = ask(address, "actors&sort=oldest&limit=50&filter=Counter")?;
        if let Some(total) = answer["answers"][0][1]["total"].as_u64() {
            break total;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let seconds = began.elapsed().as_secs_f64();
    check("the actors", total, count)?;
    Ok(seconds)
}

/// Returns the cores that a node with `count` idle actors uses, with or without an open page. This includes the client's
/// polling.
pub async fn cores(count: u64, is_open: bool) -> child::Result<f64> {
    let node = crowded(count).await?;
    let address = start(&node).await?;
    if is_open {
        open_page(address);
        // Warm up: each report is generated twice before its cost is measured.
        tokio::time::sleep(2 * POLL).await;
    }
    let taken = async || match node.report(node.name(), "node").await?.cell(0, "cpu") {
        Some(Cell::Time(time)) => child::Result::Ok(*time),
        _ => Err("no processor time".into()),
    };
    let before = taken().await?;
    tokio::time::sleep(COUNTED).await;
    Ok((taken().await? - before).as_secs_f64() / COUNTED.as_secs_f64())
}

async fn crowded(count: u64) -> child::Result<Node> {
    let node = node().await?;
    for _ in 0..count {
        counter(&node, 1).await?.get().await?;
    }
    Ok(node)
}

async fn start(node: &Node) -> child::Result<SocketAddr> {
    let observer = Observer::new("127.0.0.1:0").token(TOKEN);
    Ok(observer.start(node).await?.address())
}

fn open_page(address: SocketAddr) {
    std::thread::spawn(move || {
        while QUERIES.iter().all(|query| ask(address, query).is_ok()) {
            std::thread::park_timeout(POLL);
        }
    });
}

fn ask(address: SocketAddr, query: &str) -> child::Result<Value> {
    let (mut stream, mut answer) = (TcpStream::connect(address)?, String::new());
    let head = format!("GET /api/report?name={query} HTTP/1.0\r\nAuthorization: Bearer {TOKEN}");
    stream.write_all(format!("{head}\r\n\r\n").as_bytes())?;
    stream.read_to_string(&mut answer)?;
    let (_, body) = answer.split_once("\r\n\r\n").ok_or("no answer")?;
    Ok(serde_json::from_str(body)?)
}
