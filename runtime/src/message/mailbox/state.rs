//! The data under a mailbox's lock.

use std::task::Waker;

use coarsetime::Instant;

use super::guards::Guards;
use super::sync::MutexGuard;
use super::waiting::{Line, Told, Waiting};
use super::{Item, REMOTE_BYTES_MAX};
use crate::message::queue::Queue;
use crate::reason::ExitReason;

/// The fields that every push touches stand together at the front. When senders on several threads take turns
/// with the lock, the cache lines of these fields move from thread to thread, and each line costs as much as
/// a push.
#[repr(C)]
pub(super) struct State<M> {
    /// Messages ever accepted and not dropped again. `pushed - handled` is the length.
    pub(super) pushed: u64,
    /// The count of `pushed` at which the next check for room is due; 0 while each message has to be checked,
    /// since some methods are full.
    pub(super) look_at: u64,
    /// The waker of the actor, while it waits.
    pub(super) idle: Option<Waker>,
    /// No more messages are let in. Infos still are, until the mailbox is closed.
    pub(super) is_shut: bool,
    pub(super) closed: bool,
    pub(super) queue: Queue<Item<M>>,
    /// `pushed` when the actor last took the queue. Later messages are in the queue.
    pub(super) taken: u64,
    /// `pushed` when a sender last found the lock held.
    pub(super) contended_at: u64,
    /// Messages dropped because the mailbox was full.
    pub(super) dropped: u64,
    /// Encoded bytes from other nodes: those of the queue, and the average per message of the actor's current
    /// batch.
    pub(super) queue_bytes: u64,
    pub(super) in_hand_bytes_each: u64,
    /// When the first message of the queue came, and that of the actor's current batch. By the system's
    /// coarse clock: reading the exact one takes three times as long, while others wait for the lock.
    pub(super) queued_at: Option<Instant>,
    pub(super) in_hand_at: Option<Instant>,
    /// Senders that wait for room.
    pub(super) waiting: Waiting,
    /// `None` for nearly all actors.
    pub(super) guards: Option<Box<Guards>>,
    pub(super) leave: Leave,
    /// Whether the actor ends because it has handled all that was queued.
    pub(super) is_drained: bool,
}

/// Whether the actor was asked to end.
pub(super) enum Leave {
    No,
    /// After the queued messages; no more are let in.
    WhenDone(ExitReason),
    /// After the current batch, whatever events have come since.
    AfterBatch(ExitReason),
    /// After the current message.
    Now(ExitReason),
}

impl<M> State<M> {
    /// The state of a mailbox that holds `capacity` messages.
    pub(super) fn new(capacity: u64) -> Self {
        Self {
            pushed: 0,
            look_at: capacity,
            idle: None,
            is_shut: false,
            closed: false,
            queue: Queue::default(),
            taken: 0,
            contended_at: 0,
            dropped: 0,
            queue_bytes: 0,
            in_hand_bytes_each: 0,
            queued_at: None,
            in_hand_at: None,
            waiting: Waiting::default(),
            guards: None,
            leave: Leave::No,
            is_drained: false,
        }
    }

    /// Called when the actor comes for the next batch, which is the whole queue. Gives the reason if the
    /// actor ends now.
    pub(super) fn take_leave(&mut self) -> Option<ExitReason> {
        // Checked with each batch, so that the usual case moves nothing.
        if matches!(self.leave, Leave::No) {
            return None;
        }
        match std::mem::replace(&mut self.leave, Leave::No) {
            Leave::No => None,
            Leave::WhenDone(reason) if !self.queue.is_empty() => {
                self.leave = Leave::AfterBatch(reason);
                None
            }
            Leave::WhenDone(reason) | Leave::AfterBatch(reason) => {
                self.is_drained = true;
                Some(reason)
            }
            Leave::Now(reason) => Some(reason),
        }
    }

    /// Notes that `count` messages go into the queue, at least one.
    pub(super) fn note_pushed(&mut self, count: usize) {
        self.pushed += count as u64;
        self.queued_at.get_or_insert_with(Instant::now_without_cache_update);
    }

    /// Messages in the queue. The other entries of the queue are infos.
    pub(super) fn queued(&self) -> u64 {
        self.pushed - self.taken
    }

    pub(super) fn line(&mut self, line: Line) -> &mut Waiting {
        match line {
            Line::Room => &mut self.waiting,
            Line::Method => &mut self.guards.get_or_insert_default().waiting,
        }
    }

    /// Takes out all waiting senders, since no more messages are let in.
    pub(super) fn take_waiting(&mut self) -> Told {
        let guards = self.guards.as_mut().map(|guards| guards.waiting.take_all());
        self.waiting.take_all().and(guards)
    }

    /// The count of handled messages from which on the actor has to check for a stop and for waiting senders.
    pub(super) fn attention_at(&self, capacity: u64) -> u64 {
        if matches!(self.leave, Leave::Now(_)) || self.waiting.has_senders() {
            0
        } else if self.waiting.is_empty() {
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
    pub(super) fn has_bytes(&self, bytes: u64, handled: u64) -> bool {
        let held = self.held_bytes(handled);
        bytes == 0 || held == 0 || held + bytes <= REMOTE_BYTES_MAX as u64
    }

    pub(super) fn held_bytes(&self, handled: u64) -> u64 {
        self.queue_bytes + self.in_hand_bytes_each * self.taken.saturating_sub(handled)
    }

    /// Average bytes per message of the queue. The size of each message is not kept.
    pub(super) fn queue_bytes_each(&self) -> u64 {
        match self.queue_bytes {
            0 => 0,
            bytes => bytes.div_ceil(self.queued()),
        }
    }

    /// Drops the oldest message of the queue, with its average share of the bytes. Infos keep their place.
    pub(super) fn take_oldest(&mut self) -> Option<M> {
        let message = self.queue.remove_first(Item::is_message)?.into_message()?;
        self.queue_bytes -= self.queue_bytes_each();
        self.pushed -= 1;
        self.dropped += 1;
        Some(message)
    }
}

pub(super) fn append<M>(mut state: MutexGuard<'_, State<M>>, message: Item<M>) {
    state.note_pushed(1);
    state.queue.push_back(message);
    wake(state);
}

pub(super) fn wake<M>(mut state: MutexGuard<'_, State<M>>) {
    let idle = state.idle.take();
    drop(state);
    if let Some(waker) = idle {
        waker.wake();
    }
}
