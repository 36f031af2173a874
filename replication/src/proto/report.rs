//! Reports: what a node says about itself, as rows with named columns.
//!
//! A reader finds columns by name, so a later build may add columns and whole reports. The kinds of cells are frozen. The
//! queried node filters, sorts and truncates the rows, and holds at most twice as many as were requested.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::ordered;
use starlings_runtime::{AnyPid, CallError, Escaped};

use super::batch::{self, Batch, Need};

/// The number of rows for a query that sets no limit. They fit into one short message.
pub const ROWS_DEFAULT: usize = 100;

/// The maximum number of rows in a report, about 10 MB. A higher limit is reduced to this one.
pub const ROWS_MAX: usize = 100_000;

/// The message numbers of the query and its three answers. They are frozen, but each message may gain trailing fields.
const QUERY: u32 = 1;
const ROWS: u32 = 2;
const NO_REPORT: u32 = 3;
const NO_COLUMN: u32 = 4;

/// The message that follows the rows with the time it took to produce them, unless that is zero.
const COST: u32 = 5;

/// The empty message that follows a query whose filter is a search. A node that does not know it applies the plain filter.
const SEARCH: u32 = 6;

/// One value of a report.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cell {
    /// No value. It sorts below all other values.
    Empty,
    /// Yes or no.
    Flag(bool),
    /// A number of things, or of bytes.
    Count(u64),
    /// A span of time.
    Time(Duration),
    /// A string, which may come from an untrusted source. `Display` escapes its control characters.
    Text(String),
    /// An actor.
    Pid(AnyPid),
}

/// Selects a report and some of its rows. A `&str` converts into a query for the first 100 rows of the report with that
/// name.
///
/// A query may overtake the messages that the same caller sent earlier.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[must_use]
pub struct Query {
    name: String,
    sort_by: Option<String>,
    filter: Option<String>,
    limit: u64,
    #[serde(skip)]
    is_search: bool,
}

/// The rows that a node returned for a [`Query`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The names of the columns, which may differ between builds.
    pub columns: Vec<String>,
    /// The rows, each with one cell for each column.
    pub rows: Vec<Vec<Cell>>,
    /// The number of rows that matched the filter, including those beyond the limit.
    pub total: u64,
    /// Roughly how long the node worked to produce the report, excluding waits for actors and the network. A caller
    /// that polls should pause for many times this long between requests.
    #[serde(skip)]
    pub cost: Duration,
}

/// Why a report could not be produced. Requesting a report never changes the node's state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReportError {
    /// The node has no report of that name.
    #[error("the node has no such report; its reports are: {}", Escaped(&known.join(", ")))]
    NoReport {
        /// The reports that it has.
        known: Vec<String>,
    },
    /// The report has no column with the name given to `sort_by`.
    #[error("the report has no such column; its columns are: {}", Escaped(&known.join(", ")))]
    NoColumn {
        /// The columns that it has.
        known: Vec<String>,
    },
    /// The node did not answer.
    #[error(transparent)]
    Call(#[from] CallError),
}

/// A report under construction. Push every row to it, and it keeps those that the query selects.
#[derive(Debug)]
pub struct Rows {
    report: Report,
    sort_by: Option<usize>,
    filter: Option<Filter>,
    limit: usize,
}

#[derive(Debug)]
struct Filter {
    text: String,
    /// The text in lower case, if the filter is a search.
    searched: Option<String>,
}

impl Query {
    /// Creates a query for the first 100 rows of a report.
    pub fn new(name: impl Into<String>) -> Self {
        let limit = ROWS_DEFAULT as u64;
        Self { name: name.into(), sort_by: None, filter: None, limit, is_search: false }
    }

    /// Selects the rows with the greatest values in a column, in descending order.
    pub fn sort_by(mut self, column: impl Into<String>) -> Self {
        self.sort_by = Some(column.into());
        self
    }

    /// Selects the rows in which a text or pid cell contains `text`. For the report `actor`, `text` is the pid of the
    /// actor.
    pub fn filter(mut self, text: impl Into<String>) -> Self {
        self.filter = Some(text.into());
        self.is_search = false;
        self
    }

