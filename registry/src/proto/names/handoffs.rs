//! The values that wait on this node for the owner of a name, and their way there.
//!
//! ```text
//!   a, whose actor has ended            b, a standby
//!   ── Left; the claim is gone ──────▶  takes the name, and waits
//!   ◀──────────────────────── Claim ──
//!   ── Values{7} ────────────────────▶
//!   ◀──────────────────── Ack{7} ──
//!   ── Left is gone ─────────────────▶  starts the actor
//! ```
//!
//! A node takes all values that it is sent, and sends them on if it sees the owner elsewhere. One batch at a time is
//! on its way to each node.
//!
//! Invariant: a value is on some node until an owner takes it there.
//! - **Loss.** A batch is sent again until its number is acknowledged.
//! - **Duplication.** A node takes no batch whose number is not above the last one of that sender.
//! - **A lost receiver.** Its batch stays its own until the name has another owner. Only then may a value come twice.
//!   A backlog is dropped instead, because a cast must not be handled twice.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::proto::batch::{Batch, Need};
use starlings_replication::proto::facts::Home;
use starlings_runtime::{Encoded, NodeId, NodeInstance};

use super::publishers::Publishers;
use super::wire::{ACK, VALUES, Value, Values};
use crate::key::Key;

/// The first version of the service that takes values.
pub const HANDING_ON_SINCE: u32 = 2;

/// The first version of the service that takes backlogs: the casts that an exiting actor has not begun. Nodes of this
/// version also take back casts that reach a closed mailbox.
pub const BACKLOGS_SINCE: u32 = 3;

/// Most that waits on one node in one scope. Bytes; beyond it, the values of the name that has waited longest are dropped.
/// 1 GiB: values for names that nobody takes again would add up for ever.
const WAITING_BYTES_MAX: usize = 1024 << 20;

/// Size of a batch, above which nothing is added. Bytes. 2 MiB: so much moves in a round trip, and the facts of the
/// scope wait behind it, for 170 ms in a network of 100 Mbit/s.
const BATCH_BYTES: usize = 2 << 20;

/// What a value weighs beside its bytes.
const VALUE_BYTES: usize = 128;

/// Time after which an unacknowledged batch is sent again, and one that was refused. Each try doubles it, up to
/// [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_secs(1);
const REFUSED_MIN: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_secs(8);

/// How long a node delays its acknowledgement of values that it has to send on. 250 ms: the owner is to see that they
/// are here before it sees that they have gone from their sender.
const ACK_WAIT: Duration = Duration::from_millis(250);

/// Senders whose last number is remembered. Count; beyond it, the one that has been silent longest is forgotten.
const SENDERS_MAX: usize = 4096;

impl Value {
    /// What a value counts as where values are bounded. Bytes.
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
    /// The node that is to get them.
    to: Option<NodeInstance>,
    /// Its key in `Handoffs::ages`.
    age: u64,
    /// Whether some have come from another node.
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
    queues: BTreeMap<Key, ValueQueue>,
    /// The names of the queues, the oldest first, and what all queues weigh.
    ages: BTreeMap<u64, Key>,
    bytes: usize,
    /// The connected nodes that take values, with the queues that are for them.
    peers: BTreeMap<NodeInstance, BTreeSet<Key>>,
    /// The connected nodes that run a version before [`BACKLOGS_SINCE`].
    pub(super) earlier_peers: BTreeSet<NodeInstance>,
    in_flight: BTreeMap<NodeInstance, InFlight>,
    /// The last number that was given to a queue or a batch.
    number: u64,
    acknowledged: u64,
    /// The last batch of each sender, and when it came.
    senders: BTreeMap<NodeInstance, (u64, Duration)>,
    /// When the last batch of each sender is acknowledged.
    owed: BTreeMap<NodeInstance, Duration>,
    /// The other nodes on which values wait.
    left: Publishers,
    is_leaving: bool,
}

/// Values on this node.
impl Handoffs {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.in_flight.is_empty()
    }

    /// Whether values for a name wait here, or are not acknowledged yet.
    pub(super) fn has(&self, name: &Key) -> bool {
        self.queues.contains_key(name) || self.is_in_flight(name)
    }

    fn is_in_flight(&self, name: &Key) -> bool {
        self.in_flight.values().any(|batch| batch.values.by_name.contains_key(name))
    }

    /// The names for which that is so; some come twice.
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
        self.bytes -= backlog.iter().map(Value::weight).sum::<usize>();
        // Removes the queue if it is empty.
        self.take_some(name, 0);
        backlog
    }

    /// The same for those that were sent, and are not acknowledged.
    pub(super) fn take_unacknowledged_backlog(&mut self, name: &Key) -> Vec<Value> {
        let sent =
            self.in_flight.values_mut().filter_map(|batch| batch.values.by_name.get_mut(name));
        sent.flat_map(|values| values.extract_if(.., |value| value.encoded.is_backlog())).collect()
    }

    /// How many values wait here, or are not acknowledged yet.
    pub(super) fn count(&self) -> usize {
        let sent = self.in_flight.values().flat_map(|batch| batch.values.by_name.values());
        sent.map(Vec::len).chain(self.queues.values().map(|queue| queue.values.len())).sum()
    }

    /// The name whose values have to go, since too much waits.
    pub(super) fn oldest_over_limit(&self) -> Option<Key> {
        self.ages.values().next().filter(|_| self.bytes > WAITING_BYTES_MAX).cloned()
    }

    /// Takes the first values of a name, until they weigh so much.
    fn take_some(&mut self, name: &Key, bytes_min: usize) -> Vec<Value> {
        let Some(queue) = self.queues.get_mut(name) else { return Vec::new() };
        let (mut values, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_min
            && let Some(value) = queue.values.pop_front()
        {
            bytes += value.weight();
            values.push(value);
        }
        self.bytes -= bytes;
        if queue.values.is_empty() {
            self.ages.remove(&queue.age);
            self.set_receiver(name, None);
            self.queues.remove(name);
        }
        values
    }
}

