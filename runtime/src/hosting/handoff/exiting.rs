//! The exit of an instance: it is asked to exit, settles, runs `terminate`, and waits until its state is saved.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::{Exit, Handoff, Phase, State, Stop};
use crate::call::CALL_TIMEOUT_DEFAULT;
use crate::hosting::keyed_start::Notice;
use crate::node::Node;
use crate::node::timers::saturating_add;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// Methods that the service calls.
impl Handoff {
    /// Whether the instance was asked to exit, but must still receive the messages of its key, because it may owe replies.
    #[must_use]
    pub fn is_settling(&self) -> bool {
        self.state.lock().stop.as_ref().is_some_and(|stop| stop.is_settling)
    }

    /// Whether the actor handles no more messages, and is running `terminate`.
    #[must_use]
    pub fn is_terminating(&self) -> bool {
        self.state.lock().exit().is_some_and(|exit| !exit.is_flushing)
    }

    /// Whether a supervised or keyed instance that has exited has finished its work.
    #[must_use]
    pub fn has_finished(&self) -> bool {
        self.state.lock().has_finished
    }

    /// Returns the actor's exit reason while the actor is being torn down.
    #[must_use]
    pub fn exit_reason(&self) -> Option<ExitReason> {
        let actor = self.state.lock().actor();
        actor?.core().exit_reason()
    }

    /// Records that the instance has lost its name, its shard or its saved state, so that the stale casts which it leaves
    /// become dead letters.
    pub fn note_superseded(&self, node: &Node) {
        self.state.lock().is_superseded = true;

        // An exiting instance has put its casts here already. A running one drops those that it has inherited at its exit.
        if !matches!(self.state.lock().phase, Phase::Initializing { .. } | Phase::Running(_)) {
            self.drop_barred_backlog(node);
        }
    }
}

/// Methods that the actor calls.
impl Handoff {
    pub(crate) fn is_asked_to_exit(&self) -> bool {
        self.state.lock().stop.is_some()
    }

    pub(crate) fn note_asked_to_exit(&self, may_settle: bool, terminate_time: Duration) {
        let mut state = self.state.lock();
        let has_ended = matches!(state.phase, Phase::Exiting(..) | Phase::Collected);
        let is_settling = may_settle && !has_ended;
        state.stop = Some(Stop { asked_at: Instant::now(), terminate_time, is_settling });
    }

    /// Tells the host that the instance passivates itself, unless it is already stopping. Returns `false` if it has no host.
    pub(crate) fn note_passivating(&self, node: &Node) -> bool {
        let Some(host) = self.host.get() else { return false };

        let mut state = self.state.lock();
        if state.stop.is_none() {
            // `terminate` may begin before the host has reacted.
            state.stop = Some(Stop {
                asked_at: Instant::now(),
                terminate_time: host.shutdown_time,
                is_settling: false,
            });
            drop(state);
            self.notify_host(node, Notice::Passivating);
        }
        true
    }

    /// Records that the mailbox has been shut. The host must not send the key's messages to the next instance before that.
    pub(crate) fn end_settling(&self, node: &Node) {
        let mut state = self.state.lock();
        if let Some(stop) = &mut state.stop
            && stop.is_settling
        {
            stop.is_settling = false;
            drop(state);
            self.notify_host(node, Notice::Settled);
        }
    }

    pub(super) fn notify_host(&self, node: &Node, notice: fn(Arc<str>) -> Notice) {
        if let Some(host) = self.host.get()
            && let Some(lasting) = self.name.get()
        {
            node.notify(&host.pid, notice(Arc::clone(&lasting.name)));
        }
    }

    pub(crate) fn note_terminating(&self) {
        let State { phase, stop, .. } = &mut *self.state.lock();
        let Phase::Running(actor) = phase else { return };

        let terminate_by =
            stop.as_ref().map(|stop| saturating_add(Instant::now(), stop.terminate_time));
        *phase = Phase::Exiting(Weak::clone(actor), Exit { terminate_by, ..Exit::default() });
    }

    /// How long a call from `terminate` may wait for its callee to start: half of the time that `terminate` has left, and at
    /// least a tenth of its whole time.
    pub(crate) fn start_wait_max(&self) -> Option<Duration> {
        let mut state = self.state.lock();
        let terminate_by = state.exit()?.terminate_by?;
        let whole_time = state.stop.as_ref()?.terminate_time;

        let time_left = terminate_by.saturating_duration_since(Instant::now());
        Some((time_left / 2).max(whole_time / 10))
    }

    /// How much longer the instance may work, if it has been asked to exit.
    pub(crate) fn work_time_left(&self) -> Option<Duration> {
        let state = self.state.lock();
        let stop = state.stop.as_ref()?;
        Some(stop.terminate_time.saturating_sub(stop.asked_at.elapsed()))
    }

    /// How much longer the linked descendants of an instance that moves may run: they share its time for `terminate`. Returns
    /// `None` if it does not move, or if its successor is already running.
    pub(crate) fn time_for_helpers(&self) -> Option<Duration> {
        let mut state = self.state.lock();
        let whole_time = state.stop.as_ref()?.terminate_time;
        if state.is_superseded || state.is_idle {
            return None;
        }

        let terminate_by = state.exit().and_then(|exit| exit.terminate_by);
        let time_left =
            terminate_by.map_or(whole_time, |by| by.saturating_duration_since(Instant::now()));
        // A singleton has the time of its node's whole drain, which its callers would not outlast.
        let is_singleton = self.host.get().is_none();
        Some(if is_singleton { time_left.min(CALL_TIMEOUT_DEFAULT) } else { time_left })
    }

    pub(crate) fn host_pid(&self) -> Option<&AnyPid> {
        Some(&self.host.get()?.pid)
    }

    /// The `shutdown` time of a keyed instance's type.
    pub(crate) fn hosted_shutdown_time(&self) -> Option<Duration> {
        Some(self.host.get()?.shutdown_time)
    }

    /// How much time a keyed instance has left to exit: the rest of its time for messages, and then its `shutdown` time.
    pub(crate) fn hosted_stop_time(&self) -> Option<Duration> {
        let shutdown_time = self.hosted_shutdown_time()?;
        Some(self.work_time_left().unwrap_or_default().saturating_add(shutdown_time))
    }

    pub(crate) fn note_flushing(&self) {
        if let Some(exit) = self.state.lock().exit() {
            exit.is_flushing = true;
        }
    }

    pub(crate) fn set_finished(&self, has_finished: bool) {
        self.state.lock().has_finished = has_finished;
    }
}

impl Node {
    /// Whether a local instance has lost its name or its shard in a conflict.
    #[must_use]
    pub(crate) fn has_lost_conflict(&self, instance: &AnyPid) -> bool {
        let handoff = self.cell_of(instance).and_then(|cell| cell.core().handoff());
        handoff.is_some_and(|handoff| handoff.state.lock().is_superseded)
    }
}
