//! What a replica saves to disk, and how it is restored from that.
//!
//! A saved state is what the replica held and knew at one moment. A restored replica therefore catches up like one that
//! was disconnected.

use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;

use super::changes::{Change, Changes};
use super::clock::Stamp;
use super::context::{CausalContext, Gone};
use super::entry::Dot;
use super::replicas::{ReplicaId, Replicas};
use super::seen::Vector;
use super::store::Store;

/// The changes since the last [`take_unsaved`](super::state::State::take_unsaved).
#[derive(Debug, Clone, Default)]
pub(crate) struct Unsaved {
    /// Writes that were made, changed or removed.
    pub writes: OrdMap<Dot, Change>,
    /// All replicas by index, each with the number of its operations that were seen. Free indices are `None`.
    pub replicas: Vec<Option<(ReplicaId, u64)>>,
    /// The retired replicas, and their last numbers.
    pub retired: Vec<(ReplicaId, u64)>,
    /// Writes that were removed before they arrived.
    pub gone: Vec<(Dot, Gone)>,
    /// What was seen of single parts of the hash space beyond `replicas`: the part, and a number for each replica index.
    pub ahead: Vec<(u8, Vec<(u32, u64)>)>,
    /// The hashes of removed keys, each with the numbers, by replica index, up to which its writes are removed. Some of
    /// those writes may still arrive.
    pub removed: Vec<(u64, Vec<(u32, u64)>)>,
    /// Writes that are missing, and the hashes of their keys.
    pub missing: Vec<(u64, Dot)>,
    /// Ranges of writes that may be missing or removed: the replica index, the number before the range, and its last
    /// number.
    pub unsure: Vec<(u32, u64, u64)>,
}

/// A write that was saved.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Saved<'a> {
    /// The identity of the write, using the replica indices that were saved with it.
    pub dot: Dot,
    /// See [`Stamp`].
    pub stamp: u64,
    /// See [`Entry::renews`](super::entry::Entry::renews).
    pub renews: Option<Stamp>,
    /// The type tag of the value.
    pub form: u64,
    /// The remaining time to live.
    pub left: Option<Duration>,
    /// The key.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
}

/// How far the replica's state has been taken for saving.
#[derive(Debug, Default)]
pub(super) struct Saving {
    /// The total number of operations seen from all replicas when changes were last taken for saving.
    saved_operations: u64,
}

impl Saving {
    pub(super) fn has_unsaved(&self, store: &Store) -> bool {
        unsaved_len(store) > 0 || self.saved_operations != operations_seen(store)
    }

    /// Takes the changes since the last call, or returns `None` if there are none. Saving them gives a consistent
    /// snapshot.
    pub(super) fn take_unsaved(&mut self, store: &mut Store) -> Option<Unsaved> {
        if !self.has_unsaved(store) {
            return None;
        }
        self.saved_operations = operations_seen(store);
        let writes = store.changes_mut().map(Changes::take).unwrap_or_default();
        let CausalContext { replicas, missing, .. } = store.context();
        let local_indices = 0..u32::try_from(replicas.local_index_count()).unwrap_or(u32::MAX);
        let replica = |local_index| replicas.get(local_index).map(|it| (it.id.clone(), it.seen));
        let part = |(part, seen): (usize, &Vector)| {
            (u8::try_from(part).unwrap_or_default(), seen.iter().collect())
        };
        let (missing, unsure) = missing.saved();
        let removed = store.context().removed();
        Some(Unsaved {
            writes,
            replicas: local_indices.map(replica).collect(),
            retired: replicas.retired().map(|(id, number)| (id.clone(), number)).collect(),
            gone: store.context().gone().collect(),
            ahead: store.context().ahead().iter().map(part).collect(),
            removed: removed.map(|(hash, seen)| (hash, seen.iter().collect())).collect(),
            missing,
            unsure,
        })
    }

    /// Forces another save even if nothing changes.
    pub(super) const fn save_again(&mut self) {
        self.saved_operations = u64::MAX;
    }

    /// Starts over with an empty file.
    pub(super) fn save_anew(&mut self, store: &mut Store) {
        self.saved_operations = 0;
        if let Some(changes) = store.changes_mut() {
            changes.begin_anew();
        }
    }
}

/// Marks all writes in one part of the hash space as unsaved.
pub(super) fn note_part(part: usize, store: &mut Store) {
    let mut writes = Vec::new();
    store.content().each_in(part, |_, write| writes.push(write.clone()));
    if let Some(changes) = store.changes_mut() {
        for write in &writes {
            changes.on_added(write);
        }
    }
}

/// How many writes are to be saved.
pub(super) fn unsaved_len(store: &Store) -> usize {
    store.content().changes().map_or(0, Changes::len)
}

/// Restores the causal context from a saved state.
pub(super) fn restore_context(saved: Unsaved) -> CausalContext {
    let mut context = CausalContext::default();
    context.replicas = Replicas::restored(&saved.replicas);
    for (id, number) in saved.retired {
        context.replicas.note_retired(id, number);
    }
    let vector = |numbers| {
        let mut vector = Vector::default();
        vector.raise_all(numbers);
        vector
    };
    for (hash, dot) in saved.missing {
        context.missing.add(hash, dot);
    }
    for (local_index, from, to) in saved.unsure {
        context.missing.add_unsure(local_index, from, to);
    }
    let removed = saved.removed.into_iter().map(|(hash, numbers)| (hash, vector(numbers)));
    let ahead = saved.ahead.into_iter().map(|(part, numbers)| (part.into(), vector(numbers)));
    context.restore(saved.gone, removed.collect(), ahead.collect());
    context
}

fn operations_seen(store: &Store) -> u64 {
    store.replicas().iter().map(|(_, replica)| replica.seen).sum()
}
