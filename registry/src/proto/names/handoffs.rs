//! Handoff values that wait on this node for the owner of a name, and their transfer to the owner's node.
//!
//! ```text
//!   a, whose actor exited               b, a standby
//!   ── Left; the claim is gone ──────▶  takes the name, and waits
//!   ◀──────────────────────── Claim ──
//!   ── Values{7} ────────────────────▶
//!   ◀──────────────────── Ack{7} ──
//!   ── Left is gone ─────────────────▶  starts the actor
//! ```
//!
//! A node accepts all values that it is sent, and forwards them if it sees the owner elsewhere. At most one batch is in
//! flight to each node.
//!
//! Invariant: a value is on some node until an owner takes it there.
//! - **Loss.** A batch is resent until its number is acknowledged.
//! - **Duplication.** A node ignores a batch whose number is not above the last one from that sender.
//! - **A lost receiver.** Its batch stays assigned to it until the name has another owner. Only then can a value be
//!   delivered twice. A backlog is dropped instead, because a cast must not be handled twice.
//!
//! A node that has begun its goodbye takes no more batches, and waits until an owner has the values that it has
//! received.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::batch::{Batch, Need};
use starlings_replication::internal::proto::facts::Home;
use starlings_runtime::internal::hosting::{CAST_WAIT_MAX, Encoded};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::RetryPolicy;
use starlings_runtime::{NodeId, NodeInstance};

use super::publishers::Publishers;
use super::wire::{ACK, VALUES, Value, Values};
use crate::key::Key;

/// Most bytes that wait on one node in one scope. Beyond this, the values of the name that has waited longest are
/// dropped. Without a limit, values for names that are never claimed again would accumulate for ever.
const WAITING_BYTES_MAX: usize = 1024 << 20;

/// A batch stops growing once it has this many bytes. 2 MiB is the amount that moves per round trip, and the scope's
/// facts queue behind it, for 170 ms at 100 Mbit/s.
const BATCH_BYTES: usize = 2 << 20;

/// The overhead in bytes that is counted for each value.
const VALUE_BYTES: usize = 128;

/// The first delay before resending a batch that was refused.
const REFUSED_MIN: Duration = Duration::from_millis(20);

/// The longest delay before resending a batch. It is shorter than usual, because a node that shuts down waits for the batch.
const RETRY_MAX: Duration = Duration::from_secs(8);

/// How long a node delays acknowledging values that it must forward. The owner has to learn that the values are here
/// before it learns that they have left their sender.
const ACK_WAIT: Duration = Duration::from_millis(250);

/// Most senders whose last batch number is remembered. Beyond this, the longest-silent sender is forgotten.
const SENDERS_MAX: usize = 4096;

impl Value {
    /// Returns the size in bytes that a value counts for towards limits.
    #[must_use]
    pub const fn weigh(key: &str, encoded: &Encoded) -> usize {
        key.len() + encoded.bytes.len() + VALUE_BYTES
    }

    fn weight(&self) -> usize {
        Self::weigh(&self.key, &self.encoded)
    }
}

/// The values for one name.
#[derive(Debug)]
struct ValueQueue {
    values: VecDeque<Value>,
    /// The node to which they will be sent.
    to: Option<NodeInstance>,
    /// Its key in `Handoffs::ages`.
    age: u64,
    /// Whether any of the values came from another node.
    is_received: bool,
}

/// An unacknowledged batch.
#[derive(Debug)]
struct InFlight {
    values: Values,
    retry_at: Duration,
    tries: u32,
}

#[derive(Debug, Default)]
pub(super) struct Handoffs {
    queues: OrdMap<Key, ValueQueue>,
    /// The names of the queues, oldest first. The next field is the total size of all queues.
    ages: OrdMap<u64, Key>,
    bytes: usize,
    /// When each queued backlog whose name has no owner is overdue; `None` until the next [`Handoffs::take_overdue`]
    /// brings the time. An entry is removed with its backlog, and when the name gets an owner.
    overdue_at: OrdMap<Key, Option<Duration>>,
    /// The connected nodes, each with the names of the queues that are routed to it.
    peers: OrdMap<NodeInstance, OrdSet<Key>>,
    in_flight: OrdMap<NodeInstance, InFlight>,
    /// The last number that was assigned to a queue or a batch.
    number: u64,
    acknowledged: u64,
    /// The number and arrival time of each sender's last batch.
    senders: OrdMap<NodeInstance, (u64, Duration)>,
    /// When the acknowledgement of each sender's last batch is due.
    acks_due: OrdMap<NodeInstance, Duration>,
    /// The other nodes on which values wait.
    holders: Publishers,
    is_leaving: bool,
}

