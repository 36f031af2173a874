//! Saves the changes of one cache in its file, one save at a time.
//!
//! A save says only what has changed, so it has to go into the file that has the rest. Each one leaves a random mark there.
//! If the last mark is not found when the database is opened again, another file lies there, and it stays as it is.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use starlings_replication::disc::{self, Failure, Kept};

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
    /// That of a later one that seemed to fail, and may have reached the disc.
    tried: Option<u64>,
    /// What that one was to write.
    owed: BTreeMap<Dot, Change>,
}

impl Saves {
    pub(super) const fn new(file: Kept, mark: u64) -> Self {
        Self { file, store: None, mark, tried: None, owed: BTreeMap::new() }
    }

    /// Whether the file is still in its place. This blocks.
    pub(super) fn is_in_place(&self) -> bool {
        matches!(self.file.is_in_place(), Ok(Some(true)))
    }

    /// Saves what has changed. If that fails, it is kept for the next time. This blocks.
    pub(super) fn save(&mut self, cache: &Cache) -> Result<(), Failure> {
        self.find_file(cache)?;
        let store = match self.store.take() {
            Some(store) => store,
            None => self.open()?,
        };
        let count = &cache.driver.effects().saving;
        let owed = std::mem::take(&mut self.owed);
        let unsaved = cache.driver.apply(|state, _, _| {
            count.store(owed.len() + state.unsaved(), Relaxed);
            state.take_unsaved()
        });
        let Some(mut unsaved) = unsaved else {
            self.store = Some(store);
            return Ok(());
        };
        unsaved.writes = with_later(owed, unsaved.writes);
        let mark = cache.driver.node().platform().random();
        let now = Now { at: cache.driver.now(), wall_ms: wall_ms(cache.driver.node()) };
        let saved = disc::caught(|| store.save(cache.name(), now, mark, &unsaved));
        match saved {
            Ok(()) => (self.store, self.mark) = (Some(store), mark),
            Err(_) => {
                self.tried = Some(mark);
                self.owed = unsaved.writes;
                Store::close(store);
            }
        }
        cache.driver.apply(|state, _, _| {
            count.store(self.owed.len(), Relaxed);
            if self.tried.is_some() {
                state.save_again();
            }
        });
        saved
    }

    /// Closes the database in order, so that it is quickly open again. The file stays locked. This blocks.
    pub(super) fn close(&mut self) {
        if let Some(store) = self.store.take() {
            store.close();
        }
    }

    /// Opens the database, and finds out what has become of the save before.
    fn open(&mut self) -> Result<Store, Failure> {
        let mark = file::mark_of(&self.file)?;
        if mark != self.mark && Some(mark) != self.tried {
            return Err("the file was modified from outside this cache: move it away, and the cache will write a new file".into());
        }
        if self.tried.take() == Some(mark) {
            self.owed.clear();
        }
        self.mark = mark;
        Store::open(&self.file)
    }

    /// The file may have been moved or removed: then it is made anew. One that others have put in its place stays.
    fn find_file(&mut self, cache: &Cache) -> Result<(), Failure> {
        match self.file.is_in_place()? {
            Some(true) => return Ok(()),
            Some(false) => {
                let why = "the cache's file was replaced by another file: move that file away, and the cache will write a new one";
                return Err(why.into());
            }
            None => {}
        }
        disc::make(self.file.path())?;
        let file = Kept::open(self.file.path())?;
        self.close();
        (self.file, self.mark, self.tried) = (file, 0, None);
        self.owed.clear();
        cache.driver.apply(|state, _, _| state.save_anew());
        for part in 0..PARTS {
            cache.driver.apply(|state, _, _| state.note_part(part));
        }
        Ok(())
    }
}
