//! Failed attempts, and work that no node can do, in the log and as problems.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, log_to, secs};
use starlings_jobs::prelude::*;
use tokio::time::sleep;

use crate::common::Task::{Fail, Succeed};
use crate::common::{Cluster, QUEUE, serve, simulate, work};

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn each_failure_is_a_problem_but_few_are_logged() -> Fallible {
    let lines = Lines::default();
    let writer = lines.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
    let _logging = log_to(subscriber);
    let node =
        Node::builder("shop@localhost").tables(TablesConfig::alone().in_memory()).start().await?;
    serve(&node, Worker::of(QUEUE).job(work)).await?;
    for label in 0..400 {
        node.queue(QUEUE).add(work, (label, Fail(9))).max_failures(1).await?;
        sleep(secs(1)).await;
    }
    let problem = node.problems().into_iter().find(|it| it.kind == "JobFailed").unwrap();
    assert_eq!((&*problem.about, problem.count, &*problem.why), ("work/test.work", 400, "no 1"));
    let log = String::from_utf8(lines.0.lock().clone())?;
    let failures: Vec<_> = log.lines().filter(|line| line.contains("error=no 1")).collect();
    assert!(failures.len() == 2 && failures[0].contains("attempt=1}"), "{log}");
    assert!(failures[1].contains("omitted="), "{log}");
    assert_eq!(log.matches("a job is dead").count(), 2);
    Ok(())
}

#[remote(name = "test.first")]
async fn first(_job: Job) {}

#[remote(name = "test.second")]
async fn second(_job: Job) {}

#[remote(name = "test.not_due")]
async fn not_due(_job: Job) {}

#[test]
#[ignore = "very slow"]
fn a_queue_that_no_node_runs_and_functions_that_no_worker_has_are_named() {
    simulate(async |world| {
        let cluster = Cluster::with(&world, Queue::new(QUEUE).rate(1, secs(3600))).await?;
        cluster.worker("w", 1).await?;
        let node = cluster.dispatcher().await;
        node.queue("wrok").add(work, (0, Succeed)).await?;
        node.queue("paused").pause().await?;
        node.queue("paused").add(first, ()).await?;
        // The second of these waits for the rate limit, but has a worker.
        cluster.add(1, Succeed).await?;
        cluster.add(2, Succeed).await?;
        cluster.queue().add(first, ()).await?;
        cluster.queue().add(second, ()).await?;
        cluster.queue().add(not_due, ()).after(secs(3600)).await?;
        sleep(secs(190)).await;
        let problems = node.problems().into_iter();
        let mut named: Vec<_> =
            problems.filter(|it| it.kind == "JobsUnserved").map(|it| it.about).collect();
        named.sort();
        assert_eq!(named, ["work/test.first", "work/test.second", "wrok"]);
        Ok(())
    });
}
