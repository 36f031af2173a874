//! The changes that any node may make to a queue.

use serde::{Deserialize, Serialize};

use crate::proto::Micros;
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Key, Options, Status};
use crate::proto::wire::{AttemptId, Payload};

/// A cron job's due time is taken for a clock error if it is later than the first occurrence after this margin.
const CLOCK_ERROR: Micros = 2 * 24 * 60 * 60 * 1_000_000;

/// A change of one queue. The methods that cause them describe the effects.
#[derive(Debug, Clone)]
pub enum Change {
    /// See [`NewJob`](crate::NewJob). If the id is that of a cancelled attempt that is still running, the result is `Nothing`.
    Add(Box<Addition>),
    /// See [`Cancel`](crate::Cancel). A running job is not deleted, but gets [`Decision::Cancelled`](super::Decision::Cancelled).
    Cancel(Target),
    /// See [`QueueHandle::retry`](crate::QueueHandle::retry). The time is the new due time.
    Retry(JobId, Micros),
    /// See [`JobsTx::finish`](crate::JobsTx::finish). The job gets [`Decision::Finished`](super::Decision::Finished). A database
    /// must abort the transaction with `Stale` if the attempt is not the current one.
    Finish(AttemptId),
    /// See [`QueueHandle::pause`](crate::QueueHandle::pause).
    SetPaused(bool),
}

/// The result of a [`Change`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Changed {
    /// The id of the new job, or of the job that has its key.
    Added(JobId),
    /// Another change was made.
    Done,
    /// There is no such job, or its state forbids the change.
    Nothing,
}

/// A job, by its id or by its key.
#[derive(Debug, Clone)]
pub enum Target {
    /// The job with this id.
    Id(JobId),
    /// The job that has this key.
    Key(Key),
}

/// A job that is to be added.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Addition {
    /// Its id.
    pub id: JobId,
    /// The time at which the program prepared it.
    pub created_at: Micros,
    /// Its options and arguments.
    pub spec: Spec,
    /// The names of its arguments and its trace context, as opaque text that may be empty. A store keeps the text with the
    /// arguments, and passes it to [`Claim::with_parameters`](super::Claim::with_parameters). Otherwise arguments are matched by
    /// position, and the job leaves its trace.
    pub parameters: String,
    /// Its first status.
    pub status: Status,
    /// What happens if another job has its key.
    pub on_key_taken: OnKeyTaken,
}

/// The part of a job that its attempts do not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spec {
    /// Its options.
    pub options: Options,
    /// Its arguments.
    pub args: Payload,
}

/// What happens if another job has the key of a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnKeyTaken {
    /// Nothing is added.
    KeepOther,
    /// A waiting job is deleted, and a running one loses its key. A cron job is updated in place instead.
    Replace,
}

impl Change {
    /// The result to assume for a change that is applied later.
    #[must_use]
    pub fn expected(&self) -> Changed {
        if let Self::Add(addition) = self { Changed::Added(addition.id) } else { Changed::Done }
    }
}

impl Changed {
    pub(crate) const fn if_done(is_done: bool) -> Self {
        if is_done { Self::Done } else { Self::Nothing }
    }
}

impl Addition {
    /// For a cron job that is declared again with the same schedule: the latest due time that it keeps. A later one comes
    /// from a wrong clock.
    #[must_use]
    pub fn latest_kept_due(&self) -> Option<Micros> {
        let schedule = self.spec.options.schedule.as_ref()?;
        schedule.next_after(self.created_at.saturating_add(CLOCK_ERROR)).ok()
    }
}
