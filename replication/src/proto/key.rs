//! Why a service refuses the key of a fact.

/// A key or metadata out of bounds.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// A key has at least one byte.
    #[error("the name or key is empty: it must have at least one byte")]
    Empty,
    /// More than the limit.
    #[error("the name, key or metadata has {bytes} bytes, but the limit is {bytes_max}")]
    TooLong {
        /// Its size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
}
