//! Starting instances. Each gets its mailbox at once, and runs `init` when its predecessor has exited and the window has
//! room.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use starlings_runtime::service::{Handoff, Hosted, Need, OnStart, Recipient};
use starlings_runtime::{AnyPid, Cx, DeadLetterReason, ExitReason, SpawnError};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::table::{Asker, Current, Instance, InstanceId, Pause, Phase, Stage, Usage};
use super::troubles::Trouble;
use super::{Failure, Found, Host, Refusal};
use crate::proto::Shard;
use crate::proto::window::Window;

/// The delay before the next start, after a failed start or an exit that could repeat at once. A broken key therefore costs
/// one `init` per second.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

/// After this many failed starts in a row, the casts that wait for a key become dead letters.
const FAILURES_MAX: u32 = 30;

/// The longest time for which senders use a pid without asking again. It is half of the idle time if that is less.
const LEASE_MAX: Duration = Duration::from_secs(60);

/// The instances that run `init`, and those that wait for their turn.
pub(super) struct Starts {
    pub(super) window: Window,
    running: BTreeSet<InstanceId>,
    /// May hold keys that no longer wait.
    queue: VecDeque<Arc<str>>,
    last_id: u64,
    unawaited: Unawaited,
}

/// The newest instance, if neither a sender nor a queued instance waits for its `init`.
///
/// Its success does not wake the host. The instance usually replies to a call next, and if one poll wakes two tasks, tokio
/// wakes another thread, which takes about a sixth of the time of a first call.
#[derive(Clone, Default)]
struct Unawaited(Arc<AtomicU64>);

impl Unawaited {
    fn set(&self, id: InstanceId) {
        self.0.store(id.0, Ordering::Relaxed);
    }

    /// Instances are numbered from 1.
    fn clear(&self) {
        self.set(InstanceId(0));
    }

    fn is(&self, id: InstanceId) -> bool {
        self.0.load(Ordering::Relaxed) == id.0
    }
}

/// `init` has finished.
#[derive(Debug)]
pub(super) struct Started {
    key: Arc<str>,
    id: InstanceId,
    /// The time at which it has succeeded, or the error.
    outcome: Result<Instant, SpawnError>,
}

/// An instance has exited. This follows a successful [`Started`].
#[derive(Debug)]
pub(super) struct Exited {
    pub(super) key: Arc<str>,
    pub(super) id: InstanceId,
    pub(super) reason: Option<ExitReason>,
    pub(super) has_taken_messages: bool,
    /// Whether it has run for less than [`PAUSE`].
    pub(super) is_young: bool,
}

/// `init` waits for another actor, which may be queued behind it.
#[derive(Debug)]
pub(super) struct Blocked(pub(super) InstanceId);

/// The pause of a key is over.
#[derive(Debug)]
pub(super) struct PauseOver {
    key: Arc<str>,
    after: InstanceId,
}

impl Starts {
    pub(super) fn new(limit: usize) -> Self {
        let running = BTreeSet::new();
        let queue = VecDeque::new();
        Self {
            window: Window::new(limit),
            running,
            queue,
            last_id: 0,
            unawaited: Unawaited::default(),
        }
    }

    /// How many instances have been created.
    pub(super) const fn count(&self) -> u64 {
        self.last_id
    }

    pub(super) fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    fn has_room(&self) -> bool {
        self.window.has_room(self.running.len())
    }
}

impl Host {
    /// Returns the current instance of a key for a sender, and creates it if necessary.
    pub(super) fn instance_for(
        &mut self,
        key: &str,
        cx: &Cx<Self>,
    ) -> Result<&mut Current, Refusal> {
        let shard = self.open_shard_of(key).ok_or(Refusal::Later)?;
        if let Some(failure) = self.table.pause(shard, key).and_then(|it| it.failure.clone()) {
            return Err(Refusal::Start(failure));
        }
        self.ensure_instance(shard, key, cx);
        let current = self.table.current(shard, key).ok_or(Refusal::Full)?;
        if let Phase::Running(usage) = &mut current.phase {
            usage.used_at = Instant::now();
        }
        Ok(current)
    }

