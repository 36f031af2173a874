//! The election of a queue's dispatcher. The head row alone says who it is.
//!
//! A candidate monitors the dispatcher, and takes over when that has exited or its node shuts down. A dispatcher that is merely
//! unreachable may still serve others, so the candidate first asks it for a sign of life through the store.
//! A node that shuts down stays a candidate until its `Queue` child is stopped, since its workers have outcomes to report.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::{
    AnyPid, CallError, Cx, Escaped, ExitReason, Node, NodeId, Reply, TaskDone, actor,
};
use starlings_tables::TableError;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Queue;
use super::dispatcher::{Appointment, Dispatcher, DispatcherMethods as _, Retire, peer_count};
use crate::endpoint::Source;
use crate::error::JobError;
use crate::handle::QueueHandle;
use crate::proto::id::JobId;
use crate::store::{Head, QueueStore, Vacancy};
use crate::tables::check_queue_moved;

/// How long an unreachable dispatcher has to show that it is alive, in addition to three times the time that a commit takes.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// How long a candidate waits before it asks an unreachable dispatcher again.
const ASKING_PAUSE: Duration = Duration::from_secs(2);

/// How long a candidate waits after its own dispatcher has exited, which gives the other nodes the first turn.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How long a dispatcher whose node shuts down waits for the outcomes of running jobs, if no other node takes over. It exceeds
/// the default shutdown time of workers, which may be shutting down too.
pub(super) const RETIREMENT_TIME: Duration = Duration::from_secs(6);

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
        let election = Election {
            node: node.clone(),
            candidate,
            settings,
            store,
            stop_reason,
            has_warned: false.into(),
        };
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
    has_warned: AtomicBool,
}

impl Election {
    async fn run(self) -> Withdrawn {
        loop {
            let vacancy = tokio::select! {
                biased;
                reason = self.stopped() => return Withdrawn(reason),
                vacancy = self.next_vacancy() => vacancy,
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
                    Ok(()) => return Vacancy { epoch: 0, unless_answered: None },
                    Err(error) => self.settings.report_if_misconfigured(&error, &self.node),
                }
                sleep(ASKING_PAUSE).await;
                continue;
            };
            if let Some(vacancy) = self.wait_for_vacancy(&head).await {
                return vacancy;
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
                        && !self.has_warned.swap(true, Ordering::Relaxed)
                    {
                        let (node, queue) = (self.node.name(), Escaped(&self.settings.name));
                        tracing::warn!(%node, %queue, %error, "cannot read a job queue; retrying");
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Returns `None` if the candidate should look at the head again.
    async fn wait_for_vacancy(&self, head: &Head) -> Option<Vacancy> {
        let dispatcher = self.node.bind(&AnyPid::unbound(head.node.clone(), head.serial));
        let is_replaced = |latest: Option<&Head>| latest.is_none_or(|it| it.epoch != head.epoch);
        let should_relieve = |latest: Option<&Head>| {
            latest.is_some_and(|it| it.is_leaving) && !self.node.is_leaving()
        };
        let mut vacancy = Vacancy { epoch: head.epoch, unless_answered: None };
        tokio::select! {
            biased;
            latest = self.head_when(|it| is_replaced(it) || should_relieve(it)) => {
                return (!is_replaced(latest.as_ref())).then_some(vacancy);
            }
            down = self.node.monitor(&dispatcher) => if down.reason != ExitReason::NoConnection {
                return Some(vacancy);
            }
        }
        let asked_at = Instant::now();
        if let Ok(request) = self.store.probe_dispatcher().await {
            let answer = self.head_when(|latest| latest.is_none_or(|it| it.answered >= request));
            let Ok(latest) = timeout(ANSWER_TIME + 3 * asked_at.elapsed(), answer).await else {
                vacancy.unless_answered = Some(request);
                return Some(vacancy);
            };
            // Links seldom fail at the same moment, so the difference has to last.
            if self.has_more_peers(latest.as_ref())
                && timeout(ANSWER_TIME, self.head_when(|it| !self.has_more_peers(it)))
                    .await
                    .is_err()
            {
                return Some(vacancy);
            }
        }
        let _ = timeout(ASKING_PAUSE, self.head_when(is_replaced)).await;
        None
    }

    /// A leaving node does not compete, because the other side would take the queue back.
    fn has_more_peers(&self, head: Option<&Head>) -> bool {
        !self.node.is_leaving()
            && head.and_then(|it| it.peer_count).is_some_and(|count| peer_count(&self.node) > count)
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
            let _ = timeout_at(began + RETIREMENT_TIME, self.node.monitor(&dispatcher)).await;
        }
    }
}
