//! A backlog, whose jobs the dispatcher reads for several steps at once.

use starlings::prelude::*;
use starlings_fixtures::DEADLINE;
use starlings_jobs::Priority;
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::timeout;

use crate::common::{Fallible, QUEUE, start};
use crate::servers::PostgresServer;

const JOBS_PER_PRIORITY: usize = 300;

#[remote(name = "test.frequent")]
fn frequent(_job: Job, number: usize, node: &Node) {
    node.find_extension::<Sender<usize>>().unwrap().try_send(number).unwrap();
}

#[remote(name = "test.rare")]
fn rare(_job: Job, number: usize, node: &Node) {
    node.find_extension::<Sender<usize>>().unwrap().try_send(number).unwrap();
}

// promise: job.order
#[tokio::test(flavor = "multi_thread")]
async fn a_prefetching_worker_gets_each_job_of_a_backlog_once_and_in_order() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = start("a@test", &server).await?;
    let (sender, mut started) = channel::<usize>(3 * JOBS_PER_PRIORITY);
    node.extension(|| sender);
    let queue = node.queue(QUEUE);
    let mut numbers = 0..;
    for priority in [Priority::High, Priority::Normal, Priority::Low] {
        for number in numbers.by_ref().take(JOBS_PER_PRIORITY) {
            let job = if number % 100 < 70 {
                queue.add(frequent, number)
            } else {
                queue.add(rare, number)
            };
            job.priority(priority).await?;
        }
    }

    Supervisor::one_for_one()
        .child(Queue::new(QUEUE).into_child())
        .child(Worker::of(QUEUE).job(frequent).job(rare).slots(1).prefetch(4).into_child())
        .start(&node)
        .await?;
    let mut order = Vec::new();
    while order.len() < 3 * JOBS_PER_PRIORITY {
        order.extend(timeout(DEADLINE, started.recv()).await?);
    }
    // A prefetched job that waits too long is given back, so jobs that are close together can swap.
    let is_near = |(position, number): (usize, &usize)| position.abs_diff(*number) <= 10;
    assert!(order.iter().enumerate().all(is_near), "{order:?}");
    order.sort_unstable();
    assert!(order.into_iter().eq(0..3 * JOBS_PER_PRIORITY));
    Ok(())
}