/// Values on this node.
impl Handoffs {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.in_flight.is_empty()
    }

    /// Whether values for a name are queued here or unacknowledged.
    pub(super) fn has(&self, name: &Key) -> bool {
        self.queues.contains_key(name) || self.is_in_flight(name)
    }

    fn is_in_flight(&self, name: &Key) -> bool {
        self.in_flight.values().any(|batch| batch.values.by_name.contains_key(name))
    }

    /// Returns the names that have queued or unacknowledged values, possibly with duplicates.
    pub(super) fn names(&self) -> impl Iterator<Item = &Key> {
        let sent = self.in_flight.values().flat_map(|batch| batch.values.by_name.keys());
        sent.chain(self.queues.keys())
    }

    pub(super) fn add(&mut self, name: &Key, values: Vec<Value>) {
        if values.is_empty() {
            return;
        }
        self.bytes += values.iter().map(Value::weight).sum::<usize>();
        let queue = self.queues.entry(name.clone()).or_insert_with(|| {
            self.number += 1;
            self.ages.insert(self.number, name.clone());
            ValueQueue { values: VecDeque::new(), to: None, age: self.number, is_received: false }
        });
        queue.values.extend(values);
    }

    pub(super) fn take(&mut self, name: &Key) -> Vec<Value> {
        self.take_some(name, usize::MAX)
    }

    /// Takes the chunks of casts that wait for a name, and leaves its other values.
    pub(super) fn take_backlog(&mut self, name: &Key) -> Vec<Value> {
        let Some(queue) = self.queues.get_mut(name) else { return Vec::new() };
        let (backlog, others): (Vec<_>, Vec<_>) =
            queue.values.drain(..).partition(|value| value.encoded.is_backlog());
        queue.values = others.into();
        self.overdue_at.remove(name);
        self.bytes -= backlog.iter().map(Value::weight).sum::<usize>();
        // Removes the queue if it is empty.
        self.take_some(name, 0);
        backlog
    }

    /// Takes the chunks of casts for a name that were sent but not acknowledged.
    pub(super) fn take_unacknowledged_backlog(&mut self, name: &Key) -> Vec<Value> {
        let sent =
            self.in_flight.values_mut().filter_map(|batch| batch.values.by_name.get_mut(name));
        sent.flat_map(|values| values.extract_if(.., |value| value.encoded.is_backlog())).collect()
    }

    /// Returns the number of values that are queued or unacknowledged.
    pub(super) fn count(&self) -> usize {
        let sent = self.in_flight.values().flat_map(|batch| batch.values.by_name.values());
        sent.map(Vec::len).chain(self.queues.values().map(|queue| queue.values.len())).sum()
    }

    /// Returns the name whose values must be dropped, if the queues exceed their size limit.
    pub(super) fn oldest_over_limit(&self) -> Option<Key> {
        self.ages.values().next().filter(|_| self.bytes > WAITING_BYTES_MAX).cloned()
    }

    /// Returns the names whose backlogs have waited for an owner for [`CAST_WAIT_MAX`], and forgets their deadlines.
    pub(super) fn take_overdue(&mut self, now: Duration) -> Vec<Key> {
        let is_overdue =
            |_: &Key, at: &mut Option<_>| *at.get_or_insert(now + CAST_WAIT_MAX) <= now;
        self.overdue_at.extract_if(.., is_overdue).map(|(name, _)| name).collect()
    }

    pub(super) fn next_overdue_at(&self) -> Option<Duration> {
        self.overdue_at.values().map(|at| at.unwrap_or_default()).min()
    }

    /// Takes values from the front of a name's queue until they add up to at least `bytes_min`.
    fn take_some(&mut self, name: &Key, bytes_min: usize) -> Vec<Value> {
        let Some(queue) = self.queues.get_mut(name) else { return Vec::new() };
        let mut values = Vec::new();
        let mut bytes = 0;
        while bytes < bytes_min
            && let Some(value) = queue.values.pop_front()
        {
            bytes += value.weight();
            values.push(value);
        }
        self.bytes -= bytes;
        if queue.values.is_empty() {
            self.ages.remove(&queue.age);
            self.overdue_at.remove(name);
            self.set_receiver(name, None);
            self.queues.remove(name);
        }
        values
    }
}

