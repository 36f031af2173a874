//! Messages from other nodes. A full mailbox still takes them, and tells the sending node to pause. See
//! `remote::pause`.

use std::sync::Arc;

use super::state::{State, wake};
use super::waiting::{Line, Waiting};
use super::{Item, Mailbox};
use crate::actor::Method;
use crate::remote::pause::ReceiverKey;
use crate::remote::peer::Peer;

/// What a mailbox takes from one session after it has told that session to pause. Bytes, of encoded messages
/// and of their slots in the queue, which messages without arguments need too. Far less can be in transit:
/// the buffers of lanes and sockets, and one message of the largest size.
pub(crate) const AFTER_PAUSE_BYTES_MAX: usize = 256 << 20;

/// Messages from one session to one receiver. `bytes` is their encoded size, with what a call needs for its
/// answer.
#[derive(Debug)]
pub(crate) struct Arrival<'a> {
    pub(crate) peer: &'a Arc<Peer>,
    pub(crate) key: ReceiverKey,
    pub(crate) bytes: usize,
    /// The methods of the receiver.
    pub(crate) methods: fn() -> &'static [Method],
}

impl Arrival<'_> {
    /// The key for which the sender has to pause: the receiver, or its full method.
    fn key_of(&self, cause: Cause) -> ReceiverKey {
        let Cause::Method(method) = cause else { return self.key };
        (self.methods)().get(method).map_or(self.key, |method| self.key.of_method(method.key))
    }
}

/// What to do about the sending node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Nothing.
    Go,
    /// Tell it to pause what it sends to this receiver.
    Pause(ReceiverKey),
    /// End its session: it has sent too much since it was told to pause.
    Flooding,
}

/// What was full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The mailbox, at this count of handled messages.
    Mailbox(u64),
    Method(usize),
}

/// A session that was told to pause.
#[derive(Debug)]
pub(super) struct Paused {
    peer: Arc<Peer>,
    session: u64,
    key: ReceiverKey,
    pub(super) cause: Cause,
    /// What the session has sent since.
    bytes: usize,
}

impl Paused {
    fn is(&self, peer: &Arc<Peer>, key: ReceiverKey) -> bool {
        self.key == key && Arc::ptr_eq(&self.peer, peer)
    }

    /// Whether the actor has handled as many messages since the pause as the mailbox holds.
    pub(super) fn has_waited(&self, handled: u64, capacity: u64) -> bool {
        matches!(self.cause, Cause::Mailbox(since) if handled >= since.saturating_add(capacity))
    }

    /// Tells the session to resume. Must not be called under the mailbox's lock.
    pub(super) fn resume<M>(self, mailbox: &Mailbox<M>) {
        mailbox.tell_pause(&self.peer, self.key, false);
    }
}

impl<M> Mailbox<M> {
    /// Appends messages from another node, whether or not there is room. Gives them back if the mailbox takes
    /// no more messages.
    pub(crate) fn push_arrived<I: ExactSizeIterator<Item = Item<M>>>(
        &self,
        messages: I,
        arrival: &Arrival<'_>,
    ) -> Result<Verdict, I> {
        let mut state = self.state.lock();
        if state.is_shut {
            return Err(messages);
        }
        let bytes = arrival.bytes as u64;
        let has_room = state.has_bytes(bytes, self.handled()) && self.has_room(&mut state);
        let taken = arrival.bytes + messages.len() * size_of::<Item<M>>();
        state.note_pushed(messages.len());
        state.queue_bytes += bytes;
        let mut full = self.append_all(&mut state, messages);
        let mut verdict = Verdict::Go;
        if !has_room {
            let cause = Cause::Mailbox(self.handled());
            verdict = state.waiting.note_full(arrival, cause, taken);
            self.call(&state);
        }
        // Only one full method is reported at a time. Another one is when more messages for it come.
        while verdict == Verdict::Go
            && let Some(method) = full.pop()
        {
            let cause = Cause::Method(method);
            verdict = state.line(Line::Method).note_full(arrival, cause, taken);
        }
        wake(state);
        Ok(verdict)
    }

    /// Appends messages. Gives those of their methods that are full, the first one last.
    fn append_all(
        &self,
        state: &mut State<M>,
        messages: impl Iterator<Item = Item<M>>,
    ) -> Vec<usize> {
        let mut met = Vec::new();
        let State { queue, guards, .. } = state;
        match guards.as_ref().map(|guards| &guards.full).filter(|full| !full.is_empty()) {
            None => queue.extend(messages),
            Some(full) => queue.extend(messages.inspect(|item| {
                let method = item.message().and_then(self.guarded);
                note_met(&mut met, method.filter(|method| full.contains(method)));
            })),
        }
        met
    }

    /// Tells a peer to pause or to resume, after that was noted here. Must not be called under the mailbox's
    /// lock.
    ///
    /// The actor makes room and session readers fill it, on different threads. So a resume may be sent after
    /// the pause that follows it, and the other way round. Each thread therefore checks after sending whether
    /// the noted state is still the one that it sent, and sends again if not. The last message then agrees
    /// with the noted state: if the state had changed after the last check, the thread that changed it would
    /// send later still.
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
        let state = self.state.lock();
        let guards = state.guards.as_ref().map(|guards| &guards.waiting);
        let mut paused =
            std::iter::once(&state.waiting).chain(guards).flat_map(|line| &line.paused);
        paused.any(|paused| paused.is(peer, key))
    }
}

fn note_met(met: &mut Vec<usize>, method: Option<usize>) {
    if let Some(method) = method
        && let Err(at) = met.binary_search_by(|other| method.cmp(other))
    {
        met.insert(at, method);
    }
}

impl Waiting {
    /// Notes that there was no room for messages that take `taken` bytes.
    fn note_full(&mut self, arrival: &Arrival<'_>, cause: Cause, taken: usize) -> Verdict {
        let (session, key) = (arrival.peer.session_number(), arrival.key_of(cause));
        let sender = self.paused.iter_mut().find(|paused| paused.is(arrival.peer, key));
        match sender {
            Some(paused) if paused.session == session => {
                paused.bytes = paused.bytes.saturating_add(taken);
                if paused.bytes > AFTER_PAUSE_BYTES_MAX { Verdict::Flooding } else { Verdict::Go }
            }
            Some(earlier) => {
                (earlier.session, earlier.bytes) = (session, 0);
                Verdict::Pause(key)
            }
            None => {
                let peer = Arc::clone(arrival.peer);
                self.paused.push(Paused { peer, session, key, cause, bytes: 0 });
                Verdict::Pause(key)
            }
        }
    }
}
