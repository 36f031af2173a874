//! The errors of queues, reminders and pools.

use starlings_runtime::Escaped;
use starlings_runtime::internal::services::StoreError;
use starlings_tables::TableError;

use crate::proto::wire::Failure;

/// The longest name of a queue, a pool, a cron schedule, a reminder or a function, in bytes.
const NAME_BYTES_MAX: usize = 128;

/// The error of an operation on a queue or a reminder. Nothing has changed, unless the error is a `Table` error of the
/// kind `Unknown` or `Forgotten`.
///
/// Within a transaction, the error is wrapped in `TableError::Aborted`. Converting that to a `JobError` unwraps it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JobError {
    /// A name is empty, too long, or has a control character.
    #[error(
        "invalid name \"{}\": it must have 1 to {NAME_BYTES_MAX} bytes, and no control characters",
        Escaped(.0)
    )]
    BadName(String),
    /// Something is larger than its limit.
    #[error("limit exceeded: {size} {what}, but the maximum is {size_max}")]
    TooLarge {
        /// What is counted, such as "bytes of arguments".
        what: &'static str,
        /// The actual size or count.
        size: usize,
        /// The limit.
        size_max: usize,
    },
    /// A value cannot be encoded, or a stored value is of another type.
    #[error("cannot encode or decode a value of a job: {}", Escaped(.0))]
    BadValue(String),
    /// A cron expression is malformed or never matches, or its time zone is unknown.
    #[error("invalid schedule: {}", Escaped(.0))]
    BadSchedule(String),
    /// A setting is out of range.
    #[error("invalid setting: {0}")]
    BadSetting(&'static str),
    /// The queue with this name holds a million jobs, or 256 MiB of arguments.
    #[error(
        "the queue \"{}\" is full: add workers, or cancel jobs, before you add more",
        Escaped(.0)
    )]
    Full(String),
    /// The node has a cookie, but neither a list of voters nor a database for jobs, so no other node would see its jobs.
    #[error(
        "this node has a cookie but does not share the cluster's tables: call `tables` on its builder with the same `TablesConfig::voters` as on the nodes that run the queue, or `.jobs_in(..)` with the same database (for the runner, set STARLINGS_VOTERS or STARLINGS_STORE); a worker outside the cluster cannot add or finish jobs"
    )]
    NotShared,
    /// The attempt is no longer the job's current one, or the job was cancelled or is already finished. Adding a job again fails
    /// with this error too, while its cancelled attempt is being stopped.
    #[error("the job has been finished, cancelled or given to another worker")]
    Stale,
    /// The actor has neither a cluster name nor a key, so a reminder could not find it again.
    #[error("only an actor that was started with a cluster name or a key can have reminders")]
    Anonymous,
    /// No `Reminders` child on this node delivers reminders to the actor's type.
    #[error(
        "reminders are not declared for this actor type: start a `Reminders` child that calls `deliver` for it, before the actor starts"
    )]
    NotDeclared,
    /// The rows of the queue were written by a newer release, in this format.
    #[error("the queue has format {0}, which this build cannot read: use a newer release")]
    NewerFormat(u32),
    /// The tables or the database have failed.
    #[error(transparent)]
    Table(TableError),
}

impl JobError {
    /// Whether nothing has changed, so that a retry cannot add a job twice. Otherwise the error is a `Table` error whose outcome
    /// is unknown.
    #[must_use]
    pub fn is_retry_safe(&self) -> bool {
        !matches!(self, Self::Table(error) if !error.is_retry_safe())
    }

    pub(crate) fn check_name(name: &str) -> Result<(), Self> {
        let is_valid =
            (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
        let shown = || name.chars().take(NAME_BYTES_MAX).collect();
        if is_valid { Ok(()) } else { Err(Self::BadName(shown())) }
    }

    pub(crate) const fn check_size(
        what: &'static str,
        size: usize,
        size_max: usize,
    ) -> Result<(), Self> {
        if size <= size_max { Ok(()) } else { Err(Self::TooLarge { what, size, size_max }) }
    }

    pub(crate) fn of_arguments(error: StoreError, size_max: usize) -> Self {
        Self::of_encoding(error, "bytes of arguments", size_max)
    }

    pub(crate) fn of_encoding(error: StoreError, what: &'static str, size_max: usize) -> Self {
        match error {
            StoreError::BadValue(why) => Self::BadValue(why),
            StoreError::TooLarge { bytes } => Self::TooLarge { what, size: bytes, size_max },
        }
    }
}

impl From<TableError> for JobError {
    fn from(error: TableError) -> Self {
        let TableError::Aborted(cause) = error else { return Self::Table(error) };
        cause.downcast().map_or_else(|other| Self::Table(TableError::Aborted(other)), |own| *own)
    }
}

impl From<JobError> for TableError {
    fn from(error: JobError) -> Self {
        if let JobError::Table(error) = error { error } else { Self::Aborted(Box::new(error)) }
    }
}

/// Why a pool has returned no output.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PoolError {
    /// No worker took the function in time, or no connected node runs the pool. The function did not run.
    #[error("the function did not run: {}", Escaped(.0))]
    Unavailable(String),
    /// Too many calls are waiting for the pool. The function did not run.
    #[error("the function did not run, because too many calls are waiting for the pool")]
    Overloaded,
    /// The pool's name is invalid, or the arguments are too large or cannot be encoded or decoded. The function did not run.
    #[error("bad arguments: {}", Escaped(.0))]
    BadArguments(String),
    /// The function panicked with this message.
    #[error("the function panicked: {}", Escaped(.0))]
    Panicked(String),
    /// The function did not return in time, and is stopped at its next await.
    #[error("no output within the timeout: the function may have run in part")]
    Timeout,
    /// The worker or the pool has stopped or disconnected. The function may have run.
    #[error("the function may or may not have run: {}", Escaped(.0))]
    Lost(String),
    /// The function ran, but its output is too large or cannot be encoded or decoded.
    #[error("the function ran, but its output cannot be delivered: {}", Escaped(.0))]
    BadOutput(String),
}

impl PoolError {
    /// Whether the function definitely did not run, so that a retry cannot run it twice.
    #[must_use]
    pub const fn is_retry_safe(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Overloaded | Self::BadArguments(_))
    }

    /// The name of the variant.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Unavailable(_) => "Unavailable",
            Self::Overloaded => "Overloaded",
            Self::BadArguments(_) => "BadArguments",
            Self::Panicked(_) => "Panicked",
            Self::Timeout => "Timeout",
            Self::Lost(_) => "Lost",
            Self::BadOutput(_) => "BadOutput",
        }
    }

    pub(crate) fn of(failure: Failure) -> Self {
        match failure {
            Failure::NoWorker(why) => Self::Unavailable(why),
            Failure::Overloaded => Self::Overloaded,
            Failure::BadArguments(why) => Self::BadArguments(why),
            Failure::Panic(message) => Self::Panicked(message),
            Failure::Timeout => Self::Timeout,
            Failure::Error(why) | Failure::WorkerLost(why) => Self::Lost(why),
            Failure::BadOutput(why) => Self::BadOutput(why),
        }
    }
}
