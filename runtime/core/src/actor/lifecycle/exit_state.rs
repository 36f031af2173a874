//! How far an actor's exit has come, and its reason. The state only moves forward, and keeps its first reason.

use crate::lazy::SmallReason;
use crate::reason::ExitReason;

/// The stages of an [exit](super::exit), in order. A `SmallReason` is a compact `ExitReason`.
pub(super) enum ExitState {
    Running,
    /// The reason is fixed. Either the actor was killed and runs until its next await point, or its code has ended and its
    /// tasks may still run.
    Decided(SmallReason),
    /// The actor has stopped, and is waiting for its [children](crate::actor::child_exits).
    Lingering {
        reason: SmallReason,
        /// Set by `Core::release_callers`, which fails the actor's unanswered calls ahead of its exit. A child may be one
        /// of the callers, and the two would otherwise wait for each other.
        has_released_callers: bool,
    },
    /// New bonds and names are refused.
    Exited(SmallReason),
}

impl ExitState {
    /// Fixes the exit reason of a running actor.
    #[inline]
    pub(super) fn decide(&mut self, reason: ExitReason) {
        debug_assert!(self.is_running(), "an exit keeps its first reason");
        *self = Self::Decided(reason.into());
    }

    #[inline]
    pub(super) fn linger(&mut self, reason: ExitReason) {
        *self = Self::Lingering { reason: reason.into(), has_released_callers: false };
    }

    #[inline]
    pub(super) fn finish(&mut self, reason: ExitReason) {
        *self = Self::Exited(reason.into());
    }

    #[inline]
    pub(super) fn is_running(&self) -> bool {
        matches!(self, Self::Running)
    }

    #[inline]
    pub(super) fn has_stopped(&self) -> bool {
        matches!(self, Self::Lingering { .. } | Self::Exited(_))
    }

    #[inline]
    pub(super) fn has_exited(&self) -> bool {
        matches!(self, Self::Exited(_))
    }

    /// The exit reason, once it is decided.
    #[inline]
    pub(super) fn reason(&self) -> Option<&SmallReason> {
        match self {
            Self::Running => None,
            Self::Decided(reason) | Self::Lingering { reason, .. } | Self::Exited(reason) => {
                Some(reason)
            }
        }
    }

    pub(super) fn reason_if_exited(&self) -> Option<&ExitReason> {
        match self {
            Self::Exited(reason) => Some(reason),
            Self::Running | Self::Decided(_) | Self::Lingering { .. } => None,
        }
    }
}
