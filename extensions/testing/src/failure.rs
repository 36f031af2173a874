//! The report of a run that failed.

use std::any::Any;
use std::fmt;
use std::time::Duration;

use crate::record::Seconds;
use crate::runs::SEED_VARIABLE;

/// The last events of a run that a report lists.
const EVENTS_SHOWN_MAX: usize = 100;

/// A fault or a note, and its virtual time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) at: Duration,
    pub(crate) text: String,
}

/// A run that failed, or that did not repeat. Its text has the seed, the cause, and the faults that the test injected.
#[derive(Clone, PartialEq, Eq)]
pub struct Failure {
    pub(crate) seed: u64,
    pub(crate) at: Duration,
    /// `None` if the run passed, but did not repeat.
    pub(crate) cause: Option<String>,
    /// Where a second run with the same seed differed.
    pub(crate) difference: Option<String>,
    pub(crate) events: Vec<Event>,
}

impl Failure {
    /// The seed of the run.
    #[must_use]
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// Whether a second run with the same seed was identical, or was not made because of `allow_nondeterminism`.
    #[must_use]
    pub const fn repeats(&self) -> bool {
        self.difference.is_none()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, at, cause, difference, events } = self;
        if let Some(cause) = cause {
            writeln!(f, "seed {seed} failed after {} of virtual time: {cause}", Seconds(*at))?;
        }
        if let Some(difference) = difference {
            writeln!(f, "seed {seed} is not deterministic: {difference}")?;
            writeln!(
                f,
                "Look in these tasks for something that the seed does not control: `select!` without `biased`, the order \
                 of a `HashMap`, `rand`, the system's clocks, threads, real I/O, or state that outlives a run. \
                 If you cannot change it, call `allow_nondeterminism`."
            )?;
        }
        if !events.is_empty() {
            writeln!(f, "What happened:")?;
        }
        let hidden = events.len().saturating_sub(EVENTS_SHOWN_MAX);
        if hidden > 0 {
            writeln!(f, "  ({hidden} earlier events are not shown)")?;
        }
        for Event { at, text } in events.iter().skip(hidden) {
            writeln!(f, "{:>12}  {text}", Seconds(*at))?;
        }
        write!(f, "To run only this seed, set {SEED_VARIABLE}={seed}.")
    }
}

/// The same as `Display`, so that `unwrap` prints a readable report.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}

pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let owned = || panic.downcast_ref::<String>().map(String::as_str);
    panic.downcast_ref::<&str>().copied().or_else(owned).unwrap_or("(the payload is not text)")
}
