//! Whether a host is on the smaller side of a partition, and the ranks that make that side give way.
//!
//! Each claim to a shard of residents has a *rank*, and the higher rank wins a conflict. A claim ranks one above the last
//! claim to its shard, or one below it on the smaller side. Nothing waits for a majority, so a side that turns out to be the
//! only survivor just continues.
//!
//! In an even split, the takeover of a shard without checkpoints also ranks lower, because its residents begin with nothing.

use std::time::Duration;

use starlings_runtime::NodeInstance;

pub(crate) type Rank = u64;

/// A claim to a shard that a host knows only from a checkpoint.
#[derive(Debug, Clone)]
pub(crate) struct MissedClaim {
    pub(crate) owner: NodeInstance,
    pub(crate) rank: Rank,
}

/// How long a host doubts its view after it has lost or regained another. 10 s: it notices all losses of one fault within
/// that time, and conflicts about shards are settled.
pub(super) const DOUBT: Duration = Duration::from_secs(10);

/// How long lost hosts count, unless others replace them. It limits the memory for the finished residents of a smaller side.
pub(super) const LOST_FOR: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Side {
    /// The hosts that have vanished without withdrawing, less those that have come since.
    lost: usize,
    /// Those of them that have vanished since this host was last sure of its side.
    lost_lately: usize,
    forget_at: Duration,
    is_smaller: bool,
    /// Whether the latest losses have left no more hosts than they took.
    lacks_majority: bool,
    sure_at: Duration,
    /// Until when the lost hosts, or those that have just returned, may be as many as the others.
    contested_until: Duration,
    /// Counts the faults. The losses that follow each other within [`DOUBT`] are one fault.
    faults: u64,
}

/// The rank of a shard that has had no owner. It falls with time, so a node that starts alone never outranks a cluster.
pub(super) fn first_rank(wall_clock: Duration) -> Rank {
    (1_u64 << 62).saturating_sub(u64::try_from(wall_clock.as_millis()).unwrap_or(0))
}

impl Side {
    /// `present` hosts remain, including this one.
    pub(super) fn on_lost(&mut self, now: Duration, present: usize) {
        self.forget_old_losses(now);
        self.lost += 1;
        self.lost_lately += 1;
        self.forget_at = now + LOST_FOR;
        self.judge(now, present);
    }

    /// Precedes [`Self::on_lost`]. Returns whether the loss begins a new fault, in which ranks rise.
    pub(super) fn begin_fault(&mut self, now: Duration) -> bool {
        let is_new = self.is_sure(now);
        if is_new {
            self.faults += 1;
        }
        is_new
    }

    /// Returns the number of the fault, while a resident may have a second instance.
    pub(crate) fn fault(&self, now: Duration) -> Option<u64> {
        let may_have_rivals = self.has_lost_hosts(now) || !self.is_sure(now);
        may_have_rivals.then_some(self.faults)
    }

    pub(super) fn on_joined(&mut self, now: Duration, present: usize) {
        self.forget_old_losses(now);
        if self.lost > 0 {
            self.lost -= 1;
            self.lost_lately = self.lost_lately.saturating_sub(1);
            self.judge(now, present);
        }
    }

    /// Whether no larger side can be running this host's residents.
    pub(crate) fn is_sure(&self, now: Duration) -> bool {
        self.sure_at <= now
    }

    pub(crate) fn is_smaller(&self, now: Duration) -> bool {
        self.is_smaller && !self.is_sure(now)
    }

    /// Whether the losses that this host is not yet sure of have left it without a majority.
    pub(crate) fn lacks_majority(&self, now: Duration) -> bool {
        self.lacks_majority && !self.is_sure(now)
    }

    /// Whether another side may win against this one. Unlike a doubt, this lasts for the whole of an even split.
    pub(crate) fn is_contested(&self, now: Duration) -> bool {
        now < self.contested_until
    }

    /// Whether a lost host may still be running residents, because it has neither returned nor been replaced.
    pub(crate) fn has_lost_hosts(&self, now: Duration) -> bool {
        self.lost > 0 && now < self.forget_at
    }

    /// Returns the rank of a claim that follows one of the rank `last`. `is_empty_copy` if it takes over residents without
    /// checkpoints from a lost host.
    pub(super) fn rank_of_claim(&self, now: Duration, last: Rank, is_empty_copy: bool) -> Rank {
        if is_empty_copy && self.lacks_majority(now) {
            return last.saturating_sub(1);
        }
        self.rank_after(now, last)
    }

    /// Whether a claim of the rank `own` ranks too low to have followed a missed one.
    pub(super) fn must_give_way(&self, now: Duration, own: Rank, missed: Rank) -> bool {
        own < missed.min(self.rank_after(now, missed))
    }

    fn rank_after(&self, now: Duration, last: Rank) -> Rank {
        if self.is_smaller(now) { last.saturating_sub(1) } else { last + 1 }
    }

    fn forget_old_losses(&mut self, now: Duration) {
        if self.forget_at <= now {
            self.lost = 0;
        }
        if self.is_sure(now) {
            self.lost_lately = 0;
        }
    }

    /// Earlier losses only break a tie. A cluster that has shrunk thus has a larger side again, and a host that is cut off
    /// in two steps still gives way.
    fn judge(&mut self, now: Duration, present: usize) {
        self.lacks_majority = self.lost_lately >= present;
        self.is_smaller = self.lacks_majority && self.lost > present;
        self.sure_at = if self.is_smaller { self.forget_at } else { now + DOUBT };
        if self.lost >= present {
            self.contested_until = self.forget_at;
        } else if self.is_contested(now) {
            self.contested_until = now + DOUBT;
        }
    }
}
