//! Plans the reads that find the *head*, or first message, of each channel. Pure: the caller reads.
//!
//! A store reads only ranges of keys. So a scan is given the heads that the previous one has found, and leaves out the rest of their
//! channels. It finds other heads with pages that are short, unless most of their rows are heads.
//!
//! Invariant: a scan returns the head of every channel that has messages throughout, once, whichever keys it was given.

use std::collections::VecDeque;

use starlings_runtime::internal::ordered::OrdSet;

use super::row_store::PAGE_LEN;
use super::stored::{Channel, by_channel};
use crate::proto::keys::after;
use crate::store::{RowPage, RowRange, StoredRow};

/// A page may have twice as many rows as the previous one had heads. That factor rises by one after this many reads, so that a scan
/// of thousands of new and long channels does not take a round trip for each.
const READS_PER_STEP: usize = 32;

pub(super) struct HeadScan {
    /// Sorted and disjoint.
    unread: VecDeque<RowRange>,
    /// The channels whose earlier head has not been returned. If it is gone, the rest of the channel must be read after all.
    unconfirmed: OrdSet<Channel>,
    heads_len: usize,
    read_count: usize,
}

/// The arguments of a read.
pub(super) struct Read<'a> {
    pub(super) ranges: &'a [RowRange],
    pub(super) count: usize,
}

impl HeadScan {
    /// `earlier` has keys of messages, which need not exist or be within the range.
    pub(super) fn new(RowRange { mut from, to }: RowRange, earlier: &OrdSet<Vec<u8>>) -> Self {
        let (mut unread, mut unconfirmed) = (VecDeque::new(), OrdSet::new());
        for key in earlier.range(from.clone()..to.clone()) {
            if *key >= from {
                let channel = Channel::of(key);
                unread.push_back(RowRange { from, to: after(key.clone()) });
                from = channel.range().to;
                unconfirmed.insert(channel);
            }
        }
        if from < to {
            unread.push_back(RowRange { from, to });
        }
        Self { unread, heads_len: unconfirmed.len(), unconfirmed, read_count: 0 }
    }

    pub(super) fn of_channels(channels: OrdSet<Channel>) -> Self {
        Self { unread: VecDeque::new(), unconfirmed: channels, heads_len: 0, read_count: 0 }
    }

    /// Returns `None` when the scan is complete. Otherwise the caller must pass the page to [`HeadScan::take_heads`].
    pub(super) fn next_read(&mut self) -> Option<Read<'_>> {
        if self.unread.is_empty() {
            let channels = std::mem::take(&mut self.unconfirmed);
            self.unread.extend(channels.iter().map(Channel::range));
            self.heads_len = 0;
        }

        let ranges = self.unread.make_contiguous().chunks(PAGE_LEN).next()?;
        let factor = 2 + self.read_count / READS_PER_STEP;
        Some(Read { ranges, count: PAGE_LEN.min(factor * self.heads_len.max(1)) })
    }

    pub(super) fn take_heads(&mut self, page: &RowPage) -> Vec<StoredRow> {
        let heads: Vec<_> = by_channel(&page.rows).filter_map(<[_]>::first).cloned().collect();
        for head in &heads {
            self.unconfirmed.remove(&Channel::of(&head.key));
        }
        self.heads_len = heads.len();
        self.read_count += 1;

        match heads.last() {
            Some(last) if page.has_more => self.skip_to(Channel::of(&last.key).range().to),
            Some(_) | None => drop(self.unread.drain(..PAGE_LEN.min(self.unread.len()))),
        }
        heads
    }

    fn skip_to(&mut self, key: Vec<u8>) {
        while self.unread.front().is_some_and(|range| range.to <= key) {
            self.unread.pop_front();
        }
        if let Some(range) = self.unread.front_mut()
            && range.from < key
        {
            range.from = key;
        }
    }
}

#[cfg(test)]
mod tests;
