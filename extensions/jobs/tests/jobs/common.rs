//! A cluster with one queue, and a job that records its attempts.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{Fallible, ms, secs};
use starlings_jobs::prelude::*;
use starlings_jobs::{JobInfo, NewJob, QueueHandle};
use starlings_runtime::internal::services::NodeForServices;
use starlings_tables::internal::testing::TablesConfigForTests as _;
use starlings_testing::World;
use tokio::time::{Instant, sleep, timeout};

pub(crate) const QUEUE: &str = "work";
pub(crate) const VOTERS: [&str; 3] = ["a@test", "b@test", "c@test"];
/// For a test that needs no failover. One voter is much cheaper to simulate than three.
pub(crate) const FEW_VOTERS: &[&str] = if cfg!(starlings_long) { &VOTERS } else { &["a@test"] };
pub(crate) const DAY: Duration = secs(24 * 60 * 60);

/// Runs a test with one seed, or with those that `STARLINGS_SEEDS` selects.
#[track_caller]
pub(crate) fn simulate(test: impl AsyncFn(World) -> Fallible) {
    World::seeds(1).allow_nondeterminism().allow_actor_panics().run(test);
}

/// Like `starlings::until`, for long waits: it checks five times a second instead of a hundred times.
pub(crate) async fn eventually(within: Duration, holds: impl AsyncFn() -> bool) -> Fallible {
    let polling = async {
        while !holds().await {
            sleep(ms(200)).await;
        }
    };
    Ok(timeout(within, polling).await?)
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Task {
    Succeed,
    Sleep(Duration),
    /// Fails in this many attempts.
    Fail(u32),
    Panic,
}

/// One attempt.
#[derive(Debug, Clone)]
pub(crate) struct Run {
    pub(crate) label: u32,
    pub(crate) node: String,
    pub(crate) failures: u32,
    pub(crate) wall_clock: SystemTime,
    pub(crate) began: Instant,
    /// When the function returned or was stopped.
    pub(crate) ended: Option<Instant>,
}

pub(crate) fn most_at_once(runs: &[Run]) -> usize {
    let at = |time| runs.iter().filter(|it| it.began <= time && time < it.ended.unwrap()).count();
    runs.iter().map(|run| at(run.began)).max().unwrap()
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<Run>>>);

/// Records the end of an attempt when it is dropped.
pub(crate) struct Running {
    log: Log,
    index: usize,
}

impl Log {
    pub(crate) fn install(&self, node: &Node) {
        node.extension(|| self.clone());
    }

    pub(crate) fn begin(node: &Node, label: u32, failures: u32) -> Running {
        let log = Self::clone(&node.extension(Self::default));
        let index = log.0.lock().len();
        log.0.lock().push(Run {
            label,
            node: node.name().to_string(),
            failures,
            wall_clock: SystemTime::UNIX_EPOCH + node.platform().wall_clock(),
            began: Instant::now(),
            ended: None,
        });
        Running { log, index }
    }

    pub(crate) fn runs(&self) -> Vec<Run> {
        self.0.lock().clone()
    }

    pub(crate) fn labels(&self) -> Vec<u32> {
        self.0.lock().iter().map(|run| run.label).collect()
    }

    /// Waits until this many attempts have begun.
    pub(crate) async fn until(&self, count: usize) -> Vec<Run> {
        let deadline = Instant::now() + secs(120);
        while self.0.lock().len() < count {
            assert!(Instant::now() < deadline, "not {count} runs: {:?}", self.labels());
            sleep(Duration::from_millis(10)).await;
        }
        self.runs()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.log.0.lock()[self.index].ended = Some(Instant::now());
    }
}

#[remote(name = "test.work")]
pub(crate) async fn work(job: Job, label: u32, task: Task, node: &Node) -> Result<(), String> {
    let _running = Log::begin(node, label, job.failures());
    job.progress(0.5);
    match task {
        Task::Sleep(time) => sleep(time).await,
        Task::Fail(count) if job.attempt() <= count => return Err(format!("no {}", job.attempt())),
        Task::Panic => panic!("a panic that the test asked for"),
        Task::Succeed | Task::Fail(_) => {}
    }
    Ok(())
}

/// Starts the queue and this worker on a node.
pub(crate) async fn serve(node: &Node, worker: Worker) -> Fallible {
    let supervisor = Supervisor::one_for_one().child(Queue::new(QUEUE).into_child());
    supervisor.child(worker.into_child()).start(node).await?;
    Ok(())
}

/// The tables of the three voters. Other nodes get no replica.
pub(crate) fn tables() -> TablesConfig {
    tables_of(&VOTERS)
}

pub(crate) fn tables_of(voters: &[&str]) -> TablesConfig {
    TablesConfig::voters(voters).replicas_max(voters.len()).stored_in("tables")
}

/// Voters that run the queue, and no worker.
pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) log: Log,
    /// For the nodes that start from now on.
    pub(crate) drain_time: Duration,
    /// For the voters that start from now on.
    pub(crate) missed_heartbeats_max: u32,
    declaration: Queue,
    voters: &'static [&'static str],
}

