//! The one limit on log lines that can recur, so that thousands of failures neither slow the node down nor bury other
//! lines.
//!
//! A line has a *topic*, which the code fixes, and a *subject*, such as an actor type or a peer. Each subject has its own
//! allowance, so that one which keeps failing does not hide another. The next line that is written says in the field
//! `omitted` how many were left out.

#[cfg(test)]
mod tests;

use std::num::NonZeroU64;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::node::Node;
use crate::ordered::OrdMap;
use crate::proto::retry::WARNING_PAUSE;

/// The most subjects of one topic that have their own allowance at a time. Any further ones share one, because a peer
/// or a program can make up any number of subjects.
const SUBJECTS_MAX: usize = 32;

/// How many lines may be written about one subject.
#[derive(Debug, Clone, Copy)]
pub struct LogRate {
    lines_max: u32,
    period: Duration,
}

/// Decides which lines are written. Each node has one, which `Node::admit_log_line` uses.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<OrdMap<&'static str, Subjects>>);

/// The permission to write one line.
#[derive(Debug, Clone, Copy)]
pub struct LogLine {
    /// How many lines were left out before this one. Log it as the field `omitted`.
    pub omitted: Option<NonZeroU64>,
}

/// The allowances of one topic.
#[derive(Debug, Default)]
struct Subjects {
    separate: OrdMap<String, Allowance>,
    shared: Allowance,
}

#[derive(Debug, Default)]
struct Allowance {
    /// `None` before the first line.
    renews_at: Option<Instant>,
    lines_left: u32,
    omitted: u64,
}

impl LogRate {
    /// For the failures of single actors. That is enough to follow a crash loop until its supervisor gives up.
    pub const BURST: Self = Self { lines_max: 20, period: WARNING_PAUSE };

    /// For incidents of which one example says enough.
    pub const INCIDENT: Self = Self { lines_max: 1, period: WARNING_PAUSE };

    /// For a condition that lasts until somebody changes the program or its configuration.
    pub const CONDITION: Self = Self { lines_max: 1, period: Duration::from_secs(5 * 60) };
}

impl LogLimit {
    /// Returns `None` if the log has too many recent lines about `subject`. All lines of a topic must have the same rate.
    #[must_use]
    pub fn admit(&self, rate: LogRate, topic: &'static str, subject: &str) -> Option<LogLine> {
        let now = Instant::now();
        self.0.lock().entry(topic).or_default().admit(rate, subject, now)
    }
}

impl Node {
    /// Like [`LogLimit::admit`], with the limit of this node.
    #[must_use]
    pub(crate) fn admit_log_line(
        &self,
        rate: LogRate,
        topic: &'static str,
        subject: &str,
    ) -> Option<LogLine> {
        self.0.log_limit.admit(rate, topic, subject)
    }
}

impl Subjects {
    fn admit(&mut self, rate: LogRate, subject: &str, now: Instant) -> Option<LogLine> {
        if let Some(allowance) = self.separate.get_mut(subject) {
            return allowance.admit(rate, now);
        }

        if self.separate.len() == SUBJECTS_MAX {
            self.forget_expired(now);
        }
        if self.separate.len() == SUBJECTS_MAX {
            return self.shared.admit(rate, now);
        }

        // The shared allowance may never write another line, so this line reports what that one has left out.
        let omitted = std::mem::take(&mut self.shared.omitted);
        let allowance = Allowance { omitted, ..Allowance::default() };
        self.separate.entry(subject.to_owned()).or_insert(allowance).admit(rate, now)
    }

    fn forget_expired(&mut self, now: Instant) {
        self.separate.retain(|_, allowance| {
            let has_expired = allowance.has_expired(now);
            if has_expired {
                self.shared.omitted += allowance.omitted;
            }
            !has_expired
        });
    }
}

impl Allowance {
    fn admit(&mut self, rate: LogRate, now: Instant) -> Option<LogLine> {
        if self.has_expired(now) {
            self.renews_at = Some(now + rate.period);
            self.lines_left = rate.lines_max;
        }

        if self.lines_left == 0 {
            self.omitted += 1;
            return None;
        }
        self.lines_left -= 1;
        Some(LogLine { omitted: NonZeroU64::new(std::mem::take(&mut self.omitted)) })
    }

    fn has_expired(&self, now: Instant) -> bool {
        self.renews_at.is_none_or(|renews_at| renews_at <= now)
    }
}
