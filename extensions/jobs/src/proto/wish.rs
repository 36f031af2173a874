//! What a job's function may ask for instead of a success or a failure.
//!
//! The schema of outcomes must not change, so they carry the wish in their texts. A dispatcher that knows no wishes sees a
//! postponement or an ordinary failure.
//!
//! A job snoozes or gives up through a method of its `Job`. A special error would not pass through every error type,
//! whereas a method works with any return type, and needs no second attribute beside `#[remote]`.

use std::time::Duration;

use super::micros;
use super::wire::{Failure, Outcome, truncated};

/// The microseconds follow.
const SNOOZE: &str = "starlings.snooze=";

/// The error follows.
const GIVE_UP: &str = "starlings.give_up:";

#[derive(Debug)]
pub(crate) enum Wish {
    Snooze(Duration),
    GiveUp(String),
}

impl Wish {
    pub(crate) fn into_outcome(self) -> Outcome {
        match self {
            Self::Snooze(delay) => Outcome::Postponed(format!("{SNOOZE}{}", micros(delay))),
            Self::GiveUp(why) => {
                Outcome::Failed(Failure::Error(truncated(&format_args!("{GIVE_UP}{why}"))))
            }
        }
    }

    pub(crate) fn of(outcome: &Outcome) -> Option<Self> {
        if let Outcome::Postponed(text) = outcome {
            return Some(Self::Snooze(Duration::from_micros(
                text.strip_prefix(SNOOZE)?.parse().ok()?,
            )));
        }
        let Outcome::Failed(Failure::Error(text)) = outcome else { return None };
        Some(Self::GiveUp(text.strip_prefix(GIVE_UP)?.to_owned()))
    }
}
