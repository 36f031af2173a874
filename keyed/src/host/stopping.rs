//! Stopping instances, and what follows from their exits.
//!
//! An instance that the host stops first works off its mailbox, and sends the replies that it owes. After the kind's `shutdown` time, it is told to stop after
//! its current message, and leaves the rest to its successor. Only a stuck `terminate`, or the stop of the host, leads to a
//! kill.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{Cx, ExitReason, Node};
use tokio::time::Instant;

use super::Host;
use super::starting::Exited;
use super::table::{Current, Instance, InstanceId, Pause, Phase, Stage, Stopping};
use super::troubles::Trouble;
use crate::host::Refusal;
use crate::proto::Shard;
use crate::proto::window::TICK;

/// The keys of all stopping instances, ordered by when the host next checks them.
pub(super) type Checks = BTreeMap<(Instant, InstanceId), Arc<str>>;

impl Host {
    /// Makes a current instance exit. Casts in the mailbox of one that was still waiting are collected at once.
    pub(super) fn stop(&mut self, shard: Shard, key: Arc<str>, current: Current, cx: &Cx<Self>) {
        let Current { instance, phase, askers, .. } = current;
        let node = cx.node();
        for asker in askers {
            asker.send(Err(Refusal::Later));
        }
        if matches!(phase, Phase::Waiting { .. }) {
            return self.kill(shard, &key, &instance);
        }
        if let Some(pid) = &instance.pid {
            node.drain_hosted(pid, self.patience(node));
        }
        let since = Instant::now();
        let check_at = since + self.patience(node);
        self.checks.insert((check_at, instance.id), Arc::clone(&key));
        let stopping = Stopping {
            instance,
            since,
            check_at,
            is_overdue: false,
            terminating_since: None,
            is_late: false,
        };
        self.table.add_stopping(shard, key, stopping);
        self.keep_ticking(cx);
    }

    /// Stops the actor of a key with the reason `Idle`. Returns `false` if it is not running.
    pub(super) fn passivate_key(&mut self, shard: Shard, key: &str, cx: &Cx<Self>) -> bool {
        let is_running = |it: &mut Current| !matches!(it.phase, Phase::Waiting { .. });
        if self.table.current(shard, key).is_some_and(is_running)
            && let Some(current) = self.table.take_current(shard, key)
        {
            current.instance.handoff.note_idle();
            self.stop(shard, key.into(), current, cx);
            return true;
        }
        false
    }

    /// Like [`Host::passivate_key`], for an actor whose pid senders may still be using.
    pub(super) fn passivate_on_request(&mut self, shard: Shard, key: &str, cx: &Cx<Self>) -> bool {
        let was_running = self.passivate_key(shard, key, cx);
        if was_running {
            self.invalidate_pids(shard);
        }
        was_running
    }

    pub(super) fn kill(&mut self, shard: Shard, key: &str, instance: &Instance) {
        if let Some(pid) = &instance.pid {
            self.service.node().kill_hosted(pid);
        }
        self.collect(shard, key, instance);
    }

    /// Passes what an instance has left to the next one, or keeps it until there is one.
    pub(super) fn collect(&mut self, shard: Shard, key: &str, instance: &Instance) {
        for value in instance.handoff.take_left() {
            self.table.give(shard, key, value);
        }
    }

    pub(super) fn on_exited(&mut self, exited: Exited, cx: &Cx<Self>) {
        let Exited { key, id, reason, has_taken_messages, is_young } = exited;
        if reason.as_ref().is_some_and(|reason| reason.kind() == "Idle") {
            self.passivations += 1;
        }
        if let Some(reason @ (ExitReason::Error(_) | ExitReason::Panic(_))) = reason {
            self.troubles.note(Trouble::Crash, 1, (Some(&key), &reason), cx.node());
        }
        let shard = self.shard_of(&key);
        let Some(failures) = self.remove_exited(shard, &key, id) else { return };
        // A sender, the backlog or `keep` would start the next instance at once, and it could exit in the same way.
        let is_futile = !has_taken_messages && (is_young || self.table.has_backlog(shard, &key));
        let may_repeat = is_futile || is_young && self.table.is_kept(shard, &key);
        let failures = if is_futile { failures + 1 } else { 0 };
        let pause = may_repeat.then_some(Pause { after: id, failure: None, failures });
        self.continue_after_exit(shard, key, pause, cx);
    }

