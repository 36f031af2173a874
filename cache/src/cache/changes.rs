//! The changes of a cache as a stream.
//!
//! A stream is a watch whose events go into a queue instead of a mailbox, so no actor ever waits for its reader. An idle
//! actor serves as the subscriber. The stream ends when that actor exits, which happens with the program's actors in a
//! shutdown, or when the cache is closed.
//!
//! A stream whose queue was ever full may have missed changes when it ends, so its last item is a snapshot.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_core::Stream;
use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, RequestEnd};
use starlings_runtime::{AnyPid, ExitReason, Node, actor};
use tokio::sync::mpsc;

use super::watch::{entries_of, snapshot};
use super::{Cache, CacheChanged, CacheError, CacheLagged, Snapshot};
use crate::proto::state::Keys;
use crate::proto::table::Table;

/// The maximum number of changes that are queued for the reader of a stream. Beyond it, the stream yields a new snapshot
/// later. 64 Ki is the same limit as for the actor of a watch.
const WAITING_MAX: usize = 1 << 16;

/// An item of a `Changes` stream, which reports on the keys that it watches.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum CacheChange {
    /// All watched keys with their values. This is the first item, and is sent again if the reader falls behind.
    Snapshot(Snapshot),
    /// A key was set to a new value.
    Set {
        /// The key.
        key: Arc<[u8]>,
        /// The new value.
        value: Arc<[u8]>,
    },
    /// A key no longer has a value.
    Removed {
        /// The key.
        key: Arc<[u8]>,
    },
}

/// A stream of changes to a cache, returned by [`Cache::changes`]. It ends when the cache is closed on this node.
///
/// In a shutdown, it ends as the program's actors are stopped, so it may miss the writes that they make in `terminate`.
pub struct Changes {
    /// The first item, until it is read.
    first: Option<Snapshot>,
    changes: mpsc::Receiver<CacheChange>,
    /// `None` once the stream has ended.
    last: Option<LastSnapshot>,
    end: RequestEnd,
    node: Node,
    subscriber: AnyPid,
}

/// What a stream needs to make its last item.
struct LastSnapshot {
    table: Arc<Table>,
    keys: Keys,
    has_lagged: Arc<AtomicBool>,
}

/// The sending ends of the streams of one cache, by the serial of their subscriber.
#[derive(Debug, Default)]
pub(super) struct Streams(Mutex<OrdMap<u64, Queue>>);

#[derive(Debug)]
struct Queue {
    subscriber: AnyPid,
    sender: mpsc::Sender<CacheChange>,
    /// Whether the queue has ever refused a change.
    has_lagged: Arc<AtomicBool>,
}

/// An event of a watch, which is also an item of a stream.
pub(super) trait WatchEvent: starlings_runtime::Event {
    fn into_change(self) -> CacheChange;
}

impl WatchEvent for CacheChanged {
    fn into_change(self) -> CacheChange {
        match self.value {
            Some(value) => CacheChange::Set { key: self.key, value },
            None => CacheChange::Removed { key: self.key },
        }
    }
}

impl WatchEvent for CacheLagged {
    fn into_change(self) -> CacheChange {
        CacheChange::Snapshot(self.entries)
    }
}

impl Streams {
    /// Delivers an event to the subscriber's stream, or to its mailbox if it has no stream. Returns `false` if there is
    /// no room.
    pub(super) fn offer(&self, node: &Node, subscriber: &AnyPid, event: impl WatchEvent) -> bool {
        if let Some(queue) = self.0.lock().get(&subscriber.serial()) {
            let sent = queue.sender.try_send(event.into_change());
            if sent.is_err() {
                queue.has_lagged.store(true, Ordering::Release);
            }
            return sent.is_ok();
        }
        node.offer(subscriber, event)
    }

