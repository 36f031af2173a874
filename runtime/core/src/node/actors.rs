//! Starting, stopping and tearing down actors.

use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::Node;
use crate::actor::Actor;
use crate::actor::info::{Event, Info};
use crate::bond::monitor::Monitor;
use crate::bond::signal::Signal;
use crate::error::SpawnError;
use crate::life::actor_task::ActorTask;
use crate::life::awaiting::{self, Observed};
use crate::life::cell::{ActorCell, AnyCell};
use crate::life::core::{Core, ExitCleanup};
use crate::life::draining::SKIP_PENDING_REPLIES;
use crate::life::ending::ExitReporter;
use crate::life::handoff::Handoff;
use crate::life::hosting;
use crate::life::spawn::Options;
use crate::life::spawn_reply::{SpawnReceiver, SpawnReply};
use crate::message::trace::{self, CapturedTrace};
use crate::node::problems::{Loss, Problem};
use crate::node::timers::{TimerAction, TimerKey, saturating_add};
use crate::panics::discard;
use crate::pid::{AnyPid, Pid};
use crate::proto::bonds::ExitNotifications;
use crate::reason::ExitReason;
use crate::remote::carrier::{BoxFuture, LaneKey};
use crate::remote::sender::{self, AsActor};
use crate::remote::wire::Header;
use crate::supervisor::is_supervisor;

/// Stopping actors.
impl Node {
    /// Asks a local or remote actor to stop after its current message; `terminate` runs.
    pub fn stop(&self, pid: &impl AsRef<AnyPid>, reason: ExitReason) {
        self.signal(&self.bound(pid.as_ref()), Signal::Stop { reason: reason.bounded() });
    }

    /// Stops an actor, waits for it to exit, and returns its exit reason.
    ///
    /// If the actor has not exited after `within`, it is killed, and this waits for up to `within` again. If no exit is
    /// seen by then, the result is `Killed`. Modelled on OTP's `gen_server:stop/3`.
    pub async fn stop_within(
        &self,
        pid: &impl AsRef<AnyPid>,
        reason: ExitReason,
        within: Duration,
    ) -> ExitReason {
        let ended = self.monitor(pid);
        self.stop(pid, reason);
        self.wait_or_kill(pid.as_ref(), ended, within, within).await
    }

    /// Stops an actor gracefully: closes its mailbox, lets it handle the queued messages, and stops it with `Shutdown`.
    ///
    /// The time limit and the result are those of [`Node::stop_within`]. Meanwhile, senders get `NoProc`, but events such
    /// as downs and timers still arrive. Messages that a guard still postpones at the end are not handled, and calls among
    /// them fail with `Down(Shutdown)`.
    ///
    /// If the actor has tasks or timers, the drain also waits for its unanswered calls, for up to nine tenths of `within`.
    /// The actor's supervisor does not restart it, just as after `terminate_child`.
    /// It starts again with `restart_child`, or when a sibling's restart includes it under `one_for_all` or `rest_for_one`.
    pub async fn drain(&self, pid: &impl AsRef<AnyPid>, within: Duration) -> ExitReason {
        let pid = self.bind(pid.as_ref());
        let mut ended = self.monitor(&pid);
        self.signal(&pid, Signal::Drain { reason: ExitReason::Shutdown });
        let rest = within / 10;
        if let Some(down) = self.timeout(within - rest, &mut ended).await {
            return down.reason;
        }
        self.signal(&pid, Signal::Drain { reason: SKIP_PENDING_REPLIES });
        self.wait_or_kill(&pid, ended, rest, within).await
    }

    /// Waits up to `before` for an actor to exit, then kills it and waits up to `after`.
    async fn wait_or_kill(
        &self,
        pid: &AnyPid,
        mut ended: Monitor,
        before: Duration,
        after: Duration,
    ) -> ExitReason {
        if let Some(down) = self.timeout(before, &mut ended).await {
            return down.reason;
        }
        self.kill(pid);
        let down = self.timeout(after, ended).await;
        let lingering = || self.cell_of(pid)?.core().lingering_reason();
        down.map(|down| down.reason).or_else(lingering).unwrap_or(ExitReason::Killed)
    }

