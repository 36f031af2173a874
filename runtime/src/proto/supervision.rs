//! The decisions of a supervisor: pure, so that they can be compared with OTP's rules.
//!
//! Inputs say what happened to children, and what callers request; outputs say what to do and what to
//! answer. The driver (the `Supervisor` actor) starts, stops and answers, and reports back. Each `Start` is
//! reported by `Started`, `Ignored` or `StartFailed`. Each `Stop` is reported by `Stopped`, even if the
//! exit of that child was seen before.
//!
//! | file | what it decides |
//! |---|---|
//! | `children` | the children, by key, id and pid, and their states |
//! | `tracks` | the operations under way, and the work that waits for them |
//! | `operations` | a series of stops and starts, one after another |
//! | `restarting` | whether a child that ended is restarted, and which others with it |
//! | `restart_intensity`, `departures`, `backoff` | limit of restarts, which count as one, and their delays |
//! | `standby` | what differs for children whose cluster name another actor has |
//! | `turns` | a machine of its own: which of the standbys of all nodes starts such a child, and when |
//! | `requests` | the requests of callers |
//! | `ending` | giving up, auto-shutdown, and the stop of all children |
//! | `stops` | a machine of its own: how a child is stopped, and when it is killed for being late |
//!
//! Source: OTP `supervisor.erl`; `tests/model` is an independent model of the same rules, and this is
//! run against it.

mod backoff;
mod children;
mod departures;
mod ending;
mod operations;
mod requests;
mod restart_intensity;
mod restarting;
mod rules;
mod standby;
mod stops;
mod tracks;
mod turns;

use std::collections::BTreeSet;
use std::time::Duration;

pub use backoff::Backoff;
use backoff::Chance;
pub(crate) use children::{Child, ChildKey, Children, Life};
use departures::Departures;
pub(crate) use ending::EndCause;
use ending::Phase;
use restart_intensity::RecentRestarts;
pub use rules::{AutoShutdown, ChildError, Intensity, Restart, Shutdown, SpecError, Strategy};
pub(crate) use rules::{ChildRules, Rules};
pub(crate) use stops::{StopInput, StopOutput, Stops};
use tracks::{Purpose, REQUESTS_WAITING_MAX, Tracks, Work};
pub(crate) use tracks::{Request, RequestId, Whom};
pub use turns::{Sight, Standing, Turns};

use crate::error::SpawnError;
use crate::identity::NodeId;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

#[derive(Debug)]
pub(crate) enum Input {
    /// The supervisor begins with these children, in this order. This input comes first, and once.
    Begin(Vec<(ChildKey, ChildRules)>),
    Asked(RequestId, Request),
    /// A requested start succeeded.
    Started {
        key: ChildKey,
        pid: AnyPid,
    },
    /// A child declined to start.
    Ignored {
        key: ChildKey,
    },
    StartFailed {
        key: ChildKey,
        error: SpawnError,
    },
    /// A linked actor ended. The exit of a child comes after the report of its start: it is held back until
    /// that report is taken (`proto::bonds`).
    Exited {
        pid: AnyPid,
        reason: ExitReason,
    },
    /// A requested stop is done.
    Stopped {
        key: ChildKey,
        pid: AnyPid,
    },
    /// A linked actor is drained. This comes before its exit.
    Drained {
        pid: AnyPid,
    },
    /// A linked actor was handling a cast that it had inherited. This comes before its exit.
    InheritedCrash {
        pid: AnyPid,
    },
    /// The cluster name of a child is free, and it is this supervisor's turn.
    Freed {
        key: ChildKey,
    },
    /// The deadline has come.
    Elapsed,
    /// The supervisor has to end.
    End(ExitReason),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Output {
    Start {
        key: ChildKey,
    },
    /// A start that is under way is no longer wanted. It may be given up after this time, and must still be
    /// reported.
    Cancel {
        key: ChildKey,
        shutdown: Shutdown,
    },
    Stop {
        key: ChildKey,
        pid: AnyPid,
        shutdown: Shutdown,
    },
    /// The child will not be started again and its spec is gone.
    Forget {
        key: ChildKey,
    },
    Answer {
        request: RequestId,
        answer: Answer,
    },
    /// All children have ended, and the supervisor ends with this reason.
    End {
        reason: ExitReason,
        cause: EndCause,
    },
}

/// The outcome of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    Started(AnyPid),
    /// The child declined to start.
    Ignored,
    /// The child did not start.
    Failed(SpawnError),
    /// The child is stopped, or forgotten.
    Done,
    Refused(ChildError),
}

pub(crate) type Outbox = Vec<Output>;

/// A supervisor's children, what is being done with them, and their recent restarts.
#[derive(Debug)]
pub(crate) struct State {
    /// The supervisor's own node.
    own: NodeId,
    rules: Rules,
    phase: Phase,
    children: Children,
    tracks: Tracks,
    recent: RecentRestarts,
    departures: Departures,
    /// The children whose restart is delayed, by the time at which it is due.
    alarms: BTreeSet<(Duration, ChildKey)>,
    /// The delays of standbys.
    standby: Backoff,
    chance: Chance,
    keys: u64,
}

impl State {
    /// A supervisor of the node `own` that has not begun. `seed` is for the jitter of delays.
    pub(crate) fn new(own: NodeId, rules: Rules, seed: u64) -> Self {
        Self::with_requests_max(own, rules, seed, REQUESTS_WAITING_MAX)
    }

