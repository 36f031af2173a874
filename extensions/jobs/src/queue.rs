//! The child that lets a node dispatch the jobs of a durable queue.
//!
//! | file | holds |
//! |---|---|
//! | `candidate` | the child itself, which takes the queue over when it has no dispatcher |
//! | `dispatcher` | the actor that claims jobs for workers, and records their outcomes |

mod candidate;
mod dispatcher;

use std::time::Duration;

use starlings_runtime::internal::services::{NodeForServices, Problem};
use starlings_runtime::{ChildSpec, Node, Shutdown, spec};
use starlings_tables::TableError;

use crate::endpoint::Source;
use crate::error::JobError;
use crate::proto::rate::Rate;
use candidate::{Candidate, RETIREMENT_TIME};
pub use candidate::{Control, control};
pub(crate) use dispatcher::{CHECK_INTERVAL, Dispatcher, DispatcherMethods, progress, wake};

/// The declaration of a durable queue, whose jobs are stored in the tables or [in a database](crate::JobsIn).
///
/// Start it on several nodes, with the same settings. One of them dispatches the jobs to the [workers](crate::Worker), and
/// another takes over if that node is lost. If the jobs are in the tables, a node without a replica never dispatches.
///
/// The settings of the dispatcher's node apply, and running jobs continue through a failover. The dispatcher renews a lease in
/// the store every 2 s. If it does not for 6 s, for example because its node's threads are blocked, another node takes over.
#[derive(Debug, Clone)]
#[must_use]
#[doc(alias("Oban", "Sidekiq", "background job", "task queue"))]
pub struct Queue {
    name: String,
    limit: usize,
    rate: Option<Rate>,
}

impl Queue {
    /// Declares a queue without limits.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), limit: usize::MAX, rate: None }
    }

    /// Lets at most this many jobs run at once in the whole cluster.
    #[doc(alias = "concurrency")]
    pub const fn limit(mut self, count: usize) -> Self {
        self.limit = count;
        self
    }

    /// Starts at most `count` attempts in each `period` in the whole cluster. After a quiet period, `count` attempts may start
    /// at once.
    ///
    /// The limit is a token bucket, so up to twice `count` attempts can start within the period after a quiet one.
    #[doc(alias("throttle", "rate limit"))]
    pub const fn rate(mut self, count: u32, period: Duration) -> Self {
        self.rate = Some(Rate { count, period });
        self
    }

    /// Returns the child spec. List it before the queue's workers, so that it is still running while they shut down.
    ///
    /// The child fails to start if its name is invalid, if a limit is zero, or if the node has a cookie but neither
    /// a list of voters nor a database.
    /// It does not wait for a quorum.
    #[must_use]
    pub fn into_child(self) -> ChildSpec {
        let id = format!("queue/{}", self.name);
        let name = self.source().registered_name();
        spec::<Candidate>(self).id(id).name(name).shutdown(Shutdown::After(2 * RETIREMENT_TIME))
    }

    fn source(&self) -> Source {
        Source::Queue(self.name.clone())
    }

    const fn has_limits(&self) -> bool {
        self.limit < usize::MAX || self.rate.is_some()
    }

    /// Shows a wrong password, right or schema in the metrics and the observer, even on a node without `store`.
    fn report_if_misconfigured(&self, error: &TableError, node: &Node) {
        if matches!(error, TableError::Database(_) | TableError::WrongStore(_)) {
            let problem = Problem::error("JobStoreUnusable", &self.name, error);
            node.report_problem(problem.described("this node cannot use the database of a queue"));
        }
    }

    fn check(&self) -> Result<(), JobError> {
        if self.limit == 0 || self.rate.is_some_and(|it| it.count == 0 || it.period.is_zero()) {
            return Err(JobError::BadSetting("`limit` and `rate` must not be zero"));
        }
        Ok(())
    }
}
