//! The periods of counters that expire.
//!
//! A period is the lifetime of a counter, from the count that begins it until its time to live is over. Each share names
//! its period. Expiry is sent as the remaining time, so the shares of one period expire at slightly different moments on
//! a replica. The first to expire ends the period on that replica for all of them.
//! That is never earlier than its end on the replica that began it, or that began a period which merged with it.
//!
//! Invariant: a replica holds no live share of a period that it remembers as ended. Its next count therefore cannot inherit
//! the last milliseconds of that period, and begins a whole new one.
//!
//! A count joins the live period with the lowest identity, and takes the earliest end that it knows for that period or
//! for its own share. Shares without a period expire one by one, and a count joins them only if no period of the key
//! is live or has ended lately.

use std::collections::VecDeque;
use std::time::Duration;

use starlings_runtime::internal::ordered::OrdSet;

use super::entry::{Dot, Entry, Period, millis_up};
use super::table::hash;

/// How long an ended period is remembered. 10 s is longer than a message is in transit, unless its session ends.
const ENDED_TIME: Duration = Duration::from_secs(10);

/// The maximum number of ended periods that are remembered. Beyond it the oldest are forgotten, and a late share of one
/// of them can cut the next period short. 16 Ki is enough for 100,000 counters that end each second, with shares 80 ms
/// apart.
const ENDED_MAX: usize = 1 << 14;

/// A live share, ordered by its counter, its period and its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    /// The hash of the key.
    hash: u64,
    pub(super) period: Period,
    /// When it expires, in milliseconds, plus 1. It is 0 for a share that never expires, which therefore comes first.
    end_ms: u64,
    pub(super) dot: Dot,
}

/// An index of the live shares of all counters.
#[derive(Debug, Default)]
pub(super) struct Members(OrdSet<Member>);

/// One period of one counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct CounterPeriod {
    hash: u64,
    period: Period,
}

/// The periods that have ended on this replica lately.
#[derive(Debug, Default)]
pub(super) struct Ended {
    periods: OrdSet<CounterPeriod>,
    /// The same, oldest first, each with the time when it ended.
    order: VecDeque<(Duration, CounterPeriod)>,
}

impl Member {
    fn of(write: &Entry) -> Option<Self> {
        (write.is_share() && write.is_live()).then(|| Self {
            hash: hash(write.key()),
            period: write.period(),
            end_ms: write.end().map_or(0, |end| millis_up(end).saturating_add(1)),
            dot: write.dot(),
        })
    }

    pub(super) fn end(&self) -> Option<Duration> {
        self.end_ms.checked_sub(1).map(Duration::from_millis)
    }
}

impl Members {
    pub(super) fn on_added(&mut self, write: &Entry) {
        self.0.extend(Member::of(write));
    }

    pub(super) fn on_removed(&mut self, write: &Entry) {
        if let Some(member) = Member::of(write) {
            self.0.remove(&member);
        }
    }

    /// The shares of the keys with a hash, from the given period on.
    pub(super) fn since(&self, hash: u64, period: Period) -> impl Iterator<Item = &Member> {
        self.starting_at(hash, period, 0)
    }

    /// The shares of the keys with a hash that expire.
    pub(super) fn expiring(&self, hash: u64) -> impl Iterator<Item = &Member> {
        self.starting_at(hash, Period::NONE, 1)
    }

    fn starting_at(&self, hash: u64, period: Period, end_ms: u64) -> impl Iterator<Item = &Member> {
        let first = Member { hash, period, end_ms, dot: Dot { replica: 0, number: 0 } };
        self.0.range(first..).take_while(move |member| member.hash == hash)
    }
}

impl Ended {
    pub(super) fn note(&mut self, now: Duration, hash: u64, period: Period) {
        let ended = CounterPeriod { hash, period };
        if self.periods.insert(ended) {
            self.order.push_back((now, ended));
        }
        self.forget_old(now);
    }

    pub(super) fn forget_old(&mut self, now: Duration) {
        while let Some(&(at, oldest)) = self.order.front()
            && (self.order.len() > ENDED_MAX || now.saturating_sub(at) >= ENDED_TIME)
        {
            self.order.pop_front();
            self.periods.remove(&oldest);
        }
    }

    pub(super) fn contains(&self, hash: u64, period: Period) -> bool {
        self.periods.contains(&CounterPeriod { hash, period })
    }

    /// Whether any period of the keys with a hash has ended lately.
    pub(super) fn has_any(&self, hash: u64) -> bool {
        let first = CounterPeriod { hash, period: Period::NONE };
        self.periods.range(first..).next().is_some_and(|ended| ended.hash == hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ended_periods_are_forgotten_by_number_and_by_age() {
        let mut ended = Ended::default();
        for hash in (0..).take(ENDED_MAX + 1) {
            ended.note(Duration::ZERO, hash, Period(7));
        }
        assert!(!ended.has_any(0));
        assert!(ended.contains(1, Period(7)) && !ended.contains(1, Period(8)));
        ended.forget_old(ENDED_TIME);
        assert!(ended.periods.is_empty() && ended.order.is_empty());
    }
}
