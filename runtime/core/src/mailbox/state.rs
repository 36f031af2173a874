//! The data under a mailbox's lock.

use coarsetime::Instant;

use super::REMOTE_BYTES_MAX;
use super::guards::Guards;
use super::waiting_senders::{WaitFor, WaitList, Wakeups};
use crate::drain::work_tracking::{Incoming, Inlet};
use crate::lazy::{LazyBox, SmallReason, Unset};
use crate::ordered::OrdMap;

/// `Q` is a queue of one message type, or `dyn AnyQueue`.
#[repr(C)]
pub(super) struct Locked<Q: ?Sized> {
    pub(super) state: State,
    pub(super) queue: Q,
}

/// Everything but the queue. The fields that every push touches are grouped at the front. When senders on several threads
/// share the lock, the cache lines of these fields move between the threads, and each line costs as much as a push.
#[repr(C)]
pub(super) struct State {
    /// The number of messages that were ever accepted, minus those dropped again. `pushed - handled` is the mailbox's
    /// length.
    pub(super) pushed: u64,
    /// The value of `pushed` at which the next check for room is due. It is 0 while methods are full, calls wait or
    /// the mailbox is watched, so that every message is checked.
    pub(super) next_check_at: u64,
    pub(super) is_actor_waiting: bool,
    /// Whether the mailbox has stopped accepting messages. It accepts events until it is closed.
    pub(super) refuses_messages: bool,
    /// Whether the actor takes nothing more from the mailbox, so that events are dropped.
    pub(super) is_closed: bool,
    /// Whether the actor is exiting because it has handled everything that was queued.
    pub(super) is_drained: bool,
    /// Whether the actor has exited without handling a cast.
    pub(super) has_left_cast: bool,
    /// The value of `pushed` when the actor last took the queue. Later messages are still in the queue.
    pub(super) taken: u64,
    /// When the first message of the queue arrived, and when that of the actor's current batch did. These use the
    /// system's coarse clock, because reading the exact one takes three times as long while others wait for the lock.
    /// Neither has a meaning while there is no such message.
    pub(super) queued_at: Instant,
    pub(super) batch_queued_at: Instant,
    pub(super) pressure: LazyBox<Pressure>,
    pub(super) stop_request: StopRequest,
}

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
    };
}

/// Whether, and when, the actor has been asked to stop.
pub(super) enum StopRequest {
    No,
    /// After the queued messages. No more are accepted.
    WhenDone(SmallReason),
    /// After the current batch, regardless of any events that have arrived since.
    AfterBatch(SmallReason),
    /// After the current message.
    Now(SmallReason),
}

impl State {
    /// The state of a mailbox that holds `capacity` messages.
    #[inline]
    pub(super) fn new(capacity: u64) -> Self {
        Self {
            pushed: 0,
            next_check_at: capacity,
            is_actor_waiting: false,
            refuses_messages: false,
            is_closed: false,
            is_drained: false,
            has_left_cast: false,
            taken: 0,
            queued_at: Instant::from_ticks(0),
            batch_queued_at: Instant::from_ticks(0),
            pressure: LazyBox::default(),
            stop_request: StopRequest::No,
        }
    }

    /// Called when the actor asks for its next batch, which is the whole queue. Returns the exit reason if the actor
    /// must exit now.
    #[cold]
    pub(super) fn take_exit_reason(&mut self, has_queued: bool) -> Option<SmallReason> {
        match std::mem::replace(&mut self.stop_request, StopRequest::No) {
            StopRequest::No => None,
            StopRequest::WhenDone(reason) if has_queued => {
                self.stop_request = StopRequest::AfterBatch(reason);
                None
            }
            StopRequest::WhenDone(reason) | StopRequest::AfterBatch(reason) => {
                self.is_drained = true;
                Some(reason)
            }
            StopRequest::Now(reason) => Some(reason),
        }
    }

    /// Whether a sender must check for room, instead of relying on the result of the last check.
    #[inline]
    pub(super) fn is_room_check_due(&self) -> bool {
        self.pushed >= self.next_check_at
    }

    /// Whether `pressure`, which records both, is allocated. It stays allocated after the mailbox has emptied.
    #[inline]
    pub(super) fn may_have_waiters_or_remote_bytes(&self) -> bool {
        self.pressure.is_set()
    }

    /// Records that `count` messages are added to the queue. `count` must be at least 1.
    #[inline]
    pub(super) fn note_pushed(&mut self, count: usize) {
        if self.queued() == 0 {
            self.queued_at = Instant::now_without_cache_update();
        }
        self.pushed += count as u64;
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

    /// Returns the number of messages in the queue, not counting events.
    #[inline]
    pub(super) fn queued(&self) -> u64 {
        self.pushed - self.taken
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
        let Pressure { waiting, guards, .. } = self.pressure.if_set()?;
        let mut wakeups = waiting.take_all();
        if let Some(guards) = guards {
            wakeups.append(guards.waiting.take_all());
        }
        Some(wakeups)
    }

    /// Returns the count of handled messages at which the actor must start checking for a stop request and for waiting
    /// senders.
    pub(super) fn attention_at(&self, capacity: u64) -> u64 {
        if matches!(self.stop_request, StopRequest::Now(_)) || self.pressure.waiting.has_senders() {
            0
        } else if self.pressure.waiting.is_empty() {
            u64::MAX
        } else {
            self.pushed.saturating_sub(capacity / 2)
        }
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
        if self.pressure.is_set() {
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