    /// As `new`, with another limit of waiting requests: tests use small ones.
    fn with_requests_max(own: NodeId, rules: Rules, seed: u64, requests_max: usize) -> Self {
        Self {
            own,
            rules,
            phase: Phase::Beginning,
            children: Children::default(),
            tracks: Tracks::new(requests_max),
            recent: RecentRestarts::new(rules.intensity),
            departures: Departures::new(rules.intensity.period),
            alarms: BTreeSet::new(),
            standby: standby::backoff(),
            chance: Chance::new(seed),
            keys: 0,
        }
    }

    /// A key for a new child.
    pub(crate) fn next_key(&mut self) -> ChildKey {
        self.keys += 1;
        ChildKey(self.keys)
    }

    /// Handles one event at `now`, a time that never goes back.
    pub(crate) fn handle(&mut self, now: Duration, input: Input, outbox: &mut Outbox) {
        match input {
            Input::Begin(children) => self.on_begin(now, children, outbox),
            Input::Asked(request, what) => self.on_asked(now, request, what, outbox),
            Input::Started { key, pid } => self.on_started(now, key, pid, outbox),
            Input::Ignored { key } => self.on_ignored(now, key, outbox),
            Input::StartFailed { key, error } => self.on_start_failed(now, key, error, outbox),
            Input::Exited { pid, reason } => self.on_exited(now, pid, reason, outbox),
            Input::Stopped { key, pid } => self.on_stopped(now, key, &pid, outbox),
            Input::Drained { pid } => self.on_drained(&pid),
            Input::InheritedCrash { pid } => self.on_inherited_crash(&pid),
            Input::Freed { key } => self.on_freed(now, key, outbox),
            Input::Elapsed => self.on_elapsed(now, outbox),
            Input::End(reason) => self.end(reason, EndCause::Asked, outbox),
        }
    }

    /// When `Elapsed` is due: at once while there are children to stop.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let at_once = self.has_more_to_stop().then_some(Duration::ZERO);
        at_once.or_else(|| self.alarms.first().map(|(at, _)| *at))
    }

    pub(crate) fn children(&self) -> &Children {
        &self.children
    }

    /// Whether the initial children are up, and the supervisor is not ending.
    pub(crate) fn has_begun(&self) -> bool {
        matches!(self.phase, Phase::Running)
    }

    /// The child that an input is about, as long as the input has not been handled.
    pub(crate) fn child_of(&self, input: &Input) -> Option<ChildKey> {
        match input {
            Input::Started { key, .. }
            | Input::Ignored { key }
            | Input::StartFailed { key, .. }
            | Input::Freed { key }
            | Input::Stopped { key, .. } => Some(*key),
            Input::Exited { pid, .. } | Input::Drained { pid } | Input::InheritedCrash { pid } => {
                self.children.by_pid(pid)
            }
            Input::Asked(_, Request::Terminate(whom)) => self.find(whom),
            Input::Begin(_) | Input::Asked(..) | Input::Elapsed | Input::End(_) => None,
        }
    }

    /// Whether this child is being started by a restart.
    pub(crate) fn is_restarting(&self, key: ChildKey) -> bool {
        let operation = self.tracks.operation(self.track_of(key));
        let restarts = operation.is_some_and(|one| matches!(one.purpose, Purpose::Restart));
        restarts && self.is_starting(key)
    }

    fn is_beginning(&self) -> bool {
        matches!(self.phase, Phase::Beginning)
    }

    /// Whether all children have ended for good.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended)
    }

    fn on_exited(&mut self, now: Duration, pid: AnyPid, reason: ExitReason, outbox: &mut Outbox) {
        // An actor that is not known is no child: it linked itself, or was reported as stopped before.
        let Some(key) = self.children.by_pid(&pid) else { return };
        // Also if the child is being stopped with its group: it finds the name taken when it is started.
        if let Some(child) = self.children.get_mut(key) {
            child.note_end(&reason);
        }
        match self.children.get(key).map(|child| &child.life) {
            Some(Life::Running { since, .. }) => {
                let since = *since;
                let arrived = self.tracks.arrival();
                self.children.set_life(key, Life::Ended { pid: pid.clone(), reason, since });
                self.take(now, arrived, Work::Ended(key, pid), outbox);
            }
            Some(Life::Stopping { .. }) => self.on_stopped(now, key, &pid, outbox),
            Some(
                Life::Starting
                | Life::Ended { .. }
                | Life::Retrying
                | Life::Waiting { .. }
                | Life::Stopped,
            )
            | None => {}
        }
    }

    fn on_elapsed(&mut self, now: Duration, outbox: &mut Outbox) {
        if self.has_more_to_stop() {
            return self.end_next(None, outbox);
        }
        while let Some((at, key)) = self.alarms.first().copied().filter(|(at, _)| *at <= now) {
            self.alarms.remove(&(at, key));
            let arrived = self.tracks.arrival();
            self.take(now, arrived, Work::Due(key, at), outbox);
        }
    }

    /// Does a piece of work, or queues it behind the operation under way.
    fn take(&mut self, now: Duration, arrived: u64, work: Work, outbox: &mut Outbox) {
        if self.phase.is_over() {
            if let Work::Asked(request, what) = &work {
                requests::refuse(*request, what, ChildError::Ending, outbox);
            }
            return;
        }
        let track = self.track_for(&work);
        if self.tracks.is_busy(track) {
            self.tracks.wait(track, arrived, work);
            return;
        }
        match work {
            Work::Ended(key, pid) => self.deal_with_end(now, key, &pid, outbox),
            Work::TryAgain(key) => self.try_again(now, key, outbox),
            Work::Due(key, at) => self.start_delayed(now, key, at, outbox),
            Work::Asked(request, what) => self.carry_out(now, request, what, outbox),
        }
    }
}

#[cfg(test)]
mod tests;
