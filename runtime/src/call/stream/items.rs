//! Streaming calls: the actor's side, and the decision how a stream has ended.
//!
//! A method's error ends its stream, and not the actor. `send` fails whenever the reader leaves, and methods pass that
//! error on with `?`. If the error stopped the actor, as that of a cast does, any reader could crash a service by
//! dropping its stream. An owned `Items` completes its stream only with `finish`, because a timeout, a failed cast or a
//! task that panics drops it too. A method that borrows `&Items` cannot lose it in those ways, so the macro finishes
//! that stream when the method returns without an error.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

use super::flow::Flow;
use super::pull::Source;
use super::{End, ItemStream, Rest, StreamError};
use crate::actor::Actor;
use crate::actor::activity::Activity;
use crate::actor::cell::AnyCell;
use crate::actor::context::Cx;
use crate::actor::lifecycle::Stage;
use crate::call::reply::{Encode, Reply};
use crate::codec;
use crate::codec::envelope::Envelope;
use crate::error::CallError;
use crate::escaped::Escaped;
use crate::hosting::gate::Gate;
use crate::panics::send_answer;
use crate::reason::ExitReason;
use crate::scheduling::task_or_thread::is_thread_killed;

/// How many items may wait for a reader on the same node. Their size is unknown, so they are few.
const LOCAL_ITEMS_MAX: usize = 16;

/// The same limit for `try_send`. An actor can handle about this many messages before a reader on its thread gets a turn.
const LOCAL_BURST_MAX: usize = 1024;

/// The sending side of a streaming call: the parameter of a `#[call(stream)]` method.
///
/// The caller reads the items from an [`ItemStream`]. A method that sends them itself takes `&Items<T>`, and its stream is
/// complete when it returns without an error. The actor handles no other message meanwhile, so one slow reader blocks it.
///
/// To send from a [task](Cx::task), from later handlers or from another actor, take an owned `Items<T>`, and call
/// [`finish`](Self::finish) after the last item. If the value is dropped without that call, the reader gets
/// [`StreamError::Failed`], or `Down` if the actor has exited.
///
/// If either kind of method returns an error, the reader gets `Failed` and the actor keeps running, so the method can use `?` on
/// [`send`](Self::send).
///
/// Until it has ended or its reader has left, a stream counts as a reply that the actor owes. So a keyed actor is not
/// passivated. A drain waits for the stream only if a task or a one-shot timer may continue it, and that of a node or of owned children
/// gives up after 5 s without an item. The successful end of a stream waits until the state that the actor persists is stored, as a reply does.
/// Items and errors do not wait for that.
///
/// Between nodes, a stream carries at most 1,024 items or 256 KiB in each round trip. Over a long link, send small values in
/// chunks, such as a `Vec` of them.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../../examples/stream.md"))]
#[doc(alias("server streaming", "Sink", "progress"))]
pub struct Items<T> {
    sink: Sink<T>,
    ending: Arc<Ending>,
}

enum Sink<T> {
    Local(mpsc::Sender<T>),
    Remote { source: Arc<Source>, encode: Encode<T>, scratch: Mutex<Envelope> },
}

/// Why an item was not sent. Later items will fail too, except after `Full`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendItemError {
    /// The reader has dropped the stream, its node is lost, or the stream has failed.
    #[error("the reader of the stream is gone")]
    Closed,
    /// The item cannot be encoded for the reader's node. The stream has failed with the same text.
    #[error("cannot send an item of the stream: {}", Escaped(.0))]
    BadMessage(String),
    /// The reader is too far behind for [`Items::try_send`]. The stream stays open.
    #[error("the reader of the stream is too slow")]
    Full,
}

/// Ends a stream when its [`Items`] and its [`OpenStream`] are both gone, unless it has failed before. Waiting for both lets
/// the reader see the method's error or panic, although the method drops its `Items` first.
struct Ending {
    end: Mutex<Option<NotifyEnd>>,
    actor: Arc<dyn AnyCell>,
    gate: Option<Arc<dyn Gate>>,
    is_finished: AtomicBool,
    /// Whether the latest `try_send` found no room.
    was_full: AtomicBool,
    flow: Arc<Flow>,
}

