//! The interface through which keyed actors record their kept keys in the tables, on which they do not depend.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::node::Node;
use crate::pid::AnyPid;
use crate::remote::carrier::BoxFuture;

/// Receives keys whose record may have changed. It must not block.
pub type OnKeptChanged = Box<dyn Fn(&Node, Vec<String>) + Send + Sync>;

/// The durable record of the kept keys of each keyed actor type. A node with tables has one as an extension.
pub trait KeptStore: Send + Sync {
    /// Reports the keys that are recorded now, and then each change. This replaces the earlier subscriber of the kind.
    fn subscribe(&self, kind: &str, on_changed: OnKeptChanged);

    /// Whether this node's replica has the key.
    fn contains(&self, kind: &str, key: &str) -> bool;

    /// Identifies the Raft group and the version of this node's replica, if it has rows.
    fn mark(&self) -> Option<Vec<u8>>;

    /// Compares the result of [`KeptStore::mark`] on any node with this node's replica.
    fn compare(&self, mark: &[u8]) -> KeptMark;

    /// Whether this node has no rows yet, and will get them.
    fn awaits_rows(&self) -> bool;

    /// Whether all these nodes have a replica.
    fn is_replicated_on(&self, nodes: &[AnyPid]) -> bool;

    /// Whether a write can be expected to succeed now.
    fn is_writable(&self) -> bool;

    /// Records for each key whether it is kept. Returns `false` if that has failed, or if the outcome is unknown.
    ///
    /// A record that is newer than this node's replica is not removed, which counts as a failure. It may belong to a later
    /// `keep` that this node has missed.
    fn write(&self, kind: &str, changes: BTreeMap<Arc<str>, bool>) -> BoxFuture<'static, bool>;
}

/// How a mark relates to this node's replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeptMark {
    /// It is empty, or belongs to another Raft group.
    Unrelated,
    /// The replica is older.
    Ahead,
    /// The replica is at least as recent.
    Reached,
}
