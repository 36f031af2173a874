//! Loads of missing values: one for all callers on a node.

use std::any::Any;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::task::coop::consume_budget;

use starlings_runtime::Plain;

use super::{Cache, CacheEntry, CacheError};
use crate::proto::Load;
use crate::proto::clock::Stamp;
use crate::proto::entry::{Dot, Entry, Parts};
use crate::proto::state::{Outbox, Put, State};

/// The loads that are under way, by key: the latest of each.
#[derive(Default)]
pub(super) struct Loads(Mutex<BTreeMap<String, (Load, watch::Receiver<Outcome>)>>);

/// What came of a load, once it is over.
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

// Not derived: thiserror infers no bound for a field within `Plain`.
impl<E: fmt::Display> fmt::Display for LoadError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Load(error) => write!(f, "loading the value failed: {}", Plain(error)),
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

/// The one who loads. If it is dropped, another caller takes over.
struct Loading<'a> {
    cache: &'a Cache,
    key: &'a str,
    load: Load,
    outcome: watch::Sender<Outcome>,
}

impl Loading<'_> {
    /// Puts what was loaded, unless the key was written or removed meanwhile.
    fn end(&self, put: Option<&Put<'_>>) -> Result<(), CacheError> {
        let (load, key) = (self.load, self.key.as_bytes());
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

impl Cache {
    /// Begins a load, or gives the one that is under way. A load that began before the key was written or removed is left to
    /// those who wait for it.
    fn join<'a>(
        &'a self,
        key: &'a str,
    ) -> Result<Result<Loading<'a>, watch::Receiver<Outcome>>, CacheError> {
        let mut loads = self.loads.0.lock();
        if let Some((load, waiting)) = loads.get(key)
            && !self.driver.read(|state| state.is_outdated(*load))
        {
            return Ok(Err(waiting.clone()));
        }
        let load = self.apply(|state, now, _| state.begin_load(now, key.as_bytes()))?;
        let (outcome, receiver) = watch::channel(None);
        loads.insert(key.to_owned(), (load, receiver));
        Ok(Ok(Loading { cache: self, key, load, outcome }))
    }

    /// Returns the value of a key. On a miss, calls `load` and caches its result (read-through).
    ///
    /// If several callers on this node miss the same key at once, one of them loads, and the others wait for its result.
    /// If that caller panics or is cancelled, another one loads.
    ///
    /// The loaded value is not cached if the key was written or removed during the load, on any node, because the value
    /// may be stale. To invalidate a key, therefore change the database first, and then remove the key.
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
    pub async fn get_or_load_for<T, E>(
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

    /// Returns the value of a key. On a miss, calls `load` and caches its result, with or without a time to live.
    ///
    /// # Errors
    /// Any [`LoadError`].
    #[deprecated = "use `get_or_load_for`, or `get_or_load` for an entry that does not expire"]
    pub async fn get_with<T, E>(
        &self,
        key: &str,
        ttl: Option<Duration>,
        load: impl Future<Output = Result<T, E>>,
    ) -> Result<T, LoadError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Send + Sync + 'static,
    {
        self.read_or_load(key, ttl, load).await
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
                Ok(loading) => {
                    // It may have been put between the two looks.
                    return match self.get(key)? {
                        Some(value) => Ok(value),
                        None => self.load(loading, ttl, load).await,
                    };
                }
                Err(waiting) => waiting,
            };
            // Without an outcome, the load was given up.
            let Ok(outcome) = waiting.wait_for(Option::is_some).await.map(|it| it.clone()) else {
                continue;
            };
            match outcome {
                Some(Ok(entry)) => return Ok(entry.read()?),
                Some(Err(error)) => {
                    // Somebody may load the same key with another type of error.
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
                // It may not have been put, or not be kept. Those who wait get it all the same.
                let Some(entry) = self.entry(key) else {
                    let (dot, stamp, end) = (Dot::NONE, Stamp::default(), None);
                    let parts = Parts { dot, stamp, form, end, key, value: &bytes };
                    let entry = CacheEntry(Entry::new(&parts, &mut Vec::new()));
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
