//! The rows that show that a reminder's call has committed, if that commit does not end the job. Such a *memo* lets the attempt
//! after an interruption skip the call.
//!
//! A single call has an empty memo if its actor runs on a node without `Reminders`. The memos of any other future form its
//! [journal](super::reminder_journal).
//!
//! A memo is stored like a request ID. The worker deletes it once the occurrence is over, and otherwise it expires.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::DAY_SECS;
use super::reminder_journal::Row;
use super::row_store::PAGE_LEN;
use super::stored::{EXPIRIES, REQUESTS, beginning_with, decode, delete, expiry_key, put};
use crate::error::TableError;
use crate::proto::keys::{after, bytes_of, key_of};
use crate::service::Tables;
use crate::state::instance::Instance;
use crate::store::{DurableFormat, RowChange, RowRange, StoredRow};

/// Takes the place of the kind, which never contains a slash.
const MEMO: &str = "/memo";

/// Takes the place of the method in the key of a journal's row.
const JOURNAL: &str = "/";

/// Frozen: stores have it.
#[derive(Serialize, Deserialize)]
struct Memo {
    /// The key of its row in [`EXPIRIES`].
    expiry: Vec<u8>,
    /// The encoded steps of a journal's row.
    steps: Bytes,
}

pub(super) fn memo_key(occurrence: &str, method: &str) -> Vec<u8> {
    bytes_of(&(MEMO, occurrence, method))
}

pub(super) fn journal_key(occurrence: &str, position: u64) -> Vec<u8> {
    bytes_of(&(MEMO, occurrence, JOURNAL, position))
}

impl Instance {
    /// Returns `None` if the store has no rows.
    pub(super) fn memo_rows(&self, key: &[u8], steps: Bytes) -> Option<[RowChange; 2]> {
        let row_storage = self.row_storage()?;
        let retention = row_storage.retention.max(Duration::from_secs(DAY_SECS));
        let expiry =
            expiry_key(&self.key, row_storage.clock.deadline(&self.tables, retention), key);
        Some([
            put(EXPIRIES, expiry.clone(), &()),
            put(REQUESTS, key.to_vec(), &Memo { expiry, steps }),
        ])
    }
}

impl Tables {
    pub(super) async fn has_memo(&self, key: Vec<u8>) -> Result<bool, TableError> {
        Ok(self.find_row_if_switched(REQUESTS, key).await?.is_some())
    }

    /// Reads a journal from the position `first` on.
    pub(super) async fn journal_rows(
        &self,
        occurrence: &str,
        first: u64,
    ) -> Result<Vec<Row>, TableError> {
        let range = RowRange {
            from: journal_key(occurrence, first),
            to: journal_key(occurrence, u64::MAX),
        };

        let mut rows = Vec::new();
        for row in self.read_memos(range).await? {
            let (.., position) =
                key_of::<(String, String, String, u64)>(&row.key).unwrap_or_default();
            let steps = decode::<Memo>(&row.value).and_then(|memo| decode(&memo.steps));
            rows.push(Row { position, steps: steps.unwrap_or_default() });
        }
        Ok(rows)
    }

    /// Begins with the first row, so that the rest of a journal is not mistaken for a whole one.
    pub(super) async fn delete_memos(&self, occurrence: &str) -> Result<(), TableError> {
        let rows = self.read_memos(beginning_with(bytes_of(&(MEMO, occurrence)))).await?;
        for page in rows.chunks(PAGE_LEN) {
            let mut changes = Vec::new();
            for row in page {
                if let Some(memo) = decode::<Memo>(&row.value) {
                    changes.push(delete(EXPIRIES, memo.expiry));
                }
                changes.push(delete(REQUESTS, row.key.clone()));
            }
            self.change_rows(&changes).await?;
        }
        Ok(())
    }

    async fn read_memos(&self, mut range: RowRange) -> Result<Vec<StoredRow>, TableError> {
        let mut rows = Vec::new();
        let mut has_more = self.has_rows() || self.durable_format().await? == DurableFormat::Rows;
        while has_more {
            let page = self.read_rows(REQUESTS, std::slice::from_ref(&range), PAGE_LEN).await?;
            let Some(last) = page.rows.last() else { break };
            range.from = after(last.key.clone());
            has_more = page.has_more;
            rows.extend(page.rows);
        }
        Ok(rows)
    }
}
