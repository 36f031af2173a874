//! The caches that are open on a node, and the supervisor of their servers.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_replication::{Cell, Reports, Service, Services, child};
use starlings_runtime::{
    BoxFuture, ChildError, ChildSpec, Cx, ExitReason, Node, Pid, StartChildError, Supervisor,
    SupervisorSpec, actor, spec,
};

#[cfg(feature = "durable")]
use super::storing::CacheFile;
use super::wall::wall_ms;
use super::{CACHE_NAME_BYTES_MAX, Cache, CacheError, CacheStats};
use crate::proto::Limit;
use crate::proto::state::{Now, State};

/// The local name of the supervisor of the open caches.
const SUPERVISOR: &str = "starlings.caches";

/// The caches of one node, kept with it.
#[derive(Debug, Default)]
struct Caches {
    open: Mutex<BTreeMap<String, Cache>>,
    /// How many were opened.
    starts: Mutex<u64>,
    turn: tokio::sync::Mutex<()>,
    /// Where caches are saved, by name.
    #[cfg(feature = "durable")]
    files: Mutex<BTreeMap<String, CacheFile>>,
}

/// How a cache is opened.
#[derive(Debug, Clone, Default)]
struct Options {
    limit: Option<Limit>,
    idle: Option<Duration>,
    #[cfg(feature = "durable")]
    file: Option<std::path::PathBuf>,
}

/// A cache that is being opened, with options: await it. Made by [`OpenCaches::open_cache`].
#[must_use = "the cache is opened when this is awaited"]
pub struct CacheOpening {
    node: Node,
    name: String,
    options: Options,
    opening: Option<BoxFuture<'static, Result<Cache, CacheError>>>,
}

impl CacheOpening {
    /// Bounds the cache on this node: beyond so many entries, those go that are seldom read. They stay on other nodes,
    /// and nobody takes them for removed.
    pub const fn max_entries(mut self, entries: u64) -> Self {
        self.options.limit = Some(Limit::Entries(entries));
        self
    }

    /// As [`CacheOpening::max_entries`], by the bytes of keys and values, and 64 for each entry. An entry that is larger
    /// than the bound is put for other nodes alone.
    pub const fn max_bytes(mut self, bytes: u64) -> Self {
        self.options.limit = Some(Limit::Bytes(bytes));
        self
    }

    /// Has entries go here that nobody has read or written on this node for so long, an eighth of it more at most. They
    /// stay on other nodes, and nobody takes them for removed. Counters stay.
    pub const fn max_idle(mut self, longest: Duration) -> Self {
        self.options.idle = Some(longest);
        self
    }

    /// Keeps what this node has of the cache in a file, which is made if it is not there. The node begins with it when
    /// it is started again, and gets from others what has changed meanwhile. A cache that is open without the file is
    /// refused.
    ///
    /// Needs the feature `durable`.
    ///
    /// Changes are saved every 200 ms, together: a crash loses the latest, unless another node has them.
    /// [`Cache::saved`] waits until they are on disc. A disc that is full is logged; the cache goes on, and saves later.
    ///
    /// Only the user of the process can read a new file. One that is damaged is refused, and stays as it is. One that is
    /// moved or removed while the cache is open is made again.
    #[cfg(feature = "durable")]
    pub fn stored_in(mut self, file: impl Into<std::path::PathBuf>) -> Self {
        self.options.file = Some(file.into());
        self
    }
}

impl Future for CacheOpening {
    type Output = Result<Cache, CacheError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { node, name, options, opening } = self.get_mut();
        let open = || -> BoxFuture<'static, _> {
            Box::pin(open(node.clone(), std::mem::take(name), std::mem::take(options)))
        };
        opening.get_or_insert_with(open).as_mut().poll(cx)
    }
}

impl fmt::Debug for CacheOpening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CacheOpening").field(&self.name).finish()
    }
}

