//! A cache with a file: it starts with the contents of the file, and an actor saves its changes periodically.
//!
//! Invariant: a change is in the file, in the state, or in the save that is under way. A save that fails or panics therefore
//! loses nothing. [`Cache::saved`] and the last save do not depend on the actor.
//!
//! Files use `redb`, because SQLite and RocksDB need a C compiler.

mod file;
mod saves;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::disk::{self, Failure};
use starlings_runtime::internal::services::{NodeForServices, Problem, RetryPolicy};
use starlings_runtime::{ChildSpec, Cx, Escaped, Node, Shutdown, Timeout, actor, spec};
use tokio::sync::Mutex;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::open::{self, OpenCache};
use super::{Cache, CacheError};
use crate::proto::state::State;
use saves::Saves;

/// How often changes are saved.
const SAVE_INTERVAL: Duration = Duration::from_millis(200);

/// How often to check that the file is still at its path while there is nothing to save.
const MOVE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The longest time between two attempts to save while the disk rejects the writes.
const RETRY_MAX: Duration = Duration::from_secs(10);

/// The file of an open cache.
#[derive(Debug, Clone)]
pub(super) struct CacheFile {
    /// The path as the program gave it.
    path: PathBuf,
    /// The absolute path, with symbolic links resolved.
    resolved_path: PathBuf,
    /// `None` once the cache is closed, which unlocks the file. Callers wait for this lock without occupying a thread.
    saves: Arc<Mutex<Option<Saves>>>,
}

/// Creates a cache with the contents of its file.
pub(super) async fn load(
    node: &Node,
    name: &str,
    start: u64,
    path: &Path,
) -> Result<OpenCache, CacheError> {
    let load = {
        let node = node.clone();
        let name = name.to_owned();
        let path = path.to_owned();
        move || {
            let (state, kept, mark) = file::load(&path, &name, &node, start)?;
            let resolved_path = kept.path().to_owned();
            let saves = Arc::new(Mutex::new(Some(Saves::new(kept, mark))));
            let file = Some(CacheFile { path, resolved_path, saves });
            Ok(OpenCache { cache: Cache::new(&node, &name, state), file })
        }
    };
    blocking(node, load).await.map_err(|why| refused(path, &*why))
}

fn refused(path: &Path, why: &dyn std::fmt::Display) -> CacheError {
    CacheError::Storage { path: path.display().to_string(), why: why.to_string() }
}

impl OpenCache {
    /// Checks that a path leads to the file of this cache.
    pub(super) fn check_file(&self, path: &Path) -> Result<(), CacheError> {
        let platform = self.cache.driver.node().platform();
        let is_at = |file: &CacheFile| {
            disk::place_on(platform, path)
                .is_ok_and(|resolved_path| resolved_path == file.resolved_path)
        };
        if self.file.as_ref().is_some_and(is_at) {
            return Ok(());
        }
        Err(refused(
            path,
            &"the cache is already open without this file: add `stored_in` where the cache is first opened",
        ))
    }
}

impl CacheFile {
    /// The actor that saves the changes of a cache to this file.
    pub(super) fn saver(&self, cache: &Cache) -> ChildSpec {
        let target = Target { cache: cache.clone(), file: self.clone() };
        // A save takes as long as the disk does.
        spec::<Saver>(target).shutdown(Shutdown::Infinity)
    }

    /// The size of the file, or `None` if it is not on a real disk.
    pub(super) fn bytes(&self) -> Option<u64> {
        std::fs::metadata(&self.resolved_path).ok().map(|metadata| metadata.len())
    }

    /// Saves what has changed. If that fails, the changes are kept for the next save.
    pub(super) async fn save(&self, cache: &Cache) -> Result<(), CacheError> {
        let mut saves = Arc::clone(&self.saves).lock_owned().await;
        if saves.is_none() {
            return Err(CacheError::NotOpen(cache.name().to_owned()));
        }
        cache.driver.node().platform().disk_latency().await;
        let saved = cache.clone();
        let save = move || saves.as_mut().map_or(Ok(()), |saves| saves.save(&saved));
        blocking(cache.driver.node(), save).await.map_err(|error| {
            let path = Escaped(self.path.display());
            let why = format_args!("{path}: {error}");
            starlings_runtime::report_error!(cache.driver.node(), Problem::error("CacheNotSaved", cache.name(), &why),
                "cannot save a cache's changes to its file", cache = cache.name(), %path, error = %Escaped(&error));
            refused(&self.path, &error)
        })
    }

