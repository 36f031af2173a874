//! The dispatcher of a durable queue. It commits one *step* at a time, which records the outcomes that have gathered and claims
//! jobs for the free slots.
//!
//! Invariant: a worker gets a job, or an acknowledgement, only after the step for it has committed. If a step fails in any way,
//! the dispatcher exits, and its successor reloads the running jobs from the tables.

use std::sync::Arc;
use std::time::Duration;

use starlings_registry::Registry as _;
use starlings_runtime::{
    AnyPid, Cx, Down, Escaped, ExitReason, Node, Reply, Result, TaskDone, TaskRef, Timeout, actor,
};
use starlings_tables::{ReservedSnapshot, TableError, Tables};
use tokio::time::Instant;

use super::Queue;
use crate::attached::{Leaving, Tick, Workers, leaving};
use crate::endpoint::{Endpoint, Source};
use crate::proto::id::JobId;
use crate::proto::lifecycle::Phase;
use crate::proto::micros;
use crate::proto::picking::pick;
use crate::proto::wire::{AttemptId, Orders, Request, Response, WorkerId};
use crate::store::{Claim, Head, Step, Stepped, Store, Takeover};

/// The most outcomes, claims and deletions of dead jobs in one step. Even with the longest error texts, they fit into a
/// transaction.
const STEP_JOBS_MAX: usize = 256;

/// How often an idle dispatcher checks that it can still reach the tables. Otherwise it would not notice that new jobs no
/// longer reach its replica.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How long a caller waits for the progress of a job.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Appointment {
    pub(super) candidate: AnyPid,
    pub(super) settings: Queue,
    pub(super) store: Arc<Store>,
    pub(super) takeover: Takeover,
}

#[derive(Debug)]
pub(crate) struct Dispatcher {
    candidate: AnyPid,
    settings: Queue,
    store: Arc<Store>,
    tables: Tables,
    workers: Workers,
    /// `None` during the takeover, and while a step is being committed.
    head: Option<Head>,
    /// The requests that the step in progress will answer.
    confirmable: Vec<Reply<Response>>,
    stepped_at: Instant,
    /// The task that waits for a change of the rows.
    watch: Option<TaskRef>,
    alarm: Option<Timeout>,
    is_retiring: bool,
}

#[derive(Debug)]
struct TakenOver(Result<Option<Head>, TableError>);

#[derive(Debug)]
struct Committed(Result<Stepped, TableError>);

#[derive(Debug)]
struct RowsChanged;

#[derive(Debug)]
struct JobDue;

/// Tells a dispatcher to start no more jobs, and to exit when the workers that shut down have reported theirs. Other
/// workers keep their outcomes for the next dispatcher.
#[derive(Debug)]
pub(super) struct Retire;

