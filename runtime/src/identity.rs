//! The identity of a node: its name and its incarnation.
//!
//! A [`NodeId`] is the name alone. A [`NodeInstance`] is the name and the incarnation, and is part of every pid. Names
//! are validated when they are created, so other modules can rely on their format.
//!
//! An incarnation is the time of its node's start, which rises without a disk or another node, whereas a random number
//! would let an old incarnation displace a new one. The price is that peers may refuse a node whose clock was set back, and
//! that two processes with one name look like a restart.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The longest node name, in bytes. Parsing a longer name fails.
///
/// Names are sent in every handshake and every pid, and 255 bytes is also the limit for a DNS host name.
pub const NODE_NAME_BYTES_MAX: usize = 255;

/// The name of a node, `name@host`.
///
/// Cloning is cheap. Names are compared and ordered as strings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(Arc<str>);

/// The error for a string that is not a valid node name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a node name: {why}")]
pub struct NodeIdError {
    text: String,
    why: &'static str,
}

impl NodeId {
    /// The name as text, `name@host`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The part before the `@`.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.split_once('@').map_or("", |(name, _)| name)
    }

    /// The part after the `@`.
    #[must_use]
    pub fn host(&self) -> &str {
        self.0.split_once('@').map_or("", |(_, host)| host)
    }
}

impl FromStr for NodeId {
    type Err = NodeIdError;

    fn from_str(text: &str) -> Result<Self, NodeIdError> {
        let refuse = |why| Err(NodeIdError { text: text.chars().take(64).collect(), why });
        if text.len() > NODE_NAME_BYTES_MAX {
            return refuse("a node name must have at most 255 bytes");
        }
        let Some((name, host)) = text.split_once('@') else {
            return refuse("a node name must have the form name@host");
        };
        let is_valid_name =
            |part: &str| part.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        if name.is_empty() || !is_valid_name(name) {
            return refuse("the part before @ must consist of letters, digits, - and _");
        }
        let is_valid_host =
            |part: &str| part.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:[]".contains(c));
        if host.is_empty() || !is_valid_host(host) {
            return refuse("the part after @ must be a host name or an IP address");
        }
        Ok(Self(text.into()))
    }
}

impl AsRef<str> for NodeId {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <std::borrow::Cow<'de, str>>::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}

/// A number that distinguishes the runs of a node. It increases each time a node starts under the same name, and is
/// never reused for that name.
///
/// SWIM also calls this an incarnation, and Erlang calls it a creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One incarnation of a node. A node that restarts under the same name is a different `NodeInstance`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeInstance {
    /// The node's name.
    pub node: NodeId,
    /// The incarnation, which distinguishes this run of the node from other runs under the same name.
    pub incarnation: Incarnation,
}
