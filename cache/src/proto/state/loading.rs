//! The commands for loading the value of a key that has none.

use super::{Now, Outbox, Put, PutError, State};
use crate::proto::loads::Load;
use crate::proto::seen::Vector;
use crate::proto::table::hash;

impl State {
    /// Registers the start of a load for a key. The caller must call [`State::end_load`], whatever the outcome.
    pub fn begin_load(&mut self, now: Now, key: &[u8]) -> Load {
        let stamp = self.stamp(now, key, None);
        self.loads.begin(hash(key), stamp)
    }

    /// Whether the key was written or removed since a load began.
    #[must_use]
    pub fn is_outdated(&self, load: Load) -> bool {
        self.loads.is_outdated(load)
    }

    /// Ends a load. Puts the value, unless the key has one, or was written or removed meanwhile.
    ///
    /// # Errors
    /// Any [`PutError`]; nothing is changed.
    pub fn end_load(
        &mut self,
        now: Now,
        load: Load,
        key: &[u8],
        put: Option<&Put<'_>>,
        outbox: &mut Outbox,
    ) -> Result<(), PutError> {
        let stamp = self.loads.end(load);
        let (Some(stamp), Some(put)) = (stamp, put) else { return Ok(()) };
        let current = self.table().get(key);
        if current.as_ref().is_some_and(|current| !current.is_over(now.at)) {
            return Ok(());
        }
        self.check(key, put.value, current.is_none())?;
        let dot = self.write(now.at, key, put, stamp, current, outbox);
        self.loads.on_loaded(hash(key), dot);
        Ok(())
    }

    /// Stops tracking loaded values once every replica has them, and all removals that those replicas had made until then
    /// have arrived.
    pub(super) fn forget_loaded(&mut self) {
        if self.loads.is_empty() {
            return;
        }
        if self.loads.has_settled(&self.context.seen()) || !self.loads.is_settling() {
            let acked = self.peers.values().map(|peer| peer.seen.get(self.me)).min();
            let mut made = Vector::default();
            let peers = self.peers.values().filter_map(|peer| Some((peer.replica?, peer)));
            made.raise_all(peers.map(|(replica, peer)| (replica, peer.seen.get(replica))));
            self.loads.settle(acked.unwrap_or(0), made);
        }
    }
}
