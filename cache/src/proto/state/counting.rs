//! Counters, which consist of one share for each replica that has added to them.

use std::time::Duration;

use super::{Now, Outbox, PutError, State};
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts, Period, SHARE, Share};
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

impl State {
    /// Adds to a counter locally at once, and replicates the addition. Returns the counter's local value, or `None` if
    /// the key holds something else. A new counter lives for `ttl`; an existing one keeps its expiry.
    ///
    /// # Errors
    /// Any [`PutError`]; nothing is changed.
    pub fn count(
        &mut self,
        now: Now,
        key: &[u8],
        change: i64,
        ttl: Option<Duration>,
        outbox: &mut Outbox,
    ) -> Result<Option<i64>, PutError> {
        let hash = hash(key);
        self.expire_shares(now.at, hash, outbox);
        let read = self.table().get(key);
        let current = read.as_ref().filter(|entry| !entry.is_over(now.at));
        self.check(key, &[], current.is_none())?;
        if current.is_some_and(|entry| !entry.is_share()) {
            return Ok(None);
        }
        let own = self.content.share_of(hash, key, self.me);
        let gone = own.as_ref().map_or(Dot::NONE, Entry::dot);
        let newest = read.iter().chain(&own).map(Entry::stamp).max();
        let own = own.filter(Entry::is_live);
        let added = own.as_ref().map_or(0, |own| own.share().added).checked_add(change);
        let added = added.ok_or(PutError::CountTooLarge)?;
        self.loads.on_written(hash);
        let stamp = self.stamp(now, key, newest);
        let new_lifetime = || {
            ttl.map_or(Lifetime::FOR_EVER, |ttl| Lifetime::begin(stamp, now.at.saturating_add(ttl)))
        };
        let Lifetime { period, end } =
            self.current_lifetime(hash, key, own.as_ref(), stamp).unwrap_or_else(new_lifetime);
        let dot = self.log_operation(hash, gone, Extent::Write);
        let begun = Share { begun: dot.number, ..Share::default() };
        let share = Share { added, period, ..own.as_ref().map_or(begun, Entry::share) };
        let parts = Parts { dot, stamp, form: SHARE, end, key, value: &share.to_bytes() };
        let new = Entry::new(&parts, &mut self.scratch);
        self.change(hash, &[gone], vec![new], outbox);
        Ok(Some(self.content.sum_of(hash, key)))
    }

    /// Adds the amount that brings a counter to `sum`. Returns `false`, and adds nothing, if `counter` is not its current
    /// entry.
    ///
    /// # Errors
    /// Any [`PutError`]; nothing is changed.
    pub fn count_to(
        &mut self,
        now: Now,
        counter: &Entry,
        sum: i64,
        outbox: &mut Outbox,
    ) -> Result<bool, PutError> {
        let key = counter.key();
        let hash = hash(key);
        self.expire_shares(now.at, hash, outbox);
        if self.table().get(key).is_none_or(|current| current.dot() != counter.dot()) {
            return Ok(false);
        }
        let change = sum.checked_sub(self.content.sum_of(hash, key));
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
            let mut members = self.content.members().since(hash, period);
            members.find(|member| self.content.is_share_of(hash, key, member.dot))
        };
        let Some(earliest_end) = first_since(Period::NONE)?.end() else {
            return Some(Lifetime::FOR_EVER);
        };
        if let Some(member) = first_since(Period::FIRST) {
            let end = member.end().into_iter().chain(own.and_then(Entry::end)).min();
            return Some(Lifetime { period: member.period, end });
        }
        // All shares come from earlier builds, which name no period. If one has just ended, they are what is left of it.
        (!self.ended_periods.has_any(hash)).then(|| Lifetime::begin(stamp, earliest_end))
    }

    /// Drops the expired shares of the keys with a hash, which the server may not have processed yet.
    fn expire_shares(&mut self, now: Duration, hash: u64, outbox: &mut Outbox) {
        let is_over = |end: Option<Duration>| end.is_some_and(|end| end <= now);
        while is_over(self.content.next_end()) {
            let over = self.content.members().expiring(hash).find(|member| is_over(member.end()));
            let Some(dot) = over.map(|member| member.dot) else { return };
            self.expire_write(now, hash, dot, outbox);
        }
    }

    /// Ends the period of a share that has expired. Returns the writes to drop: the shares of that period, and the values
    /// that had lost against them, whose removal is replicated.
    pub(super) fn expire_share(&mut self, now: Duration, hash: u64, share: &Entry) -> Vec<Dot> {
        let period = share.share().period;
        if period != Period::NONE {
            self.ended_periods.note(now, hash, period);
        }
        let expires = |write: &&Entry| {
            let is_of_period = period != Period::NONE && write.share().period == period;
            write.is_share() && (is_of_period || write.dot() == share.dot())
        };
        let writes = self.content.writes_of(hash, share.key());
        let newest = writes.iter().filter(expires).map(Entry::stamp).max();
        let mut gone: Vec<_> = writes.iter().filter(expires).map(Entry::dot).collect();
        for beaten in writes.iter().filter(|it| !it.is_share() && Some(it.stamp()) < newest) {
            self.log_operation(hash, beaten.dot(), Extent::Write);
            gone.push(beaten.dot());
        }
        gone
    }

    /// Ends this replica's share of a counter if all of it was removed, so that the next count begins a new share. Other
    /// replicas keep the share until they hear of this, because more might have been added to it.
    pub(super) fn end_share(&mut self, hash: u64, outbox: &mut Outbox) {
        let own: Vec<_> = self.content.shares_of(hash, self.me).map(Entry::dot).collect();
        for dot in own {
            if self.content.find(hash, dot).is_some_and(|write| !write.is_live()) {
                self.log_operation(hash, dot, Extent::Write);
                self.change(hash, &[dot], Vec::new(), outbox);
            }
        }
    }
}
