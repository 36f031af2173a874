//! Backpressure for messages from other nodes. A full mailbox still accepts them, and tells the sending node to pause. See
//! `remote::backpressure`. A single method can be full too, if its guard has postponed too many messages.

use std::sync::Arc;

use super::AnyMailbox;
use super::typed::State;
use super::waiting_senders::{WaitFor, WaitList};
use crate::drain::work_tracking::Incoming;
use crate::message::erased::ActorType;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::delivery::EncodedMessage;
use crate::remote::peer::Peer;

/// How many bytes a mailbox accepts from one session after it has told that session to pause. This counts the encoded
/// messages and their queue slots, which even messages without arguments need. A peer that obeys the pause stays far
/// below this limit, because only buffered data and one message of the largest size can still be in transit.
pub(crate) const AFTER_PAUSE_BYTES_MAX: usize = 256 << 20;

/// Describes messages from one session to one receiver. `bytes` is their encoded size, plus the memory that a call
/// needs for its answer.
pub(crate) struct Arrival<'a> {
    pub(crate) peer: &'a Arc<Peer>,
    pub(crate) key: ReceiverKey,
    pub(crate) bytes: usize,
    pub(crate) casts: &'a [EncodedMessage<'a>],
    pub(crate) is_call: bool,
    pub(crate) actor: &'static ActorType,
}

impl Arrival<'_> {
    /// Returns the key that the sender has to pause: that of the whole receiver, or that of its full method.
    fn key_of(&self, cause: Cause) -> ReceiverKey {
        let Cause::Method(method) = cause else { return self.key };

        // The sender knows the method by another key if it sends by name.
        for cast in self.casts {
            if let Some(found) = self.actor.resolve(*cast)
                && found.methods_before + found.resolved.index == method
            {
                return self.key.of_method(cast.key);
            }
        }
        self.key
    }
}

/// What to do about the sending node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Nothing changes: the sender continues, or stays paused.
    Go,
    /// Tell it to pause sending to this receiver.
    Pause(ReceiverKey),
    /// Close its session, because it has sent too much since it was told to pause.
    Flooding,
}

/// Why a session was paused: the mailbox was full, or one method was.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Mailbox,
    Method(usize),
}

/// A session that was told to pause.
#[derive(Debug)]
pub(super) struct Paused {
    peer: Arc<Peer>,
    session: u64,
    key: ReceiverKey,
    pub(super) cause: Cause,
    /// The bytes that the session has sent since the pause.
    bytes: usize,
    /// The session's position among all who wait.
    pub(super) number: u64,
    /// How many of the session's messages were accepted without room.
    pub(super) excess: u64,
    /// How many slots the session has been given since the pause.
    pub(super) slots: u64,
}

impl Paused {
    fn is(&self, peer: &Arc<Peer>, key: ReceiverKey) -> bool {
        self.key == key && Arc::ptr_eq(&self.peer, peer)
    }

    /// Tells the session to resume. Must not be called under the mailbox's lock.
    pub(super) fn resume(self, mailbox: &AnyMailbox) {
        mailbox.tell_pause(&self.peer, self.key, false);
    }
}

impl AnyMailbox {
    /// Accounts for `count` messages that have been appended. `full` has the full methods among theirs.
    pub(super) fn note_arrived(
        &self,
        state: &mut State,
        count: usize,
        mut full: Vec<usize>,
        arrival: &Arrival<'_>,
    ) -> Verdict {
        let bytes = arrival.bytes as u64;
        let has_room = state.has_room_for_bytes(bytes, self.handled()) && self.has_room(state);
        let taken = arrival.bytes + count * usize::from(self.slot_bytes);

        state.note_pushed(count);
        state.tell_watches(Incoming::Remote);
        state.pressure.queue_bytes += bytes;
        if !arrival.is_call && !arrival.actor.is_built_in {
            let last = state.pushed;
            state.pressure.remote_casts.note(arrival.peer, count as u64, last, self.handled());
        }

        let mut verdict = Verdict::Go;
        if !has_room {
            let waiting = &mut state.pressure.waiting;
            if waiting.paused.is_empty() {
                waiting.shared_until = self.handled();
            }
            verdict = waiting.note_full(arrival, Cause::Mailbox, count as u64, taken);
            self.update_attention(state);
        }

        // Only one full method is reported at a time. The others are reported when more messages arrive for them.
        while verdict == Verdict::Go
            && let Some(method) = full.pop()
        {
            let cause = Cause::Method(method);
            verdict = state.wait_list(WaitFor::Method).note_full(arrival, cause, 0, taken);
        }
        verdict
    }

    /// Tells a peer to pause or resume, after the mailbox has recorded that state. Must not be called under the
    /// mailbox's lock.
    ///
    /// The actor makes room and session readers fill it, on different threads, so a pause and a resume may be sent in
    /// the wrong order. After sending, each thread therefore checks whether the recorded state is still the one that it
    /// sent, and sends again if not. Any thread that changes the state afterwards sends its own update, so the peer
    /// ends up with the current state.
    pub(crate) fn tell_pause(&self, peer: &Arc<Peer>, key: ReceiverKey, mut pauses: bool) {
        loop {
            peer.tell_pause(key, pauses);
            if self.is_paused(peer, key) == pauses {
                return;
            }
            pauses = !pauses;
        }
    }

    fn is_paused(&self, peer: &Arc<Peer>, key: ReceiverKey) -> bool {
        let state = &self.locked.lock().state;
        if state.pressure.waiting.has_paused(peer, key) {
            return true;
        }
        state.pressure.guards.as_ref().is_some_and(|guards| guards.waiting.has_paused(peer, key))
    }
}

impl WaitList {
    fn has_paused(&self, peer: &Arc<Peer>, key: ReceiverKey) -> bool {
        self.paused.iter().any(|paused| paused.is(peer, key))
    }

    /// Records that there was no room for `excess` messages that take `taken` bytes, and decides what to do about their session.
    fn note_full(
        &mut self,
        arrival: &Arrival<'_>,
        cause: Cause,
        excess: u64,
        taken: usize,
    ) -> Verdict {
        let session = arrival.peer.session_number();
        let key = arrival.key_of(cause);
        let sender = self.paused.iter_mut().find(|paused| paused.is(arrival.peer, key));
        match sender {
            Some(paused) if paused.session == session => {
                paused.excess += excess;
                paused.bytes = paused.bytes.saturating_add(taken);
                if paused.bytes > AFTER_PAUSE_BYTES_MAX { Verdict::Flooding } else { Verdict::Go }
            }
            // The peer has a new session, which has not been told to pause.
            Some(earlier) => {
                earlier.session = session;
                earlier.bytes = 0;
                earlier.excess += excess;
                Verdict::Pause(key)
            }
            None => {
                let peer = Arc::clone(arrival.peer);
                let number = self.next_number();
                self.paused.push_back(Paused {
                    peer,
                    session,
                    key,
                    cause,
                    bytes: 0,
                    number,
                    excess,
                    slots: 0,
                });
                Verdict::Pause(key)
            }
        }
    }
}
