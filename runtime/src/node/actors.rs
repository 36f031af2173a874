//! The beginning and the end of actors.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::Node;
use crate::actor::Actor;
use crate::actor::info::{Event, Info};
use crate::bond::monitor::Monitor;
use crate::bond::signal::Signal;
use crate::error::SpawnError;
use crate::life::cell::{ActorCell, AnyCell};
use crate::life::core::{Core, End};
use crate::life::draining::HURRY;
use crate::life::ending::Ending;
use crate::life::handoff::Handoff;
use crate::life::hosting;
use crate::life::resident::Resident;
use crate::life::spawn::Options;
use crate::life::spawn_reply::{Born, SpawnReply};
use crate::message::trace::Chain;
use crate::node::timers::{Ring, TimerKey, moment};
use crate::panics::discard;
use crate::pid::{AnyPid, Pid};
use crate::proto::bonds::Farewell;
use crate::reason::ExitReason;
use crate::remote::carrier::{BoxFuture, LaneKey};
use crate::remote::sender::{self, Acting};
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
        self.end_within(pid.as_ref(), ended, [within; 2]).await
    }

    /// Stops an actor gracefully: closes its mailbox, lets it handle the queued messages, and stops it with `Shutdown`.
    ///
    /// The time limit and the result are those of [`Node::stop_within`]. Meanwhile, senders get `NoProc`, but events such
    /// as downs and timers still arrive. Messages that a guard still postpones at the end are not handled, and calls among
    /// them fail with `Down(Shutdown)`.
    ///
    /// If the actor has tasks or timers, the drain also waits for its unanswered calls, for up to nine tenths of `within`.
    /// The actor's supervisor does not restart it, just as after `terminate_child`.
    pub async fn drain(&self, pid: &impl AsRef<AnyPid>, within: Duration) -> ExitReason {
        let (pid, mut ended) = (self.bind(pid.as_ref()), self.monitor(pid));
        self.signal(&pid, Signal::Drain { reason: ExitReason::Shutdown });
        let rest = within / 10;
        if let Some(down) = self.timeout(within - rest, &mut ended).await {
            return down.reason;
        }
        self.signal(&pid, Signal::Drain { reason: HURRY });
        self.end_within(&pid, ended, [rest, within]).await
    }

    /// Waits for the end of an actor, before and after it is killed.
    async fn end_within(
        &self,
        pid: &AnyPid,
        mut ended: Monitor,
        [before, after]: [Duration; 2],
    ) -> ExitReason {
        if let Some(down) = self.timeout(before, &mut ended).await {
            return down.reason;
        }
        self.kill(pid);
        let down = self.timeout(after, ended).await;
        down.map_or(ExitReason::Killed, |down| down.reason)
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
        let (node, pid) = (self.clone(), pid.clone());
        // A task of its own: encoding and dropping a message is the program's code, which may panic.
        let cast = Chain::carry(async move {
            if let Err(error) = pid.cast(message) {
                let node = pid.any().node();
                tracing::debug!(%node, %pid, %error, "cannot send a delayed cast");
            }
        });
        let cast = move || drop(node.run(cast));
        let (due, cast) = (moment(Instant::now(), after), Box::new(cast));
        DelayedCast { node: self.clone(), key: self.set_timer(due, Ring::Act(cast)) }
    }

    /// Kills a local or remote actor at its next await point.
    pub fn kill(&self, pid: &impl AsRef<AnyPid>) {
        self.signal(&self.bound(pid.as_ref()), Signal::Kill);
    }

    /// Kills a local actor at its next await point, with this reason.
    #[doc(hidden)]
    pub fn kill_for(&self, pid: &AnyPid, reason: ExitReason) {
        self.cell_of(pid).inspect(|cell| cell.core().kill(reason));
    }

    /// Sends an exit signal on behalf of the node. An actor that does not trap exits stops with this reason. Modelled
    /// on Erlang's `exit/2`.
    pub fn exit(&self, pid: &impl AsRef<AnyPid>, reason: ExitReason) {
        let from = self.0.system.get().cloned().unwrap_or_else(|| self.own_pid(0));
        let reason = reason.bounded();
        self.signal(&self.bound(pid.as_ref()), Signal::Exit { from, reason, linked: false });
    }

    /// Like [`Node::exit`] for a local actor, but where that would kill it, the actor has `within` to stop in order.
    /// A supervisor stops too, in the time of its children.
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
        let ended = self.timeout(within, cell.core().when_ended());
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

    /// Like [`Node::notify`], but only if few events wait in the actor's mailbox; `false` if too many do, or if
    /// there is no such actor.
    #[doc(hidden)]
    pub fn offer(&self, pid: &AnyPid, event: impl Event) -> bool {
        let cell = self.cell_of(pid);
        cell.is_some_and(|cell| cell.push_unasked(Info::new(event)))
    }

    /// Whether [`Node::offer`] would take an event at this moment: for an event that costs much to make.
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

    /// Sets the supervisor of the node's own services, once; `false` if there is one already. It is shut
    /// down after the program's actors.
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

/// What there is of an actor when [`Node::start_actor`] returns.
pub(crate) struct Started<A: Actor> {
    /// Its record, unless its start has failed already.
    pub(crate) cell: Option<Arc<ActorCell<A>>>,
    /// Where the outcome comes for a spawner that had no channel, unless the actor is born already.
    pub(crate) later: Option<Born>,
}

