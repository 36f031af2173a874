//! A checkpoint that outranks this host's claim to a shard shows that the host has missed another claim.
//!
//! The host gives the shard up as if it had lost a conflict, and takes the checkpoint's writer for the shard's last owner. So it
//! claims the shard again only if no other host is connected to that writer, and then with a higher rank. The residents start
//! from those checkpoints, and the writer cannot win if it returns.

use super::roster::Stored;
use super::{Residents, Roster};
use crate::host::Host;
use crate::proto::Shard;

impl Host {
    /// Checks a shard before it opens, because a new host has not seen the claim of an owner that is lost or out of its reach.
    /// Returns whether the shard closes.
    pub(in crate::host) fn give_way_if_outranked(&self, shard: Shard) -> bool {
        let Some(Residents { roster, .. }) = &self.residents else { return false };
        let highest_of = |key: &str| roster.checkpoints(key, roster.record(key).run()?).next();
        let checkpoints = self.table.shard(shard).kept.iter().filter_map(|key| highest_of(key));
        let highest = checkpoints.max_by_key(|stored| stored.rank);
        highest.is_some_and(|stored| self.give_way(shard, &stored))
    }

    /// Checks a running instance, whose host may have returned after the winner was lost.
    pub(super) fn give_way_if_superseded(&self, roster: &Roster, shard: Shard, key: &str) {
        let Some(recorder) = self.recorder_of(shard, key) else { return };
        let Some(stored) = recorder.outranked_by() else { return };

        // While the host is in doubt, the winner's claim may still be on its way.
        if roster.is_sure() {
            self.give_way(shard, &stored);
        }
    }

    fn give_way(&self, shard: Shard, to: &Stored) -> bool {
        let Some(missed) = to.claim() else { return false };
        let shard = (&self.kind, shard);
        self.service.apply(|state, now, outbox| state.give_way(now, shard, missed, outbox))
    }
}
