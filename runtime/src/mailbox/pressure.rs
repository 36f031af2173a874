//! The state that most mailboxes never need: waiting senders, the size of messages from other nodes, and watches.

use super::guards::Guards;
use super::remote_casts::RemoteCasts;
use super::waiting_senders::{WaitFor, WaitList, Wakeups};
use super::{REMOTE_BYTES_MAX, State};
use crate::drain::work_tracking::{Incoming, Inlet};
use crate::lazy::Unset;
use crate::ordered::OrdMap;

/// What a mailbox needs only once it has been full or contended, or has received a message from another node.
#[derive(Debug, Default)]
pub(super) struct Pressure {
    /// Senders that wait for room.
    pub(super) waiting: WaitList,
    /// The calls that wait, by their numbers in `waiting`, each with its method if that has a guard.
    pub(super) calls: OrdMap<u64, Option<usize>>,
    /// `None` for nearly all actors.
    pub(super) guards: Option<Box<Guards>>,
    /// The value of `pushed` when a sender last found the lock held.
    pub(super) contended_at: u64,
    /// Messages dropped because the mailbox was full.
    pub(super) dropped: u64,
    /// Encoded bytes from other nodes: the total in the queue, and the average per message in the actor's current
    /// batch.
    pub(super) queue_bytes: u64,
    pub(super) batch_bytes_each: u64,
    /// The watches that are told of each message and event.
    pub(super) watches: Vec<Inlet>,
    pub(super) remote_casts: RemoteCasts,
}

impl Unset for Pressure {
    const UNSET: &'static Self = &Self {
        waiting: WaitList::EMPTY,
        calls: OrdMap::new(),
        guards: None,
        contended_at: 0,
        dropped: 0,
        queue_bytes: 0,
        batch_bytes_each: 0,
        watches: Vec::new(),
        remote_casts: RemoteCasts::EMPTY,
    };
}

impl State {
    /// If this is `false`, no sender waits for room, and there are no bytes from other nodes to account for.
    #[inline]
    pub(super) fn may_have_backpressure(&self) -> bool {
        self.pressure.is_allocated()
    }

    #[inline]
    pub(super) fn is_watched(&self) -> bool {
        self.pressure.watches.iter().any(Inlet::is_open)
    }

    /// Tells the watchers of this mailbox of a message. Every slow path of a sender calls this.
    #[inline]
    pub(super) fn tell_watches(&self, incoming: Incoming<'_>) {
        for inlet in &self.pressure.watches {
            inlet.report(incoming);
        }
    }

    pub(super) fn wait_list(&mut self, wait_for: WaitFor) -> &mut WaitList {
        match wait_for {
            WaitFor::Room => &mut self.pressure.waiting,
            WaitFor::Method => &mut self.pressure.guards.get_or_insert_default().waiting,
        }
    }

    /// Takes all waiting senders, so that they can learn that no more messages are accepted.
    #[inline]
    pub(super) fn take_waiting(&mut self) -> Option<Wakeups> {
        let Pressure { waiting, guards, .. } = self.pressure.if_allocated()?;
        let mut wakeups = waiting.take_all();
        if let Some(guards) = guards {
            wakeups.append(guards.waiting.take_all());
        }
        Some(wakeups)
    }

    /// Whether senders on other nodes may resume, at this count of handled messages.
    pub(super) fn is_half_empty(&self, handled: u64, capacity: u64) -> bool {
        let is_full = self.held_bytes(handled) > REMOTE_BYTES_MAX as u64 / 2;
        self.pushed.saturating_sub(handled) <= capacity / 2 && !is_full
    }

    /// Whether there is room for `bytes` more, at this count of handled messages.
    pub(super) fn has_room_for_bytes(&self, bytes: u64, handled: u64) -> bool {
        let held = self.held_bytes(handled);
        bytes == 0 || held == 0 || held + bytes <= REMOTE_BYTES_MAX as u64
    }

    pub(super) fn add_queue_bytes(&mut self, bytes: u64) {
        // A write allocates `pressure`, which a local message does not need.
        if bytes > 0 {
            self.pressure.queue_bytes += bytes;
        }
    }

    /// Spreads the queue's bytes evenly over the new batch, so that each handled message frees its share. Call this before
    /// `taken` is updated.
    #[inline]
    pub(super) fn move_queue_bytes_to_batch(&mut self) {
        // Without `pressure` there are no bytes, and a write would allocate it.
        if self.pressure.is_allocated() {
            self.pressure.batch_bytes_each = self.queue_bytes_each();
            self.pressure.queue_bytes = 0;
        }
    }

    /// The encoded size of the unhandled messages from other nodes, in the queue and in the actor's batch.
    pub(super) fn held_bytes(&self, handled: u64) -> u64 {
        self.pressure.queue_bytes
            + self.pressure.batch_bytes_each * self.taken.saturating_sub(handled)
    }

    /// Returns the average size of a queued message. The sizes of individual messages are not stored.
    pub(super) fn queue_bytes_each(&self) -> u64 {
        match self.pressure.queue_bytes {
            0 => 0,
            bytes => bytes.div_ceil(self.queued()),
        }
    }

    /// Records that the oldest queued message was dropped, and subtracts the average size from the queue's bytes.
    pub(super) fn note_evicted(&mut self) {
        self.pressure.queue_bytes -= self.queue_bytes_each();
        self.pushed -= 1;
        self.pressure.dropped += 1;
    }
}