    /// Casts a message to a local or remote actor after a delay, even if the caller has exited by then.
    /// [`DelayedCast::cancel`] cancels it. The caller does not learn whether the cast fails.
    /// The Erlang equivalent is `erlang:send_after/3`.
    pub fn cast_after<A: Actor>(
        &self,
        pid: &Pid<A>,
        after: Duration,
        message: A::Message,
    ) -> DelayedCast {
        let node = self.clone();
        let pid = pid.clone();
        // Cast in a separate task, because encoding and dropping a message run the program's code, which may panic.
        let cast = CapturedTrace::carry(async move {
            if let Err(error) = pid.cast(message) {
                let node = pid.any().node();
                tracing::debug!(%node, %pid, %error, "cannot send a delayed cast");
            }
        });
        let cast = move || drop(node.run(cast));
        let due = saturating_add(Instant::now(), after);
        let cast = Box::new(cast);
        DelayedCast { node: self.clone(), key: self.set_timer(due, TimerAction::Run(cast)) }
    }

    /// Kills a local or remote actor at its next await point.
    pub fn kill(&self, pid: &impl AsRef<AnyPid>) {
        self.signal(&self.bound(pid.as_ref()), Signal::Kill);
    }

    /// Kills a local actor at its next await point, with this reason. After a name conflict, its stale casts become dead letters.
    #[doc(hidden)]
    pub fn kill_for(&self, pid: &AnyPid, reason: ExitReason) {
        if let Some(cell) = self.cell_of(pid) {
            if reason.kind() == ExitReason::NAME_CONFLICT
                && let Some(handoff) = cell.core().handoff()
            {
                handoff.note_superseded(self);
            }
            cell.core().kill(reason);
        }
    }

    /// Sends an exit signal on behalf of the node. An actor that does not trap exits stops with this reason. Modelled
    /// on Erlang's `exit/2`.
    pub fn exit(&self, pid: &impl AsRef<AnyPid>, reason: ExitReason) {
        let from = self.0.system.get().cloned().unwrap_or_else(|| self.own_pid(0));
        let reason = reason.bounded();
        self.signal(&self.bound(pid.as_ref()), Signal::Exit { from, reason, linked: false });
    }

    /// Like [`Node::exit`] for a local actor, except that an actor that the signal would kill gets `within` to stop
    /// gracefully. A supervisor is stopped too, and takes as long as the shutdown times of its children allow.
    #[doc(hidden)]
    pub fn exit_within(&self, pid: &AnyPid, reason: ExitReason, within: Duration) {
        let Some(cell) = self.cell_of(pid) else {
            return;
        };
        if is_supervisor(cell.core()) {
            return cell.stop(reason);
        }
        if cell.core().with_bonds(|bonds| bonds.traps_exits()) == Ok(true) {
            return self.exit(pid, reason);
        }
        cell.stop(reason.clone());
        let ended = self.timeout(within, cell.core().when_exited());
        self.run(async move {
            if ended.await.is_none() {
                cell.core().kill(reason);
            }
        });
    }

    /// Puts an event into a local actor's mailbox, for its `#[info]` methods. Returns `false` if the actor does not exist.
    ///
    /// Events do not count towards the mailbox's capacity, so send only events that the actor has asked for.
    pub fn notify(&self, pid: &AnyPid, event: impl Event) -> bool {
        self.push_info(pid, Info::new(event))
    }

    /// Like [`Node::notify`], but wakes an idle actor only if `is_urgent` returns `true`. Otherwise the actor handles the
    /// event, in order, when something else wakes it.
    ///
    /// `is_urgent` is called under the mailbox's lock. So if a handler makes the event urgent, the actor either finds the
    /// event before it goes idle, or is woken.
    #[doc(hidden)]
    pub fn notify_lazily(&self, pid: &AnyPid, event: impl Event, is_urgent: &dyn Fn() -> bool) {
        if let Some(cell) = self.cell_of(pid) {
            cell.push_info_lazily(Info::new(event), is_urgent);
        }
    }

    /// Like [`Node::notify`], for an event that reports a failure: a warning is logged if the actor ignores
    /// it.
    #[doc(hidden)]
    pub fn notify_failure(&self, pid: &AnyPid, event: impl Event) -> bool {
        self.push_info(pid, Info::failure(event))
    }

    /// Like [`Node::notify`], but only if few events are waiting in the actor's mailbox. Returns `false` if too many
    /// are, or if the actor does not exist.
    #[doc(hidden)]
    pub fn offer(&self, pid: &AnyPid, event: impl Event) -> bool {
        let cell = self.cell_of(pid);
        cell.is_some_and(|cell| cell.push_unasked(Info::new(event)))
    }

    /// Whether [`Node::offer`] would accept an event right now. Check this before building an expensive event.
    #[doc(hidden)]
    #[must_use]
    pub fn has_room(&self, pid: &AnyPid) -> bool {
        let cell = self.cell_of(pid);
        cell.is_some_and(|cell| cell.has_room())
    }

