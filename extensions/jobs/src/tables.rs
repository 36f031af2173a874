//! The rows of one durable queue, in reserved tables. `docs/contributing/protocol/jobs.md` describes the format.
//!
//! Invariant: a job has a row in `specs`, one in `statuses`, and one in the index of its phase. A key belongs to at most one
//! job, which is waiting or running.
//!
//! | file | holds |
//! |---|---|
//! | `changes` | what any node may do: add, cancel, retry, pause, finish |
//! | `copying` | the move to a database |
//! | `job_store` | the implementation of the [store](crate::store) traits |
//! | `listing` | the pages of a list of jobs |
//! | `planning` | what the dispatcher reads from its replica |
//! | `step` | what only the dispatcher writes |

mod changes;
mod copying;
mod job_store;
mod listing;
mod planning;
mod step;

use serde::de::DeserializeOwned;
use starlings_tables::internal::jobs::{ReservedSnapshot, ReservedTable, Row, bytes_of};
use starlings_tables::{TableError, Tx};

use crate::error::JobError;
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Decision, Key, Options, Phase, Priority, Status};
use crate::store::{Controls, Spec, encode};
pub use copying::CopyJobs;
pub(crate) use copying::check_queue_moved;
pub(crate) use job_store::InTables;

/// The format of the rows. A queue of a later format is refused. Format 2 adds a token to the end of each status.
const FORMAT: u32 = 2;

/// The keys in the table `meta`.
const HEAD: &[u8] = b"head";
const CONTROLS: &[u8] = b"controls";

#[derive(Debug)]
pub(crate) struct QueueRows {
    name: String,
    /// The format of each queue, by its name. All queues share this table.
    queues: ReservedTable,
    meta: ReservedTable,
    specs: ReservedTable,
    statuses: ReservedTable,
    keys: ReservedTable,
    waiting: ReservedTable,
    running: ReservedTable,
    /// The running jobs whose attempts are to be stopped.
    cancelled: ReservedTable,
    dead: ReservedTable,
}

/// A row of `specs`. A row in the shorter format ends before the names.
#[derive(serde::Deserialize)]
struct SpecRow {
    spec: Spec,
    #[serde(deserialize_with = "crate::proto::lifecycle::default_if_absent")]
    parameters: String,
}

fn queues_table() -> ReservedTable {
    ReservedTable::new("queues")
}

impl QueueRows {
    pub(crate) fn new(name: &str) -> Self {
        let table = |part| ReservedTable::new(&format!("queue\t{name}\t{part}"));
        Self {
            name: name.to_owned(),
            queues: queues_table(),
            meta: table("meta"),
            specs: table("specs"),
            statuses: table("statuses"),
            keys: table("keys"),
            waiting: table("waiting"),
            running: table("running"),
            cancelled: table("cancelled"),
            dead: table("dead"),
        }
    }

    /// Returns the format of the queue, if it exists.
    pub(crate) fn check_format(&self, tx: &mut Tx<'_>) -> Result<Option<u32>, TableError> {
        match read(&self.queues, tx, self.name.as_bytes())? {
            Some(format) if format > FORMAT => Err(JobError::NewerFormat(format).into()),
            format => Ok(format),
        }
    }

    pub(crate) fn status(&self, tx: &mut Tx<'_>, id: JobId) -> Result<Option<Status>, TableError> {
        read(&self.statuses, tx, &id.to_bytes())
    }

    /// Reads only the beginning of a spec, so that the arguments are not copied.
    fn options(&self, tx: &mut Tx<'_>, id: JobId) -> Result<Options, TableError> {
        read(&self.specs, tx, &id.to_bytes())?.ok_or_else(|| missing_spec(id))
    }

    fn spec(&self, tx: &mut Tx<'_>, id: JobId) -> Result<SpecRow, TableError> {
        read(&self.specs, tx, &id.to_bytes())?.ok_or_else(|| missing_spec(id))
    }

    fn controls(&self, tx: &mut Tx<'_>) -> Result<Controls, TableError> {
        Ok(read(&self.meta, tx, CONTROLS)?.unwrap_or_default())
    }

