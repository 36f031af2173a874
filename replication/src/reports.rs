//! The reports of one node, and the service that serves them to other nodes.
//!
//! Each part of a node adds its reports with [`Reports::add`]. They are produced on the service thread in tasks of their
//! own, so a slow report delays no other, and neither does a program that blocks its threads.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, Platform};
use starlings_runtime::{
    BoxFuture, CALL_TIMEOUT_DEFAULT, CallError, ChildSpec, ExitReason, Node, NodeId, NodeInstance,
    Reply,
};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::driver::{Driver, Effects};
use crate::proto::report::{self, Cell, Query, Report, ReportError, Rows};

/// The local name of the server, the same on all nodes.
const REPORTS: &str = "starlings.reports";

/// The maximum number of reports that a node produces at once; further queries fail with `Overloaded`. Each report may
/// hold all its rows in memory.
const REPORTS_AT_ONCE: usize = 16;

/// The maximum number of threads that produce one report at once; further queries wait. A report that hangs cannot tie up
/// more threads than this.
const THREADS_MAX: usize = 2;

/// A handle for adding and querying reports, which are named tables of diagnostic data about a node.
#[derive(Debug, Clone)]
pub struct Reports(Arc<Driver<(), Sources>>);

#[derive(Debug)]
struct Sources {
    by_name: RwLock<OrdMap<String, Source>>,
    permits: Arc<Semaphore>,
}

#[derive(Clone)]
struct Source {
    columns: &'static [&'static str],
    fill: Arc<dyn Fn(Node, Rows) -> BoxFuture<'static, Filled> + Send + Sync>,
}

type Filled = Result<Rows, ExitReason>;

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.columns.fmt(f)
    }
}

type FillBlocking = dyn Fn(&Node, &mut Rows) + Send + Sync;

impl Reports {
    /// Returns the handle to a node's reports.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        Self::clone(&node.extension(|| {
            let permits = Arc::new(Semaphore::new(REPORTS_AT_ONCE));
            let sources = Sources { by_name: RwLock::default(), permits };
            Self(Driver::new(node, REPORTS.to_owned(), 1, (), sources))
        }))
    }

    /// Returns the child spec of the server, for the supervisor of the node's built-in services.
    #[must_use]
    pub(crate) fn child() -> ChildSpec {
        Driver::child("reports", |node| Self::of(node).0)
    }

    /// Adds a report. If one with that name exists, keeps the existing report and returns `false`.
    ///
    /// `fill` pushes all rows of the report. It must not block, and is cancelled after 5 s.
    pub fn add<F: Future<Output = Rows> + Send + 'static>(
        &self,
        name: &str,
        columns: &'static [&'static str],
        fill: impl Fn(Node, Rows) -> F + Send + Sync + 'static,
    ) -> bool {
        self.add_fallible(name, columns, move |node, rows| {
            let filling = fill(node, rows);
            async move { Ok(filling.await) }
        })
    }

    /// Like [`Reports::add`], for rows that cannot always be read. If `fill` fails, the query fails with `Down` and that reason.
    pub fn add_fallible<F: Future<Output = Result<Rows, ExitReason>> + Send + 'static>(
        &self,
        name: &str,
        columns: &'static [&'static str],
        fill: impl Fn(Node, Rows) -> F + Send + Sync + 'static,
    ) -> bool {
        self.add_source(
            name,
            Source { columns, fill: Arc::new(move |node, rows| Box::pin(fill(node, rows))) },
        )
    }

    fn add_source(&self, name: &str, source: Source) -> bool {
        let mut by_name = self.0.effects().by_name.write();
        !by_name.contains_key(name) && by_name.insert(name.to_owned(), source).is_none()
    }

    /// Like [`Reports::add`], but runs `fill` on a thread for blocking work. Use it if producing the rows takes a lock,
    /// or is slow.
    pub fn add_blocking(
        &self,
        name: &str,
        columns: &'static [&'static str],
        fill: impl Fn(&Node, &mut Rows) + Send + Sync + 'static,
    ) -> bool {
        self.add_shared(name, columns, Arc::new(fill))
    }

    fn add_shared(
        &self,
        name: &str,
        columns: &'static [&'static str],
        fill: Arc<FillBlocking>,
    ) -> bool {
        let threads = Arc::new(Semaphore::new(THREADS_MAX));
        self.add(name, columns, move |node, rows| {
            let fill = Arc::clone(&fill);
            let threads = Arc::clone(&threads);
            async move {
                // The blocking thread holds the permit, because it keeps running when the query times out after 5 s.
                let permit = threads.acquire_owned().await;
                let platform = node.platform().here();
                let fill = move |rows: &mut Rows| {
                    let _permit = permit;
                    fill(&node, rows);
                };
                rows.aside_on(&platform, fill).await
            }
        })
    }

    /// Produces a local report in the caller's task. This works even on a node that has no service thread and whose
    /// program is blocking.
    pub(crate) async fn make(&self, query: Query) -> Result<Report, ReportError> {
        let (source, rows) = self.0.effects().begin(query)?;
        fill(self.0.node().clone(), &source, rows).await
    }

    /// Requests a report from this node or another.
    ///
    /// # Errors
    /// Any [`ReportError`]. `Call(NoProc)` if the node's report server is not running.
    pub async fn ask(&self, of: &NodeId, query: &Query) -> Result<Report, ReportError> {
        let mut report = report::decode(&self.0.ask(of, query.encode()).await?)?;
        for cell in report.rows.iter_mut().flatten() {
            if let Cell::Pid(pid) = cell {
                *pid = self.0.node().bind(pid);
            }
        }
        Ok(report)
    }
}

