//! The commands that add and remove watches, and that buffer their changes while a snapshot is collected.

use std::sync::Arc;

use starlings_replication::internal::proto::subscriptions::TooMany;
use starlings_runtime::AnyPid;

use super::State;
use crate::proto::entry::Entry;
use crate::proto::watches::{Changes, Keys};

impl State {
    /// Subscribes a local actor to changes of keys. Returns the number of the watch.
    ///
    /// A subscriber gets a snapshot of the entries, and then every later change. Collecting the snapshot takes time, during
    /// which the cache can change:
    ///
    /// ```text
    ///   watch, hold ──▶ changes are held back ──▶ release: they follow, and later ones are sent at once
    ///                   the entries are read
    /// ```
    ///
    /// # Errors
    /// [`TooMany`]; nothing is watched.
    pub(crate) fn watch(&mut self, keys: Keys, subscriber: AnyPid) -> Result<u64, TooMany> {
        self.store.watches_mut().add(keys, subscriber)
    }

    /// Cancels a watch. Returns `false` if it does not exist.
    pub(crate) fn unwatch(&mut self, watch: u64) -> bool {
        self.store.watches_mut().remove(watch)
    }

    /// The keys of a watch, and its subscriber.
    #[must_use]
    pub(crate) fn watched(&self, watch: u64) -> Option<(&Keys, &AnyPid)> {
        self.store.watches().get(watch)
    }

    /// Marks a watch as lagging. Its subscriber gets nothing until `hold` and `release`.
    pub(crate) fn lag(&mut self, watch: u64) {
        self.store.watches_mut().lag(watch);
    }

    /// Starts buffering the changes of a watch while its snapshot is collected.
    pub(crate) fn hold(&mut self, watch: u64) {
        self.store.watches_mut().hold(watch);
    }

    /// Buffers a change. Returns `false` if this watch is not buffering.
    pub(crate) fn keep(&mut self, watch: u64, key: &Arc<[u8]>, entry: Option<&Entry>) -> bool {
        self.store.watches_mut().keep(watch, key, entry)
    }

    /// Takes all buffered changes of a watch, and keeps buffering later ones.
    pub(crate) fn take_held(&mut self, watch: u64) -> Changes {
        self.store.watches_mut().take_held(watch)
    }

    /// Takes up to `most` buffered changes of a watch. If there are fewer, buffering ends, and later changes are sent at
    /// once.
    pub(crate) fn release(&mut self, watch: u64, most: usize) -> Changes {
        self.store.watches_mut().release(watch, most)
    }
}
