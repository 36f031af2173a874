//! Slots that leave a host, or come to it, with the values of their keys.
//!
//! A slot does not wait long for its actors: one of them may wait for another key of it, which answers only when the
//! slot has moved. An actor that still runs then is *late*. A note goes with the slot, and keeps the next host from
//! starting that key; a second note follows the values of the actor.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_registry::proto::names::Value;
use starlings_replication::proto::batch::encode;
use starlings_runtime::{Cx, Encoded, Node, NodeInstance};
use tokio::time::Instant;

use super::Host;
use super::table::{Awaited, Phase, Stage};
use crate::proto::Slot;

/// How long a slot waits for the ends of its actors. 250 ms: most end within it, and all its keys wait meanwhile.
const DRAIN_WAIT_MAX: Duration = Duration::from_millis(250);

/// A slot has waited long enough for its actors.
#[derive(Debug)]
pub(super) struct Overdue(pub(super) Slot);

/// What is said of a late actor. It travels as a value without a key. Its fields are sent.
#[derive(Debug, Serialize, Deserialize)]
struct Note {
    key: String,
    on: NodeInstance,
    /// By when it will have ended, from now on; `None` if it has.
    ends_within_ms: Option<u32>,
}

impl Note {
    fn of(key: &str, on: &NodeInstance, ends_within: Option<Duration>) -> Value {
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        let note =
            Self { key: key.to_owned(), on: on.clone(), ends_within_ms: ends_within.map(ms) };
        Value { key: String::new(), encoded: Encoded { form: 0, bytes: encode(&note).into() } }
    }

    fn read(value: &Value) -> Option<Self> {
        postcard::take_from_bytes(&value.encoded.bytes).ok().map(|(note, _later)| note)
    }
}

/// Slots that leave.
impl Host {
    /// Has the actors of a slot finish their messages and end.
    pub(super) fn drain(&mut self, slot: Slot, cx: &Cx<Self>) {
        self.table.set_stage(slot, Stage::Draining);
        self.table.end_pauses(slot);
        self.table.lives(slot).for_each(|(key, life, _)| life.drain(key, self.rules.shutdown, cx));
        if self.table.has_lives(slot) {
            cx.send_after(DRAIN_WAIT_MAX, Overdue(slot));
        } else {
            self.release(slot);
        }
    }

    /// Gives up a slot that is drained.
    pub(super) fn release(&mut self, slot: Slot) {
        if self.table.stage(slot) == Stage::Draining {
            let (values, slot) = (self.pack(slot), (&self.kind, slot));
            self.service.apply(|state, now, outbox| state.drained(now, slot, values, outbox));
        }
    }

    /// Removes the life of a key. What it has left rests here, or follows its slot.
    pub(super) fn end_life(&mut self, slot: Slot, key: &str) -> Option<Phase> {
        let (phase, is_late) = self.table.end(slot, key)?;
        if is_late {
            let mut values: Vec<_> = self.table.take_values(slot, key).collect();
            values.push(Note::of(key, self.service.node().instance(), None));
            let slot = (&self.kind, slot);
            self.service.apply(|state, now, outbox| state.hand_on(now, slot, values, outbox));
        }
        Some(phase)
    }

    /// Kills all actors, and gives up all slots at once.
    pub(super) fn abandon(&mut self) {
        let mut left = Vec::new();
        for slot in 0..self.rules.shape.slots {
            let keys: Vec<_> = self.table.lives(slot).map(|(key, ..)| Arc::clone(key)).collect();
            keys.iter().for_each(|key| drop(self.end_life(slot, key)));
            left.push((slot, self.pack(slot)));
        }
        if self.is_candidate {
            self.service.apply(|state, now, outbox| state.abandon(now, &self.kind, left, outbox));
        }
    }

    /// Shuts a slot, and takes all that goes with it: the notes first.
    fn pack(&mut self, slot: Slot) -> Vec<Value> {
        self.table.set_stage(slot, Stage::Shut);
        let (me, within, now) =
            (self.service.node().instance(), self.rules.end_time(), Instant::now());
        let mut values = Vec::new();
        for (key, life, _) in self.table.lives(slot) {
            if !std::mem::replace(&mut life.is_late, true) {
                values.push(Note::of(key, me, Some(within)));
            }
        }
        for (key, Awaited { on, until }) in self.table.take_awaited(slot) {
            values.push(Note::of(&key, &on, Some(until.saturating_duration_since(now))));
        }
        values.extend(self.table.take_all_values(slot));
        values
    }
}

/// Slots that come.
impl Host {
    /// Takes the values and notes that have come for a slot.
    pub(super) fn unpack(&mut self, slot: Slot, cx: &Cx<Self>) {
        // An order that is older than the last drain of its slot finds nothing.
        if self.table.stage(slot) != Stage::Open {
            return;
        }
        let all = self.service.apply(|state, _, _| state.take_values(&self.kind, slot));
        let (notes, values): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|value| value.key.is_empty());
        for value in values {
            match self.slot_of(&value.key) {
                own if own == slot => self.table.give(slot, value),
                // The kind had another number of slots when it was handed on.
                other => self.service.apply(|state, now, outbox| {
                    state.hand_on(now, (&self.kind, other), vec![value], outbox);
                }),
            }
        }
        let mut notes: Vec<_> = notes.iter().filter_map(Note::read).collect();
        // The two notes of an actor may have come by different ways.
        notes.sort_by_key(|note| note.ends_within_ms.is_none());
        for Note { key, on, ends_within_ms } in notes {
            if let Some(ms) = ends_within_ms {
                let until = Instant::now() + Duration::from_millis(ms.into());
                self.table.await_end(slot, &key, Awaited { on, until });
            } else {
                self.table.keep_awaited(slot, |other, it| *other != key || it.on != on);
                self.go_on(slot, &key, cx);
            }
        }
    }
}

impl Awaited {
    /// Whether the late actor may still run, on a node that is connected.
    pub(super) fn stands(&self, node: &Node) -> bool {
        let is_connected = || node.connected_instance(&self.on.node).as_ref() == Some(&self.on);
        Instant::now() < self.until && (self.on == *node.instance() || is_connected())
    }
}
