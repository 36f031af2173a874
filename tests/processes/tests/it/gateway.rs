//! Workers outside the cluster, which reach a gateway for jobs over real WebSocket connections.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use starlings::inspection::{Cell, Query};
use starlings::pipe::WebSocketPipe;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{DEADLINE, Fallible, secs, supervise};
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;

const QUEUE: &str = "work";

/// Counts the attempts that have begun on a node.
#[derive(Default)]
struct Attempts(AtomicU32);

fn attempts(node: &Node) -> u32 {
    node.extension(Attempts::default).0.load(Ordering::SeqCst)
}

#[remote(name = "gateway.work")]
async fn work(_job: Job, time: Duration, node: &Node) {
    node.extension(Attempts::default).0.fetch_add(1, Ordering::SeqCst);
    tokio::time::sleep(time).await;
}

struct Site {
    inner: Node,
    outer: Node,
    remote: Node,
}

fn outside(name: &str) -> NodeBuilder {
    Node::builder(name).cookie("the cookie of the workers").pipe(WebSocketPipe::new()).hidden()
}

/// Starts a node with the queue and a gateway, and a remote node with this many workers.
async fn start(workers: u32) -> Fallible<Site> {
    let inner = Node::builder("shop@h1").tables(TablesConfig::alone().in_memory()).start().await?;
    let outer = outside("gate@h1").listen("ws://127.0.0.1:0/jobs").start().await?;
    supervise(&inner, Queue::new(QUEUE).into_child()).await;
    supervise(&inner, Gateway::on(outer.clone()).queues([QUEUE]).into_child()).await;

    let remote = outside("far@h2").keep_connected("gate@h1", outer.address().unwrap());
    let remote = remote.start().await?;
    let mut tree = Supervisor::one_for_one();
    for number in 0..workers {
        let worker = Worker::of(QUEUE).job(work).through("gate@h1");
        tree = tree.child(worker.into_child().id(format!("w{number}")));
    }
    tree.start(&remote).await?;
    Ok(Site { inner, outer, remote })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_continues_while_its_websocket_is_closed_and_reopened() -> Fallible {
    let Site { inner, outer, remote } = start(1).await?;
    let id = inner.queue(QUEUE).add(work, secs(1)).await?;
    until(DEADLINE, async || attempts(&remote) > 0).await?;
    assert!(outer.disconnect(remote.name()));
    until(DEADLINE, async || inner.queue(QUEUE).status(id).await.unwrap().is_none()).await?;
    assert_eq!(attempts(&remote), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_workers_attach_at_once() -> Fallible {
    let Site { inner, remote, .. } = start(1000).await?;
    let workers = async || {
        let report = inner.report(inner.name(), Query::new("dispatchers").filter(QUEUE)).await;
        report.unwrap().cell(0, "workers").cloned()
    };
    until(DEADLINE, async || workers().await == Some(Cell::Count(1000))).await?;
    for _ in 0..100 {
        inner.queue(QUEUE).add(work, Duration::ZERO).await?;
    }
    until(DEADLINE, async || attempts(&remote) >= 100).await?;
    assert_eq!(attempts(&remote), 100);
    Ok(())
}
