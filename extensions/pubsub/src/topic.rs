//! The handle of a topic, and the effects of the topics service.

mod sessions;
pub(crate) mod subscription;

use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_replication::{Driver, Effects, home};
use starlings_runtime::Node;
use starlings_runtime::internal::durable::{after_commit, holds_effects};
use starlings_runtime::internal::services::{NodeForServices, Problem, ReadBack, StoreError};

use crate::hub::{Hub, Kind, RemoteEvent, RingKey, Value};
use crate::proto::backlog::Source;
use crate::proto::gap::Gap;
use crate::proto::name::Name;
use crate::proto::topics::{Event, State};
use crate::proto::wire::Encoded;
use crate::types::{Claim, Types};
use crate::{Subscription, TopicError, starting};
use sessions::Sessions;

/// The maximum size of an encoded event, in bytes. A larger one would delay the events of all topics behind it for too long.
pub const EVENT_BYTES_MAX: usize = 1 << 20;

/// Publishes events of type `T` to the subscribers on all nodes, and creates subscriptions.
///
/// Get one with [`PubSub::topic`](crate::PubSub::topic). Clones are cheap, and refer to the same topic.
#[doc(alias("broadcast", "channel"))]
pub struct Topic<T> {
    driver: Arc<Driver<State, Delivery>>,
    claim: Arc<Claim>,
    events: PhantomData<fn(T) -> T>,
}

/// Passes what the machine has received to the local subscribers.
#[derive(Debug)]
pub(crate) struct Delivery {
    hub: Arc<Hub>,
    types: Arc<Types>,
    follows_sessions: Once,
}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Topic<T> {
    pub(crate) fn open(node: &Node, name: &str) -> Result<Self, TopicError> {
        let name = Name::new(name)?;
        let driver = starting::driver_of(node, "topics", || {
            let (hub, types) = (Hub::of(node), Arc::default());
            (State::new(home(node)), Delivery { hub, types, follows_sessions: Once::new() })
        });
        let follow = || node.follow(Arc::new(Sessions(Arc::downgrade(&driver))));
        driver.effects().follows_sessions.call_once(follow);
        let claim = Arc::new(driver.effects().types.claim::<T>(name)?);
        Ok(Self { driver, claim, events: PhantomData })
    }

    /// Sends an event to all subscribers, without waiting for any. It succeeds even if there are none.
    ///
    /// Delivery is at most once. The events of one publisher arrive in order, and a subscriber that misses some gets
    /// [`TopicEvent::Missed`](crate::TopicEvent::Missed) in their place.
    ///
    /// There is no order between publishers, between topics, or between events and casts. An actor that moves to
    /// another node is a new publisher, so put a version into its events if subscribers must recognize older ones.
    ///
    /// The event is encoded like a stored value, decoded once as a check, and sent once to each node that has
    /// subscribers. Between two nodes, about 1,000 events are sent for each round trip, shared fairly among the topics.
    /// For higher throughput, batch small updates into one event.
    ///
    /// A short-lived publisher that was built with `starting` must await `node.ready()` first. Otherwise it may exit before it has found the other
    /// nodes, whose subscribers then get neither the event nor a gap.
    ///
    /// In a handler of a durable actor, the event is published after the commit, and not after a rollback.
    ///
    /// The events of a hidden node stay on that node. If it is connected, it warns once, and reports the error `TopicHidden`.
    ///
    /// # Errors
    /// `TooLarge`, `BadValue` or `Closed`; no subscriber gets the event.
    pub fn publish(&self, event: T) -> Result<(), TopicError> {
        let encoded = encode(self.driver.node(), &event, EVENT_BYTES_MAX)?;
        self.hub().warn_if_hidden(self.driver.node(), self.name());
        if holds_effects() {
            let topic = self.clone();
            // This fails only when the node has shut down.
            after_commit(move || _ = topic.publish_encoded(event, &encoded));
            return Ok(());
        }
        self.publish_encoded(event, &encoded)
    }

    fn publish_encoded(&self, event: T, encoded: &Encoded) -> Result<(), TopicError> {
        let event = Arc::new(event);
        let published = self.driver.frequent_command(|state| {
            // A clone, so that the event is not dropped under the lock if there are no local subscribers.
            let value = Value::Local(Arc::clone(&event) as _);
            let evicted = self.hub().push_and_evict(&self.key(), Ok(value), encoded.bytes.len());
            (state.publish(&self.source(), encoded), evicted)
        });
        let (losses, _evicted) = published.map_err(|_| TopicError::Closed)?;
        self.driver.node().note_more_work();

        let description = "the events did not fit into the queue for another node";
        for (source, count) in losses {
            report_loss(self.driver.node(), &source, "TopicOverloaded", description, count, "");
        }
        Ok(())
    }

    /// Subscribes to the events that are published from now on. Dropping the subscription unsubscribes.
    ///
    /// The subscription takes effect on this node at once, and on others a moment later; see [`Subscription::ready`].
    ///
    /// # Errors
    /// `Full` or `Closed`.
    pub fn subscribe(&self) -> Result<Subscription<T>, TopicError> {
        Subscription::new(self.clone())
    }
}

