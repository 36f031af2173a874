//! Streams between two nodes. The reader pulls, so nothing is sent that it has no room for.
//!
//! ```text
//!   reader's node                 actor's node
//!   Call                    ───▶  the handler begins
//!                           ◀───  Reply: the number of the call, which identifies the stream
//!   Pull                    ───▶  waits until there is an item, or the stream has ended
//!                           ◀───  Reply: all buffered items, and the end if it follows them
//!   Cancel                  ───▶  the reader has dropped the stream
//! ```
//!
//! The reader sends the next `Pull` when it takes a batch. A stream lasts only as long as its session.
//!
//! Pulls bound each stream but not their sum, so a batch waits for a busy connection as a request does.
//!
//! A batch is the number of its items, an option of the stream's end, and then the items, each encoded like a reply. The
//! end is a `Result` of unit and `StreamError`, which is 0 `Failed`: string, or 1 `Call`: `CallError`.
//!
//! At most one Pull is open for a stream, and it has no deadline, so items stay in order. A Pull for an unknown stream is
//! answered with `NoConnection`, so only a batch can say that a stream is complete.
//!
//! `Pull` needs no capability flag, because it goes only to a node that has opened a stream.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{End, SendItemError};
use crate::call::reply::{RemoteCall, Reply};
use crate::codec;
use crate::codec::WireError;
use crate::codec::envelope::Envelope;
use crate::error::{CallError, CastError};
use crate::locator::Retry;
use crate::ordered::OrdMap;
use crate::remote::answer::AnswerCell;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding;
use crate::remote::peer::Peer;
use crate::remote::pending_requests::{ReplySlot, SlotGuard};
use crate::remote::send_options::Class;
use crate::remote::wire::{CallRef, Header};

/// A batch is full at this many items or bytes. One batch is sent for each round trip.
const BATCH_LEN_MAX: usize = 1024;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// Decodes one item from the start of the bytes, and advances past it.
pub(super) type TakeItem<T> = fn(&mut &[u8]) -> Result<T, WireError>;

/// The open streams from this node to one peer.
#[derive(Default)]
pub(crate) struct Sources(Mutex<OrdMap<CallRef, Arc<Source>>>);

/// The actor's end of a stream.
pub(super) struct Source {
    pub(super) peer: Arc<Peer>,
    id: CallRef,
    buffer: Mutex<Buffer>,
    /// Notified when the buffer is emptied or closed.
    changed: Notify,
}

#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    len: usize,
    end: Option<End>,
    /// The pull that waits for the next batch.
    pull: Option<CallRef>,
    is_closed: bool,
    /// Makes the actor wait for this stream in a drain, until the end has been sent or the reader has left.
    _owed: Option<Reply<()>>,
}

impl Buffer {
    /// Returns `None` while the buffer is full.
    fn room(&self) -> Option<Result<(), SendItemError>> {
        if self.is_closed || self.end.is_some() {
            return Some(Err(SendItemError::Closed));
        }
        (self.len < BATCH_LEN_MAX && self.bytes.len() < BATCH_BYTES_MAX).then_some(Ok(()))
    }
}

impl Source {
    pub(super) fn open(call: &RemoteCall, owed: Reply<()>) -> (Arc<Self>, Export) {
        let (peer, id) = (Arc::clone(call.peer()), call.number());
        let buffer = Mutex::new(Buffer { _owed: Some(owed), ..Buffer::default() });
        let source = Arc::new(Self { peer, id, buffer, changed: Notify::new() });
        let peer = &source.peer;
        peer.reply_streams.0.lock().insert(id, Arc::clone(&source));
        // Checked after the insertion, so that the loss of the session is noticed here or by `close_all`.
        if call.is_cancelled() || peer.session().is_none() {
            peer.reply_streams.close(id);
        }
        (Arc::clone(&source), Export { source, is_sent: false.into() })
    }

    pub(super) async fn wait_for_room(&self) -> Result<(), SendItemError> {
        tokio::task::coop::consume_budget().await;
        self.until(Buffer::room).await
    }

    pub(super) fn check_room(&self) -> Result<(), SendItemError> {
        self.buffer.lock().room().unwrap_or(Err(SendItemError::Full))
    }

    pub(super) async fn closed(&self) {
        self.until(|buffer| buffer.is_closed.then_some(())).await;
    }

