//! `set_voters`, called on the node itself or asked for by another node, such as an attached shell.
//!
//! The caller repeats short steps, so no call between nodes has to outlast a new voter's catching up.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch::{self, Batch, Message, Need};
use starlings_runtime::{CallError, Node, NodeId, Reply};
use tokio::time::{Instant, sleep};

use crate::config::TablesConfig;
use crate::error::TableError;
use crate::proto::roster::{ROSTER, Roster};
use crate::proto::{VotersError, WAIT_MAX};
use crate::replica::reform::{RETRY, read};
use crate::service::Tables;

/// The message number of a [`Step`], and of its answer.
pub(crate) const SET_VOTERS: u32 = 10;

#[derive(Debug, Serialize, Deserialize)]
struct Step {
    voters: Vec<String>,
    /// The serial of the roster, once an earlier step has written it.
    serial: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Progress {
    /// The roster with this serial is committed.
    Recorded(u64),
    Complete,
}

impl Tables {
    /// Makes these 1 to 7 nodes the voters, without restarting any node. Use it to replace a dead voter, or to add or remove
    /// voters. It returns once exactly these nodes vote, and waits for as long as the new ones take to copy the rows.
    ///
    /// Start each new node first, with the old or the new list of voters. Writes continue during the change, except for one
    /// election if the leader is removed. A removed voter that keeps running stays a replica.
    ///
    /// The new list is stored in the Raft log, and overrides the lists that it has replaced, up to 64 of them. So a node that
    /// restarts with an old list does not undo the change, and only this call can return to such a list. Update the list in
    /// your configuration nevertheless: a downgrade and the restore of an earlier backup use that list, and its nodes create a new Raft group if they
    /// all start without rows, unless [`bootstrap(false)`](TablesConfig::bootstrap) forbids it.
    ///
    /// ```
    /// # async fn f(tables: &starlings_tables::Tables) -> Result<(), starlings_tables::TableError> {
    /// tables.set_voters(["shop@h1", "shop@h2", "shop@h4"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `BadList` if the list is invalid, if this node was started without one, or if a connected node lists only itself and
    /// lacks `bootstrap(false)`: that node would create a second Raft group if it lost its rows. `Voters` if the change is refused or
    /// interrupted. After `NoQuorum` and the other errors of [`Tables::transaction`], the change may still complete. It is
    /// always safe to repeat the call.
    ///
    /// # Cancel safety
    /// If the future is dropped, the change may still complete.
    #[doc(alias("member add", "member remove", "reconfigure"))]
    pub async fn set_voters(
        &self,
        nodes: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), TableError> {
        let voters = nodes.into_iter().map(|node| node.as_ref().to_owned()).collect();
        self.set_voters_on(self.node().name(), voters).await
    }

    /// Has this node or another [set the voters](Tables::set_voters) of its tables.
    pub(crate) async fn set_voters_on(
        &self,
        node: &NodeId,
        voters: Vec<String>,
    ) -> Result<(), TableError> {
        let mut step = Step { voters, serial: None };
        let mut deadline = Instant::now() + WAIT_MAX;
        loop {
            match self.step_on(node, &step).await {
                Ok(Progress::Complete) => return Ok(()),
                Ok(Progress::Recorded(serial)) => {
                    (step.serial, deadline) = (Some(serial), Instant::now() + WAIT_MAX);
                }
                Err(TableError::NoQuorum(_)) if Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
            sleep(RETRY).await;
        }
    }

    async fn step_on(&self, node: &NodeId, step: &Step) -> Result<Progress, TableError> {
        if node == self.node().name() {
            return self.take_step(step).await;
        }
        match self.driver().ask(node, Batch::of(SET_VOTERS, Need::Required, step)).await {
            Ok(answer) => read(SET_VOTERS, &answer)
                .unwrap_or_else(|| Err(VotersError::NotUpgraded(node.clone()).into())),
            Err(CallError::NoProc) => Err(without_list(node)),
            Err(_) => Err(TableError::Forgotten),
        }
    }

    async fn take_step(&self, step: &Step) -> Result<Progress, TableError> {
        let list = TablesConfig::voters(&step.voters).list()?;
        if self.driver().read(|state| state.list().is_empty()) {
            return Err(without_list(self.node().name()));
        }
        if let Some(node) = self.driver().read(|state| state.lone_founder().cloned()) {
            return Err(TableError::BadList(format!(
                "{node} lists only itself, so it would create a second Raft group if it lost its rows: restart it with the new list, or with a file and `bootstrap(false)` (for the runner, without STARLINGS_CREATE)"
            )));
        }
        // Another node would time out before a read or a write has failed with the cause.
        self.voters().leader.ok_or_else(|| self.trouble())?;
        let Some(serial) = step.serial else {
            let write = self.transaction(|tx| {
                let current = Roster::read(tx.row(&ROSTER.into(), Vec::new()).as_ref());
                let next = self.driver().read(|state| state.plan_voters(&current, &list))?;
                tx.write(&ROSTER.into(), Vec::new(), Some((batch::encode(&next), 0)));
                Ok(Progress::Recorded(next.serial))
            });
            return write.await;
        };
        if !self.driver().read(|state| state.has_voters(&list, serial))? {
            return Ok(Progress::Recorded(serial));
        }
        // Retired voters may be stopped only once the configuration is committed.
        self.catch_up().await.map(|()| Progress::Complete)
    }
}

fn without_list(node: &NodeId) -> TableError {
    TableError::BadList(format!("{node} must be started with a list of voters"))
}

/// Takes one step for another node.
pub(crate) fn on_question(node: &Node, message: &Message<'_>, reply: Reply<Bytes>) {
    let Some((step, _)) = message.read() else { return reply.send(Bytes::new()) };
    let tables = Tables::of(node);
    tables.clone().driver().spawn(async move {
        reply.send(Batch::of(SET_VOTERS, Need::Required, &tables.take_step(&step).await));
    });
}