impl Cluster {
    /// Starts three voters.
    pub(crate) async fn start(world: &World) -> Fallible<Self> {
        Self::with(world, Queue::new(QUEUE)).await
    }

    pub(crate) async fn with(world: &World, declaration: Queue) -> Fallible<Self> {
        Self::of(world, declaration, &VOTERS).await
    }

    /// Starts the [`FEW_VOTERS`].
    pub(crate) async fn small(world: &World) -> Fallible<Self> {
        Self::of(world, Queue::new(QUEUE), FEW_VOTERS).await
    }

    async fn of(world: &World, declaration: Queue, voters: &'static [&str]) -> Fallible<Self> {
        let cluster = Self {
            world: world.clone(),
            log: Log::default(),
            drain_time: Duration::ZERO,
            missed_heartbeats_max: 5,
            declaration,
            voters,
        };
        cluster.start_voters().await.map(|()| cluster)
    }

    pub(crate) async fn start_voters(&self) -> Fallible {
        self.start_voters_with(Vec::new()).await
    }

    /// Starts the voters with further children after the queue.
    pub(crate) async fn start_voters_with(&self, workers: Vec<Worker>) -> Fallible {
        let (log, drain_time, voters) = (self.log.clone(), self.drain_time, self.voters);
        let (queue, missed_max) = (self.declaration.clone(), self.missed_heartbeats_max);
        let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
            let builder = builder.heartbeat(secs(1), missed_max);
            let node = builder.drain_within(drain_time).tables(tables_of(voters)).start().await?;
            log.install(&node);
            let supervisor = Supervisor::one_for_one().child(queue.clone().into_child());
            let workers = workers.iter().cloned().map(Worker::into_child);
            workers
                .fold(supervisor, starlings::supervision::SupervisorSpec::child)
                .start(&node)
                .await?;
            Ok(node)
        };
        for node in self.world.start_all(voters, startup).await? {
            node.tables().all_voters_ready().await?;
        }
        Ok(())
    }

    /// Starts a node that runs `work`.
    pub(crate) async fn worker(&self, name: &str, slots: usize) -> Fallible<Node> {
        self.worker_of(name, Worker::of(QUEUE).job(work).slots(slots)).await
    }

    pub(crate) async fn worker_of(&self, name: &str, worker: Worker) -> Fallible<Node> {
        let (log, drain_time, voters) = (self.log.clone(), self.drain_time, self.voters);
        let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
            let node = builder.drain_within(drain_time).tables(tables_of(voters)).start().await?;
            log.install(&node);
            Supervisor::one_for_one().child(worker.clone().into_child()).start(&node).await?;
            Ok(node)
        };
        Ok(self.world.start([name], startup).await?.into_iter().next().unwrap())
    }

    pub(crate) fn voters(&self) -> Vec<Node> {
        let mut nodes = self.world.nodes();
        nodes.retain(|node| VOTERS.contains(&node.name().as_str()));
        nodes
    }

    pub(crate) fn queue(&self) -> QueueHandle {
        self.voters()[0].queue(QUEUE)
    }

    pub(crate) fn add(&self, label: u32, task: Task) -> NewJob {
        self.queue().add(work, (label, task))
    }

    pub(crate) async fn status(&self, id: JobId) -> JobInfo {
        self.queue().status(id).await.unwrap().unwrap()
    }

    /// A cell of the queue's row in the report `queues`.
    pub(crate) async fn cell(&self, column: &str) -> Option<Cell> {
        let node = &self.voters()[0];
        node.report(node.name(), Query::new("queues")).await.ok()?.cell(0, column).cloned()
    }

    pub(crate) async fn dispatcher(&self) -> Node {
        let find = async || {
            let name = self.cell("dispatcher").await?;
            self.voters().into_iter().find(|node| name == node.name().as_str().into())
        };
        until(secs(60), async || find().await.is_some()).await.unwrap();
        find().await.unwrap()
    }

    /// Waits until no job is waiting or running.
    pub(crate) async fn until_empty(&self) {
        // A replica may lag behind the node that has added a job.
        sleep(secs(1)).await;
        let is_empty = async || {
            let node = &self.voters()[0];
            let report = node.report(node.name(), Query::new("queues")).await.unwrap();
            ["waiting", "running"].iter().all(|it| report.cell(0, it) == Some(&Cell::Count(0)))
        };
        eventually(secs(300), is_empty).await.unwrap();
    }
}

pub(crate) fn isolate(world: &World, node: &Node) {
    let nodes = world.nodes();
    let others: Vec<_> = nodes.iter().filter(|it| it.name() != node.name()).collect();
    world.partition(&[node], &others);
}
