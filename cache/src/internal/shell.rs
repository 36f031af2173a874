//! For the shell, which reads and writes values without knowing their types.

use std::time::Duration;

use serde::Serialize;
use starlings_runtime::internal::forward_to;
use starlings_runtime::internal::services::Form;

pub use crate::cache::inspection;
use crate::{Cache, CacheEntry, CacheError};

#[forward_to(Cache)]
pub trait CacheForShell {
    fn put_named(
        &self,
        key: &str,
        value: &impl Serialize,
        ttl: Option<Duration>,
    ) -> Result<(), CacheError>;
}

#[forward_to(CacheEntry)]
pub trait CacheEntryForShell {
    fn form(&self) -> Form;
}
