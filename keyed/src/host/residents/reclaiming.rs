//! A checkpoint that outranks this host's claim to a shard shows that the host has missed another claim.
//!
//! If that claim still exists, it wins the conflict. If its host is lost, this host closes the shard and claims it again with a
//! higher rank. The residents then start from those checkpoints, and the lost host cannot win if it returns.

use super::{Residents, Roster};
use crate::host::Host;
use crate::proto::Shard;
use crate::proto::side::Rank;

impl Host {
    /// Checks a shard before it opens, because a new host has not seen the claim of an owner that was lost earlier. Returns
    /// whether the shard closes.
    pub(in crate::host) fn reclaim_if_outranked(&self, shard: Shard) -> bool {
        let Some(Residents { roster, .. }) = &self.residents else { return false };
        let last_rank = |key: &str| roster.last_rank(key, roster.record(key).run()?);
        let highest = self.table.shard(shard).kept.iter().filter_map(|key| last_rank(key)).max();
        highest.is_some_and(|rank| self.reclaim(shard, rank))
    }

    /// Checks a running instance, whose host may have returned after the winner was lost. Returns whether the shard closes.
    pub(super) fn reclaim_if_superseded(&self, roster: &Roster, shard: Shard, key: &str) -> bool {
        let Some(recorder) = self.recorder_of(shard, key) else { return false };
        let Some(rank) = recorder.outranked_by() else { return false };

        // While the host is in doubt, the winner's claim may still be on its way.
        roster.is_sure() && self.reclaim(shard, rank)
    }

    fn reclaim(&self, shard: Shard, missed_rank: Rank) -> bool {
        let shard = (&self.kind, shard);
        self.service.apply(|state, now, outbox| state.reclaim(now, shard, missed_rank, outbox))
    }
}
