//! Counters, which consist of one share for each replica that has added to them.
//!
//! The shares of departed replicas stay until the counter expires, because two replicas could merge the same share in a
//! partition, and count it twice. `update` adds the difference, because replacing the counter would make `increment`
//! fail on all nodes. Periods are not aligned to the wall clock, so that they do not depend on the nodes' clocks.

use std::time::Duration;

use super::Writer;
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts, Period, SHARE, Share};
use crate::proto::interface::{Now, Outbox, PutError, check_sizes};
use crate::proto::log::Extent;
use crate::proto::table::hash;

/// The period that a share belongs to, and when it expires.
#[derive(Debug, Clone, Copy)]
struct Lifetime {
    period: Period,
    end: Option<Duration>,
}

impl Lifetime {
    const FOR_EVER: Self = Self { period: Period::NONE, end: None };

    /// A period that the count with this stamp begins.
    fn begin(stamp: Stamp, end: Duration) -> Self {
        Self { period: Period(stamp.0), end: Some(end) }
    }
}

impl Writer<'_> {
    /// Adds to a counter locally at once, and replicates the addition. Returns the counter's local value, or `None` if
    /// the key holds something else. A new counter lives for `ttl`; an existing one keeps its expiry.
    pub(in crate::proto) fn count(
        &mut self,
        now: Now,
        key: &[u8],
        change: i64,
        ttl: Option<Duration>,
        outbox: &mut Outbox,
    ) -> Result<Option<i64>, PutError> {
        let hash = hash(key);
        self.expire_shares(now.at, hash, outbox);
        let read = self.store.table().get(key);
        let current = read.as_ref().filter(|entry| !entry.is_over(now.at));
        check_sizes(key, &[])?;
        self.check_room(current.is_none())?;
        if current.is_some_and(|entry| !entry.is_share()) {
            return Ok(None);
        }
        let own = self.store.content.share_of(hash, key, self.store.me);
        let gone = own.as_ref().map_or(Dot::NONE, Entry::dot);
        let newest = read.iter().chain(&own).map(Entry::stamp).max();
        let own = own.filter(Entry::is_live);
        let added = own.as_ref().map_or(0, |own| own.share().added).checked_add(change);
        let added = added.ok_or(PutError::CountTooLarge)?;
        self.store.loads.on_written(hash);
        let stamp = self.store.stamps.stamp(now, key, newest);
        let new_lifetime = || {
            ttl.map_or(Lifetime::FOR_EVER, |ttl| Lifetime::begin(stamp, now.at.saturating_add(ttl)))
        };
        let Lifetime { period, end } =
            self.current_lifetime(hash, key, own.as_ref(), stamp).unwrap_or_else(new_lifetime);
        let dot = self.log_operation(hash, gone, Extent::Write);
        let begun = Share { begun: dot.number, ..Share::default() };
        let share = Share { added, ..own.as_ref().map_or(begun, Entry::share) };
        let parts = Parts { dot, stamp, form: SHARE, end, key, value: &share.to_bytes(period) };
        let new = Entry::new(&parts);
        self.change(hash, &[gone], vec![new], outbox);
        Ok(Some(self.store.content.sum_of(hash, key)))
    }

    /// Adds the amount that brings a counter to `sum`. Returns `false`, and adds nothing, if `counter` is not its current
    /// entry.
    pub(in crate::proto) fn count_to(
        &mut self,
        now: Now,
        counter: &Entry,
        sum: i64,
        outbox: &mut Outbox,
    ) -> Result<bool, PutError> {
        let key = counter.key();
        let hash = hash(key);
        self.expire_shares(now.at, hash, outbox);
        if self.store.table().get(key).is_none_or(|current| current.dot() != counter.dot()) {
            return Ok(false);
        }
        let change = sum.checked_sub(self.store.content.sum_of(hash, key));
        self.count(now, key, change.ok_or(PutError::CountTooLarge)?, None, outbox)?;
        Ok(true)
    }

    /// The lifetime that a count with this stamp joins; `None` if it begins a new counter.
    ///
    /// Periods that replicas have begun without knowing of each other merge into the one with the lowest identity. A successor
    /// has a higher identity than the period before it, so no share moves on to the next period.
    fn current_lifetime(
        &self,
        hash: u64,
        key: &[u8],
        own: Option<&Entry>,
        stamp: Stamp,
    ) -> Option<Lifetime> {
        let first_since = |period| {
            let mut members = self.store.content.members().since(hash, period);
            members.find(|member| self.store.content.is_share_of(hash, key, member.dot))
        };
        let Some(earliest_end) = first_since(Period::NONE)?.end() else {
            return Some(Lifetime::FOR_EVER);
        };
        if let Some(member) = first_since(Period::FIRST) {
            let end = member.end().into_iter().chain(own.and_then(Entry::end)).min();
            return Some(Lifetime { period: member.period, end });
        }
        // No share names a period. If one has just ended, they are what is left of it.
        (!self.store.ended_periods.has_any(hash)).then(|| Lifetime::begin(stamp, earliest_end))
    }

    /// Ends this replica's share of a counter if all of it was removed, so that the next count begins a new share. Other
    /// replicas keep the share until they hear of this, because more might have been added to it.
    pub(super) fn end_share(&mut self, hash: u64, outbox: &mut Outbox) {
        let own: Vec<_> =
            self.store.content.shares_of(hash, self.store.me).map(Entry::dot).collect();
        for dot in own {
            if self.store.content.find(hash, dot).is_some_and(|write| !write.is_live()) {
                self.log_operation(hash, dot, Extent::Write);
                self.change(hash, &[dot], Vec::new(), outbox);
            }
        }
    }
}
