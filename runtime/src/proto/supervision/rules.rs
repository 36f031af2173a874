//! The rules of supervision: the settings of children and supervisors, and which of them are refused.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::backoff::Backoff;

/// When a child that ended is started again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// Always.
    Permanent,
    /// When it ended abnormally: not with `Normal` or `Shutdown`.
    Transient,
    /// Never.
    Temporary,
}

/// How long a child may take to stop before it is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shutdown {
    /// It is killed at once.
    Brutal,
    /// It is asked to stop, and killed after this time.
    After(Duration),
    /// It is asked to stop, and awaited without a limit: for supervisors, whose children have their own
    /// times.
    Infinity,
}

/// Which children are restarted with the one that ended. Source: OTP `supervisor`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Strategy {
    /// Only the child that ended.
    OneForOne,
    /// All: the others are stopped in reverse order, then all are started in order.
    OneForAll,
    /// The child that ended and those after it, as with `OneForAll`. The children before it are left alone.
    RestForOne,
    /// Only the child that ended. Children have no ids and are identified by their pids. Those that have
    /// ended and are not restarted are forgotten, and all are stopped at once. Source: OTP
    /// `simple_one_for_one`, Elixir's `DynamicSupervisor`.
    Dynamic,
}

impl Strategy {
    /// Whether the end of one child affects others.
    pub(super) fn is_grouped(self) -> bool {
        match self {
            Self::OneForAll | Self::RestForOne => true,
            Self::OneForOne | Self::Dynamic => false,
        }
    }
}

/// Whether a supervisor ends with its significant children. Source: OTP `auto_shutdown`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum AutoShutdown {
    /// It does not, and no child can be significant.
    #[default]
    Never,
    /// When one significant child has ended by itself and is not restarted.
    AnySignificant,
    /// When the last significant child has ended in that way.
    AllSignificant,
}

/// How often children may be restarted before the supervisor gives up. The loss of a node counts once,
/// however many children it had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intensity {
    /// More restarts than this ...
    pub restarts: usize,
    /// ... within this time end the supervisor with `Shutdown`. Greater than zero.
    pub period: Duration,
}

impl Default for Intensity {
    /// 3 restarts in 5 s, as in Elixir.
    fn default() -> Self {
        Self { restarts: 3, period: Duration::from_secs(5) }
    }
}

/// The properties of a child that the decisions depend on.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ChildRules {
    /// `None` under a dynamic supervisor.
    pub(crate) id: Option<Box<str>>,
    pub(crate) restart: Restart,
    pub(crate) shutdown: Shutdown,
    pub(crate) significant: bool,
    pub(crate) is_supervisor: bool,
    /// Whether it has a slot for handed-over state, and may run on another node.
    pub(crate) hands_over_elsewhere: bool,
    /// Whether each of its lives takes a name of the cluster.
    pub(crate) has_cluster_name: bool,
    pub(crate) backoff: Option<Box<Backoff>>,
}

/// The name of a child without an id in errors.
pub(super) const NAMELESS: &str = "without an id";

/// The properties of a supervisor that the decisions depend on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) strategy: Strategy,
    pub(crate) intensity: Intensity,
    pub(crate) auto_shutdown: AutoShutdown,
    /// Limit of children at the same time.
    pub(crate) children_max: Option<usize>,
}

impl Rules {
    pub(crate) fn check(&self) -> Result<(), SpecError> {
        if self.intensity.period.is_zero() { Err(SpecError::ZeroPeriod) } else { Ok(()) }
    }

    /// Whether a supervisor can begin with these children.
    pub(crate) fn check_all(&self, children: &[&ChildRules]) -> Result<(), SpecError> {
        self.check()?;
        let mut ids = BTreeSet::new();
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
            Some(most) if children.len() > most => Err(SpecError::MaxChildren(most)),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether a child fits under this supervisor, whatever the other children are.
    pub(crate) fn check_child(&self, child: &ChildRules) -> Result<(), SpecError> {
        let name = || child.id.as_deref().unwrap_or(NAMELESS).to_owned();
        if child.significant && self.auto_shutdown == AutoShutdown::Never {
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

/// Why a spec is refused. Nothing was started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum SpecError {
    /// The period of the intensity is zero.
    #[error("the period of the restart `intensity` must be greater than zero")]
    ZeroPeriod,
    /// Two children have this id.
    #[error("two children have the id {0:?}: give one of them a different `id`")]
    DuplicateId(String),
    /// A dynamic supervisor begins without children.
    #[error("a dynamic supervisor must start without children: add them with `start_child`")]
    ChildOfDynamic,
    /// More children than `max_children`.
    #[error("the supervisor has more than {0} children: raise `max_children`")]
    MaxChildren(usize),
    /// A child is significant, and the supervisor's auto-shutdown is `Never`.
    #[error("the child {0:?} is marked `significant`, so its supervisor must set `auto_shutdown`")]
    SignificantUnderNever(String),
    /// A permanent child cannot be significant: it never ends for good.
    #[error(
        "the child {0:?} is marked `significant`, so it must be transient or temporary instead of permanent"
    )]
    SignificantPermanent(String),
    /// Its backoff has a zero base, a maximum below the base, or a jitter outside of 0 to 1.
    #[error(
        "the backoff of the child {0:?} is invalid: the base must be above zero, the maximum must be at least the base, and the jitter must be between 0 and 1"
    )]
    BadBackoff(String),
    /// The child has a slot for handed-over state, and may run on another node, where it could not use the
    /// slot.
    #[error(
        "the child {0:?} may run on another node, but `handover` works only on the supervisor's node"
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
    /// The child runs, or is about to; the request is for stopped children.
    #[error("the child {0:?} is running: stop it first")]
    Running(String),
    /// The child is between two lives; the request is for stopped children.
    #[error("the child {0:?} is restarting: stop it first")]
    Restarting(String),
    /// The spec is refused.
    #[error(transparent)]
    BadSpec(#[from] SpecError),
    /// The supervisor has as many children as it may.
    #[error("the supervisor has reached its limit of {0} children: raise `max_children`")]
    MaxChildren(usize),
    /// Children of a dynamic supervisor have no ids, and are forgotten once they are stopped.
    #[error("the children of a dynamic supervisor have no ids: refer to them by pid")]
    Dynamic,
    /// Too many requests wait for a child to start or stop.
    #[error("too many requests are waiting for the supervisor: try again later")]
    Busy,
    /// The supervisor is ending.
    #[error("the supervisor is stopping")]
    Ending,
}
