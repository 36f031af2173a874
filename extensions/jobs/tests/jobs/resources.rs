//! Jobs with `#[local]` parameters.

use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::prelude::*;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::common::QUEUE;

#[derive(Clone)]
struct Outbox(mpsc::Sender<u32>);

#[remote(name = "test.deliver")]
async fn deliver(_job: Job, number: u32, #[local] outbox: Outbox) -> Result<(), String> {
    outbox.0.send(number).await.map_err(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn a_job_gets_its_local_parameter_from_the_node_of_the_worker() -> Fallible {
    let (outbox, mut delivered) = mpsc::channel(1);
    let node = Node::builder("shop@localhost")
        .provide(Outbox(outbox))
        .tables(TablesConfig::alone().in_memory())
        .start()
        .await?;
    node.queue(QUEUE).add(deliver, 7).await?;
    let supervisor = Supervisor::one_for_one().child(Queue::new(QUEUE).into_child());
    supervisor.child(Worker::of(QUEUE).job(deliver).into_child()).start(&node).await?;
    assert_eq!(timeout(secs(5), delivered.recv()).await?, Some(7));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lacks_the_resource_adds_the_job_but_starts_no_worker_for_it() -> Fallible {
    let node =
        Node::builder("shop@localhost").tables(TablesConfig::alone().in_memory()).start().await?;
    node.queue(QUEUE).add(deliver, 7).await?;
    let worker = Worker::of(QUEUE).job(deliver).into_child();
    let text = Supervisor::one_for_one().child(worker).start(&node).await.unwrap_err().to_string();
    assert!(text.contains("does not provide a `jobs::resources::Outbox`"), "{text}");
    Ok(())
}