/// Tells the reader how its stream has ended.
type NotifyEnd = Box<dyn FnOnce(End) + Send>;

/// Keeps a stream open while its method runs. If this is dropped without [`OpenStream::finish`], the actor is exiting.
pub struct OpenStream {
    ending: Arc<Ending>,
    has_method_returned: bool,
}

/// Answers a streaming call, and returns the parameter for its method. The macro's code calls this.
pub fn open_stream<A: Actor, T: Send + 'static>(
    cx: &mut Cx<A>,
    reply: Reply<ItemStream<T>>,
    encode: Option<Encode<T>>,
) -> (Items<T>, OpenStream) {
    let mut owed = Reply::nowhere();
    let flow = Arc::default();
    let pending = cx.common.deferred().add_stream(&flow);
    owed.mark_deferred(pending, cx.busy_with_reply());
    let (sink, rest, end): (_, _, NotifyEnd) = if let Some((call, encode)) =
        reply.remote_call().zip(encode)
    {
        let (source, export) = Source::open(call, owed);
        let ended = Arc::clone(&source);
        let sink = Sink::Remote { source, encode, scratch: Mutex::default() };
        (sink, Rest::Exported(export), Box::new(move |end| ended.end(end)))
    } else {
        let ((sender, items), (ended, end)) = (mpsc::channel(LOCAL_BURST_MAX), oneshot::channel());
        let owed = Arc::new(Mutex::new(Some(owed)));
        let released = Arc::downgrade(&owed);
        let notify = move |end| {
            send_answer(ended, end);
            drop(released.upgrade().and_then(|owed| owed.lock().take()));
        };
        (Sink::Local(sender), Rest::Local { items, end, _owed: owed }, Box::new(notify))
    };
    reply.send(ItemStream::of(rest));
    let (end, actor, gate) = (Mutex::new(Some(end)), cx.cell(), cx.any_gate());
    let ending = Arc::new(Ending {
        end,
        actor,
        gate,
        is_finished: false.into(),
        was_full: false.into(),
        flow,
    });
    let items = Items { sink, ending: Arc::clone(&ending) };
    (items, OpenStream { ending, has_method_returned: false })
}

impl<T> Items<T> {
    /// Sends an item, and waits first if the reader is behind (backpressure).
    ///
    /// Up to 16 items wait for a reader on this node. For one on another node, the two nodes together hold up to three batches
    /// of at most 1,024 items or about 256 KiB each. There is no time limit, so a reader that neither reads nor leaves keeps the sender waiting.
    ///
    /// # Errors
    /// `Closed` or `BadMessage`; stop sending then.
    ///
    /// # Cancel safety
    /// If the future is dropped early, the item is not sent.
    pub async fn send(&self, item: T) -> Result<(), SendItemError> {
        if is_thread_killed() {
            tokio::task::yield_now().await;
        }
        self.ending.flow.note_item();
        match &self.sink {
            Sink::Local(items) => {
                // Reserving the room for bursts too makes this wait until fewer than `LOCAL_ITEMS_MAX` items are queued.
                let spare = LOCAL_BURST_MAX - LOCAL_ITEMS_MAX;
                let count = if items.capacity() > spare { 1 } else { spare + 1 };
                let permit =
                    items.reserve_many(count).await.ok().and_then(|mut permits| permits.next());
                permit.ok_or(SendItemError::Closed)?.send(item);
                Ok(())
            }
            Sink::Remote { source, encode, scratch } => {
                source.wait_for_room().await?;
                self.push_remote(&item, source, *encode, scratch)
            }
        }
    }

