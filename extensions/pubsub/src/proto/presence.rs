//! The machine of the presence service: the entries of all nodes, and the diffs between their states.
//!
//! Each entry is a fact of the node that tracks it. The changes to a watched topic are merged into one diff.
//!
//! Invariant: a topic's baseline, with the next diff applied, equals its current entries.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::Holding;
use starlings_replication::proto::facts::{Changed, Facts, Home, TooManyFacts};
use starlings_replication::proto::{Input, Machine, Output};
use starlings_runtime::{AnyPid, NodeInstance};

use super::name::Name;
use super::wire::{EntryKey, EntryValue};

/// How long changes are merged. With 100 ms, a crowd that joins wakes each reader ten times a second, and a person notices
/// no delay.
pub(crate) const MERGE_TIME: Duration = Duration::from_millis(100);

/// Identifies a presence entry in the cluster, for as long as it is tracked.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    pub(crate) node: NodeInstance,
    serial: u64,
}

/// One state of one entry.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) id: EntryId,
    pub(crate) value: EntryValue,
    /// The session in which the entry arrived.
    home: Arc<Home>,
}

/// Records in the order of their keys.
pub(crate) type Records = Arc<[Arc<Record>]>;

#[derive(Debug)]
pub(crate) struct Diff {
    pub(crate) topic: Name,
    pub(crate) joined: Records,
    pub(crate) updated: Records,
    pub(crate) left: Records,
}

#[derive(Debug)]
pub(crate) struct State {
    facts: Facts<EntryKey, EntryValue>,
    last_serial: u64,
    /// The topics that have entries.
    topics: BTreeMap<Name, Entries>,
    /// The topics that have readers, each with its entries as of its latest diff, if a reader has asked for them.
    watched: BTreeMap<Name, OnceCell<Records>>,
    /// For each watched topic with changes, the changed entries as they were at its latest diff.
    changed: BTreeMap<Name, BTreeMap<EntryId, Option<Arc<Record>>>>,
    diffs_at: Duration,
}

#[derive(Debug, Default)]
struct Entries {
    by_id: BTreeMap<EntryId, Arc<Record>>,
    /// Shared by all callers of `list` until the next change.
    list: OnceCell<Records>,
}

fn sorted(mut records: Vec<Arc<Record>>) -> Records {
    records.sort_by(|one, other| (&one.value.key, &one.id).cmp(&(&other.value.key, &other.id)));
    records.into()
}

impl State {
    pub(crate) fn new(me: AnyPid) -> Self {
        let (topics, watched, changed, diffs_at) = Default::default();
        Self { facts: Facts::new(me), last_serial: 0, topics, watched, changed, diffs_at }
    }

    /// Returns the key for a new entry of this node.
    pub(crate) fn new_key(&mut self, topic: &Name) -> EntryKey {
        self.last_serial += 1;
        EntryKey { topic: topic.clone(), serial: self.last_serial }
    }

    /// Adds, changes or removes an entry of this node.
    pub(crate) fn put(
        &mut self,
        now: Duration,
        key: EntryKey,
        value: Option<EntryValue>,
    ) -> Result<(), TooManyFacts> {
        if self.facts.put(key.clone(), value.clone())? {
            self.on_changed(now, Changed { home: Arc::clone(self.facts.me()), key, value });
        }
        Ok(())
    }

    pub(crate) fn list(&self, topic: &Name) -> Records {
        let Some(entries) = self.topics.get(topic) else { return Records::default() };
        Arc::clone(entries.list.get_or_init(|| sorted(entries.by_id.values().cloned().collect())))
    }

    /// Starts to report the diffs of a topic.
    pub(crate) fn watch(&mut self, topic: &Name) {
        self.watched.entry(topic.clone()).or_default();
    }

    pub(crate) fn unwatch(&mut self, topic: &Name) {
        self.watched.remove(topic);
        self.changed.remove(topic);
    }

    /// Returns the entries to which the next diff of a topic applies.
    pub(crate) fn baseline(&self, topic: &Name) -> Records {
        let (Some(baseline), Some(changed)) = (self.watched.get(topic), self.changed.get(topic))
        else {
            return self.list(topic);
        };
        Arc::clone(baseline.get_or_init(|| {
            let current = self.topics.get(topic).into_iter().flat_map(|it| it.by_id.values());
            let unchanged = current.filter(|record| !changed.contains_key(&record.id));
            sorted(unchanged.chain(changed.values().flatten()).cloned().collect())
        }))
    }