#[actor(name = "starlings.dispatcher", spawnable = false, capacity = 65_536, crate = starlings_runtime)]
impl Dispatcher {
    fn init(appointment: Appointment, cx: &mut Cx<Self>) -> Self {
        let Appointment { candidate, settings, store, takeover } = appointment;
        let tables = Tables::of(cx.node());
        cx.monitor(&candidate);
        cx.task(leaving(cx.node().clone()));
        cx.task({
            let (tables, store, me) = (tables.clone(), Arc::clone(&store), AnyPid::from(cx.pid()));
            async move { TakenOver(tables.transaction(|tx| store.take_over(tx, &me, takeover)).await) }
        });
        Self {
            workers: Workers::new(settings.source(), cx),
            candidate,
            settings,
            store,
            tables,
            head: None,
            confirmable: Vec::new(),
            stepped_at: Instant::now(),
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

    #[call]
    fn progress(&self, job: JobId) -> Option<f32> {
        self.workers.roster.progress(job)
    }

    #[info]
    fn taken_over(&mut self, done: TaskDone<TakenOver>, cx: &mut Cx<Self>) -> Result<()> {
        let head = match done.result?.0 {
            Ok(Some(head)) => head,
            Ok(None) => return Err(ExitReason::Normal),
            Err(error) => return Err(self.resign(&error, cx.node())),
        };
        let snapshot = self.tables.reserved_snapshot().ok_or(ExitReason::Normal)?;
        self.inherit_attempts(&snapshot);
        let group = self.settings.source().registered_name();
        cx.node().groups().join(&group, &cx.pid()).map_err(ExitReason::error)?;
        let (node, queue) = (cx.node().name(), Escaped(self.store.name()));
        tracing::info!(%node, %queue, epoch = head.epoch, "this node dispatches the jobs of a queue");
        self.head = Some(head);
        self.advance(cx);
        Ok(())
    }

    #[info]
    fn committed(&mut self, done: TaskDone<Committed>, cx: &mut Cx<Self>) -> Result<()> {
        let Stepped { head, claims, died } =
            done.result?.0.map_err(|error| self.resign(&error, cx.node()))?;
        let now = self.workers.now();
        for Claim { worker, assignment } in claims {
            self.workers.roster.assign(now, &worker, assignment);
        }
        for reply in self.confirmable.drain(..) {
            reply.send(Ok(Orders::default()));
        }
        if let Some((job, function)) = died.first() {
            let (node, queue) = (cx.node().name(), Escaped(self.store.name()));
            tracing::warn!(%node, %queue, %job, function = %Escaped(function), count = died.len(),
                "a job is dead: the report `dead_jobs` shows its last error");
        }
        self.head = Some(head);
        self.stepped_at = Instant::now();
        self.advance(cx);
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
        self.advance(cx);
    }

    #[info]
    fn node_leaves(&mut self, _done: TaskDone<Leaving>, cx: &mut Cx<Self>) {
        self.workers.on_tick(None, cx);
        self.advance(cx);
    }
}

impl Dispatcher {
    /// Logs why this dispatcher exits. The exit is normal, because a candidate replaces it.
    fn resign(&self, error: &TableError, node: &Node) -> ExitReason {
        let (name, queue) = (node.name(), Escaped(self.store.name()));
        if matches!(error, TableError::Replaced | TableError::Closed) {
            tracing::debug!(node = %name, %queue, "this node no longer dispatches the jobs of a queue");
        } else {
            tracing::warn!(node = %name, %queue, %error, "cannot dispatch the jobs of a queue; running jobs continue, and a node takes over again when the tables work");
        }
        ExitReason::Normal
    }

    fn inherit_attempts(&mut self, snapshot: &ReservedSnapshot) {
        let now = self.workers.now();
        for job in self.store.running_jobs(snapshot) {
            if let Some(status) = self.store.peek_status(snapshot, job)
                && let Some(options) = self.store.peek_options(snapshot, job)
                && let Phase::Running { worker, .. } = &status.phase
            {
                let attempt = AttemptId { job, number: status.attempt };
                self.workers.roster.inherit(now, worker, attempt, options.timeout_ms);
            }
        }
    }

    /// Begins a step if there is anything to commit, and otherwise waits for a reason to look again.
    fn advance(&mut self, cx: &Cx<Self>) {
        if let Some(head) = self.head.take() {
            let Some(snapshot) = self.tables.reserved_snapshot() else {
                return cx.stop(ExitReason::Normal);
            };
            let step = self.plan(&head, &snapshot, cx.node());
            self.confirmable = self.workers.take_confirmable();
            if self.is_needed(&step, &snapshot) {
                let (tables, store) = (self.tables.clone(), Arc::clone(&self.store));
                cx.task(
                    async move { Committed(tables.transaction(|tx| store.step(tx, &step)).await) },
                );
            } else if self.is_retiring && !self.workers.roster.has_draining_worker() {
                cx.stop(ExitReason::Normal);
            } else {
                self.wait(&step, &snapshot, cx);
                self.head = Some(head);
            }
        }
        self.workers.deliver();
    }

    fn plan(&mut self, head: &Head, snapshot: &ReservedSnapshot, node: &Node) -> Step {
        let now = node.platform().wall_clock();
        let controls = self.store.peek_controls(snapshot);
        for job in self.store.cancelled_jobs(snapshot) {
            self.workers.roster.cancel_job(job);
        }
        let mut head =
            Head { answered: controls.requests, is_leaving: node.is_leaving(), ..head.clone() };
        let roster = &mut self.workers.roster;
        let ended = roster.take_ended(STEP_JOBS_MAX);
        let mut room = self.settings.limit.saturating_sub(roster.unrecorded_len());
        let rate = self.settings.rate;
        if let Some(rate) = rate {
            // This changes the head only if the clock has gone back.
            head.bucket_full_at = head.bucket_full_at.min(rate.clamp(head.bucket_full_at, now));
            room = room.min(rate.available(head.bucket_full_at, now));
        }
        let count_max =
            if controls.is_paused || self.is_retiring { 0 } else { room.min(STEP_JOBS_MAX) };
        let due_jobs = |function: &str| self.store.due_jobs(snapshot, function, micros(now));
        let random = node.platform().random();
        Step {
            head,
            now,
            random,
            rate,
            ended,
            picks: pick(roster.offers(), count_max, random, due_jobs),
            expired: self.store.expired_jobs(snapshot, micros(now)).take(STEP_JOBS_MAX).collect(),
            is_full: self.store.is_full(snapshot),
        }
    }

    fn is_needed(&self, step: &Step, snapshot: &ReservedSnapshot) -> bool {
        let has_changes = step.ended.len() + step.picks.len() + step.expired.len() > 0;
        has_changes
            || !self.confirmable.is_empty()
            || self.store.peek_head(snapshot).as_ref() != Some(&step.head)
            || self.store.peek_controls(snapshot).is_full != step.is_full
            || self.stepped_at.elapsed() >= CHECK_INTERVAL
    }

    /// Waits for a change of the rows, for the next due time, or for the rate limit.
    fn wait(&mut self, step: &Step, snapshot: &ReservedSnapshot, cx: &Cx<Self>) {
        let functions = self.workers.wanted_functions().into_iter();
        let due_times = functions.filter_map(|function| self.store.next_due(snapshot, function));
        let for_job = due_times.filter_map(|due| Duration::from_micros(due).checked_sub(step.now));
        let for_rate = step.rate.map(|rate| rate.wait(step.head.bucket_full_at, step.now));
        let delay = for_job.chain(for_rate).filter(|delay| !delay.is_zero()).min();
        self.alarm = delay.filter(|it| *it < CHECK_INTERVAL).map(|it| cx.timeout(it, JobDue));
        if self.watch.is_none() {
            let seen = Some(self.store.version(snapshot));
            let (node, tables, store) =
                (cx.node().clone(), self.tables.clone(), self.store.clone());
            self.watch = Some(cx.task(async move {
                let version = || tables.reserved_snapshot().map(|it| store.version(&it));
                node.state_waiters().until(|| version() != seen).await;
                RowsChanged
            }));
        }
    }
}

/// Asks the dispatcher for the progress of a running job.
pub(crate) async fn progress(node: &Node, queue: &str, job: JobId) -> Option<f32> {
    let Endpoint::Queue(pid) = Endpoint::find(node, &Source::Queue(queue.to_owned()))? else {
        return None;
    };
    pid.progress(job).timeout(PROGRESS_TIMEOUT).await.ok()?
}
