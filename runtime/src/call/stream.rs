//! Streaming calls: the caller's side.
//!
//! A streaming call is an ordinary call whose reply is an [`ItemStream`]. The reply is sent when the handler begins, so
//! timeouts, guards and a [`Ref`](crate::Ref) apply to the opening as to any call. Items then pass through a channel on one
//! node, and between nodes the reader [pulls](pull) them in batches.

pub(crate) mod flow;
mod items;
pub(crate) mod pull;

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

pub use items::{Items, OpenStream, SendItemError, open_stream};
use parking_lot::Mutex;
use pull::{Export, Puller, TakeItem};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::call::open_calls::OpenCall;
use crate::call::reply::Reply;
use crate::codec::envelope::Envelope;
use crate::codec::{Refused, WireError};
use crate::error::CallError;
use crate::escaped::Escaped;

/// The items of a `#[call(stream)]` method, for its caller. The actor sends them through [`Items`].
///
/// If the stream is cut short, its last item is an error, so `None` after an `Ok` item means that the stream is complete.
/// The call's timeout covers only the opening. Dropping this value tells the actor to stop sending.
///
/// An actor that passes this value to `Cx::stream` needs an `#[info]` method that takes `Result<T, StreamError>`.
///
/// With the feature `streams`, which `starlings` enables, it implements `futures_core::Stream`. A mock on the caller's node can
/// reply with a complete stream: `reply.send([1, 2].into_iter().collect())`.
#[doc(alias("server streaming", "Stream"))]
#[must_use = "dropping a stream cancels it"]
pub struct ItemStream<T> {
    received: VecDeque<T>,
    rest: Rest<T>,
    /// Makes a member of a process group count as busy until the stream ends.
    pub(crate) open_call: Option<OpenCall>,
}

/// Where the items after the received ones come from.
enum Rest<T> {
    Local {
        items: mpsc::Receiver<T>,
        end: oneshot::Receiver<End>,
        /// Makes the actor wait for this stream in a drain. The end of the stream releases it too.
        _owed: Arc<Mutex<Option<Reply<()>>>>,
    },
    Remote(Puller<T>),
    /// The stream is the reply to a caller on another node, and is about to be encoded.
    Exported(Export),
    Ended(End),
}

/// How a stream has ended.
type End = Result<(), StreamError>;

/// Why a stream has ended before it was complete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The method has returned an error with this text, or has passed it to [`Items::fail`], or an owned `Items` was dropped
    /// without [`Items::finish`]. The actor keeps running.
    #[error("the stream failed: {}", Escaped(.0))]
    Failed(String),
    /// `Down` if the actor has exited, `NoConnection` if its node was lost, and `BadMessage` for an item that cannot be
    /// encoded or decoded.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl<T: Send + 'static> ItemStream<T> {
    /// Waits for the next item, without a time limit. Returns `None` at the end of the stream.
    ///
    /// # Cancel safety
    /// If the future is dropped early, no item is lost.
    #[expect(clippy::should_implement_trait, reason = "it is the `next` of a stream")]
    pub fn next(&mut self) -> impl Future<Output = Option<Result<T, StreamError>>> + Send + Unpin {
        poll_fn(|task| self.poll_item(task))
    }

    fn poll_item(&mut self, task: &mut Context<'_>) -> Poll<Option<Result<T, StreamError>>> {
        loop {
            if let Some(item) = self.received.pop_front() {
                return Poll::Ready(Some(Ok(item)));
            }
            let end = match &mut self.rest {
                Rest::Local { items, end, .. } => {
                    // The end is polled first, because a task may keep sending after the method has failed.
                    let Poll::Ready(end) = Pin::new(end).poll(task) else {
                        let item = ready!(items.poll_recv(task));
                        return item.map_or(Poll::Pending, |item| Poll::Ready(Some(Ok(item))));
                    };
                    items.close();
                    self.received.extend(std::iter::from_fn(|| items.try_recv().ok()));
                    Some(end.unwrap_or_else(|_| Err(CallError::NoProc.into())))
                }
                Rest::Remote(puller) => {
                    let batch = ready!(puller.poll(task));
                    self.received = batch.items;
                    batch.end
                }
                Rest::Exported(_) => unreachable!("an exported stream is only encoded"),
                Rest::Ended(end) => {
                    return Poll::Ready(std::mem::replace(end, Ok(())).err().map(Err));
                }
            };
            if let Some(end) = end {
                self.rest = Rest::Ended(end);
                self.open_call = None;
            }
        }
    }

    const fn of(rest: Rest<T>) -> Self {
        Self { received: VecDeque::new(), rest, open_call: None }
    }
}

/// Encodes the reply to a streaming call from another node. The macro's code calls this.
pub fn export_stream<T: Send + 'static>(
    stream: &ItemStream<T>,
    out: &mut Envelope,
) -> Result<(), WireError> {
    if let Rest::Exported(export) = &stream.rest {
        return export.encode(out);
    }
    Err(out.refuse(Refused::new("only a `#[call(stream)]` method can stream to another node")))
}

/// Decodes what [`export_stream`] has encoded.
pub fn import_stream<T: Send + 'static>(
    bytes: &[u8],
    take_item: TakeItem<T>,
) -> Result<ItemStream<T>, WireError> {
    Ok(ItemStream::of(Rest::Remote(Puller::decode(bytes, take_item)?)))
}

impl<T> FromIterator<T> for ItemStream<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self { received: items.into_iter().collect(), rest: Rest::Ended(Ok(())), open_call: None }
    }
}

#[cfg(feature = "streams")]
impl<T: Send + 'static> futures_core::Stream for ItemStream<T> {
    type Item = Result<T, StreamError>;

    fn poll_next(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_item(task)
    }
}

impl<T> Unpin for ItemStream<T> {}

impl<T> fmt::Debug for ItemStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ItemStream")
    }
}
