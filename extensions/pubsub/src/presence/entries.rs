//! Presence entries, as the program reads them.

use std::fmt;
use std::marker::PhantomData;

use serde::de::DeserializeOwned;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Node, NodeId};

use crate::TopicError;
pub use crate::proto::presence::EntryId;
use crate::proto::presence::{Record, Records, sortable};

/// An immutable list of presence entries, sorted by key. Clones share their memory.
pub struct PresenceList<M> {
    node: Node,
    records: Records,
    meta: PhantomData<fn() -> M>,
}

/// One entry of a [`PresenceList`].
pub struct PresenceEntry<'a, M> {
    list: &'a PresenceList<M>,
    record: &'a Record,
}

/// An iterator that counts its remaining items only when it is asked for their number.
struct Counted<I>(I);

impl<M> PresenceList<M> {
    pub(super) fn new(node: Node, records: Records) -> Self {
        Self { node, records, meta: PhantomData }
    }

    /// Returns the number of entries, which exceeds the number of keys if a key has several.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns all entries.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = PresenceEntry<'_, M>> {
        let mut records = self.records.iter_from(&[]);
        let mut next = move || records.next().expect("the tree has as many records as it counts");
        (0..self.len()).map(move |_| PresenceEntry { list: self, record: next() })
    }

    /// Returns the entries with one key.
    pub fn get(&self, key: &str) -> impl ExactSizeIterator<Item = PresenceEntry<'_, M>> {
        let records = self.records.iter_from(&sortable(key).collect::<Vec<_>>());
        let records = records.take_while(move |it| it.value.key.as_str() == key);
        Counted(records).map(|record| PresenceEntry { list: self, record })
    }
}

impl<I: Iterator + Clone> Iterator for Counted<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        self.0.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = self.0.clone().count();
        (len, Some(len))
    }
}

impl<I: Iterator + Clone> ExactSizeIterator for Counted<I> {}

impl<'a, M> PresenceEntry<'a, M> {
    /// Returns the identity of the entry, which tells the entries of one key apart.
    #[must_use]
    pub const fn id(&self) -> &'a EntryId {
        &self.record.id
    }

    /// Returns the key with which the entry is tracked.
    #[must_use]
    pub fn key(&self) -> &'a str {
        self.record.value.key.as_str()
    }

    /// Returns the node that tracks the entry.
    #[must_use]
    pub const fn node(&self) -> &'a NodeId {
        &self.record.id.node.node
    }

    /// Decodes the entry's metadata.
    ///
    /// # Errors
    /// `BadValue` if the entry's node uses a type that cannot be read as `M`.
    pub fn meta(&self) -> Result<M, TopicError>
    where
        M: DeserializeOwned,
    {
        let meta = &self.record.value.meta;
        self.list.node.read_kept(&meta.bytes, meta.form).map_err(TopicError::BadValue)
    }
}

impl<M> Clone for PresenceList<M> {
    fn clone(&self) -> Self {
        Self::new(self.node.clone(), self.records.clone())
    }
}

impl<M> fmt::Debug for PresenceList<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<M> fmt::Debug for PresenceEntry<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PresenceEntry").field(&self.key()).field(self.node()).finish()
    }
}
