//! Jobs in a queue in memory.

use starlings::prelude::*;
use starlings_jobs::prelude::*;
use tokio::sync::Notify;

use crate::{Outcome, count};

static HAS_RUN: Notify = Notify::const_new();

#[remote(name = "counts.signal")]
async fn signal(_job: Job) {
    HAS_RUN.notify_one();
}

/// An empty job is added to an idle queue, and runs.
pub(crate) async fn job() -> Outcome {
    let tables = TablesConfig::alone().in_memory();
    let node = Node::builder("counts@localhost")
        .tables(tables)
        .start()
        .await?;
    let worker = Worker::of("jobs").job(signal).slots(8).into_child();
    Supervisor::one_for_one()
        .child(Queue::new("jobs").into_child())
        .child(worker)
        .start(&node)
        .await?;

    let queue = &node.queue("jobs");
    count(200, |repeats| async move {
        for _ in 0..repeats {
            queue.add(signal, ()).await?;
            HAS_RUN.notified().await;
        }
        Ok(())
    })
    .await
}
