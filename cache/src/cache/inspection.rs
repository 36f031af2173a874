//! Lets a node without a replica, such as an attached shell, list the keys of another node's replica and read an entry,
//! a set or a map.
//!
//! These are questions to the cache's server instead of reports, because an observer of any release serves every report
//! over HTTP, and keys can be as secret as values. They do not count as reads, so they change neither the statistics nor
//! which entries are evicted.

mod wire;

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_runtime::internal::ordered::{self, OrdMap};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{CallError, Node, NodeId, Reply};

use super::collections::{collection_of, prefix};
use super::{Cache, CacheEntry, open, service_name};
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts};
use crate::proto::table::hash;
use wire::{COLLECTION, ENTRY, KEYS, StoredValue};
pub use wire::{Collection, Item, KeyPage, KeyQuery, ListedKey};

/// The most keys in one page; a higher limit is reduced to this one. The longest keys then take 4 MB.
const PAGE_LEN_MAX: usize = 1000;

/// Once the items of a set or a map take this many bytes, the rest are only counted. It is the size of the largest page of keys.
const COLLECTION_BYTES_MAX: usize = 4 << 20;

/// The most scans of one cache that run at once, since each occupies a thread. Further ones fail with `Overloaded`.
pub(super) const SCANS_MAX: usize = 1;

/// Why another node's replica could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InspectError {
    /// The node does not know the question.
    #[error("the node runs a release that cannot answer this question about its caches")]
    NotUpgraded,
    /// The node did not answer. The error is `NoProc` if the cache is not open there.
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Lists one page of the keys of a node's replica, in order.
///
/// # Errors
/// Any [`InspectError`].
pub async fn keys(
    node: &Node,
    of: &NodeId,
    cache: &str,
    query: &KeyQuery,
) -> Result<KeyPage, InspectError> {
    ask(node, of, cache, KEYS, query).await
}

/// Reads an entry of a node's replica.
///
/// # Errors
/// Any [`InspectError`].
pub async fn entry(
    node: &Node,
    of: &NodeId,
    cache: &str,
    key: &str,
) -> Result<Option<CacheEntry>, InspectError> {
    let stored: Option<StoredValue> = ask(node, of, cache, ENTRY, &key).await?;
    let Some(StoredValue { form, bytes }) = stored else { return Ok(None) };

    let key = key.as_bytes();
    let parts = Parts { dot: Dot::NONE, stamp: Stamp(0), form, end: None, key, value: &bytes };
    Ok(Some(CacheEntry(Entry::new(&parts))))
}

/// Reads the first 1,000 elements or fields of a set or a map in a node's replica.
///
/// # Errors
/// Any [`InspectError`].
pub async fn collection(
    node: &Node,
    of: &NodeId,
    cache: &str,
    name: &str,
) -> Result<Collection, InspectError> {
    ask(node, of, cache, COLLECTION, &name).await
}

/// Reads the first 1,000 elements or fields of a set or a map in the local replica. It scans all entries.
#[must_use]
pub fn local_collection(cache: &Cache, name: &str) -> Collection {
    let prefix = prefix(name);
    let mut collection = Collection::default();
    let mut least = OrdMap::new();
    for entry in cache {
        let Some(key) = entry.key().strip_prefix(prefix.as_slice()) else { continue };
        if collection_of(&entry).is_none() {
            continue;
        }

        collection.total += 1;
        least.insert(key.to_vec(), entry);
        if least.len() > PAGE_LEN_MAX {
            least.pop_last();
        }
    }

    let mut bytes = 0;
    for (key, entry) in least {
        if bytes >= COLLECTION_BYTES_MAX {
            break;
        }
        bytes += key.len() + entry.bytes().len();
        collection.items.push(Item { key, form: entry.0.form(), value: entry.bytes().to_vec() });
    }
    collection
}

/// Returns the keys of the local replica in order, with each set or map once, under its name.
#[must_use]
pub fn local_keys(cache: &Cache) -> Vec<String> {
    let listed = |entry| collection_of(&entry).or_else(|| plain_key(&entry));
    let mut keys: Vec<_> = cache.iter().filter_map(listed).collect();
    ordered::sort(&mut keys);
    keys.dedup();
    keys
}

fn plain_key(entry: &CacheEntry) -> Option<String> {
    String::from_utf8(entry.key().to_vec()).ok()
}

