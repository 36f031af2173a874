//! A key of 0.1.4 that allows one running and one waiting job.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_jobs::prelude::*;

#[remote(name = "compat.index")]
async fn index(_job: Job, _product: u64) {}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("jobs@compat").start().await?;
    let worker = Worker::of("work").job(index).into_child();
    let children = Supervisor::one_for_one().child(Queue::new("work").into_child()).child(worker);
    children.start(&node).await?;
    let queue = node.queue("work");
    queue.add(index, 7).coalesce("product/7").await?;
    let id = queue.add(index, 7).coalesce("product/7").await?;
    until(Duration::from_secs(60), async || queue.status(id).await.unwrap().is_none()).await?;
    Ok(())
}
