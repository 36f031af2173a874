//! Lets a node without a replica, such as an attached shell, list the keys of another node's replica and read an entry.
//!
//! These are questions to the cache's server instead of reports, because an observer of any release serves every report
//! over HTTP, and keys can be as secret as values. They do not count as reads, so they change neither the statistics nor
//! which entries are evicted.

mod wire;

use std::collections::BinaryHeap;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_replication::proto::batch::{self, Batch, Need};
use starlings_runtime::{CallError, Node, NodeId, Reply};

use super::{Cache, CacheEntry, open, service_name};
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts};
use crate::proto::table::hash;
use wire::{ENTRY, KEYS, StoredValue};
pub use wire::{KeyPage, KeyQuery, ListedKey};

/// The most keys in one page; a higher limit is reduced to this one. The longest keys then take 4 MB.
const PAGE_LEN_MAX: usize = 1000;

/// The most scans of one cache that run at once, since each occupies a thread. Further ones fail with `Overloaded`.
pub(super) const SCANS_MAX: usize = 1;

/// Why another node's replica could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InspectError {
    /// The node does not know the question.
    #[error("the node runs a release that does not answer questions about its caches")]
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
        answer_with_keys(cache, query, reply);
    } else {
        reply.send(Bytes::new());
    }
}

fn answer_with_keys(cache: Cache, query: KeyQuery, reply: Reply<Bytes>) {
    let scans = Arc::clone(&cache.driver.effects().scans);
    let Ok(permit) = scans.try_acquire_owned() else { return reply.fail(CallError::Overloaded) };

    cache.driver.node().platform().here().spawn_blocking(move || {
        let page = cache.key_page(&query);
        drop(permit);
        reply.send(Batch::of(KEYS, Need::Required, &page));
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
        let mut least: BinaryHeap<ListedKey> = BinaryHeap::new();
        for entry in self.iter() {
            if !entry.key().starts_with(query.prefix.as_bytes()) {
                continue;
            }
            let Ok(key) = std::str::from_utf8(entry.key()) else {
                page.binary_count += 1;
                continue;
            };
            if query.after.as_deref().is_some_and(|after| key <= after) {
                continue;
            }

            page.total += 1;
            if least.len() < len_max || least.peek().is_some_and(|last| key < last.key.as_str()) {
                let expires_in = entry.0.end().map(|end| end.saturating_sub(self.driver.now()));
                let value_bytes = entry.bytes().len() as u64;
                least.push(ListedKey { key: key.to_owned(), value_bytes, expires_in });
            }
            if least.len() > len_max {
                least.pop();
            }
        }

        page.keys = least.into_sorted_vec();
        page
    }
}