async fn ask<T: DeserializeOwned>(
    node: &Node,
    of: &NodeId,
    cache: &str,
    number: u32,
    question: &(impl Serialize + Sync),
) -> Result<T, InspectError> {
    let question = Batch::of(number, Need::Required, question);
    let answer = starlings_replication::ask(node, of, &service_name(cache), question).await?;
    read(&answer, number).ok_or(InspectError::NotUpgraded)
}

/// Reads the message with this number from a question or an answer.
fn read<T: DeserializeOwned>(bytes: &[u8], number: u32) -> Option<T> {
    let messages = batch::read(bytes).ok()?;
    let (fields, _) = messages.iter().find(|message| message.number == number)?.read()?;
    Some(fields)
}

/// Answers a question about the cache with this name.
pub(super) fn answer(node: &Node, name: &str, question: &[u8], reply: Reply<Bytes>) {
    let Some(open) = open::named(node, name) else { return reply.fail(CallError::NoProc) };
    let cache = open.cache;

    if let Some(key) = read::<String>(question, ENTRY) {
        reply.send(Batch::of(ENTRY, Need::Required, &cache.stored_value(key.as_bytes())));
    } else if let Some(query) = read(question, KEYS) {
        answer_by_scan(cache, reply, move |cache| {
            Batch::of(KEYS, Need::Required, &cache.key_page(&query))
        });
    } else if let Some(name) = read::<String>(question, COLLECTION) {
        answer_by_scan(cache, reply, move |cache| {
            Batch::of(COLLECTION, Need::Required, &local_collection(cache, &name))
        });
    } else {
        reply.send(Bytes::new());
    }
}

fn answer_by_scan(
    cache: Cache,
    reply: Reply<Bytes>,
    scan: impl FnOnce(&Cache) -> Bytes + Send + 'static,
) {
    let scans = Arc::clone(&cache.driver.effects().scans);
    let Ok(permit) = scans.try_acquire_owned() else { return reply.fail(CallError::Overloaded) };

    cache.driver.node().platform().here().spawn_blocking(move || {
        let answer = scan(&cache);
        drop(permit);
        reply.send(answer);
    });
}

impl Cache {
    fn stored_value(&self, key: &[u8]) -> Option<StoredValue> {
        let entry = self.table.find(hash(key), |entry| entry.key() == key)?;
        if self.is_expired(&entry) {
            return None;
        }
        Some(StoredValue { form: entry.form(), bytes: entry.value().to_vec() })
    }

    /// Scans all entries, and holds only one page of them. The sorted index would be faster, but once it is built, it slows
    /// down every write.
    fn key_page(&self, query: &KeyQuery) -> KeyPage {
        let len_max = usize::try_from(query.limit).unwrap_or(PAGE_LEN_MAX).min(PAGE_LEN_MAX);
        let mut page = KeyPage::default();
        let mut least: OrdMap<String, ListedKey> = OrdMap::new();
        let mut counted_collections = HashSet::new();
        for entry in self.iter() {
            let collection = collection_of(&entry);
            let is_item = collection.is_some();
            let Some(key) = collection.or_else(|| plain_key(&entry)) else {
                page.binary_count += u64::from(entry.key().starts_with(query.prefix.as_bytes()));
                continue;
            };
            let is_past = query.after.as_ref().is_some_and(|after| key <= *after);
            if is_past || !key.starts_with(&query.prefix) {
                continue;
            }

            // A name that is also a plain key has one row, which the plain key counts.
            let is_counted = is_item
                && (!counted_collections.insert(hash(key.as_bytes()))
                    || self.stored_value(key.as_bytes()).is_some());
            page.total += u64::from(!is_counted);

            let empty = ListedKey { key: key.clone(), value_bytes: 0, expires_in: None };
            let listed = least.entry(key).or_insert(empty);
            listed.value_bytes += entry.bytes().len() as u64;
            if is_item {
                let item_key_bytes = entry.key().len().saturating_sub(listed.key.len() + 1);
                listed.value_bytes += item_key_bytes as u64;
            } else {
                listed.expires_in = entry.0.end().map(|end| end.saturating_sub(self.driver.now()));
            }
            if least.len() > len_max {
                least.pop_last();
            }
        }

        page.keys = least.into_values().collect();
        page
    }
}
