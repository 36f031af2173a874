//! The residents of a whole shard: when it opens, and when it is swept.

use starlings_runtime::Cx;

use super::Residents;
use crate::host::Host;
use crate::host::table::Stage;
use crate::proto::Shard;
use crate::proto::resident::{Lead, ShardResidents};
use crate::proto::side::MissedClaim;

impl Host {
    pub(in crate::host) fn awaits_roster(&self) -> bool {
        self.residents.as_ref().is_some_and(|residents| !residents.is_loaded)
    }

    pub(in crate::host) fn on_roster_loaded(&mut self, cx: &Cx<Self>) {
        if let Some(residents) = &mut self.residents {
            residents.is_loaded = true;
        }
        for shard in 0..self.rules.shape.slots {
            if self.table.stage(shard) == Stage::Loading {
                self.open_shard(shard, cx);
            }
        }
    }

    /// Checks a shard before it opens, because a new host has not seen the claim of an owner that is lost or out of its reach.
    /// Returns whether the shard closes.
    pub(in crate::host) fn give_way_if_outranked(&self, shard: Shard) -> bool {
        let Some(Residents { roster, .. }) = &self.residents else { return false };
        let claim_of = |key: &str| {
            let run = roster.record(key).run()?;
            roster.checkpoints(key).read().highest_claim(run)
        };
        let claims = self.table.shard(shard).kept.iter().filter_map(|key| claim_of(key));
        MissedClaim::highest(claims).is_some_and(|missed| self.give_way(shard, missed))
    }

    pub(super) fn give_way(&self, shard: Shard, missed: MissedClaim) -> bool {
        let shard = (&self.kind, shard);
        self.service.apply(|state, now, outbox| state.give_way(now, shard, missed, outbox))
    }

    /// Takes the values that have come with a shard which opens, and notes which residents begin again.
    pub(in crate::host) fn adopt_shard(&mut self, shard: Shard, cx: &Cx<Self>) {
        if self.residents.is_none() {
            return self.unpack(shard, cx);
        }

        let rank = self.service.read(|state| state.rank(&self.kind, shard));
        let lost_owner = self.service.read(|state| state.lost_owner(&self.kind, shard));
        let side = self.service.read(|state| state.side(&self.kind)).unwrap_or_default();
        let now = self.service.now();
        let lead_max = match lost_owner {
            // The shard has moved within the smaller side, where its rank may already have risen.
            None if side.is_smaller(now) => Lead::Nothing,
            Some(_) if self.rules.checkpoint.is_none() && side.lacks_majority(now) => Lead::Copy,
            Some(_) | None => Lead::Changes,
        };
        let listed = self.table.kept(shard);
        self.table.shard_mut(shard).residents.on_opening(now, rank, lead_max, listed);
        self.unpack(shard, cx);
        for key in self.table.shard_mut(shard).residents.on_opened() {
            if !self.table.shard(shard).kept.contains(&key) {
                self.refresh_resident(&key, cx);
            }
        }

        if let Some(lost) = lost_owner {
            for key in self.table.kept(shard) {
                self.apply(&key, cx, |rules, view| rules.adopt(view, &lost));
            }
        }
    }

    pub(in crate::host) fn expect_rivals(&mut self) {
        for shard in 0..self.rules.shape.slots {
            self.table.shard_mut(shard).residents.on_node_connected();
        }
    }

    /// Drops what this host and the roster still have of ended runs.
    pub(in crate::host) fn sweep_residents(&mut self, shard: Shard, cx: &Cx<Self>) {
        let keys = self.table.shard_mut(shard);
        for key in keys.residents.sweep_strays(|key| keys.kept.contains(key)) {
            self.forget_run(shard, &key);
        }
        for key in self.table.shard(shard).residents.old_leftovers(self.service.now()) {
            self.apply(&key, cx, ShardResidents::on_leftovers_due);
        }
    }
}