/// Sending values.
impl Handoffs {
    pub(super) fn on_up(&mut self, peer: &NodeInstance) {
        self.peers.entry(peer.clone()).or_default();
        if let Some(batch) = self.in_flight.get_mut(peer) {
            batch.retry_at = Duration::ZERO;
            batch.tries = 0;
        }
    }

    pub(super) fn mark_backlogs_stale(&mut self) {
        let queued = self.queues.values_mut().flat_map(|queue| &mut queue.values);
        let sent = self.in_flight.values_mut().flat_map(|batch| batch.values.by_name.values_mut());
        for value in queued.chain(sent.flatten()) {
            value.encoded.mark_stale();
        }
    }

    /// Returns the names whose values were in flight to the lost node.
    pub(super) fn on_down(&mut self, peer: &NodeInstance) -> Vec<Key> {
        for name in self.peers.remove(peer).into_iter().flatten() {
            self.set_receiver(&name, None);
        }
        let batch = self.in_flight.get(peer).into_iter();
        batch.flat_map(|batch| batch.values.by_name.keys().cloned()).collect()
    }

    /// Returns the connected incarnations of a node.
    pub(super) fn incarnations_of(&self, node: &NodeId) -> Vec<NodeInstance> {
        self.peers.keys().filter(|incarnation| incarnation.node == *node).cloned().collect()
    }

    /// Sets the node through which the owner of a name is reached, which may be this node. Returns the backlog that was
    /// in flight to a lost node, which may have handled it.
    pub(super) fn route(&mut self, name: &Key, to: Option<&NodeInstance>) -> Vec<Value> {
        let mut recalled = Vec::new();
        self.in_flight.retain(|peer, batch| {
            if to.is_some_and(|to| to != peer) && !self.peers.contains_key(peer) {
                recalled.extend(batch.values.by_name.remove(name).into_iter().flatten());
            }
            !batch.values.by_name.is_empty()
        });
        let (backlog, others) = recalled.into_iter().partition(|value| value.encoded.is_backlog());
        self.add(name, others);
        self.set_receiver(name, to);
        let has_backlog =
            |queue: &ValueQueue| queue.values.iter().any(|it| it.encoded.is_backlog());
        if to.is_some() {
            self.overdue_at.remove(name);
        } else if self.queues.get(name).is_some_and(has_backlog) {
            self.overdue_at.entry(name.clone()).or_default();
        }
        backlog
    }

    fn set_receiver(&mut self, name: &Key, to: Option<&NodeInstance>) {
        let Some(queue) = self.queues.get_mut(name) else { return };
        if let Some(names) = queue.to.take().and_then(|before| self.peers.get_mut(&before)) {
            names.remove(name);
        }
        if let Some(names) = to.and_then(|to| self.peers.get_mut(to)) {
            names.insert(name.clone());
            queue.to = to.cloned();
        }
    }

    /// Returns the batches and acknowledgements that are due.
    pub(super) fn sends(&mut self, now: Duration) -> Vec<(NodeInstance, Bytes)> {
        let acks_due = self.acks_due.extract_if(.., |_, at| *at <= now);
        let acks = acks_due.filter_map(|(to, _)| {
            // A lost sender needs no acknowledgement, since it resends its batch when it is back.
            let (number, _) = self.senders.get(&to).filter(|_| self.peers.contains_key(&to))?;
            Some((to, Batch::of(ACK, Need::Required, number)))
        });
        let mut sends: Vec<_> = acks.collect();
        if self.is_empty() {
            return sends;
        }
        let due = self.peers.keys().filter(|peer| self.due_at(peer).is_some_and(|at| at <= now));
        let due: Vec<_> = due.cloned().collect();
        let send = |peer: NodeInstance| {
            let mut batch = self.in_flight.remove(&peer).unwrap_or_else(|| self.next_batch(&peer));
            batch.retry_at = now + backoff(RetryPolicy::BACKGROUND.first, batch.tries);
            batch.tries += 1;
            let bytes = Batch::of(VALUES, Need::Required, &batch.values);
            self.in_flight.insert(peer.clone(), batch);
            (peer, bytes)
        };
        sends.extend(due.into_iter().map(send));
        sends
    }

