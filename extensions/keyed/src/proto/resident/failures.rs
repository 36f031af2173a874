//! Which exits of a resident are failures, and how long it waits after them.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::ExitReason;
use starlings_runtime::internal::hosting::ExitReasonForHosting;
use starlings_runtime::internal::services::RetryPolicy;

use super::Action;
use super::wire::NotStarted;
use crate::proto::Failure;
use crate::proto::life::{End, Ending};

/// From this many failures in a row, a resident is reported. It also backs off if none of those instances has done any
/// work, and otherwise restarts as a kept key does.
const BACKOFF_FROM: u32 = 3;

const BACKOFF: RetryPolicy = RetryPolicy::BACKGROUND;

/// An instance that runs for this long ends a series of failures, because the longest pause would not slow it much.
pub(super) const HEALTHY_AFTER: Duration = BACKOFF.max;

/// The failed starts and crashes of one run on one host.
#[derive(Debug, Clone, Default)]
pub(super) struct Failures {
    count: u32,
    /// How many of them have followed the last instance that completed a message.
    without_work: u32,
    running_since: Option<Duration>,
    pub(super) last_error: Option<Arc<str>>,
}

impl Failures {
    pub(super) const fn on_started(&mut self, now: Duration) {
        self.running_since = Some(now);
    }

    /// Counts an exit after which the run continues. Reports a resident that keeps failing, and makes it back off if it does
    /// no work.
    pub(super) fn judge(
        &mut self,
        now: Duration,
        ending: Ending,
        actions: &mut Vec<Action>,
    ) -> End {
        let Ending { reason, end, has_worked, .. } = ending;
        if reason.as_ref().is_some_and(is_excused) {
            self.on_exited(now);
            return end;
        }

        let (failure, was_used) = match &end {
            End::FailedStart { failure, .. } | End::Repeated { failure, .. } => {
                (failure.clone(), false)
            }
            End::Exit { was_used, .. } => {
                let cause = NotStarted::Backoff(reason.as_ref().unwrap_or(&ExitReason::NoProc));
                (Failure::new(&cause.into()), *was_used)
            }
            End::OutdatedStart => return end,
        };
        let cause: Arc<str> = match reason {
            Some(reason) => match reason.advice_on_restart() {
                Some(advice) => format!("{reason}; {advice}").into(),
                None => reason.to_string().into(),
            },
            None => failure.text.clone().into(),
        };
        self.last_error = Some(Arc::clone(&cause));
        self.on_failed(now, has_worked);
        if self.is_series() {
            actions.push(Action::ReportSeries(cause));
        }

        let Some(pause) = self.pause() else { return end };
        if matches!(end, End::FailedStart { .. }) {
            actions.push(Action::ReportFailedStart(failure.text.clone()));
        }
        End::Repeated { failure, was_used, pause }
    }

    /// Records an exit that is no failure.
    pub(super) fn on_exited(&mut self, now: Duration) {
        self.count = self.in_a_row(now);
        self.without_work = self.without_work.min(self.count);
        self.running_since = None;
    }

    /// Records the failure of an instance, which `has_worked` if it has completed a message.
    pub(super) fn on_failed(&mut self, now: Duration, has_worked: bool) {
        self.on_exited(now);
        self.count = self.count.saturating_add(1);
        self.without_work = if has_worked { 0 } else { self.without_work.saturating_add(1) };
        debug_assert!(self.without_work <= self.count);
    }

    /// Whether there are enough failures to report them.
    pub(super) const fn is_series(&self) -> bool {
        self.count >= BACKOFF_FROM
    }

    /// Returns the pause before the next start, if the resident backs off.
    pub(super) fn pause(&self) -> Option<Duration> {
        // The earlier failures have used the first pause of the policy.
        let backoffs = self.without_work.checked_sub(BACKOFF_FROM)?;
        Some(BACKOFF.pause(backoffs + 1))
    }

    pub(super) fn in_a_row(&self, now: Duration) -> u32 {
        let is_healthy = self.running_since.is_some_and(|since| since + HEALTHY_AFTER <= now);
        if is_healthy { 0 } else { self.count }
    }
}

pub(super) fn is_excused(reason: &ExitReason) -> bool {
    let excused = [ExitReason::REPLACED, ExitReason::NO_STORE];
    reason.is_caused_by_passivation() || excused.contains(&reason.kind())
}