    /// Like [`Query::filter`], for a text that a person has typed. It ignores case, and compares pids in their full form,
    /// `<shop@a.7>`, but only if `text` contains `@` or `>`. A node of an earlier release treats it as a plain filter.
    pub fn search(self, text: impl Into<String>) -> Self {
        Self { is_search: true, ..self.filter(text) }
    }

    /// Sets the maximum number of rows, which is capped at 100,000.
    pub const fn limit(mut self, rows: usize) -> Self {
        self.limit = rows as u64;
        self
    }

    /// The name of the report.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut question = Batch::default();
        question.push(QUERY, Need::Required, &batch::encode(self));
        if self.is_search {
            question.push(SEARCH, Need::Optional, &[]);
        }
        question.into_bytes()
    }

    pub(crate) fn decode(question: &[u8]) -> Option<Self> {
        let messages = batch::read(question).ok()?;
        let (query, _) = messages.first().filter(|first| first.number == QUERY)?.read()?;
        let is_search = messages.iter().any(|message| message.number == SEARCH);
        Some(Self { is_search, ..query })
    }
}

impl From<&str> for Query {
    fn from(name: &str) -> Self {
        Self::new(name)
    }
}

impl Report {
    /// Returns the cell in the given row and column, or `None` if either does not exist.
    #[must_use]
    pub fn cell(&self, row: usize, column: &str) -> Option<&Cell> {
        self.rows.get(row)?.get(self.columns.iter().position(|name| name == column)?)
    }

    /// Iterates over the cells of a column. The iterator is empty if there is no such column.
    pub fn column(&self, name: &str) -> impl Iterator<Item = &Cell> + use<'_> {
        let at = self.columns.iter().position(|column| column == name);
        self.rows.iter().filter_map(move |row| row.get(at?))
    }
}

/// Encodes the answer to a query.
pub(crate) fn encode(answer: &Result<Report, ReportError>) -> Bytes {
    match answer {
        Ok(report) => {
            let mut answer = Batch::default();
            answer.push(ROWS, Need::Required, &batch::encode(report));
            if !report.cost.is_zero() {
                answer.push(COST, Need::Optional, &batch::encode(&report.cost));
            }
            answer.into_bytes()
        }
        Err(ReportError::NoReport { known }) => Batch::of(NO_REPORT, Need::Required, known),
        Err(ReportError::NoColumn { known }) => Batch::of(NO_COLUMN, Need::Required, known),
        Err(ReportError::Call(_)) => Bytes::new(),
    }
}

/// Reads the answer to a query.
pub(crate) fn decode(answer: &[u8]) -> Result<Report, ReportError> {
    let messages = batch::read(answer).unwrap_or_default();
    let is_whole = |it: &Report| it.rows.iter().all(|row| row.len() == it.columns.len());
    let cost = messages.iter().find(|message| message.number == COST).and_then(|it| it.read());
    let cost = cost.map(|(cost, _)| cost).unwrap_or_default();
    let known = messages.iter().find_map(|message| match message.number {
        ROWS => message.read().map(|(it, _)| Report { cost, ..it }).filter(is_whole).map(Ok),
        NO_REPORT => message.read().map(|(known, _)| Err(ReportError::NoReport { known })),
        NO_COLUMN => message.read().map(|(known, _)| Err(ReportError::NoColumn { known })),
        _ => None,
    });
    known.unwrap_or_else(|| {
        Err(CallError::BadMessage("the node's reply is not a valid report".to_owned()).into())
    })
}

impl Rows {
    /// Creates an empty report with these columns.
    ///
    /// # Errors
    /// [`ReportError::NoColumn`]
    pub fn new(columns: &[&str], query: Query) -> Result<Self, ReportError> {
        let columns: Vec<_> = columns.iter().map(|&name| name.to_owned()).collect();
        let find = |wanted: String| {
            let at = columns.iter().position(|name| *name == wanted);
            at.ok_or_else(|| ReportError::NoColumn { known: columns.clone() })
        };
        let sort_by = query.sort_by.map(find).transpose()?;
        let limit = usize::try_from(query.limit).unwrap_or(ROWS_MAX).min(ROWS_MAX);
        let report = Report { columns, ..Report::default() };
        let filter = query.filter.map(|text| {
            let searched = if query.is_search { Some(text.to_lowercase()) } else { None };
            Filter { text, searched }
        });
        Ok(Self { report, sort_by, filter, limit })
    }

