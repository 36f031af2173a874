//! The commands with which this node stops hosting a kind, and the queries that tell when its shards have moved.

use std::time::Duration;

use starlings_registry::Key;
use starlings_registry::internal::keyed::names::Value;
use starlings_runtime::AnyPid;

use super::shards::Shards;
use super::wire::{Name, Shard};
use super::{Kind, Outbox, Route, State};

impl State {
    /// This node is about to refuse calls: it takes no more shards, and gives its own to the hosts that stay.
    #[cfg(test)]
    pub(crate) fn withdraw(&mut self, now: Duration, outbox: &mut Outbox) {
        for kind in self.kinds.keys().cloned().collect::<Vec<_>>() {
            self.with_shards(now, &kind, outbox, Shards::withdraw);
        }
    }

    /// Stops taking shards of a kind. Those that this node has stay open until [`State::close_next`] closes them.
    pub(crate) fn retire(&mut self, now: Duration, kind: &Key, outbox: &mut Outbox) {
        self.with_shards(now, kind, outbox, Shards::retire);
    }

    /// Closes one shard after [`State::retire`], and returns it.
    ///
    /// Returns `None` if no shard is left, or if no other node would take it and the host is not stopping. In the latter
    /// case, all shards close when such a node appears.
    pub(crate) fn close_next(
        &mut self,
        now: Duration,
        kind: &Key,
        is_stopping: bool,
        outbox: &mut Outbox,
    ) -> Option<Shard> {
        let mut closed = None;
        self.with_shards(now, kind, outbox, |shards, cx| {
            closed = shards.close_next(cx, is_stopping);
        });
        closed
    }

    /// Gives up all shards of a kind whose saved state this node cannot own, or takes shards again.
    pub(crate) fn set_excluded(
        &mut self,
        now: Duration,
        kind: &Key,
        is_excluded: bool,
        outbox: &mut Outbox,
    ) {
        if is_excluded {
            self.with_shards(now, kind, outbox, Shards::exclude);
        } else {
            self.with_shards(now, kind, outbox, Shards::readmit);
        }
    }

    /// Marks a retirement as an evacuation, which ends by itself when all other hosts withdraw too.
    pub(crate) fn note_evacuated(&mut self, now: Duration, kind: &Key, outbox: &mut Outbox) {
        self.with_shards(now, kind, outbox, |shards, _| shards.note_evacuated());
    }

    /// Whether this node takes no shards of a kind because of an evacuation.
    #[must_use]
    pub(crate) fn is_evacuated(&self, kind: &Key) -> bool {
        self.own_shards(kind).is_some_and(Shards::is_evacuated)
    }

    /// Takes shards of a kind again after [`State::retire`].
    pub(crate) fn rejoin(&mut self, now: Duration, kind: &Key, outbox: &mut Outbox) {
        self.with_shards(now, kind, outbox, Shards::rejoin);
    }

    /// Closes all shards of a kind on this node. [`Order::End`](super::Order::End) follows.
    pub(crate) fn stop(&mut self, now: Duration, kind: &Key, outbox: &mut Outbox) {
        self.with_shards(now, kind, outbox, Shards::stop);
    }

    /// The host of a kind has exited before its shards had. These values were left in them.
    pub(crate) fn abandon(
        &mut self,
        now: Duration,
        kind: &Key,
        values: Vec<(Shard, Vec<Value>)>,
        outbox: &mut Outbox,
    ) {
        self.with_shards(now, kind, outbox, |shards, cx| shards.abandon(cx, values));
    }

    /// Reports all casts that wait on this node as dead letters, and drops the notes about late actors. What remains is the
    /// state of actors.
    pub(crate) fn drop_backlogs(&mut self, now: Duration, outbox: &mut Outbox) {
        self.names.drop_backlogs();
        for name in self.names.names_with_values().cloned().collect::<Vec<_>>() {
            let mut values = self.names.take_values(&name);
            values.retain(|value| !value.key.is_empty());
            self.names.hand_on_unbounded(&name, values);
        }
        self.settle(now, Vec::new(), outbox);
    }

    /// Whether another node takes shards of a kind.
    #[must_use]
    pub(crate) fn has_takers(&self, kind: &Key) -> bool {
        self.has_remote_candidate(kind.as_str())
    }

    /// Whether this node has stopped taking shards of a kind, and still has some.
    #[must_use]
    pub(crate) fn is_leaving(&self, kind: &Key) -> bool {
        self.own_shards(kind).is_some_and(Shards::is_leaving)
    }

    /// Whether all shards of a kind are open on other nodes, and this node has no values left for them. While the hosts do not
    /// all see each other, a shard without a known owner may be open on a host that is out of reach, and counts as such.
    #[must_use]
    pub(crate) fn is_open_elsewhere(&self, kind: &Key, shards: u16) -> bool {
        let is_partitioned = self.is_partitioned(kind);
        for shard in 0..shards {
            let name = Name::of_shard(kind, shard);
            let is_elsewhere = match self.route(&name) {
                Route::Open(host) => self.is_remote(&host),
                Route::Free => is_partitioned,
                Route::Moving => false,
            };
            if !is_elsewhere || self.names.has_values(&name) {
                return false;
            }
        }
        true
    }

    /// Whether some hosts of a kind cannot reach each other.
    fn is_partitioned(&self, kind: &Key) -> bool {
        let Some(Kind { candidates, .. }) = self.kinds.get(kind) else { return false };
        // The views also differ until a host has heard of this node's withdrawal, which a dead one never does.
        !candidates.see_each_other() && candidates.staying().all(|host| self.is_up_to_date(host))
    }

    /// Whether the node of a host has all facts of this node.
    fn is_up_to_date(&self, host: &AnyPid) -> bool {
        let mut peers = self.names.facts().own().lacking();
        peers.any(|(peer, lacking)| peer == host.instance() && lacking == 0)
    }

    /// Whether values wait here for a shard of another node, or for one that another node is to take.
    #[must_use]
    pub(crate) fn is_handing_on(&self) -> bool {
        self.names.names_with_values().any(|name| match self.names.whereis(name) {
            Some(owner) => self.is_remote(&owner.pid),
            None => Name::parse(name).is_some_and(|(kind, _)| self.has_remote_candidate(kind)),
        })
    }

    fn has_remote_candidate(&self, kind: &str) -> bool {
        let Some(kind) = self.kinds.get(kind) else { return false };
        kind.candidates.staying().any(|host| self.is_remote(host))
    }

    fn is_remote(&self, pid: &AnyPid) -> bool {
        pid.instance() != self.names.facts().me().instance()
    }
}
