//! Strong names: locks that an actor holds, and that others find it by.

use std::time::Duration;

use starlings_runtime::{AnyPid, ExitReason};

use crate::catalog::NAMES;
use crate::error::TableError;
use crate::lock::{Hold, Lock};
use crate::service::Tables;

impl Tables {
    /// Gives an actor of this node a name that has one owner at most, at every moment and in every partition.
    ///
    /// The name is free when the actor ends, or by [`Lock::unlock`]; dropping the result does not free it. If the node has
    /// no quorum for 8 s, the actor is killed with the reason `NameConflict`, before another one can get the name.
    ///
    /// # Errors
    /// `Busy` if another actor has it; an actor of this node that has exited does not count; `NoProc`; and those of [`Tables::lock`].
    pub async fn register_strong(
        &self,
        name: &str,
        pid: &impl AsRef<AnyPid>,
    ) -> Result<Lock, TableError> {
        self.register_within(name, pid.as_ref(), Duration::ZERO).await
    }

    /// The same; waits for a name that is taken.
    #[doc(hidden)]
    pub async fn register_within(
        &self,
        name: &str,
        pid: &AnyPid,
        wait: Duration,
    ) -> Result<Lock, TableError> {
        let (node, pid) = (self.node().clone(), self.node().bind(pid));
        if !pid.is_local() || !node.is_alive(&pid) {
            return Err(TableError::NoProc);
        }
        let lock = self.locking(NAMES, vec![name.to_owned()], pid.clone()).timeout(wait).await?;
        let (ended, kept, name) = (node.monitor(&pid), lock.clone(), name.to_owned());
        self.driver().spawn(async move {
            tokio::select! {
                _ = ended => drop(kept.unlock().await),
                hold = kept.ended() => if hold == Hold::Lost {
                    node.kill_for(&pid, ExitReason::custom(ExitReason::NAME_CONFLICT, format!("{name} is lost: no quorum")));
                },
            }
        });
        Ok(lock)
    }

    /// The actor that has a strong name, by this node's copy. It may have ended just now, or be cut off.
    ///
    /// # Errors
    /// `NoQuorum` until the copy has once been up to date.
    pub async fn whereis_strong(&self, name: &str) -> Result<Option<AnyPid>, TableError> {
        let view = self.first_view().await?;
        view.rows.get(NAMES, name.as_bytes()).map(|row| self.holder_of(row)).transpose()
    }
}
