//! A node's queue of due channels, which decides when each receiver is woken. Pure: time is an argument.
//!
//! A wake-up takes a *slot* until its receiver has committed a page of messages, so the slots limit what delivery asks of the hosts
//! and the store. Three rules keep a fan-out, or receivers that fail or hang, from delaying other channels:
//!
//! - Receivers wait in *lanes*, one for each kind, host and [`Cause`]. Lanes take turns, and each leaves as many slots free as it takes.
//! - A lane serves its oldest and its newest receiver alternately.
//! - A wake-up that takes much longer than others loses its slot, although it continues until its call times out.
//!
//! Receivers that hang still slow down the others of their own lane, which then passes about half of the slots each second.
//! The queue may forget any channel, because a [sweep](super::sweep) finds every message.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::NodeId;
use starlings_runtime::internal::hosting::Namespace;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use tokio::time::Instant;

use super::failing::FailingChannels;
use super::inbox::take_page;
use super::ledger::Address;
use super::stored::Channel;
use super::waking::Recipient;

/// Most channels that wait. A lane may have half of them, which is several of the largest fan-outs of one handler.
const CHANNELS_MAX: usize = 1 << 18;

/// The shortest time for which a wake-up keeps its slot. Calls time out after ten times as long, so at most ten wake-ups for each
/// slot are under way.
const SLOT_TIME_MIN: Duration = Duration::from_secs(1);

/// A wake-up keeps its slot for this many times the mean time of an answer. So a store that is slow for all gets no further load.
const SLOT_TIME_FACTOR: u32 = 4;

pub(super) struct Queue {
    slots_max: usize,
    /// By the numbers of their wake-ups, so the oldest is first.
    slots: OrdMap<u64, Slot>,
    wake_up_count: u64,
    /// A moving average.
    answer_time: Duration,
    lanes: HashMap<LaneId, Lane>,
    /// The lanes in which a receiver waits.
    turns: VecDeque<LaneId>,
    channels_len: usize,
    pub(super) failing: FailingChannels,
}

/// Why a channel is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Cause {
    /// The node of a sender, or of an earlier instance of the receiver, announces its messages.
    Announced,
    /// The receiver's node has found its first message in a sweep.
    Found,
    /// Its first message has failed, and the pause is over.
    Retry,
    /// An operator has retried or discarded its first message.
    Repaired,
}

/// The driver must call [`Queue::on_finished`] with it.
pub(super) struct WakeUp {
    number: u64,
    pub(super) cause: Cause,
    pub(super) to: Recipient,
    /// They are sorted.
    pub(super) channels: Vec<Channel>,
}

/// The first message of a channel, as a sweep has read it.
pub(super) struct Head {
    pub(super) key: Vec<u8>,
    /// The rest of its pause, if it has failed.
    pub(super) pause: Option<Duration>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct LaneId {
    cause: Cause,
    namespace: Namespace,
    host: Option<NodeId>,
}

#[derive(Default)]
struct Lane {
    /// The receivers that wait, or whose wake-up is under way.
    entries: HashMap<Arc<Address>, Entry>,
    /// The former, oldest first.
    waiting: VecDeque<Arc<Address>>,
    is_turn_of_newest: bool,
    slots_len: usize,
    channels_len: usize,
}

struct Entry {
    to: Recipient,
    /// The channels for the next wake-ups.
    channels: OrdSet<Channel>,
    /// Where the previous wake-up has ended, if it has left channels out.
    last: Channel,
    is_under_way: bool,
}

struct Slot {
    lane: LaneId,
    taken_at: Instant,
}

impl LaneId {
    fn of(cause: Cause, to: &Recipient) -> Self {
        Self { cause, namespace: to.address.namespace.clone(), host: to.host.clone() }
    }
}

impl Queue {
    pub(super) fn new(slots_max: usize) -> Self {
        Self {
            slots_max,
            slots: OrdMap::new(),
            wake_up_count: 0,
            answer_time: Duration::ZERO,
            lanes: HashMap::new(),
            turns: VecDeque::new(),
            channels_len: 0,
            failing: FailingChannels::default(),
        }
    }

    /// A channel may have new messages. If it is paused, they wait for the retry of its first one.
    pub(super) fn on_announced(&mut self, to: &Recipient, channel: Channel) {
        if !self.failing.is_paused(&channel) {
            self.add(Cause::Announced, to, channel);
        }
    }

    /// Without a recipient, the channel waits for a sweep.
    pub(super) fn on_repaired(&mut self, to: Option<&Recipient>, channel: Channel) {
        self.failing.forget(&channel);
        if let Some(to) = to {
            self.add(Cause::Repaired, to, channel);
        }
    }

    /// The store overrules a pause, since an operator may have ended it on another node. `cause` applies unless the channel has failed.
    pub(super) fn on_swept(&mut self, now: Instant, cause: Cause, to: &Recipient, head: Head) {
        let channel = Channel::of(&head.key);
        match head.pause {
            Some(pause) if !pause.is_zero() => self.failing.pause(to, head.key, now + pause),
            Some(_) => {
                self.failing.on_due(now, to, head.key);
                self.add(Cause::Retry, to, channel);
            }
            None => {
                self.failing.forget(&channel);
                if !self.is_announcement_waiting(to, &channel) {
                    self.add(cause, to, channel);
                }
            }
        }
    }

