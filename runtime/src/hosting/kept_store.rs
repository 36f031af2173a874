//! The interface through which keyed actors record their kept keys in the tables or a database, without depending on
//! the tables crate.

#![expect(clippy::disallowed_types, reason = "the public API has std's maps")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::node::Node;
use crate::pid::AnyPid;
use crate::scheduling::BoxFuture;

/// How long a release stays recorded, so that an earlier `keep` from a host that was paused or cut off cannot undo it.
const RELEASE_RETENTION: Duration = Duration::from_secs(600);

/// A callback that receives the keys whose record may have changed. It must not block.
pub type OnKeptChanged = Box<dyn Fn(&Node, Vec<String>) + Send + Sync>;

/// The durable record of the kept keys of each keyed actor type. A node with tables or a database has one as an extension.
pub trait KeptStore: Send + Sync {
    /// Reports the keys that are currently recorded, and then each change. This replaces the kind's previous
    /// subscriber.
    fn subscribe(&self, kind: &str, on_changed: OnKeptChanged);

    /// The change that this node's replica has recorded for the key.
    fn record(&self, kind: &str, key: &str) -> Option<KeptChange>;

    /// Returns the encoded Raft group and a log index that covers this node's writes, or `None` outside a group.
    fn mark(&self) -> Option<Vec<u8>>;

    /// Compares the result of [`KeptStore::mark`] on any node with this node's replica. A node without a replica compares
    /// it with the mark of the records that it has fetched.
    fn compare(&self, mark: &[u8], fetched: Option<&[u8]>) -> KeptMark;

    /// Whether this node has no rows yet, but expects to receive them.
    fn awaits_rows(&self) -> bool;

    /// Whether this node uses the tables without a replica.
    fn lacks_replica(&self) -> bool;

    /// Reads all records of a kind, including every change that was committed before the call. Returns `None` if that fails.
    fn fetch(&self, kind: &str) -> BoxFuture<'static, Option<KeptRecords>>;

    /// Whether the nodes of all these actors use the same tables as this node, with or without a replica.
    fn is_shared_with(&self, hosts: &[AnyPid]) -> bool;

    /// Whether the records are in a database. A host then records keys even if other hosts may not share the records.
    fn is_database(&self) -> bool {
        false
    }

    /// Whether a write can be expected to succeed now.
    fn is_writable(&self) -> bool;

    /// [Applies](KeptChange::apply_to) each change to the key's record. Returns `false` if the write failed, or if its outcome
    /// is unknown.
    fn write(
        &self,
        kind: &str,
        changes: BTreeMap<Arc<str>, KeptChange>,
    ) -> BoxFuture<'static, bool>;
}

/// The result of [`KeptStore::fetch`].
#[derive(Debug, Clone)]
pub struct KeptRecords {
    /// The records include every change up to this [mark](KeptStore::mark).
    pub mark: Vec<u8>,
    /// The latest change of each key.
    pub by_key: BTreeMap<String, KeptChange>,
}

/// A `keep` or a `release` of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeptChange {
    /// Whether it is a `keep`.
    pub is_kept: bool,
    /// When the change was accepted, in nanoseconds since 1970. This is later than every change of the key that its
    /// host had seen.
    pub at: u64,
}

impl KeptChange {
    /// Whether this change wins over the other one. The later change wins, and a release wins a tie.
    #[must_use]
    pub fn is_after(self, other: Self) -> bool {
        (self.at, !self.is_kept) > (other.at, !other.is_kept)
    }

    /// Returns a key's record after this change. Repeating an expired release removes its record.
    #[must_use]
    pub fn apply_to(self, record: Option<Self>, node: &Node) -> Option<Self> {
        match record {
            Some(record) if record == self && self.is_expired(node) => None,
            Some(record) if record.is_after(self) => Some(record),
            Some(_) | None => Some(self),
        }
    }

    /// Whether this is a release that no longer needs a record.
    #[must_use]
    pub fn is_expired(self, node: &Node) -> bool {
        let expires_at = Duration::from_nanos(self.at) + RELEASE_RETENTION;
        !self.is_kept && expires_at <= node.platform().wall_clock()
    }
}

/// How a mark relates to this node's replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeptMark {
    /// The mark is empty, or belongs to another Raft group.
    Unrelated,
    /// The mark is ahead of the replica.
    Ahead,
    /// The replica is at least as recent as the mark.
    Reached,
}