async fn open(node: Node, name: String, options: Options) -> Result<Cache, CacheError> {
    if name.is_empty() || name.len() > CACHE_NAME_BYTES_MAX {
        return Err(CacheError::BadName);
    }
    let caches = node.extension(Caches::default);
    // One after the other: two that open the same cache at once get the same one.
    let turn = caches.turn.lock().await;
    let known = caches.open.lock().get(&name).cloned();
    let is_new = known.is_none();
    let start_number = caches.next_start(&node);
    #[cfg(feature = "durable")]
    let known = match (known, &options.file) {
        (None, Some(path)) => {
            let opened = super::storing::open(&node, &name, start_number, path.clone()).await?;
            caches.files.lock().insert(name.clone(), opened.1);
            Some(opened.0)
        }
        (Some(cache), Some(path)) => {
            let file = caches.files.lock().get(&name).cloned();
            if !file.is_some_and(|file| file.is_at(path)) {
                let why = "the cache is open without it: name the file where it is opened first";
                return Err(super::storing::refused(path, &why));
            }
            Some(cache)
        }
        (known, None) => known,
    };
    let make = || Cache::new(&node, &name, State::new(node.instance().clone(), start_number));
    let cache = known.unwrap_or_else(make);
    let wall_ms = wall_ms();
    cache.driver.apply(|state, at, _| state.note_time(Now { at, wall_ms }));
    // First noted, and then started: if this future is dropped, the next one goes on.
    caches.open.lock().insert(name.clone(), cache.clone());
    limit(&cache, &options);
    let started = start(&node, &cache).await;
    if started.is_err() && is_new {
        let _ = stop(&node, &caches, &name).await;
    }
    started?;
    drop(turn);
    if is_new {
        // From now on, others count this replica, and this one those that were opened before.
        Services::of(&node).known().await;
    }
    Ok(cache)
}

fn limit(cache: &Cache, options: &Options) {
    if let Some(limit) = options.limit {
        cache.driver.apply(|state, _, outbox| state.limit(limit, outbox));
    }
    if let Some(idle) = options.idle {
        cache.driver.apply(|state, now, _| state.limit_idle(now, idle));
    }
}

/// The caches of a node.
pub trait OpenCaches {
    /// Opens a cache: this node gets a replica, which fills from those there are.
    ///
    /// Opening it again gives the same one. Returns when local reads and writes work, and connected nodes know of it, or
    /// have been silent for 1 s; [`Cache::ready`] waits for the entries of other replicas.
    ///
    /// The future has methods that set options, such as a bound.
    ///
    /// # Errors
    /// `BadName` and `NotStarted`; `Storage` if its file cannot be used.
    fn open_cache(&self, name: &str) -> CacheOpening;

    /// A cache that is open here.
    ///
    /// # Errors
    /// `NotOpen`.
    fn cache(&self, name: &str) -> Result<Cache, CacheError>;
}

impl OpenCaches for Node {
    fn open_cache(&self, name: &str) -> CacheOpening {
        let (name, options) = (name.to_owned(), Options::default());
        CacheOpening { node: self.clone(), name, options, opening: None }
    }

    fn cache(&self, name: &str) -> Result<Cache, CacheError> {
        let caches = self.extension(Caches::default);
        let open = caches.open.lock().get(name).cloned();
        open.ok_or_else(|| CacheError::NotOpen(name.to_owned()))
    }
}

impl Caches {
    /// A number above all earlier ones of this life of the node. Its lower half is random: should another life have the
    /// same incarnation, its writes are not taken for those of this one.
    fn next_start(&self, node: &Node) -> u64 {
        let mut starts = self.starts.lock();
        *starts += 1;
        let random = RandomState::new().hash_one(node.instance());
        (*starts << 32) | (random >> 32)
    }
}

/// The supervisor of the servers of open caches, to stand under the supervisor of the node's own services.
#[must_use]
pub fn children() -> ChildSpec {
    let keeper = spec::<Reopener>(()).id("reopener").transient();
    SupervisorSpec::one_for_one().name(SUPERVISOR).child(keeper).into_child("caches")
}

/// Adds the report `caches` to a node.
#[doc(hidden)]
pub fn add_reports(node: &Node) {
    let columns = &["cache", "entries", "bytes", "replicas", "behind", "unsaved", "hits", "misses"];
    Reports::of(node).add_blocking("caches", columns, |node, rows| {
        let open = node.find_extension::<Caches>().map(|caches| caches.open.lock().clone());
        for (name, cache) in open.into_iter().flatten() {
            let CacheStats { entries, hits, misses, unsaved, replicas, behind } = cache.stats();
            let behind = behind.iter().map(|(_, lacks)| *lacks).max().unwrap_or(0);
            let mut row = vec![name.into()];
            row.extend([entries, cache.table.bytes(), replicas].map(Cell::from));
            row.extend([behind.into(), unsaved.into(), hits.into(), misses.into()]);
            rows.push(row);
        }
    });
}

