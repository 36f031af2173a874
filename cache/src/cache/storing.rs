//! A cache with a file: it begins with what that holds, and one actor saves what changes.
//!
//! Invariant: a change is in the file, or the state or the save that is under way has it. So a save that fails, or
//! panics, loses nothing.

mod file;
mod saves;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::disc::{self, Failure};
use starlings_runtime::{
    Backoff, CallError, ChildError, Cx, ExitReason, Node, Pid, Plain, Shutdown, StartChildError,
    Supervisor, Timeout, actor, spec,
};
use tokio::time::Instant;

use super::{Cache, CacheError};
use crate::proto::state::State;
use saves::Saves;

/// How often changes are saved.
const SAVE_INTERVAL: Duration = Duration::from_millis(200);

/// How often it is looked whether the file is still in its place, while nothing changes.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// Longest time between two tries while the disc does not take them.
const RETRY_MAX: Duration = Duration::from_secs(10);

/// The file of an open cache.
#[derive(Debug, Clone)]
pub(super) struct CacheFile {
    /// As the program named it.
    path: PathBuf,
    /// Where it lies.
    place: PathBuf,
    saves: Arc<Saves>,
}

impl CacheFile {
    /// Whether a path leads to it.
    pub(super) fn is_at(&self, path: &Path) -> bool {
        disc::place_of(path).is_ok_and(|place| place == self.place)
    }
}

/// Opens a cache with what its file holds.
pub(super) async fn open(
    node: &Node,
    name: &str,
    start: u64,
    path: PathBuf,
) -> Result<(Cache, CacheFile), CacheError> {
    let (opened, file, cache) = (node.clone(), path.clone(), name.to_owned());
    let load = move || {
        let (state, kept, mark) = file::load(&file, &cache, opened.instance(), start)?;
        let place = kept.path().to_owned();
        let file = CacheFile { path: file, place, saves: Arc::new(Saves::new(kept, mark)) };
        Ok::<_, Failure>((Cache::new(&opened, &cache, state), file))
    };
    apart(load).await.map_err(|why| refused(&path, &*why))
}

pub(super) fn refused(path: &Path, why: &dyn std::fmt::Display) -> CacheError {
    CacheError::Storage { path: path.display().to_string(), why: why.to_string() }
}

/// Has the changes of a cache saved from now on; does nothing if they are.
pub(super) async fn keep(
    supervisor: &Pid<Supervisor>,
    cache: &Cache,
    file: CacheFile,
) -> Result<(), CacheError> {
    let failed = |error| CacheError::NotStarted(ExitReason::error(error));
    let child = spec::<Keeper>(Keeping { cache: cache.clone(), file });
    let backoff = Backoff::new(SAVE_INTERVAL, RETRY_MAX);
    let child = child.id(format!("{}/file", cache.name())).name(keeper_name(cache.name()));
    // The last save takes as long as the disc does.
    let child = child.backoff(backoff).shutdown(Shutdown::Infinity);
    match supervisor.start_child(child).await {
        Ok(_) | Err(StartChildError::Refused(ChildError::AlreadyPresent(_))) => Ok(()),
        Err(error) => Err(failed(error)),
    }
}

/// The local name of the actor that saves a cache.
fn keeper_name(cache: &str) -> String {
    format!("starlings.cache/{cache}/file")
}

impl Cache {
    /// Waits until everything that was put, changed or removed on this node before is on disc, and what it had got from
    /// others by then.
    ///
    /// # Errors
    /// `Storage` if the disc does not take it; it is tried again, see [`CacheOpening::stored_in`]. `NoFile` if the cache
    /// was opened without one, and `NotOpen`.
    ///
    /// [`CacheOpening::stored_in`]: super::CacheOpening::stored_in
    pub async fn saved(&self) -> Result<(), CacheError> {
        let node = self.driver.node();
        let closed = |_| CacheError::NotOpen(self.name().to_owned());
        self.driver.check_open().map_err(closed)?;
        let file = super::opening::file_of(node, self.name());
        let CacheFile { path, .. } =
            file.ok_or_else(|| CacheError::NoFile(self.name().to_owned()))?;
        loop {
            let keeper = node.whereis(&keeper_name(self.name()));
            let keeper = keeper.ok_or_else(|| refused(&path, &"it is being opened again"))?;
            match node.pid::<Keeper>(&keeper).save_now().await {
                // A save may take long. The next call waits for it too.
                Err(CallError::Timeout) => {}
                Err(error) => {
                    self.driver.check_open().map_err(closed)?;
                    return Err(refused(&path, &error));
                }
                Ok(saved) => return saved.map_err(|why| refused(&path, &why)),
            }
        }
    }
}

/// It is time to save.
#[derive(Debug)]
struct Elapsed;

/// Which cache is saved where.
#[derive(Debug, Clone)]
struct Keeping {
    cache: Cache,
    file: CacheFile,
}

/// Saves the changes of a cache, and the last of them when the node shuts down.
#[derive(Debug)]
struct Keeper {
    keeping: Keeping,
    timeout: Option<Timeout>,
    /// Wait after a save that failed.
    pause: Duration,
    /// When it was looked at the file last.
    looked_at: Instant,
}

#[actor(crate = starlings_runtime, spawnable = false)]
impl Keeper {
    fn init(keeping: Keeping, cx: &mut Cx<Self>) -> Self {
        let timeout = Some(cx.timeout(SAVE_INTERVAL, Elapsed));
        Self { keeping, timeout, pause: SAVE_INTERVAL, looked_at: Instant::now() }
    }

    #[info]
    async fn elapsed(&mut self, _elapsed: Elapsed, cx: &mut Cx<Self>) {
        let is_any = self.keeping.cache.driver.read(State::has_unsaved);
        let is_saved = !(is_any || self.is_moved().await) || self.save().await.is_ok();
        self.pause = if is_saved { SAVE_INTERVAL } else { RETRY_MAX.min(2 * self.pause) };
        self.timeout = Some(cx.timeout(self.pause, Elapsed));
    }

    #[call]
    async fn save_now(&mut self) -> Result<(), String> {
        self.save().await.map_err(|error| error.to_string())
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        let _ = self.save().await;
        let saves = Arc::clone(&self.keeping.file.saves);
        let _ = tokio::task::spawn_blocking(move || saves.close()).await;
    }
}

impl Keeper {
    /// Looks from time to time whether the file was moved, though nothing has changed.
    async fn is_moved(&mut self) -> bool {
        if self.looked_at.elapsed() < LOOK_INTERVAL {
            return false;
        }
        self.looked_at = Instant::now();
        let saves = Arc::clone(&self.keeping.file.saves);
        tokio::task::spawn_blocking(move || !saves.is_in_place()).await.unwrap_or(true)
    }

    /// Saves what has changed. If that fails, it is kept for the next time.
    async fn save(&self) -> Result<(), Failure> {
        let Keeping { cache, file } = self.keeping.clone();
        let (name, path) = (cache.name().to_owned(), file.path.clone());
        let saved = apart(move || file.saves.save(&cache)).await;
        if let Err(error) = &saved {
            let (cache, path, error) = (name, Plain(path.display()), Plain(error));
            tracing::error!(cache, %path, %error, "the changes of a cache are not saved");
        }
        saved
    }
}

/// Runs what may block, or panic.
async fn apart<T: Send + 'static>(
    act: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(act).await.map_err(Failure::from).flatten()
}
