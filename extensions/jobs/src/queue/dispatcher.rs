//! The dispatcher of a durable queue. It commits one *step* at a time, which records the outcomes that have gathered and claims
//! jobs for the free slots.
//!
//! Invariant: a worker gets a job, or an acknowledgement, only after the step for it has committed. If a step fails in any way,
//! the dispatcher exits, and its successor reloads the running jobs from the store.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use starlings_registry::Registry as _;
use starlings_runtime::{
    AnyPid, Cx, Down, Escaped, ExitReason, Node, Reply, Result, TaskDone, TaskRef, Timeout, actor,
};
use starlings_tables::TableError;
use tokio::time::Instant;

use super::Queue;
use crate::attached::{Leaving, Tick, Workers, leaving};
use crate::endpoint::{Endpoint, Source};
use crate::proto::id::JobId;
use crate::proto::lines::Checked;
use crate::proto::micros;
use crate::proto::wire::{Orders, Request, Response, WorkerId};
use crate::reminders::Reminders;
use crate::reminders::ordering::{Ordering, check};
use crate::store::{
    Claim, Head, Inheritance, Inherited, QueueStore, Step, Stepped, Takeover, Vacancy,
};

/// The most new outcomes, and the most claims, in one step. Even with the longest error texts, they fit into a
/// transaction.
const STEP_JOBS_MAX: usize = 256;

/// How often an idle dispatcher checks that it can still reach the store. Otherwise it would not notice that new jobs no
/// longer reach its replica of the tables.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How long a caller waits for the progress of a job.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Appointment {
    pub(super) candidate: AnyPid,
    pub(super) settings: Queue,
    pub(super) store: Arc<dyn QueueStore>,
    pub(super) vacancy: Vacancy,
}

#[derive(Debug)]
pub(crate) struct Dispatcher {
    candidate: AnyPid,
    settings: Queue,
    store: Arc<dyn QueueStore>,
    workers: Workers,
    /// Only the queue of the reminders has one.
    ordering: Option<Ordering>,
    /// `None` during the takeover, and while a step is being committed.
    head: Option<Head>,
    /// The requests that the step in progress will answer.
    confirmable: Vec<Reply<Response>>,
    confirmed_at: Instant,
    /// Whether something has happened during the step in progress.
    is_step_due: bool,
    /// The task that waits for a change of the rows.
    watch: Option<TaskRef>,
    alarm: Option<Timeout>,
    is_retiring: bool,
}

#[derive(Debug)]
struct TakenOver(Result<Option<(Inheritance, Option<Ordering>)>, TableError>);

#[derive(Debug)]
struct Committed(Result<Stepped, TableError>, Vec<(JobId, Checked)>);

#[derive(Debug)]
struct RowsChanged;

#[derive(Debug)]
struct JobDue;

/// Tells a dispatcher to start no more jobs, and to exit when the workers that shut down have reported theirs. Other
/// workers keep their outcomes for the next dispatcher.
#[derive(Debug)]
pub(super) struct Retire;

#[actor(name = "starlings.dispatcher", spawnable = false, capacity = 65_536, built_in = true, crate = starlings_runtime)]
impl Dispatcher {
    fn init(appointment: Appointment, cx: &mut Cx<Self>) -> Self {
        let Appointment { candidate, settings, store, vacancy } = appointment;
        cx.monitor(&candidate);
        cx.task(leaving(cx.node().clone()));
        cx.task({
            let store = Arc::clone(&store);
            let takeover = Takeover { dispatcher: cx.pid().into(), vacancy };
            let (node, is_ordered) = (cx.node().clone(), settings.name == Reminders::QUEUE);
            async move { TakenOver(take_over(&node, &*store, &takeover, is_ordered).await) }
        });
        Self {
            workers: Workers::new(settings.source(), cx),
            candidate,
            settings,
            store,
            ordering: None,
            head: None,
            confirmable: Vec::new(),
            confirmed_at: Instant::now(),
            is_step_due: false,
            watch: None,
            alarm: None,
            is_retiring: false,
        }
    }

    #[call]
    fn exchange(
        &mut self,
        link: AnyPid,
        request: Request,
        reply: Reply<Response>,
        cx: &mut Cx<Self>,
    ) {
        if self.workers.on_request(link, request, reply, cx) {
            self.advance(cx);
        }
    }

    #[cast]
    fn worker_lost(&mut self, worker: WorkerId, session: u64, has_exited: bool, cx: &mut Cx<Self>) {
        self.workers.on_lost(&worker, session, has_exited);
        self.advance(cx);
    }

    #[cast]
    fn wake(&mut self, cx: &mut Cx<Self>) {
        self.advance(cx);
    }

    #[call]
    fn has_attempts(&self) -> bool {
        self.workers.roster.unrecorded_len() > 0
    }

    #[call]
    fn progress(&self, job: JobId) -> Option<f32> {
        self.workers.roster.progress(job)
    }