/// Values on their way out.
impl Handoffs {
    pub(super) fn on_up(&mut self, peer: &NodeInstance) {
        self.peers.entry(peer.clone()).or_default();
        if let Some(batch) = self.in_flight.get_mut(peer) {
            (batch.retry_at, batch.tries) = (Duration::ZERO, 0);
        }
    }

    /// Gives the names whose values were on their way to that node.
    pub(super) fn on_down(&mut self, peer: &NodeInstance) -> Vec<Key> {
        for name in self.peers.remove(peer).into_iter().flatten() {
            self.set_receiver(&name, None);
        }
        let batch = self.in_flight.get(peer).into_iter();
        batch.flat_map(|batch| batch.values.by_name.keys().cloned()).collect()
    }

    /// The incarnations of a node that take values.
    pub(super) fn incarnations_of(&self, node: &NodeId) -> Vec<NodeInstance> {
        self.peers.keys().filter(|life| life.node == *node).cloned().collect()
    }

    pub(super) fn takes_values(&self, peer: &NodeInstance) -> bool {
        self.peers.contains_key(peer)
    }

    /// Sets the node over which the owner of a name is reached; it may be this one. Returns the backlog that was on its way
    /// to a lost node, which may have handled it.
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

    /// The batches and acknowledgements that are due.
    pub(super) fn sends(&mut self, now: Duration) -> Vec<(NodeInstance, Bytes)> {
        let owed = self.owed.extract_if(.., |_, at| *at <= now);
        let acks = owed.filter_map(|(to, _)| {
            // A sender that was lost sends its batch again.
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
            batch.retry_at = now + pause(RETRY_MIN, batch.tries);
            batch.tries += 1;
            let bytes = Batch::of(VALUES, Need::Required, &batch.values);
            self.in_flight.insert(peer.clone(), batch);
            (peer, bytes)
        };
        sends.extend(due.into_iter().map(send));
        sends
    }

    /// The next batch for a node.
    fn next_batch(&mut self, peer: &NodeInstance) -> InFlight {
        let (mut by_name, mut bytes) = (BTreeMap::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(name) = self.peers.get(peer).and_then(BTreeSet::first).cloned()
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
            batch.retry_at = batch.retry_at.min(now + pause(REFUSED_MIN, batch.tries));
        }
    }

    /// Gives the names whose values have arrived.
    pub(super) fn on_ack(&mut self, from: &NodeInstance, number: u64) -> Vec<Key> {
        if self.in_flight.get(from).is_none_or(|batch| batch.values.number != number) {
            return Vec::new();
        }
        self.acknowledged += 1;
        let batch = self.in_flight.remove(from).into_iter();
        batch.flat_map(|batch| batch.values.by_name.into_keys()).collect()
    }

    /// How many batches have arrived.
    pub(super) const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Whether a connected node is still to get values, or an acknowledgement. Values that were received wait for an owner: they
    /// may have come after the shutdown has waited for successors, and their sender has dropped them.
    pub(super) fn is_sending(&self) -> bool {
        self.deadline().is_some()
            || !self.peers.is_empty() && self.queues.values().any(|queue| queue.is_received)
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let peers = self.peers.keys().take_while(|_| !self.is_empty());
        peers.filter_map(|peer| self.due_at(peer)).chain(self.owed.values().copied()).min()
    }

    fn due_at(&self, peer: &NodeInstance) -> Option<Duration> {
        let has_next = || self.peers.get(peer).is_some_and(|names| !names.is_empty());
        let retry_at = self.in_flight.get(peer).map(|batch| batch.retry_at);
        retry_at.or_else(|| has_next().then_some(Duration::ZERO))
    }
}

/// Values on their way in.
impl Handoffs {
    /// A node that leaves takes no values: they stay with their sender.
    pub(super) const fn set_leaving(&mut self, is_leaving: bool) {
        self.is_leaving = is_leaving;
    }

    /// Gives the values of a batch, unless they have come before.
    pub(super) fn on_values(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        Values { number, by_name }: Values,
        is_own: impl Fn(&Key) -> bool,
    ) -> BTreeMap<Key, Vec<Value>> {
        if self.senders.get(from).is_some_and(|(last, _)| number <= *last) {
            self.owed.entry(from.clone()).or_insert(now);
            return BTreeMap::new();
        }
        if self.is_leaving {
            return BTreeMap::new();
        }
        let wait = if by_name.keys().all(is_own) { Duration::ZERO } else { ACK_WAIT };
        self.owed.insert(from.clone(), now + wait);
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
        self.left.set(name, on, has_values);
    }

    /// When the last batch came from a node on which values for a name wait, or zero; `None` if there is no such node.
    ///
    /// An unacknowledged batch counts too: the name may have come back here, and its values follow it.
    pub(super) fn expected(&self, name: &Key) -> Option<Duration> {
        let heard_at = |node| self.senders.get(node).map_or(Duration::ZERO, |(_, at)| *at);
        self.left
            .of(name)
            .map(heard_at)
            .max()
            .or_else(|| self.is_in_flight(name).then_some(Duration::ZERO))
    }
}

fn pause(least: Duration, tries: u32) -> Duration {
    RETRY_MAX.min(least * 2_u32.saturating_pow(tries.min(16)))
}

#[cfg(test)]
mod tests;