impl<T> Topic<T> {
    /// Returns the name of the topic.
    #[must_use]
    pub fn name(&self) -> &str {
        self.claim.topic.as_str()
    }

    fn hub(&self) -> &Hub {
        &self.driver.effects().hub
    }

    fn key(&self) -> RingKey {
        RingKey { kind: Kind::Events, topic: self.claim.topic.clone() }
    }

    fn source(&self) -> Source {
        Source { topic: self.claim.topic.clone(), type_name: self.claim.type_name }
    }

    fn report_loss(&self, kind: &'static str, description: &'static str, count: u64, cause: &str) {
        if count > 0 {
            report_loss(self.driver.node(), &self.source(), kind, description, count, cause);
        }
    }
}

impl<T> Clone for Topic<T> {
    fn clone(&self) -> Self {
        let (driver, claim) = (Arc::clone(&self.driver), Arc::clone(&self.claim));
        Self { driver, claim, events: PhantomData }
    }
}

impl<T> fmt::Debug for Topic<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Topic").field(&self.name()).finish()
    }
}

/// Counts lost events by their type, because a program can have millions of topics.
fn report_loss(
    node: &Node,
    source: &Source,
    kind: &'static str,
    description: &'static str,
    count: u64,
    cause: &str,
) {
    let separator = if cause.is_empty() { "" } else { ": " };
    let why = format_args!("topic {}{separator}{cause}", source.topic.as_str());
    let problem = Problem::loss(kind, source.type_name, &why);
    node.report_problem(problem.described(description).times(count));
}

/// Encodes an event or presence metadata.
pub(crate) fn encode<T: Serialize + DeserializeOwned>(
    node: &Node,
    value: &T,
    bytes_max: usize,
) -> Result<Encoded, TopicError> {
    let encoded = node.encode_stored(value, bytes_max, &[ReadBack::unchanged::<T>()]);
    let (bytes, form) = encoded.map_err(|error| match error {
        StoreError::BadValue(why) => TopicError::BadValue(why),
        StoreError::TooLarge { bytes } => TopicError::TooLarge { bytes, bytes_max },
    })?;
    // Without spare capacity, which the limits of queues would not count.
    Ok(Encoded { form, bytes: bytes.into_boxed_slice().into() })
}

impl Effects<State> for Delivery {
    /// A link has one window of events in flight, so each delay of a batch or an acknowledgement lowers its throughput.
    const RUN_INTERVAL_MIN: Duration = Duration::ZERO;

    fn on_event(&self, node: &Node, _: &mut State, event: Event) {
        let key = |topic| RingKey { kind: Kind::Events, topic };
        match event {
            Event::Received { topic, event } => {
                let bytes = event.bytes.len();
                let event = RemoteEvent { encoded: event, decoded: OnceLock::new() };
                self.hub.push(&key(topic), Ok(Value::Remote(Arc::new(event))), bytes);
            }
            Event::Dropped { topic, count } => {
                self.hub.push(&key(topic), Err(Gap::Overloaded(count)), 0);
            }
            Event::AcknowledgedLate { topic, peer } => {
                self.hub.push(&key(topic), Err(Gap::Node(peer)), 0);
            }
            Event::Lost(peer) => {
                if self.hub.push_to_all_topics(&Gap::Node(peer.clone())) {
                    let description = "subscribers may have missed events from another node";
                    let problem = Problem::loss("TopicGap", peer.as_str(), &"");
                    node.report_problem(problem.described(description));
                }
            }
            // Either the loss of the earlier session was counted, or the peer has just started.
            Event::JoinedLate(peer) => {
                self.hub.push_to_all_topics(&Gap::Node(peer));
            }
        }
    }
}
