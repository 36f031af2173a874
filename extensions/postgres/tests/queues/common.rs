//! A queue whose attempts the test controls.

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::prelude::*;
use starlings_postgres::Sql;
use starlings_runtime::internal::services::NodeForServices;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;
use tokio_postgres::GenericClient;

use crate::servers::PostgresServer;

pub(crate) type Fallible<T = ()> = Result<T, Box<dyn std::error::Error>>;

pub(crate) const QUEUE: &str = "work";

/// Passes the attempt to the test, and returns when the test has dropped it.
#[remote(name = "test.shown")]
pub(crate) async fn shown(job: Job, node: &Node) {
    let (running, mut ended) = channel(1);
    let attempts = node.find_extension::<Sender<Attempt>>().unwrap();
    attempts.try_send(Attempt { job, _running: running }).unwrap();
    ended.recv().await;
}

pub(crate) struct Attempt {
    pub(crate) job: Job,
    _running: Sender<()>,
}

pub(crate) struct Attempts(pub(crate) Receiver<Attempt>);

impl Attempts {
    pub(crate) async fn next(&mut self) -> Fallible<Attempt> {
        Ok(timeout(DEADLINE, self.0.recv()).await?.unwrap())
    }
}

pub(crate) async fn start(name: &str, server: &PostgresServer) -> Fallible<Node> {
    Ok(Node::builder(name).jobs_in(server.store()).start().await?)
}

/// Starts the queue, and a worker with one slot.
pub(crate) async fn serve(node: &Node) -> Fallible<Attempts> {
    serve_with(node, Worker::of(QUEUE)).await
}

/// Like `serve`, with the other settings of this worker.
pub(crate) async fn serve_with(node: &Node, worker: Worker) -> Fallible<Attempts> {
    let (sender, attempts) = channel::<Attempt>(64);
    node.extension(|| sender);
    let worker = worker.job(shown).slots(1).into_child();
    Supervisor::one_for_one()
        .child(Queue::new(QUEUE).into_child())
        .child(worker)
        .start(node)
        .await?;
    Ok(Attempts(attempts))
}

/// The error is the SQLSTATE.
pub(crate) async fn execute(client: &(impl GenericClient + Sync), sql: &Sql) -> Result<(), String> {
    let outcome = client.execute(sql.text, &[&sql.argument]).await;
    outcome.map(drop).map_err(|error| error.code().unwrap().code().to_owned())
}

pub(crate) async fn until_gone(node: &Node, id: JobId) -> Fallible {
    Ok(until(DEADLINE, async || node.queue(QUEUE).status(id).await.unwrap().is_none()).await?)
}
