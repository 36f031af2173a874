//! State handoff: values that one instance of an actor passes to the next, which may run on another node.
//!
//! A [`Handoff`] connects one instance to the service that transfers its values: the cluster name registry, or the host
//! of keyed actors. The service gives it the values that earlier instances have left, and collects the remaining values
//! when the instance exits. The chunks of the [backlog](super::backlog) are transferred in the same way.
//!
//! A handoff has three parts: the instance's identity, which is set once and read without a lock; the data that it has
//! inherited; and its phase, which holds what exists only during that phase.
//!
//! Invariant: a value leaves a handoff exactly once. It is consumed when an actor whose `init` has read it starts,
//! delivered to the actor as an event, or returned to the service.

mod casts;
mod children;
mod exiting;
mod idle;
mod starting;
mod values;

use std::collections::VecDeque;
use std::fmt;
use std::mem::replace;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::actor::cell::AnyCell;
use crate::diagnostics::dead_letters::Recipient;
use crate::drain::unit::IdleCheck;
use crate::error::SpawnError;
use crate::hosting::crash_history::{Attempt, CrashHistory};
use crate::pid::AnyPid;
use crate::scheduling::BoxFuture;
pub(crate) use casts::OVERTAKEN;
pub(crate) use idle::{Busy, BusyCount, passivated};
pub(crate) use values::ValueReceived;
pub use values::{Encoded, HAND_ON_BYTES_MAX, HandOnError, HandedOn};

/// The values that one instance of an actor has received from its predecessors, and those that it leaves to its
/// successor.
#[derive(Default)]
pub struct Handoff {
    name: OnceLock<LastingName>,
    host: OnceLock<Host>,
    state: Mutex<State>,
}

/// The name that all instances of an actor share.
struct LastingName {
    /// The kind of a keyed actor. It is empty for a singleton.
    kind: Arc<str>,
    /// The key, or the cluster name.
    name: Arc<str>,
}

/// The host of a keyed actor, which is told when the instance passivates itself or has settled.
struct Host {
    pid: AnyPid,
    /// The `shutdown` time of the keyed actor's type.
    shutdown_time: Duration,
}

#[derive(Default)]
struct State {
    phase: Phase,
    inherited: Inherited,
    /// The chunks of the backlog that are dropped in silence if the exit proves to be the final one.
    broadcasts: Vec<Encoded>,
    /// The value for the next instance.
    left: Option<Encoded>,
    /// How many messages the actor had taken when it last called `hand_on`.
    left_after: u32,
    /// Whether the actor keeps its state in checkpoints.
    has_checkpoint: bool,
    /// Set once the instance is asked to exit, which can happen in any phase.
    stop: Option<Stop>,
    /// Whether a drain stops the instance with the reason `Idle`.
    is_idle: bool,
    /// Whether the instance has lost its name, its shard or its saved state.
    is_superseded: bool,
    /// Whether the instance has finished its work. This is provisional until it has exited.
    has_finished: bool,
    /// See [`Handoff::report_next_child`].
    reports_next_child: bool,
    /// The actor's pending replies.
    pending_replies: BusyCount,
    /// The actor's tasks and one-shot timers.
    work: BusyCount,
    /// Allocated only for an actor that owns children.
    unit: Option<Box<IdleCheck>>,
}

/// What earlier instances have left.
#[derive(Default)]
struct Inherited {
    /// The values that the actor has not seen yet.
    values: VecDeque<Encoded>,
    /// Chunks of casts, in the order in which they are to be handled. An exiting instance adds its own.
    backlog: VecDeque<Encoded>,
    /// How many casts have come, and how many of them the instance has taken from `backlog`.
    casts: u64,
    taken_casts: u64,
    history: CrashHistory,
    /// The `SessionLost` markers that are still among the actor's messages.
    lost_sessions: BusyCount,
}

/// The lifecycle phase of the instance. It only advances.
enum Phase {
    /// `init` may run when `arrival` has succeeded.
    Waiting { arrival: Option<Arrival>, on_wait: Option<OnWait> },
    /// `init` is skipped, and the spawn fails with this error.
    Refused(Box<SpawnError>),
    /// The values that `init` has read are returned to the service if the start fails.
    Initializing { read: Vec<Encoded>, on_wait: Option<OnWait> },
    /// `init` has succeeded.
    Running(Weak<dyn AnyCell>),
    /// The instance handles no more messages.
    Exiting(Weak<dyn AnyCell>, Exit),
    /// The service has collected the values that the instance has left.
    Collected,
}

