//! Removes the owner rows that crashed instances have left without a state.

use starlings_runtime::AnyPid;
use starlings_runtime::internal::durable::NodeForDurable;

use crate::error::TableError;
use crate::proto::keys::Span;
use crate::proto::row::Row;
use crate::proto::tree::Item as _;
use crate::service::Tables;
use crate::table::catalog::{LIVES, STATES};

/// The rows that one transaction removes.
const BATCH: usize = 256;

impl Tables {
    /// Removes the ownership records of actors that called [`saved`](crate::SaveState::saved), saved nothing, and were lost
    /// with their node. Returns how many it has removed.
    ///
    /// An actor that exits removes its own record, but a crash leaves about 100 bytes for each such actor. They do no
    /// other harm, so call this only now and then, if many keys are used once and never save. Records in a
    /// [database](crate::store) are not affected.
    ///
    /// The records of a [member](Tables::voters) that is not connected are kept. An actor on any other node that is not connected
    /// counts as lost: if it has no state yet, its first save fails with `Replaced`. No saved state is ever removed.
    ///
    /// # Errors
    /// `NoReplica`, and those of [`Tables::transaction`]. The records that were removed until then stay removed.
    pub async fn remove_abandoned_owners(&self) -> Result<u64, TableError> {
        let view = self.fresh_view().await?;
        let members = self.voters().members;
        let may_run = |pid: &AnyPid| {
            let mut absent = members.iter().filter(|it| !it.is_up);
            self.node().is_alive(pid)
                || absent.any(|it| it.node.as_ref().is_none_or(|node| node == pid.node()))
        };
        let is_abandoned = |row: &Row| {
            view.rows.get(STATES, row.key()).is_none()
                && self
                    .node()
                    .decode_with(|| Ok(postcard::from_bytes(row.value())?))
                    .is_ok_and(|pid| !may_run(&pid))
        };
        let rows: Vec<_> = view.rows.within(LIVES, Span::default()).filter(is_abandoned).collect();
        let (lives, states, mut count) = (LIVES.into(), STATES.into(), 0);
        for batch in rows.chunks(BATCH) {
            let removal = self.transaction(|tx| {
                let remove = |row: &Row| {
                    let is_unchanged = tx.row(&lives, row.key().to_vec()).as_ref() == Some(row)
                        && tx.row(&states, row.key().to_vec()).is_none();
                    is_unchanged.then(|| tx.write(&lives, row.key().to_vec(), None))
                };
                Ok(batch.iter().filter_map(remove).count() as u64)
            });
            count += removal.await?;
        }
        Ok(count)
    }
}
