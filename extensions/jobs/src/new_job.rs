//! A job that has not been added yet, and its settings.

use std::future::IntoFuture;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use starlings_runtime::internal::services::{NodeForServices, StoreError};
use starlings_runtime::{BoxFuture, TraceContext};
use starlings_tables::{TableError, Tx};

use crate::builder::is_in_database;
use crate::error::JobError;
use crate::handle::QueueHandle;
use crate::job::trace;
use crate::proto::id::JobId;
use crate::proto::lifecycle::{COALESCING, Key, Options, Phase, Priority, Schedule, Status};
use crate::proto::wire::Payload;
use crate::proto::{Micros, micros};
use crate::reminders::periodic_function;
use crate::store::{Addition, Change, Changed, OnKeyTaken, Spec};

/// The largest encoded arguments of a job. Every replica keeps them in memory.
pub(crate) const ARGS_BYTES_MAX: usize = 256 << 10;

/// The longest key of a job, in bytes.
const KEY_BYTES_MAX: usize = 512;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(15 * 60);
const TIMEOUT_MAX: Duration = Duration::from_secs(30 * 24 * 60 * 60);
const FAILURES_DEFAULT: u32 = 20;

/// When a job or a reminder is due. It converts from a `SystemTime`, or from a `Duration`, which counts from now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// At this time of the wall clock.
    At(SystemTime),
    /// After this delay.
    After(Duration),
}

impl From<SystemTime> for Due {
    fn from(time: SystemTime) -> Self {
        Self::At(time)
    }
}

impl From<Duration> for Due {
    fn from(delay: Duration) -> Self {
        Self::After(delay)
    }
}

impl Due {
    pub(crate) fn resolve(self, now: Micros) -> Micros {
        match self {
            Self::At(time) => {
                let time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
                // Rounded up, so that the result is never earlier than the deadline that an actor compares it with.
                micros(time.saturating_add(Duration::from_nanos(999)))
            }
            Self::After(delay) => now.saturating_add(micros(delay)),
        }
    }
}

/// A job that is added when it is awaited, or when it is passed to [`Enqueue::enqueue`](crate::Enqueue::enqueue) or
/// [`JobsTx::enqueue`](crate::JobsTx::enqueue).
///
/// Awaiting it returns the job's id once the job is as durable as its store is. Clones have the same id, and adding a job
/// that is still in the queue changes nothing. A job that is added again after it has succeeded is a new job, and runs again.
/// It keeps its id and counts its attempts from 1, so a service that uses them as an idempotency key may see a duplicate.
///
/// Its attempts belong to the [trace](TraceContext) in which it is added, unless it is a cron job or a periodic reminder.
/// The trace is lost in schema 4 of Postgres.
///
/// After an error that is not safe to retry, the job may have been added. A `unique` key does not make the retry
/// idempotent, because a job that has succeeded leaves no trace. With tables, settle the outcome first. With any store,
/// you can add the job in a transaction that also inserts a marker row, and skip both if that row exists.
///
/// # Errors
/// `BadName`, `TooLarge`, `BadValue`, `BadSchedule`, `BadSetting`, `Full`, `NotShared` or `Table`.
///
/// # Cancel safety
/// If the future is dropped, the job may still be added.
#[derive(Debug, Clone)]
#[must_use = "a job is not added until it is awaited or enqueued"]
pub struct NewJob {
    pub(crate) queue: QueueHandle,
    id: JobId,
    created_at: Micros,
    function: &'static str,
    args: Result<Payload, StoreError>,
    parameters: &'static str,
    key: Option<Key>,
    schedule: Option<Schedule>,
    timeout_ms: u64,
    /// Its default depends on the schedule.
    failures_max: Option<u32>,
    on_key_taken: OnKeyTaken,
    priority: Priority,
    due: Option<Micros>,
    /// Set for a periodic reminder.
    period: Option<Micros>,
    refusal: Option<fn() -> JobError>,
}

impl NewJob {
    pub(crate) fn new(
        queue: QueueHandle,
        function: &'static str,
        args: Result<Payload, StoreError>,
    ) -> Self {
        let created_at = queue.now();
        Self {
            id: JobId::new(created_at, queue.node().platform().random()),
            queue,
            created_at,
            function,
            args,
            parameters: "",
            key: None,
            schedule: None,
            timeout_ms: micros(TIMEOUT_DEFAULT) / 1000,
            failures_max: None,
            on_key_taken: OnKeyTaken::KeepOther,
            priority: Priority::Normal,
            due: None,
            period: None,
            refusal: None,
        }
    }

    pub(crate) const fn with_parameters(mut self, parameters: &'static str) -> Self {
        self.parameters = parameters;
        self
    }

    /// The id that the job will have, unless another job has its key.
    #[must_use]
    pub const fn id(&self) -> JobId {
        self.id
    }

