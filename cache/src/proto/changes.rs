//! The writes that differ from what is on disk.
//!
//! Invariant: the file, the changes that a save has taken, and these changes together equal what the replica holds. So
//! there are never more changes than writes on disk and in memory, however long saves keep failing.

use starlings_runtime::internal::ordered::{Entry as Slot, OrdMap};

use super::entry::{Dot, Entry};

/// A write that is to be saved, or to be removed from the file.
#[derive(Debug, Clone)]
pub(crate) struct Change {
    /// The write, or `None` if it was removed.
    pub write: Option<Entry>,
    /// Whether the file, or an earlier save, has it in any form.
    is_stored: bool,
}

#[derive(Debug, Default)]
pub(super) struct Changes(OrdMap<Dot, Change>);

impl Changes {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn on_added(&mut self, write: &Entry) {
        let change = Change { write: None, is_stored: false };
        self.0.entry(write.dot()).or_insert(change).write = Some(write.clone());
    }

    pub(super) fn on_removed(&mut self, dot: Dot) {
        let change = self.0.entry(dot).or_insert(Change { write: None, is_stored: true });
        change.write = None;
        if !change.is_stored {
            self.0.remove(&dot);
        }
    }

    /// Resets the changes for a new, empty file. All writes must be added again.
    pub(super) fn begin_anew(&mut self) {
        self.0.clear();
    }

    /// Takes the changes in order to save them.
    pub(super) fn take(&mut self) -> OrdMap<Dot, Change> {
        std::mem::take(&mut self.0)
    }
}

/// Merges the changes of a failed save with those that were made later.
#[must_use]
pub(crate) fn with_later(
    mut changes: OrdMap<Dot, Change>,
    later: OrdMap<Dot, Change>,
) -> OrdMap<Dot, Change> {
    if changes.is_empty() {
        return later;
    }
    for (dot, change) in later {
        match changes.entry(dot) {
            Slot::Occupied(slot) if change.write.is_none() && !slot.get().is_stored => {
                slot.remove();
            }
            Slot::Occupied(mut slot) => slot.get_mut().write = change.write,
            Slot::Vacant(slot) => {
                slot.insert(change);
            }
        }
    }
    changes
}
