//! Earlier names and forms, which released programs still use.

pub(crate) mod until_ready;

use starlings_runtime::service::Platform;

#[doc(hidden)]
pub use crate::Effects as Shell;
#[cfg(feature = "durable")]
#[doc(hidden)]
pub use crate::disk as disc;
use crate::proto::Machine;
use crate::{Driver, Effects, Rows};

impl<M: Machine, S: Effects<M>> Driver<M, S> {
    #[doc(hidden)]
    #[deprecated = "use `effects`"]
    #[must_use]
    pub const fn shell(&self) -> &S {
        self.effects()
    }
}

impl Rows {
    /// Pushes rows on a thread for blocking work, so that the service thread continues.
    #[doc(hidden)]
    #[deprecated(since = "0.1.3", note = "use `aside_on`")]
    pub async fn aside(self, fill: impl FnOnce(&mut Self) + Send + 'static) -> Self {
        self.aside_on(&Platform::current(), fill).await
    }
}
