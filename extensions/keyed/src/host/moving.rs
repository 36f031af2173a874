//! Shards that leave a host, or come to it, with the values and backlogs of their keys.
//!
//! A shard does not wait long for its actors, because one of them may be waiting for another key of the same shard, which
//! answers only when the shard has moved. An actor that is still running then is *late*. A note goes to each later host of the
//! shard, and keeps it from starting that key. The note is renewed while the actor runs, and a last note follows what the
//! actor has left.
//!
//! Notes share the ordering and retries of handoff values. If the new host pulled each key, that would take a round
//! trip for each, and a second protocol for retries. Notes are renewed, because with a fixed time a long handler would
//! have to be killed. The price is that a second instance starts if a connected host is blocked for longer than a note
//! is valid.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_registry::internal::keyed::names::Value;
use starlings_replication::internal::proto::batch::encode;
use starlings_runtime::internal::hosting::{Encoded, NodeForHosting};
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::{AnyPid, Cx, NodeInstance};

use super::Host;
use super::driving::Removed;
use super::table::{Life, Stage, with_key};
use crate::proto::Shard;
use crate::proto::life::{Event, Instance, Stopping};
use crate::proto::resident::{Label, Origin};

/// How long a shard waits for the ends of its actors. 250 ms: most end within it, and all its keys wait meanwhile.
const DRAIN_WAIT_MAX: Duration = Duration::from_millis(250);

/// A shard has waited long enough for its actors.
#[derive(Debug)]
pub(super) struct Overdue(pub(super) Shard);

/// What is said of a late actor. It travels as a value without a key. Its fields are sent.
#[derive(Debug, Serialize, Deserialize)]
struct Note {
    key: String,
    on: NodeInstance,
    /// For how long the next host waits unless the note is renewed; `None` if the actor has exited.
    ends_within_ms: Option<u32>,
    /// The serial of the actor, while it still receives the messages of its key.
    settling: Option<u64>,
    /// Set in the last note about a resident. It is encoded after the other fields.
    #[serde(skip)]
    origin: Option<Origin>,
}

impl Note {
    fn of(
        key: &str,
        on: &NodeInstance,
        ends_within: Option<Duration>,
        settling: Option<u64>,
    ) -> Value {
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        let note = Self {
            key: key.to_owned(),
            on: on.clone(),
            ends_within_ms: ends_within.map(ms),
            settling,
            origin: None,
        };
        note.into_value()
    }

    /// Follows all that an actor has left.
    fn last(key: &str, on: &NodeInstance, origin: Option<Origin>) -> Value {
        Self { key: key.to_owned(), on: on.clone(), ends_within_ms: None, settling: None, origin }
            .into_value()
    }

    fn into_value(self) -> Value {
        let bytes = match self.origin {
            Some(origin) => encode(&(&self, origin)),
            None => encode(&self),
        };
        Value { key: String::new(), encoded: Encoded { form: 0, bytes: bytes.into() } }
    }

    fn read(value: &Value) -> Option<Self> {
        let (note, rest) = postcard::take_from_bytes::<Self>(&value.encoded.bytes).ok()?;
        let origin = postcard::take_from_bytes(rest).ok().map(|(origin, _later)| origin);
        Some(Self { origin, ..note })
    }
}

/// Shards that leave.
impl Host {
    /// Makes the actors of a shard finish their messages and exit.
    pub(super) fn drain(&mut self, shard: Shard, cx: &Cx<Self>) {
        self.table.set_stage(shard, Stage::Draining);
        if self.has_lost(shard) {
            self.count_doubles(shard, cx);
        }
        let patience = self.patience();
        for key in self.table.live_keys(shard) {
            self.report(shard, &key, Event::StopRequested { patience }, cx);
        }
        self.supersede_if_lost(shard);
        if self.table.shard(shard).census.draining == 0 {
            self.release(shard);
        } else {
            self.table.shard_mut(shard).deadline = Some(cx.timeout(DRAIN_WAIT_MAX, Overdue(shard)));
        }
        if let Some(leaving) = &mut self.leaving {
            leaving.on_drained(shard);
            self.close_shards(cx);
        }
    }

    pub(super) fn has_lost(&self, shard: Shard) -> bool {
        self.service.read(|state| state.has_lost(&self.kind, shard))
    }