    /// Returns the stopping instance of a key, here or on an earlier host, if it still receives the key's messages.
    pub(super) fn settling_instance(&mut self, key: &str, cx: &Cx<Self>) -> Option<AnyPid> {
        let shard = self.open_shard_of(key)?;
        if self
            .table
            .current(shard, key)
            .is_some_and(|it| !matches!(it.phase, Phase::Waiting { .. }))
        {
            return None;
        }
        if let Some(stopping) = self.table.stopping(shard, key).filter(|it| !it.is_late) {
            let Instance { pid, handoff, .. } = &stopping.instance;
            return pid.clone().filter(|_| handoff.is_settling());
        }
        let awaited = self.table.awaited_mut(shard, key)?;
        let serial = awaited.may_be_running(shard, cx).then_some(awaited.settling)??;
        Some(AnyPid::unbound(awaited.on.clone(), serial))
    }

    /// Answers a sender's request for the pid of a key.
    pub(super) fn answer(&mut self, key: &str, need: Need, asker: Asker, cx: &Cx<Self>) {
        let idle = self.rules.idle;
        let current = match self.instance_for(key, cx) {
            Ok(current) => current,
            Err(refusal) => return asker.send(Err(refusal)),
        };
        let is_ready = need == Need::Mailbox || matches!(current.phase, Phase::Running(_));
        match &current.instance.pid {
            Some(pid) if is_ready => asker.send(Ok(found(pid, idle))),
            Some(_) | None => {
                if current.askers.len() == current.askers.capacity() {
                    current.askers.retain(|asker| !asker.is_given_up());
                }
                current.askers.push(asker);
                self.starts.unawaited.clear();
            }
        }
    }

    /// Does what is due for a key after one of its instances has exited, or after something else has stopped blocking it.
    pub(super) fn continue_key(&mut self, shard: Shard, key: &str, cx: &Cx<Self>) {
        match self.table.stage(shard) {
            Stage::Open => {
                if self.table.current(shard, key).is_some() {
                    self.queue_start(shard, key, cx);
                } else if self.is_wanted(shard, key) && self.table.pause(shard, key).is_none() {
                    self.ensure_instance(shard, key, cx);
                }
            }
            Stage::Draining if self.table.all_stopping(shard).all(|(_, it)| it.is_late) => {
                self.release(shard);
            }
            Stage::Draining | Stage::Closed => {}
        }
    }

    /// Whether a key needs an instance although no sender has asked for one.
    fn is_wanted(&self, shard: Shard, key: &str) -> bool {
        self.table.is_kept(shard, key) || self.table.has_backlog(shard, key)
    }

    pub(super) fn has_room_for(&mut self, shard: Shard, key: &str) -> bool {
        self.table.counts().actors < self.rules.actors_max
            || self.table.current(shard, key).is_some()
            || self.table.stopping(shard, key).is_some()
            || self.table.pause(shard, key).is_some_and(|pause| pause.failure.is_some())
    }

    /// Creates the current instance of a key, unless it has one or the node is full.
    fn ensure_instance(&mut self, shard: Shard, key: &str, cx: &Cx<Self>) {
        // Accepted casts are not dropped for lack of room.
        if !self.has_room_for(shard, key) && !self.table.has_backlog(shard, key) {
            let why = "this keyed actor type has reached `max_actors` on this node: add nodes, shorten `idle`, or raise the limit";
            self.troubles.note(Trouble::NoRoom, 1, (Some(key), &why), cx.node());
        } else if self.table.current(shard, key).is_none() {
            self.create(shard, key.into(), cx);
            self.check_skew(shard, key, cx.node());
        }
    }

