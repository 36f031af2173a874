//! Streaming calls: the actor's side, and the decision how a stream has ended.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::pull::Source;
use super::{End, ItemStream, Rest, StreamError};
use crate::actor::Actor;
use crate::actor::context::Cx;
use crate::error::CallError;
use crate::escaped::Escaped;
use crate::life::activity::Activity;
use crate::life::cell::AnyCell;
use crate::life::gate::Gate;
use crate::message::reply::{Encode, Reply};
use crate::panics::send_answer;
use crate::reason::ExitReason;
use crate::remote::envelope::Envelope;
use crate::remote::sender::current_actor;
use crate::remote::wire;

/// How many items may wait for a reader on the same node. Their size is unknown, so they are few.
const LOCAL_ITEMS_MAX: usize = 16;

/// The sending side of a streaming call: the parameter of a `#[call(stream)]` method.
///
/// The caller reads the items from an [`ItemStream`]. If the method sends them itself, the stream is complete when the method
/// returns. If it returns an error, the reader gets [`StreamError::Failed`] and the actor keeps running, so the method can use
/// `?` on [`send`](Self::send).
///
/// To handle other messages meanwhile, including calls from the reader, move this value into a [task](Cx::task), the actor's
/// state or another actor. Then call [`finish`](Self::finish) after the last item. If it is dropped without that, the reader
/// gets `Failed`, or `Down` if the actor has exited.
///
/// Until it has ended or its reader has left, a stream counts as a reply that the actor owes: a drain waits for it, and a keyed
/// actor is not passivated. Its end waits for state that the actor persists, as a reply does, but its items do not.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../../examples/stream.md"))]
#[doc(alias("server streaming", "Sink", "progress"))]
pub struct Items<T> {
    sink: Sink<T>,
    ending: Arc<Ending>,
    is_finished: bool,
}

enum Sink<T> {
    Local(mpsc::Sender<T>),
    Remote { source: Arc<Source>, encode: Encode<T>, scratch: Mutex<Envelope> },
}

/// Why an item was not sent. Later items will fail too.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendItemError {
    /// The reader has dropped the stream, its node is lost, or the stream has failed.
    #[error("the reader of the stream is gone")]
    Closed,
    /// The item cannot be encoded for the reader's node. The stream has failed with the same text.
    #[error("cannot send an item of the stream: {}", Escaped(.0))]
    BadMessage(String),
}

/// Ends a stream when its [`Items`] and its [`OpenStream`] are both gone, unless it has failed before.
struct Ending {
    end: Mutex<Option<NotifyEnd>>,
    actor: Arc<dyn AnyCell>,
    gate: Option<Arc<dyn Gate>>,
    has_method_returned: AtomicBool,
}

/// Tells the reader how its stream has ended.
type NotifyEnd = Box<dyn FnOnce(End) + Send>;

/// Keeps a stream open while its method runs. If this is dropped without [`OpenStream::finish`], the actor is exiting.
#[doc(hidden)]
pub struct OpenStream(Arc<Ending>);

impl<A: Actor> Cx<A> {
    /// Answers a streaming call, and returns the parameter for its method. The macro's code calls this.
    #[doc(hidden)]
    pub fn open_stream<T: Send + 'static>(
        &mut self,
        reply: Reply<ItemStream<T>>,
        encode: Option<Encode<T>>,
    ) -> (Items<T>, OpenStream) {
        let mut owed = Reply::nowhere();
        self.defer(&mut owed);
        let (sink, rest, end): (_, _, NotifyEnd) =
            if let Some((call, encode)) = reply.remote_call().zip(encode) {
                let (source, export) = Source::open(call, owed);
                let ended = Arc::clone(&source);
                let sink = Sink::Remote { source, encode, scratch: Mutex::default() };
                (sink, Rest::Exported(export), Box::new(move |end| ended.end(end)))
            } else {
                let ((sender, items), (ended, end)) =
                    (mpsc::channel(LOCAL_ITEMS_MAX), oneshot::channel());
                let owed = Arc::new(Mutex::new(Some(owed)));
                let released = Arc::downgrade(&owed);
                let notify = move |end| {
                    send_answer(ended, end);
                    drop(released.upgrade().and_then(|owed| owed.lock().take()));
                };
                (Sink::Local(sender), Rest::Local { items, end, _owed: owed }, Box::new(notify))
            };
        reply.send(ItemStream::of(rest));
        let (end, actor, gate) = (Mutex::new(Some(end)), self.cell(), self.any_gate());
        let ending = Arc::new(Ending { end, actor, gate, has_method_returned: false.into() });
        (Items { sink, ending: Arc::clone(&ending), is_finished: false }, OpenStream(ending))
    }
}

impl<T> Items<T> {
    /// Sends an item, and waits first if the reader is behind (backpressure).
    ///
    /// Up to 16 items wait for a reader on this node. For one on another node, the two nodes together hold up to three batches
    /// of at most 1,024 items or about 256 KiB each. There is no time limit, so a reader that neither reads nor leaves keeps the sender waiting.
    ///
    /// # Errors
    /// Any [`SendItemError`]; stop sending then.
    ///
    /// # Cancel safety
    /// If the future is dropped early, the item is not sent.
    pub async fn send(&self, item: T) -> Result<(), SendItemError> {
        let (source, encode, scratch) = match &self.sink {
            Sink::Local(items) => return items.send(item).await.map_err(|_| SendItemError::Closed),
            Sink::Remote { source, encode, scratch } => (source, encode, scratch),
        };
        source.wait_for_room().await?;
        let scratch = &mut *scratch.lock();
        let encoded = wire::encoded(|| encode(&item, scratch));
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
    pub fn finish(mut self) {
        self.is_finished = true;
    }

    /// Ends the stream with [`StreamError::Failed`], after the items that were sent.
    pub fn fail(self, error: impl fmt::Display) {
        self.ending.fail(&ExitReason::error(format_args!("{error:#}")));
    }
}

impl<T> Drop for Items<T> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.ending.on_dropped();
        }
    }
}

impl OpenStream {
    /// Takes the outcome of the method.
    pub fn finish(self, outcome: Result<(), ExitReason>) {
        self.0.has_method_returned.store(true, Ordering::Relaxed);
        if let Err(error) = outcome {
            self.0.fail(&error);
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if !self.0.has_method_returned.load(Ordering::Relaxed) {
            self.0.end_at_exit();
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

    /// Called when the [`Items`] are dropped without `finish`. If the method itself drops them, its outcome decides.
    fn on_dropped(&self) {
        let core = self.actor.core();
        if !self.has_method_returned.load(Ordering::Relaxed)
            && current_actor() == Some(core.pid().serial())
        {
            return;
        }
        if self.actor.activity().is_some_and(Activity::is_terminating) || core.is_doomed() {
            return self.end_at_exit();
        }
        self.fail(&ExitReason::error(
            "its `Items` were dropped without a call of `finish`, outside of their method",
        ));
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
