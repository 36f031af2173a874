//! Creates a cluster's store at the request of the shell's `init`.
//!
//! A request leaves no permission behind, so a store that is lost later is not created again. Of two requests, only one
//! succeeds: the database decides by a conditional write, and the first voter decides for the tables.

use std::fmt;

use serde::{Deserialize, Serialize};
use starlings_replication::Services;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{CallError, NodeId};
use tokio::time::{Instant, sleep};

use crate::database::peer_with_data;
use crate::durable::ask_to_create;
use crate::proto::{NoQuorumCause, NotCreated, SESSION_TIME, State, WAIT_MAX};
use crate::replica::reform::{RETRY, RemoteReformError};
use crate::service::Tables;
use crate::store::{DatabaseError, StateKey};

/// The kind of the error for a store that is not new.
const EXISTS: &str = "Exists";

/// What a node is asked to create. Its variants are sent.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Part {
    /// Its database and its tables, as far as they are new.
    Store,
    /// The Raft group of which it is the first voter.
    Group,
}

pub(crate) type Created = Result<(), RemoteReformError>;

impl Tables {
    /// Has another node create its cluster's store, which releases all nodes that wait for that store.
    pub(crate) async fn create_on(&self, node: &NodeId) -> Result<(), RemoteReformError> {
        self.ask_for(Part::Store, node).await
    }

    pub(crate) async fn create(&self, part: Part) -> Created {
        // A node that has only just started does not know yet whether its peers have data.
        let services = Services::of(self.node());
        self.node().state_waiters().within(WAIT_MAX, || services.is_synced()).await;
        match part {
            Part::Store => self.create_store().await,
            Part::Group => self.create_group().await,
        }
    }

    async fn ask_for(&self, part: Part, node: &NodeId) -> Created {
        match ask_to_create(self.node(), node, part, 4 * SESSION_TIME).await {
            Ok(outcome) => outcome,
            Err(CallError::NoProc) => Err(refusal(
                "NotSupported",
                format!("{node} has no store, or runs a release without `init`: upgrade it"),
            )),
            Err(error) => Err(refusal(error.kind(), in_doubt(error))),
        }
    }

    async fn create_store(&self) -> Created {
        let has_created_database = self.create_database().await?;
        let Some(first) = self.driver().read(|state| state.list().first().cloned()) else {
            return match self.database() {
                Some(_) if has_created_database => Ok(()),
                Some(_) => Err(database_exists()),
                None => Err(refusal(
                    "NotSupported",
                    "the node has neither a database nor voters, so it needs no `init`",
                )),
            };
        };

        let group = async {
            self.retry(|| self.driver().read(State::check_creation)).await?;
            self.ask_for(Part::Group, &first).await
        };
        match group.await {
            Err(error) if error.kind == EXISTS && has_created_database => Ok(()),
            outcome => outcome,
        }
    }

    /// Returns `false` if the node is not waiting for a new database.
    async fn create_database(&self) -> Result<bool, RemoteReformError> {
        let Some(database) = self.database() else { return Ok(false) };
        let Some(gate) = &database.gate else { return Ok(false) };
        let failed = |error: DatabaseError| refusal("Failed", in_doubt(error));
        if gate.try_open(false).await.map_err(failed)? {
            return Ok(false);
        }

        let peer = peer_with_data(self).await;
        if let Some(peer) =
            peer.map_err(|why| refusal("Failed", format!("{why}: run `init` again")))?
        {
            return Err(refusal(
                EXISTS,
                format!(
                    "{peer} already has a store, so none was created: correct STARLINGS_STORE, or restore the data; to begin without the data, stop that node first"
                ),
            ));
        }
        if !(gate.prepare)(true).await.map_err(failed)? {
            return Err(database_exists());
        }

        // No keyed actor type has a slash in its name.
        let key = StateKey { kind: "starlings/cluster".into(), key: "created".into() };
        let owner = self.node().platform().random();
        if database.store.take_over(&key, None, owner).await.map_err(failed)?.owner != Some(owner) {
            return Err(database_exists());
        }

        tracing::info!(node = %self.node().name(), "`init` has created the store in the database");
        gate.open();
        Ok(true)
    }

    async fn create_group(&self) -> Created {
        self.retry(|| self.driver().apply(State::create_group)).await?;
        self.fresh_view().await.map(drop).map_err(|error| refusal(error.kind(), in_doubt(error)))
    }

    /// Gives voters that have just started the time to find each other.
    async fn retry(&self, attempt: impl Fn() -> Result<(), NotCreated>) -> Created {
        let deadline = Instant::now() + SESSION_TIME;
        loop {
            match attempt() {
                Ok(()) => return Ok(()),
                Err(NotCreated::Exists(node)) => {
                    return Err(refusal(
                        EXISTS,
                        format!(
                            "the store already exists on {node}, so nothing was changed: voters with empty folders copy it by themselves, or after `reform` on {node} if most voters have lost their data"
                        ),
                    ));
                }
                Err(NotCreated::NotYet(cause)) if Instant::now() >= deadline => {
                    return Err(not_connected(&cause));
                }
                Err(NotCreated::NotYet(_)) => sleep(RETRY).await,
            }
        }
    }
}

fn refusal(kind: &str, message: impl Into<String>) -> RemoteReformError {
    RemoteReformError { kind: kind.to_owned(), message: message.into() }
}

fn database_exists() -> RemoteReformError {
    refusal(
        EXISTS,
        "the store already exists in the database, so nothing was changed: the nodes start without `init`",
    )
}

fn not_connected(cause: &NoQuorumCause) -> RemoteReformError {
    refusal(
        "NotConnected",
        format!(
            "the tables were not created, because any voter may have data ({cause}): start all voters with the same list, and run `init` again"
        ),
    )
}

fn in_doubt(cause: impl fmt::Display) -> String {
    format!("the store may not have been created ({cause}): it is safe to run `init` again")
}