    /// The job that has a key.
    pub(crate) fn holder(&self, tx: &mut Tx<'_>, key: &Key) -> Result<Option<JobId>, TableError> {
        Ok(self.keys.get(tx, &encode(key))?.and_then(|row| JobId::at_end_of(row.value())))
    }

    /// Changes the status of a job, and its row in the indexes. `None` stands for no job.
    fn set_status(
        &self,
        tx: &mut Tx<'_>,
        id: JobId,
        before: Option<&Status>,
        after: Option<&Status>,
    ) -> Result<(), TableError> {
        for (status, value) in [(before, None), (after, Some(Vec::new()))] {
            if let Some((index, key)) = status.map(|status| self.index_row(id, status)) {
                index.set(tx, &key, value)?;
            }
        }
        self.statuses.set(tx, &id.to_bytes(), after.map(encode))
    }

    fn index_row(&self, id: JobId, status: &Status) -> (&ReservedTable, Vec<u8>) {
        let Status { function, priority, due, is_delayed, phase, .. } = status;
        let due = due.to_be_bytes();
        let (index, prefix) = match phase {
            Phase::Waiting => {
                (&self.waiting, [&lane_prefix(function, *priority, *is_delayed)[..], &due].concat())
            }
            Phase::Running { .. } => (&self.running, Vec::new()),
            Phase::Dead => (&self.dead, due.to_vec()),
        };
        (index, [&prefix[..], &id.to_bytes()].concat())
    }

    fn delete(&self, tx: &mut Tx<'_>, id: JobId, status: &Status) -> Result<(), TableError> {
        let options = self.options(tx, id)?;
        self.delete_with(tx, id, status, &options)
    }

    /// Like `delete`, for a job whose options have been read already.
    fn delete_with(
        &self,
        tx: &mut Tx<'_>,
        id: JobId,
        status: &Status,
        options: &Options,
    ) -> Result<(), TableError> {
        self.release_key(tx, id, options)?;
        self.specs.set(tx, &id.to_bytes(), None)?;
        if matches!(status.phase, Phase::Running { decision: Some(Decision::Cancelled), .. }) {
            self.cancelled.set(tx, &id.to_bytes(), None)?;
        }
        self.set_status(tx, id, Some(status), None)
    }

    /// Whether a job was replaced, or is a reminder that a node without `Reminders` has cancelled by removing its key.
    fn has_lost_key(&self, tx: &mut Tx<'_>, id: JobId) -> Result<bool, TableError> {
        let Some(key) = self.options(tx, id)?.key else { return Ok(false) };
        Ok(self.holder(tx, &key)? != Some(id))
    }

    /// Frees the key of a job, unless another job has taken it.
    fn release_key(&self, tx: &mut Tx<'_>, id: JobId, options: &Options) -> Result<(), TableError> {
        match &options.key {
            Some(key) if self.holder(tx, key)? == Some(id) => self.keys.set(tx, &encode(key), None),
            Some(_) | None => Ok(()),
        }
    }
}

/// The beginning of the keys in `waiting` that are ordered by their due times alone.
fn lane_prefix(function: &str, priority: Priority, is_delayed: bool) -> Vec<u8> {
    bytes_of(&(function, priority as u8, is_delayed))
}

fn missing_spec(id: JobId) -> TableError {
    TableError::BadValue(format!("the job {id} has no arguments"))
}

fn read<T: DeserializeOwned>(
    table: &ReservedTable,
    tx: &mut Tx<'_>,
    key: &[u8],
) -> Result<Option<T>, TableError> {
    table.get(tx, key)?.as_ref().map(decode).transpose()
}

/// Reads a row of a snapshot. A row that cannot be decoded counts as absent here, and fails the next transaction.
fn peek<T: DeserializeOwned>(
    table: &ReservedTable,
    snapshot: &ReservedSnapshot,
    key: &[u8],
) -> Option<T> {
    decode(snapshot.get(table, key)?).ok()
}

fn decode<T: DeserializeOwned>(row: &Row) -> Result<T, TableError> {
    crate::store::decode(row.value())
}
