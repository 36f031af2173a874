//! What a node does about disks that are full or fail: which writes it refuses, and which rows it can still back up.
//!
//! A node whose disk is full still saves, from a reserve, and says so in its hellos. So that the reserve lasts, no node submits
//! a write that adds data while its own disk is full, or while every quorum has a voter whose disk is.

use std::sync::Arc;

use starlings_runtime::NodeId;

use super::State;
use crate::proto::roster::ROSTER;
use crate::proto::rows::Rows;
use crate::proto::wire::{COMMAND_OP, Command, Transaction};
use crate::proto::{Content, View};
use crate::table::catalog::{LIVES, STATES};

impl State {
    /// Notes whether this node's disk is full. The next step tells the other nodes.
    pub const fn set_disk_full(&mut self, is_full: bool) {
        self.has_full_disk = is_full;
    }

    /// Returns the node whose full disk forbids this encoded write, if any.
    pub(crate) fn full_disk_for(&self, bytes: &[u8], content: Content) -> Option<&NodeId> {
        let full = if self.has_full_disk { &self.me.node } else { self.full_voter()? };
        let number = if content == Content::Command { COMMAND_OP } else { 0 };
        let rows = self.snapshot().unwrap_or_default().rows;
        adds_data(&Transaction::read(number, bytes)?, &rows).then_some(full)
    }

    /// Returns a voter whose disk is full, unless the other voters are a quorum.
    fn full_voter(&self) -> Option<&NodeId> {
        let config = self.guest.as_ref().map(|guest| &guest.config).or_else(|| self.config())?;
        let is_full = |id| self.membership.has_full_disk(id);
        let full = config.voters.iter().chain(&config.new_voters).find(|id| is_full(**id))?;
        self.node_of(*full).filter(|_| !config.is_quorum(|id| self.is_up(id) && !is_full(id)))
    }

    /// If this node is the only voter, returns the rows after all saved entries. They have every acknowledged write, and
    /// those entries are certain to be committed, so a backup can use them although the node cannot save.
    pub(crate) fn saved_view(&self) -> Option<Arc<View>> {
        let raft = self.raft.as_ref().filter(|_| self.halt.is_none())?;
        let is_sole_voter = raft.replica.log.config().is_quorum(|id| id == self.id);
        let (rows, index) = is_sole_voter.then(|| raft.replica.saved_rows())??;
        Some(Arc::new(View { rows, index, group: raft.group }))
    }
}

/// The program's rows and saved states are measured in bytes. The other built-in rows are only counted, so that jobs can be
/// run but not added. Locks and the owners of states end with their holders, and do not count. Nor does the roster, because new
/// voters are a way out of a full disk, or a queue's two rows of metadata, without which it gets no dispatcher.
fn adds_data(transaction: &Transaction<'_>, rows: &Rows) -> bool {
    let (mut bytes, mut count) = (0, 0);
    let writes = transaction.change.writes.iter();
    let is_free = |table: &str| {
        [LIVES, ROSTER].contains(&table)
            || (table.starts_with("starlings.") && table.ends_with("\tmeta"))
    };
    for write in writes.filter(|it| !it.is_owned && !is_free(it.table)) {
        let values = [write.value, rows.get(write.table, write.key).map(|row| row.value())];
        let is_measured = write.table == STATES || !write.table.starts_with("starlings.");
        let size = |value: &[u8]| if is_measured { write.key.len() + value.len() } else { 1 };
        let [after, before] = values.map(|value| value.map_or(0, size).cast_signed());
        *(if is_measured { &mut bytes } else { &mut count }) += after - before;
    }
    if let Some(Command::Add { table, key, .. }) = transaction.command {
        count += isize::from(rows.get(table, key).is_none());
    }
    bytes > 0 || count > 0
}
