//! Decides which shards rebalancing must leave on this host.
//!
//! A shard is pinned by any resident if the kind does not rebalance running residents. If only its checkpoints make it do so,
//! a shard is pinned by a resident that has children, because a move would end them.

use std::sync::Arc;

use starlings_runtime::internal::hosting::NodeForHosting;

use crate::host::Host;
use crate::host::table::Life;
use crate::proto::Shard;

impl Host {
    /// Marks a key as kept or not.
    pub(super) fn set_listed(&mut self, shard: Shard, key: &str, is_listed: bool) {
        let was_occupied = !self.table.shard(shard).kept.is_empty();
        self.table.set_kept(shard, key, is_listed);
        let is_occupied = !self.table.shard(shard).kept.is_empty();

        if is_occupied != was_occupied && !self.rules.rebalances_running() {
            self.set_pinned(shard, is_occupied);
        }
    }

    /// Pins the shard of a resident that has got a child.
    pub(in crate::host) fn on_has_children(&mut self, key: Arc<str>) {
        let shard = self.shard_of(&key);
        let Some(residents) = &mut self.residents else { return };
        residents.parents.entry(shard).or_default().insert(key);
        self.set_pinned(shard, true);
    }

    /// Releases a shard once its residents have no more children.
    pub(in crate::host) fn sweep_parents(&mut self, shard: Shard) {
        let Some(residents) = &mut self.residents else { return };
        let Some(parents) = residents.parents.get_mut(&shard) else { return };
        parents.retain(|key| {
            let Some(instance) = self.table.life(shard, key).and_then(Life::current) else {
                return false;
            };
            // This comes first, so that a child is either seen here or reported.
            instance.handoff.report_next_child();
            instance.pid.as_ref().is_some_and(|pid| self.service.node().has_children(pid))
        });

        if parents.is_empty() {
            residents.parents.remove(&shard);
            self.set_pinned(shard, false);
        }
    }

    fn set_pinned(&self, shard: Shard, is_pinned: bool) {
        let shard = (&self.kind, shard);
        self.service.apply(|state, now, outbox| state.set_pinned(now, shard, is_pinned, outbox));
    }
}
