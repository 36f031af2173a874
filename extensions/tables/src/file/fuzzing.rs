//! A tables file in memory, for the fuzz targets. Its header and write-ahead logs are real, and a map replaces its database.

use redb::StorageBackend as _;
use starlings_replication::disk::Kept;
use starlings_runtime::internal::ordered::OrdMap;

use super::backlog::{Backlog, Checkpoint};
use super::layout::{self, Layout, WAL_BYTES};
use super::wal::{EncodedRecord, Seed};
use crate::proto::wire::{Entry, Group};
use crate::proto::{Identity, Save};

/// What a start reads from a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// The number of saves.
    pub saves: u64,
    /// The Raft log, by index.
    pub entries: OrdMap<u64, Entry>,
}

/// An open file. Its methods panic if the code under test fails, since memory has no I/O errors.
#[derive(Debug)]
pub struct MemoryFile {
    file: Kept,
    backlog: Backlog,
    database: Contents,
    wal_seed: Option<Seed>,
    saves: u64,
}

impl Default for MemoryFile {
    fn default() -> Self {
        let file = file_with(&layout::prefix());
        let backlog = read(file.clone(), None).expect("a new file is accepted");
        Self { file, backlog, database: Contents::default(), wal_seed: None, saves: 0 }
    }
}

impl MemoryFile {
    /// The size of the two logs, with which an [image](Self::image) ends.
    pub const LOGS_BYTES: usize = 2 * WAL_BYTES;

    /// Replaces the entries after `kept`. Returns `true` if a log took the save, and `false` if the database did.
    pub fn save(&mut self, kept: u64, entries: Vec<Entry>) -> bool {
        let save = self.next_save(kept, entries);
        if let Some(mut record) = EncodedRecord::of(&save).expect("a record")
            && self.backlog.append(&save, &mut record).expect("a write")
        {
            return true;
        }
        let checkpoint = self.backlog.begin_full_checkpoint(&save).expect("a checkpoint");
        self.apply(&checkpoint);
        self.backlog.on_full_checkpoint_done();
        false
    }

    /// Appends a record with any payload and a correct checksum. Returns `false` if no log can take it.
    pub fn append_payload(&mut self, payload: &[u8]) -> bool {
        let save = self.next_save(0, Vec::new());
        self.backlog.append(&save, &mut EncodedRecord::with_payload(payload)).expect("a write")
    }

    /// Runs the background checkpoint, if one is due.
    pub fn checkpoint(&mut self) {
        if let Some(checkpoint) = self.backlog.begin_background_checkpoint() {
            self.apply(&checkpoint);
            self.backlog.on_background_checkpoint_done();
        }
    }

    /// Forgets all that is not in the file.
    pub fn restart(&mut self) {
        self.backlog = read(self.file.clone(), self.wal_seed).expect("an intact file is accepted");
    }

    /// Returns the bytes of the header and the logs.
    #[must_use]
    pub fn image(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.file.len().expect("a length") as usize];
        self.file.read(0, &mut bytes).expect("a read");
        bytes
    }

    /// Returns what a start reads from this database and `image`, or `None` if it refuses the file.
    #[must_use]
    pub fn recover(&self, image: &[u8]) -> Option<Contents> {
        let backlog = read(file_with(image), self.wal_seed)?;
        let mut entries = self.database.entries.clone();
        backlog.changes().apply_to(&mut entries);
        let saves = backlog.identity().map_or(self.database.saves, |identity| identity.saves);
        Some(Contents { saves, entries })
    }

    fn next_save(&mut self, kept: u64, entries: Vec<Entry>) -> Save {
        self.saves += 1;
        let group = Group { family: 1, began: 2, salt: 3 };
        let identity = Identity { id: 1, group, term: 1, vote: None, saves: self.saves };
        Save { identity, kept, entries, snapshot: None }
    }

    fn apply(&mut self, checkpoint: &Checkpoint) {
        checkpoint.changes.apply_to(&mut self.database.entries);
        self.database.saves = checkpoint.identity.saves;
        self.wal_seed = Some(checkpoint.wal_seed);
    }
}

fn file_with(bytes: &[u8]) -> Kept {
    let file = Kept::with_backend(redb::backends::InMemoryBackend::new());
    file.set_len(bytes.len() as u64).and_then(|()| file.write(0, bytes)).expect("a write");
    file
}

fn read(file: Kept, wal_seed: Option<Seed>) -> Option<Backlog> {
    Backlog::read(Layout::of(file).ok()?.logs, wal_seed).ok()
}
