//! The life of one key on a host: which instance receives its messages, when that instance may run `init`, and what follows
//! from its exit. The host reports [`Event`]s, and performs the [`Action`]s in their order.
//!
//! ```text
//!   Between ── nothing blocks the key, and the window has room ──▶ Starting ── `init` succeeds ──▶ Running
//!      ▲                                                              │                              │
//!      └───────────────────────── the instance exits, or is asked to ─┴──────────────────────────────┘
//! ```
//!
//! The machine only holds the host's handles: `H` is the handoff of an instance, `C` a caller that waits for a pid, and `G`
//! the gate before an instance's `init`.
//!
//! Invariants:
//! - At most one instance has passed its gate and has not exited. None passes while a late one may run on another node.
//! - Each caller is answered once.
//! - What an instance leaves is collected once.
//!
//! One enum decides when the instances of a key start and stop, so a test can run every order of its events, and two
//! running instances cannot be represented.
//!
//! The values of a passivated key and the set of kept keys stay outside the machine, so that a key without an instance
//! needs no entry, and sweeps skip it.

mod interface;
mod transitions;

use std::mem::replace;
use std::time::Duration;

use starlings_runtime::{AnyPid, NodeInstance};

use super::window::TICK;
use super::wire::{Failure, Refusal};
pub(crate) use interface::{
    Action, Census, Check, Context, End, Ending, Event, Released, Request, Target,
};

/// After this many failed starts in a row, the casts that wait for a key become dead letters.
const FAILURES_MAX: u32 = 30;

/// How long a disconnected node may take to come back before its late actors count as lost.
const RECONNECT_WAIT: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Life<H, C, G> {
    phase: Phase<H, C, G>,
    /// A note can arrive in any phase, and blocks the next start.
    remote: Option<Box<RemoteInstance>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Phase<H, C, G> {
    /// The last instance is stopping or has exited, and the next one has not passed its gate.
    Between(Between<H, C, G>),
    /// The current instance runs `init`.
    Starting(Unstarted<H, C>),
    /// The actor was last known to be in use at `used_at`, and had taken `handled` messages then.
    Running { instance: Instance<H>, used_at: Duration, handled: u64 },
}

/// The parts are boxed so that they do not enlarge a running key, of which a host may have a million.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Between<H, C, G> {
    stopping: Option<Box<Stopping<H>>>,
    pause: Option<Box<Pause>>,
    next: Option<Box<Gated<H, C, G>>>,
}

/// An instance that waits at its gate.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Gated<H, C, G> {
    unstarted: Unstarted<H, C>,
    gate: G,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Instance<H> {
    /// Distinguishes the instances of one host, in events that may be out of date.
    pub(crate) id: u64,
    /// `None` if the start failed before the actor had a mailbox.
    pub(crate) pid: Option<AnyPid>,
    pub(crate) handoff: H,
    /// How many instances in a row before this one have failed to start, or have exited without taking a message.
    pub(crate) failures: u32,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Unstarted<H, C> {
    instance: Instance<H>,
    callers: Vec<C>,
}

/// An instance that the host has asked to exit.
///
/// It first works off its mailbox, and sends the replies that it owes. After the kind's `shutdown` time, it is told to stop
/// after its current message, and leaves the rest to its successor. Only a stuck `terminate`, or the stop of the host, leads
/// to a kill.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Stopping<H> {
    pub(crate) instance: Instance<H>,
    /// Whether its shard has moved on without it.
    pub(crate) is_late: bool,
    since: Duration,
    check_at: Duration,
    /// Whether it has been told to stop after its current message.
    is_overdue: bool,
    /// When it was first seen in `terminate`.
    terminating_since: Option<Duration>,
}

/// No instance of the key starts for a while.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Pause {
    until: Duration,
    /// Callers get this error meanwhile.
    failure: Option<Failure>,
    failures: u32,
}

/// A late instance of the key, which an earlier host of its shard still runs.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct RemoteInstance {
    pub(crate) on: NodeInstance,
    pub(crate) until: Duration,
    /// Its serial, while it settles. Once this is `None`, the next instance may have accepted messages, so it stays `None`.
    pub(crate) settling: Option<u64>,
    link: Link,
}

/// The connection to the node of a late instance, as it was last seen.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Link {
    Up,
    Down { until: Duration },
    Lost,
}