    /// Sends an item without waiting, so that one slow reader cannot hold up a broadcast.
    ///
    /// A reader may be 1,024 items behind, which lets it survive a burst. For one on another node, the limit is also about 256 KiB.
    ///
    /// # Errors
    /// `Full` if the reader is further behind, or a [`send`](Self::send) is waiting for it. The item is dropped, and the stream stays
    /// open. If you drop this value then, the reader's last item is an error which says that it was too slow. After any other
    /// [`SendItemError`], stop sending.
    #[doc(alias = "broadcast")]
    pub fn try_send(&self, item: T) -> Result<(), SendItemError> {
        let sent = match &self.sink {
            Sink::Local(items) => items.try_send(item).map_err(|error| match error {
                TrySendError::Full(_) => SendItemError::Full,
                TrySendError::Closed(_) => SendItemError::Closed,
            }),
            Sink::Remote { source, encode, scratch } => {
                source.check_room().and_then(|()| self.push_remote(&item, source, *encode, scratch))
            }
        };

        self.ending.was_full.store(sent == Err(SendItemError::Full), Ordering::Relaxed);
        if sent.is_ok() {
            self.ending.flow.note_item();
        }
        sent
    }

    fn push_remote(
        &self,
        item: &T,
        source: &Source,
        encode: Encode<T>,
        scratch: &Mutex<Envelope>,
    ) -> Result<(), SendItemError> {
        let scratch = &mut *scratch.lock();
        let encoded = codec::encoded(|| encode(item, scratch));
        let sent = encoded.map(|()| source.push(scratch)).map_err(|error| {
            let why = scratch.take_refusal(&error);
            self.ending.end(Err(CallError::BadMessage(why.clone()).into()));
            SendItemError::BadMessage(why)
        });
        scratch.clear();
        sent
    }

    /// Completes when the reader has dropped the stream, or its node is lost. Use it to cancel work between two items.
    pub async fn closed(&self) {
        match &self.sink {
            Sink::Local(items) => items.closed().await,
            Sink::Remote { source, .. } => source.closed().await,
        }
    }

    /// Completes the stream, after the items that were sent.
    pub fn finish(self) {
        self.ending.is_finished.store(true, Ordering::Relaxed);
    }

    /// Ends the stream with [`StreamError::Failed`], after the items that were sent.
    pub fn fail(self, error: impl fmt::Display) {
        self.ending.fail(&ExitReason::error(format_args!("{error:#}")));
    }
}

impl OpenStream {
    /// Takes the outcome of the method.
    pub fn finish(mut self, outcome: Result<(), ExitReason>) {
        self.has_method_returned = true;
        if let Err(error) = outcome {
            self.ending.fail(&error);
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if !self.has_method_returned {
            self.ending.end_at_exit();
        }
    }
}

impl Ending {
    fn end(&self, how: End) {
        let end = self.end.lock().take();
        if let Some(end) = end {
            end(how);
        }
    }

    fn fail(&self, error: &ExitReason) {
        let error = error.clone().bounded();
        let text = error.message().map_or_else(|| error.to_string(), str::to_owned);
        self.end(Err(StreamError::Failed(text)));
    }

    fn end_unfinished(&self) {
        let is_terminating = self.actor.activity().is_some_and(Activity::is_terminating);
        if is_terminating || self.actor.core().stage() >= Stage::Decided {
            return self.end_at_exit();
        }
        if self.was_full.load(Ordering::Relaxed) {
            return self.end(Err(StreamError::Failed(SendItemError::Full.to_string())));
        }

        let why = "the sender dropped its `Items` without finishing the stream: call `finish` after the last item, or take `&Items` in a method that sends the items itself";
        self.end(Err(StreamError::Failed(why.to_owned())));
    }

    fn end_at_exit(&self) {
        let end = self.end.lock().take();
        if let Some(end) = end {
            let notify = |reason: &ExitReason| end(Err(CallError::Down(reason.clone()).into()));
            self.actor.core().on_unanswerable(Box::new(notify), Box::new(|| false));
        }
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        if !*self.is_finished.get_mut() {
            return self.end_unfinished();
        }
        let Some(end) = self.end.get_mut().take() else { return };
        match self.gate.as_ref().filter(|gate| gate.holds_replies()) {
            Some(gate) => {
                gate.hold(Box::new(
                    |durable| end(durable.map_err(|it| CallError::Down(it).into())),
                ));
            }
            None => end(Ok(())),
        }
    }
}

impl<T> fmt::Debug for Items<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Items")
    }
}

impl fmt::Debug for OpenStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenStream")
    }
}