    fn push_info(&self, pid: &AnyPid, info: Info) -> bool {
        let cell = self.cell_of(pid);
        cell.map(|cell| cell.push_info(info)).is_some()
    }

    /// Sets the supervisor of the node's built-in services, which is shut down after the program's actors. Returns
    /// `false` if it is already set.
    #[doc(hidden)]
    pub fn set_system(&self, supervisor: &impl AsRef<AnyPid>) -> bool {
        self.0.system.set(supervisor.as_ref().clone()).is_ok()
    }

    /// Returns the supervisor of the node's built-in services.
    #[must_use]
    pub fn system(&self) -> Option<&AnyPid> {
        self.0.system.get()
    }
}

/// A handle to a cast that `Node::cast_after` has scheduled.
#[derive(Debug)]
pub struct DelayedCast {
    node: Node,
    key: TimerKey,
}

impl DelayedCast {
    /// Cancels the cast. Returns `false` if it has already been sent.
    #[must_use = "the result says whether the cast was cancelled before it was sent"]
    pub fn cancel(self) -> bool {
        self.node.timers().cancel(self.key)
    }
}

/// The state of an actor when [`Node::start_actor`] returns.
pub(crate) struct Started<A: Actor> {
    /// The actor's cell, unless the start has already failed.
    pub(crate) cell: Option<Arc<ActorCell<A>>>,
    /// Receives the outcome of the start for a spawner that brought no channel. `None` if the actor has already
    /// started.
    pub(crate) later: Option<SpawnReceiver>,
}

/// Repeats [`Node::start_actor`] with the same arguments.
type StartLater = Box<dyn FnOnce(&Node, SpawnReply) + Send>;

/// The threads that an actor type asks to run on.
#[derive(Clone, Copy)]
struct Threads {
    on_thread: bool,
    on_service_thread: bool,
}

/// Starting and tearing down actors.
impl Node {
    /// Starts an actor on this node. `spawn_reply` gets the outcome of `init`. If a caller on this node is
    /// about to await that outcome, the first part of `init` runs at once, on the caller's stack.
    #[inline(never)]
    pub(crate) fn start_actor<A: Actor>(
        &self,
        args: A::Args,
        mut spawn_reply: SpawnReply,
    ) -> Started<A> {
        if self.is_closing() && !self.starts_while_closing(&spawn_reply.options) {
            discard(args);
            let later = spawn_reply.defer();
            spawn_reply.fail(SpawnError::ShuttingDown);
            return Started { cell: None, later };
        }
        if spawn_reply.options.is_set() && self.must_wait_for_name(&spawn_reply.options) {
            let start = move |node: &Self, reply| drop(node.start_actor::<A>(args, reply));
            return Started { cell: None, later: self.start_later(spawn_reply, Box::new(start)) };
        }
        let cell = self.add_endpoint(|pid| ActorCell::<A>::new(self, pid, &spawn_reply.options));
        self.start_in(cell, args, spawn_reply)
    }

    /// The part of [`Node::start_actor`] that follows the creation of the actor's record.
    pub(crate) fn start_in<A: Actor>(
        &self,
        cell: Arc<ActorCell<A>>,
        args: A::Args,
        spawn_reply: SpawnReply,
    ) -> Started<A> {
        self.0.counters.note_spawned();
        let options = &spawn_reply.options;
        let prepared = if options.is_set() { self.prepare(&*cell, options) } else { Ok(None) };
        let runs_inline = spawn_reply.is_awaited() && !A::ON_THREAD && self.is_entered();
        // A caller should not have to wait for the service thread: under a paused clock, its timeout would expire at
        // once.
        let runs_inline = runs_inline || A::ON_SERVICE_THREAD;
        let mut ending = ExitReporter::new(self.clone(), Arc::clone(&cell) as _, spawn_reply);
        let handoff = match prepared {
            Ok(handoff) => handoff,
            Err(error) => {
                discard(args);
                return Started { cell: None, later: ending.fail((error, ExitReason::Normal)) };
            }
        };
        let serial = cell.core().pid().serial();
        let inline = runs_inline.then(|| sender::begin_inline(serial)).flatten();
        let (mut actor_task, begun) =
            if A::HAS_SYNC_INIT && inline.is_some() && handoff.is_none() && !trace::is_wanted() {
                ActorTask::begin_sync(ending, Arc::clone(&cell), args)
            } else {
                let mut actor_task = ActorTask::new(ending, Arc::clone(&cell), args, handoff);
                let begun = if inline.is_some() { actor_task.begin() } else { Ok(()) };
                (actor_task, begun)
            };
        awaiting::collect(&cell);
        if let Err(failed) = begun {
            return Started { cell: None, later: actor_task.ending.fail(failed) };
        }
        drop(inline);
        let later = actor_task.ending.defer();
        let task =
            Box::pin(AsActor::new(serial, Observed::new(Arc::clone(&cell), actor_task.live())));
        let threads = Threads { on_thread: A::ON_THREAD, on_service_thread: A::ON_SERVICE_THREAD };
        self.host(cell.core(), task, threads);
        Started { cell: Some(cell), later }
    }

