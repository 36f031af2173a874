//! How a program opens a cache: [`OpenCaches`], and the options of [`CacheOpening`].

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use starlings_runtime::{BoxFuture, Node};

use super::open::{Options, named, open, until_first_ready};
use super::{Cache, CacheError};
use crate::proto::Limit;

/// A request to open a cache, returned by [`OpenCaches::open_cache`]. Set its options, then await it.
#[must_use = "the cache is not opened until this is awaited"]
pub struct CacheOpening {
    node: Node,
    name: String,
    options: Options,
    waits: bool,
    opening: Option<BoxFuture<'static, Result<Cache, CacheError>>>,
}

impl CacheOpening {
    /// Returns the cache without waiting for the entries of other replicas, which arrive in the background.
    ///
    /// Use this only if a missing entry does no harm, as when it is loaded again. Until the entries have arrived, a key that you
    /// create with `put_if_absent` or `update` loses to the value that other nodes have.
    ///
    /// The opening still waits until each connected node knows of the new replica, or has been silent for 1 s.
    pub const fn without_waiting(mut self) -> Self {
        self.waits = false;
        self
    }

    /// Limits this node's replica to this many entries, by evicting those that are rarely read.
    ///
    /// Eviction is local: the entries stay on other nodes, and are not treated as removed.
    ///
    /// Entries are chosen by S3-FIFO, not LRU. To avoid losing a write, the node delays evicting it until the other
    /// replicas have received it, within a separate memory limit. If a lost replica has a limit itself, the node waits only
    /// 10 s for it, so that replica may miss entries for which it had room.
    ///
    /// On this node, `update`, `put_if_absent` and `get_or_load` treat an evicted key as absent. A loaded value replaces the value
    /// on all nodes. An update loses if any replica still has the value, which this node then gets again.
    ///
    /// While a replica without a limit is disconnected, the others exceed their limits to keep the writes that it lacks. If you
    /// mix limited and unlimited replicas, keep at least two unlimited ones, or removed entries can reappear after a long
    /// disconnection.
    pub const fn max_entries(mut self, entries: u64) -> Self {
        self.options.limit = Some(Limit::Entries(entries));
        self
    }

    /// Like [`CacheOpening::max_entries`], but limits the size: the bytes of keys and values, plus 64 for each entry. An
    /// entry that is larger than the limit is sent to other nodes, but not kept on this one.
    pub const fn max_bytes(mut self, bytes: u64) -> Self {
        self.options.limit = Some(Limit::Bytes(bytes));
        self
    }

    /// Evicts entries that have not been read or written on this node for this long, up to an eighth of that time late.
    ///
    /// Eviction is local: the entries stay on other nodes, and are not treated as removed. Counters are not evicted.
    pub const fn max_idle(mut self, longest: Duration) -> Self {
        self.options.idle = Some(longest);
        self
    }

    /// Persists this node's replica in a file, which is created if it does not exist. Needs the feature `durable`.
    ///
    /// After a restart, the node loads the file, and receives the changes that it missed from other nodes. Opening fails if
    /// the cache is already open without this file.
    ///
    /// Changes are saved in batches every 200 ms, so a crash loses the latest ones unless another node has them.
    /// [`Cache::saved`] waits until they are on disk. If the disk is full, the cache logs that, keeps working, and saves
    /// later.
    ///
    /// A new file is readable only by the user that runs the process. A damaged file is refused and left unchanged. If the
    /// file is moved or removed while the cache is open, it is created again.
    ///
    /// To replace a damaged file, move it away, and the node refills its replica from other nodes. Copy the file only
    /// while the cache is closed, or the copy may fail to load. If the node's clock is ahead when it loads the file,
    /// entries expire early on all nodes.
    #[cfg(feature = "durable")]
    pub fn stored_in(mut self, file: impl Into<std::path::PathBuf>) -> Self {
        self.options.file = Some(file.into());
        self
    }
}

impl Future for CacheOpening {
    type Output = Result<Cache, CacheError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { node, name, options, waits, opening } = self.get_mut();
        let open = || -> BoxFuture<'static, _> {
            let opened = open(node.clone(), std::mem::take(name), std::mem::take(options));
            let waits = *waits;
            Box::pin(async move {
                let cache = opened.await?;
                if waits {
                    until_first_ready(&cache).await?;
                }
                Ok(cache)
            })
        };
        opening.get_or_insert_with(open).as_mut().poll(cx)
    }
}

impl fmt::Debug for CacheOpening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CacheOpening").field(&self.name).finish()
    }
}

/// Adds methods to `Node` that open and look up caches.
pub trait OpenCaches {
    /// Opens a cache: creates a replica on this node, and waits until that has copied the entries of the existing replicas.
    ///
    /// Opening the same name again returns the same cache, and does not wait again. A replica that falls silent during the
    /// copy is awaited for the heartbeat timeout, and for 10 s more. The spawn of an actor that waits here in `init` does not
    /// time out meanwhile, although a call that waits for that actor may.
    ///
    /// The future has methods that set options, such as a size limit. To open a cache before the node meets its peers, call
    /// `cache` on the node's builder.
    ///
    /// Avoid names that start with `starlings.`, which the library uses for its own caches.
    ///
    /// # Cancel safety
    /// Once polled, the opening continues even if the future is dropped. [`OpenCaches::cache`] finds the cache only
    /// after the opening has completed.
    ///
    /// # Errors
    /// `BadName`, `Hidden` and `NotStarted`; `Storage` if its file cannot be used; `Incomplete` if the copy makes no progress for 30 s;
    /// `NotOpen` if the cache is closed during the copy.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/node/open_cache.md"))]
    fn open_cache(&self, name: &str) -> CacheOpening;

    /// Returns a cache that is already open on this node.
    ///
    /// # Errors
    /// `NotOpen`.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/node/cache.md"))]
    fn cache(&self, name: &str) -> Result<Cache, CacheError>;
}

impl OpenCaches for Node {
    fn open_cache(&self, name: &str) -> CacheOpening {
        let name = name.to_owned();
        let options = Options::default();
        CacheOpening { node: self.clone(), name, options, waits: true, opening: None }
    }

    fn cache(&self, name: &str) -> Result<Cache, CacheError> {
        let open = named(self, name).ok_or_else(|| CacheError::NotOpen(name.to_owned()))?;
        Ok(open.cache)
    }
}
