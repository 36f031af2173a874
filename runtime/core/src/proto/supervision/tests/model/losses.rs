//! Counts the loss or graceful shutdown of a node as one restart, however many children ran on it.
//!
//! This deliberately differs from the algorithm in `departures`: a counted restart lists all instances that are on the
//! node at that time, and exempts their restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::log::{Attempt, Name};
use super::setup::Setup;
use crate::reason::ExitReason;

/// Whether the node of a start was lost before that start, and not during it.
pub(super) fn is_unsent(attempt: Attempt) -> bool {
    !attempt.is_multiple_of(3)
}

/// The delay after a start that found no node, given `pauses` earlier delays. Such a restart is not counted.
pub(super) fn pause(pauses: usize) -> Duration {
    Duration::from_millis([100, 200, 400, 800, 1600].get(pauses).copied().unwrap_or(2000))
}

/// Tracks the instances of children, and which restarts are counted.
pub(super) struct Restarts<'a> {
    setup: &'a Setup,
    attempts: BTreeMap<Name, Attempt>,
    times: Vec<Counted>,
    pub(super) count: u64,
    /// Restarts that did not count.
    pub(super) explained: u64,
    /// Restarts of children that lost a cluster name.
    pub(super) standby: u64,
}

/// A restart that counts.
struct Counted {
    at: Duration,
    loss: Option<Loss>,
}

struct Loss {
    place: usize,
    excused: BTreeSet<(Name, Attempt)>,
    /// Whether the node is known to be gone, and not only stopping its actors.
    is_gone: bool,
}

/// How an instance on another node exited, if the node's departure may be the cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Why {
    Stopped,
    Lost,
}

impl Why {
    pub(super) fn of(reason: &ExitReason) -> Option<Self> {
        [(ExitReason::Killed, Self::Stopped), (ExitReason::NoConnection, Self::Lost)]
            .into_iter()
            .find_map(|(other, why)| (*reason == other).then_some(why))
    }
}

impl<'a> Restarts<'a> {
    pub(super) fn new(setup: &'a Setup) -> Self {
        Self {
            setup,
            attempts: BTreeMap::new(),
            times: Vec::new(),
            count: 0,
            explained: 0,
            standby: 0,
        }
    }

    /// Returns the number of a child's next instance.
    pub(super) fn next_instance(&mut self, name: Name) -> Attempt {
        let attempt = self.attempts.entry(name).or_default();
        *attempt += 1;
        *attempt
    }

    /// Whether the child's last start failed because its node had already been lost.
    pub(super) fn was_unsent(&self, name: Name) -> bool {
        self.attempts.get(&name).copied().is_some_and(is_unsent)
    }

    fn place(&self, name: Name) -> usize {
        self.setup.place(name, self.attempts.get(&name).copied().unwrap_or_default())
    }

    /// Counts a restart, unless it belongs to a loss that was already counted. Returns whether the intensity is
    /// exceeded.
    pub(super) fn is_too_often(&mut self, now: Duration, name: Name, why: Option<Why>) -> bool {
        let too_often = self.weigh(now, name, why);
        self.count += u64::from(!too_often);
        too_often
    }

    fn weigh(&mut self, now: Duration, name: Name, why: Option<Why>) -> bool {
        let period = self.setup.period;
        let place = self.place(name);
        let why = why.filter(|_| place > 0);
        let instances = self.attempts.iter().map(|(name, attempt)| (*name, *attempt));
        let there: BTreeSet<_> = instances
            .filter(|(name, attempt)| self.setup.place(*name, *attempt) == place)
            .collect();
        let this = (name, self.attempts.get(&name).copied().unwrap_or_default());
        self.times.retain(|counted| now.saturating_sub(counted.at) <= period);
        let losses = self.times.iter_mut().filter_map(|counted| counted.loss.as_mut());
        let latest = losses.filter(|loss| loss.place == place).last();
        if let (Some(loss), Some(why)) = (latest, why) {
            let known = loss.excused.contains(&this);
            let goes_at_last = why == Why::Lost && !loss.is_gone;
            if goes_at_last {
                loss.is_gone = true;
                loss.excused = there.clone();
            }
            if known || goes_at_last {
                self.explained += 1;
                return false;
            }
        }
        let is_gone = why == Some(Why::Lost);
        let loss = why.map(|_| Loss { place, excused: there, is_gone });
        self.times.push(Counted { at: now, loss });
        self.times.len() > self.setup.restarts
    }
}