    /// Calls `visit` with each topic, its number of entries, and how many of them are this node's.
    pub(crate) fn visit_counts(&self, mut visit: impl FnMut(&Name, usize, usize)) {
        let id = |serial| EntryId { node: self.facts.me().instance().clone(), serial };
        for (topic, entries) in &self.topics {
            visit(topic, entries.by_id.len(), entries.by_id.range(id(0)..=id(u64::MAX)).count());
        }
    }

    fn on_changed(&mut self, now: Duration, changed: Changed<EntryKey, EntryValue>) {
        let Changed { home, key: EntryKey { topic, serial }, value } = changed;
        let id = EntryId { node: home.instance().clone(), serial };
        let entries = self.topics.entry(topic.clone()).or_default();
        // The entries of a lost session are removed in slices. Meanwhile, the next session may have brought them back.
        if entries.by_id.get(&id).is_some_and(|it| home.is_gone() && !Arc::ptr_eq(&it.home, &home))
        {
            return;
        }
        entries.list.take();
        let before = match value {
            Some(value) => {
                entries.by_id.insert(id.clone(), Arc::new(Record { id: id.clone(), value, home }))
            }
            None => entries.by_id.remove(&id),
        };
        if entries.by_id.is_empty() {
            self.topics.remove(&topic);
        }
        if self.watched.contains_key(&topic) {
            if self.changed.is_empty() {
                self.diffs_at = now + MERGE_TIME;
            }
            self.changed.entry(topic).or_default().entry(id).or_insert(before);
        }
    }

    fn report_diffs(&mut self, outbox: &mut Vec<Output<Diff>>) {
        for (topic, changed) in std::mem::take(&mut self.changed) {
            self.watched.insert(topic.clone(), OnceCell::new());
            let (mut joined, mut updated, mut left) = (Vec::new(), Vec::new(), Vec::new());
            let entries = self.topics.get(&topic);
            for (id, before) in changed {
                match (before, entries.and_then(|it| it.by_id.get(&id)).cloned()) {
                    (None, Some(after)) => joined.push(after),
                    (Some(before), Some(after)) if before.value != after.value => {
                        updated.push(after);
                    }
                    (Some(before), None) => left.push(before),
                    (Some(_), Some(_)) | (None, None) => {}
                }
            }
            if !(joined.is_empty() && updated.is_empty() && left.is_empty()) {
                let [joined, updated, left] = [joined, updated, left].map(sorted);
                outbox.push(Output::Event(Diff { topic, joined, updated, left }));
            }
        }
    }
}

impl Machine for State {
    type Event = Diff;

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Vec<Output<Diff>>) {
        for changed in self.facts.changes(now, &input, outbox) {
            self.on_changed(now, changed);
        }
        if now >= self.diffs_at {
            self.report_diffs(outbox);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let diffs = (!self.changed.is_empty()).then_some(self.diffs_at);
        diffs.into_iter().chain(self.facts.deadline()).min()
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.facts.lacks(peer)
    }

    fn holding(&self) -> Holding {
        self.facts.holding()
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        self.facts.needs(peer)
    }
}

#[cfg(test)]
mod tests {
    use starlings_replication::proto::batch;
    use starlings_runtime::Incarnation;

    use super::*;
    use crate::proto::wire::Encoded;

    /// Sequence: a session is lost, the next one brings an entry back, and only then is the first copy removed.
    #[test]
    fn removing_a_lost_session_spares_the_entries_of_the_next() {
        let home = |node: &str| {
            let node = node.parse().unwrap();
            AnyPid::unbound(NodeInstance { node, incarnation: Incarnation(1) }, 0)
        };
        let (now, topic, from) = (Duration::ZERO, Name::new("t").unwrap(), home("a@h"));
        let (mut owner, mut reader) = (State::new(from.clone()), State::new(home("b@h")));
        let meta = Encoded { form: 0, bytes: bytes::Bytes::new() };
        let key = owner.new_key(&topic);
        owner.put(now, key, Some(EntryValue { key: topic.clone(), meta })).unwrap();
        let mut sent = Vec::new();
        owner.handle(now, Input::Up { home: home("b@h"), version: 1 }, &mut sent);
        owner.handle(now, Input::Elapsed, &mut sent);
        let Output::Send { bytes, .. } = &sent[0] else { panic!("{sent:?}") };
        let message = batch::read(bytes).unwrap()[0];
        for _ in 0..2 {
            reader.handle(now, Input::Up { home: from.clone(), version: 1 }, &mut Vec::new());
            reader.handle(now, Input::Received { from: from.instance(), message }, &mut Vec::new());
        }
        reader.handle(now, Input::Elapsed, &mut Vec::new());
        assert_eq!(reader.list(&topic).len(), 1);
    }
}
