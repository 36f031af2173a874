//! Shards that leave a host, or come to it, with the values and backlogs of their keys.
//!
//! A shard does not wait long for its actors, because one of them may be waiting for another key of the same shard, which
//! answers only when the shard has moved. An actor that is still running then is *late*. A note goes to each later host of the
//! shard, and keeps it from starting that key. The note is renewed while the actor runs, and a last note follows what the
//! actor has left.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_registry::proto::names::Value;
use starlings_replication::proto::batch::encode;
use starlings_runtime::service::Encoded;
use starlings_runtime::{AnyPid, Cx, NodeInstance};
use tokio::time::Instant;

use super::Host;
use super::table::{Awaited, Instance, Stage, Stopping, with_key};
use crate::proto::Shard;

/// How long a shard waits for the ends of its actors. 250 ms: most end within it, and all its keys wait meanwhile.
const DRAIN_WAIT_MAX: Duration = Duration::from_millis(250);

/// How long a disconnected node may take to come back before its late actors count as lost.
const RECONNECT_WAIT: Duration = Duration::from_secs(2);

/// A shard has waited long enough for its actors.
#[derive(Debug)]
pub(super) struct Overdue(pub(super) Shard);

/// The notes that came with a shard have expired, unless they were renewed.
#[derive(Debug)]
pub(super) struct NotesExpired(pub(super) Shard);

/// What is said of a late actor. It travels as a value without a key. Its fields are sent.
#[derive(Debug, Serialize, Deserialize)]
struct Note {
    key: String,
    on: NodeInstance,
    /// For how long the next host waits unless the note is renewed; `None` if the actor has exited.
    ends_within_ms: Option<u32>,
    /// The serial of the actor, while it still receives the messages of its key.
    settling: Option<u64>,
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
        };
        Value { key: String::new(), encoded: Encoded { form: 0, bytes: encode(&note).into() } }
    }

    fn read(value: &Value) -> Option<Self> {
        postcard::take_from_bytes(&value.encoded.bytes).ok().map(|(note, _later)| note)
    }
}

/// Shards that leave.
impl Host {
    /// Makes the actors of a shard finish their messages and exit.
    pub(super) fn drain(&mut self, shard: Shard, cx: &Cx<Self>) {
        self.table.set_stage(shard, Stage::Draining);
        self.table.clear_pauses(shard);
        for (key, current) in self.table.take_all_current(shard) {
            self.stop(shard, key, current, cx);
        }
        self.supersede_if_lost(shard);
        if self.table.all_stopping(shard).all(|(_, stopping)| stopping.is_late) {
            self.release(shard);
        } else {
            self.table.limit_stage(shard, cx.timeout(DRAIN_WAIT_MAX, Overdue(shard)));
        }
        if let Some(leaving) = &mut self.leaving {
            leaving.on_drained(shard);
            self.close_shards(cx);
        }
    }

