//! The settings of supervisors and their children, and the validation of those settings.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::backoff::Backoff;
use crate::ordered::OrdSet;
use crate::pid::AnyPid;

/// Whether a supervisor restarts a child that has exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// The child is always restarted.
    Permanent,
    /// The child is restarted only after an abnormal exit, which is one with a reason other than `Normal` or
    /// `Shutdown`.
    ///
    /// A child that exits because a claim with `newest_wins` has taken its name has finished too, unless it is a cluster
    /// singleton. It is not even restarted with its siblings, because it would then replace the newer actor.
    Transient,
    /// The child is never restarted.
    Temporary,
}

/// How long a child may take to stop before it is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shutdown {
    /// The child is killed immediately.
    Brutal,
    /// The child is asked to stop, and is killed if it has not stopped after this time.
    After(Duration),
    /// The child is asked to stop, and may take any amount of time. Use this for a supervisor, whose children have
    /// their own shutdown times.
    Infinity,
}

/// Which children a supervisor restarts when one of them exits. Modelled on OTP's `supervisor`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Strategy {
    /// Restarts only the child that exited.
    OneForOne,
    /// Restarts all children: the others are stopped in reverse order, and then all are started in order.
    OneForAll,
    /// Restarts the child that exited and the children after it, in the same order as `OneForAll`. The children before
    /// it keep running.
    RestForOne,
    /// Restarts only the child that exited. Children have no ids, and are identified by their pids. A child that exits
    /// and is not restarted is removed, and a shutdown stops all children concurrently. Modelled on OTP's
    /// `simple_one_for_one` and Elixir's `DynamicSupervisor`.
    Dynamic,
}

impl Strategy {
    /// Whether the restart of one child also restarts siblings.
    pub(super) fn is_grouped(self) -> bool {
        match self {
            Self::OneForAll | Self::RestForOne => true,
            Self::OneForOne | Self::Dynamic => false,
        }
    }
}

/// Whether a supervisor exits when its significant children have exited. Modelled on OTP's `auto_shutdown`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum AutoShutdown {
    /// The supervisor never shuts down automatically, and no child may be marked as significant.
    #[default]
    Never,
    /// The supervisor exits when any significant child exits by itself and is not restarted.
    AnySignificant,
    /// The supervisor exits when the last significant child exits by itself and is not restarted.
    AllSignificant,
}

/// How often children may be restarted before the supervisor gives up: see
/// [`SupervisorSpec::intensity`](crate::SupervisorSpec::intensity).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intensity {
    /// The number of restarts that are allowed within `period`. One more makes the supervisor exit with `Shutdown`.
    pub restarts: usize,
    /// The time window in which restarts are counted. It must be greater than zero.
    pub period: Duration,
}

impl Default for Intensity {
    /// 3 restarts in 5 s, as in Elixir.
    fn default() -> Self {
        Self { restarts: 3, period: Duration::from_secs(5) }
    }
}

/// The settings of a child that the state machine needs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ChildRules {
    /// `None` under a dynamic supervisor.
    pub(crate) id: Option<Box<str>>,
    pub(crate) restart: Restart,
    pub(crate) shutdown: Shutdown,
    pub(crate) significant: bool,
    pub(crate) is_supervisor: bool,
    /// Whether the child sets `keep_local_restart_state` and may run on another node, which is an invalid combination.
    pub(crate) hands_over_elsewhere: bool,
    /// Whether each instance of the child registers a cluster name.
    pub(crate) has_cluster_name: bool,
    pub(crate) backoff: Option<Box<Backoff>>,
    /// Whether a failed restart makes the child pending under the default intensity. That is so for a child that has a
    /// placement, a backoff, a limit of attempts or a cluster name.
    pub(crate) outlasts_failed_starts: bool,
    /// The limit of attempts, if there is one.
    pub(crate) attempts_max: Option<u32>,
    /// Whether any failed first start leaves the child pending.
    pub(crate) may_start_pending: bool,
    /// Set if a failed first start can leave the child pending. No actor has this pid, which identifies the child meanwhile.
    pub(crate) pending_pid: Option<AnyPid>,
    /// How long the child's first start waits for a node.
    pub(crate) start_timeout: Duration,
}

/// How error messages refer to a child that has no id.
pub(super) const NAMELESS: &str = "without an id";

/// The settings of a supervisor that the state machine needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) strategy: Strategy,
    pub(crate) intensity: Intensity,
    /// Whether the program has set the intensity, which then counts the failed starts and crashes of all children.
    pub(crate) has_explicit_intensity: bool,
    /// Whether the supervisor [backs off](super::backing_off) beyond the default intensity, instead of giving up.
    pub(crate) backs_off: bool,
    /// Whether the supervisor replaces an earlier instance. An initial child that cannot start may then become pending.
    pub(crate) is_restart: bool,
    /// Whether the supervisor runs the children that an actor owns.
    pub(crate) is_owned: bool,
    pub(crate) auto_shutdown: AutoShutdown,
    /// The most children that the supervisor may have at once.
    pub(crate) children_max: Option<usize>,
}