    /// Whether [`Streams::offer`] would deliver an event.
    pub(super) fn has_room(&self, node: &Node, subscriber: &AnyPid) -> bool {
        let room = self.0.lock().get(&subscriber.serial()).map(|queue| queue.sender.capacity());
        room.map_or_else(|| node.has_room(subscriber), |room| room > 0)
    }
}

impl Changes {
    /// Waits for the next change. Returns `None` once the cache is closed or the node has shut down.
    ///
    /// # Cancel safety
    /// Nothing is lost when the future is dropped.
    pub async fn next(&mut self) -> Option<CacheChange> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Changes {
    type Item = CacheChange;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<CacheChange>> {
        let this = self.get_mut();
        if this.end.is_due(&this.node, cx) {
            return Poll::Ready(None);
        }
        if let Some(first) = this.first.take() {
            return Poll::Ready(Some(CacheChange::Snapshot(first)));
        }
        this.changes.poll_recv(cx).map(|change| change.or_else(|| this.last.take()?.into_change()))
    }
}

impl LastSnapshot {
    /// `None` if the reader has received every change.
    fn into_change(self) -> Option<CacheChange> {
        let entries = || snapshot(entries_of(&self.table, &self.keys));
        self.has_lagged.load(Ordering::Acquire).then(|| CacheChange::Snapshot(entries()))
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.node.stop(&self.subscriber, ExitReason::Normal);
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Changes").field(&self.subscriber).finish()
    }
}

/// # Streams of changes
impl Cache {
    /// Returns a stream of the current entries whose keys start with `prefix`, followed by every change to such keys.
    ///
    /// # Errors
    /// `NotStarted`, in the cases in which [`Cache::watch`] fails.
    pub async fn changes(&self, prefix: &str) -> Result<Changes, CacheError> {
        self.follow(Keys::Prefix(prefix.into())).await
    }

    /// Like [`Cache::changes`], for a single key.
    ///
    /// # Errors
    /// The same as [`Cache::changes`].
    pub async fn changes_of(&self, key: &str) -> Result<Changes, CacheError> {
        self.follow(Keys::One(key.into())).await
    }

    /// Ends all streams, when the cache is closed.
    pub(super) fn end_streams(&self) {
        let queues = std::mem::take(&mut *self.driver.effects().streams.0.lock());
        for queue in queues.into_values() {
            self.driver.node().stop(&queue.subscriber, ExitReason::Normal);
        }
    }

    async fn follow(&self, keys: Keys) -> Result<Changes, CacheError> {
        let node = self.driver.node().clone();
        let (sender, changes) = mpsc::channel(WAITING_MAX);
        let subscriber = node.spawn::<Subscriber>(()).await.map_err(not_started)?;
        let subscriber = subscriber.any().clone();
        let has_lagged = Arc::new(AtomicBool::new(false));
        let queue =
            Queue { subscriber: subscriber.clone(), sender, has_lagged: Arc::clone(&has_lagged) };
        let last = LastSnapshot { table: Arc::clone(&self.table), keys: keys.clone(), has_lagged };
        let serial = subscriber.serial();
        // Registered before the watch checks that the cache is open: either a closing finds the queue, or the watch fails.
        self.driver.effects().streams.0.lock().insert(serial, queue);
        let cache = self.clone();
        node.at_end(&subscriber, move || {
            cache.driver.effects().streams.0.lock().remove(&serial);
        });
        let end = RequestEnd::default();
        let mut stream = Changes { first: None, changes, last: Some(last), end, node, subscriber };
        let (_, first) = self.watch_keys(keys, &stream.subscriber).map_err(not_started)?;
        stream.first = Some(first);
        Ok(stream)
    }
}

fn not_started(error: impl fmt::Display) -> CacheError {
    CacheError::NotStarted(ExitReason::error(error))
}

/// Owns the watch of a stream. It receives no events.
#[derive(Debug)]
struct Subscriber;

#[actor(built_in = true, crate = starlings_runtime, spawnable = false)]
impl Subscriber {
    fn init() -> Self {
        Self
    }
}
