//! A *memo* shows that a reminder's call has succeeded on a node without `Reminders`, which could not end the job.
//!
//! Only releases up to 0.1.8 write memos. A later attempt still skips the call, or the reminder would take effect twice.
//! A memo is stored like a request ID, and expires like one.

use super::stored::REQUESTS;
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::service::Tables;
use crate::store::DurableFormat;

/// Takes the place of the kind, which never contains a slash.
const MEMO: &str = "/memo";

/// `key` is that of a row of [`REQUESTS`].
pub(super) fn is_memo(key: &[u8]) -> bool {
    key.starts_with(&bytes_of(MEMO))
}

impl Tables {
    pub(super) async fn has_memo(
        &self,
        occurrence: &str,
        method: &str,
    ) -> Result<bool, TableError> {
        if !self.has_rows() && self.durable_format().await? != DurableFormat::Rows {
            return Ok(false);
        }

        let key = bytes_of(&(MEMO, occurrence, method));
        Ok(self.find_row(REQUESTS, key).await?.is_some())
    }
}
