//! A local name or a child together with its node, which is how a `Ref` to it is encoded.

use std::fmt;

use crate::identity::Incarnation;
use crate::routing::address::Space;

/// Its text is `NODE/NAME` for a local name, and `NODE#INCARNATION.NUMBER/ID` for a child. The name of a node contains
/// neither `/` nor `#`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::routing) struct NodeAddress<'a> {
    pub(super) node: &'a str,
    pub(super) child: Option<ChildNumber>,
    /// The local name, or the id of the child.
    pub(super) name: &'a str,
}

/// Identifies a child among all that a node has ever had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ChildNumber {
    pub(super) incarnation: Incarnation,
    pub(super) number: u64,
}

impl<'a> NodeAddress<'a> {
    /// Returns `None` for the addresses that belong to no node.
    pub(in crate::routing) fn of(space: &'a Space, key: &'a str) -> Option<Self> {
        match space {
            Space::LocalNames(own) => {
                Some(Self { node: own.node.as_str(), child: None, name: key })
            }
            Space::Private(own, number) => {
                let child = ChildNumber { incarnation: own.incarnation, number: *number };
                Some(Self { node: own.node.as_str(), child: Some(child), name: key })
            }
            Space::OtherNodes => Self::parse(key),
            Space::Cluster(_) | Space::Groups(_) | Space::Pids => None,
        }
    }

    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (place, name) = text.split_once('/')?;
        let Some((node, child)) = place.split_once('#') else {
            return Some(Self { node: place, child: None, name });
        };

        let (incarnation, number) = child.split_once('.')?;
        let incarnation = Incarnation(incarnation.parse().ok()?);
        let child = ChildNumber { incarnation, number: number.parse().ok()? };
        Some(Self { node, child: Some(child), name })
    }
}

impl fmt::Display for NodeAddress<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.node)?;
        if let Some(ChildNumber { incarnation, number }) = self.child {
            write!(f, "#{incarnation}.{number}")?;
        }
        write!(f, "/{}", self.name)
    }
}
