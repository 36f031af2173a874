//! Earlier names and forms, which released programs still use.

use starlings_runtime::Remote;

use crate::Keyed;
#[doc(hidden)]
pub use crate::RebalanceStatus as Evening;

impl<A: Remote> Keyed<A> {
    /// The earlier name of [`Self::shards`].
    #[doc(hidden)]
    #[deprecated = "renamed to `shards`"]
    #[must_use]
    pub const fn slots(self, count: u16) -> Self {
        self.shards(count)
    }
}
