//! Merges the writes and removals of other replicas, whether they arrive as operations or in a full sync.

use std::sync::Arc;
use std::time::Duration;

use super::{KEY_BYTES_MAX, Outbox, State, VALUE_BYTES_MAX};
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts, SHARE, Share};
use crate::proto::log::Extent;
use crate::proto::seen::Vector;
use crate::proto::table::{self, hash};
use crate::proto::wire::Written;

/// How to merge a write from another replica.
#[derive(Debug, Clone, Copy)]
pub(super) struct Merge {
    /// The write that it replaces, or [`Dot::NONE`].
    pub(super) replaces: Dot,
    /// The full share, if the write belongs to a counter and the sender has included it.
    pub(super) share: Option<Share>,
    /// Whether the sender has seen all removals that were seen here, so that it can tell missing writes from removed ones.
    pub(super) is_certain: bool,
}

impl State {
    /// Applies another replica's removal of a write. For a share of a counter, only the `sum` that it saw is removed.
    pub(super) fn on_gone(&mut self, hash: u64, gone: Dot, sum: Option<i64>, outbox: &mut Outbox) {
        if !gone.is_some() {
            return;
        }
        self.context.on_removed(hash, gone, sum);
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

    /// Applies the removal of a key by a replica that may be missing some of its writes. All writes that it had seen are
    /// removed.
    pub(super) fn on_all_gone(&mut self, hash: u64, seen: &Arc<Vector>, outbox: &mut Outbox) {
        self.context.on_key_removed(hash, seen);
        let read = self.table().find(hash, |entry| table::hash(entry.key()) == hash);
        let others = self.content.others_in(hash, hash).map(|(_, write)| write.clone());
        let writes = read.into_iter().chain(others).filter(|write| !write.is_share());
        let gone = writes.map(|write| write.dot()).filter(|it| it.number <= seen.get(it.replica));
        for dot in gone.collect::<Vec<_>>() {
            self.change(hash, &[dot], Vec::new(), outbox);
        }
    }

    /// Handles another replica's removal of a key, which also removes a value that was concurrently loaded here.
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
        // The value may have been evicted here.
        let is_there = self.content.find(hash, loaded).is_some();
        if is_there || self.context.missing.has(hash, loaded) {
            self.log_operation(hash, loaded, Extent::Write);
            self.change(hash, &[loaded], Vec::new(), outbox);
        }
    }

    /// Merges a write from another replica, unless it is known to be removed. Returns whether it became the visible
    /// write.
    pub(super) fn merge_write(
        &mut self,
        now: Duration,
        dot: Dot,
        written: &Written<'_>,
        Merge { replaces, share, is_certain }: Merge,
        outbox: &mut Outbox,
    ) -> bool {
        let Written { stamp, left_ms, form, key, value, .. } = *written;
        let hash = hash(key);
        let is_news =
            dot.replica != self.me && self.context.takes(hash, dot, form == SHARE, is_certain);
        self.loads.on_written(hash);
        // The number of keys is not checked here: the other replicas have accepted this write, however many keys there
        // are.
        if key.len() > KEY_BYTES_MAX || value.len() > VALUE_BYTES_MAX {
            return false;
        }
        let end =
            left_ms.checked_sub(1).map(|left| now.saturating_add(Duration::from_millis(left)));
        let parts = Parts { dot, stamp: Stamp(stamp), form, end, key, value };
        if form == SHARE {
            // The first release sends only the remaining amount of a share.
            let share = share.unwrap_or_else(|| Share::from_bytes(value));
            return self.merge_share(hash, &parts, share, is_news, outbox);
        }
        if !is_news {
            return false;
        }
        if self.context.missing.has(hash, dot) {
            self.outgoing_syncs.on_found(hash, dot, self.sizes.missing_max);
        }
        self.context.missing.remove(hash, dot);
        let entry = Entry::new(&parts, &mut self.scratch);
        self.change(hash, &[replaces], vec![entry], outbox)
    }

    /// Merges another replica's share of a counter, which replaces that replica's earlier share and keeps the removals of
    /// both. A share of a period that has ended here expires on arrival.
    fn merge_share(
        &mut self,
        hash: u64,
        parts: &Parts<'_>,
        mut share: Share,
        is_news: bool,
        outbox: &mut Outbox,
    ) -> bool {
        let dot = parts.dot;
        let is_over = self.ended_periods.contains(hash, share.period);
        let Some(known) = self.content.share_of(hash, parts.key, dot.replica) else {
            if !is_news || is_over {
                return false;
            }
            self.context.remove_from(hash, dot, &mut share);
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
        self.context.remove_from(hash, dot, &mut share);
        let entry = Entry::new(&Parts { value: &share.to_bytes(), ..*parts }, &mut self.scratch);
        self.change(hash, &[known.dot()], vec![entry], outbox)
    }
}