    /// Does what an exit or a failed start has made possible. A shard that is leaving needs no pause.
    pub(super) fn continue_after_exit(
        &mut self,
        shard: Shard,
        key: Arc<str>,
        pause: Option<Pause>,
        cx: &Cx<Self>,
    ) {
        match pause.filter(|_| self.table.stage(shard) == Stage::Open) {
            Some(pause) => self.pause(shard, key, pause, cx),
            None => self.continue_key(shard, &key, cx),
        }
        self.on_stop_finished(cx);
    }

    /// Removes an instance that has exited, and returns its [`Instance::failures`]. Returns `None` if it was killed and
    /// removed earlier.
    pub(super) fn remove_exited(&mut self, shard: Shard, key: &str, id: InstanceId) -> Option<u32> {
        if let Some(stopping) = self.table.stopping(shard, key).filter(|it| it.instance.id == id) {
            let failures = stopping.instance.failures;
            self.remove_stopping(shard, key);
            return Some(failures);
        }
        self.table.current(shard, key).filter(|it| it.instance.id == id)?;
        let Current { instance, .. } = self.table.take_current(shard, key)?;
        self.collect(shard, key, &instance);
        self.invalidate_pids(shard);
        Some(instance.failures)
    }

    /// Makes senders ask again for the pids of a shard.
    pub(super) fn invalidate_pids(&self, shard: Shard) {
        self.service.apply(|state, now, outbox| state.void_pids(now, (&self.kind, shard), outbox));
    }

    /// Removes a stopping instance. What it has left stays here, or follows its shard.
    pub(super) fn remove_stopping(&mut self, shard: Shard, key: &str) {
        let Some(stopping) = self.table.take_stopping(shard, key) else { return };
        self.checks.remove(&(stopping.check_at, stopping.instance.id));
        if stopping.is_late {
            self.send_after_shard(shard, key, stopping.instance.handoff.take_left());
        } else {
            self.collect(shard, key, &stopping.instance);
        }
    }

    /// Looks at the stopping instances that are due.
    pub(super) fn check_stopping(&mut self, node: &Node) {
        let now = Instant::now();
        let due = self.checks.extract_if(..=(now, InstanceId(u64::MAX)), |_, _| true);
        for (_, key) in due.collect::<Vec<_>>() {
            self.check(self.shard_of(&key), key, node);
        }
    }

    fn check(&mut self, shard: Shard, key: Arc<str>, node: &Node) {
        let now = Instant::now();
        let shutdown = self.rules.shutdown;
        let patience = self.patience(node);
        let host_stopped_at = self.stop.as_ref().map(|stop| stop.asked_at);
        let Some(stopping) = self.table.stopping(shard, &key) else { return };
        let Instance { id, pid, handoff, .. } = &stopping.instance;
        if handoff.is_terminating() {
            stopping.terminating_since.get_or_insert(now);
        } else {
            stopping.terminating_since = None;
        }
        let is_stuck = stopping.terminating_since.is_some_and(|since| since + shutdown <= now)
            || host_stopped_at.is_some_and(|at| at.max(stopping.since) + 2 * shutdown <= now);
        // A drain of the node waits for the replies that tasks and timers are still to send.
        let is_awaited = node.is_leaving() && !node.is_closing() && handoff.owes_replies();
        if !stopping.is_overdue && !is_awaited {
            stopping.is_overdue = true;
            if let Some(pid) = &pid {
                node.stop_hosted(pid);
            }
            let why = "the actor stops after its current message, and its remaining messages go to its next instance";
            self.troubles.note(Trouble::Overrun, 1, (Some(&key), &why), node);
        } else if is_stuck && node.time_to_kill().is_none_or(|left| left <= shutdown) {
            if let Some(pid) = &pid {
                node.kill(pid);
            }
            let why = "its state is not handed off: raise `shutdown` if the actor needs more time";
            self.troubles.note(Trouble::Kill, 1, (Some(&key), &why), node);
        }
        stopping.check_at = now + patience.max(TICK);
        self.checks.insert((stopping.check_at, *id), Arc::clone(&key));
        self.send_note(shard, &key);
    }

    /// How long an instance may go on with its mailbox. Under a deadline, half of the time is left for `terminate` and for
    /// the transfer of its state.
    fn patience(&self, node: &Node) -> Duration {
        node.grace_period(self.rules.shutdown)
    }
}
