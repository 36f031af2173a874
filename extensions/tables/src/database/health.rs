//! The failures of a node's operations on its store, and what they mean for its readiness.

use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Escaped, Node};
use tokio::time::Instant;

use super::{Database, peers};
use crate::error::TableError;
use crate::proto::WAIT_MAX;
use crate::store::{DatabaseError, Renewed};

/// How long the failure of an operation is reported, since a node may get no traffic with which to succeed again.
const FAILURE_TIME: Duration = Duration::from_secs(15);

/// Operations of one purpose can fail while the others work, for example because of a missing permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Renewal,
    Write,
    Takeover,
    Claim,
    Release,
    Read,
}

#[derive(Debug, Default)]
pub(super) struct Health {
    /// The latest renewal, if it has succeeded.
    pub(super) renewal: Option<LastRenewal>,
    /// Whether any renewal has succeeded.
    was_reached: bool,
    /// The purposes whose latest operation has failed.
    failing: OrdMap<Purpose, Failing>,
    /// Whether the log's latest word is that the database fails.
    has_warned: bool,
    pub(super) operations: u64,
    pub(super) failures: u64,
    /// The sum of the durations of all operations.
    pub(super) busy: Duration,
}

#[derive(Debug, Clone)]
pub(super) struct LastRenewal {
    pub(super) store_id: String,
    pub(super) latency: Duration,
}

#[derive(Debug)]
struct Failing {
    error: DatabaseError,
    since: Instant,
    latest_at: Instant,
}

impl Health {
    pub(super) fn note_operation(
        &mut self,
        purpose: Purpose,
        began: Instant,
        error: Option<&DatabaseError>,
    ) {
        let error = error.filter(|it| !matches!(it, DatabaseError::Rejected(_)));
        self.operations += 1;
        self.failures += u64::from(error.is_some());
        self.busy += began.elapsed();
        self.note_outcome(purpose, began, error);
    }

    fn note_outcome(&mut self, purpose: Purpose, began: Instant, error: Option<&DatabaseError>) {
        let earlier = self.failing.remove(&purpose).filter(Failing::is_recent);
        if let Some(error) = error.cloned() {
            let since = earlier.map_or(began, |it| it.since);
            self.failing.insert(purpose, Failing { error, since, latest_at: Instant::now() });
        }
    }

    fn recent_failures(&self) -> impl Iterator<Item = (Purpose, &Failing)> {
        self.failing
            .iter()
            .map(|(purpose, failing)| (*purpose, failing))
            .filter(|(_, it)| it.is_recent())
    }

    /// An error that the operator should know of: any of a renewal, and otherwise one that a retry has not cured.
    pub(super) fn fault(&self) -> Option<&DatabaseError> {
        let is_lasting = |it: &Failing| it.is_of_settings() || it.latest_at - it.since >= WAIT_MAX;
        let mut faults = self
            .recent_failures()
            .filter(|(purpose, it)| *purpose == Purpose::Renewal || is_lasting(it));
        faults.next().map(|(_, it)| &it.error)
    }
}

impl Failing {
    fn is_recent(&self) -> bool {
        self.latest_at.elapsed() < FAILURE_TIME
    }

    const fn is_of_settings(&self) -> bool {
        matches!(self.error, DatabaseError::Misconfigured(_))
    }
}

impl Database {
    pub(super) fn note_renewal(
        &self,
        node: &Node,
        began: Instant,
        answer: &Result<Renewed, DatabaseError>,
    ) {
        let mut health = self.health.lock();
        health.note_outcome(Purpose::Renewal, began, answer.as_ref().err());
        health.was_reached |= answer.is_ok();
        health.renewal = answer
            .as_ref()
            .ok()
            .map(|it| LastRenewal { store_id: it.store_id.clone(), latency: began.elapsed() });
        let fault = health.fault().cloned();
        let had_warned = std::mem::replace(&mut health.has_warned, fault.is_some());
        drop(health);
        let (node, store) = (node.name(), self.store.name());
        match fault {
            Some(error) if !had_warned => {
                tracing::warn!(%node, store = %Escaped(&store), %error, "cannot use the database");
            }
            None if had_warned => {
                tracing::info!(%node, store = %Escaped(&store), "the database is available again");
            }
            Some(_) | None => {}
        }
    }

    /// The id of the database, while this node has a session in it and the latest renewal has succeeded.
    pub(crate) fn current_id(&self) -> Option<String> {
        let id = self.health.lock().renewal.as_ref().map(|it| it.store_id.clone());
        id.filter(|_| self.has_session())
    }

    /// Why an operation has not got through.
    pub(crate) fn trouble(&self) -> TableError {
        let late = || {
            DatabaseError::Unavailable(format!("{} has not answered in time", self.store.name()))
        };
        let error = self.health.lock().recent_failures().next().map(|(_, it)| it.error.clone());
        error.unwrap_or_else(late).into_read_error()
    }

    /// Waits until the database has answered the latest renewal.
    pub(crate) async fn ready(&self, node: &Node) -> Result<(), TableError> {
        let is_up = || self.has_session() && self.health.lock().renewal.is_some();
        let refusal = || {
            let health = self.health.lock();
            health
                .failing
                .get(&Purpose::Renewal)
                .filter(|it| it.is_of_settings())
                .map(|it| it.error.clone())
        };
        node.state_waiters().until(|| is_up() || node.is_closing() || refusal().is_some()).await;
        match refusal() {
            Some(error) => Err(error.into()),
            None if node.is_closing() && !is_up() => Err(TableError::Closed),
            None => Ok(()),
        }
    }
}

/// Fails until the database has answered once, and then only for a finding about this node. Later errors of the database do not
/// count, whatever they say, since they would take all nodes out of service.
pub(crate) fn check_ready(node: &Node) -> Result<(), TableError> {
    if let Some(database) = node.find_extension::<Database>()
        && !database.health.lock().was_reached
    {
        return Err(database.trouble());
    }
    peers::finding(node).map_or(Ok(()), |error| Err(error.into()))
}
