//! What the report `residents` says of a resident.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{AnyPid, ExitReason};

use super::ShardResidents;
use super::failures::is_excused;
use crate::proto::life::Life;

/// Why an instance has started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartReason {
    First,
    /// Its predecessor on this host has crashed, was killed, or has failed to start.
    Crash,
    /// Its predecessor on this host has exited with `Shutdown`, or was passivated.
    Exit,
    Move,
    LostNode,
    /// A stand-in has restarted from the state of the original.
    Conflict,
}

/// When and why the `init` of a resident has last begun on this host.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastStart {
    pub(super) at: Duration,
    pub(super) reason: StartReason,
}

#[derive(Debug)]
pub(crate) struct ResidentStatus {
    pub(crate) id: Arc<str>,
    pub(crate) state: &'static str,
    pub(crate) pid: Option<AnyPid>,
    pub(crate) failures: u32,
    pub(crate) last_error: Option<Arc<str>>,
    /// The time since the last start.
    pub(crate) age: Option<Duration>,
    pub(crate) start_reason: Option<&'static str>,
}

impl StartReason {
    /// Returns the reason for the start that follows an exit on the same host.
    pub(super) fn after(exit: Option<&ExitReason>) -> Self {
        let is_planned = |exit: &ExitReason| *exit == ExitReason::Shutdown || is_excused(exit);
        if exit.is_some_and(is_planned) { Self::Exit } else { Self::Crash }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Crash => "crash",
            Self::Exit => "exit",
            Self::Move => "move",
            Self::LostNode => "lost_node",
            Self::Conflict => "conflict",
        }
    }
}

impl ShardResidents {
    pub(crate) fn status<H, C, G>(
        &self,
        now: Duration,
        id: &Arc<str>,
        is_open: bool,
        life: Option<&Life<H, C, G>>,
    ) -> ResidentStatus {
        let instance = life.and_then(Life::current);
        let state = if !is_open {
            "moving"
        } else if life.is_some_and(Life::is_running) {
            "running"
        } else if life.is_some_and(Life::is_paused) {
            "backoff"
        } else if instance.is_some() {
            "starting"
        } else {
            "waiting"
        };

        let failures = self.held.get(id).map(|held| &held.failures);
        let start = self.held.get(id).and_then(|held| held.last_start);
        ResidentStatus {
            id: Arc::clone(id),
            state,
            pid: instance.and_then(|instance| instance.pid.clone()),
            failures: failures.map_or(0, |failures| failures.in_a_row(now)),
            last_error: failures.and_then(|failures| failures.last_error.clone()),
            age: start.map(|start| now.saturating_sub(start.at)),
            start_reason: start.map(|start| start.reason.name()),
        }
    }
}
