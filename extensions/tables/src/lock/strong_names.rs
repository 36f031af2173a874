//! Strong names: locks that an actor holds, and that others find it by.
//!
//! Without a quorum, a claim fails with `NameTaken`, because standbys retry on that error, and older nodes could not
//! decode a new variant.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::durable::{NodeForDurable, STRONG_NAME_WAIT, StrongNamesPort};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, Topic};
use starlings_runtime::{AnyPid, BoxFuture, ExitReason, Node, SpawnError};

use crate::database::Purpose;
use crate::error::TableError;
use crate::lock::{Hold, Lock};
use crate::service::Tables;
use crate::store::LockSpace;
use crate::table::catalog::NAMES;

/// The strong names of a node's actors, by serial. Reports read these, because the store may be unreachable.
#[derive(Debug, Default)]
pub struct HeldStrongNames(Mutex<OrdMap<u64, Vec<String>>>);

/// Keeps a name in [`HeldStrongNames`] until it is dropped.
struct Listed {
    held: Arc<HeldStrongNames>,
    serial: u64,
    name: String,
}

impl HeldStrongNames {
    /// Returns the strong names of a local actor.
    #[must_use]
    pub fn of(&self, pid: &AnyPid) -> Vec<String> {
        self.0.lock().get(&pid.serial()).cloned().unwrap_or_default()
    }
}

impl Listed {
    fn new(node: &Node, pid: &AnyPid, name: &str) -> Self {
        let (held, serial) = (node.extension(HeldStrongNames::default), pid.serial());
        held.0.lock().entry(serial).or_default().push(name.to_owned());
        Self { held, serial, name: name.to_owned() }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut held = self.held.0.lock();
        let Some(names) = held.get_mut(&self.serial) else { return };
        if let Some(at) = names.iter().position(|name| *name == self.name) {
            names.swap_remove(at);
        }
        if names.is_empty() {
            held.remove(&self.serial);
        }
    }
}

impl Tables {
    /// Gives a local actor a strong name, which has at most one owner at any moment, even during a partition.
    ///
    /// The name is freed when the actor exits, or by [`Lock::unlock`]; dropping the returned lock does not free it. If the
    /// node has no quorum for 8 s, the actor is killed with the reason `NameConflict` before another can get the name.
    ///
    /// # Errors
    /// `Busy` if another actor has the name, unless that actor ran on this node and has exited. `NoProc` if the actor does
    /// not run on this node, and the errors of [`Tables::lock`].
    pub async fn register_strong(
        &self,
        name: &str,
        pid: &impl AsRef<AnyPid>,
    ) -> Result<Lock, TableError> {
        self.register_within(name, pid.as_ref(), Duration::ZERO).await
    }

    /// The same; waits for a name that is taken.
    async fn register_within(
        &self,
        name: &str,
        pid: &AnyPid,
        wait: Duration,
    ) -> Result<Lock, TableError> {
        let node = self.node().clone();
        let pid = self.node().bind(pid);
        if !pid.is_local() || !node.is_alive(&pid) {
            return Err(TableError::NoProc);
        }
        let lock = self.locking(NAMES, vec![name.to_owned()], pid.clone()).timeout(wait).await?;
        let ended = node.monitor(&pid);
        let kept = lock.clone();
        let listed = Listed::new(&node, &pid, name);
        let name = name.to_owned();
        self.driver().spawn(async move {
            let _listed = listed;
            tokio::select! {
                biased;
                _ = ended => drop(kept.unlock().await),
                hold = kept.ended() => if hold == Hold::Lost {
                    node.kill_for(&pid, ExitReason::custom(ExitReason::NAME_CONFLICT, format!("the actor lost the strong name {name}: its lease was not renewed in time")));
                },
            }
        });
        Ok(lock)
    }

    /// Returns the owner of a strong name, according to the local replica or the node's database. That actor may have just exited, or be
    /// unreachable.
    ///
    /// # Errors
    /// `NoQuorum` until the local replica has caught up for the first time.
    pub async fn whereis_strong(&self, name: &str) -> Result<Option<AnyPid>, TableError> {
        if let Some(database) = self.database() {
            let held = database
                .begin()
                .insist(Purpose::Read, || database.store.holder(LockSpace::Names, name))
                .await?;
            return held.map(|held| self.holder_in(&held)).transpose();
        }
        let view = self.view_of_key(NAMES, name.as_bytes()).await?;
        view.rows.get(NAMES, name.as_bytes()).map(|row| self.holder_of(row)).transpose()
    }
}

/// Lets the spawns and supervisors of a node ask the tables for strong names.
pub fn install_strong_names(node: &Node) {
    node.set_strong_names(&StrongNames);
}

#[derive(Debug)]
struct StrongNames;

impl StrongNamesPort for StrongNames {
    fn can_grant(&self, node: &Node) -> bool {
        Tables::can_grant(node)
    }

    fn register(
        &self,
        node: &Node,
        name: &str,
        pid: &AnyPid,
    ) -> BoxFuture<'static, Result<(), SpawnError>> {
        let tables = Tables::of(node);
        let node = node.clone();
        let name = name.to_owned();
        let pid = pid.clone();
        Box::pin(async move {
            match tables.register_within(&name, &pid, STRONG_NAME_WAIT).await {
                Ok(_kept_by_the_actor) => Ok(()),
                Err(TableError::Busy { .. }) => Err(SpawnError::NameTaken(name)),
                // A standby would wait for ever.
                Err(error @ TableError::NoTables(_)) => Err(SpawnError::BadArguments(format!(
                    "cannot register the strong name {name:?}: {error}"
                ))),
                Err(error) => {
                    // The start fails with `NameTaken` even if no actor has the name, so the child waits as a standby.
                    tracing::warn!(node = %node.name(), name, %error, "a child cannot start, because its strong name was not granted");
                    node.journal().note((Topic::Names, "NotGranted"), &name, None, &error);
                    // `NameTaken` is the error on which the supervisor keeps the child as a standby, and tries again.
                    Err(SpawnError::NameTaken(name))
                }
            }
        })
    }
}
