//! The interface through which keyed actors record their kept keys in the tables, on which they do not depend.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::node::Node;
use crate::remote::carrier::BoxFuture;

/// Receives keys whose record may have changed. It must not block.
pub type OnKeptChanged = Box<dyn Fn(&Node, Vec<String>) + Send + Sync>;

/// The durable record of the kept keys of each keyed actor type. A node with tables has one as an extension.
pub trait KeptStore: Send + Sync {
    /// Reports the keys that are recorded now, and then each change. This replaces the earlier subscriber of the kind.
    fn subscribe(&self, kind: &str, on_changed: OnKeptChanged);

    /// Whether this node's replica has the key.
    fn contains(&self, kind: &str, key: &str) -> bool;

    /// Whether a write can be expected to succeed now.
    fn is_writable(&self) -> bool;

    /// Records for each key whether it is kept. Returns `false` if that has failed, or if the outcome is unknown.
    fn write(&self, kind: &str, changes: BTreeMap<Arc<str>, bool>) -> BoxFuture<'static, bool>;
}
