//! The election of a queue's dispatcher. The head row alone says who it is.
//!
//! The head is a lease, which the dispatcher renews by changing it. A candidate takes over when the head stands still or was
//! released. What it knows of the dispatcher's node only shortens the wait, since the two need not be connected.
//! A node that shuts down stays a candidate until its `Queue` child is stopped, since its workers have outcomes to report.
//!
//! A monitor could not replace the lease: it says whether a dispatcher exists, but not whether it works. A lease costs
//! an idle queue one write every 2 s, and a failover after a kill takes up to 3 s.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::internal::jobs::SpawnForJobs;
use starlings_runtime::internal::services::{LogRate, NodeForServices, Problem, SHUTDOWN_DEFAULT};
use starlings_runtime::{
    AnyPid, CallError, Cx, Escaped, ExitReason, Node, NodeId, Reply, TaskDone, actor,
};
use starlings_tables::internal::jobs::TablesForJobs as _;
use starlings_tables::{TableError, Tables};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Queue;
use super::dispatcher::{
    Appointment, CHECK_INTERVAL, Dispatcher, DispatcherMethods as _, Retire, is_connected,
    peer_count,
};
use crate::builder::is_in_database;
use crate::draining::within_drain;
use crate::endpoint::{Endpoint, Source};
use crate::error::JobError;
use crate::handle::QueueHandle;
use crate::proto::id::JobId;
use crate::store::{Head, QueueStore, Vacancy};
use crate::tables::check_queue_moved;

/// For how long a head may stand still, in addition to the time of one commit. Half of it exceeds the time between renewals.
const HEAD_LEASE: Duration = CHECK_INTERVAL.saturating_mul(3);

/// How long a candidate waits after its own dispatcher has exited, which lets the other nodes try first.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How long a dispatcher whose node shuts down waits for the outcomes of running jobs, if no other node takes over. Their workers
/// may be shutting down too, so it exceeds their default shutdown time. Longer jobs hold the drain, which comes before this wait.
pub(super) const RETIREMENT_TIME: Duration =
    SHUTDOWN_DEFAULT.saturating_add(Duration::from_secs(1));

/// How long a start waits to learn whether reminders were left in the tables. After that, the election checks it.
const MOVE_CHECK_MAX: Duration = Duration::from_secs(3);

/// How long the shell waits for a [`Control`], which is longer than a transaction takes to fail.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(15);

/// The most controls that one node carries out at once for a queue.
const CONTROLS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Candidate {
    queue: QueueHandle,
    controls: usize,
}

/// What the shell asks of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// See [`QueueHandle::retry`].
    Retry(JobId),
    /// See [`QueueHandle::cancel`].
    Cancel(JobId),
    /// See [`QueueHandle::pause`].
    Pause,
    /// See [`QueueHandle::resume`].
    Resume,
}

#[derive(Debug)]
struct Controlled;

#[derive(Debug)]
struct Withdrawn(ExitReason);

#[actor(name = "starlings.queue", spawnable = false, built_in = true, crate = starlings_runtime)]
impl Candidate {
    async fn init(settings: Queue, cx: &mut Cx<Self>) -> Result<Self, JobError> {
        settings.check()?;
        let node = &cx.node().clone();
        let queue = QueueHandle::new(node, &settings.name);
        let store = Arc::clone(queue.checked_store(node)?);
        let moved = || timeout(MOVE_CHECK_MAX, check_queue_moved(node, &settings.name, &*store));
        let is_reminders = settings.name == crate::Reminders::QUEUE;
        if is_reminders && let Ok(Err(error @ TableError::WrongStore(_))) = moved().await {
            return Err(error.into());
        }
        crate::reports::add_for_queues(node);
        let (stop, stop_reason) = watch::channel(None);
        node.at_stop(cx.pid().any(), move |reason| _ = stop.send(Some(reason.clone())));
        let candidate = cx.pid().into();
        let election = Election { node: node.clone(), candidate, settings, store, stop_reason };
        cx.task(election.run());
        Ok(Self { queue, controls: 0 })
    }

