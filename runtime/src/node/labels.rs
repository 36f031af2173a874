//! The labels of a node, such as its zone or its role.
//!
//! Labels are constants of an incarnation. They travel among the flags of the greeting, so a connected peer's labels are
//! always known, and a node without labels sends nothing.

use std::fmt;
use std::sync::atomic::Ordering;

use crate::identity::NodeId;
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::pid::AnyPid;
use crate::remote::peer::Peer;

/// The most labels of a node, which keeps greetings small. More fail the node's start, and are ignored in a peer's greeting.
const LABELS_MAX: usize = 16;

/// The longest key or value. Any value of a Kubernetes label fits.
const LABEL_BYTES_MAX: usize = 63;

/// Precedes `KEY=VALUE` in a greeting.
const FLAG_PREFIX: &str = ".label:";

/// A set of valid labels. It is displayed as `KEY=VALUE,KEY=VALUE`, sorted by key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Labels(OrdMap<String, String>);

/// Why a label was not added to a set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// The key or the value of this label is empty, is too long, or has a character that is not allowed.
    #[error(
        "the label {0:?} is invalid: its key and its value must each have 1 to {LABEL_BYTES_MAX} ASCII letters, digits, `-`, `_` or `.`"
    )]
    Malformed(String),
    /// This key already has another value.
    #[error("the label {0:?} has two values: keep only one of them")]
    TwoValues(String),
    /// The set is full.
    #[error("there are too many labels: a node may have at most {LABELS_MAX}")]
    TooMany,
}

impl Labels {
    /// The key of the label that names a node's zone.
    pub const ZONE: &str = "zone";

    /// Whether a text is allowed as a key or a value.
    #[must_use]
    pub fn allows(text: &str) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        (1..=LABEL_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
    }

    /// Adds a label. Repeating one changes nothing.
    ///
    /// # Errors
    /// Any [`LabelError`]; the set is unchanged.
    pub fn insert(&mut self, key: &str, value: &str) -> Result<(), LabelError> {
        if !Self::allows(key) || !Self::allows(value) {
            return Err(LabelError::Malformed(format!("{key}={value}")));
        }

        match self.get(key) {
            Some(known) if known == value => Ok(()),
            Some(_) => Err(LabelError::TwoValues(key.to_owned())),
            None if self.0.len() == LABELS_MAX => Err(LabelError::TooMany),
            None => {
                self.0.insert(key.to_owned(), value.to_owned());
                Ok(())
            }
        }
    }

    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Iterates over the keys with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub(crate) fn flags(&self) -> impl Iterator<Item = String> {
        self.iter().map(|(key, value)| format!("{FLAG_PREFIX}{key}={value}"))
    }

    /// Reads a name from a peer's greeting, and returns whether it is the flag of a label.
    pub(super) fn read_flag(&mut self, name: &str) -> bool {
        let Some(label) = name.strip_prefix(FLAG_PREFIX) else { return false };
        if let Some((key, value)) = label.split_once('=') {
            // A label is ignored if it is malformed or surplus, so that a later release may allow more.
            let _ = self.insert(key, value);
        }
        true
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (key, value) in self.iter() {
            write!(f, "{separator}{key}={value}")?;
            separator = ",";
        }
        Ok(())
    }
}

/// # Labels
impl Node {
    /// Returns the labels of this node or a connected one, or `None` if that node is not connected.
    ///
    /// Use it to choose a node by its role or zone. A node gets its labels from `NodeBuilder::label` and `STARLINGS_LABELS`,
    /// and keeps them until it stops. Each node declares its own labels, so do not use them for authorization.
    #[doc(alias("roles", "metadata", "tags"))]
    #[must_use]
    #[expect(clippy::disallowed_types, reason = "the public API uses std's collections")]
    pub fn labels_of(&self, node: &NodeId) -> Option<std::collections::BTreeMap<String, String>> {
        Some(self.label_set_of(node)?.0.into_iter().collect())
    }

    /// The labels of this node.
    #[must_use]
    pub(crate) fn own_labels(&self) -> &Labels {
        &self.0.labels
    }

    pub(crate) fn label_set_of(&self, node: &NodeId) -> Option<Labels> {
        if node == self.name() {
            return Some(self.own_labels().clone());
        }
        Some(self.connected_peer(node)?.session()?.schemas.labels.clone())
    }

    /// Records whether a peer with these labels is in this node's zone, so that a pick compares no text.
    pub(crate) fn note_zone(&self, peer: &Peer, labels: &Labels) {
        let own_zone = self.own_labels().get(Labels::ZONE);
        let is_same = own_zone.is_some() && labels.get(Labels::ZONE) == own_zone;
        peer.is_in_own_zone.store(is_same, Ordering::Relaxed);
    }
}

impl AnyPid {
    /// Whether the actor's node is known to have the same label `zone` as the local node.
    #[must_use]
    pub(crate) fn is_in_own_zone(&self) -> bool {
        self.home().is_in_own_zone.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::types::{PeerSchemas, Schemas};

    fn read(names: impl IntoIterator<Item = String>) -> PeerSchemas {
        PeerSchemas::new(Schemas { types: names.into_iter().collect(), ..Schemas::default() }, &[])
    }

    #[test]
    fn labels_have_golden_flags_and_no_labels_have_none() {
        let mut labels = Labels::default();
        assert_eq!(labels.flags().count(), 0);

        labels.insert("zone", "eu-1a").unwrap();
        labels.insert("role", "gpu").unwrap();
        assert_eq!(Vec::from_iter(labels.flags()), [".label:role=gpu", ".label:zone=eu-1a"]);
        assert_eq!(read(labels.flags()).labels, labels);
    }

    #[test]
    fn the_malformed_labels_of_a_peer_are_neither_labels_nor_types() {
        let long = format!("long={}", "x".repeat(LABEL_BYTES_MAX + 1));
        let labels = ["", "a", "=", "b=", "=c", "d=e=f", "g=<b>", "h=\u{1b}[2J", &long, "zone=a"];
        let flags = labels.map(|label| format!("{FLAG_PREFIX}{label}"));
        let schemas = read(flags.into_iter().chain(["shop.cart".to_owned()]));

        assert_eq!(schemas.labels.to_string(), "zone=a");
        assert_eq!(Vec::from_iter(schemas.types), ["shop.cart"]);
    }

    #[test]
    fn the_surplus_labels_of_a_peer_are_ignored() {
        let schemas = read((0..100).map(|number| format!("{FLAG_PREFIX}key{number}=value")));
        assert_eq!(schemas.labels.iter().count(), LABELS_MAX);
        assert!(schemas.types.is_empty());
    }
}
