//! Earlier names and forms, which released programs still use.

#[doc(hidden)]
pub use crate::{HaltReason as Halt, NoQuorumCause as Cause, PendingWrite as Unsettled};
use crate::{TableError, Tables};

impl Tables {
    /// The earlier name of [`Self::all_voters_ready`].
    #[doc(hidden)]
    #[deprecated = "renamed to `all_voters_ready`"]
    pub async fn whole(&self) -> Result<(), TableError> {
        self.all_voters_ready().await
    }
}