    #[call]
    fn control(&mut self, control: Control, reply: Reply<Result<bool, String>>, cx: &mut Cx<Self>) {
        if self.controls == CONTROLS_MAX {
            return reply.fail(CallError::Overloaded);
        }
        self.controls += 1;
        let queue = self.queue.clone();
        cx.task(async move {
            let outcome = match control {
                Control::Retry(id) => queue.retry(id).await,
                Control::Cancel(id) => queue.cancel(id).await,
                Control::Pause => queue.pause().await.map(|()| true),
                Control::Resume => queue.resume().await.map(|()| true),
            };
            reply.send(outcome.map_err(|error| error.to_string()));
            Controlled
        });
    }

    #[info]
    fn controlled(&mut self, _done: TaskDone<Controlled>) {
        self.controls -= 1;
    }

    #[info]
    fn withdrawn(&self, done: TaskDone<Withdrawn>, cx: &mut Cx<Self>) {
        cx.stop(done.result.map_or_else(|panic| panic, |Withdrawn(reason)| reason));
    }
}

/// Has the `Queue` child on another node carry out a control. The inner error is the text of a [`JobError`].
///
/// # Errors
/// `NoProc` if that node does not run the queue, and any other [`CallError`].
pub async fn control(
    node: &Node,
    target: &NodeId,
    queue: &str,
    control: Control,
) -> Result<Result<bool, String>, CallError> {
    let name = Source::Queue(queue.to_owned()).registered_name();
    let candidate = node.on(target).named::<Candidate>(&name).await?;
    candidate.control(control).timeout(CONTROL_TIMEOUT).await
}

/// When the first dispatcher of a node was asked to retire. Its queues stop one after another, and share the time.
#[derive(Debug, Clone, Copy)]
struct Retirement(Instant);

struct Election {
    node: Node,
    candidate: AnyPid,
    settings: Queue,
    store: Arc<dyn QueueStore>,
    stop_reason: watch::Receiver<Option<ExitReason>>,
}

impl Election {
    async fn run(self) -> Withdrawn {
        loop {
            let vacancy = tokio::select! {
                biased;
                reason = self.stopped() => return Withdrawn(reason),
                vacancy = self.next_vacancy() => vacancy,
                () = self.report_missing_replica() => continue,
            };
            self.dispatch(vacancy).await;
            let _ = timeout(RETRY_PAUSE, self.stopped()).await;
        }
    }

    /// Waits until the candidate is asked to stop.
    async fn stopped(&self) -> ExitReason {
        let mut stop_reason = self.stop_reason.clone();
        let reason = stop_reason.wait_for(Option::is_some).await;
        reason.ok().and_then(|it| it.clone()).unwrap_or(ExitReason::Shutdown)
    }

    async fn next_vacancy(&self) -> Vacancy {
        loop {
            let Some(head) = self.head_when(|_| true).await else {
                match check_queue_moved(&self.node, &self.settings.name, &*self.store).await {
                    Ok(()) => return Vacancy { epoch: 0, expired: None },
                    Err(error) => self.settings.report_if_misconfigured(&error, &self.node),
                }
                sleep(CHECK_INTERVAL).await;
                continue;
            };
            if let Some(vacancy) = self.wait_for_vacancy(head).await {
                return vacancy;
            }
        }
    }

    /// A node without a replica cannot read the head. That is a problem only while no other node dispatches. Never returns.
    async fn report_missing_replica(&self) {
        let is_unserved = || {
            !is_in_database(&self.node)
                && !Tables::of(&self.node).has_replica()
                && Endpoint::find(&self.node, &self.settings.source()).is_none()
        };
        loop {
            let was_unserved = is_unserved();
            sleep(HEAD_LEASE).await;
            if was_unserved && is_unserved() {
                let why = "a node without a replica of the tables cannot dispatch jobs: start the `Queue` or `Reminders` on the voters";
                let problem = Problem::error("QueueWithoutReplica", &self.settings.name, &why);
                self.node.report_problem(problem.described("no node dispatches a queue"));
            }
        }
    }

