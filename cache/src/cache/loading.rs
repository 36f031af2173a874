//! Read-through loading of missing values, with one load shared by all callers on a node.

use std::any::Any;
use std::error::Error;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::ordered::OrdMap;
use tokio::sync::watch;
use tokio::task::coop::consume_budget;

use starlings_runtime::Escaped;

use super::{Cache, CacheEntry, CacheError};
use crate::proto::Load;
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts};
use crate::proto::state::{Outbox, Put, State};

/// The latest load in progress for each key.
#[derive(Default)]
pub(super) struct Loads(Mutex<OrdMap<String, (Load, watch::Receiver<Outcome>)>>);

/// The result of a load, or `None` while it is in progress.
type Outcome = Option<Result<CacheEntry, Arc<dyn Any + Send + Sync>>>;

/// The error of `Cache::get_or_load`: the value could be neither read nor loaded.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum LoadError<E> {
    /// The `load` function failed. All callers that waited for it get the same error, and the next caller loads again.
    Load(Arc<E>),
    /// The cache rejected the loaded value, or holds a value of another type.
    Cache(CacheError),
}

// Not derived: thiserror infers no bound for a field within `Escaped`.
impl<E: fmt::Display> fmt::Display for LoadError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Load(error) => write!(f, "loading the value failed: {}", Escaped(error)),
            Self::Cache(error) => error.fmt(f),
        }
    }
}

impl<E: fmt::Debug + fmt::Display> Error for LoadError<E> {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Load(_) => None,
            Self::Cache(error) => error.source(),
        }
    }
}

impl<E> From<CacheError> for LoadError<E> {
    fn from(error: CacheError) -> Self {
        Self::Cache(error)
    }
}

/// The guard of the caller that performs a load. If it is dropped without a result, another caller takes over.
struct Loading<'a> {
    cache: &'a Cache,
    key: &'a str,
    load: Load,
    outcome: watch::Sender<Outcome>,
}

/// A caller's role in the load of a key.
enum Joined<'a> {
    /// The caller performs the load.
    Loader(Loading<'a>),
    /// The caller waits for the outcome of another caller's load.
    Waiter(watch::Receiver<Outcome>),
}

impl Loading<'_> {
    /// Ends the load and stores its value, unless the key was written or removed in the meantime.
    fn end(&self, put: Option<&Put<'_>>) -> Result<(), CacheError> {
        let load = self.load;
        let key = self.key.as_bytes();
        let end = |state: &mut State, now, outbox: &mut Outbox| {
            state.end_load(now, load, key, put, outbox)
        };
        Ok(self.cache.apply(end)??)
    }
}

impl Drop for Loading<'_> {
    fn drop(&mut self) {
        let _ = self.end(None);
        let mut loads = self.cache.loads.0.lock();
        if loads.get(self.key).is_some_and(|(load, _)| *load == self.load) {
            loads.remove(self.key);
        }
    }
}

/// # Loading missing values
impl Cache {
    /// Starts a load, or joins the one in progress. A load that began before the key was last written or removed is not
    /// joined, and serves only the callers that already wait for it.
    fn join<'a>(&'a self, key: &'a str) -> Result<Joined<'a>, CacheError> {
        let mut loads = self.loads.0.lock();
        if let Some((load, waiting)) = loads.get(key)
            && !self.driver.read(|state| state.is_outdated(*load))
        {
            return Ok(Joined::Waiter(waiting.clone()));
        }
        let load = self.apply(|state, now, _| state.begin_load(now, key.as_bytes()))?;
        let (outcome, receiver) = watch::channel(None);
        loads.insert(key.to_owned(), (load, receiver));
        Ok(Joined::Loader(Loading { cache: self, key, load, outcome }))
    }

