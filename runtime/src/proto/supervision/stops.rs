//! The state machine for stopping children. It asks a child to stop, kills the child if it exceeds its shutdown time,
//! and stops waiting if the child survives the kill.
//!
//! It keeps one entry for each child, and needs only one timer however many children are stopping. The driver monitors
//! a child before it asks the child to stop, and reports the child's exit.

use std::time::Duration;

use super::children::ChildKey;
use super::rules::Shutdown;
use crate::ordered::{OrdMap, OrdSet};
use crate::pid::AnyPid;

/// How long to wait for a killed actor to exit. An actor that never awaits cannot be killed, and must not keep its
/// supervisor or its node from stopping the others.
pub(crate) const KILL_TIME: Duration = Duration::from_secs(1);

/// The most overdue children that one `Elapsed` handles. While more remain, the deadline stays in the past. The limit
/// keeps the outputs below 100 KiB.
const OVERDUE_BATCH_MAX: usize = 1024;

#[derive(Debug)]
pub(crate) enum StopInput {
    /// This child must stop. The driver is monitoring it, and will report its exit.
    Requested { key: ChildKey, pid: AnyPid, shutdown: Shutdown },
    /// A monitored child has exited.
    Exited(AnyPid),
    /// The time that `Stops::deadline` returned has been reached.
    Elapsed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StopOutput {
    /// Ask the child to stop with the reason `Shutdown`.
    RequestStop { pid: AnyPid },
    /// Kill the child. `is_late` means that it was asked to stop first, and has exceeded its shutdown time.
    Kill { key: ChildKey, pid: AnyPid, is_late: bool },
    /// The killed child has not exited. The driver must report `Exited` as soon as it stops waiting for the child, which
    /// may itself be waiting for its own children.
    Overdue { pid: AnyPid },
    /// The child has exited, or the supervisor has stopped waiting for it.
    Finished { key: ChildKey, pid: AnyPid },
}

/// The children that one supervisor is stopping.
#[derive(Debug, Default)]
pub(crate) struct Stops {
    pending: OrdMap<AnyPid, PendingStop>,
    /// The deadline of each child, except those with `Shutdown::Infinity`.
    due: OrdSet<(Duration, AnyPid)>,
}

#[derive(Debug)]
struct PendingStop {
    key: ChildKey,
    due: Option<Duration>,
    is_killed: bool,
}

impl Stops {
    /// Handles one input. `now` must never decrease.
    pub(crate) fn handle(&mut self, now: Duration, input: StopInput, outbox: &mut Vec<StopOutput>) {
        match input {
            StopInput::Requested { key, pid, shutdown } => {
                self.on_requested(now, key, pid, shutdown, outbox);
            }
            StopInput::Exited(pid) => self.on_exited(pid, outbox),
            StopInput::Elapsed => self.on_elapsed(now, outbox),
        }
    }

    /// When the driver must send `Elapsed`.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.due.first().map(|(at, _)| *at)
    }

    fn on_requested(
        &mut self,
        now: Duration,
        key: ChildKey,
        pid: AnyPid,
        shutdown: Shutdown,
        outbox: &mut Vec<StopOutput>,
    ) {
        let is_killed = shutdown == Shutdown::Brutal;
        let due = match shutdown {
            Shutdown::Brutal => Some(now.saturating_add(KILL_TIME)),
            Shutdown::After(time) => Some(now.saturating_add(time)),
            Shutdown::Infinity => None,
        };

        if is_killed {
            outbox.push(StopOutput::Kill { key, pid: pid.clone(), is_late: false });
        } else {
            outbox.push(StopOutput::RequestStop { pid: pid.clone() });
        }

        if let Some(at) = due {
            self.due.insert((at, pid.clone()));
        }
        self.pending.insert(pid, PendingStop { key, due, is_killed });
    }

    fn on_exited(&mut self, pid: AnyPid, outbox: &mut Vec<StopOutput>) {
        // A child that survived its kill may exit after the supervisor has stopped waiting for it.
        let Some((pid, PendingStop { key, due, .. })) = self.pending.remove_entry(&pid) else {
            return;
        };

        if let Some(at) = due {
            self.due.remove(&(at, pid.clone()));
        }
        outbox.push(StopOutput::Finished { key, pid });
    }

    fn on_elapsed(&mut self, now: Duration, outbox: &mut Vec<StopOutput>) {
        for _ in 0..OVERDUE_BATCH_MAX {
            if self.deadline().is_none_or(|at| at > now) {
                return;
            }
            let Some((_, pid)) = self.due.pop_first() else { return };
            let Some(stop) = self.pending.get_mut(&pid) else { continue };

            if stop.is_killed {
                stop.due = None;
                outbox.push(StopOutput::Overdue { pid });
            } else {
                let at = now.saturating_add(KILL_TIME);
                stop.due = Some(at);
                stop.is_killed = true;
                outbox.push(StopOutput::Kill { key: stop.key, pid: pid.clone(), is_late: true });
                self.due.insert((at, pid));
            }
        }
    }
}
