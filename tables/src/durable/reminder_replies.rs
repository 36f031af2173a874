//! A *memo* shows that a reminder's call has succeeded on a node without `Reminders`, which cannot end the job. The attempt after an
//! interruption then skips the call.
//!
//! Only a delivery that is a single call has a memo. Any other future can pass its reply on, or undo its call, before the worker
//! can store that fact. Replaying the reply would then double or lose an effect, so the retry must repeat the call.
//!
//! A memo is stored like a request ID. The worker deletes it once the occurrence is over, and otherwise it expires.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::DAY_SECS;
use super::row_store::PAGE_LEN;
use super::stored::{EXPIRIES, REQUESTS, beginning_with, decode, delete, expiry_key, put};
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::service::Tables;
use crate::state::instance::Instance;
use crate::store::RowChange;

/// Takes the place of the kind, which never contains a slash.
const MEMO: &str = "/memo";

/// Frozen: stores have it.
#[derive(Serialize, Deserialize)]
struct Memo {
    /// The key of its row in [`EXPIRIES`].
    expiry: Vec<u8>,
}

pub(super) fn memo_key(occurrence: &str, method: &str) -> Vec<u8> {
    bytes_of(&(MEMO, occurrence, method))
}

/// `key` is that of a row of [`REQUESTS`].
pub(super) fn is_memo(key: &[u8]) -> bool {
    key.starts_with(&bytes_of(MEMO))
}

impl Instance {
    /// Returns `None` if the store has no rows.
    pub(super) fn memo_rows(&self, key: &[u8]) -> Option<[RowChange; 2]> {
        let row_storage = self.row_storage()?;
        let retention = row_storage.retention.max(Duration::from_secs(DAY_SECS));
        let expiry =
            expiry_key(&self.key, row_storage.clock.deadline(&self.tables, retention), key);
        Some([put(EXPIRIES, expiry.clone(), &()), put(REQUESTS, key.to_vec(), &Memo { expiry })])
    }
}

impl Tables {
    pub(super) async fn has_memo(&self, key: Vec<u8>) -> Result<bool, TableError> {
        Ok(self.find_row_if_switched(REQUESTS, key).await?.is_some())
    }

    pub(super) async fn delete_memos(&self, occurrence: &str) -> Result<(), TableError> {
        let all = [beginning_with(bytes_of(&(MEMO, occurrence)))];
        let mut changes = Vec::new();
        for row in self.read_rows(REQUESTS, &all, PAGE_LEN).await?.rows {
            if let Some(memo) = decode::<Memo>(&row.value) {
                changes.push(delete(EXPIRIES, memo.expiry));
            }
            changes.push(delete(REQUESTS, row.key));
        }

        if !changes.is_empty() {
            self.change_rows(&changes).await?;
        }
        Ok(())
    }
}