    /// Stops the actors of a shard that was lost in a conflict after their current messages, because the winner's actors are
    /// already running.
    fn supersede_if_lost(&self, shard: Shard) {
        if self.has_lost(shard) {
            let node = self.service.node();
            let keys = self.table.live_keys(shard);
            let lives = keys.iter().filter_map(|key| self.table.life(shard, key));
            for Stopping { instance, .. } in lives.filter_map(Life::stopping) {
                instance.handoff.note_superseded(node);
                if let Some(pid) = &instance.pid {
                    node.stop_hosted(pid);
                }
            }
        }
    }

    /// Gives up a shard that is drained.
    pub(super) fn release(&mut self, shard: Shard) {
        if self.table.stage(shard) == Stage::Draining {
            self.moves += 1;
            self.supersede_if_lost(shard);
            let values = self.pack(shard);
            let shard = (&self.kind, shard);
            self.service.apply(|state, now, outbox| state.drained(now, shard, values, outbox));
        }
    }

    /// Passes what an instance has left to the key's next instance, or to the next host of its shard if it is late.
    pub(super) fn collect(&mut self, shard: Shard, key: &Arc<str>, removed: &Removed) {
        if self.has_run_ended(shard, key, removed.instance.id) {
            removed.instance.handoff.forget_broadcasts();
        }

        let mut left = removed.instance.handoff.take_left();
        let is_ahead = self.is_ahead(removed.instance.id);
        let origin = self.end_instance(shard, key, removed.instance.id, &mut left);
        if !removed.is_late {
            if let Some(origin) = origin
                && !self.has_lost(shard)
            {
                self.give_newer_checkpoint(shard, key, origin);
            }
            return left.into_iter().for_each(|value| self.table.give(shard, key, value));
        }

        let label = origin.map(|Origin { run, .. }| Label { id: key, run, is_ahead }.to_key());
        let mut values: Vec<_> = with_key(label.as_deref().unwrap_or(key), left).collect();
        values.push(Note::last(key, self.pid.instance(), origin));
        self.hand_on(shard, values);
        let shard = (&self.kind, shard);
        self.service.apply(|state, now, outbox| state.forget_late(now, shard, key, outbox));
    }

    /// Sends or renews the note about the late instance of a key, if it has one.
    pub(super) fn send_note(&self, shard: Shard, key: &str) {
        let stopping = self.table.life(shard, key).and_then(Life::stopping);
        let Some(late) = stopping.filter(|it| it.is_late) else { return };
        let Instance { pid, handoff, .. } = &late.instance;
        let is_settling = handoff.is_settling() && !self.is_stopping_for_good(shard, key);
        let settling = if is_settling { pid.as_ref().map(AnyPid::serial) } else { None };
        let note = Note::of(key, self.pid.instance(), Some(self.note_time()), settling);
        let shard = (&self.kind, shard);
        self.service
            .apply(|state, now, out| state.note_late(now, shard, &self.pid, key, note, out));
    }

    /// Kills all actors, and gives up all shards at once.
    pub(super) fn abandon(&mut self) {
        let mut left = Vec::new();
        for shard in 0..self.rules.shape.slots {
            for key in self.table.live_keys(shard) {
                while let Some(removed) = self.table.update(shard, &key, Life::abandon) {
                    self.kill(shard, &key, &removed);
                }
            }
            left.push((shard, self.pack(shard)));
        }
        if self.is_candidate {
            self.service.apply(|state, now, outbox| state.abandon(now, &self.kind, left, outbox));
        }
    }

    pub(super) fn kill(&mut self, shard: Shard, key: &Arc<str>, removed: &Removed) {
        if let Some(pid) = &removed.instance.pid {
            self.service.node().kill_hosted(pid);
        }
        self.collect(shard, key, removed);
    }

    /// Shuts a shard, sends the notes about its late instances, and takes all else that goes with it.
    fn pack(&mut self, shard: Shard) -> Vec<Value> {
        self.table.set_stage(shard, Stage::Closed);
        let now = self.service.now();
        let mut values = Vec::new();
        for key in self.table.live_keys(shard) {
            let released = self.table.update(shard, &key, Life::release);
            if released.is_newly_late {
                self.send_note(shard, &key);
            }
            // Without a late instance here, a wait for this node is one for a rival, and ends with the shard.
            let is_late = self.table.life(shard, &key).and_then(Life::stopping).is_some();
            if let Some(remote) = released.remote
                && (is_late || self.residents.is_none() || remote.on != *self.pid.instance())
            {
                let remaining = remote.until.saturating_sub(now);
                values.push(Note::of(&key, &remote.on, Some(remaining), remote.settling));
            }
        }

        let last_notes = self.last_notes_for_winner(shard);
        let mut resting = self.table.take_all_values(shard);
        self.table.shard_mut(shard).residents.release(&mut resting);
        values.extend(resting);
        values.extend(last_notes);
        values
    }

