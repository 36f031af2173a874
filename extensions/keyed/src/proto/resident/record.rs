//! Whether a resident exists, what `start` and `stop` change about that, and when a change is confirmed.
//!
//! The host of an id's shard writes its entry and its tombstone. An entry is written only once for each run, so nothing can
//! undo its removal.
//!
//! A stop leaves a tombstone, because a removal covers only the writes that its node has seen, and could lose against a
//! start that another host had accepted. A finish may repeat, so it needs none.

use std::time::Duration;

use super::wire::{Origin, Run, Start, Tombstone};

/// How long a change waits for every host. After that a second one is enough, so that a frozen host only delays changes.
pub(crate) const ALL_HOSTS_WAIT: Duration = Duration::from_secs(1);

/// What the roster has for one id, apart from its checkpoints.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Record {
    pub(crate) start: Option<Start>,
    pub(crate) tombstone: Option<Tombstone>,
    /// A normal exit leaves this, until its host is sure that no larger side runs the resident.
    pub(crate) finish: Option<Origin>,
}

/// What a host does with a request to start a run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StartVerdict {
    New(Start),
    /// An earlier attempt of the same request has succeeded.
    Repeated,
    InUse,
    /// The id's resident has finished only on the smaller side. A new run would replace it, and discard its checkpoints.
    HostsLost,
}

/// What a host does with a request to stop an id.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StopVerdict {
    New(Tombstone),
    Repeated { has_found: bool },
}

/// Which hosts have this node's changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// All that are connected, even if this is the only one.
    AllHosts,
    TwoHosts,
    ThisHost,
}

impl Record {
    /// Returns the run that has the id at present.
    pub(crate) fn run(&self) -> Option<Run> {
        let run = self.start?.run;
        let has_finished = self.finish.is_some_and(|finish| finish.run == run);
        (!has_finished && !self.is_stopped()).then_some(run)
    }

    /// Whether the entry is still there, although a stop has ended its run.
    pub(crate) fn is_stopped(&self) -> bool {
        let (Some(start), Some(tombstone)) = (self.start, self.tombstone) else { return false };
        start.at <= tombstone.at || tombstone.run == Some(start.run)
    }

    /// If `is_finish_in_doubt`, a finish does not free the id.
    pub(crate) fn judge_start(
        &self,
        run: Run,
        wall_ns: u64,
        is_finish_in_doubt: bool,
    ) -> StartVerdict {
        let stopped_run = self.tombstone.and_then(|tombstone| tombstone.run);
        if self.run() == Some(run) || stopped_run == Some(run) {
            return StartVerdict::Repeated;
        }
        if self.run().is_some() {
            return StartVerdict::InUse;
        }
        if is_finish_in_doubt && self.start.is_some() && !self.is_stopped() {
            return StartVerdict::HostsLost;
        }

        let earliest = self.tombstone.map_or(0, |tombstone| tombstone.at.saturating_add(1));
        StartVerdict::New(Start { run, at: wall_ns.max(earliest) })
    }

    pub(crate) fn judge_stop(&self, request: u64, wall_ns: u64) -> StopVerdict {
        if let Some(tombstone) = self.tombstone
            && tombstone.request == request
        {
            return StopVerdict::Repeated { has_found: tombstone.has_found };
        }

        let started_at = self.start.map_or(0, |start| start.at);
        let stopped_at = self.tombstone.map_or(0, |tombstone| tombstone.at);
        StopVerdict::New(Tombstone {
            at: wall_ns.max(started_at).max(stopped_at),
            run: self.run().or_else(|| self.tombstone?.run),
            request,
            has_found: self.run().is_some(),
        })
    }
}

impl Reach {
    /// Returns how many of the connected `hosts` must have a change that has waited for this long.
    pub(crate) fn hosts_needed(hosts: usize, waited: Duration) -> usize {
        if waited < ALL_HOSTS_WAIT { hosts } else { hosts.min(2) }
    }

    /// Whether more than half of the `hosts` are known to have the changes.
    pub(crate) const fn is_majority(self, hosts: usize) -> bool {
        match self {
            Self::AllHosts => true,
            Self::TwoHosts => hosts < 4,
            Self::ThisHost => false,
        }
    }

    /// Judges the outcome of a wait. If it has succeeded, it has `reached` this many of the hosts.
    pub(crate) const fn of(reached: Option<usize>, hosts: usize) -> Self {
        match reached {
            Some(reached) if reached >= hosts => Self::AllHosts,
            Some(_) => Self::TwoHosts,
            None => Self::ThisHost,
        }
    }
}
