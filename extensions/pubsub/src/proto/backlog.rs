//! The events that wait to be sent to one peer, in an order that is fair to their topics (self-clocked fair queueing).
//!
//! An event's finish time is that of its topic's previous waiting event, or else that of the event that was sent last, plus its
//! size. The earliest event is sent first. The latest is dropped first, and is the newest of the topic with the largest backlog.
//! An event of a quiet topic therefore waits for the link's window, and for about its own size from each other topic.
//!
//! Invariant: the events of a topic leave in order, and a dropped one is represented by an item that leaves after the topic's
//! earlier events and before its later ones.

use std::collections::VecDeque;

use starlings_runtime::internal::ordered::OrdMap;

use super::name::Name;
use super::wire::{Encoded, Item};

/// The maximum size of the counts of topics that have no waiting event. About 10,000 topics fit.
pub(crate) const COUNTS_BYTES: usize = 1 << 20;

/// The memory that an item takes in addition to its topic name and event.
pub(crate) const ITEM_BYTES: usize = 80;

/// The additional memory of a waiting event, for the unused part of the tree that holds it.
const WAITING_BYTES: usize = 48;

/// A topic with the name of its event type, under which the node counts its losses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub(crate) topic: Name,
    pub(crate) type_name: &'static str,
}

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// By finish time and topic.
    events: OrdMap<(u64, Name), Waiting>,
    /// The topics that have waiting events.
    flows: OrdMap<Name, Flow>,
    /// The size of `events` and `flows`.
    bytes: usize,
    /// The finish time of the event that was sent last.
    clock: u64,
    /// The dropped events of the topics that have no flow.
    counts: OrdMap<Name, u64>,
    counts_bytes: usize,
    has_uncounted: bool,
}

#[derive(Debug)]
struct Waiting {
    /// The number of events that were dropped between the topic's previous event and this one.
    dropped_before: u64,
    event: Encoded,
}

#[derive(Debug)]
struct Flow {
    type_name: &'static str,
    len: usize,
    /// The finish time of the newest event.
    finish: u64,
    /// The number of events that were dropped after the newest one.
    dropped: u64,
}

/// The size of a count, and of a flow, which may become one.
pub(crate) fn count_bytes(topic: &Name) -> usize {
    ITEM_BYTES + topic.as_str().len()
}

impl Waiting {
    fn bytes(&self, topic: &Name) -> usize {
        let items = 1 + usize::from(self.dropped_before > 0);
        WAITING_BYTES + items * count_bytes(topic) + self.event.bytes.len()
    }
}

impl Backlog {
    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty() && self.counts.is_empty() && !self.has_uncounted
    }

    /// The size without the counts, which have their own limit.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    #[cfg(test)]
    pub(crate) const fn counts_bytes(&self) -> usize {
        self.counts_bytes
    }

    /// The finish time of the event that is sent next.
    pub(crate) fn earliest(&self) -> Option<u64> {
        self.events.first_key_value().map(|((finish, _), _)| *finish)
    }

    /// The finish time of a topic's newest waiting event.
    pub(crate) fn newest(&self, topic: &Name) -> Option<u64> {
        self.flows.get(topic).map(|flow| flow.finish)
    }

    pub(crate) fn push(&mut self, Source { topic, type_name }: &Source, event: Encoded) {
        let flow = self.flows.entry(topic.clone()).or_insert_with(|| {
            let count = self.counts.remove(topic);
            self.counts_bytes -= count.map_or(0, |_| count_bytes(topic));
            self.bytes += count_bytes(topic);
            Flow { type_name, len: 0, finish: self.clock, dropped: count.unwrap_or(0) }
        });
        let waiting = Waiting { dropped_before: std::mem::take(&mut flow.dropped), event };
        let bytes = waiting.bytes(topic);
        flow.len += 1;
        flow.finish += bytes as u64;
        self.bytes += bytes;
        self.events.insert((flow.finish, topic.clone()), waiting);
    }

    /// Drops the newest event of the topic with the largest backlog, and returns that topic.
    pub(crate) fn drop_latest(&mut self) -> Option<Source> {
        let ((_, topic), waiting) = self.events.pop_last()?;
        let flow = self.flows.get_mut(&topic).expect("a waiting event has a flow");
        flow.finish -= waiting.bytes(&topic) as u64;
        flow.dropped += waiting.dropped_before + 1;
        let type_name = flow.type_name;
        if let Some(count) = self.release(&topic, &waiting) {
            // The last `ITEM_BYTES` are for `DroppedUncounted`.
            if self.counts_bytes + count_bytes(&topic) <= COUNTS_BYTES - ITEM_BYTES {
                self.counts_bytes += count_bytes(&topic);
                self.counts.insert(topic.clone(), count);
            } else {
                self.has_uncounted = true;
            }
        }
        Some(Source { topic, type_name })
    }

    /// Moves the earliest event to `items`, with the counts of its topic that are next to it. One count of a topic without
    /// events goes with it, so that neither counts nor events can starve the other.
    pub(crate) fn move_earliest(&mut self, items: &mut VecDeque<Item>) {
        if std::mem::take(&mut self.has_uncounted) {
            items.push_back(Item::DroppedUncounted);
        }
        if let Some((topic, count)) = self.counts.pop_first() {
            self.counts_bytes -= count_bytes(&topic);
            items.push_back(Item::Dropped { topic, count });
        }
        let Some(((finish, topic), waiting)) = self.events.pop_first() else { return };
        self.clock = finish;
        let dropped_after = self.release(&topic, &waiting).unwrap_or(0);
        let dropped = |count| (count > 0).then(|| Item::Dropped { topic: topic.clone(), count });
        items.extend(dropped(waiting.dropped_before));
        items.push_back(Item::Event { topic: topic.clone(), event: waiting.event });
        items.extend(dropped(dropped_after));
    }

    /// Accounts for an event that was removed. If it was its topic's only one, removes the flow and returns its count.
    fn release(&mut self, topic: &Name, waiting: &Waiting) -> Option<u64> {
        self.bytes -= waiting.bytes(topic);
        let flow = self.flows.get_mut(topic).expect("a waiting event has a flow");
        flow.len -= 1;
        if flow.len > 0 {
            return None;
        }
        self.bytes -= count_bytes(topic);
        self.flows.remove(topic).map(|flow| flow.dropped)
    }
}
