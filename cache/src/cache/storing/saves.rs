//! Saves the changes of one cache in its file, one save at a time.
//!
//! A save is incremental, so it must go into the file that has the earlier saves. Each save therefore writes a random
//! mark. If the last mark is not found when the database is reopened, the file is a different one, and is left unchanged.

use std::sync::atomic::Ordering::Relaxed;

use starlings_replication::disk::{self, Failure, Kept};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;

use super::file::{self, Store};
use crate::cache::Cache;
use crate::cache::wall::wall_ms;
use crate::proto::entry::Dot;
use crate::proto::state::Now;
use crate::proto::table::PARTS;
use crate::proto::{Change, with_later};

#[derive(Debug)]
pub(super) struct Saves {
    file: Kept,
    /// `None` after a save that failed: the database has to be opened again.
    store: Option<Store>,
    /// The mark of the last save.
    mark: u64,
    /// The mark of a later save that reported failure, but may have reached the disk.
    failed_mark: Option<u64>,
    /// The changes that the failed save was to write.
    failed_writes: OrdMap<Dot, Change>,
}

impl Saves {
    pub(super) const fn new(file: Kept, mark: u64) -> Self {
        Self { file, store: None, mark, failed_mark: None, failed_writes: OrdMap::new() }
    }

    /// Whether the file is still at its path. This blocks.
    pub(super) fn is_in_place(&self) -> bool {
        matches!(self.file.is_in_place(), Ok(Some(true)))
    }

    /// Saves the changes. If that fails, they are kept for the next save. This blocks.
    pub(super) fn save(&mut self, cache: &Cache) -> Result<(), Failure> {
        self.ensure_file(cache)?;
        let store = match self.store.take() {
            Some(store) => store,
            None => self.open()?,
        };
        let count = &cache.driver.effects().saving;
        let failed_writes = std::mem::take(&mut self.failed_writes);
        let unsaved = cache.driver.apply(|state, _, _| {
            count.store(failed_writes.len() + state.unsaved(), Relaxed);
            state.take_unsaved()
        });
        let Some(mut unsaved) = unsaved else {
            self.store = Some(store);
            return Ok(());
        };
        unsaved.writes = with_later(failed_writes, unsaved.writes);
        let mark = cache.driver.node().platform().random();
        let now = Now { at: cache.driver.now(), wall_ms: wall_ms(cache.driver.node()) };
        let saved = disk::caught(|| store.save(cache.name(), now, mark, &unsaved));
        match saved {
            Ok(()) => {
                self.store = Some(store);
                self.mark = mark;
            }
            Err(_) => {
                self.failed_mark = Some(mark);
                self.failed_writes = unsaved.writes;
                Store::close(store);
            }
        }
        cache.driver.apply(|state, _, _| {
            count.store(self.failed_writes.len(), Relaxed);
            if self.failed_mark.is_some() {
                state.save_again();
            }
        });
        saved
    }

    /// Closes the database cleanly, so that it reopens quickly. The file stays locked. This blocks.
    pub(super) fn close(&mut self) {
        if let Some(store) = self.store.take() {
            store.close();
        }
    }

    /// Opens the database, and finds out whether the previous save reached the disk.
    fn open(&mut self) -> Result<Store, Failure> {
        let mark = file::mark_of(&self.file)?;
        if mark != self.mark && Some(mark) != self.failed_mark {
            return Err("the file was modified from outside this cache: move it away, and the cache will write a new file".into());
        }
        if self.failed_mark.take() == Some(mark) {
            self.failed_writes.clear();
        }
        self.mark = mark;
        Store::open(&self.file)
    }

    /// Recreates the file if it was moved or removed. Fails if a different file is at the path, and leaves that file
    /// alone.
    fn ensure_file(&mut self, cache: &Cache) -> Result<(), Failure> {
        match self.file.is_in_place()? {
            Some(true) => return Ok(()),
            Some(false) => {
                let why = "another file lies in place of the cache's own: move that file away, and the cache will write a new one";
                return Err(why.into());
            }
            None => {}
        }
        disk::make(self.file.path())?;
        let file = Kept::open(self.file.path())?;
        self.close();
        self.file = file;
        self.mark = 0;
        self.failed_mark = None;
        self.failed_writes.clear();
        cache.driver.apply(|state, _, _| state.save_anew());
        for part in 0..PARTS {
            cache.driver.apply(|state, _, _| state.note_part(part));
        }
        Ok(())
    }
}
