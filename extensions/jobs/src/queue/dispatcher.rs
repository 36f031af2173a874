//! The dispatcher of a durable queue. It commits one *step* at a time, which records the outcomes that have gathered and claims
//! jobs for the free slots.
//!
//! Invariant: a worker gets a job, or an acknowledgement, only after the step for it has committed. If a step fails in any way,
//! the dispatcher exits, and its successor reloads the running jobs from the store.
//!
//! The dispatcher keeps the jobs of a coalescing key apart, and loads the keys of the running jobs at a takeover. It
//! knows all running attempts, so one implementation serves every store, and nothing new is stored.
//!
//! A worker may attach with an attempt that the dispatcher does not know, or report the success of one. The dispatcher
//! then commits a step without claims or acknowledgements, and reads the job. If the job still names that attempt and
//! was lost, a transaction that checks the head *resumes* it: the job is running again, without the error. Otherwise,
//! or if the queue's `limit` is exceeded, the worker is told to stop the attempt. An error or a panic of a resumed
//! attempt counts as a loss, because `tx.finish` fails while an attempt is given up.
//!
//! The dispatcher gives one suspect at a time to a node, and postpones the others by 5 to 10 s. Because a node may
//! serve several queues, its workers do the same.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use starlings_registry::{Metadata, Registry as _};
use starlings_runtime::internal::services::{LogRate, NodeForServices};
use starlings_runtime::{
    AnyPid, Cx, Down, Escaped, ExitReason, Node, Reply, Result, TaskDone, TaskRef, Timeout, actor,
};
use starlings_tables::TableError;
use tokio::time::{Instant, timeout};

use super::Queue;
use crate::attached::{Leaving, Tick, Workers, leaving};
use crate::builder::is_in_database;
use crate::draining::{DrainHold, hold_drain};
use crate::endpoint::{Endpoint, Source};
use crate::problems::report_failure;
use crate::proto::id::JobId;
use crate::proto::lines::Checked;
use crate::proto::micros;
use crate::proto::postponement::Cause;
use crate::proto::roster::{Ended, Returned};
use crate::proto::wire::{AttemptId, Failure, Orders, Outcome, Request, Response, WorkerId};
use crate::reminders::Reminders;
use crate::reminders::ordering::{Ordering, check};
use crate::store::{
    Claim, Head, Inheritance, Inherited, Key, Lease, Options, QueueStore, Step, Stepped, Takeover,
    Vacancy,
};

/// The most new outcomes, and the most claims, in one step. Even with the longest error texts, they fit into a
/// transaction.
const STEP_JOBS_MAX: usize = 256;

/// How often a dispatcher renews its lease. This also shows it whether it can still reach the store.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(2);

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
    renewed_at: Instant,
    /// Whether something has happened during the step in progress.
    is_step_due: bool,
    /// The task that waits for a change of the rows.
    watch: Option<TaskRef>,
    alarm: Option<Timeout>,
    is_retiring: bool,
    /// If no other node takes over, the drain waits for the outcomes of workers that shut down too.
    hold: Option<DrainHold>,
}

#[derive(Debug)]
struct TakenOver(Result<Option<Legacy>, TableError>);

/// All that a dispatcher loads at its takeover.
#[derive(Debug)]
struct Legacy {
    inheritance: Inheritance,
    ordering: Option<Ordering>,
    /// The keys of the running attempts.
    keys: Vec<(AttemptId, Key)>,
}

#[derive(Debug)]
struct Committed {
    result: Result<(Stepped, Vec<Resumption>), TableError>,
    /// The results of the checks that came before the step.
    checks: Vec<(JobId, Checked)>,
}

