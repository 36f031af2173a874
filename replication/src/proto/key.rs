//! Why a service refuses the key of a fact.

/// Why a key or metadata is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key is empty.
    #[error("the name or key is empty: it must have at least one byte")]
    Empty,
    /// The key or metadata exceeds its size limit.
    #[error("the name, key or metadata has {bytes} bytes, but the limit is {bytes_max}")]
    TooLong {
        /// The actual size, in bytes.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
}