    /// Adds a row. Missing cells at the end are left empty, and extra cells are dropped.
    pub fn push(&mut self, row: impl Into<Vec<Cell>>) {
        let mut row = row.into();
        row.resize(self.report.columns.len(), Cell::Empty);
        if self.filter.as_ref().is_none_or(|filter| row.iter().any(|cell| filter.matches(cell))) {
            self.report.total += 1;
            self.report.rows.push(row);
            if self.report.rows.len() > 2 * self.limit {
                self.cut();
            }
        }
    }

    /// Returns the filter of the query. It is for a report that shortens a cell, and must keep the part that matches.
    #[must_use]
    pub(crate) fn filter(&self) -> Option<&str> {
        self.filter.as_ref().map(|filter| filter.text.as_str())
    }

    /// Whether the cells of a column can affect which rows the query selects.
    #[must_use]
    pub(crate) fn is_selected_by(&self, column: &str) -> bool {
        let sorted_by = self.sort_by.and_then(|at| self.report.columns.get(at));
        self.filter.is_some() || sorted_by.is_some_and(|name| name == column)
    }

    /// Returns the rows that the query selects so far. It is for a report that fills in a costly cell last.
    pub(crate) fn selected_mut(&mut self) -> &mut [Vec<Cell>] {
        self.cut();
        &mut self.report.rows
    }

    /// Returns the filter of the query, and stops applying it to rows. It is for a report that looks its subject up.
    pub(crate) fn take_filter(&mut self) -> Option<String> {
        self.filter.take().map(|filter| filter.text)
    }

    /// Adds rows to the [total](Report::total) that were not pushed. It is for a report that looks up only one page.
    pub(crate) const fn count_omitted(&mut self, rows: usize) {
        self.report.total += rows as u64;
    }

    /// The most rows that the query asks for.
    #[must_use]
    pub const fn limit(&self) -> usize {
        self.limit
    }

    /// Adds to the [cost](Report::cost) of the report.
    pub const fn note_cost(&mut self, time: Duration) {
        self.report.cost = self.report.cost.saturating_add(time);
    }

    /// Returns the finished report.
    #[must_use]
    pub fn finish(mut self) -> Report {
        self.cut();
        self.report
    }

    fn cut(&mut self) {
        if let Some(at) = self.sort_by {
            ordered::sort_by(&mut self.report.rows, |one, other| other.get(at).cmp(&one.get(at)));
        }
        self.report.rows.truncate(self.limit);
    }
}

impl Filter {
    fn matches(&self, cell: &Cell) -> bool {
        match (cell, &self.searched) {
            (Cell::Text(text), None) => text.contains(&self.text),
            (Cell::Text(text), Some(searched)) => text.to_lowercase().contains(searched),
            (Cell::Pid(pid), None) => pid.to_string().contains(&self.text),
            // A word such as the service's name is part of every pid, and must not select every row.
            (Cell::Pid(_), Some(searched)) if !searched.contains(['@', '>']) => false,
            (Cell::Pid(pid), Some(searched)) => {
                let in_full = format!("<{}.{}>", pid.node(), pid.serial());
                in_full.to_lowercase().contains(searched) || pid.to_string() == self.text
            }
            (Cell::Empty | Cell::Flag(_) | Cell::Count(_) | Cell::Time(_), _) => false,
        }
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&match self {
            Self::Empty => "-".to_owned(),
            Self::Flag(flag) => flag.to_string(),
            Self::Count(count) => count.to_string(),
            Self::Time(time) => format!("{time:.1?}"),
            Self::Text(text) => Escaped(text).to_string(),
            Self::Pid(pid) => pid.to_string(),
        })
    }
}

macro_rules! cells {
    ($($from:ty => $kind:ident),*) => {$(
        impl From<$from> for Cell {
            fn from(value: $from) -> Self {
                Self::$kind(value.into())
            }
        }
    )*};
}

cells!(bool => Flag, u32 => Count, u64 => Count, Duration => Time, String => Text, &str => Text, AnyPid => Pid);

impl From<usize> for Cell {
    fn from(count: usize) -> Self {
        Self::Count(count as u64)
    }
}

impl<T: Into<Self>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Empty, Into::into)
    }
}

#[cfg(test)]
mod tests;
