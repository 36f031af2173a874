//! A job queue in one terminal, and a worker in another. The worker is not a member of the cluster: it dials a gateway.
//!
//! ```sh
//! cargo run -p starlings-jobs --features starlings/websocket --example remote_worker -- queue 127.0.0.1:4300
//! cargo run -p starlings-jobs --features starlings/websocket --example remote_worker -- worker 127.0.0.1:4300
//! ```
//!
//! The queue exits when its ten jobs are done. If you stop the worker halfway and start it again, it continues.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::pipe::WebSocketPipe;
use starlings::prelude::*;
use starlings_jobs::prelude::*;
use tokio::time::sleep;

type Failure = Box<dyn std::error::Error>;

const GATEWAY: &str = "gate@localhost";

/// Fails once for each fifth video, to show a retry.
#[remote(name = "video.encode")]
async fn encode(job: Job, video: u32) -> Result<(), String> {
    println!("encoding video {video}, attempt {}", job.attempt());
    sleep(Duration::from_millis(500)).await;
    if video.is_multiple_of(5) && job.attempt() == 1 { Err("out of memory".into()) } else { Ok(()) }
}

/// A node outside the cluster. Across a real network, use `WebSocketPipe::secure` and a secret cookie.
fn outside(name: &str) -> NodeBuilder {
    Node::builder(name).pipe(WebSocketPipe::new()).cookie("an example cookie for workers").hidden()
}

async fn run_queue(url: String) -> Result<(), Failure> {
    let tables = TablesConfig::alone().in_memory();
    let node = Node::builder("shop@localhost").tables(tables).start().await?;
    let outer = outside(GATEWAY).listen(url).start().await?;
    println!("{} waits for workers", outer.address().unwrap_or_default());
    let gateway = Gateway::on(outer.clone()).queues(["video"]).into_child();
    let queue = Queue::new("video").into_child();
    Supervisor::one_for_one().child(queue).child(gateway).start(&node).await?;

    let videos = node.queue("video");
    let mut ids = Vec::new();
    for video in 1..=10 {
        ids.push(videos.add(encode, video).await?);
    }
    for id in ids {
        while videos.status(id).await?.is_some() {
            sleep(Duration::from_millis(100)).await;
        }
        println!("job {id} is done");
    }
    node.shutdown().await;
    outer.shutdown().await;
    Ok(())
}

async fn run_worker(url: String) -> Result<(), Failure> {
    let node = outside("encoder@localhost").keep_connected(GATEWAY, url).start().await?;
    let worker = Worker::of("video").job(encode).slots(2).through(GATEWAY).into_child();
    Supervisor::one_for_one().child(worker).start(&node).await?;
    tokio::signal::ctrl_c().await?;
    node.shutdown().await;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [role, address] if role == "queue" => run_queue(format!("ws://{address}")).await,
        [role, address] if role == "worker" => run_worker(format!("ws://{address}")).await,
        _ => Err("usage: remote_worker queue|worker HOST:PORT".into()),
    }
}