    async fn until<T>(&self, look: impl Fn(&Buffer) -> Option<T>) -> T {
        loop {
            let changed = pin!(self.changed.notified());
            if let Some(found) = look(&self.buffer.lock()) {
                return found;
            }
            changed.await;
        }
    }

    pub(super) fn push(&self, item: &Envelope) {
        let mut buffer = self.buffer.lock();
        item.copy_to(&mut buffer.bytes);
        buffer.len += 1;
        self.answer_pull(buffer);
    }

    pub(super) fn end(&self, end: End) {
        let mut buffer = self.buffer.lock();
        buffer.end = Some(end);
        self.answer_pull(buffer);
    }

    /// Sends the buffer, if a pull is waiting and there is something to send.
    fn answer_pull(&self, mut buffer: MutexGuard<'_, Buffer>) {
        let has_news = buffer.len > 0 || buffer.end.is_some();
        let Some(call) = buffer.pull.take_if(|_| has_news) else { return };
        let (len, end) = (std::mem::take(&mut buffer.len), buffer.end.clone());
        let batch = Outgoing { call, len, end, bytes: std::mem::take(&mut buffer.bytes).into() };
        drop(buffer);
        self.changed.notify_waiters();
        let (peer, id) = (&self.peer, self.id);
        if !batch.try_send(peer, id)
            && let Some(node) = peer.owner()
        {
            let peer = Arc::clone(peer);
            node.run(async move {
                let mut retry = Retry::default();
                while !batch.try_send(&peer, id) {
                    retry.wait(std::future::pending()).await;
                }
            });
        }
    }

    fn close(&self) {
        let closed = Buffer { is_closed: true, ..Buffer::default() };
        let before = std::mem::replace(&mut *self.buffer.lock(), closed);
        drop(before);
        self.changed.notify_waiters();
    }
}

/// The answer to a pull.
struct Outgoing {
    call: CallRef,
    len: usize,
    end: Option<End>,
    bytes: Bytes,
}

impl Outgoing {
    /// Returns `false` if the queue to the peer is full, which takes hundreds of streams.
    fn try_send(&self, peer: &Arc<Peer>, stream: CallRef) -> bool {
        let (lane, call) = (LaneKey::of_stream(stream), self.call);
        let is_last = self.end.is_some();
        let class = Class::Batch { stream, is_last };
        let sent = peer.answer_as(class, lane, &Header::Reply { call }, &mut |out| {
            codec::append(&(self.len, &self.end), out.end())?;
            out.append_shared(&self.bytes);
            Ok(())
        });

        let has_ended = match sent {
            Err(CastError::Overloaded) => return false,
            Err(_) => true,
            // The route closes a stream whose last batch it has queued.
            Ok(accepted) => is_last && !accepted.is_queued,
        };
        if has_ended {
            peer.reply_streams.close(stream);
        }
        if let Some(why) = sent.err().and_then(CastError::unsendable) {
            let error = CallError::BadMessage(format!("cannot send an item: {why}"));
            let _ = peer.answer(lane, &Header::ReplyError { call, error }, &mut |_| Ok(()));
        }
        true
    }
}

impl Sources {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(crate) fn close(&self, stream: CallRef) {
        let source = self.0.lock().remove(&stream);
        if let Some(source) = source {
            source.close();
        }
    }

    pub(crate) fn close_all(&self) {
        let sources = std::mem::take(&mut *self.0.lock());
        sources.into_values().for_each(|source| source.close());
    }
}

impl Peer {
    /// Handles [`Header::Pull`]. `lost` returns the error for a stream of an earlier session.
    pub(crate) fn on_pull(
        self: &Arc<Self>,
        stream: CallRef,
        call: CallRef,
        lost: impl FnOnce() -> CallError,
    ) {
        let source = self.reply_streams.0.lock().get(&stream).cloned();
        if let Some(source) = source {
            let mut buffer = source.buffer.lock();
            buffer.pull = Some(call);
            return source.answer_pull(buffer);
        }
        let header = Header::ReplyError { call, error: lost() };
        let _ = self.answer(LaneKey::of_sender(), &header, &mut |_| Ok(()));
    }
}

/// The reply that opens a stream. If it is dropped without being sent, the stream has no reader.
pub(super) struct Export {
    source: Arc<Source>,
    is_sent: AtomicBool,
}

