//! Sends the signals about an actor's links and monitors (together, its *bonds*) to the actors at their other ends.

use std::collections::VecDeque;

use super::{Core, Lifecycle};
use crate::actor::events::MonitorRef;
use crate::links::signal::Signal;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::proto::links::{Bonds, Effect};
use crate::reason::ExitReason;
use crate::remote::carrier::LaneKey;

/// The queue of outgoing link signals. Several threads may change an actor's links, but only one at a time sends from
/// this queue, so the signals leave in the order of the changes. Otherwise a link could overtake the acknowledgement of
/// an earlier unlink, and would exist on one side only.
#[derive(Default)]
pub(super) struct Outgoing {
    /// The signals that wait to be sent, oldest first.
    queue: VecDeque<QueuedSignal>,
    /// Whether a thread is sending a signal that it has taken from the queue.
    sending: bool,
    /// How many signals have been queued.
    queued: u64,
    /// How many of those have been sent.
    sent: u64,
}

struct QueuedSignal {
    to: AnyPid,
    signal: Signal,
    /// The connection epoch in which the signal was queued. The epoch increases whenever a session with the receiver's
    /// node is lost or cannot be established.
    epoch: u64,
}

impl Core {
    /// Changes the actor's links, and sends the signal that `change` returns. If another thread is already sending for
    /// this actor, that thread sends the signal, possibly after this method has returned.
    pub(crate) fn change_links<T>(
        &self,
        node: &Node,
        change: impl FnOnce(&mut Bonds) -> (T, Option<(AnyPid, Signal)>),
    ) -> Result<T, ExitReason> {
        let mut lifecycle = self.lifecycle.lock();
        if let Some(reason) = lifecycle.exit_state.reason_if_exited() {
            return Err(reason.clone());
        }

        let (outcome, signal) = change(lifecycle.bonds.get_or_insert_default());
        lifecycle.queue(signal);
        let has_outgoing = lifecycle.outgoing.is_some();
        drop(lifecycle);

        if has_outgoing {
            self.send_outgoing(node);
        }
        Ok(outcome)
    }

    /// Sends the exit signals of an actor that has exited to its links.
    pub(crate) fn send_exit_signals(&self, node: &Node, exits: Vec<(AnyPid, Signal)>) {
        if !exits.is_empty() {
            self.lifecycle.lock().queue(exits);
            self.send_outgoing(node);
        }
    }

    /// Waits until another thread has sent the signals that are queued so far. The caller must not be sending itself.
    /// The wait ends because sending threads never wait for anything.
    pub(crate) fn await_outgoing(&self) {
        let queued = match &*self.lifecycle.lock().outgoing {
            Some(outgoing) => outgoing.queued,
            None => return,
        };

        while !self.has_sent(queued) {
            std::thread::yield_now();
        }
    }

    fn has_sent(&self, count: u64) -> bool {
        let lifecycle = self.lifecycle.lock();
        lifecycle.outgoing.as_ref().is_none_or(|outgoing| outgoing.sent >= count)
    }

    /// Takes the next signal to send. Returns `None` if there is none, or if another thread is sending.
    fn take_outgoing(&self) -> Option<QueuedSignal> {
        let mut lifecycle = self.lifecycle.lock();
        let outgoing = lifecycle.outgoing.as_mut()?;
        if outgoing.sending {
            return None;
        }

        let Some(next) = outgoing.queue.pop_front() else {
            *lifecycle.outgoing = None;
            return None;
        };
        outgoing.sending = true;
        Some(next)
    }

    fn send_outgoing(&self, node: &Node) {
        while let Some(QueuedSignal { to, signal, epoch }) = self.take_outgoing() {
            if matches!(signal, Signal::Link { .. }) {
                node.bond(&self.pid, &to);
            }
            self.send_bond(node, self.lane(), &to, signal, epoch);

            if let Some(outgoing) = self.lifecycle.lock().outgoing.as_mut() {
                outgoing.sending = false;
                outgoing.sent += 1;
            }
        }
    }