    fn create(&mut self, shard: Shard, key: Arc<str>, cx: &Cx<Self>) {
        self.starts.last_id += 1;
        let id = InstanceId(self.starts.last_id);
        let handoff = Arc::<Handoff>::default();
        handoff.set_name(Arc::clone(&self.rules.kind), Arc::clone(&key));
        for value in self.table.take_values(shard, &key) {
            handoff.give(value);
        }
        let node = cx.node().clone();
        let host = self.pid.clone();
        handoff.set_host(host.clone(), self.rules.shutdown);
        handoff.on_wait(Box::new(move || _ = node.notify(&host, Blocked(id))));

        let is_free = self.starts.has_room() && !self.starts.has_queue();
        let start = (!is_free || self.is_blocked(shard, &key, cx)).then(|| {
            let (start, allowed) = oneshot::channel();
            handoff.start_if(Box::pin(async { allowed.await.or(Err(SpawnError::ShuttingDown)) }));
            start
        });
        let must_wait = start.is_some();
        if !must_wait {
            self.starts.unawaited.set(id);
        }
        let unawaited = self.starts.unawaited.clone();
        let on_start = report_start(Arc::clone(&key), id, Arc::clone(&handoff), unawaited, cx);
        let start_timeout = self.rules.start_timeout;
        let hosted = Hosted { handoff: Arc::clone(&handoff), start_timeout, on_start };
        let pid = (self.rules.start)(cx.node(), &key, hosted);
        let phase = if let Some(start) = start {
            let _untimed = pid.as_ref().and_then(|pid| cx.node().queue_start(pid));
            Phase::Waiting { start, _untimed }
        } else {
            self.starts.running.insert(id);
            Phase::Starting
        };
        let failures = self.table.pause(shard, &key).map_or(0, |pause| pause.failures);
        let instance = Instance { id, pid, handoff, failures };
        let current = Current { instance, phase, askers: Vec::new() };
        self.table.add_current(shard, Arc::clone(&key), current);
        if must_wait {
            self.queue_start(shard, &key, cx);
        }
    }

    /// Whether a key must not start an instance, because an earlier one may still be running or has just failed.
    fn is_blocked(&mut self, shard: Shard, key: &str, cx: &Cx<Self>) -> bool {
        self.table.stopping(shard, key).is_some()
            || self.table.pause(shard, key).is_some()
            || self.table.awaited_mut(shard, key).is_some_and(|it| it.may_be_running(shard, cx))
    }

    fn may_start(&mut self, shard: Shard, key: &str, cx: &Cx<Self>) -> bool {
        self.table.current(shard, key).is_some_and(|it| matches!(it.phase, Phase::Waiting { .. }))
            && !self.is_blocked(shard, key, cx)
    }

    fn queue_start(&mut self, shard: Shard, key: &str, cx: &Cx<Self>) {
        if self.may_start(shard, key, cx) {
            self.starts.queue.push_back(key.into());
            self.starts.unawaited.clear();
            self.start_queued(cx);
        }
    }

    /// Lets queued instances run `init` while the window has room.
    pub(super) fn start_queued(&mut self, cx: &Cx<Self>) {
        while self.starts.has_room()
            && let Some(key) = self.starts.queue.pop_front()
        {
            let shard = self.shard_of(&key);
            if self.may_start(shard, &key, cx)
                && let Some(current) = self.table.current(shard, &key)
                && let Phase::Waiting { start, .. } =
                    std::mem::replace(&mut current.phase, Phase::Starting)
            {
                self.starts.running.insert(current.instance.id);
                let _ = start.send(());
            }
        }
        self.keep_ticking(cx);
    }

    /// An instance no longer counts towards the window.
    pub(super) fn leave_window(&mut self, id: InstanceId, cx: &Cx<Self>) {
        if self.starts.running.remove(&id) {
            self.starts.window.on_finished();
            self.start_queued(cx);
        }
    }

