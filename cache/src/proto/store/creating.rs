//! Creations: the writes of `put_if_absent` and `update` on a replica that may lack the key's value.
//!
//! Such a replica has not caught up with any peer yet, or may have evicted the key. Its write gets the stamp of a
//! [creation](Stamp::of_creation), and so loses to every write that the replica has not seen. A replica that holds the winner then
//! renews it, because one that has evicted the winner would go on showing the creation.

use std::time::Duration;

use super::Writer;
use super::writing::Rank;
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts, Unstamped};
use crate::proto::interface::{Now, Outbox, PutError};
use crate::proto::log::Extent;
use crate::proto::table::hash;

/// The operation that makes a write from what the replica shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conditional {
    /// It is a creation only for a key whose eviction is on record. A replica that has lost count of its evictions doubts every key,
    /// and a new lease would then vanish with the previous one, which expires a moment later on another replica.
    PutIfAbsent,
    Update,
}

impl Writer<'_> {
    /// Writes a value that depends on the key's present one, or on its absence.
    pub(in crate::proto) fn put_over_seen(
        &mut self,
        now: Now,
        new: Unstamped,
        operation: Conditional,
        outbox: &mut Outbox,
    ) -> Result<(), PutError> {
        let current = self.store.table().lookup(new.hash(), new.key());
        let creation = match current.as_ref().filter(|current| !current.is_over(now.at)) {
            Some(current) if self.may_be_beaten(current) => Some(current.stamp().of_update()),
            None if self.may_lack(new.hash(), operation) => Some(Stamp::of_creation(now.wall_ms)),
            Some(_) | None => None,
        };
        let Some(stamp) = creation else { return self.put(now, new, outbox).map(drop) };

        self.check_room(current.is_none())?;
        self.store.note_time(now);
        self.write(now.at, new, Rank::Fixed(stamp), current.as_ref(), outbox);
        Ok(())
    }

    /// Removes a key because of its visible value. If that is a creation, the value that may beat it stays.
    pub(in crate::proto) fn remove_seen(&mut self, current: &Entry, outbox: &mut Outbox) {
        if !self.may_be_beaten(current) {
            self.remove(current.key(), outbox);
            return;
        }

        let hash = hash(current.key());
        let replaced = self.remove_held(hash, current.key(), &Extent::Write);
        self.change(hash, &replaced.gone, replaced.writes, outbox);
    }

    /// Whether the cluster may have a value of a key that is absent here.
    fn may_lack(&self, hash: u64, operation: Conditional) -> bool {
        let missing = &self.store.context.missing;
        !self.store.has_caught_up
            || match operation {
                Conditional::PutIfAbsent => !missing.exact_of(hash).is_empty(),
                Conditional::Update => missing.has_any_of(hash),
            }
    }

    /// Whether a write is a creation, and a value that beats it may still arrive.
    fn may_be_beaten(&self, write: &Entry) -> bool {
        let is_unanswered = || {
            self.store.context.missing.has_any_of(hash(write.key()))
                && !self.peers.have_all_seen(write.dot())
        };
        let is_early = write.dot().replica == self.store.me && !self.store.has_caught_up;
        write.stamp().is_creation() && (is_early || is_unanswered())
    }

    /// Sends the value that has just beaten a creation to the replicas that may have evicted it. The creation stays hidden, because
    /// its creator may have seen a removal of the winner that is still on its way here.
    pub(super) fn repeat_winner(
        &mut self,
        now: Duration,
        hash: u64,
        creation: &Parts<'_>,
        outbox: &mut Outbox,
    ) {
        if !self.peers.has_bounded() {
            return;
        }

        // The creator cannot have evicted a value that was loaded here at the same time, and that value may be stale.
        self.on_key_removed(hash, Dot::NONE, outbox);
        // Two repetitions of one creation must not answer each other.
        let winner =
            self.store.table().lookup(hash, creation.key).filter(|it| it.stamp() != creation.stamp);
        let Some(winner) = winner.filter(|it| !it.is_share() && !it.is_over(now)) else { return };

        let ttl = winner.end().map(|end| end.saturating_sub(now));
        let repeated = Unstamped::renewal(&winner, ttl, self.renewal_of(now, hash, &winner));
        let dot = self.log_operation(hash, winner.dot(), Extent::Write);
        self.change(
            hash,
            &[winner.dot()],
            vec![repeated.into_entry(now, dot, winner.stamp())],
            outbox,
        );
    }
}