    /// Monitors an actor. Signals to the target are sent on `lane`.
    pub(crate) fn monitor(&self, node: &Node, lane: LaneKey, target: &AnyPid) -> MonitorRef {
        let monitor = node.next_monitor();
        if target.is_local() {
            self.monitor_local(node, lane, target, monitor);
            return monitor;
        }

        let signal = Signal::Monitor { watcher: self.pid.clone(), monitor };
        let _ = self.with_bonds(|bonds| {
            bonds.monitor(monitor, target.clone());
            bonds.on_signal_queued(target, &signal);
        });

        node.bond(&self.pid, target);
        self.send_bond(node, lane, target, signal, target.home().epoch());
        monitor
    }

    /// Writes both halves of a local monitor directly. It needs no epoch and no permit, because no session is involved.
    fn monitor_local(&self, node: &Node, lane: LaneKey, target: &AnyPid, monitor: MonitorRef) {
        // This half comes first, because the `Down` may arrive as soon as the other half exists.
        let _ = self.with_bonds(|bonds| bonds.monitor(monitor, target.clone()));

        let is_watched = match node.cell(target.serial()) {
            Some(cell) => {
                cell.core().with_bonds(|bonds| bonds.add_watcher(self.pid.clone(), monitor)).is_ok()
            }
            None => false,
        };
        if !is_watched {
            // The target has exited. The signal is answered with `NoProc` once the target is torn down.
            node.signal_by(lane, target, Signal::Monitor { watcher: self.pid.clone(), monitor });
        }
    }

    /// Sends a signal about a bond. For a remote actor, also records the connection epoch in which the signal was sent,
    /// so that the bond ends if that session is lost. `queued_in` is the epoch in which the signal was queued.
    fn send_bond(&self, node: &Node, lane: LaneKey, to: &AnyPid, signal: Signal, queued_in: u64) {
        if to.is_local() {
            node.signal_by(lane, to, signal);
            return;
        }

        let sent = to.home().signal(lane, to.serial(), signal.clone());
        let has_epoch_changed = sent.as_ref().is_ok_and(|epoch| *epoch > queued_in);
        let unlink = if has_epoch_changed { Some(node.next_ref()) } else { None };

        let effect = self.lifecycle.lock().on_signal_sent(to, &signal, sent, unlink);
        match effect {
            Ok(Effect::Answer(to, signal)) => {
                node.bond(&self.pid, &to);
                self.send_bond(node, lane, &to, signal, to.home().epoch());
            }
            Ok(effect) => {
                if let Some(cell) = node.cell(self.pid.serial()) {
                    cell.act(node, effect);
                }
            }
            // This actor exited while its `Link` was being sent. If the other actor had unlinked before the exit, it
            // got no exit signal, yet this `Link` links it again. So send the exit signal here.
            Err(reason) if matches!(signal, Signal::Link { .. }) => {
                let from = self.pid.clone();
                let reason = node.exit_reason_for(to, self, &reason);
                node.signal_by(lane, to, Signal::Exit { from, reason, linked: true });
            }
            Err(_) => {}
        }
    }
}

impl Lifecycle {
    /// Records the outcome of sending a signal, unless a later signal about the same bond is waiting to be sent. If the
    /// actor has exited, returns its exit reason.
    fn on_signal_sent(
        &mut self,
        to: &AnyPid,
        signal: &Signal,
        sent: Result<u64, ExitReason>,
        unlink: Option<u64>,
    ) -> Result<Effect, ExitReason> {
        if let Some(reason) = self.exit_state.reason_if_exited() {
            return Err(reason.clone());
        }

        let mut waiting = self.outgoing.iter().flat_map(|outgoing| &outgoing.queue);
        if waiting.any(|later| later.to == *to && later.signal.replaces(signal)) {
            return Ok(Effect::Nothing);
        }
        let Some(bonds) = &mut *self.bonds else { return Ok(Effect::Nothing) };

        // Read the current epoch while holding the lifecycle lock. A thread that reports a later session loss needs the
        // same lock, so it sees the epoch that is recorded here.
        Ok(bonds.on_signal_sent(to, signal, sent, to.home().epoch(), unlink))
    }

    fn queue(&mut self, signals: impl IntoIterator<Item = (AnyPid, Signal)>) {
        for (to, signal) in signals {
            if let Some(bonds) = &mut *self.bonds {
                bonds.on_signal_queued(&to, &signal);
            }

            let epoch = to.home().epoch();
            let outgoing = self.outgoing.get_or_insert_default();
            outgoing.queued += 1;
            outgoing.queue.push_back(QueuedSignal { to, signal, epoch });
        }
    }
}
