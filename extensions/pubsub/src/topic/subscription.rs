//! A subscription: the stream of a topic's events and gaps.

use std::any::Any;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use serde::de::DeserializeOwned;
use starlings_replication::Services;
use starlings_runtime::internal::services::{NodeForServices, RequestEnd};

use super::Topic;
use crate::TopicError;
use crate::error::flatten;
use crate::hub::reader::Reader;
use crate::hub::{Hub, RemoteEvent, Value};
use crate::proto::gap::Gap;

/// How long [`Subscription::ready`] waits. 1 s is enough for a loaded node to answer, and a silent one does not make an actor's
/// `init` time out.
const READY_WAIT_MAX: Duration = Duration::from_secs(1);

/// What a subscriber receives.
#[derive(Debug, PartialEq, Eq)]
pub enum TopicEvent<T> {
    /// An event, which all subscribers on this node share.
    Published(Arc<T>),
    /// The subscriber has missed events at this point in the stream.
    Missed(Gap),
}

/// The [`Stream`] of a topic's events. It ends when the node shuts down, and dropping it unsubscribes.
///
/// Read it with [`Subscription::next`], or pass it to `cx.stream` in an actor. A subscriber that does not read delays no
/// other, and later gets [`Gap::Slow`].
#[must_use = "dropping a subscription unsubscribes"]
pub struct Subscription<T> {
    topic: Topic<T>,
    reader: Reader,
    /// The position of the topic's fact in this node's feed.
    position: u64,
    /// The number of items in the ring when `ready` first returned.
    ready_at: OnceLock<u64>,
    end: RequestEnd,
}

impl<T: DeserializeOwned + Send + Sync + 'static> Subscription<T> {
    pub(super) fn new(topic: Topic<T>) -> Result<Self, TopicError> {
        let (position, reader) = flatten(topic.driver.command(|state, _, _| {
            Ok((state.subscribe(&topic.claim.topic)?, topic.hub().join(topic.key())))
        }))?;
        Ok(Self { topic, reader, position, ready_at: OnceLock::new(), end: RequestEnd::default() })
    }

    /// Waits until the subscription is in effect on all connected nodes, which normally takes one round trip. Every event
    /// that is published afterwards either arrives or is reported as missed.
    ///
    /// Call it before loading the state that the events change: a [`Gap::Node`] from before the first `ready` is not
    /// reported. It waits for at most 1 s, and a node that answers later causes a [`Gap::Node`] when it does.
    ///
    /// # Cancel safety
    /// Nothing is lost.
    pub async fn ready(&self) {
        let driver = &self.topic.driver;
        let end = driver.now() + READY_WAIT_MAX;
        Services::of(driver.node()).until_announced().await;
        let is_over =
            || driver.read(|state| state.is_known(self.position)) || driver.check_open().is_err();
        driver.node().state_waiters().within(end.saturating_sub(driver.now()), is_over).await;
        driver.apply(|state, _, _| {
            state.stop_waiting(&self.topic.claim.topic);
            // Under the machine's lock, so that the gap for a late node comes after this position.
            self.ready_at.get_or_init(|| self.reader.end());
        });
    }

    /// Waits for the next event or gap. Returns `None` after the node has shut down.
    ///
    /// # Cancel safety
    /// Nothing is lost.
    pub async fn next(&mut self) -> Option<TopicEvent<T>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn decode(&self, event: &RemoteEvent) -> Option<Arc<dyn Any + Send + Sync>> {
        let decode = || {
            let node = self.topic.driver.node();
            match node.read_kept::<T>(&event.encoded.bytes, event.encoded.form) {
                Ok(event) => Some(Arc::new(event) as _),
                Err(cause) => {
                    let description = "the events came from another node, and could not be decoded";
                    self.topic.report_loss("TopicBadEvent", description, 1, &cause);
                    None
                }
            }
        };
        event.decoded.get_or_init(decode).clone()
    }
}

impl<T> Subscription<T> {
    fn report_slow(&self, count: u64) {
        let description = "a subscriber fell behind, so the events were discarded";
        self.topic.report_loss("TopicSlow", description, count, "");
    }
}

impl<T: DeserializeOwned + Send + Sync + 'static> Stream for Subscription<T> {
    type Item = TopicEvent<T>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.end.is_due(this.topic.driver.node(), context) {
            return Poll::Ready(None);
        }
        let event = loop {
            match ready!(this.topic.hub().poll(&mut this.reader, context)) {
                None => return Poll::Ready(None),
                Some(Ok(Value::Local(event))) => {
                    this.topic.driver.node().note_more_work();
                    break Some(event);
                }
                Some(Ok(Value::Remote(event))) => break this.decode(&event),
                Some(Ok(Value::Diff(_))) => unreachable!("only the rings of presence hold diffs"),
                Some(Err(Gap::Node(_))) if this.ready_at.get() >= Some(&this.reader.index()) => {}
                Some(Err(gap)) => {
                    if let Gap::Slow(count) = gap {
                        this.report_slow(count);
                    }
                    return Poll::Ready(Some(TopicEvent::Missed(gap)));
                }
            }
        };
        let event = event.and_then(|event| event.downcast().ok());
        Poll::Ready(Some(event.map_or(TopicEvent::Missed(Gap::BadEvent), TopicEvent::Published)))
    }
}

impl<T> Drop for Subscription<T> {
    fn drop(&mut self) {
        Hub::stop_waiting(&self.reader);
        self.report_slow(self.reader.missed());
        self.topic.driver.apply(|state, _, _| {
            if self.topic.hub().leave(&self.topic.key(), &self.reader) {
                state.unsubscribe(&self.topic.claim.topic);
            }
        });
        self.topic.hub().drop_spent();
    }
}

impl<T> Clone for TopicEvent<T> {
    fn clone(&self) -> Self {
        match self {
            Self::Published(event) => Self::Published(Arc::clone(event)),
            Self::Missed(gap) => Self::Missed(gap.clone()),
        }
    }
}

impl<T> fmt::Debug for Subscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Subscription").field(&self.topic.name()).finish()
    }
}