#[derive(Debug)]
struct Resumption {
    returned: Returned,
    /// The options of the job, if the store has resumed the attempt.
    options: Option<Options>,
}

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
            renewed_at: Instant::now(),
            is_step_due: false,
            watch: None,
            alarm: None,
            is_retiring: false,
            hold: None,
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
        let Legacy { inheritance: Inheritance { head, attempts }, ordering, keys } = done
            .result?
            .0
            .map_err(|error| self.resign(&error, cx.node()))?
            .ok_or(ExitReason::Normal)?;
        self.ordering = ordering;
        let now = self.workers.now();
        for Inherited { attempt, worker, timeout_ms } in attempts {
            self.workers.roster.inherit(now, &worker, attempt, timeout_ms);
        }
        for (attempt, key) in keys {
            self.take_key(attempt, Some(&key));
        }
        let group = self.settings.source().registered_name();
        let epoch = Metadata::new(&head.epoch.to_be_bytes()).map_err(ExitReason::error)?;
        cx.node().groups().join_with(&group, &cx.pid(), epoch).map_err(ExitReason::error)?;
        let (node, queue) = (cx.node().name(), Escaped(&self.settings.name));
        tracing::info!(%node, %queue, epoch = head.epoch, "this node dispatches the jobs of a queue");
        self.head = Some(head);
        self.advance(cx);
        Ok(())
    }

    #[info]
    fn committed(&mut self, done: TaskDone<Committed>, cx: &mut Cx<Self>) -> Result<()> {
        let Committed { result, checks } = done.result?;
        let (mut stepped, resumptions) = result.map_err(|error| self.resign(&error, cx.node()))?;
        let now = self.workers.now();
        for resumption in resumptions {
            self.settle(resumption);
        }
        let has_claimed = !stepped.claims.is_empty();
        if let Some(Ordering { lines, .. }) = &mut self.ordering {
            for (job, checked) in checks {
                lines.finish_check(now, job, checked);
                self.is_step_due |= checked == Checked::Gone;
            }
        }
        // A cancelled job may have been deleted, added again and claimed within this step, so the claims come second.
        for job in &stepped.cancelled {
            self.workers.roster.cancel_job(*job);
        }
        for claim in stepped.claims.drain(..) {
            self.assign(claim, now, stepped.now);
        }
        let roster = &self.workers.roster;
        let has_more = roster.taken_count() < roster.ended_count()
            || roster.has_returned()
            || (has_claimed && !roster.offers().is_empty());
        for reply in self.confirmable.drain(..) {
            reply.send(Ok(Orders::default()));
        }
        if let Some((job, function)) = stepped.died.first()
            && let Some(line) =
                cx.node().admit_log_line(LogRate::CONDITION, "job dead", &self.settings.name)
        {
            let (node, queue) = (cx.node().name(), Escaped(&self.settings.name));
            tracing::warn!(%node, %queue, %job, function = %Escaped(function), count = stepped.died.len(), omitted = line.omitted,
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
        self.workers.note_leaving_nodes();
        if self.ordering.is_some() {
            // A lease would hold up the lines of healthy actors. It is not needed, because a mailbox keeps two deliveries apart.
            self.workers.roster.end_leases(|worker| !is_connected(cx.node(), &worker.node));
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

    /// Gives a claimed job to its worker, or returns it to the queue if it must wait for another attempt.
    fn assign(&mut self, claim: Claim, now: Duration, time: Duration) {
        let Claim { worker, assignment, key, is_suspect } = claim;
        let attempt = assignment.attempt;
        let refusal =
            self.ordering.as_mut().and_then(|it| it.refusal(now, micros(time), &assignment));
        let mut refusal = refusal.or_else(|| self.take_key(attempt, key.as_ref()));
        let roster = &mut self.workers.roster;
        if is_suspect && refusal.is_none() {
            refusal = roster.take_exclusive(&worker.node, attempt, Cause::Suspect);
        }
        match refusal {
            Some(outcome) => roster.refuse(attempt, outcome),
            None => roster.assign(now, &worker, assignment),
        }
    }

    /// Returns a postponement if the key coalesces, and another attempt has it.
    fn take_key(&mut self, attempt: AttemptId, key: Option<&Key>) -> Option<Outcome> {
        self.workers.roster.take_exclusive(key?.coalescing()?, attempt, Cause::KeyBusy)
    }

    fn settle(&mut self, Resumption { returned, options }: Resumption) {
        let (now, attempt) = (self.workers.now(), returned.attempt);
        if let Some(Options { key, timeout_ms, .. }) = options {
            self.workers.roster.inherit(now, &returned.worker, attempt, timeout_ms);
            // Other jobs may have started in its place. If it has already succeeded, that still counts.
            if self.take_key(attempt, key.as_ref()).is_some()
                || self.workers.roster.unrecorded_len() > self.settings.limit
            {
                self.workers.roster.cancel(attempt);
            }
        }
        self.workers.roster.settle(returned);
        self.is_step_due = true;
    }

    /// Begins a step, or has one follow the step in progress.
    fn advance(&mut self, cx: &Cx<Self>) {
        let is_awaited = cx.node().is_leaving() && self.workers.roster.has_draining_worker();
        let hold = self.hold.take();
        self.hold = is_awaited.then(|| hold.unwrap_or_else(|| hold_drain(cx.node())));
        self.is_step_due = self.head.is_none();
        if let Some(head) = self.head.take() {
            let (store, mut step) = (Arc::clone(&self.store), self.next_step(head, cx.node()));
            let returned = self.workers.roster.take_returned(STEP_JOBS_MAX);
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
                Committed { result: commit(&*store, &step, returned).await, checks }
            });
        }
        self.workers.deliver();
    }

    fn next_step(&mut self, head: Head, node: &Node) -> Step {
        let roster = &mut self.workers.roster;
        let ended = roster.take_ended(STEP_JOBS_MAX);
        // Workers report the other failures themselves.
        for Ended { attempt, outcome } in &ended {
            if let Outcome::Failed(Failure::WorkerLost(why)) = outcome {
                report_failure(node, &self.settings.name, "(lost worker)", attempt.job, why);
            }
        }
        // Until the returned attempts are settled, their jobs must not be claimed, and their workers must not report them.
        let is_resuming = roster.has_returned();
        let room = if is_resuming {
            0
        } else {
            self.settings.limit.saturating_sub(roster.unrecorded_len())
        };
        // With a database, the successor may be unable to monitor this dispatcher.
        let lease = if self.is_retiring && !roster.has_draining_worker() && is_in_database(node) {
            Lease::Release
        } else if self.renewed_at.elapsed() >= CHECK_INTERVAL {
            self.renewed_at = Instant::now();
            Lease::Renew
        } else {
            Lease::Keep
        };
        let mut offers = if self.is_retiring { Vec::new() } else { roster.offers() };
        // A job that waits in a worker would use up a part of the limit that another job could run with.
        offers.retain(|offer| !offer.is_prefetch || !self.settings.has_limits());
        if !is_resuming {
            self.confirmable = self.workers.take_confirmable();
        }
        Step {
            must_confirm: !self.confirmable.is_empty(),
            lease,
            ended,
            offers,
            room: room.min(STEP_JOBS_MAX),
            rate: self.settings.rate,
            ..renewal(head, node)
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
) -> Result<Option<Legacy>, TableError> {
    let Some(inheritance) = store.take_over(takeover).await? else { return Ok(None) };
    let time = micros(node.platform().wall_clock());
    let mut head = inheritance.head.clone();
    let (ordering, keys) = {
        let mut load = pin!(async {
            let ordering = if is_ordered {
                Some(Ordering::load(store, &inheritance, time).await?)
            } else {
                None
            };
            let keys = if let Some(keys) = store.running_keys() { keys.await? } else { Vec::new() };
            Ok::<_, TableError>((ordering, keys))
        });
        // With very many reminders, loading takes longer than a lease.
        loop {
            match timeout(CHECK_INTERVAL, &mut load).await {
                Ok(loaded) => break loaded?,
                Err(_) => head = store.step(&renewal(head, node)).await?.head,
            }
        }
    };
    Ok(Some(Legacy { inheritance: Inheritance { head, ..inheritance }, ordering, keys }))
}

/// A step that only renews the lease.
fn renewal(head: Head, node: &Node) -> Step {
    Step {
        head,
        must_confirm: false,
        lease: Lease::Renew,
        is_leaving: node.is_leaving(),
        peer_count: peer_count(node),
        ended: Vec::new(),
        offers: Vec::new(),
        room: 0,
        rate: None,
        random: node.platform().random(),
    }
}

/// Commits a step, and then resumes those of the returned attempts that no other attempt has followed.
async fn commit(
    store: &dyn QueueStore,
    step: &Step,
    returned: Vec<Returned>,
) -> Result<(Stepped, Vec<Resumption>), TableError> {
    let stepped = store.step(step).await?;
    let head = &stepped.head;
    let resume = |it: Returned| async move {
        let job = it.attempt.job;
        let options = match store
            .job(job)
            .await?
            .filter(|status| status.may_resume(it.attempt, it.has_succeeded))
        {
            Some(lost) => store.resume(head, job, &lost, &it.worker).await?,
            None => None,
        };
        Ok(Resumption { returned: it, options })
    };
    try_join_all(returned.into_iter().map(resume)).await.map(|all| (stepped, all))
}

/// Whether a node has this name, or is connected to a node that has it.
pub(super) fn is_connected(node: &Node, name: &str) -> bool {
    let mut names =
        node.nodes().into_iter().chain(node.hidden_nodes()).chain([node.name().clone()]);
    names.any(|it| it.as_str() == name)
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
