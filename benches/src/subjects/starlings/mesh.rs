//! Many nodes in one process that find each other.

use std::time::{Duration, Instant};

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;

use crate::child;
use crate::subjects::cpu_micros;

/// How often the nodes are polled for whether they see all others.
const LOOK: Duration = Duration::from_millis(2);

/// How long the nodes get to become idle, and how long they are then measured.
const IDLE: Duration = Duration::from_secs(10);

/// Starts nodes that know only the first node's address, and waits for a full mesh. They use the in-memory transport,
/// because many systems do not let a process have 30,000 sockets.
async fn connected(count: u64) -> child::Result<Vec<Node>> {
    let network = MemoryNetwork::default();
    let start = |number| {
        let name = format!("n{number}@localhost");
        let builder = Node::builder(&name)
            .pipe(network.pipe(&format!("n{number}")))
            .cookie("benches");
        let builder = builder.listen(format!("memory:n{number}"));
        tokio::spawn(builder.discover("hosts:memory:n0").start())
    };
    let mut nodes = Vec::new();
    for starting in (0..count).map(start).collect::<Vec<_>>() {
        nodes.push(starting.await??);
    }
    let others = nodes.len() - 1;
    for node in &nodes {
        while node.nodes().len() < others {
            tokio::time::sleep(LOOK).await;
        }
    }
    Ok(nodes)
}

pub async fn start(count: u64) -> child::Result<f64> {
    let start = Instant::now();
    let _nodes = connected(count).await?;
    Ok(start.elapsed().as_secs_f64())
}

pub async fn idle(count: u64) -> child::Result<f64> {
    let _nodes = connected(count).await?;
    tokio::time::sleep(IDLE).await;
    let (before, start) = (cpu_micros()?, Instant::now());
    tokio::time::sleep(IDLE).await;
    Ok((cpu_micros()? - before) / 1e6 / start.elapsed().as_secs_f64())
}
