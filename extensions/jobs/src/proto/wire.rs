//! What workers and dispatchers send each other. The schemas of these types are part of method keys, so they must not
//! change.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Micros;
use super::id::JobId;

/// The longest error text that is kept, in bytes.
const ERROR_BYTES_MAX: usize = 4 << 10;

/// Begins the text of an outcome that names the next occurrence of a periodic reminder. The time, a colon and any error follow.
const NEXT_DUE: &str = "starlings.next_due=";

/// A worker lists this among its functions if it understands [`NAMES_SEPARATOR`]. No job has this function.
pub(crate) const READS_NAMES: &str = "starlings.reads_names";

/// In the function of an assignment, the names of the job's arguments follow this character, which no function's name contains.
/// After another one, a [trace context](crate::job::trace) may follow.
pub(crate) const NAMES_SEPARATOR: char = '\t';

/// One run of one worker. It is also stored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkerId {
    pub(crate) node: String,
    pub(crate) incarnation: u64,
    pub(crate) serial: u64,
    /// Set by a gateway, so that its workers cannot pose as workers of the cluster.
    pub(crate) is_remote: bool,
}

/// One attempt of one job. No two attempts have the same id, even if their job was deleted and added again in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AttemptId {
    /// The job.
    pub job: JobId,
    /// The number of the attempt, from 1.
    pub number: u32,
    /// The [token](crate::store::Step::token) of the step that has claimed the job.
    pub token: u64,
}

/// An encoded value of the program.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Payload {
    /// A tag for the encoding and the type. The arguments of a reminder have its period here instead.
    pub form: u64,
    /// The encoding.
    pub bytes: Bytes,
}

/// A call from a worker. After any error, the worker attaches again with a higher session number.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) worker: WorkerId,
    pub(crate) session: u64,
    pub(crate) body: Body,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Body {
    /// Answered when the dispatcher has confirmed that it is still in charge.
    Attach(Attach),
    /// Answered when there are orders, or after a while.
    Poll,
    /// Answered when the outcomes are recorded.
    Report(Report),
    /// Never sent, and without effect. It stays because the variants are part of the schema that nodes compare.
    Interrupt,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Attach {
    pub(crate) functions: Vec<String>,
    pub(crate) slots: u32,
    /// The attempts that are running, and those whose outcomes are not acknowledged.
    pub(crate) attempts: Vec<AttemptId>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) outcomes: Vec<(AttemptId, Outcome)>,
    pub(crate) progress: Vec<(AttemptId, f32)>,
    /// The new number of its slots, if that has changed. With zero, the worker takes no more jobs.
    pub(crate) slots: Option<u32>,
    /// How many jobs the worker takes beyond its slots. It is 0 when a session begins.
    pub(crate) prefetch: u32,
}

pub(crate) type Response = Result<Orders, Refusal>;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Orders {
    pub(crate) start: Vec<Assignment>,
    pub(crate) kill: Vec<AttemptId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub(crate) attempt: AttemptId,
    pub(crate) function: String,
    pub(crate) args: Payload,
    pub(crate) run: u32,
    pub(crate) failures: u32,
    pub(crate) timeout_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    /// The session has ended, or no dispatcher was reached.
    Detached,
    /// Attaching again will not help until someone changes a setting.
    Denied(String),
    /// The pool has moved. This session continues for the attempts that the worker has, but gets no more.
    Moved,
}

/// How an attempt has ended. Only `Failed` counts as a failure. A database may store it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The output is empty for a durable job.
    Succeeded(Payload),
    Failed(Failure),
    /// The function never began.
    NotStarted,
    /// The function was stopped, because it was cancelled or its worker shut down.
    Interrupted,
    /// The job cannot run yet, as a reminder cannot while its actor has no host. The text says why.
    Postponed(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Failure {
    Error(String),
    Panic(String),
    Timeout,
    BadArguments(String),
    BadOutput(String),
    WorkerLost(String),
    /// These two are answers of a pool, and not outcomes.
    NoWorker(String),
    Overloaded,
}

impl AttemptId {
    /// In [`Orders::kill`], this id says that the attempt is of a [suspect](super::lifecycle::is_suspect). No attempt has the
    /// number 0, so the mark stops none.
    pub(crate) const fn suspect_mark(self) -> Self {
        Self { number: 0, ..self }
    }
}

impl Outcome {
    /// Adds the next occurrence of a periodic reminder. A success becomes a postponement, so that a dispatcher which does not
    /// know periodic reminders keeps the job.
    pub(crate) fn recurring(self, next: Micros) -> Self {
        let text = |error: &str| truncated(&format_args!("{NEXT_DUE}{next}:{error}"));
        match self {
            Self::Succeeded(_) => Self::Postponed(text("")),
            Self::Failed(failure) => Self::Failed(Failure::Error(text(&failure.text()))),
            Self::NotStarted | Self::Interrupted | Self::Postponed(_) => self,
        }
    }

    /// The inverse of [`Outcome::recurring`].
    pub(crate) fn recurrence(&self) -> Option<(Self, Micros)> {
        let (Self::Postponed(text) | Self::Failed(Failure::Error(text))) = self else {
            return None;
        };
        let (next, error) = text.strip_prefix(NEXT_DUE)?.split_once(':')?;
        let outcome = if matches!(self, Self::Postponed(_)) {
            Self::Succeeded(Payload::default())
        } else {
            Self::Failed(Failure::Error(error.to_owned()))
        };
        Some((outcome, next.parse().ok()?))
    }

    /// The bytes of its output or its text.
    pub(crate) fn size(&self) -> usize {
        use Failure::{
            BadArguments, BadOutput, Error, NoWorker, Overloaded, Panic, Timeout, WorkerLost,
        };
        match self {
            Self::Succeeded(output) => output.bytes.len(),
            Self::Postponed(text)
            | Self::Failed(
                Error(text) | Panic(text) | BadArguments(text) | BadOutput(text) | WorkerLost(text)
                | NoWorker(text),
            ) => text.len(),
            Self::Failed(Timeout | Overloaded) | Self::NotStarted | Self::Interrupted => 0,
        }
    }
}

impl Failure {
    /// The text that is stored with a job.
    pub(crate) fn text(&self) -> String {
        truncated(&match self {
            Self::Error(why) | Self::WorkerLost(why) | Self::NoWorker(why) => why.clone(),
            Self::Panic(message) => format!("the job panicked: {message}"),
            Self::Timeout => "the attempt exceeded its timeout".to_owned(),
            Self::BadArguments(why) => format!("cannot decode the arguments: {why}"),
            Self::BadOutput(why) => format!("cannot encode the output: {why}"),
            Self::Overloaded => "the pool is overloaded".to_owned(),
        })
    }
}

/// Formats an error, and cuts it off at the limit.
pub(crate) fn truncated(error: &dyn fmt::Display) -> String {
    let mut text = error.to_string();
    text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
    text
}

/// A reminder's arguments always have the same encoding, so their `form` is free to store the period.
impl Payload {
    pub(crate) const fn of_periodic_reminder(bytes: Bytes, period: Micros) -> Self {
        Self { form: period, bytes }
    }

    /// The period of the reminder whose arguments these are, or 0 if it is delivered only once.
    pub(crate) const fn reminder_period(&self) -> Micros {
        self.form
    }
}

impl From<(Vec<u8>, u64)> for Payload {
    fn from((bytes, form): (Vec<u8>, u64)) -> Self {
        Self { form, bytes: Bytes::from(bytes) }
    }
}

impl fmt::Debug for Payload {
    /// Omits the program's bytes, because events are logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}