    /// Returns the value of a key. On a miss, calls `load` and caches its result (read-through).
    ///
    /// If several callers on this node miss the same key at once, one of them loads, and the others wait for its result.
    /// If that caller panics or is cancelled, another one loads. Loads on different nodes are not merged.
    ///
    /// The loaded value is not cached if the key was written or removed during the load, on any node, because the value
    /// may be stale. To invalidate a key, therefore change the database first, and then remove the key.
    ///
    /// Give `load` a timeout, because other callers wait for it. It must not load the same key, or it waits for itself.
    ///
    /// # Errors
    /// Any [`LoadError`].
    ///
    /// # Cancel safety
    /// If the future is dropped, nothing is cached, and another caller loads.
    pub async fn get_or_load<T, E>(
        &self,
        key: &str,
        load: impl Future<Output = Result<T, E>>,
    ) -> Result<T, LoadError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Send + Sync + 'static,
    {
        self.read_or_load(key, None, load).await
    }

    /// Like [`Cache::get_or_load`], but a loaded value expires after `ttl`.
    ///
    /// # Errors
    /// Any [`LoadError`].
    ///
    /// # Cancel safety
    /// The same as [`Cache::get_or_load`].
    pub async fn get_or_load_with_ttl<T, E>(
        &self,
        key: &str,
        ttl: Duration,
        load: impl Future<Output = Result<T, E>>,
    ) -> Result<T, LoadError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Send + Sync + 'static,
    {
        self.read_or_load(key, Some(ttl), load).await
    }

    async fn read_or_load<T, E>(
        &self,
        key: &str,
        ttl: Option<Duration>,
        load: impl Future<Output = Result<T, E>>,
    ) -> Result<T, LoadError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Send + Sync + 'static,
    {
        loop {
            // A hit awaits nothing else, and a loop of hits must let other tasks run.
            consume_budget().await;
            if let Some(value) = self.get(key)? {
                return Ok(value);
            }
            let mut waiting = match self.join(key)? {
                Joined::Loader(loading) => {
                    // The key may have been written between the first lookup and the start of the load.
                    return match self.get(key)? {
                        Some(value) => Ok(value),
                        None => self.load(loading, ttl, load).await,
                    };
                }
                Joined::Waiter(waiting) => waiting,
            };
            // A channel that closes without an outcome means that the load was abandoned.
            let Ok(outcome) = waiting.wait_for(Option::is_some).await.map(|it| it.clone()) else {
                continue;
            };
            match outcome {
                Some(Ok(entry)) => return Ok(entry.read()?),
                Some(Err(error)) => {
                    // The caller that loaded this key may use a different error type.
                    if let Ok(error) = error.downcast::<E>() {
                        return Err(LoadError::Load(error));
                    }
                }
                None => {}
            }
        }
    }

    async fn load<T, E>(
        &self,
        loading: Loading<'_>,
        ttl: Option<Duration>,
        load: impl Future<Output = Result<T, E>>,
    ) -> Result<T, LoadError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Send + Sync + 'static,
    {
        match load.await {
            Ok(value) => {
                let (bytes, form) = self.encode(&value)?;
                let key = loading.key.as_bytes();
                loading.end(Some(&Put { value: &bytes, form, ttl }))?;
                // The value may not have been stored, or may have been evicted. The waiting callers get it anyway.
                let Some(entry) = self.entry(key) else {
                    let dot = Dot::NONE;
                    let stamp = Stamp::default();
                    let end = None;
                    let parts = Parts { dot, stamp, form, end, key, value: &bytes };
                    let entry = CacheEntry(Entry::new(&parts));
                    loading.outcome.send_replace(Some(Ok(entry)));
                    return Ok(value);
                };
                loading.outcome.send_replace(Some(Ok(entry.clone())));
                Ok(entry.read()?)
            }
            Err(error) => {
                let error = Arc::new(error);
                let shared: Arc<dyn Any + Send + Sync> = Arc::clone(&error) as _;
                loading.outcome.send_replace(Some(Err(shared)));
                Err(LoadError::Load(error))
            }
        }
    }
}

impl fmt::Debug for Loads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Loads").field(&self.0.lock().len()).finish()
    }
}