    /// `answer_time` is `None` unless the receiver has answered.
    pub(super) fn on_finished(&mut self, wake_up: &WakeUp, answer_time: Option<Duration>) {
        self.free_slot(wake_up.number);
        if let Some(time) = answer_time {
            self.answer_time = (7 * self.answer_time + time) / 8;
        }

        let (id, address) = (LaneId::of(wake_up.cause, &wake_up.to), &wake_up.to.address);
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        let Some(entry) = lane.entries.get_mut(address) else { return };
        if !entry.channels.is_empty() {
            entry.is_under_way = false;
            return lane.enqueue(id, Arc::clone(address), &mut self.turns);
        }

        lane.entries.remove(address);
        if lane.entries.is_empty() {
            self.lanes.remove(&id);
        }
    }

    /// Returns the next wake-up that may begin. Call it until it returns `None`, after each change and at the deadline.
    pub(super) fn take_next(&mut self, now: Instant) -> Option<WakeUp> {
        while let Some((to, channel)) = self.failing.take_due(now) {
            self.add(Cause::Retry, &to, channel);
        }
        while let Some((&number, slot)) = self.slots.first_key_value()
            && slot.taken_at + self.slot_time() <= now
        {
            self.free_slot(number);
        }

        let free_len = self.slots_max - self.slots.len();
        if free_len == 0 {
            return None;
        }
        let may_begin = |id| self.lanes.get(id).is_some_and(|lane| lane.slots_len < free_len);
        let position = self.turns.iter().position(may_begin)?;
        let id = self.turns.remove(position)?;
        self.begin_wake_up(now, id)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let retry_at = self.failing.deadline();
        if self.turns.is_empty() {
            return retry_at;
        }

        let free_at = self.slots.values().next().map(|slot| slot.taken_at + self.slot_time());
        [retry_at, free_at].into_iter().flatten().min()
    }

    fn add(&mut self, cause: Cause, to: &Recipient, channel: Channel) {
        let id = LaneId::of(cause, to);
        let lane_len = self.lanes.get(&id).map_or(0, |lane| lane.channels_len);
        if lane_len >= CHANNELS_MAX - self.channels_len {
            return;
        }

        let lane = self.lanes.entry(id.clone()).or_default();
        let entry = lane.entries.entry(Arc::clone(&to.address)).or_insert_with(|| Entry {
            to: to.clone(),
            channels: OrdSet::new(),
            last: Channel::default(),
            is_under_way: false,
        });
        let is_new = entry.channels.is_empty() && !entry.is_under_way;
        // A singleton may have another instance by now.
        entry.to.via = to.via.clone();
        if entry.channels.insert(channel) {
            lane.channels_len += 1;
            self.channels_len += 1;
        }

        if is_new {
            lane.enqueue(id, Arc::clone(&to.address), &mut self.turns);
        }
    }

    fn is_announcement_waiting(&self, to: &Recipient, channel: &Channel) -> bool {
        let lane = self.lanes.get(&LaneId::of(Cause::Announced, to));
        let entry = lane.and_then(|lane| lane.entries.get(&to.address));
        entry.is_some_and(|entry| !entry.is_under_way && entry.channels.contains(channel))
    }

    fn begin_wake_up(&mut self, now: Instant, id: LaneId) -> Option<WakeUp> {
        let lane = self.lanes.get_mut(&id)?;
        let address =
            if lane.is_turn_of_newest { lane.waiting.pop_back() } else { lane.waiting.pop_front() };
        lane.is_turn_of_newest = !lane.is_turn_of_newest;
        if !lane.waiting.is_empty() {
            self.turns.push_back(id.clone());
        }

        let entry = lane.entries.get_mut(&address?)?;
        let channels = take_page(&mut entry.channels, &entry.last);
        if !entry.channels.is_empty() {
            entry.last = channels.last().cloned().unwrap_or_default();
        }
        entry.is_under_way = true;
        lane.channels_len -= channels.len();
        self.channels_len -= channels.len();

        self.wake_up_count += 1;
        let (number, cause) = (self.wake_up_count, id.cause);
        lane.slots_len += 1;
        self.slots.insert(number, Slot { lane: id, taken_at: now });
        Some(WakeUp { number, cause, to: entry.to.clone(), channels })
    }

    fn free_slot(&mut self, number: u64) {
        if let Some(slot) = self.slots.remove(&number)
            && let Some(lane) = self.lanes.get_mut(&slot.lane)
        {
            lane.slots_len -= 1;
        }
    }

    fn slot_time(&self) -> Duration {
        SLOT_TIME_MIN.max(SLOT_TIME_FACTOR * self.answer_time)
    }
}

impl Lane {
    /// A lane without a backlog has the next turn.
    fn enqueue(&mut self, id: LaneId, address: Arc<Address>, turns: &mut VecDeque<LaneId>) {
        if self.waiting.is_empty() {
            turns.push_front(id);
        }
        self.waiting.push_back(address);
    }
}

#[cfg(test)]
mod tests;