    /// Saves what has changed, closes the database so that it opens quickly next time, and unlocks the file, even if the
    /// save fails.
    pub(super) async fn save_last(&self, cache: &Cache) -> Result<(), CacheError> {
        let saved = self.save(cache).await;
        let mut saves = Arc::clone(&self.saves).lock_owned().await;
        let close = move || {
            if let Some(mut saves) = saves.take() {
                saves.close();
            }
            Ok(())
        };
        let _ = blocking(cache.driver.node(), close).await;
        saved
    }

    async fn is_moved(&self, node: &Node) -> bool {
        let saves = Arc::clone(&self.saves).lock_owned().await;
        let check = move || Ok(saves.as_ref().is_some_and(|saves| !saves.is_in_place()));
        blocking(node, check).await.unwrap_or(true)
    }
}

/// # Saving to a file
impl Cache {
    /// Waits until all changes that this node has made or received so far are on disk.
    ///
    /// # Errors
    /// `Storage` if the file cannot be written; the save is retried, as [`CacheOpening::stored_in`] describes. `NoFile` if
    /// the cache was opened without a file, and `NotOpen`.
    ///
    /// [`CacheOpening::stored_in`]: super::CacheOpening::stored_in
    pub async fn saved(&self) -> Result<(), CacheError> {
        consume_budget().await;
        self.check_open()?;
        let open = open::of(self).ok_or_else(|| CacheError::NotOpen(self.name().to_owned()))?;
        let file = open.file.ok_or_else(|| CacheError::NoFile(self.name().to_owned()))?;
        file.save(self).await
    }
}

/// It is time to save.
#[derive(Debug)]
struct Elapsed;

/// Which cache is saved where.
#[derive(Debug, Clone)]
struct Target {
    cache: Cache,
    file: CacheFile,
}

/// Saves the changes of a cache periodically.
#[derive(Debug)]
struct Saver {
    target: Target,
    timeout: Option<Timeout>,
    /// The time until the next save. It grows while saves fail.
    pause: Duration,
    /// When it was last checked that the file is still at its path.
    checked_at: Instant,
}

#[actor(built_in = true, crate = starlings_runtime, spawnable = false)]
impl Saver {
    fn init(target: Target, cx: &mut Cx<Self>) -> Self {
        let timeout = Some(cx.timeout(SAVE_INTERVAL, Elapsed));
        Self { target, timeout, pause: SAVE_INTERVAL, checked_at: Instant::now() }
    }

    #[info]
    async fn elapsed(&mut self, _elapsed: Elapsed, cx: &mut Cx<Self>) {
        let is_due = self.target.cache.driver.read(State::has_unsaved) || self.is_moved().await;
        let is_saved = !is_due || self.target.file.save(&self.target.cache).await.is_ok();
        let policy = RetryPolicy::new(SAVE_INTERVAL, RETRY_MAX);
        self.pause = if is_saved { policy.first } else { policy.pause_after(self.pause) };
        self.timeout = Some(cx.timeout(self.pause, Elapsed));
    }
}

impl Saver {
    /// Checks from time to time whether the file was moved, even though nothing has changed.
    async fn is_moved(&mut self) -> bool {
        if self.checked_at.elapsed() < MOVE_CHECK_INTERVAL {
            return false;
        }
        self.checked_at = Instant::now();
        self.target.file.is_moved(self.target.cache.driver.node()).await
    }
}

/// Runs work that may block or panic.
async fn blocking<T: Send + 'static>(
    node: &Node,
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    node.platform().spawn_blocking(work).await.map_err(Failure::from).flatten()
}
