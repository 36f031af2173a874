//! What the runner uses. It may change in any release.

pub use crate::observer::with_token_or_random;
