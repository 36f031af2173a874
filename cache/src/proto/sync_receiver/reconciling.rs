//! Compares each part that has fully arrived with the local writes, to find the removals that this replica has missed.

use starlings_replication::internal::proto::Output;

use super::{IncomingSync, Receiver, SyncReason};
use crate::proto::entry::Dot;
use crate::proto::interface::{Event, Outbox};
use crate::proto::log::Extent;
use crate::proto::table::{PARTS, part_of};

/// A write that this replica holds, as a full sync compares it.
#[derive(Debug, Clone, Copy)]
struct HeldWrite {
    /// The hash of its key.
    hash: u64,
    dot: Dot,
    is_share: bool,
}

impl Receiver<'_> {
    /// Completes the parts before `until`, which have all arrived. Returns `false` if there were more writes to drop than
    /// fit into one step, in which case it must be called again.
    pub(super) fn complete_parts(
        &mut self,
        sync: &mut IncomingSync,
        until: usize,
        outbox: &mut Outbox,
    ) -> bool {
        while sync.part < until {
            let part = sync.part;
            let mut listed = std::mem::take(&mut sync.listed);
            for (hash, seen) in sync.removed.extract_if(.., |(hash, _)| part_of(*hash) == part) {
                self.writer().on_all_gone(hash, &seen, outbox);
            }

            if !sync.is_fresh
                || !sync.missing.is_empty()
                || !self.store.context().missing.is_empty()
            {
                listed.sort_unstable();
                if !self.reconcile_part(sync, &listed, outbox) {
                    sync.listed = listed;
                    return false;
                }
            }

            if !matches!(sync.reason, SyncReason::Writes { .. }) {
                self.store.on_copied(part, &sync.seen, &sync.ahead);
            }
            if sync.is_certain && sync.reason == (SyncReason::Writes { are_all: true }) {
                self.store.context_mut().missing.on_found(part);
            }

            sync.part += 1;
            sync.is_fresh = sync.part < PARTS && self.is_empty(sync.part);
            if sync.is_fresh && !self.store.context().is_bounded() {
                self.store.table().make_room(sync.part);
            }
        }
        true
    }

    /// Drops the writes of a part that the sender had seen but does not have, and records those that both replicas are
    /// missing. `listed` must be sorted. Returns `false` if there is more to drop.
    fn reconcile_part(
        &mut self,
        sync: &mut IncomingSync,
        listed: &[Dot],
        outbox: &mut Outbox,
    ) -> bool {
        let held = self.held_in(sync.part);
        let mut gone: Vec<_> = held
            .iter()
            .filter(|write| sync.is_removed(listed, write.hash, write.dot))
            .copied()
            .collect();
        if gone.len() > self.store.sizes().gone_max {
            gone.truncate(self.store.sizes().gone_max);
            self.drop_gone(sync, gone, outbox);
            return false;
        }

        self.update_missing(sync, listed);
        self.resolve_doubtful(sync, &held, listed, outbox);
        self.drop_gone(sync, gone, outbox);
        true
    }

    /// Forgets the missing writes that were removed, and records those that both replicas lack.
    fn update_missing(&mut self, sync: &IncomingSync, listed: &[Dot]) {
        let missing = self.store.context().missing.exact_in(sync.part);
        let removed: Vec<_> =
            missing.filter(|&(hash, dot)| sync.is_removed(listed, hash, dot)).collect();
        for (hash, dot) in removed {
            self.store.context_mut().missing.remove(hash, dot);
        }

        let mut lacking = Vec::new();
        for (hash, dot) in sync.missing.exact_in(sync.part) {
            let is_held = self.store.content().find(hash, dot).is_some();
            if !is_held && self.store.context().takes(hash, dot, false, false) {
                lacking.push((hash, dot));
            }
        }

        let mut has_added = false;
        for (hash, dot) in lacking {
            has_added |= self.store.context_mut().missing.add(hash, dot);
        }
        if has_added {
            self.writer().on_missing(&sync.seen);
        }
    }

    fn drop_gone(&mut self, sync: &IncomingSync, gone: Vec<HeldWrite>, outbox: &mut Outbox) {
        let logs_removals = !matches!(sync.reason, SyncReason::Operations(_));
        for HeldWrite { hash, dot, .. } in gone {
            // Log the removal: other replicas may have kept this write in doubt, and nobody else will send them its
            // removal.
            if logs_removals
                && let Some(write) = self.store.content().find(hash, dot)
                && write.end().is_none()
                && !write.is_share()
            {
                self.writer().log_operation(hash, dot, Extent::Obsolete);
            }
            self.writer().on_gone(hash, dot, None, outbox);
        }
    }

    /// Handles the writes in the sender's unsure ranges that it does not list, which may or may not have been removed.
    /// Such a share of a counter was removed, since shares are never evicted. A size-limited replica drops the other
    /// writes, and one without a limit keeps them.
    fn resolve_doubtful(
        &mut self,
        sync: &mut IncomingSync,
        held: &[HeldWrite],
        listed: &[Dot],
        outbox: &mut Outbox,
    ) {
        if !matches!(sync.reason, SyncReason::Operations(_)) || sync.missing.is_sure() {
            return;
        }

        let missing = self.store.context().missing.exact_in(sync.part);
        let doubted: Vec<_> =
            missing.filter(|&(hash, dot)| sync.is_doubtful(listed, hash, dot)).collect();
        for (hash, dot) in doubted.iter().copied() {
            self.store.context_mut().missing.doubt(hash, dot);
        }
        if !doubted.is_empty() {
            // The widened ranges may cover more than these writes, including ones that were removed since.
            self.writer().on_missing(&sync.seen);
        }

        let mut kept = Vec::new();
        for HeldWrite { hash, dot, is_share } in held.iter().copied() {
            if !sync.is_doubtful(listed, hash, dot) {
                continue;
            }
            if is_share {
                self.writer().on_gone(hash, dot, None, outbox);
            } else if self.store.context().is_bounded() {
                self.store.context_mut().missing.doubt(hash, dot);
                self.writer().change(hash, &[dot], Vec::new(), outbox);
            } else {
                kept.push(dot);
            }
        }

        if !kept.is_empty() {
            outbox.push(Output::Event(Event::Kept { writes: kept, is_more: sync.has_kept }));
            sync.has_kept = true;
        }
    }

    /// Lists the writes that are held in a part.
    fn held_in(&self, part: usize) -> Vec<HeldWrite> {
        let mut held = Vec::with_capacity(self.store.table().part_len(part));
        self.store.content().each_in(part, |hash, write| {
            held.push(HeldWrite { hash, dot: write.dot(), is_share: write.is_share() });
        });
        held
    }
}

impl IncomingSync {
    /// Whether the sender had seen a write whose key is in the current part.
    fn has_seen(&self, dot: Dot) -> bool {
        dot.number <= self.seen.get(dot.replica).max(self.ahead.get(self.part, dot.replica))
    }

    /// Whether a write was removed: the sender had seen it, and neither lists nor misses it. `listed` must be sorted.
    fn is_removed(&self, listed: &[Dot], hash: u64, dot: Dot) -> bool {
        self.has_seen(dot) && listed.binary_search(&dot).is_err() && !self.missing.has(hash, dot)
    }

    /// Whether the sender had seen a write and does not list it, but cannot tell whether it was removed.
    fn is_doubtful(&self, listed: &[Dot], hash: u64, dot: Dot) -> bool {
        let is_unsure = self.missing.has(hash, dot) && !self.missing.is_exact(hash, dot);
        is_unsure && self.has_seen(dot) && listed.binary_search(&dot).is_err()
    }
}
