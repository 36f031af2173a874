//! What a replica saves to disk, and how it is restored from that.
//!
//! A saved state is what the replica held and knew at one moment. A restored replica therefore catches up like one that
//! was disconnected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::NodeInstance;

use super::State;
use crate::proto::changes::{Change, Changes};
use crate::proto::clock::Stamp;
use crate::proto::context::{CausalContext, Gone};
use crate::proto::entry::{Dot, Entry, Parts};
use crate::proto::replicas::{ReplicaId, Replicas};
use crate::proto::seen::Vector;
use crate::proto::table::hash;

/// The changes since the last [`State::take_unsaved`].
#[derive(Debug, Clone, Default)]
pub struct Unsaved {
    /// Writes that were made, changed or removed.
    pub writes: BTreeMap<Dot, Change>,
    /// All replicas by index, each with the number of its operations that were seen. Free indices are `None`.
    pub replicas: Vec<Option<(ReplicaId, u64)>>,
    /// The retired replicas, and their last numbers.
    pub past: Vec<(ReplicaId, u64)>,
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
pub struct Saved<'a> {
    /// The identity of the write, using the replica indices that were saved with it.
    pub dot: Dot,
    /// See [`Stamp`].
    pub stamp: u64,
    /// The type tag of the value.
    pub form: u64,
    /// The remaining time to live.
    pub left: Option<Duration>,
    /// The key.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
}

impl State {
    /// Starts tracking changes for [`State::take_unsaved`].
    pub fn note_changes(&mut self) {
        self.content.note_changes();
    }

    /// Whether the replica's changes are saved to a file.
    pub(super) const fn has_file(&self) -> bool {
        self.content.changes().is_some()
    }

    fn operations_seen(&self) -> u64 {
        self.context.replicas.iter().map(|(_, replica)| replica.seen).sum()
    }

    /// Whether anything has changed since the last [`State::take_unsaved`].
    #[must_use]
    pub fn has_unsaved(&self) -> bool {
        self.unsaved() > 0 || self.saved_operations != self.operations_seen()
    }

    /// Takes the changes since the last call, or returns `None` if there are none. Saving them gives a consistent
    /// snapshot.
    pub fn take_unsaved(&mut self) -> Option<Unsaved> {
        if !self.has_unsaved() {
            return None;
        }
        self.saved_operations = self.operations_seen();
        let writes = self.content.changes_mut().map(Changes::take).unwrap_or_default();
        let CausalContext { replicas, ahead, missing, .. } = &self.context;
        let places = 0..u32::try_from(replicas.places()).unwrap_or(u32::MAX);
        let replica = |place| replicas.get(place).map(|it| (it.id.clone(), it.seen));
        let part = |(part, seen): (usize, &Vector)| {
            (u8::try_from(part).unwrap_or_default(), seen.iter().collect())
        };
        let (missing, unsure) = missing.saved();
        let removed = self.context.removed();
        Some(Unsaved {
            writes,
            replicas: places.map(replica).collect(),
            past: replicas.past().map(|(id, number)| (id.clone(), number)).collect(),
            gone: self.context.gone().collect(),
            ahead: ahead.iter().map(part).collect(),
            removed: removed.map(|(hash, seen)| (hash, seen.iter().collect())).collect(),
            missing,
            unsure,
        })
    }

    /// Takes back changes that could not be saved. This is slow for millions of changes, so a caller that holds a lock on
    /// the state should keep them itself, and call [`State::save_again`].
    pub fn keep_unsaved(&mut self, unsaved: Unsaved) {
        self.save_again();
        if let Some(changes) = self.content.changes_mut() {
            changes.keep(unsaved.writes);
        }
    }

    /// Forces another save even if nothing changes.
    pub const fn save_again(&mut self) {
        self.saved_operations = u64::MAX;
    }

    /// Starts over with an empty file. Before the next [`State::take_unsaved`], call [`State::note_part`] for each part.
    /// The cache can be used between those calls.
    pub fn save_anew(&mut self) {
        self.saved_operations = 0;
        if let Some(changes) = self.content.changes_mut() {
            changes.begin_anew();
        }
    }

    /// Marks all writes in one part of the hash space as unsaved.
    pub fn note_part(&mut self, part: usize) {
        let mut writes = Vec::new();
        self.content.each_in(part, |_, write| writes.push(write.clone()));
        if let Some(changes) = self.content.changes_mut() {
            for write in &writes {
                changes.on_added(write);
            }
        }
    }

    /// How many writes are to be saved.
    #[must_use]
    pub fn unsaved(&self) -> usize {
        self.content.changes().map_or(0, Changes::len)
    }

    /// Restores a replica from a saved state, without its writes. Add those with [`State::restore_write`].
    #[must_use]
    pub fn restored(saved: Unsaved, instance: NodeInstance, start: u64) -> Self {
        let mut context = CausalContext::default();
        context.replicas = Replicas::restored(&saved.replicas);
        for (id, number) in saved.past {
            context.replicas.note_past(id, number);
        }
        let vector = |numbers| {
            let mut vector = Vector::default();
            vector.raise_all(numbers);
            vector
        };
        let removed = saved.removed.into_iter().map(|(hash, numbers)| (hash, vector(numbers)));
        context.restore_gone(saved.gone, removed.collect());
        for (hash, dot) in saved.missing {
            context.missing.add(hash, dot);
        }
        for (place, from, to) in saved.unsure {
            context.missing.add_unsure(place, from, to);
        }
        context.missing_since = context.seen();
        for (part, numbers) in saved.ahead {
            context.ahead.raise(part.into(), &Arc::new(vector(numbers)));
        }
        Self::with_context(context, instance, start)
    }

    /// Restores a saved write.
    pub fn restore_write(&mut self, now: Duration, saved: &Saved<'_>) {
        let Saved { dot, stamp, form, left, key, value } = *saved;
        let end = left.map(|left| now.saturating_add(left));
        let parts = Parts { dot, stamp: Stamp(stamp), form, end, key, value };
        let hash = hash(key);
        let entry = Entry::new(&parts, &mut self.scratch);
        self.change(hash, &[], vec![entry], &mut Vec::new());
        self.observe(now, std::iter::once(stamp));
    }
}
