//! An actor's record of its children, which are the actors that it has spawned with a link.
//!
//! The record is stored with the actor's links, in `bonds.family`. It holds the children, a flag that closes the record to new
//! children during the exit, and the actor's own *shutdown time*: how long its supervisor lets it take to stop.

use super::{Core, Lifecycle};
use crate::proto::links::Children;
use crate::proto::supervision::Shutdown;

impl Core {
    /// Changes the record of the actor's children. Returns `None` if the actor takes no more children.
    pub(crate) fn with_children<T>(&self, change: impl FnOnce(&mut Children) -> T) -> Option<T> {
        let changed = self.with_bonds(|bonds| {
            if bonds.family.is_closed {
                return None;
            }
            Some(change(&mut bonds.family.children))
        });
        changed.ok().flatten()
    }

    /// The actor's shutdown time, if a supervisor started it and it has not exited.
    pub(crate) fn shutdown_time(&self) -> Option<Shutdown> {
        self.read_bonds(|bonds| bonds.family.shutdown).flatten()
    }
}

impl Lifecycle {
    pub(super) fn has_children(&self) -> bool {
        self.bonds.as_ref().is_some_and(|bonds| !bonds.family.children.is_empty())
    }

    /// Makes [`Core::with_children`] refuse further children, because the exit would not wait for them.
    ///
    /// An actor without bonds does not allocate them just for this flag. A child links to its parent, so the exit still reaches
    /// a late child through that link.
    pub(super) fn refuse_new_children(&mut self) {
        if let Some(bonds) = self.bonds.as_mut() {
            bonds.family.is_closed = true;
        }
    }

    pub(super) fn take_children(&mut self) -> Children {
        match self.bonds.as_mut() {
            Some(bonds) => std::mem::take(&mut bonds.family.children),
            None => Children::default(),
        }
    }
}