type Arrival = BoxFuture<'static, Result<(), SpawnError>>;

/// Called if `init` waits for another instance to start.
type OnWait = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct Exit {
    /// When the time for `terminate` is up, if the instance was asked to exit.
    terminate_by: Option<Instant>,
    /// Whether `terminate` has returned, and the instance is waiting until its state is saved.
    is_flushing: bool,
    /// Set if the message loop has ended on an inherited cast.
    attempt: Option<Attempt>,
    /// The history that the backlog takes along.
    history: CrashHistory,
}

struct Stop {
    asked_at: Instant,
    /// How long `terminate` may take. The work before it gets as long.
    terminate_time: Duration,
    /// Whether the instance [settles](crate::drain) with its mailbox open.
    is_settling: bool,
}

impl Default for Phase {
    fn default() -> Self {
        Self::Waiting { arrival: None, on_wait: None }
    }
}

impl State {
    /// The actor, once it has started.
    fn actor(&self) -> Option<Arc<dyn AnyCell>> {
        let (Phase::Running(actor) | Phase::Exiting(actor, _)) = &self.phase else { return None };
        actor.upgrade()
    }

    const fn exit(&mut self) -> Option<&mut Exit> {
        if let Phase::Exiting(_, exit) = &mut self.phase { Some(exit) } else { None }
    }
}

/// Methods that the service calls.
impl Handoff {
    /// Sets the name that all instances of the actor share: see `Cx::lasting_name`. It is set once.
    pub fn set_name(&self, kind: Arc<str>, name: Arc<str>) {
        _ = self.name.set(LastingName { kind, name });
    }

    /// Sets the host of a keyed instance, and the `shutdown` time of its type. They are set once.
    pub fn set_host(&self, host: AnyPid, shutdown_time: Duration) {
        _ = self.host.set(Host { pid: host, shutdown_time });
    }

    /// Gives the actor a value, or a chunk of casts, from another instance. Stale casts become dead letters if the actor has
    /// already begun a message of its own.
    pub fn give(&self, value: Encoded) {
        if value.is_backlog() {
            self.receive_chunk(value);
        } else {
            self.receive_value(value);
        }
    }

    /// Takes the values for the next instance, after this one has exited. The instance's own value comes first.
    #[must_use]
    pub fn take_left(&self) -> Vec<Encoded> {
        let collected = State { phase: Phase::Collected, ..State::default() };
        let State { phase, inherited, left, .. } = replace(&mut *self.state.lock(), collected);
        let Inherited { values, mut backlog, .. } = inherited;

        if !matches!(phase, Phase::Waiting { .. } | Phase::Refused(_)) {
            for chunk in &mut backlog {
                chunk.mark_from_started();
            }
        }
        if let Some(first) = backlog.front_mut() {
            let history = if let Phase::Exiting(_, exit) = &phase {
                exit.history
            } else {
                CrashHistory::default()
            };
            first.set_crash_history(history);
        }

        let mut all = match phase {
            // The start has failed, so the values that `init` has read are not consumed.
            Phase::Initializing { read, .. } => read,
            Phase::Running(_) | Phase::Exiting(..) => Vec::from_iter(left),
            Phase::Waiting { .. } | Phase::Refused(_) | Phase::Collected => Vec::new(),
        };
        if !values.is_empty() || !backlog.is_empty() {
            all.extend(values.into_iter().chain(backlog));
        }
        all
    }
}

/// Methods that the actor calls.
impl Handoff {
    pub(crate) fn name(&self) -> Option<(Arc<str>, Arc<str>)> {
        let LastingName { kind, name } = self.name.get()?;
        Some((Arc::clone(kind), Arc::clone(name)))
    }

    /// It is displayed as `kind/key` for a keyed actor, and as the cluster name for a singleton.
    pub(crate) fn recipient(&self) -> Recipient<'_> {
        match self.name.get() {
            Some(LastingName { kind, name }) if kind.is_empty() => Recipient { kind: None, name },
            Some(LastingName { kind, name }) => Recipient { kind: Some(kind), name },
            None => Recipient { kind: None, name: "" },
        }
    }

    /// Returns `kind/key` for a keyed actor, and the cluster name for a singleton.
    pub(crate) fn address(&self) -> String {
        self.recipient().to_string()
    }
}

impl fmt::Debug for Handoff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Handoff")
    }
}
