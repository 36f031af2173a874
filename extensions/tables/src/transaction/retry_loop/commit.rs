//! Commits the writes of a transaction's attempt.
//!
//! A commit has two steps, so that the snapshot can be released before the wait for the leader. A *standalone* node shares its
//! tables with no other node and keeps them only in memory, so it usually knows the outcome after the first step.

use bytes::Bytes;

use crate::error::{TableError, counted};
use crate::lock::{Holder, Token};
use crate::proto::Content;
use crate::proto::wire::{Group, RETRY};
use crate::replica::write_window::WriteKind;
use crate::service::{Tables, Written};
use crate::transaction::{TRANSACTION_BYTES_MAX, Tx};

/// A commit that has begun. It does not borrow the snapshot.
pub(super) enum Commit {
    /// The writes have yet to be sent to the leader.
    Unsent { bytes: Bytes, content: Content, kind: WriteKind },
    /// A standalone node has applied or refused them already.
    Decided(Written),
}

pub(super) enum CommitOutcome {
    Committed(Committed),
    /// Nothing was written, because a read is stale.
    Conflict,
}

/// The result of a successful commit. The fields are those of [`Finished`](super::Finished).
pub(super) struct Committed {
    pub(super) version: u64,
    pub(super) held: Option<(Token, Holder)>,
}

impl Committed {
    pub(super) const NO_WRITES: Self = Self { version: 0, held: None };
}

impl Commit {
    /// Applies the writes at once if a standalone node can. Otherwise encodes them as a request to the leader.
    pub(super) fn begin(tx: &Tx<'_>, is_retry: bool) -> Result<Self, TableError> {
        let content = tx.content();
        if tx.tables.is_standalone() && content == Content::Change {
            let change = tx.as_change();
            let size = postcard::serialized_size(&change).unwrap_or(usize::MAX);
            if size < TRANSACTION_BYTES_MAX
                && let Some(written) = tx.tables.write_standalone(tx.view.group, change)
            {
                return Ok(Self::Decided(written));
            }
        }

        // Encoding cannot fail: a `Vec` grows as needed, and all sequences in a `Change` have a known length.
        let mut bytes = postcard::serialize_with_flavor(&tx.as_change(), Vec::with_capacity(512))
            .unwrap_or_default();
        bytes.extend(tx.command.iter().flatten());
        if is_retry {
            bytes.push(RETRY);
        }
        TableError::check_size(counted::TRANSACTION_BYTES, bytes.len(), TRANSACTION_BYTES_MAX)?;
        Ok(Self::Unsent { bytes: bytes.into(), content, kind: tx.kind })
    }

    /// Sends the writes to the leader of `group` if they are unsent, and returns the outcome.
    pub(super) async fn finish(
        self,
        tables: &Tables,
        group: Group,
    ) -> Result<CommitOutcome, TableError> {
        let written = match self {
            Self::Decided(written) => written,
            Self::Unsent { bytes, content, kind } => {
                tables.write(group, bytes, content, kind).await?
            }
        };
        let Written::Committed(version, holder) = written else {
            return Ok(CommitOutcome::Conflict);
        };

        let token = Token { epoch: group.began, version };
        Ok(CommitOutcome::Committed(Committed {
            version,
            held: holder.map(|holder| (token, holder)),
        }))
    }
}
