//! What the writes and removals of other replicas do to this one, whether operations or a copy bring them.

use std::sync::Arc;
use std::time::Duration;

use super::{KEY_BYTES_MAX, Outbox, State, VALUE_BYTES_MAX};
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts, SHARE, Share};
use crate::proto::log::Extent;
use crate::proto::seen::Vector;
use crate::proto::table::{self, hash};
use crate::proto::wire::Written;

impl State {
    /// Another replica has removed a write. Of the share of a counter, it removed the sum that it saw.
    pub(super) fn on_gone(&mut self, hash: u64, gone: Dot, sum: Option<i64>, outbox: &mut Outbox) {
        if !gone.is_some() {
            return;
        }
        self.known.on_removed(hash, gone, sum);
        let Some(sum) = sum else {
            self.change(hash, &[gone], Vec::new(), outbox);
            return;
        };
        let Some(write) = self.content.shares_of(hash, gone.replica).last().cloned() else {
            return;
        };
        let mut share = write.share();
        share.remove(gone.number, sum);
        if share != write.share() {
            let write = write.with_share(share, &mut self.scratch);
            self.change(hash, &[], vec![write], outbox);
        }
        if gone.replica == self.me {
            self.end_share(hash, outbox);
        }
    }

    /// A replica that may lack some of its writes has removed a key: all writes that it had seen are gone.
    pub(super) fn on_all_gone(&mut self, hash: u64, seen: &Arc<Vector>, outbox: &mut Outbox) {
        self.known.on_key_removed(hash, seen);
        let read = self.table().find(hash, |entry| table::hash(entry.key()) == hash);
        let others = self.content.others_in(hash, hash).map(|(_, write)| write.clone());
        let writes = read.into_iter().chain(others).filter(|write| !write.is_share());
        let gone = writes.map(|write| write.dot()).filter(|it| it.number <= seen.get(it.replica));
        for dot in gone.collect::<Vec<_>>() {
            self.change(hash, &[dot], Vec::new(), outbox);
        }
    }

    /// Another replica has removed a key. It did not know what was loaded for it here meanwhile.
    pub(super) fn on_key_removed(&mut self, hash: u64, gone: Dot, outbox: &mut Outbox) {
        if self.loads.is_empty() {
            return;
        }
        if let Some(loaded) = self.loads.on_removed(hash, gone) {
            self.remove_loaded(hash, loaded, outbox);
        }
    }

    /// Removes a loaded value, which may be older than a removal.
    pub(super) fn remove_loaded(&mut self, hash: u64, loaded: Dot, outbox: &mut Outbox) {
        // It may have gone here for a bound.
        let is_there = self.content.find(hash, loaded).is_some();
        if is_there || self.known.missing.has(hash, loaded) {
            self.operate(hash, loaded, Extent::Write);
            self.change(hash, &[loaded], Vec::new(), outbox);
        }
    }

    /// Takes a write from another replica, unless it is known to be gone. Whether it is the one that is read.
    pub(super) fn take(
        &mut self,
        now: Duration,
        dot: Dot,
        written: &Written<'_>,
        (gone, share, is_certain): (Dot, Option<Share>, bool),
        outbox: &mut Outbox,
    ) -> bool {
        let Written { stamp, left_ms, form, key, value, .. } = *written;
        let hash = hash(key);
        let is_news =
            dot.replica != self.me && self.known.takes(hash, dot, form == SHARE, is_certain);
        self.loads.on_written(hash);
        // The others have not refused it, however many there are.
        if key.len() > KEY_BYTES_MAX || value.len() > VALUE_BYTES_MAX {
            return false;
        }
        let end =
            left_ms.checked_sub(1).map(|left| now.saturating_add(Duration::from_millis(left)));
        let parts = Parts { dot, stamp: Stamp(stamp), form, end, key, value };
        if form == SHARE {
            // The first release says only what is left of it.
            let share = share.unwrap_or_else(|| Share::from_bytes(value));
            return self.take_share(hash, &parts, (share, is_news), outbox);
        }
        if !is_news {
            return false;
        }
        if self.known.missing.has(hash, dot) {
            self.servings.on_found(hash, dot, self.sizes.missing_max);
        }
        self.known.missing.remove(hash, dot);
        let entry = Entry::new(&parts, &mut self.scratch);
        self.change(hash, &[gone], vec![entry], outbox)
    }

    /// Takes what another replica has added to a counter, in place of what it had added before, and what was removed of
    /// it. A share of a period that has ended here expires on arrival.
    fn take_share(
        &mut self,
        hash: u64,
        parts: &Parts<'_>,
        (mut share, is_news): (Share, bool),
        outbox: &mut Outbox,
    ) -> bool {
        let dot = parts.dot;
        let is_over = self.ended_periods.contains(hash, share.period);
        let Some(known) = self.content.share_of(hash, parts.key, dot.replica) else {
            if !is_news || is_over {
                return false;
            }
            self.known.remove_from(hash, dot, &mut share);
            let entry =
                Entry::new(&Parts { value: &share.to_bytes(), ..*parts }, &mut self.scratch);
            return self.change(hash, &[], vec![entry], outbox);
        };
        let mut known_share = known.share();
        if known.dot() >= dot {
            known_share.remove(share.removed_at, share.removed);
            if known_share != known.share() {
                let write = known.with_share(known_share, &mut self.scratch);
                self.change(hash, &[], vec![write], outbox);
            }
            if dot.replica == self.me {
                self.end_share(hash, outbox);
            }
            return false;
        }
        if is_over {
            return self.change(hash, &[known.dot()], Vec::new(), outbox);
        }
        share.remove(known_share.removed_at, known_share.removed);
        self.known.remove_from(hash, dot, &mut share);
        let entry = Entry::new(&Parts { value: &share.to_bytes(), ..*parts }, &mut self.scratch);
        self.change(hash, &[known.dot()], vec![entry], outbox)
    }
}