impl Rules {
    /// Whether a shutdown stops all children at once. Owned children stop one at a time, so that each can still pass work to
    /// those that started before it.
    pub(super) fn stops_concurrently(&self) -> bool {
        self.strategy == Strategy::Dynamic && !self.is_owned
    }

    pub(crate) fn set_intensity(&mut self, intensity: Intensity) {
        self.intensity = intensity;
        self.has_explicit_intensity = true;
    }

    pub(crate) fn check(&self) -> Result<(), SpecError> {
        if self.intensity.period.is_zero() { Err(SpecError::ZeroPeriod) } else { Ok(()) }
    }

    /// Validates the supervisor's settings and its initial children.
    pub(crate) fn check_all(&self, children: &[&ChildRules]) -> Result<(), SpecError> {
        self.check()?;
        let mut ids = OrdSet::new();
        for child in children {
            self.check_child(child)?;
            if self.strategy == Strategy::Dynamic {
                return Err(SpecError::ChildOfDynamic);
            }
            let id = child.id.as_deref().unwrap_or(NAMELESS);
            if !ids.insert(id) {
                return Err(SpecError::DuplicateId(id.to_owned()));
            }
        }
        match self.children_max {
            Some(limit) if children.len() > limit => Err(SpecError::MaxChildren(limit)),
            Some(_) | None => Ok(()),
        }
    }

    /// Validates one child against the supervisor's settings, without regard to its siblings.
    pub(crate) fn check_child(&self, child: &ChildRules) -> Result<(), SpecError> {
        let name = || child.id.as_deref().unwrap_or(NAMELESS).to_owned();
        if child.significant && self.auto_shutdown == AutoShutdown::Never && !self.is_owned {
            return Err(SpecError::SignificantUnderNever(name()));
        }
        if child.significant && child.restart == Restart::Permanent {
            return Err(SpecError::SignificantPermanent(name()));
        }
        if child.hands_over_elsewhere {
            return Err(SpecError::HandoverElsewhere(name()));
        }
        match &child.backoff {
            Some(backoff) if !backoff.is_valid() => Err(SpecError::BadBackoff(name())),
            Some(_) | None => Ok(()),
        }
    }
}

/// Why a supervisor spec or child spec is invalid. Nothing was started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum SpecError {
    /// The period of the restart intensity is zero.
    #[error("the period of the restart `intensity` must be greater than zero")]
    ZeroPeriod,
    /// Two children have this id.
    #[error("two children have the id {0:?}: give one of them a different `id`")]
    DuplicateId(String),
    /// The spec of a dynamic supervisor has children. A dynamic supervisor must start without any.
    #[error("a dynamic supervisor must start without children: add them with `start_child`")]
    ChildOfDynamic,
    /// The spec has more children than `max_children` allows.
    #[error("the supervisor has more than {0} children: raise `max_children`")]
    MaxChildren(usize),
    /// A child is significant, and the supervisor's auto-shutdown is `Never`.
    #[error("the child {0:?} is marked `significant`, so its supervisor must set `auto_shutdown`")]
    SignificantUnderNever(String),
    /// A child is both permanent and significant. That is not allowed, because a permanent child is always restarted.
    #[error(
        "the child {0:?} is marked `significant`, so it must be transient or temporary instead of permanent"
    )]
    SignificantPermanent(String),
    /// A child's backoff has a `base` of zero, a `max` below `base` or above one day, or a `jitter` outside the range 0
    /// to 1.
    #[error(
        "the backoff of the child {0:?} is invalid: the base must be above zero, the maximum must be at least the base, and the jitter must be between 0 and 1"
    )]
    BadBackoff(String),
    /// A child sets `keep_local_restart_state` but may run on another node, where it could not reach the state that its supervisor
    /// keeps.
    #[error(
        "the child {0:?} may run on another node, but `keep_local_restart_state` works only on the supervisor's node"
    )]
    HandoverElsewhere(String),
}

/// Why a request about a child was refused. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ChildError {
    /// There is a child with this id already.
    #[error("the supervisor already has a child {0:?}")]
    AlreadyPresent(String),
    /// There is no child with this id, or this pid.
    #[error("the supervisor has no child {0:?}")]
    NotFound(String),
    /// The child is running or about to start, but the request applies only to stopped children.
    #[error("the child {0:?} is running: stop it first")]
    Running(String),
    /// The child is being restarted, but the request applies only to stopped children.
    #[error("the child {0:?} is restarting: stop it first")]
    Restarting(String),
    /// The child's spec is invalid.
    #[error(transparent)]
    BadSpec(#[from] SpecError),
    /// The supervisor already has as many children as `max_children` allows.
    #[error("the supervisor has reached its limit of {0} children: raise `max_children`")]
    MaxChildren(usize),
    /// A dynamic supervisor does not support the request: its children have no ids, and are removed once they are
    /// stopped.
    #[error("the children of a dynamic supervisor have no ids: refer to them by pid")]
    Dynamic,
    /// Too many requests are already waiting for a child to start or stop.
    #[error("too many requests are waiting for the supervisor: try again later")]
    Busy,
    /// The supervisor is shutting down.
    #[error("the supervisor is stopping")]
    Ending,
}
