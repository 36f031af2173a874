//! For keyed actors, whose hosts must not count the replica of a former host when they confirm a write.

use std::time::Duration;

use starlings_runtime::NodeInstance;
use starlings_runtime::internal::forward_to;

use crate::{Cache, CacheError, Confirm};

#[forward_to(Cache)]
pub trait CacheForKeyed {
    fn last_write(&self) -> u64;

    fn peers_with(&self, written: u64) -> Vec<NodeInstance>;

    fn confirm_up_to(
        &self,
        last: u64,
        by: Confirm,
        within: Duration,
    ) -> impl Future<Output = Result<(), CacheError>> + Send;
}
