//! A drain finishes the jobs that requests add, and the messages that jobs send.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::{ms, secs, supervise};
use starlings_jobs::prelude::*;
use starlings_runtime::internal::builder::NodeForBuilder;
use tokio::time::sleep;

struct Archive(Arc<AtomicU32>);

#[actor]
impl Archive {
    fn init(count: Arc<AtomicU32>) -> Self {
        Self(count)
    }

    #[cast]
    async fn store(&self) {
        sleep(ms(20)).await;
        self.0.fetch_add(1, SeqCst);
    }
}

#[remote(name = "test.late_messages.export")]
async fn export(_job: Job, node: &Node) {
    sleep(secs(8)).await;
    for _ in 0..20 {
        node.get::<Archive>("archive").store().unwrap();
    }
}

async fn start(drain_time: Duration, count: &Arc<AtomicU32>) -> Node {
    let node = Node::builder("a@h")
        .drain_within(drain_time)
        .tables(TablesConfig::alone().in_memory())
        .start()
        .await
        .unwrap();
    supervise(&node, spec::<Archive>(Arc::clone(count)).name("archive")).await;
    supervise(&node, Queue::new("exports").into_child()).await;
    supervise(&node, Worker::of("exports").job(export).into_child()).await;
    node
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_the_casts_of_a_job_that_ends_after_calls_are_refused() {
    let count = Arc::default();
    let node = start(secs(10), &count).await;

    node.queue("exports").add(export, ()).await.unwrap();
    sleep(secs(1)).await;
    node.shutdown().await;
    assert_eq!(count.load(SeqCst), 20);
}

#[tokio::test(start_paused = true)]
async fn the_only_worker_starts_jobs_while_the_drain_waits_for_requests() {
    let count = Arc::default();
    let node = start(secs(30), &count).await;
    sleep(secs(1)).await;

    let _requests = node.drain_with_requests();
    sleep(secs(1)).await;
    node.queue("exports").add(export, ()).await.unwrap();
    sleep(secs(10)).await;
    assert_eq!(count.load(SeqCst), 20);
}