    /// Sets the priority.
    ///
    /// Due jobs start by priority and then by due time, so lower priorities can starve.
    pub const fn priority(mut self, priority: Priority) -> Self {
        self.priority = priority;
        self
    }

    /// Starts the job no earlier than this long from now.
    #[doc(alias("delay", "perform_in", "schedule_in"))]
    pub fn after(mut self, delay: Duration) -> Self {
        self.due = (!delay.is_zero()).then(|| Due::After(delay).resolve(self.created_at));
        self
    }

    /// Starts the job no earlier than this time. A time in the past makes it due at once.
    ///
    /// Due times are judged by the wall clock of the dispatcher's node, or of the database.
    #[doc(alias("perform_at", "scheduled_at"))]
    pub fn at(self, time: SystemTime) -> Self {
        self.due_at(Due::At(time).resolve(0))
    }

    pub(crate) const fn due_at(mut self, due: Micros) -> Self {
        self.due = Some(due);
        self
    }

    /// Adds the job only if no waiting or running job of the queue has this key. Otherwise the result is the id of that job.
    #[doc(alias("deduplicate", "idempotency"))]
    pub fn unique(self, key: impl Into<String>) -> Self {
        self.with_key(Key::Unique(key.into()), OnKeyTaken::KeepOther)
    }

    /// Replaces the waiting job that has this key, if there is one. If that job is running, its attempt continues, but is not
    /// retried.
    ///
    /// The attempt of a replaced job cannot be cancelled by the key.
    #[doc(alias = "debounce")]
    pub fn replace(self, key: impl Into<String>) -> Self {
        self.with_key(Key::Unique(key.into()), OnKeyTaken::Replace)
    }

    /// Lets this key have at most one running job and one waiting job, which starts after the running one has ended. Use it to
    /// keep something in sync with a record: the job that starts last sees the latest change, and finishes last.
    ///
    /// As with [`replace`](Self::replace), the new job replaces a waiting one, and a running one is not retried. These keys are
    /// separate from those of `unique` and `replace`, so cancel such a job by its id.
    ///
    /// The waiting job tries to start after delays that double from 1 s to 15 s. Each try uses an attempt number and counts
    /// towards the queue's `rate`, but is no failure. Two jobs overlap only if the first one's worker is lost.
    /// A job store that cannot do this refuses the job with `BadSetting`.
    #[doc(alias("serialize", "mutex", "until_executing"))]
    pub fn coalesce(self, key: impl Into<String>) -> Self {
        let store = self.queue.checked_store(self.queue.node());
        if store.is_ok_and(|it| it.running_keys().is_none()) {
            return self
                .refused(|| JobError::BadSetting("the job store does not support `coalesce`"));
        }
        self.replace(format!("{COALESCING}{}", key.into()))
    }

    /// Runs the job at each time that matches a cron expression in a time zone, such as `"0 3 * * *"` in `"Europe/Berlin"`.
    ///
    /// The queue has one job for each `name`, so every node can declare it at each start. Declaring the same schedule again
    /// keeps the next due time, and everything else is updated. Runs do not overlap, and missed runs are merged into
    /// one. This overrides `after`, `at`, `unique`, `replace` and `coalesce`.
    ///
    /// An expression has the five fields of a crontab, or six if it begins with seconds, or seven if it also ends with
    /// the year. If it restricts both the day of the month and the day of the week, either may match; unlike in a
    /// crontab, `*/2` counts as a restriction. The job becomes dead only if its schedule has no further occurrence.
    /// `5/15` means every 15 from 5 on. A step starts over in each hour or day, so `*/90` in the minutes is refused with
    /// `BadSchedule`.
    ///
    /// At a change of daylight saving time, a skipped time runs after the gap if that is on the same day, and a
    /// repeated time runs once. But an expression with `*` or `/` in its hours, minutes or seconds misses the skipped
    /// times, and runs twice at the repeated ones. Time zones are compiled in, so update your dependencies when a
    /// zone's rules change.
    ///
    /// If the clock goes back, no occurrence is repeated. If the dispatcher's clock was ahead by more than two days,
    /// declare the job again to bring its due time back.
    #[doc(alias("periodic", "recurring"))]
    pub fn cron(mut self, name: impl Into<String>, expression: &str, zone: &str) -> Self {
        self.schedule = None;
        self = self.with_key(Key::Cron(name.into()), OnKeyTaken::Replace);
        self.schedule = Some(Schedule::new(expression, zone));
        self
    }

    pub(crate) fn with_key(mut self, key: Key, on_key_taken: OnKeyTaken) -> Self {
        if self.schedule.is_none() {
            self.key = Some(key);
            self.on_key_taken = on_key_taken;
        }
        self
    }

    pub(crate) const fn every(mut self, period: Micros) -> Self {
        self.period = Some(period);
        self
    }

