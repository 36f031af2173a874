//! Creates instances, and learns of their starts and exits.
//!
//! Each instance gets its mailbox at once, and runs `init` when its predecessor has exited and the window has room.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use starlings_runtime::internal::hosting::{
    FinalExit, Handoff, Hosted, NodeForHosting, OnStart, QueuedStart,
};
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::{NodeForServices, START_PAUSE};
use starlings_runtime::{Cx, ExitReason, SpawnError};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Host;
use super::troubles::Trouble;
use crate::proto::life::{End, Ending, Event, Instance};
use crate::proto::window::Window;
use crate::proto::{Failure, Shard};

/// Keeps an instance from running `init`, and its start from timing out. The start fails if this is dropped.
pub(super) struct Gate {
    open: oneshot::Sender<Result<(), SpawnError>>,
    _untimed: Option<QueuedStart>,
}

/// The instances that run `init`, and those that wait for room in the window.
pub(super) struct Starts {
    pub(super) window: Window,
    running: OrdSet<u64>,
    /// May hold keys that no longer wait.
    queue: VecDeque<Arc<str>>,
    /// Also the number of instances that have been created.
    pub(super) last_id: u64,
    /// The newest instance that was created before the latest connection to a node.
    last_id_before_connection: u64,
    /// The newest instance, if neither a sender nor a queued instance waits for its `init`. Instances are numbered from 1.
    ///
    /// Its success does not wake the host. The instance usually replies to a call next, and if one poll wakes two tasks, tokio
    /// wakes another thread, which takes about a sixth of the time of a first call.
    unawaited: Arc<AtomicU64>,
}

/// What has become of an instance.
#[derive(Debug)]
pub(super) struct Reported {
    shard: Shard,
    key: Arc<str>,
    id: u64,
    outcome: Outcome,
}

#[derive(Debug)]
enum Outcome {
    Started(Instant),
    Failed(SpawnError),
    /// This follows `Started`, with the number of messages that the instance has taken.
    Exited(Ending, u64),
}

/// `init` waits for another actor, which may be queued behind it.
#[derive(Debug)]
pub(super) struct Blocked(pub(super) u64);

impl Starts {
    pub(super) fn new(limit: usize) -> Self {
        let (running, queue, unawaited) = Default::default();
        Self {
            window: Window::new(limit),
            running,
            queue,
            last_id: 0,
            last_id_before_connection: 0,
            unawaited,
        }
    }

    /// Makes the end of every `init` wake the host.
    pub(super) fn await_newest(&self) {
        self.unawaited.store(0, Ordering::Relaxed);
    }

    pub(super) fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Whether a new instance may run `init` at once.
    pub(super) fn is_free(&self) -> bool {
        self.has_room() && !self.has_queue()
    }

    fn has_room(&self) -> bool {
        self.window.has_room(self.running.len())
    }

    /// Lets an instance run `init`, or makes its start fail.
    pub(super) fn open(&mut self, id: u64, gate: Gate, outcome: Result<(), SpawnError>) {
        self.running.insert(id);
        let _ = gate.open.send(outcome);
    }
}

impl Host {
    pub(super) fn has_room_for(&self, shard: Shard, key: &str) -> bool {
        !self.is_full() || self.table.life(shard, key).is_some_and(|life| life.census().actors > 0)
    }

    /// Creates an instance, and its gate if it must wait.
    pub(super) fn create(
        &mut self,
        shard: Shard,
        key: &Arc<str>,
        failures: u32,
        must_wait: bool,
    ) -> (Instance<Arc<Handoff>>, Option<Gate>) {
        self.starts.last_id += 1;
        let id = self.starts.last_id;
        let args = self.begin_instance(shard, key, id);
        let handoff = Arc::<Handoff>::default();
        handoff.set_name(Arc::clone(&self.rules.kind), Arc::clone(key));
        for value in self.table.take_values(shard, key) {
            handoff.give(value);
        }
        let (node, host) = (self.service.node().clone(), self.pid.clone());
        handoff.set_host(host.clone(), self.rules.shutdown);
        if self.rules.pins_parents() {
            handoff.report_next_child();
        }
        handoff.on_wait(Box::new(move || _ = node.notify(&host, Blocked(id))));

        let open = must_wait.then(|| {
            let (open, opened) = oneshot::channel();
            handoff.start_if(Box::pin(async { opened.await.or(Err(SpawnError::ShuttingDown))? }));
            open
        });
        if !must_wait {
            self.starts.unawaited.store(id, Ordering::Relaxed);
            self.starts.running.insert(id);
            if let Err(error) = self.begin_tenure(key, id, &handoff) {
                handoff.start_if(Box::pin(async { Err(error) }));
            }
        }
        let on_start = self.report_start(shard, Arc::clone(key), id, Arc::clone(&handoff));
        let start_timeout = self.rules.start_timeout;
        let hosted = Hosted { handoff: Arc::clone(&handoff), start_timeout, on_start };
        let node = self.service.node();
        let pid = (self.rules.start)(node, key, args.as_ref(), hosted);
        if let (Some(pid), Some(_)) = (&pid, &self.residents) {
            node.set_final_exit(pid, FinalExit::IfNormal);
        }
        let untimed = || pid.as_ref().and_then(|pid| node.queue_start(pid));
        let gate = open.map(|open| Gate { open, _untimed: untimed() });
        (Instance { id, pid, handoff, failures }, gate)
    }