    pub(super) fn on_started(&mut self, Started { key, id, outcome }: Started, cx: &Cx<Self>) {
        self.leave_window(id, cx);
        let shard = self.shard_of(&key);
        let idle = self.rules.idle;
        let is_open = self.table.stage(shard) == Stage::Open;
        let current = self.table.current(shard, &key).filter(|it| it.instance.id == id);
        match (current, outcome) {
            (Some(current), Ok(at)) => {
                current.phase = Phase::Running(Usage { used_at: at, handled: 0 });
                let pid = current.instance.pid.as_ref().filter(|_| is_open);
                for asker in std::mem::take(&mut current.askers) {
                    asker.send(pid.map(|pid| found(pid, idle)).ok_or(Refusal::Later));
                }
            }
            (None, Ok(_)) => {}
            (current, Err(error)) => {
                let failure = Failure::new(&error);
                for asker in current.map(|it| std::mem::take(&mut it.askers)).unwrap_or_default() {
                    asker.send(Err(if is_open {
                        Refusal::Start(failure.clone())
                    } else {
                        Refusal::Later
                    }));
                }
                let Some(failures) = self.remove_exited(shard, &key, id) else { return };
                self.troubles.note(Trouble::FailedStart, 1, (Some(&key), &error), cx.node());
                // Casts outlast an outage of the store.
                let counts = !matches!(&error, SpawnError::InitFailed(it) if it.kind() == ExitReason::NO_STORE);
                let failures = failures + u32::from(counts);
                let pause = Pause { after: id, failure: Some(failure), failures };
                self.continue_after_exit(shard, key, Some(pause), cx);
            }
        }
    }

    /// Starts no instance of a key for a while.
    pub(super) fn pause(&mut self, shard: Shard, key: Arc<str>, mut pause: Pause, cx: &Cx<Self>) {
        // A successor that is already waiting gives its casts back, so that they wait with the key.
        if let Some(waiting) = self.table.take_current(shard, &key) {
            self.stop(shard, Arc::clone(&key), waiting, cx);
        }
        if pause.failures >= FAILURES_MAX {
            let exits = "the actor exits before it handles a message";
            self.drop_backlog(shard, &key, pause.failure.as_ref().map_or(exits, |it| &it.text));
            pause.failures = 0;
        }
        cx.send_after(PAUSE, PauseOver { key: Arc::clone(&key), after: pause.after });
        self.table.add_pause(shard, key, pause);
    }

    pub(super) fn on_pause_over(&mut self, PauseOver { key, after }: PauseOver, cx: &Cx<Self>) {
        let shard = self.shard_of(&key);
        if self.table.pause(shard, &key).is_some_and(|pause| pause.after == after) {
            // First, so that the new instance takes over the count of failures.
            if self.table.stage(shard) == Stage::Open && self.is_wanted(shard, &key) {
                self.ensure_instance(shard, &key, cx);
            }
            self.table.take_pause(shard, &key);
            self.queue_start(shard, &key, cx);
        }
    }

    fn drop_backlog(&mut self, shard: Shard, key: &str, why: &str) {
        let to = Recipient { kind: Some(&self.rules.kind), name: key };
        for chunk in self.table.take_backlog(shard, key) {
            let reason = DeadLetterReason::CannotStart(why.to_owned());
            self.service.node().drop_backlog(to, &chunk, &reason);
        }
    }
}

/// Returns the callback that sends the host [`Started`], and later [`Exited`].
fn report_start(
    key: Arc<str>,
    id: InstanceId,
    handoff: Arc<Handoff>,
    unawaited: Unawaited,
    cx: &Cx<Host>,
) -> OnStart {
    let node = cx.node().clone();
    let host = AnyPid::from(cx.pid());
    Box::new(move |outcome| {
        let pid = outcome.as_ref().ok().copied();
        let started_at = Instant::now();
        let outcome = outcome.map(|_| started_at);
        let started = Started { key: Arc::clone(&key), id, outcome };
        node.notify_lazily(&host, started, &|| pid.is_none() || !unawaited.is(id));
        if let Some(pid) = pid {
            node.clone().at_end(pid, move || {
                let reason = handoff.exit_reason();
                let has_taken_messages = handoff.has_taken_messages();
                let is_young = started_at.elapsed() < PAUSE;
                node.notify(&host, Exited { key, id, reason, has_taken_messages, is_young });
            });
        }
    })
}

fn found(pid: &AnyPid, idle: Duration) -> Found {
    let lease_ms = u32::try_from(LEASE_MAX.min(idle / 2).as_millis()).unwrap_or(u32::MAX);
    Found { serial: pid.serial(), lease_ms }
}
