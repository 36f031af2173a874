//! How far an actor's exit has come, and its reason. The state only moves forward, and keeps its first reason.

use super::Stage;
use crate::lazy::SmallReason;
use crate::reason::ExitReason;

pub(super) struct ExitState {
    stage: Stage,
    /// Set in every stage but `Running`. A `SmallReason` is a compact `ExitReason`.
    reason: Option<SmallReason>,
    /// Set by `Core::release_callers`, which fails the unanswered calls of a lingering actor ahead of its exit. A child may
    /// be one of the callers, and the two would otherwise wait for each other.
    pub(super) has_released_callers: bool,
}

impl ExitState {
    pub(super) const RUNNING: Self =
        Self { stage: Stage::Running, reason: None, has_released_callers: false };

    #[inline]
    pub(super) fn advance(&mut self, stage: Stage, reason: ExitReason) {
        debug_assert!(stage > self.stage, "an exit only moves forward");
        self.stage = stage;
        self.reason = Some(reason.into());
    }

    #[inline]
    pub(super) fn mark_torn_down(&mut self) {
        debug_assert_eq!(self.stage, Stage::Exited);
        self.stage = Stage::TornDown;
    }

    #[inline]
    pub(super) fn stage(&self) -> Stage {
        self.stage
    }

    #[inline]
    pub(super) fn is_running(&self) -> bool {
        self.stage == Stage::Running
    }

    #[inline]
    pub(super) fn has_exited(&self) -> bool {
        self.stage >= Stage::Exited
    }

    /// The exit reason, once it is decided.
    #[inline]
    pub(super) fn reason(&self) -> Option<&ExitReason> {
        self.reason.as_deref()
    }

    /// The exit reason, if the actor is in exactly this stage.
    pub(super) fn reason_if_in(&self, stage: Stage) -> Option<&ExitReason> {
        if self.stage == stage { self.reason() } else { None }
    }

    pub(super) fn reason_if_exited(&self) -> Option<&ExitReason> {
        if self.has_exited() { self.reason() } else { None }
    }
}