    /// Whether an exiting actor, other than the spawner, has a name that a start asks for.
    fn must_wait_for_name(&self, options: &Options) -> bool {
        let is_spawner = |owner: &dyn AnyCell| options.parent.as_ref() == Some(owner.core().pid());
        !options.has_waited_for_name
            && self.exiting_owner(&options.names).is_some_and(|owner| !is_spawner(&*owner))
    }

    /// Calls `start` when the names are free. The wait counts towards the spawn's timeout, after which the start finds the
    /// name taken.
    fn start_later(&self, mut spawn_reply: SpawnReply, start: StartLater) -> Option<SpawnReceiver> {
        let later = spawn_reply.defer();
        let node = self.clone();
        self.run(async move {
            let (began, options) = (Instant::now(), &mut *spawn_reply.options);
            node.wait_for_names(&options.names, options.timeout).await;
            options.timeout = options.timeout.saturating_sub(began.elapsed());
            options.has_waited_for_name = true;
            if spawn_reply.poll_given_up(&mut Context::from_waker(Waker::noop())).is_pending() {
                start(&node, spawn_reply);
            }
        });
        later
    }

    /// Whether an actor may start although the shutdown is stopping actors.
    ///
    /// An actor with a handoff may start: the host of a key stops that actor itself, and serves the children that stop
    /// before the host does. The node's built-in services may start too: the shutdown needs them, so they are restarted
    /// until their supervisor stops.
    pub(crate) fn starts_while_closing(&self, options: &Options) -> bool {
        let supervisor = options.parent.as_ref().filter(|pid| options.supervised && pid.is_local());
        let supervisor = supervisor.and_then(|pid| self.cell(pid.serial()));
        options.handoff.is_some()
            || options.is_stopped_by_owner
            || supervisor.is_some_and(|cell| self.is_service(&cell))
    }

    /// Runs an actor's task on the threads that its type asks for.
    fn host(&self, core: &Core, task: BoxFuture<'static, ()>, threads: Threads) {
        let Threads { on_thread, on_service_thread } = threads;
        let platform = self.platform();
        // A program's actor keeps its thread under a paused clock, since it may block until the test acts.
        let is_threadless =
            platform.simulator().is_some() || on_service_thread && platform.has_paused_clock();
        let switch = if on_thread && !is_threadless {
            hosting::host_on_thread(platform.runtime(), core.type_name(), task)
        } else if on_service_thread {
            Ok(hosting::host(&self.service_platform(), core.type_name(), task))
        } else {
            Ok(hosting::host(platform, core.type_name(), task))
        };
        match switch {
            Ok(switch) => core.set_kill_switch(switch),
            Err(error) => {
                let node = self.name();
                let pid = core.pid();
                let problem = Problem::error("NoThread", core.type_name(), &error).of(pid);
                // The process is out of threads or memory: raise its limit, or give fewer actors `thread = true`.
                crate::report_error!(self, problem, "cannot start a thread for an actor", %node, %pid, %error);
            }
        }
    }

    /// Whether the calling thread is in the tokio runtime that the node's actors run in.
    fn is_entered(&self) -> bool {
        Handle::try_current().is_ok_and(|here| here.id() == self.platform().runtime().id())
    }

    /// Sets up what an actor has before its `init` runs: its name, its half of the link, and its handoff.
    fn prepare(
        &self,
        cell: &dyn AnyCell,
        options: &Options,
    ) -> Result<Option<Arc<Handoff>>, SpawnError> {
        let pid = cell.core().pid();
        let parent = options.parent.as_ref().filter(|_| options.link);
        if parent.is_some_and(|parent| !self.adopt(parent, pid.serial())) && options.supervised {
            return Err(SpawnError::ShuttingDown);
        }
        let handoff = self.register_spawn_names(&options.names, pid)?;
        let handoff = handoff.or_else(|| options.handoff.clone());
        if let Some(parent) = parent {
            // If the parent exits during `init`, so does the child.
            let _ = cell.core().with_bonds(|bonds| {
                bonds.family.shutdown = options.shutdown;
                bonds.link(parent.clone())
            });
            self.bond(pid, parent);
        }
        Ok(handoff)
    }