/// An instance that the key has given up, with everything that waited for it.
pub(crate) struct Removed<H, C, G> {
    pub(crate) instance: Instance<H>,
    pub(crate) is_late: bool,
    callers: Vec<C>,
    /// It must stay shut until the instance is killed.
    gate: Option<G>,
}

/// Changes that lead to no actions.
impl<H, C, G> Life<H, C, G> {
    pub(crate) const NEW: Self = Self { phase: Self::VACANT, remote: None };
    const VACANT: Phase<H, C, G> =
        Phase::Between(Between { stopping: None, pause: None, next: None });

    /// The life of a vacant key after [`Event::Created`] without a gate.
    pub(crate) const fn starting(instance: Instance<H>) -> Self {
        Self { phase: Phase::Starting(Unstarted { instance, callers: Vec::new() }), remote: None }
    }

    /// Does what [`Event::Started`] does, if no caller waits for this start. That changes neither the census nor the
    /// deadline. Returns `false` if the event must be reported.
    pub(crate) fn try_mark_started(&mut self, id: u64, at: Duration) -> bool {
        match replace(&mut self.phase, Self::VACANT) {
            Phase::Starting(Unstarted { instance, callers })
                if instance.id == id && callers.is_empty() =>
            {
                self.phase = Phase::Running { instance, used_at: at, handled: 0 };
                true
            }
            other @ (Phase::Between(_) | Phase::Starting(_) | Phase::Running { .. }) => {
                self.phase = other;
                false
            }
        }
    }

    /// Returns the pid of a running actor, which counts as a use.
    pub(crate) fn use_running(&mut self, now: Duration) -> Option<AnyPid> {
        let Phase::Running { instance, used_at, .. } = &mut self.phase else { return None };
        *used_at = now;
        instance.pid.clone()
    }

    /// Records how many messages a running actor has taken, which is `None` if it is busy. Returns since when it is unused.
    pub(crate) fn observe(&mut self, now: Duration, taken: Option<u64>) -> Option<Duration> {
        let Phase::Running { used_at, handled, .. } = &mut self.phase else { return None };
        if taken != Some(*handled) {
            *used_at = now;
            *handled = taken.unwrap_or(u64::MAX);
        }
        Some(*used_at)
    }

    /// Records that the shard moves on, which makes a stopping instance late.
    pub(crate) fn release(&mut self) -> Released {
        let mut is_newly_late = false;
        if let Some(stopping) = self.stopping_mut() {
            is_newly_late = !stopping.is_late;
            stopping.is_late = true;
        }
        Released { is_newly_late, remote: self.remote.take() }
    }

    /// Removes the oldest instance, for a host that has exited.
    pub(crate) fn abandon(&mut self) -> Option<Removed<H, C, G>> {
        match self.stopping() {
            Some(stopping) => self.remove_stopping(stopping.instance.id),
            None => self.remove_current(),
        }
    }

    /// The callers that wait until the current instance has started.
    pub(crate) fn callers(&mut self) -> Option<&mut Vec<C>> {
        match &mut self.phase {
            Phase::Between(between) => {
                between.next.as_mut().map(|next| &mut next.unstarted.callers)
            }
            Phase::Starting(unstarted) => Some(&mut unstarted.callers),
            Phase::Running { .. } => None,
        }
    }

    fn remove_current(&mut self) -> Option<Removed<H, C, G>> {
        let (instance, callers, gate) = match replace(&mut self.phase, Self::VACANT) {
            Phase::Between(Between { stopping, pause, next }) => {
                self.phase = Phase::Between(Between { stopping, pause, next: None });
                let Gated { unstarted: Unstarted { instance, callers }, gate } = *next?;
                (instance, callers, Some(gate))
            }
            Phase::Starting(Unstarted { instance, callers }) => (instance, callers, None),
            Phase::Running { instance, .. } => (instance, Vec::new(), None),
        };
        Some(Removed { instance, is_late: false, callers, gate })
    }

    fn remove_stopping(&mut self, id: u64) -> Option<Removed<H, C, G>> {
        let stopping =
            self.between_mut()?.stopping.take_if(|stopping| stopping.instance.id == id)?;
        let Stopping { instance, is_late, .. } = *stopping;
        Some(Removed { instance, is_late, callers: Vec::new(), gate: None })
    }

    fn set_pause(&mut self, pause: Option<Pause>) {
        if let Some(between) = self.between_mut() {
            between.pause = pause.map(Box::new);
        }
    }

