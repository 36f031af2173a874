//! What is measured, how often, and the times that it took.

use std::collections::BTreeMap;
use std::time::Duration;

pub const OPERATIONS: [&str; 8] = [
    "call",
    "write_visible",
    "write_confirmed",
    "checkpoint",
    "join",
    "name",
    "spawn",
    "restart",
];

pub const REPEATS: usize = 500;

/// Long enough for the nodes of a new cluster to exchange their state.
pub const SETTLING_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pace {
    /// Each operation follows a pause, in which batching intervals end and threads go to sleep.
    Idle,
    InARow,
}

impl Pace {
    pub const ALL: [Self; 2] = [Self::Idle, Self::InARow];

    pub const fn pause(self) -> Duration {
        match self {
            Self::Idle => Duration::from_millis(5),
            Self::InARow => Duration::ZERO,
        }
    }
}

#[derive(Default)]
pub struct Samples(BTreeMap<(&'static str, Pace), Vec<Duration>>);

impl Samples {
    pub fn add(&mut self, operation: &'static str, pace: Pace, time: Duration) {
        self.0.entry((operation, pace)).or_default().push(time);
    }

    /// Formats the median and the 99th percentile. The cell is empty if nothing was measured.
    pub fn cell(&self, operation: &'static str, pace: Pace) -> String {
        let Some(times) = self.0.get(&(operation, pace)) else {
            return String::new();
        };
        let mut sorted = times.clone();
        sorted.sort();

        let percentile = |percent: usize| sorted[sorted.len() * percent / 100].as_micros();
        format!("{} / {}", percentile(50), percentile(99))
    }
}