    /// Tells the winner of a shard that was lost in a conflict which residents will hand on nothing more.
    fn last_notes_for_winner(&self, shard: Shard) -> Vec<Value> {
        let residents = &self.table.shard(shard).residents;
        if self.residents.is_none() || !self.has_lost(shard) {
            return Vec::new();
        }

        let is_late = |key: &str| self.table.life(shard, key).and_then(Life::stopping).is_some();
        let exited = residents.held_runs().filter(|(key, _)| !is_late(key));
        let origins =
            exited.map(|(key, run)| (key, Origin { run, rank: residents.rank_of(key, run) }));
        origins.map(|(key, origin)| Note::last(key, self.pid.instance(), Some(origin))).collect()
    }

    /// How long a note is valid. It is renewed after each `shutdown` time, so a busy host has much time to spare.
    fn note_time(&self) -> Duration {
        2 * self.rules.shutdown + Duration::from_secs(10)
    }

    fn hand_on(&self, shard: Shard, values: Vec<Value>) {
        let shard = (&self.kind, shard);
        self.service.apply(|state, now, outbox| state.hand_on(now, shard, values, outbox));
    }
}

/// Shards that come.
impl Host {
    pub(super) fn open_shard(&mut self, shard: Shard, cx: &Cx<Self>) {
        if self.awaits_roster() || self.give_way_if_outranked(shard) {
            return self.table.set_stage(shard, Stage::Loading);
        }

        self.table.set_stage(shard, Stage::Open);
        self.adopt_shard(shard, cx);
        self.on_shard_opened(shard, cx);
    }

    /// Takes the values and notes that have come for a shard.
    pub(super) fn unpack(&mut self, shard: Shard, cx: &Cx<Self>) {
        // An order that is older than the last drain of its shard finds nothing.
        if self.table.stage(shard) != Stage::Open {
            return;
        }
        let mut values = self.service.apply(|state, _, _| state.take_values(&self.kind, shard));
        let notes = values.extract_if(.., |value| value.key.is_empty());
        let mut notes: Vec<Note> = notes.filter_map(|value| Note::read(&value)).collect();
        for note in &notes {
            if let Some(origin) = note.origin {
                self.apply(&note.key, cx, |rules, view| rules.on_rival(view, origin));
                self.give_newer_checkpoint(shard, &note.key, origin);
            }
        }

        let mut affected = OrdSet::new();
        for value in values {
            match self.shard_of(&value.key) {
                own if own == shard => {
                    let Some(value) = self.admit_value(value) else { continue };
                    let key: Arc<str> = Arc::from(&*value.key);
                    if value.encoded.is_backlog() || self.residents.is_some() {
                        affected.insert(Arc::clone(&key));
                    }
                    self.give_from_other_host(shard, &key, value.encoded, cx);
                }
                // The kind had another number of shards when the value was handed on.
                other => self.hand_on(other, vec![value]),
            }
        }
        // The notes about an actor may have come by different ways.
        notes.sort_by_key(|note| note.ends_within_ms.is_none());
        let mut has_any_settled = false;
        for Note { key, on, ends_within_ms, settling, origin } in notes {
            if let Some(Origin { run, .. }) = origin {
                self.apply(&key, cx, |rules, view| rules.on_last_note(view, run));
            }
            let remote = self.table.life(shard, &key).and_then(Life::remote);
            has_any_settled |= remote.is_some_and(|it| it.settling.is_some()) && settling.is_none();
            let until =
                ends_within_ms.map(|ms| self.service.now() + Duration::from_millis(ms.into()));
            let key: Arc<str> = key.into();
            self.report(shard, &key, Event::Noted { on, until, settling }, cx);
            // The note may have outlived the connection to its node, which a prompt checks.
            affected.insert(key);
        }
        // The node of such an instance may be about to close its sessions.
        if has_any_settled {
            self.invalidate_pids(shard);
        }
        for key in &affected {
            self.stop_awaiting_rival(shard, key, cx);
            self.report(shard, key, Event::Prompted, cx);
        }
    }
}