/// Actors.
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
        let cell = self.add_endpoint(|pid| ActorCell::<A>::new(pid, &spawn_reply.options));
        self.0.counters.note_spawned();
        let prepared = self.prepare(&*cell, &spawn_reply.options);
        let by_asker = spawn_reply.is_awaited() && !A::ON_THREAD && self.is_entered();
        // Nobody waits for the service thread: the timeout of a program whose clock is paused would be over at once.
        let by_asker = by_asker || A::ON_SERVICE_THREAD;
        let mut ending = Ending::new(self.clone(), Arc::clone(&cell) as _, spawn_reply);
        let mut resident = match prepared {
            Ok(handoff) => Resident::new(ending, Arc::clone(&cell), args, handoff),
            Err(error) => {
                discard(args);
                return Started { cell: None, later: ending.fail((error, ExitReason::Normal)) };
            }
        };
        let serial = cell.core().pid().serial();
        let begin = || resident.begin().map_err(|failed| resident.ending.fail(failed));
        if by_asker && let Some(Err(later)) = sender::begin(serial, begin) {
            return Started { cell: None, later };
        }
        let later = resident.ending.defer();
        let life = Box::pin(Acting::new(serial, resident.live()));
        self.host(cell.core(), life, (A::ON_THREAD, A::ON_SERVICE_THREAD));
        Started { cell: Some(cell), later }
    }

    /// Whether an actor may start although the shutdown is stopping actors.
    ///
    /// The host of a key ends its actor, and serves the children that stop before it does. The shutdown needs the node's own
    /// services, so they are restarted until their supervisor stops.
    fn starts_while_closing(&self, options: &Options) -> bool {
        let supervisor = options.parent.as_ref().filter(|pid| options.supervised && pid.is_local());
        let supervisor = supervisor.and_then(|pid| self.cell(pid.serial()));
        options.handoff.is_some() || supervisor.is_some_and(|cell| self.is_service(&cell))
    }

    /// Runs the life of an actor on the threads that its type asks for.
    fn host(
        &self,
        core: &Core,
        life: BoxFuture<'static, ()>,
        (on_thread, on_service_thread): (bool, bool),
    ) {
        let platform = self.platform();
        // A program's actor keeps its thread under a paused clock, since it may block until the test acts.
        let is_threadless =
            platform.simulator().is_some() || on_service_thread && platform.has_paused_clock();
        let switch = if on_thread && !is_threadless {
            hosting::host_on_thread(platform.runtime(), core.type_name(), life)
        } else if on_service_thread {
            Ok(hosting::host(&self.service_platform(), core.type_name(), life))
        } else {
            Ok(hosting::host(platform, core.type_name(), life))
        };
        match switch {
            Ok(switch) => core.set_kill_switch(switch),
            Err(error) => {
                let (node, pid) = (self.name(), core.pid());
                tracing::error!(%node, %pid, %error, "cannot start a thread for an actor");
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
        let handoff = match &options.name {
            Some(name) => self.name_spawned(name, pid)?,
            None => options.handoff.clone(),
        };
        if let Some(parent) = options.parent.as_ref().filter(|_| options.link) {
            // If the parent ends during `init`, so does the child.
            let _ = cell.core().with_bonds(|bonds| bonds.link(parent.clone()));
            self.bond(pid, parent);
        }
        Ok(handoff)
    }

    /// Ends an actor: frees everything that it held, and notifies all actors bound to it. Downs and
    /// demonitors to other nodes go by `lane`. Returns whether this call was the first for the actor.
    pub(crate) fn tear_down(&self, cell: &dyn AnyCell, lane: LaneKey, reason: ExitReason) -> bool {
        let pid = cell.core().pid();
        let Some(mut end) = cell.core().end(reason) else {
            return false;
        };
        if cell.is_actor() {
            self.journal().note_end(cell.core().type_name(), pid, &end.reason);
        }
        cell.close_mailbox();
        if end.is_listed {
            self.0.names.forget(pid.serial());
            self.unsubscribe_nodes(pid.serial());
        }
        end.tell_first();
        // Not before: whoever monitors an actor that is not found gets the `Down` at once.
        self.0.cells.remove(&pid.serial());
        let End { reason, farewell, .. } = end;
        let (node, kind) = (self.name(), cell.core().type_name());
        tracing::debug!(%node, %pid, kind, %reason, "actor exited");
        self.platform().note_exit(kind, &reason);
        if let Some(farewell) = farewell {
            self.end_bonds(cell, lane, farewell, &reason);
        }
        // Last: observers of the end find the name free, the mailbox closed and the signals sent.
        cell.core().tell_end(&reason);
        true
    }

    /// Tells the other sides of an actor's links and monitors of its end.
    fn end_bonds(
        &self,
        cell: &dyn AnyCell,
        lane: LaneKey,
        mut farewell: Farewell,
        reason: &ExitReason,
    ) {
        let pid = cell.core().pid();
        // Other nodes first: a local actor that is notified may be the one that the shutdown of the node
        // waits for before it ends the sessions.
        farewell.links.sort_by_key(AnyPid::is_local);
        farewell.watchers.sort_by_key(|(watcher, _)| watcher.is_local());
        let exits = farewell.links.into_iter().map(|other| {
            let reason = self.reason_for(&other, cell.core(), reason);
            (other, Signal::Exit { from: pid.clone(), reason, linked: true })
        });
        let exits = exits.collect();
        cell.core().say_farewell(self, exits);
        for (watcher, monitor) in farewell.watchers {
            let (target, reason) = (pid.clone(), reason.clone());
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

impl Node {
    /// The reason that the linked actor `other` gets for the end of an actor. A supervisor on another node
    /// takes `Shutdown` to mean that the work is done. It is not done if the node's shutdown stops the
    /// actor: then the reason is `Killed`.
    pub(crate) fn reason_for(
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