    fn stopping_mut(&mut self) -> Option<&mut Stopping<H>> {
        self.between_mut()?.stopping.as_deref_mut()
    }

    fn between_mut(&mut self) -> Option<&mut Between<H, C, G>> {
        if let Phase::Between(between) = &mut self.phase { Some(between) } else { None }
    }
}

/// Queries.
impl<H, C, G> Life<H, C, G> {
    /// The current instance, if it has passed its gate.
    pub(crate) fn active(&self) -> Option<&Instance<H>> {
        if self.between().is_some() { None } else { self.current() }
    }

    pub(crate) const fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. })
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.pause().is_some()
    }

    pub(crate) fn stopping(&self) -> Option<&Stopping<H>> {
        self.between()?.stopping.as_deref()
    }

    pub(crate) fn remote(&self) -> Option<&RemoteInstance> {
        self.remote.as_deref()
    }

    /// The handoff that takes a value or a chunk of casts. Without one, the host keeps it for the next instance.
    ///
    /// A stopping instance passes a value on behind its own, which is the more recent one.
    pub(crate) fn heir(&self, is_backlog: bool) -> Option<&H> {
        if let Some(stopping) = self.stopping()
            && !stopping.is_late
            && !is_backlog
        {
            return Some(&stopping.instance.handoff);
        }
        Some(&self.current()?.handoff)
    }

    /// Whether the host can forget the key.
    pub(crate) fn is_vacant(&self) -> bool {
        self.current().is_none() && self.deadline().is_none()
    }

    pub(crate) fn census(&self) -> Census {
        let current = usize::from(self.current().is_some());
        let stopping = usize::from(self.stopping().is_some());
        let failed = usize::from(self.pause().is_some_and(|pause| pause.failure.is_some()));
        let draining = usize::from(self.stopping().is_some_and(|stopping| !stopping.is_late));
        Census { actors: current + stopping + failed, current, stopping, draining }
    }

    /// The instance that receives the key's new messages.
    pub(crate) fn current(&self) -> Option<&Instance<H>> {
        match &self.phase {
            Phase::Between(between) => between.next.as_ref().map(|next| &next.unstarted.instance),
            Phase::Starting(unstarted) => Some(&unstarted.instance),
            Phase::Running { instance, .. } => Some(instance),
        }
    }

    fn has_current(&self, id: u64) -> bool {
        self.current().is_some_and(|instance| instance.id == id)
    }

    fn pause(&self) -> Option<&Pause> {
        self.between()?.pause.as_deref()
    }

    const fn between(&self) -> Option<&Between<H, C, G>> {
        if let Phase::Between(between) = &self.phase { Some(between) } else { None }
    }
}

impl<H, C, G> Removed<H, C, G> {
    fn answer(&mut self, answer: &Result<Target, Refusal>, cx: &mut Context<H, C, G>) {
        for caller in self.callers.drain(..) {
            cx.outbox.push(Action::Answer(caller, answer.clone()));
        }
    }
}

impl<H> Stopping<H> {
    /// Schedules the next check, and decides whether the instance must be interrupted or killed.
    fn check<C, G>(&mut self, now: Duration, check: &Check) -> Option<Action<H, C, G>> {
        let Check { shutdown, patience, must_end_since, is_terminating, .. } = *check;
        self.check_at = now + patience.max(TICK);
        if !is_terminating {
            self.terminating_since = None;
        } else if self.terminating_since.is_none() {
            self.terminating_since = Some(now);
        }

        let is_stuck = self.terminating_since.is_some_and(|since| since + shutdown <= now)
            || must_end_since.is_some_and(|at| at.max(self.since) + 2 * shutdown <= now);

        let pid = self.instance.pid.clone()?;
        if !self.is_overdue && !check.is_awaited {
            self.is_overdue = true;
            return Some(Action::Interrupt(pid));
        }
        if is_stuck && check.may_kill {
            return Some(Action::KillStuck(pid));
        }
        None
    }
}

impl RemoteInstance {
    fn update_link(&mut self, now: Duration, is_connected: bool) {
        if is_connected {
            self.link = Link::Up;
        } else if self.link == Link::Up {
            self.link = Link::Down { until: now + RECONNECT_WAIT };
            self.settling = None;
        }
    }

    /// Whether the late actor may still be running, on a node that is connected or may be about to reconnect.
    fn may_be_running(&self) -> bool {
        self.link != Link::Lost
    }
}

#[cfg(test)]
mod tests;