fn supervisor(node: &Node) -> Result<Pid<Supervisor>, CacheError> {
    let found = node.whereis(SUPERVISOR).ok_or(CacheError::NotStarted(ExitReason::NoProc))?;
    Ok(node.pid(&found))
}

/// Starts the server of an open cache; does nothing if it runs.
async fn serve(node: &Node, cache: &Cache) -> Result<(), CacheError> {
    let service = cache.service();
    let child = child(cache.name(), move |_| Arc::clone(&service));
    match supervisor(node)?.start_child(child).await {
        Ok(_) | Err(StartChildError::Refused(ChildError::AlreadyPresent(_))) => Ok(()),
        Err(error) => Err(CacheError::NotStarted(ExitReason::error(error))),
    }
}

/// Starts what runs for an open cache; does nothing if it runs.
async fn start(node: &Node, cache: &Cache) -> Result<(), CacheError> {
    serve(node, cache).await?;
    #[cfg(feature = "durable")]
    {
        if let Some(file) = file_of(node, cache.name()) {
            super::storing::keep(&supervisor(node)?, cache, file).await?;
        }
    }
    Ok(())
}

/// Where a cache is saved.
#[cfg(feature = "durable")]
pub(super) fn file_of(node: &Node, name: &str) -> Option<CacheFile> {
    node.extension(Caches::default).files.lock().get(name).cloned()
}

/// Closes a cache in a task of its own: a caller that gives up would leave one that is listed, and has no server.
pub(super) async fn close(node: &Node, name: &str) -> Result<(), CacheError> {
    let (own, name) = (node.clone(), name.to_owned());
    let closed = node.run(async move { save_and_stop(&own, &name).await });
    closed.await.unwrap_or_else(|error| Err(CacheError::NotStarted(ExitReason::error(error))))
}

/// If the file of the cache does not take the latest changes, the cache stays open.
async fn save_and_stop(node: &Node, name: &str) -> Result<(), CacheError> {
    let caches = node.extension(Caches::default);
    let _turn = caches.turn.lock().await;
    #[cfg(feature = "durable")]
    if let Ok(cache) = node.cache(name)
        && let Err(error @ CacheError::Storage { .. }) = cache.saved().await
    {
        return Err(error);
    }
    stop(node, &caches, name).await
}

/// Stops what runs for a cache, and forgets the cache.
async fn stop(node: &Node, caches: &Caches, name: &str) -> Result<(), CacheError> {
    let supervisor = supervisor(node)?;
    let gone = |error| CacheError::NotStarted(ExitReason::error(error));
    // The one that saves it last, if it has a file: then nothing is written any more.
    for child in [name.to_owned(), format!("{name}/file")] {
        if supervisor.terminate_child(child.clone()).await.map_err(gone)?.is_ok() {
            let _ = supervisor.delete_child(child).await.map_err(gone)?;
        }
    }
    let closed = caches.open.lock().remove(name);
    if let Some(cache) = closed {
        cache.end_streams();
    }
    #[cfg(feature = "durable")]
    caches.files.lock().remove(name);
    Ok(())
}

/// How long a killed server is waited for. It ends at its next await point, of which it has many: one
/// that takes longer blocks its thread.
const ENDING_MAX: Duration = Duration::from_secs(5);

/// Starts the servers of all open caches again, when their supervisor has been restarted.
#[derive(Debug)]
struct Reopener;

#[actor(crate = starlings_runtime)]
impl Reopener {
    fn init(cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.pid().reopen().map_err(ExitReason::error)?;
        Ok(Self)
    }

    #[cast]
    async fn reopen(&mut self, cx: &mut Cx<Self>) -> Result<(), ExitReason> {
        let caches = cx.node().extension(Caches::default);
        let open: Vec<_> = caches.open.lock().values().cloned().collect();
        for cache in open {
            if start(cx.node(), &cache).await.is_err() {
                // The server of the supervisor before was killed with it, but may not have ended yet,
                // and holds the name that its successor needs.
                if let Some(ending) = cx.node().whereis(Service::name(&*cache.driver)) {
                    let _ = tokio::time::timeout(ENDING_MAX, cx.node().monitor(&ending)).await;
                }
                start(cx.node(), &cache).await?;
            }
        }
        cx.stop(ExitReason::Normal);
        Ok(())
    }
}