    /// Stops the actors of a shard that was lost in a conflict after their current messages, because the winner's actors are
    /// already running.
    fn supersede_if_lost(&mut self, shard: Shard) {
        if self.service.read(|state| state.has_lost(&self.kind, shard)) {
            let node = self.service.node();
            for (_, Stopping { instance, .. }) in self.table.all_stopping(shard) {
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

    /// Sends what a late instance has left to the next host of its shard.
    pub(super) fn send_after_shard(&self, shard: Shard, key: &str, left: Vec<Encoded>) {
        let last_note = Note::of(key, self.service.node().instance(), None, None);
        self.hand_on(shard, with_key(key, left).chain([last_note]).collect());
        let shard = (&self.kind, shard);
        self.service.apply(|state, now, outbox| state.forget_late(now, shard, key, outbox));
    }

    /// Sends or renews the note about the late instance of a key, if it has one.
    pub(super) fn send_note(&mut self, shard: Shard, key: &str) {
        let Some(late) = self.table.stopping(shard, key).filter(|it| it.is_late) else { return };
        let Instance { pid, handoff, .. } = &late.instance;
        let settling = pid.as_ref().filter(|_| handoff.is_settling()).map(AnyPid::serial);
        let note = Note::of(key, self.pid.instance(), Some(self.note_time()), settling);
        let shard = (&self.kind, shard);
        self.service
            .apply(|state, now, out| state.note_late(now, shard, &self.pid, key, note, out));
    }

    /// Kills all actors, and gives up all shards at once.
    pub(super) fn abandon(&mut self) {
        let mut left = Vec::new();
        for shard in 0..self.rules.shape.slots {
            let node = self.service.node().clone();
            let kill = |(key, stopping): (&Arc<str>, &mut Stopping)| {
                if let Some(pid) = &stopping.instance.pid {
                    node.kill_hosted(pid);
                }
                Arc::clone(key)
            };
            for key in self.table.all_stopping(shard).map(kill).collect::<Vec<_>>() {
                self.remove_stopping(shard, &key);
            }
            for (key, current) in self.table.take_all_current(shard) {
                self.kill(shard, &key, &current.instance);
            }
            left.push((shard, self.pack(shard)));
        }
        if self.is_candidate {
            self.service.apply(|state, now, outbox| state.abandon(now, &self.kind, left, outbox));
        }
    }

    /// Shuts a shard, sends the notes about its late instances, and takes all else that goes with it.
    fn pack(&mut self, shard: Shard) -> Vec<Value> {
        self.table.set_stage(shard, Stage::Closed);
        let make_late = |(key, stopping): (&Arc<str>, &mut Stopping)| {
            (!std::mem::replace(&mut stopping.is_late, true)).then(|| Arc::clone(key))
        };
        for key in self.table.all_stopping(shard).filter_map(make_late).collect::<Vec<_>>() {
            self.send_note(shard, &key);
        }
        let now = Instant::now();
        let mut values = Vec::new();
        for (key, Awaited { on, until, settling, .. }) in self.table.take_awaited(shard) {
            values.push(Note::of(&key, &on, Some(until.saturating_duration_since(now)), settling));
        }
        values.extend(self.table.take_all_values(shard));
        values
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
    /// Takes the values and notes that have come for a shard.
    pub(super) fn unpack(&mut self, shard: Shard, cx: &Cx<Self>) {
        // An order that is older than the last drain of its shard finds nothing.
        if self.table.stage(shard) != Stage::Open {
            return;
        }
        let all = self.service.apply(|state, _, _| state.take_values(&self.kind, shard));
        let mut notes = Vec::new();
        let mut affected = BTreeSet::new();
        for value in all {
            match self.shard_of(&value.key) {
                _ if value.key.is_empty() => notes.extend(Note::read(&value)),
                own if own == shard => {
                    affected.extend(value.encoded.is_backlog().then(|| value.key.clone()));
                    self.table.give(shard, &value.key, value.encoded);
                }
                // The kind had another number of shards when the value was handed on.
                other => self.hand_on(other, vec![value]),
            }
        }
        // The notes about an actor may have come by different ways.
        notes.sort_by_key(|note| note.ends_within_ms.is_none());
        let longest = notes.iter().filter_map(|note| note.ends_within_ms).max();
        let mut has_any_settled = false;
        for Note { key, on, ends_within_ms, settling } in notes {
            let was_settling = self.table.awaited(shard, &key).map(|it| it.settling.is_some());
            has_any_settled |= was_settling == Some(true) && settling.is_none();
            if let Some(ms) = ends_within_ms {
                let until = Instant::now() + Duration::from_millis(ms.into());
                let settling = settling.filter(|_| was_settling != Some(false));
                let awaited = Awaited { on, until, disconnected_at: None, settling };
                self.table.await_exit(shard, &key, awaited);
            } else if self.table.awaited(shard, &key).is_some_and(|awaited| awaited.on == on) {
                self.table.stop_awaiting(shard, &key);
                affected.insert(key);
            }
        }
        // The node of such an instance may be about to close its sessions.
        if has_any_settled {
            self.invalidate_pids(shard);
        }
        if let Some(ms) = longest {
            cx.send_after(Duration::from_millis(ms.into()), NotesExpired(shard));
        }
        for key in &affected {
            self.continue_key(shard, key, cx);
        }
    }

    /// Starts the keys of a shard whose late instances can no longer be waited for.
    pub(super) fn recheck_awaited(&mut self, shard: Shard, cx: &Cx<Self>) {
        for key in self.table.awaited_keys(shard) {
            if self.table.awaited(shard, &key).is_some_and(|it| it.until <= Instant::now()) {
                self.table.stop_awaiting(shard, &key);
            }
            self.continue_key(shard, &key, cx);
        }
    }
}

impl Awaited {
    /// Whether the late actor may still be running, on a node that is connected or may be about to reconnect.
    pub(super) fn may_be_running(&mut self, shard: Shard, cx: &Cx<Host>) -> bool {
        let node = cx.node();
        let now = Instant::now();
        if self.on == *node.instance()
            || node.connected_instance(&self.on.node).as_ref() == Some(&self.on)
        {
            self.disconnected_at = None;
        } else if self.disconnected_at.is_none() {
            self.disconnected_at = Some(now);
            self.settling = None;
            cx.send_after(RECONNECT_WAIT, NotesExpired(shard));
        }
        now < self.until && self.disconnected_at.is_none_or(|at| now < at + RECONNECT_WAIT)
    }
}
