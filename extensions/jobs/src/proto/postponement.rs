//! Why a job or a reminder is postponed, and for how long.
//!
//! The schemas of outcomes and statuses must not change, so both carry this in their texts. The texts are stored, and later
//! dispatchers read them.

use std::fmt;
use std::time::Duration;

use starlings_runtime::internal::services::RetryPolicy;

use super::wire::Outcome;

/// The cause of a postponement. Its [text](Cause::text) begins that of the outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The dispatcher wakes the job, so the delay matters only if a dispatcher without lines takes over.
    InLine,
    /// Like `InLine`, in a store from which the next dispatcher cannot restore the lines.
    InLineBriefly,
    /// The actor's `init` has failed.
    NotStarted,
    /// The handler may have had the call, but its actor has exited through no fault of its own.
    Interrupted,
    /// The handler may have had the call, and may be the reason why the worker was lost.
    WorkerLost,
    /// An earlier job with the same key is running, and the key [coalesces](crate::NewJob::coalesce).
    KeyBusy,
    /// The job is a [suspect](super::lifecycle::is_suspect), and another one is running on the worker's node.
    Suspect,
    /// The call has not reached the actor. This is also the meaning of every stored text that names no cause.
    Unreachable,
}

/// The latest of the postponements that a job has had since its last success or failure. It is stored as the job's error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Postponement<'a> {
    why: &'a str,
    /// How many postponements in a row have had this cause.
    count: u32,
    /// Whether an attempt has lost its worker since the handler has last answered.
    has_lost_worker: bool,
}

const POSTPONED: &str = "postponed (";
const AFTER_LOSS: &str = ", after a lost worker";

impl Cause {
    pub(crate) fn of(why: &str) -> Self {
        [Self::InLine, Self::InLineBriefly, Self::NotStarted, Self::Interrupted, Self::WorkerLost]
            .into_iter()
            .chain([Self::KeyBusy, Self::Suspect])
            .find(|cause| why.starts_with(cause.text()))
            .unwrap_or(Self::Unreachable)
    }

    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::InLine => "the actor has an earlier reminder",
            Self::InLineBriefly => "the actor is busy with other reminders",
            Self::NotStarted => "the keyed actor did not start: ",
            Self::Interrupted => "the delivery was interrupted: ",
            Self::WorkerLost => "the delivery has lost its worker: ",
            Self::KeyBusy => "an earlier job with the same key is running",
            Self::Suspect => "the node runs another job that has lost its workers",
            Self::Unreachable => "",
        }
    }

    pub(crate) fn outcome(self) -> Outcome {
        Outcome::Postponed(self.text().to_owned())
    }

    /// The first delay and the longest one, in seconds. The delay doubles in between.
    const fn delays_secs(self) -> (u64, u64) {
        match self {
            // A long line is rarely claimed.
            Self::InLine => (15, 15 * 60),
            // Each attempt runs the program's `init`.
            Self::NotStarted => (1, 2 * 60),
            // A suspect keeps its error, so its postponements are not counted.
            Self::Suspect => (10, 10),
            Self::KeyBusy
            | Self::InLineBriefly
            | Self::Interrupted
            | Self::WorkerLost
            | Self::Unreachable => (1, 15),
        }
    }
}

impl<'a> Postponement<'a> {
    /// Reads the error of a job. Returns `None` if that is the text of a failure.
    pub(crate) fn read(error: &'a str) -> Option<Self> {
        let (head, why) = error.strip_prefix(POSTPONED)?.split_once("): ")?;
        let count = head.strip_suffix(AFTER_LOSS);
        Some(Self {
            why,
            count: count.unwrap_or(head).parse().ok()?,
            has_lost_worker: count.is_some(),
        })
    }

    /// Returns the postponement that follows a job's error, or `None` if the attempt counts as a failure instead.
    ///
    /// A lost node looks the same as a handler that aborts its process, except that the handler does so every time. So the
    /// first loss of a worker is a postponement, and each further one is a failure.
    pub(crate) fn after(error: Option<&str>, why: &'a str) -> Option<Self> {
        let error = error.unwrap_or_default();
        let (earlier, cause) = (Postponement::read(error), Cause::of(why));
        let had_lost =
            earlier.map_or_else(|| Cause::of(error) == Cause::WorkerLost, |it| it.has_lost_worker);
        let is_lost = cause == Cause::WorkerLost;
        let count =
            earlier.filter(|it| it.cause() == cause).map_or(1, |it| it.count.saturating_add(1));
        (!(had_lost && is_lost)).then_some(Self {
            why,
            count,
            has_lost_worker: had_lost || is_lost,
        })
    }

    pub(crate) fn cause(self) -> Cause {
        Cause::of(self.why)
    }

    /// Whether the reminder stays first in its line. Repeated interruptions may be the handler's own doing.
    pub(crate) fn keeps_place(self) -> bool {
        self.cause() != Cause::Interrupted || self.count == 1
    }

    pub(crate) fn delay(self) -> Duration {
        let (min, max) = self.cause().delays_secs();
        let policy = RetryPolicy::new(Duration::from_secs(min), Duration::from_secs(max));
        policy.pause(self.count.saturating_sub(1))
    }
}

impl fmt::Display for Postponement<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let loss = if self.has_lost_worker { AFTER_LOSS } else { "" };
        write!(f, "{POSTPONED}{}{loss}): {}", self.count, self.why)
    }
}
