//! The interface through which keyed actors record their kept keys in the tables, without depending on the tables
//! crate.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::node::Node;
use crate::pid::AnyPid;
use crate::remote::carrier::BoxFuture;

/// A callback that receives the keys whose record may have changed. It must not block.
pub type OnKeptChanged = Box<dyn Fn(&Node, Vec<String>) + Send + Sync>;

/// The durable record of the kept keys of each keyed actor type. A node with tables has one as an extension.
pub trait KeptStore: Send + Sync {
    /// Reports the keys that are currently recorded, and then each change. This replaces the kind's previous
    /// subscriber.
    fn subscribe(&self, kind: &str, on_changed: OnKeptChanged);

    /// The [time](KeptChange::at) of the `keep` that this node's replica has recorded for the key.
    fn kept_at(&self, kind: &str, key: &str) -> Option<u64>;

    /// Identifies the Raft group and the version of this node's replica, if it has rows.
    fn mark(&self) -> Option<Vec<u8>>;

    /// Compares the result of [`KeptStore::mark`] on any node with this node's replica.
    fn compare(&self, mark: &[u8]) -> KeptMark;

    /// Whether this node has no rows yet, but expects to receive them.
    fn awaits_rows(&self) -> bool;

    /// Whether all these nodes have a replica.
    fn is_replicated_on(&self, nodes: &[AnyPid]) -> bool;

    /// Whether a write can be expected to succeed now.
    fn is_writable(&self) -> bool;

    /// Applies each change, unless the key's record comes from a later `keep`. Returns `false` if the write failed, or
    /// if its outcome is unknown.
    fn write(
        &self,
        kind: &str,
        changes: BTreeMap<Arc<str>, KeptChange>,
    ) -> BoxFuture<'static, bool>;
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