    /// Limits the time of each attempt: 15 minutes by default, and 30 days at most. An attempt that takes longer fails.
    ///
    /// For a reminder, the default is 30 days, because the time includes its wait in the actor's mailbox.
    pub fn timeout(mut self, time: Duration) -> Self {
        self.timeout_ms = micros(time.min(TIMEOUT_MAX)).div_ceil(1000);
        self
    }

    /// Sets the number of failures after which the job is dead: 20 by default. With 1, it is not retried even if
    /// its worker is lost.
    ///
    /// For a cron job, this limits the failures of each run, and there is no limit by default. A periodic reminder ignores it.
    ///
    /// The delay before a retry doubles from 1 s up to an hour, with up to 25% of jitter. A queue keeps its latest
    /// 10,000 dead jobs for seven days.
    ///
    /// Arguments that cannot be decoded count as a failure. With a limit above 1, a lost worker counts only from the third
    /// time in a row, when the job may be the cause; a node runs one such job at a time. For a reminder, it counts from the
    /// second time. An error while the worker's node shuts down is treated as a lost worker.
    #[doc(alias("max_attempts", "retries"))]
    pub const fn max_failures(mut self, count: u32) -> Self {
        self.failures_max = Some(count);
        self
    }

    pub(crate) fn refused(mut self, refusal: fn() -> JobError) -> Self {
        self.refusal = Some(refusal);
        self
    }

    /// The name of the queue, and the change. This is for implementations of job stores.
    ///
    /// # Errors
    /// Those of [`NewJob`] that do not depend on the queue, and `OtherStore` as a `Table` error if the node keeps its jobs in the
    /// tables.
    pub fn to_change(&self) -> Result<(&str, Change), JobError> {
        JobError::check_name(self.queue.name())?;
        if !is_in_database(self.queue.node()) {
            return Err(TableError::OtherStore.into());
        }
        Ok((self.queue.name(), self.change()?))
    }

    pub(crate) fn enqueue(&self, tx: &mut Tx<'_>) -> Result<JobId, TableError> {
        Ok(id_of(self.queue.change_within(tx, &self.change()?)?)?)
    }

    pub(crate) fn change(&self) -> Result<Change, JobError> {
        self.check().map(|addition| Change::Add(Box::new(addition)))
    }

    fn check(&self) -> Result<Addition, JobError> {
        if let Some(refusal) = self.refusal {
            return Err(refusal());
        }
        let function = self
            .period
            .map_or_else(|| self.function.to_owned(), |_| periodic_function(self.function));
        JobError::check_name(&function)?;
        let Self { key, schedule, timeout_ms, .. } = self;
        let default = if schedule.is_some() { u32::MAX } else { FAILURES_DEFAULT };
        let failures_max =
            if self.period.is_some() { u32::MAX } else { self.failures_max.unwrap_or(default) };
        key.as_ref().map_or(Ok(()), check_key)?;
        if *timeout_ms == 0 || failures_max == 0 {
            return Err(JobError::BadSetting("`timeout` and `max_failures` must not be zero"));
        }
        let args = self.args.clone().map_err(|it| JobError::of_arguments(it, ARGS_BYTES_MAX))?;
        let args = match self.period {
            Some(period) => Payload::of_periodic_reminder(args.bytes, period),
            None => args,
        };
        schedule.as_ref().map_or(Ok(()), Schedule::check_steps)?;
        let first_run = schedule.as_ref().map(|it| it.next_after(self.created_at)).transpose()?;
        let due = first_run.or(self.due);
        let status = Status {
            function,
            priority: self.priority,
            phase: Phase::Waiting,
            due: due.unwrap_or(self.created_at),
            is_delayed: due.is_some(),
            attempt: 0,
            failures: 0,
            error: None,
            runs: 0,
            token: 0,
        };
        let options = Options {
            key: key.clone(),
            schedule: schedule.clone(),
            timeout_ms: *timeout_ms,
            failures_max,
        };
        let spec = Spec { options, args };
        // The trace of a recurring job would never end.
        let trace = TraceContext::current().filter(|_| schedule.is_none() && self.period.is_none());
        Ok(Addition {
            id: self.id,
            created_at: self.created_at,
            spec,
            parameters: trace::join(self.parameters, trace),
            status,
            on_key_taken: self.on_key_taken,
        })
    }
}

fn id_of(changed: Changed) -> Result<JobId, JobError> {
    if let Changed::Added(id) = changed { Ok(id) } else { Err(JobError::Stale) }
}

pub(crate) fn check_key(key: &Key) -> Result<(), JobError> {
    match key {
        Key::Unique(key) => {
            let key = key.strip_prefix(COALESCING).unwrap_or(key);
            JobError::check_size("bytes of a key", key.len(), KEY_BYTES_MAX)
        }
        Key::Cron(name) | Key::Reminder { name, .. } => JobError::check_name(name),
    }
}

impl IntoFuture for NewJob {
    type Output = Result<JobId, JobError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { id_of(self.queue.commit(&self.change()?).await?) })
    }
}
