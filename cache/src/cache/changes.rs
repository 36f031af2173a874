//! The changes of a cache as a stream.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use starlings_runtime::{AnyPid, Cx, ExitReason, Node, Pid, actor};
use tokio::sync::mpsc;

use super::{Cache, CacheChanged, CacheError, CacheLagged, Snapshot};
use crate::proto::state::Keys;

/// Changes that wait for the reader of a stream. Count. Beyond them, they wait in the mailbox behind it, and then the
/// stream gives a new snapshot.
const WAITING_MAX: usize = 64;

/// What happens to the keys that a stream follows.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum CacheChange {
    /// All of them, with their values: the first item, and again if the reader was too slow.
    Snapshot(Snapshot),
    /// A key has another value.
    Set {
        /// The key.
        key: Arc<[u8]>,
        /// Its value.
        value: Arc<[u8]>,
    },
    /// A key has no value any more.
    Removed {
        /// The key.
        key: Arc<[u8]>,
    },
}

/// A stream of changes. Made by [`Cache::changes`]; ends when the cache is closed on this node.
pub struct Changes {
    changes: mpsc::Receiver<CacheChange>,
    node: Node,
    forwarder: Pid<Forwarder>,
}

impl Changes {
    /// The next change; `None` when the cache has been closed, or the node has shut down.
    ///
    /// # Cancel safety
    /// Nothing is lost when the future is dropped.
    pub async fn next(&mut self) -> Option<CacheChange> {
        self.changes.recv().await
    }
}

impl Stream for Changes {
    type Item = CacheChange;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<CacheChange>> {
        self.get_mut().changes.poll_recv(cx)
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.node.stop(&self.forwarder, ExitReason::Normal);
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Changes").field(&self.forwarder).finish()
    }
}

impl Cache {
    /// The keys that start with `prefix`, and then each of their changes, as a stream.
    ///
    /// # Errors
    /// `NotStarted`, for the reasons of [`Cache::watch`].
    pub async fn changes(&self, prefix: &str) -> Result<Changes, CacheError> {
        self.follow(Keys::Prefix(prefix.into())).await
    }

    /// As [`Cache::changes`], for one key.
    ///
    /// # Errors
    /// As [`Cache::changes`].
    pub async fn changes_of(&self, key: &str) -> Result<Changes, CacheError> {
        self.follow(Keys::One(key.into())).await
    }

    /// Ends all streams, when the cache is closed.
    pub(super) fn end_streams(&self) {
        let streams = std::mem::take(&mut *self.driver.effects().streams.lock());
        streams.values().for_each(|stream| self.driver.node().stop(stream, ExitReason::Normal));
    }

    async fn follow(&self, keys: Keys) -> Result<Changes, CacheError> {
        let (sender, changes) = mpsc::channel(WAITING_MAX);
        let node = self.driver.node().clone();
        let following = Following { cache: self.clone(), keys, changes: sender };
        let forwarder = node.spawn::<Forwarder>(following).await;
        let failed = |error| CacheError::NotStarted(ExitReason::error(error));
        let forwarder = forwarder.map_err(failed)?;
        Ok(Changes { changes, node, forwarder })
    }
}

/// What a stream follows.
#[derive(Debug)]
struct Following {
    cache: Cache,
    keys: Keys,
    changes: mpsc::Sender<CacheChange>,
}

/// Hands the events of a watch to a stream.
#[derive(Debug)]
struct Forwarder {
    cache: Cache,
    changes: mpsc::Sender<CacheChange>,
}

#[actor(crate = starlings_runtime, spawnable = false)]
impl Forwarder {
    async fn init(following: Following, cx: &mut Cx<Self>) -> Result<Self, CacheError> {
        let Following { cache, keys, changes } = following;
        let pid: AnyPid = cx.pid().as_ref().clone();
        // Before it is known that the cache is open: whoever closes it sees this, or this sees that it is closed.
        cache.driver.effects().streams.lock().insert(pid.serial(), pid.clone());
        let (_, snapshot) = cache.watch_keys(keys, &pid)?;
        // There is room: it is the first.
        let _ = changes.send(CacheChange::Snapshot(snapshot)).await;
        Ok(Self { cache, changes })
    }

    #[info]
    async fn changed(&mut self, changed: CacheChanged, cx: &mut Cx<Self>) {
        let CacheChanged { key, value, .. } = changed;
        let change = match value {
            Some(value) => CacheChange::Set { key, value },
            None => CacheChange::Removed { key },
        };
        self.forward(change, cx).await;
    }

    #[info]
    async fn lagged(&mut self, lagged: CacheLagged, cx: &mut Cx<Self>) {
        self.forward(CacheChange::Snapshot(lagged.entries), cx).await;
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        self.cache.driver.effects().streams.lock().remove(&cx.pid().as_ref().serial());
    }
}

impl Forwarder {
    async fn forward(&mut self, change: CacheChange, cx: &mut Cx<Self>) {
        if self.changes.send(change).await.is_err() {
            cx.stop(ExitReason::Normal);
        }
    }
}
