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
/// The caller reads the items from an [`ItemStream`]. The stream is complete when the method has returned and this value
/// has been dropped. To handle other messages meanwhile, move it into a [task](Cx::task) or into the actor's state.
///
/// If the method returns an error, the reader gets [`StreamError::Failed`] and the actor keeps running, so the method can
/// use `?` on [`send`](Self::send). If the actor exits first, the reader gets `Down`.
///
/// An open stream counts as a reply that the actor owes: a drain waits for it, and a keyed actor is not passivated.
/// Like casts, items do not wait for state that the method persists.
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
    end: Mutex<Option<Box<dyn FnOnce(End) + Send>>>,
    actor: Arc<dyn AnyCell>,
    has_panicked: AtomicBool,
    /// Makes drains and passivation wait.
    _owed: Reply<()>,
}

/// Keeps a stream open while its method runs. If this is dropped without [`OpenStream::finish`], the actor is exiting.
#[doc(hidden)]
pub struct OpenStream(Option<Arc<Ending>>);

impl<A: Actor> Cx<A> {
    /// Answers a streaming call, and returns the parameter for its method. The macro's code calls this.
    #[doc(hidden)]
    pub fn open_stream<T: Send + 'static>(
        &mut self,
        reply: Reply<ItemStream<T>>,
        encode: Option<Encode<T>>,
    ) -> (Items<T>, OpenStream) {
        let (sink, rest, end): (_, _, Box<dyn FnOnce(End) + Send>) =
            if let Some((call, encode)) = reply.remote_call().zip(encode) {
                let (source, export) = Source::open(call);
                let ended = Arc::clone(&source);
                let sink = Sink::Remote { source, encode, scratch: Mutex::default() };
                (sink, Rest::Exported(export), Box::new(move |end| ended.end(end)))
            } else {
                let (sender, items) = mpsc::channel(LOCAL_ITEMS_MAX);
                let (ended, end) = oneshot::channel();
                let rest = Rest::Local { items, end };
                (Sink::Local(sender), rest, Box::new(|end| send_answer(ended, end)))
            };
        let mut _owed = Reply::nowhere();
        self.defer(&mut _owed);
        reply.send(ItemStream::of(rest));
        let (end, actor) = (Mutex::new(Some(end)), self.cell());
        let ending = Arc::new(Ending { end, actor, has_panicked: false.into(), _owed });
        (Items { sink, ending: Arc::clone(&ending) }, OpenStream(Some(ending)))
    }
}

impl<T> Items<T> {
    /// Sends an item, and waits first if the reader is behind (backpressure).
    ///
    /// Up to 16 items wait for a reader on this node. For one on another node, up to three batches wait, of at most 1,024
    /// items or about 256 KiB each. There is no time limit, so a reader that neither reads nor leaves keeps the sender waiting.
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

    /// Ends the stream with [`StreamError::Failed`], after the items that were sent.
    pub fn fail(self, error: impl fmt::Display) {
        self.ending.fail(&ExitReason::error(format_args!("{error:#}")));
    }
}

impl<T> Drop for Items<T> {
    fn drop(&mut self) {
        let Ending { actor, has_panicked, .. } = &*self.ending;
        has_panicked.store(std::thread::panicking(), Ordering::Relaxed);
        // The actor may have passed this value to another.
        let holder =
            current_actor().and_then(|serial| actor.core().pid().home().local_cell(serial));
        let holder = holder.as_ref().unwrap_or(actor);
        if holder.activity().is_some_and(Activity::is_terminating) || holder.core().is_doomed() {
            self.ending.end_at_exit_of(&**holder);
        }
    }
}

impl OpenStream {
    /// Takes the outcome of the method.
    pub fn finish(mut self, outcome: Result<(), ExitReason>) {
        if let (Some(ending), Err(error)) = (self.0.take(), outcome) {
            ending.fail(&error);
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if let Some(ending) = &self.0 {
            ending.end_at_exit_of(&*ending.actor);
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

    fn end_at_exit_of(&self, actor: &dyn AnyCell) {
        let end = self.end.lock().take();
        if let Some(end) = end {
            let notify = |reason: &ExitReason| end(Err(CallError::Down(reason.clone()).into()));
            actor.core().on_unanswerable(Box::new(notify), Box::new(|| false));
        }
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        let panic = || StreamError::Failed("the task that was sending it panicked".to_owned());
        let end = if *self.has_panicked.get_mut() { Err(panic()) } else { Ok(()) };
        self.end(end);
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