impl Sources {
    /// Returns the source of the queried report, and the empty rows for it to fill.
    fn begin(&self, query: Query) -> Result<(Source, Rows), ReportError> {
        let by_name = self.by_name.read();
        let none = || ReportError::NoReport { known: by_name.keys().cloned().collect() };
        let source = by_name.get(query.name()).ok_or_else(none)?;
        Ok((source.clone(), Rows::new(source.columns, query)?))
    }
}

impl Effects<()> for Sources {
    const ON_SERVICE_THREAD: bool = true;

    fn on_event(&self, _: &Node, (): &mut (), (): ()) {}

    fn on_question(
        &self,
        driver: &Arc<Driver<(), Self>>,
        _: &NodeInstance,
        question: &[u8],
        reply: Reply<Bytes>,
    ) {
        let (source, rows) = match Query::decode(question).map(|query| self.begin(query)) {
            Some(Ok(begun)) => begun,
            Some(Err(error)) => return reply.send(report::encode(&Err(error))),
            None => return reply.send(Bytes::new()),
        };
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            return reply.fail(CallError::Overloaded);
        };
        let node = driver.node().clone();
        driver.spawn(async move {
            let filled = fill(node, &source, rows).await;
            drop(permit);
            match filled {
                Err(ReportError::Call(error)) => reply.fail(error),
                answer => reply.send(report::encode(&answer)),
            }
        });
    }
}

async fn fill(node: Node, source: &Source, rows: Rows) -> Result<Report, ReportError> {
    let fill = Arc::clone(&source.fill);
    // Run in a separate task, so that a panic is caught.
    let platform = node.platform().here();
    let filled = timeout(CALL_TIMEOUT_DEFAULT, async move { fill(node, rows).await });
    match platform.spawn(Box::pin(filled)).await {
        Ok(Ok(filled)) => Ok(filled.map_err(CallError::Down)?.finish()),
        Ok(Err(_)) => Err(CallError::Timeout.into()),
        Err(error) => Err(CallError::Down(ExitReason::error(error)).into()),
    }
}

impl Rows {
    /// Pushes rows on one of this platform's threads for blocking work, so that the service thread continues.
    pub(crate) async fn aside_on(
        mut self,
        platform: &Platform,
        fill: impl FnOnce(&mut Self) + Send + 'static,
    ) -> Self {
        let filled = platform.spawn_blocking(move || {
            let began = Instant::now();
            fill(&mut self);
            self.note_cost(began.elapsed());
            self
        });
        // Either the runtime is shutting down, which ends this task too, or `fill` panicked, which is passed on to the
        // caller.
        filled.await.unwrap_or_else(|error| std::panic::resume_unwind(Box::new(error)))
    }
}
