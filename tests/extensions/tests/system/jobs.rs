//! Jobs that write a row when they finish, and keyed actors that set reminders together with their state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::{Instant, sleep, sleep_until};

use crate::company::Company;
use crate::history::{Action, Answer, History, RequestId};
use crate::{Fallible, payments};

const QUEUE: &str = "chores";
const KIND: &str = "alarms";

/// The most jobs that run at once.
const LIMIT: usize = 8;

/// How long a disconnected worker keeps its jobs.
const LEASE: Duration = Duration::from_secs(15);

/// A defect spares a job that has failed this often, whose next delay could outlast the test.
const FAILURES_MAX: u32 = 4;

#[derive(Debug, Default)]
pub(crate) struct Records {
    attempts: Vec<Attempt>,
    /// The nodes whose workers are out of order, each until a time.
    pub(crate) defects: BTreeMap<NodeId, (Defect, Instant)>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Defect {
    /// Attempts fail at once.
    Broken,
    /// Attempts make no progress, and keep their slots.
    Blocked,
}

#[derive(Debug)]
struct Attempt {
    request: RequestId,
    number: u32,
    began: Instant,
    is_running: bool,
}

/// Marks an attempt as ended when it is dropped. A crash does not drop it.
struct Running(History, usize);

impl Running {
    fn begin(history: &History, request: RequestId, number: u32) -> Self {
        let mut records = history.records();
        let has_losses = records.has_losses;
        let attempts = &mut records.jobs.attempts;
        for other in attempts.iter().filter(|it| it.request == request) {
            assert!(other.number != number, "attempt {number} of request {request} began twice");
            assert!(
                has_losses || !other.is_running || other.began.elapsed() >= LEASE,
                "{other:?} overlaps"
            );
        }
        assert!(has_losses || attempts.iter().filter(|it| it.is_running).count() < LIMIT);
        attempts.push(Attempt { request, number, began: Instant::now(), is_running: true });
        Self(history.clone(), attempts.len() - 1)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.records().jobs.attempts[self.1].is_running = false;
    }
}

/// How often each request has finished.
async fn finished(node: &Node) -> Result<Table<u64, u32>, TableError> {
    node.open_table("finished").await
}

/// Takes up to a second. Every fifth job fails once.
#[remote(name = "company.chore")]
async fn chore(job: Job, id: RequestId, node: &Node) -> Result<(), TableError> {
    let history = node.extension(History::default);
    let _running = Running::begin(&history, id, job.attempt());
    let defect = history.records().jobs.defects.get(node.name()).copied();
    match defect.filter(|(_, end)| Instant::now() < *end && job.failures() < FAILURES_MAX) {
        Some((Defect::Broken, _)) => {
            return Err(TableError::Aborted("the worker is broken".into()));
        }
        Some((Defect::Blocked, end)) => sleep_until(end).await,
        None => {}
    }
    sleep(Duration::from_millis(id as u64 * 37 % 1000)).await;
    if id.is_multiple_of(5) && job.attempt() == 1 {
        return Err(TableError::Aborted("the first attempt fails".into()));
    }
    let table = finished(node).await?;
    let finishing = node.transaction(|tx| {
        tx.finish(&job)?;
        let count = tx.get(&table, &(id as u64))?.unwrap_or(0);
        tx.put(&table, &(id as u64), &(count + 1))
    });
    finishing.await
}

/// For each request that it has saved, whether its reminder has arrived.
struct Alarm(BTreeMap<RequestId, bool>);

#[actor(name = "company.alarm", spawnable = false)]
impl Alarm {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or_default()))
    }

    /// Returns whether the request has certainly been saved.
    #[call]
    async fn set(&mut self, id: RequestId, has_database: bool, cx: &mut Cx<Self>) -> bool {
        self.0.insert(id, false);
        let reminder = cx.remind(&id.to_string(), Duration::from_secs(id as u64 % 10), &id);
        let outcome = if has_database {
            // No commit spans two stores, and a spare reminder is better than a missing one.
            match reminder.await {
                Ok(_) => cx.save(&self.0).await,
                Err(error) => Err(error.into()),
            }
        } else {
            cx.transaction(|tx| tx.enqueue(&reminder).and_then(|_| tx.save(&self.0))).await
        };
        outcome.inspect_err(|error| cx.stop(ExitReason::error(error))).is_ok()
    }

    #[call]
    fn due(&mut self, reminder: Reminder, cx: &mut Cx<Self>) -> Result<(), TableError> {
        assert!(std::time::UNIX_EPOCH + cx.node().platform().wall_clock() >= reminder.due());
        self.0.insert(reminder.read()?, true);
        cx.persist(&self.0)
    }

    #[call]
    fn requests(&self) -> BTreeMap<RequestId, bool> {
        self.0.clone()
    }
}

pub(crate) fn children(node: &Node, company: &Company) -> ChildSpec {
    node.extension(|| company.history.clone());
    Supervisor::one_for_one()
        .child(Queue::new(QUEUE).limit(LIMIT).into_child())
        .child(Worker::of(QUEUE).job(chore).slots(4).into_child())
        .child(
            payments::reminders(company)
                .deliver(|alarm: Ref<Alarm>, it| alarm.due(it))
                .into_child(),
        )
        .child(Keyed::<Alarm>::by(|_| ()).shards(16).idle(company.plan.idle).into_child(KIND))
        .into_child("jobs")
}

pub(crate) async fn add(node: &Node, id: RequestId) -> Answer {
    let job = node.queue(QUEUE).add(chore, id).unique(id.to_string());
    // A blocked worker exceeds this timeout, and a paused one makes the dispatcher give the attempt up.
    let job = if id.is_multiple_of(3) { job.timeout(Duration::from_secs(4)) } else { job };
    match job.await {
        Ok(_) => Answer::Done,
        Err(JobError::Table(error)) if !error.is_retry_safe() => Answer::Unknown,
        Err(_) => Answer::NotDone,
    }
}

pub(crate) async fn remind(node: &Node, company: &Company, id: RequestId, key: u32) -> Answer {
    match node.keyed::<Alarm>(KIND).get(key.to_string()).set(id, company.plan.has_database).await {
        Ok(true) => Answer::Done,
        Err(error) if error.is_retry_safe() => Answer::NotDone,
        Ok(false) | Err(_) => Answer::Unknown,
    }
}

/// Each job that was added has finished exactly once, and each reminder that was saved has arrived.
pub(crate) async fn check(nodes: &[Node], company: &Company) -> Fallible<()> {
    let (node, history) = (&nodes[0], &company.history);
    let table = finished(node).await?;
    let requests = history.records().requests.clone();
    let mut effective = BTreeSet::new();
    for id in (0..requests.len()).filter(|id| requests[*id].action == Action::Job) {
        let count = table.fetch(&(id as u64)).await?;
        assert!(count.is_none_or(|it| it == 1), "request {id} has finished {count:?} times");
        effective.extend(count.map(|_| id));
    }
    for key in 0..company.plan.keys {
        let requests = node.keyed::<Alarm>(KIND).get(key.to_string()).requests().await?;
        assert!(requests.values().all(|has_arrived| *has_arrived), "alarm {key}: {requests:?}");
        effective.extend(requests.into_keys());
    }
    history.check_effects(|action| matches!(action, Action::Job | Action::Remind(_)), &effective)
}
