//! A worker of 0.1.3 that prefetches jobs.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_jobs::prelude::*;

#[remote(name = "compat.nothing")]
async fn nothing(_job: Job) {}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("jobs@compat").start().await?;
    let worker = Worker::of("work").job(nothing).slots(1).prefetch(4).into_child();
    let children = Supervisor::one_for_one().child(Queue::new("work").into_child()).child(worker);
    children.start(&node).await?;
    let queue = node.queue("work");
    for _ in 0..8 {
        let id = queue.add(nothing, ()).await?;
        until(Duration::from_secs(60), async || queue.status(id).await.unwrap().is_none()).await?;
    }
    Ok(())
}
