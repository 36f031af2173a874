//! The members of a group at one moment.

use std::fmt;
use std::sync::Arc;

use starlings_replication::internal::proto::facts::Home;
use starlings_runtime::internal::names::PidForNames;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::PidForServices;
use starlings_runtime::{AnyPid, NodeInstance};

use super::serials::Serials;
use crate::key::Metadata;

/// A snapshot of a group's members, sorted by pid. Later joins do not change it. It is cheap to obtain and to clone,
/// whatever the size of the group.
#[derive(Clone, Default)]
pub struct Members {
    /// One part for each node, sorted by node. The part of a lost node may not have been removed yet.
    parts: Arc<Vec<Part>>,
}

/// The members on one node.
#[derive(Debug, Clone)]
struct Part {
    home: Arc<Home>,
    serials: Serials,
    /// The metadata of the members whose metadata is not empty.
    metadata: Arc<OrdMap<u64, Metadata>>,
}

impl Members {
    /// The number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.parts().map(|part| part.serials.len()).sum()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Iterates over the members, without duplicates.
    pub fn iter(&self) -> impl Iterator<Item = AnyPid> {
        self.parts().flat_map(|part| part.serials.iter().map(|serial| part.home.pid(serial)))
    }

    /// The members with their metadata.
    pub fn with_metadata(&self) -> impl Iterator<Item = (AnyPid, Metadata)> {
        self.parts().flat_map(|part| {
            let metadata = |serial| part.metadata.get(&serial).cloned().unwrap_or(Metadata::EMPTY);
            part.serials.iter().map(move |serial| (part.home.pid(serial), metadata(serial)))
        })
    }

    /// Whether an actor is a member.
    #[must_use]
    pub fn contains(&self, pid: &AnyPid) -> bool {
        self.parts().any(|part| {
            part.home.instance() == pid.instance() && part.serials.contains(pid.serial())
        })
    }

    /// Returns the metadata that an actor joined with, or `None` if it is not a member.
    #[must_use]
    pub fn metadata(&self, pid: &AnyPid) -> Option<Metadata> {
        let mut parts = self.parts().filter(|part| part.home.instance() == pid.instance());
        let part = parts.find(|part| part.serials.contains(pid.serial()))?;
        Some(part.metadata.get(&pid.serial()).cloned().unwrap_or(Metadata::EMPTY))
    }

    /// The nodes that have members, in order.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeInstance> {
        self.parts().map(|part| part.home.instance())
    }

    /// The members on one node.
    #[must_use]
    pub fn on(&self, node: &NodeInstance) -> Self {
        let parts = self.parts().filter(|part| part.home.instance() == node).cloned();
        Self { parts: Arc::new(parts.collect()) }
    }

    /// Returns the members on nodes that are not draining.
    pub(crate) fn staying(&self) -> Self {
        let parts = self.parts().filter(|part| !part.home.pid(0).is_on_leaving_node());
        Self { parts: Arc::new(parts.cloned().collect()) }
    }

    /// Omits the members on other nodes that are starting, unless no member's node serves.
    pub(crate) fn serving(&self) -> Self {
        let is_starting = |part: &Part| part.home.pid(0).is_on_starting_node();
        if self.parts().all(is_starting) {
            return self.clone();
        }

        let parts = self.parts().filter(|part| !is_starting(part) || part.home.pid(0).is_local());
        Self { parts: Arc::new(parts.cloned().collect()) }
    }

    /// Returns the members in the zone of the local node, or all members if that zone has none.
    pub(crate) fn in_own_zone_or_all(&self) -> Self {
        let parts = self.parts().filter(|part| part.home.pid(0).is_in_own_zone());
        let near = Self { parts: Arc::new(parts.cloned().collect()) };
        if near.is_empty() { self.clone() } else { near }
    }

    /// Returns the members that are not among `others`.
    pub(crate) fn without(&self, others: &Self) -> Self {
        let mut rest = self.clone();
        for part in self.parts() {
            for other in others.parts().filter(|it| it.home.instance() == part.home.instance()) {
                // The cost must not depend on the larger of the two.
                let (few, many) = if part.serials.len() < other.serials.len() {
                    (&part.serials, &other.serials)
                } else {
                    (&other.serials, &part.serials)
                };
                for serial in few.iter().filter(|serial| many.contains(*serial)) {
                    rest.remove(&part.home, serial);
                }
            }
        }
        rest
    }

    /// Returns the member at this index, in pid order.
    #[must_use]
    pub fn get(&self, mut place: usize) -> Option<AnyPid> {
        for part in self.parts() {
            match part.serials.get(place) {
                Some(serial) => return Some(part.home.pid(serial)),
                None => place -= part.serials.len(),
            }
        }
        None
    }

    fn parts(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| !part.home.is_gone())
    }

    /// Checks cheaply whether the members are the same as in an earlier snapshot.
    pub(crate) fn is_unchanged_since(&self, earlier: &Self) -> bool {
        Arc::ptr_eq(&self.parts, &earlier.parts) && !self.has_lost()
    }

    /// Whether members of a lost node are still to be removed.
    fn has_lost(&self) -> bool {
        self.parts.iter().any(|part| part.home.is_gone())
    }

    /// Whether members from an earlier session with this node are still to be removed.
    pub(super) fn has_lost_of(&self, node: &NodeInstance) -> bool {
        self.parts.iter().any(|part| part.home.is_gone() && part.home.instance() == node)
    }

    /// Whether no members are left, not even on a lost node.
    pub(super) fn stores_nothing(&self) -> bool {
        self.parts.is_empty()
    }

    /// Adds a member, or changes its metadata. Returns `false` if it was already a member.
    pub(super) fn insert(&mut self, home: &Arc<Home>, serial: u64, metadata: Metadata) -> bool {
        let parts = Arc::make_mut(&mut self.parts);
        let index = parts.iter().position(|part| Arc::ptr_eq(&part.home, home));
        let index = index.unwrap_or_else(|| {
            let index = parts.partition_point(|part| part.home.instance() < home.instance());
            let (serials, metadata) = Default::default();
            parts.insert(index, Part { home: Arc::clone(home), serials, metadata });
            index
        });
        let Some(part) = parts.get_mut(index) else {
            return false;
        };
        if metadata != Metadata::EMPTY {
            Arc::make_mut(&mut part.metadata).insert(serial, metadata);
        } else if part.metadata.contains_key(&serial) {
            Arc::make_mut(&mut part.metadata).remove(&serial);
        }
        part.serials.insert(serial)
    }

    /// Removes a member. Returns `false` if it was not a member.
    pub(super) fn remove(&mut self, home: &Arc<Home>, serial: u64) -> bool {
        let has = |part: &Part| Arc::ptr_eq(&part.home, home) && part.serials.contains(serial);
        let Some(index) = self.parts.iter().position(has) else {
            return false;
        };
        let parts = Arc::make_mut(&mut self.parts);
        if let Some(part) = parts.get_mut(index) {
            part.serials.remove(serial);
            if part.metadata.contains_key(&serial) {
                Arc::make_mut(&mut part.metadata).remove(&serial);
            }
            if part.serials.len() == 0 {
                parts.remove(index);
            }
        }
        true
    }

    /// Removes and returns the members on lost nodes.
    pub(super) fn take_lost(&mut self) -> Vec<AnyPid> {
        let mut lost = Vec::new();
        if self.has_lost() {
            Arc::make_mut(&mut self.parts).retain(|part| {
                if part.home.is_gone() {
                    lost.extend(part.serials.iter().map(|serial| part.home.pid(serial)));
                }
                !part.home.is_gone()
            });
        }
        lost
    }
}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
