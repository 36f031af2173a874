//! The machine of the presence service: the entries of all nodes, and the diffs between their states.
//!
//! Each entry is a fact of the node that tracks it. A topic's entries are a copy-on-write tree, so a list is a clone, and a
//! diff compares the tree with its clone from the previous diff.
//!
//! Invariant: a topic's baseline, with the next diff applied, equals its current entries.

use std::sync::Arc;
use std::time::Duration;

use starlings_replication::Holding;
use starlings_replication::internal::proto::facts::{Changed, Facts, Home, TooManyFacts};
use starlings_replication::internal::proto::tree::{Item, Tree};
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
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
#[derive(Debug, Clone)]
pub(crate) struct Record {
    /// The key and the id, as bytes that sort in the same order.
    position: Box<[u8]>,
    pub(crate) id: EntryId,
    pub(crate) value: EntryValue,
    /// The session in which the entry arrived.
    home: Arc<Home>,
}

/// Records in the order of their keys, and then of their ids.
pub(crate) type Records = Tree<Arc<Record>>;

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
    topics: OrdMap<Name, Entries>,
    /// The topics that have readers, each with its entries as of its latest diff.
    watched: OrdMap<Name, Records>,
    /// The watched topics that have changed since their latest diff.
    changed: OrdSet<Name>,
    diffs_at: Duration,
}

#[derive(Debug, Default)]
struct Entries {
    /// The serial comes first, because it is cheaper to compare than the node.
    by_id: OrdMap<(u64, NodeInstance), Arc<Record>>,
    sorted: Records,
    /// How many of them this node tracks.
    local_len: usize,
}

/// Encodes a text so that texts keep their order whatever follows them. UTF-8 never contains the byte 255.
pub(crate) fn sortable(text: &str) -> impl Iterator<Item = u8> {
    text.bytes().map(|byte| byte + 1).chain([0])
}

impl Record {
    fn new(home: Arc<Home>, serial: u64, value: EntryValue) -> Self {
        let node = home.instance().clone();
        let texts = sortable(value.key.as_str()).chain(sortable(node.node.as_str()));
        let position = texts.chain(node.incarnation.0.to_be_bytes()).chain(serial.to_be_bytes());
        Self { position: position.collect(), id: EntryId { node, serial }, value, home }
    }
}

impl Item for Record {
    fn key(&self) -> &[u8] {
        &self.position
    }

    fn is_same(&self, other: &Self) -> bool {
        self.value == other.value
    }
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
        self.topics.get(topic).map(|entries| entries.sorted.clone()).unwrap_or_default()
    }

    /// Starts to report the diffs of a topic.
    pub(crate) fn watch(&mut self, topic: &Name) {
        self.watched.insert(topic.clone(), self.baseline(topic));
    }

    pub(crate) fn unwatch(&mut self, topic: &Name) {
        self.watched.remove(topic);
        self.changed.remove(topic);
    }

    /// Returns the entries to which the next diff of a topic applies.
    pub(crate) fn baseline(&self, topic: &Name) -> Records {
        self.watched.get(topic).cloned().unwrap_or_else(|| self.list(topic))
    }

    /// Calls `visit` with each topic, its number of entries, and how many of them are this node's.
    pub(crate) fn visit_counts(&self, mut visit: impl FnMut(&Name, usize, usize)) {
        for (topic, entries) in &self.topics {
            visit(topic, entries.by_id.len(), entries.local_len);
        }
    }

    fn on_changed(&mut self, now: Duration, changed: Changed<EntryKey, EntryValue>) {
        let Changed { home, key: EntryKey { topic, serial }, value } = changed;
        let id = (serial, home.instance().clone());
        let entries = self.topics.entry(topic.clone()).or_default();
        // The entries of a lost session are removed in slices. Meanwhile, the next session may have brought them back.
        if home.is_gone() && entries.by_id.get(&id).is_some_and(|it| !Arc::ptr_eq(&it.home, &home))
        {
            return;
        }
        let local_count = usize::from(Arc::ptr_eq(&home, self.facts.me()));
        let record = value.map(|value| Arc::new(Record::new(home, serial, value)));
        let before = match &record {
            Some(record) => entries.by_id.insert(id, Arc::clone(record)),
            None => entries.by_id.remove(&id),
        };
        if let Some(before) = before {
            entries.sorted.remove(before.key());
            entries.local_len -= local_count;
        }
        if let Some(record) = record {
            entries.sorted.insert(record);
            entries.local_len += local_count;
        }
        if entries.by_id.is_empty() {
            self.topics.remove(&topic);
        }
        if self.watched.contains_key(&topic) {
            if self.changed.is_empty() {
                self.diffs_at = now + MERGE_TIME;
            }
            self.changed.insert(topic);
        }
    }

    fn report_diffs(&mut self, outbox: &mut Vec<Output<Diff>>) {
        for topic in std::mem::take(&mut self.changed) {
            let current = self.list(&topic);
            let baseline = self.watched.insert(topic.clone(), current.clone()).unwrap_or_default();
            let [mut joined, mut updated, mut left]: [Records; 3] = Default::default();
            current.changes_since(&baseline, |before, after| match (before, after) {
                (None, Some(after)) => drop(joined.insert(Arc::clone(after))),
                (Some(_), Some(after)) => drop(updated.insert(Arc::clone(after))),
                (Some(before), None) => drop(left.insert(Arc::clone(before))),
                (None, None) => {}
            });
            if !(joined.is_empty() && updated.is_empty() && left.is_empty()) {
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
    use starlings_replication::internal::proto::batch;
    use starlings_runtime::Incarnation;

    use super::*;
    use crate::proto::wire::Encoded;

    /// A list is the topic's own tree, so neither taking it nor looking up a key visits all entries.
    #[test]
    fn a_list_after_a_change_shares_most_entries_with_the_one_before() {
        let me = NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(1) };
        let (mut state, topic) = (State::new(AnyPid::unbound(me, 0)), Name::new("t").unwrap());
        let mut lists = Vec::new();
        for _ in 0..1000 {
            let meta = Encoded { form: 0, bytes: bytes::Bytes::new() };
            let (key, value) = (state.new_key(&topic), EntryValue { key: topic.clone(), meta });
            state.put(Duration::ZERO, key, Some(value)).unwrap();
            lists.push(state.list(&topic));
        }
        let oldest = lists[0].iter_from(&[]).next().unwrap();
        assert!(Arc::strong_count(oldest) < 100);
    }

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