    /// Waits until the head meets a condition, and returns it.
    async fn head_when(&self, holds: impl Fn(Option<&Head>) -> bool) -> Option<Head> {
        loop {
            match self.store.head().await {
                Ok(head) if holds(head.as_ref()) => return head,
                Ok(head) => self.store.head_changed(head.as_ref()).await,
                Err(error) => {
                    self.settings.report_if_misconfigured(&error, &self.node);
                    if matches!(error, TableError::Database(_))
                        && let Some(line) = self.node.admit_log_line(
                            LogRate::CONDITION,
                            "queue unread",
                            &self.settings.name,
                        )
                    {
                        let (node, queue) = (self.node.name(), Escaped(&self.settings.name));
                        tracing::warn!(%node, %queue, %error, omitted = line.omitted, "cannot read a job queue; retrying");
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Returns `None` if the candidate should look at the head again.
    async fn wait_for_vacancy(&self, mut head: Head) -> Option<Vacancy> {
        let epoch = head.epoch;
        let mut exit = pin!(self.exit_of(AnyPid::unbound(head.node.clone(), head.serial)));
        let mut outnumbered_at = None;
        loop {
            let is_connected = self.is_connected_to(&head);
            // A leaving node does not compete, because the others would take the queue back.
            let competes = !self.node.is_leaving();
            let has_more_peers = head.peer_count.is_some_and(|it| peer_count(&self.node) > it);
            outnumbered_at = (competes && !is_connected && has_more_peers)
                .then(|| outnumbered_at.unwrap_or_else(Instant::now));
            // Without a connection, the workers of a leaving node could not report to this one. Links seldom fail at the same
            // moment, so a difference in peers has to last.
            if head.serial == 0
                || (competes && is_connected && head.is_leaving)
                || outnumbered_at.is_some_and(|at: Instant| at.elapsed() >= HEAD_LEASE / 2)
            {
                return Some(Vacancy { epoch, expired: None });
            }
            tokio::select! {
                biased;
                latest = self.head_when(|it| it != Some(&head)) => head = latest.filter(|it| it.epoch == epoch)?,
                () = &mut exit => return Some(Vacancy { epoch, expired: None }),
                () = self.expiry_of(&head) => return Some(Vacancy { epoch, expired: Some(head) }),
            }
        }
    }

    /// Waits until a dispatcher is known to have exited. Two instances of a program that share a database may have the same
    /// name, and each takes the other's actors for those of its own earlier run.
    async fn exit_of(&self, dispatcher: AnyPid) {
        let is_namesake = is_in_database(&self.node)
            && dispatcher.node() == self.node.name()
            && dispatcher.instance() != self.node.instance();
        if is_namesake
            || self.node.monitor(&self.node.bind(&dispatcher)).await.reason
                == ExitReason::NoConnection
        {
            pending::<()>().await;
        }
    }

    /// Waits for the length of a lease, or for half of it if the session with the dispatcher's node ends.
    async fn expiry_of(&self, head: &Head) {
        let was_connected = self.is_connected_to(head);
        sleep(HEAD_LEASE / 2).await;
        // This write stretches the lease while the store is slow or down.
        while self.store.probe_dispatcher().await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
        if !was_connected || self.is_connected_to(head) {
            sleep(HEAD_LEASE / 2).await;
        }
    }

    fn is_connected_to(&self, Head { node: other, .. }: &Head) -> bool {
        other.node != *self.node.name() && is_connected(&self.node, other.node.as_str())
    }

    /// Runs a dispatcher until it exits, which it does at once if another candidate has been quicker.
    async fn dispatch(&self, vacancy: Vacancy) {
        let appointment = Appointment {
            candidate: self.candidate.clone(),
            settings: self.settings.clone(),
            store: Arc::clone(&self.store),
            vacancy,
        };
        let spawned = self.node.spawn::<Dispatcher>(appointment).stopped_by_owner().await;
        let Ok(dispatcher) = spawned else { return };
        tokio::select! {
            biased;
            _ = self.node.monitor(&dispatcher) => return,
            _ = self.stopped() => {}
        }
        // Other candidates replace the dispatcher of a leaving node, but would wait for any other one to exit.
        if self.node.is_leaving() {
            let Retirement(began) = *self.node.extension(|| Retirement(Instant::now()));
            // Workers on other nodes that shut down at the same moment need time to say so.
            if dispatcher.has_attempts().await == Ok(true) {
                let _ = timeout_at(began + RETRY_PAUSE, self.node.monitor(&dispatcher)).await;
            }
            self.node.notify(dispatcher.any(), Retire);
            let time = within_drain(&self.node, RETIREMENT_TIME.saturating_sub(began.elapsed()));
            let _ = timeout(time, self.node.monitor(&dispatcher)).await;
        }
    }
}