    /// Builds the next batch for a node.
    fn next_batch(&mut self, peer: &NodeInstance) -> InFlight {
        let mut by_name = OrdMap::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(name) = self.peers.get(peer).and_then(OrdSet::first).cloned()
        {
            let values = self.take_some(&name, BATCH_BYTES - bytes);
            bytes += values.iter().map(Value::weight).sum::<usize>();
            by_name.insert(name, values);
        }
        self.number += 1;
        InFlight {
            values: Values { number: self.number, by_name },
            retry_at: Duration::ZERO,
            tries: 0,
        }
    }

    pub(super) fn on_refused(&mut self, now: Duration, peer: &NodeInstance) {
        if let Some(batch) = self.in_flight.get_mut(peer) {
            batch.retry_at = batch.retry_at.min(now + backoff(REFUSED_MIN, batch.tries));
        }
    }

    /// Handles an acknowledgement, and returns the names whose values have arrived.
    pub(super) fn on_ack(&mut self, from: &NodeInstance, number: u64) -> Vec<Key> {
        if self.in_flight.get(from).is_none_or(|batch| batch.values.number != number) {
            return Vec::new();
        }
        self.acknowledged += 1;
        let batch = self.in_flight.remove(from).into_iter();
        batch.flat_map(|batch| batch.values.by_name.into_keys()).collect()
    }

    /// Returns how many batches have been acknowledged.
    pub(super) const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Whether values or an acknowledgement still have to be sent to a connected node. Received values count even while
    /// they have no owner: they may have arrived after the shutdown waited for successors, and their sender has dropped
    /// its copy.
    pub(super) fn is_sending(&self) -> bool {
        self.deadline().is_some()
            || !self.peers.is_empty() && self.queues.values().any(|queue| queue.is_received)
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let peers = self.peers.keys().take_while(|_| !self.is_empty());
        peers.filter_map(|peer| self.due_at(peer)).chain(self.acks_due.values().copied()).min()
    }

    fn due_at(&self, peer: &NodeInstance) -> Option<Duration> {
        let has_next = || self.peers.get(peer).is_some_and(|names| !names.is_empty());
        let retry_at = self.in_flight.get(peer).map(|batch| batch.retry_at);
        retry_at.or_else(|| has_next().then_some(Duration::ZERO))
    }
}

/// Receiving values.
impl Handoffs {
    /// A node that is leaving accepts no values, so they stay with their sender.
    pub(super) const fn set_leaving(&mut self, is_leaving: bool) {
        self.is_leaving = is_leaving;
    }

    /// Returns the values of a batch, unless it is a duplicate or this node is leaving.
    pub(super) fn on_values(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        Values { number, by_name }: Values,
        is_own: impl Fn(&Key) -> bool,
    ) -> OrdMap<Key, Vec<Value>> {
        if self.senders.get(from).is_some_and(|(last, _)| number <= *last) {
            self.acks_due.entry(from.clone()).or_insert(now);
            return OrdMap::new();
        }
        if self.is_leaving {
            return OrdMap::new();
        }
        let wait = if by_name.keys().all(is_own) { Duration::ZERO } else { ACK_WAIT };
        self.acks_due.insert(from.clone(), now + wait);
        self.senders.insert(from.clone(), (number, now));
        if self.senders.len() > SENDERS_MAX {
            let silent = self.senders.iter().min_by_key(|(_, (_, at))| *at);
            let silent = silent.map(|(sender, _)| sender.clone());
            self.senders.retain(|sender, _| Some(sender) != silent.as_ref());
        }
        by_name
    }

    pub(super) fn note_received(&mut self, name: &Key) {
        self.queues.entry(name.clone()).and_modify(|queue| queue.is_received = true);
    }

    pub(super) fn note_left(&mut self, on: &Arc<Home>, name: &Key, has_values: bool) {
        self.holders.set(name, on, has_values);
    }

    /// Returns when the last batch arrived from any node that holds values for a name, or zero if none has arrived.
    /// Returns `None` if no node holds values.
    ///
    /// An unacknowledged batch counts too, because the name may have returned to this node, and its values will follow.
    pub(super) fn expected(&self, name: &Key) -> Option<Duration> {
        let heard_at = |node| self.senders.get(node).map_or(Duration::ZERO, |(_, at)| *at);
        self.holders
            .of(name)
            .map(heard_at)
            .max()
            .or_else(|| self.is_in_flight(name).then_some(Duration::ZERO))
    }
}

fn backoff(initial: Duration, tries: u32) -> Duration {
    RetryPolicy::new(initial, RETRY_MAX).pause(tries)
}

#[cfg(test)]
mod tests;
