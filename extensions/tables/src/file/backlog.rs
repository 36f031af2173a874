//! The saves that the database lacks, and the write-ahead logs that hold them.
//!
//! The database names the seed of the first log that it lacks. The *active* log can be *sealed*, after which saves
//! go to the other log, with the next seed, while a checkpoint writes the sealed one to the database.
//!
//! Invariants:
//! - A log is reused only after a checkpoint that covers its records is durable.
//! - A checkpoint that has a save of its own skips all seeds that the previous checkpoint admits. If the database loses it, the
//!   next start therefore finds a mark that is too high, instead of records that seem to follow.

use std::sync::Arc;

use starlings_replication::disk::{Failure, Refusal};

use super::layout::WalParts;
use super::wal::{self, Appender, Changes, EncodedRecord, Seed};
use crate::proto::store::Snapshot;
use crate::proto::{Identity, Save};

#[derive(Debug)]
pub(super) struct Backlog {
    logs: Vec<WalParts>,
    /// The highest seed that a record or the database may have.
    seed: Seed,
    /// Appends to the active log. `None` if the next save must be a checkpoint.
    appender: Option<Appender>,
    /// The changes in the sealed log.
    sealed: Option<Arc<Changes>>,
    /// The changes that follow those.
    changes: Changes,
    /// The identity in the latest save.
    identity: Option<Identity>,
    /// The latest snapshot, until a checkpoint takes it.
    snapshot: Option<Snapshot>,
    is_closed: bool,
}

/// What one transaction of the database writes.
pub(super) struct Checkpoint {
    pub(super) identity: Identity,
    pub(super) wal_seed: Seed,
    pub(super) changes: Arc<Changes>,
    pub(super) snapshot: Option<Snapshot>,
}

impl Backlog {
    /// Reads the logs of a database that has `seed`, if it has one. [`Backlog::identity`] then returns the latest record's.
    pub(super) fn read(logs: Vec<WalParts>, seed: Option<Seed>) -> Result<Self, Refusal> {
        let mut backlog = Self {
            logs,
            seed: Seed::default(),
            appender: None,
            sealed: None,
            changes: Changes::default(),
            identity: None,
            snapshot: None,
            is_closed: false,
        };
        let Some(first) = seed else {
            for parts in &backlog.logs {
                wal::Mark::read(parts, Seed::default())?;
            }
            return Ok(backlog);
        };
        for seed in (0..backlog.logs.len().max(1)).map(|count| first.plus(count)) {
            let missing = || Refusal::Damaged("the write-ahead log is missing".into());
            for record in wal::read(seed.log_in(&backlog.logs).ok_or_else(missing)?, seed)? {
                backlog.identity = Some(record.identity);
                backlog.changes.add(record.kept, &record.entries);
            }
            backlog.seed = seed;
        }
        Ok(backlog)
    }

    pub(super) const fn identity(&self) -> Option<Identity> {
        self.identity
    }

    /// The changes in the logs that were read.
    pub(super) const fn changes(&self) -> &Changes {
        &self.changes
    }

    /// Whether the file has the current layout. No other file takes saves.
    pub(super) const fn has_two_logs(&self) -> bool {
        self.logs.len() > 1
    }

    /// Makes a save durable without its snapshot, which is kept for the next checkpoint. Returns `false` if no log can take it.
    pub(super) fn append(
        &mut self,
        save: &Save,
        record: &mut EncodedRecord,
    ) -> Result<bool, Failure> {
        let has_room = |it: &mut Appender| it.has_room_for(record);
        // Sealing first keeps the entries of this save out of the database, which is the slower place for them.
        if save.snapshot.is_some() || !self.appender.as_mut().is_some_and(has_room) {
            self.seal();
        }
        if let Some(parts) = self.logs.first() {
            super::check_in_place(&parts.log)?;
        }
        // After a failed sync, the state of the log is unknown, so the appender is not put back.
        let Some(mut appender) = self.appender.take_if(has_room) else { return Ok(false) };
        appender.append(record)?;
        self.appender = Some(appender);
        self.note(save);
        Ok(true)
    }

    fn note(&mut self, save: &Save) {
        self.changes.add(save.kept, &save.entries);
        self.identity = Some(save.identity);
        if save.snapshot.is_some() {
            self.snapshot.clone_from(&save.snapshot);
        }
    }

    /// Continues in the other log, if that is free.
    fn seal(&mut self) {
        if self.appender.is_some() && self.sealed.is_none() {
            self.sealed = Some(Arc::new(std::mem::take(&mut self.changes)));
            self.seed = self.seed.plus(1);
            self.begin_log();
        }
    }

    /// If the log cannot be written, the next save is a checkpoint.
    fn begin_log(&mut self) {
        let parts = self.seed.log_in(&self.logs).cloned();
        self.appender = parts.and_then(|parts| Appender::begin(parts, self.seed).ok());
    }

    /// Makes the next save a checkpoint, which reports any trouble with the database to the member.
    pub(super) fn require_checkpoint(&mut self) {
        self.appender = None;
    }

    pub(super) const fn is_background_checkpoint_due(&self) -> bool {
        self.appender.is_some() && (self.sealed.is_some() || self.snapshot.is_some())
    }

    /// Returns a checkpoint during which saves continue, if one is due.
    pub(super) fn begin_background_checkpoint(&mut self) -> Option<Checkpoint> {
        if self.snapshot.is_some() {
            self.seal();
        }
        self.checkpoint_of_sealed_log()
    }

    /// Like [`Backlog::begin_background_checkpoint`], but only if a log is sealed already.
    pub(super) fn checkpoint_of_sealed_log(&mut self) -> Option<Checkpoint> {
        self.appender.as_ref()?;
        Some(Checkpoint {
            identity: self.identity?,
            wal_seed: self.seed,
            changes: Arc::clone(self.sealed.as_ref()?),
            snapshot: self.snapshot.take(),
        })
    }

    /// Returns a checkpoint of all logs and one more save. No save may be appended until it is durable.
    pub(super) fn begin_full_checkpoint(&mut self, save: &Save) -> Result<Checkpoint, Failure> {
        if self.is_closed {
            return Err("the file is closed".into());
        }
        debug_assert!(self.has_two_logs(), "a file must be converted before its first save");
        self.appender = None;
        self.note(save);
        let mut changes = self.sealed.take().map(Arc::unwrap_or_clone).unwrap_or_default();
        changes.append(std::mem::take(&mut self.changes));
        let changes = Arc::clone(self.sealed.insert(Arc::new(changes)));
        self.seed = self.seed.next(&save.identity)?.plus(1);
        Ok(Checkpoint {
            identity: save.identity,
            wal_seed: self.seed,
            changes,
            snapshot: self.snapshot.take(),
        })
    }

    pub(super) fn on_background_checkpoint_done(&mut self) {
        self.sealed = None;
    }

    pub(super) fn on_full_checkpoint_done(&mut self) {
        self.sealed = None;
        self.begin_log();
    }

    /// Keeps the snapshot for the next checkpoint, unless there is a later one.
    pub(super) fn on_checkpoint_failed(&mut self, checkpoint: Checkpoint) {
        self.snapshot = self.snapshot.take().or(checkpoint.snapshot);
        self.require_checkpoint();
    }

    /// Releases the file. No further save or checkpoint begins.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.appender = None;
        self.logs.clear();
    }
}