    /// Cleans up after an actor: frees everything that it held, and notifies its links and monitors. Downs and
    /// demonitors to other nodes are sent on `lane`. Returns `false` if the actor was already torn down.
    pub(crate) fn tear_down(&self, cell: &dyn AnyCell, lane: LaneKey, reason: ExitReason) -> bool {
        let pid = cell.core().pid();
        let Some(mut end) = cell.core().end(reason) else {
            return false;
        };
        if cell.is_actor() {
            self.journal().note_end(cell, &end.reason);
        }
        let unhandled = cell.close_mailbox();
        report_discarded(cell, unhandled, &end.reason);
        if end.is_listed {
            self.0.names.forget(pid.serial());
            self.unsubscribe_nodes(pid.serial());
        }
        end.notify_services();
        self.disown(cell.core());
        // The cell must not be removed earlier, because monitoring an actor that is not found yields a `Down` at once.
        self.0.cells.remove(&pid.serial());
        let ExitCleanup { reason, farewell, .. } = end;
        let node = self.name();
        let kind = cell.core().type_name();
        tracing::debug!(%node, %pid, kind, %reason, "actor exited");
        self.platform().note_exit(kind, &reason);
        if let Some(farewell) = farewell {
            self.notify_bonds(cell, lane, farewell, &reason);
        }
        // This comes last, so that observers of the exit find the name free, the mailbox closed and the signals sent.
        cell.core().notify_exit_waiters(&reason);
        true
    }

    /// Notifies the other side of each of an actor's links and monitors that the actor has exited.
    fn notify_bonds(
        &self,
        cell: &dyn AnyCell,
        lane: LaneKey,
        mut farewell: ExitNotifications,
        reason: &ExitReason,
    ) {
        let pid = cell.core().pid();
        // Notify other nodes first. The node's shutdown may be waiting for one of the local actors, and closes the
        // sessions as soon as that actor exits.
        farewell.links.sort_by_key(AnyPid::is_local);
        farewell.watchers.sort_by_key(|(watcher, _)| watcher.is_local());
        if let Some(parent) = cell.core().parent().filter(|it| !it.is_local() && self.is_closing())
        {
            // On the lane of the exit, so that a supervisor cannot mistake the exit for a crash.
            parent.home().send_notice(cell.core().lane(), &Header::Leaving);
        }
        let exits = farewell.links.into_iter().map(|other| {
            let reason = self.exit_reason_for(&other, cell.core(), reason);
            (other, Signal::Exit { from: pid.clone(), reason, linked: true })
        });
        let exits = exits.collect();
        cell.core().send_exit_signals(self, exits);
        for (watcher, monitor) in farewell.watchers {
            let target = pid.clone();
            let reason = reason.clone();
            self.signal_by(lane, &watcher, Signal::Down { monitor, target, reason });
        }
        for (monitor, target) in farewell.monitors {
            self.signal_by(lane, &target, Signal::Demonitor { watcher: pid.clone(), monitor });
        }
        for other in &farewell.bonded {
            other.home().unbond(pid.serial());
        }
    }
}

/// Reports the messages that an exited actor had accepted, and had not begun to handle.
///
/// They are found by subtraction, so it does not matter where they were dropped. A keyed actor or a singleton has passed
/// them to its [backlog](crate::life::backlog), which reports its own losses.
fn report_discarded(cell: &dyn AnyCell, count: u64, reason: &ExitReason) {
    if count > 0 && cell.core().handoff().is_none() {
        cell.report_loss(Loss::Discarded, count, &format_args!("exit reason: {reason}"));
    }
}

impl Node {
    /// Returns the exit reason to send to the linked actor `other`.
    ///
    /// A supervisor on another node takes `Shutdown` to mean that the work is done. That is not true if this node's
    /// shutdown stopped the actor, so such a supervisor gets `Killed` instead.
    pub(crate) fn exit_reason_for(
        &self,
        other: &AnyPid,
        ended: &Core,
        reason: &ExitReason,
    ) -> ExitReason {
        let is_stopped = || *reason == ExitReason::Shutdown && self.is_closing();
        let is_spawner = || !other.is_local() && ended.parent() == Some(other);
        if is_stopped() && is_spawner() { ExitReason::Killed } else { reason.clone() }
    }
}
