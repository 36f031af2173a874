//! The actors that still run on this node after their shard has left it.
//!
//! ```text
//!   a, runs a late actor                  c, takes the shard from a node that has died
//!   ── KIND/17@a: told b ──────────────▶  is opening, and waits
//!   ◀─────────────────────────── Claim ──
//!   ── Left; KIND/17@a: told c ────────▶
//!   ── the notes ──────────────────────▶
//!   ── Left is gone ───────────────────▶  opens the shard
//! ```
//!
//! Invariant: a shard opens only with the notes of all connected nodes, whatever has become of its earlier owners.
//!
//! - A note is valid for twice the kind's `shutdown` time plus 10 s, and is renewed after each `shutdown` time while the
//!   actor runs.
//! - A last note, without a time, follows the actor's value and backlog when it has exited.
//! - A note lapses after its time, and while its node has been disconnected for more than 2 s. That delay lets a connection
//!   be reset without starting a second instance.
//! - If the shard moves again, its notes go with it.
//! - A shard waits at most 8 s for the notes of other nodes.

use std::time::Duration;

use starlings_registry::internal::keyed::names::{self, Value};
use starlings_registry::{Key, Metadata};
use starlings_runtime::AnyPid;
use starlings_runtime::internal::ordered::OrdMap;

use super::wire::{Name, Told, metadata};

/// The latest note about each late actor, by the name of its shard and its key.
#[derive(Debug, Default)]
pub(super) struct LateActors(OrdMap<Key, OrdMap<String, Value>>);

/// What the late actors read and change beside themselves.
pub(super) struct Context<'a> {
    pub(super) now: Duration,
    pub(super) names: &'a mut names::State,
    pub(super) changes: &'a mut names::Outbox,
}

impl LateActors {
    /// Sends a note to the owner of a shard, and keeps it for the later owners.
    pub(super) fn insert(
        &mut self,
        cx: &mut Context<'_>,
        host: &AnyPid,
        shard: &Key,
        key: &str,
        note: Value,
    ) {
        cx.names.hand_on_unbounded(shard, vec![note.clone()]);
        if !self.0.contains_key(shard) {
            let owner = cx.names.whereis(shard);
            let told = owner.map_or(Metadata::EMPTY, |owner| metadata(&Told::to(owner)));
            // A node that has reached its limit on facts tells only the next owner.
            let _ = cx.names.register(cx.now, cx.own_name(shard), host, told, cx.changes);
        }
        self.0.entry(shard.clone()).or_default().insert(key.to_owned(), note);
    }

    pub(super) fn remove(&mut self, cx: &mut Context<'_>, shard: &Key, key: &str) {
        let Some(notes) = self.0.get_mut(shard) else { return };
        notes.remove(key);
        if notes.is_empty() {
            self.0.remove(shard);
            let _ = cx.names.unregister(cx.now, &cx.own_name(shard), cx.changes);
        }
    }

    /// Sends the notes of a shard to an owner that has not had them.
    pub(super) fn tell_owner(&self, cx: &mut Context<'_>, shard: &Key) {
        let Some(notes) = self.0.get(shard) else { return };
        let Some(told) = cx.names.whereis(shard).map(Told::to) else { return };
        let name = cx.own_name(shard);
        if cx.names.whereis(&name).is_some_and(|late| Told::of(late).as_ref() != Some(&told)) {
            // First, so that the owner expects the notes by the time that it may open.
            cx.names.hand_on_unbounded(shard, notes.values().cloned().collect());
            let _ = cx.names.set_metadata(cx.now, &name, metadata(&told), cx.changes);
        }
    }
}

impl Context<'_> {
    fn own_name(&self, shard: &Key) -> Key {
        Name::of_late(shard, self.names.facts().me().instance())
    }
}

/// Whether a node runs late actors of a shard, and has not yet queued their notes for its current owner.
pub(super) fn are_notes_due(names: &names::State, shard: &Key) -> bool {
    let told = names.whereis(shard).map(Told::to);
    names.owners_with_prefix(&format!("{shard}@")).any(|late| Told::of(late) != told)
}