    #[info]
    fn taken_over(&mut self, done: TaskDone<TakenOver>, cx: &mut Cx<Self>) -> Result<()> {
        let (Inheritance { head, attempts }, ordering) = done
            .result?
            .0
            .map_err(|error| self.resign(&error, cx.node()))?
            .ok_or(ExitReason::Normal)?;
        self.ordering = ordering;
        let now = self.workers.now();
        for Inherited { attempt, worker, timeout_ms } in attempts {
            self.workers.roster.inherit(now, &worker, attempt, timeout_ms);
        }
        let group = self.settings.source().registered_name();
        cx.node().groups().join(&group, &cx.pid()).map_err(ExitReason::error)?;
        let (node, queue) = (cx.node().name(), Escaped(&self.settings.name));
        tracing::info!(%node, %queue, epoch = head.epoch, "this node dispatches the jobs of a queue");
        self.head = Some(head);
        self.advance(cx);
        Ok(())
    }

    #[info]
    fn committed(&mut self, done: TaskDone<Committed>, cx: &mut Cx<Self>) -> Result<()> {
        let Committed(stepped, checks) = done.result?;
        let mut stepped = stepped.map_err(|error| self.resign(&error, cx.node()))?;
        let (now, roster) = (self.workers.now(), &mut self.workers.roster);
        let has_claimed = !stepped.claims.is_empty();
        if let Some(Ordering { lines, .. }) = &mut self.ordering {
            for (job, checked) in checks {
                lines.finish_check(now, job, checked);
                self.is_step_due |= checked == Checked::Gone;
            }
        }
        // A cancelled job may have been deleted, added again and claimed within this step, so the claims come second.
        for job in &stepped.cancelled {
            roster.cancel_job(*job);
        }
        for Claim { worker, assignment } in stepped.claims.drain(..) {
            let time = micros(stepped.now);
            match self.ordering.as_mut().and_then(|it| it.refusal(now, time, &assignment)) {
                Some(outcome) => roster.refuse(assignment.attempt, outcome),
                None => roster.assign(now, &worker, assignment),
            }
        }
        let has_more = roster.taken_count() < roster.ended_count()
            || (has_claimed && !roster.offers().is_empty());
        for reply in self.confirmable.drain(..) {
            reply.send(Ok(Orders::default()));
        }
        if let Some((job, function)) = stepped.died.first() {
            let (node, queue) = (cx.node().name(), Escaped(&self.settings.name));
            tracing::warn!(%node, %queue, %job, function = %Escaped(function), count = stepped.died.len(),
                "a job is dead: the report `dead_jobs` shows its last error");
        }
        self.head = Some(stepped.head.clone());
        if self.is_step_due || has_more {
            self.advance(cx);
        } else if self.is_retiring && !self.workers.roster.has_draining_worker() {
            cx.stop(ExitReason::Normal);
        } else {
            self.wait(&stepped, cx);
            self.workers.deliver();
        }
        Ok(())
    }

    #[info]
    fn down(&mut self, down: Down, cx: &mut Cx<Self>) {
        if down.pid == self.candidate {
            return cx.stop(ExitReason::Shutdown);
        }
        self.workers.on_down(&down);
        self.advance(cx);
    }

    #[info]
    fn rows_changed(&mut self, _done: TaskDone<RowsChanged>, cx: &mut Cx<Self>) {
        self.watch = None;
        self.advance(cx);
    }

    #[info]
    fn job_due(&mut self, _due: JobDue, cx: &mut Cx<Self>) {
        self.advance(cx);
    }

    #[info]
    fn asked_to_retire(&mut self, _retire: Retire, cx: &mut Cx<Self>) {
        self.is_retiring = true;
        self.advance(cx);
    }

    #[info]
    fn ticked(&mut self, _tick: Tick, cx: &mut Cx<Self>) {
        self.workers.on_tick(None, cx);
        if self.ordering.is_some() {
            // A lease would hold up the lines of healthy actors. It is not needed, because a mailbox keeps two deliveries apart.
            self.workers.roster.end_leases(|worker| !is_connected(cx.node(), worker));
        }
        self.advance(cx);
    }

    #[info]
    fn node_leaves(&mut self, _done: TaskDone<Leaving>, cx: &mut Cx<Self>) {
        self.workers.note_leaving_nodes();
        self.advance(cx);
    }
}

impl Dispatcher {
    /// Logs why this dispatcher exits. The exit is normal, because a candidate replaces it.
    fn resign(&self, error: &TableError, node: &Node) -> ExitReason {
        self.settings.report_if_misconfigured(error, node);
        let (name, queue) = (node.name(), Escaped(&self.settings.name));
        if matches!(error, TableError::Replaced | TableError::Closed) {
            tracing::debug!(node = %name, %queue, "this node no longer dispatches the jobs of a queue");
        } else {
            tracing::warn!(node = %name, %queue, %error, "cannot dispatch the jobs of a queue; running jobs continue, and a node takes over again when the store works");
        }
        ExitReason::Normal
    }