impl Export {
    pub(super) fn encode(&self, out: &mut Envelope) -> Result<(), WireError> {
        self.is_sent.store(true, Ordering::Relaxed);
        codec::append(&self.source.id, out.end())
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        if !*self.is_sent.get_mut() {
            self.source.peer.reply_streams.close(self.source.id);
        }
    }
}

/// The reader's end of a stream.
pub(super) struct Puller<T> {
    peer: Arc<Peer>,
    stream: CallRef,
    take_item: TakeItem<T>,
    pull: Option<(Arc<AnswerCell<Batch<T>>>, SlotGuard)>,
    has_ended: bool,
}

pub(super) struct Batch<T> {
    pub(super) items: VecDeque<T>,
    pub(super) end: Option<End>,
}

impl<T: Send + 'static> Puller<T> {
    pub(super) fn decode(bytes: &[u8], take_item: TakeItem<T>) -> Result<Self, WireError> {
        let peer = decoding::decoding_peer().ok_or(WireError::DeserializeBadEncoding)?;
        Ok(Self { peer, stream: codec::decode(bytes)?, take_item, pull: None, has_ended: false })
    }

    pub(super) fn poll(&mut self, task: &mut Context<'_>) -> Poll<Batch<T>> {
        let batch = ready!(self.pull().poll(task));
        self.pull = None;
        // A failure to decode ends the stream only on this side.
        self.has_ended = batch.end == Some(Ok(()));
        if batch.end.is_none() {
            self.pull();
        }
        Poll::Ready(batch)
    }

    /// Returns the answer to the pull in progress, and sends a pull if there is none.
    fn pull(&mut self) -> &AnswerCell<Batch<T>> {
        let Self { peer, stream, take_item, pull, .. } = self;
        let send = || {
            let answer = Arc::new(AnswerCell::new());
            let call = peer.owner().map_or(*stream, |node| node.next_call());
            let slot = PullSlot { answer: Arc::clone(&answer), take_item: *take_item };
            peer.wait_for(call, Box::new(slot));
            let header = Header::Pull { stream: *stream, call };
            if peer.answer(LaneKey::of_sender(), &header, &mut |_| Ok(())).is_err() {
                answer.put(Batch::failed(CallError::NoConnection(peer.instance().node.clone())));
            }
            (answer, peer.slot_guard(call))
        };
        &pull.get_or_insert_with(send).0
    }
}

impl<T> Drop for Puller<T> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.peer.cancel(LaneKey::of_sender(), self.stream);
        }
    }
}

impl<T> Batch<T> {
    fn failed(error: CallError) -> Self {
        Self { items: VecDeque::new(), end: Some(Err(error.into())) }
    }

    /// Decodes a batch into this empty one. After an error, this has the items before it.
    fn decode(&mut self, mut bytes: &[u8], take_item: TakeItem<T>) -> Result<(), WireError> {
        let (len, end): (usize, _) = codec::take_fixed(&mut bytes)?;
        // Senders on several threads can each add an item to a full batch.
        if len > 2 * BATCH_LEN_MAX {
            return Err(WireError::DeserializeBadEncoding);
        }
        self.items.reserve(len);
        for _ in 0..len {
            self.items.push_back(take_item(&mut bytes)?);
        }
        self.end = end;
        codec::nothing_left(bytes)
    }
}

struct PullSlot<T> {
    answer: Arc<AnswerCell<Batch<T>>>,
    take_item: TakeItem<T>,
}

impl<T: Send> ReplySlot for PullSlot<T> {
    fn fill(
        self: Box<Self>,
        source: decoding::Source<'_>,
        answer: Result<&[u8], CallError>,
    ) -> Option<Waker> {
        let mut batch = Batch { items: VecDeque::new(), end: None };
        let decoded = answer.and_then(|bytes| {
            decoding::decode_value_from(source, || batch.decode(bytes, self.take_item))
                .map_err(|why| CallError::BadMessage(format!("cannot decode an item: {why}")))
        });
        if let Err(error) = decoded {
            batch.end = Some(Err(error.into()));
        }
        let waker = self.answer.put(batch);
        // This also drops the items if the reader has gone.
        crate::panics::discard(self);
        waker
    }
}