    pub(super) fn queue_start(&mut self, key: &Arc<str>, cx: &Cx<Self>) {
        self.starts.queue.push_back(Arc::clone(key));
        self.starts.await_newest();
        self.start_queued(cx);
    }

    /// Lets queued instances run `init` while the window has room.
    pub(super) fn start_queued(&mut self, cx: &Cx<Self>) {
        while self.starts.has_room()
            && let Some(key) = self.starts.queue.pop_front()
        {
            self.report(self.shard_of(&key), &key, Event::Admitted, cx);
        }
        self.keep_ticking(cx);
    }

    /// Keeps the failures of the starts that began before a node connected from reaching later callers.
    pub(super) fn outdate_starts(&mut self, cx: &Cx<Self>) {
        self.starts.last_id_before_connection = self.starts.last_id;

        // Every paused key has a deadline.
        for (_, shard, key) in self.table.deadlines.clone() {
            self.report(shard, &key, Event::Reconnected, cx);
        }
    }

    /// An instance no longer counts towards the window.
    pub(super) fn leave_window(&mut self, id: u64, cx: &Cx<Self>) {
        if self.starts.running.remove(&id) {
            self.starts.window.on_finished();
            self.start_queued(cx);
        }
    }

    pub(super) fn on_reported(&mut self, reported: Reported, cx: &Cx<Self>) {
        let Reported { shard, key, id, outcome } = reported;
        self.leave_window(id, cx);

        let ending = match outcome {
            Outcome::Started(at) => {
                self.on_resident_started(shard, &key, id);
                let at = self.service.time_of(at);
                let life = self.table.shard_mut(shard).lives.get_mut(&key);
                if !life.is_some_and(|life| life.try_mark_started(id, at)) {
                    self.report(shard, &key, Event::Started { id, at }, cx);
                }
                return;
            }
            Outcome::Failed(error) => {
                let counts = !matches!(&error, SpawnError::InitFailed(it) if it.kind() == ExitReason::NO_STORE);
                let end = if !counts && id <= self.starts.last_id_before_connection {
                    End::OutdatedStart
                } else {
                    End::FailedStart { failure: Failure::new(&error), counts }
                };
                let reason =
                    if let SpawnError::InitFailed(reason) = error { Some(reason) } else { None };
                Ending { reason, end, has_worked: false, was_passivated: false }
            }
            Outcome::Exited(ending, taken) => {
                let reason = ending.reason.as_ref();
                if reason.is_some_and(ExitReason::is_normal) {
                    self.apply(&key, cx, |rules, view| rules.on_finishing(view, id, taken));
                }
                self.passivations += u64::from(ending.was_passivated);
                if let Some(reason @ (ExitReason::Error(_) | ExitReason::Panic(_))) = reason {
                    self.troubles.note(Trouble::Crash, 1, (Some(&key), &reason), cx.node());
                }
                ending
            }
        };

        if self.residents.is_some() {
            self.apply(&key, cx, |rules, view| rules.on_exit(view, id, ending));
        } else {
            self.report(shard, &key, Event::Ended { id, end: ending.end }, cx);
        }
    }

    /// Returns the callback that tells the host the outcome of `init`, and later the exit.
    fn report_start(&self, shard: Shard, key: Arc<str>, id: u64, handoff: Arc<Handoff>) -> OnStart {
        let (node, host) = (self.service.node().clone(), self.pid.clone());
        let unawaited = Arc::clone(&self.starts.unawaited);
        Box::new(move |outcome| {
            let pid = outcome.as_ref().ok().copied();
            let started_at = Instant::now();
            let outcome = outcome.map_or_else(Outcome::Failed, |_| Outcome::Started(started_at));
            let is_urgent = || pid.is_none() || unawaited.load(Ordering::Relaxed) != id;
            let reported = Reported { shard, key: Arc::clone(&key), id, outcome };
            node.notify_lazily(&host, reported, &is_urgent);
            let Some(pid) = pid else { return };
            node.clone().at_end(pid, move || {
                let taken = handoff.taken_messages();
                let is_young = started_at.elapsed() < START_PAUSE;
                let end = End::Exit { was_used: taken > 0, is_young };

                // An error, a panic or a reason of the program's own is taken to come from the last message.
                let reason = handoff.exit_reason().map(|reason| judged_reason(reason, &handoff));
                let has_crashed = matches!(
                    reason,
                    Some(ExitReason::Error(_) | ExitReason::Panic(_) | ExitReason::Custom { .. })
                );
                let has_worked = taken > u64::from(has_crashed);
                let was_passivated =
                    reason.as_ref().is_some_and(|reason| handoff.was_passivated(reason));
                let ending = Ending { reason, end, has_worked, was_passivated };
                let outcome = Outcome::Exited(ending, taken);
                node.notify(&host, Reported { shard, key, id, outcome });
            });
        })
    }
}

/// An instance that finishes in a handler which its host has interrupted exits with the host's reason, but counts as finished.
pub(super) fn judged_reason(reason: ExitReason, handoff: &Handoff) -> ExitReason {
    let has_finished = reason == ExitReason::Shutdown && handoff.has_finished();
    if has_finished { ExitReason::Normal } else { reason }
}