    /// Begins a step, or has one follow the step in progress.
    fn advance(&mut self, cx: &Cx<Self>) {
        self.is_step_due = self.head.is_none();
        if let Some(head) = self.head.take() {
            let (store, mut step) = (Arc::clone(&self.store), self.next_step(head, cx.node()));
            let (now, time) = (self.workers.now(), micros(cx.node().platform().wall_clock()));
            let to_check =
                self.ordering.as_mut().map_or_else(Vec::new, |Ordering { lines, .. }| {
                    for ended in &mut step.ended {
                        lines.end(now, time, ended.attempt.job, &mut ended.outcome);
                    }
                    lines.take_checks(now, STEP_JOBS_MAX)
                });
            cx.task(async move {
                // The checks come first, so that the step claims the jobs that they wake, and changes none while they read it.
                let checks = to_check.iter().map(|(due, job)| check(&*store, *job, time.min(*due)));
                let checks =
                    to_check.iter().map(|(_, job)| *job).zip(join_all(checks).await).collect();
                Committed(store.step(&step).await, checks)
            });
        }
        self.workers.deliver();
    }

    fn next_step(&mut self, head: Head, node: &Node) -> Step {
        let roster = &mut self.workers.roster;
        let ended = roster.take_ended(STEP_JOBS_MAX);
        let room = self.settings.limit.saturating_sub(roster.unrecorded_len());
        let mut offers = if self.is_retiring { Vec::new() } else { roster.offers() };
        // A job that waits in a worker would use up a part of the limit that another job could run with.
        offers.retain(|offer| !offer.is_prefetch || !self.settings.has_limits());
        self.confirmable = self.workers.take_confirmable();
        let must_confirm =
            !self.confirmable.is_empty() || self.confirmed_at.elapsed() >= CHECK_INTERVAL;
        if must_confirm {
            self.confirmed_at = Instant::now();
        }
        Step {
            head,
            must_confirm,
            is_leaving: node.is_leaving(),
            peer_count: peer_count(node),
            ended,
            offers,
            room: room.min(STEP_JOBS_MAX),
            rate: self.settings.rate,
            random: node.platform().random(),
        }
    }

    /// Waits for a change of the jobs, for the next due time, or for the rate limit.
    fn wait(&mut self, Stepped { head, now, next_due, version, .. }: &Stepped, cx: &Cx<Self>) {
        let for_job = next_due.and_then(|due| Duration::from_micros(due).checked_sub(*now));
        let for_rate = self.settings.rate.map(|rate| rate.wait(head.bucket_full_at, *now));
        let delay = for_job.into_iter().chain(for_rate).filter(|delay| !delay.is_zero()).min();
        self.alarm = delay.filter(|it| *it < CHECK_INTERVAL).map(|it| cx.timeout(it, JobDue));
        if self.watch.is_none() {
            let (store, version) = (Arc::clone(&self.store), *version);
            self.watch = Some(cx.task(async move {
                store.jobs_changed(version).await;
                RowsChanged
            }));
        }
    }
}

async fn take_over(
    node: &Node,
    store: &dyn QueueStore,
    takeover: &Takeover,
    is_ordered: bool,
) -> Result<Option<(Inheritance, Option<Ordering>)>, TableError> {
    let Some(inheritance) = store.take_over(takeover).await? else { return Ok(None) };
    let time = micros(node.platform().wall_clock());
    let ordering =
        if is_ordered { Some(Ordering::load(store, &inheritance, time).await?) } else { None };
    Ok(Some((inheritance, ordering)))
}

fn is_connected(node: &Node, worker: &WorkerId) -> bool {
    let mut names =
        node.nodes().into_iter().chain(node.hidden_nodes()).chain([node.name().clone()]);
    names.any(|name| name.to_string() == worker.node)
}

/// The number of other nodes that a node is connected to.
pub(super) fn peer_count(node: &Node) -> u32 {
    u32::try_from(node.nodes().len()).unwrap_or(u32::MAX)
}

/// Tells the dispatcher of a queue in a database to look at it before its next poll.
pub(crate) fn wake(node: &Node, queue: &str) {
    if let Some(Endpoint::Queue(pid)) = Endpoint::find(node, &Source::Queue(queue.to_owned())) {
        let _ = pid.wake();
    }
}

/// Asks the dispatcher for the progress of a running job.
pub(crate) async fn progress(node: &Node, queue: &str, job: JobId) -> Option<f32> {
    let Endpoint::Queue(pid) = Endpoint::find(node, &Source::Queue(queue.to_owned()))? else {
        return None;
    };
    pid.progress(job).timeout(PROGRESS_TIMEOUT).await.ok()?
}
