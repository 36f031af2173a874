//! The paged list of a queue's jobs, for programs and as the report `jobs`.
//!
//! Jobs are listed by descending due time. With one order for all states, dead jobs need no list of their own, and the
//! indexes of the tables give a page without a scan.

use std::future::IntoFuture;
use std::time::Duration;

use starlings_replication::internal::reports::RowsForServices;
use starlings_replication::{Cell, Rows};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{BoxFuture, ExitReason, Node};

use crate::builder::store_of;
use crate::error::JobError;
use crate::handle::{JobInfo, JobState, QueueHandle};
use crate::job::arguments::describe;
use crate::proto::Micros;
use crate::proto::id::JobId;
use crate::reports::age;
use crate::store::{JobFilter, Selection, StoredJob};

const PAGE_DEFAULT: usize = 100;

/// The most jobs of one page. Each may have 8 KiB of error and arguments.
const PAGE_MAX: usize = 1000;

pub(crate) const COLUMNS: &[&str] = &[
    "queue",
    "id",
    "function",
    "state",
    "due_in",
    "age",
    "attempts",
    "failures",
    "arguments",
    "error",
    "cursor",
];

type Row = [Cell; COLUMNS.len()];

/// A query for one page of a queue's jobs, the latest due time first. [`QueueHandle::jobs`] returns it; await it for the page.
///
/// A job whose due time changes between two pages may be missed, or listed twice.
///
/// # Errors
/// Those of [`QueueHandle`], and `BadValue` for a malformed cursor. A node without a replica of the tables can list only dead
/// jobs, without their arguments, and otherwise fails with `BadSetting`.
#[derive(Debug, Clone)]
#[must_use = "nothing is listed until this is awaited"]
pub struct JobList {
    queue: QueueHandle,
    selection: Selection,
    cursor: Option<String>,
}

/// A job in a [`JobList`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct ListedJob {
    /// What is known of it, apart from its progress.
    pub info: JobInfo,
    /// Its arguments as JSON, for people to read.
    ///
    /// With `positional_values`, this needs a worker for the job's function on this node. Arguments that cannot be decoded, or that
    /// exceed 2 KiB, are shown as escaped bytes.
    pub arguments: String,
    /// Pass this to [`JobList::after`] to get the next page.
    pub cursor: String,
}

impl JobList {
    pub(crate) fn new(queue: QueueHandle, filter: JobFilter) -> Self {
        Self {
            queue,
            selection: Selection { filter, count: PAGE_DEFAULT, ..Selection::default() },
            cursor: None,
        }
    }

    /// Lists only the jobs of the function with this name.
    pub fn function(mut self, name: impl Into<String>) -> Self {
        self.selection.function = Some(name.into());
        self
    }

    /// Begins after the job that had this [cursor](ListedJob::cursor), which need not exist any more.
    pub fn after(mut self, cursor: impl Into<String>) -> Self {
        self.cursor = Some(cursor.into());
        self
    }

    /// Sets the size of the page: 100 by default, and 1,000 at most.
    pub fn limit(mut self, count: usize) -> Self {
        self.selection.count = count.min(PAGE_MAX);
        self
    }
}

impl IntoFuture for JobList {
    type Output = Result<Vec<ListedJob>, JobError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move {
            let node = self.queue.node();
            self.selection.before = self.cursor.as_deref().map(position_of).transpose()?;
            let jobs = self.queue.checked_store(node)?.jobs(&self.selection).await?;
            Ok(jobs.into_iter().filter_map(|job| ListedJob::of(node, job)).collect())
        })
    }
}

impl ListedJob {
    fn of(node: &Node, job: StoredJob) -> Option<Self> {
        let (arguments, cursor) = (describe(node, &job), format!("{}-{}", job.status.due, job.id));
        Some(Self { info: JobInfo::of(job.id, job.status)?, arguments, cursor })
    }
}

fn position_of(cursor: &str) -> Result<(Micros, JobId), JobError> {
    let position =
        cursor.split_once('-').and_then(|(due, id)| due.parse().ok().zip(id.parse().ok()));
    position.ok_or_else(|| JobError::BadValue("a cursor must be that of a listed job".to_owned()))
}

/// Words such as `state=dead` in the filter select jobs in the store. Other words are searched for in the first 1,000 of those.
/// Arguments may be secrets, and reports are saved in files, so they are shown only with `show=arguments`.
pub(crate) async fn report(node: Node, mut rows: Rows) -> Result<Rows, ExitReason> {
    let filter = rows.take_filter().unwrap_or_default();
    let mut selection = Selection { allows_stale: true, ..Selection::default() };
    let (mut queues, mut searched, mut shows_arguments) = (Vec::new(), Vec::new(), false);
    for word in filter.split_whitespace() {
        match word.split_once('=') {
            Some(("queue", name)) => queues.push(name.to_owned()),
            Some(("function", name)) => selection.function = Some(name.to_owned()),
            Some(("after", cursor)) => selection.before = Some(position_of(cursor)?),
            Some(("show", "arguments")) => shows_arguments = true,
            Some(("state", "waiting")) => selection.filter = JobFilter::Waiting,
            Some(("state", "retrying")) => selection.filter = JobFilter::Retrying,
            Some(("state", "running")) => selection.filter = JobFilter::Running,
            Some(("state", "dead")) => selection.filter = JobFilter::Dead,
            Some(("state", _)) => {
                return Err(ExitReason::error(
                    "the state must be waiting, retrying, running or dead",
                ));
            }
            _ => searched.push(word.to_lowercase()),
        }
    }
    selection.count = if searched.is_empty() { rows.limit().min(PAGE_MAX) } else { PAGE_MAX };
    let store = store_of(&node);
    if queues.is_empty() {
        queues.extend(store.summaries(0).await?.into_iter().map(|queue| queue.name));
    }
    let mut jobs = Vec::new();
    for queue in &queues {
        jobs.extend(store.queue(queue).jobs(&selection).await?.into_iter().map(|job| (queue, job)));
        jobs.sort_by_key(|(_, job)| job.order());
        jobs.truncate(selection.count);
    }
    for (queue, job) in jobs {
        let Some(row) = row_of(&node, queue, job, shows_arguments) else { continue };
        let has = |word: &String| {
            row.iter()
                .any(|cell| matches!(cell, Cell::Text(text) if text.to_lowercase().contains(word)))
        };
        if searched.iter().all(has) {
            rows.push(row);
        }
    }
    Ok(rows)
}

fn row_of(node: &Node, queue: &str, job: StoredJob, shows_arguments: bool) -> Option<Row> {
    let due_in = Duration::from_micros(job.status.due).checked_sub(node.platform().wall_clock());
    let age = due_in.is_none().then(|| age(node, job.status.due));
    let ListedJob { info, arguments, cursor } = ListedJob::of(node, job)?;
    let state = match info.state {
        JobState::Waiting if info.error.is_some() => "retrying",
        JobState::Waiting => "waiting",
        JobState::Running { .. } => "running",
        JobState::Dead => "dead",
    };
    Some([
        queue.into(),
        info.id.to_string().into(),
        info.function.into(),
        state.into(),
        due_in.into(),
        age.into(),
        info.attempts.into(),
        info.failures.into(),
        shows_arguments.then_some(arguments).into(),
        info.error.into(),
        cursor.into(),
    ])
}
