//! The identifier of a job.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Identifies a job. It is written as 32 hexadecimal digits, and can be parsed from them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobId(u128);

/// A text is not a [`JobId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a job id must have 32 hexadecimal digits")]
#[non_exhaustive]
pub struct BadJobId;

impl JobId {
    /// Ids sort by `high` first.
    pub(crate) const fn new(high: u64, low: u64) -> Self {
        Self((high as u128) << 64 | low as u128)
    }

    /// Returns the id as bytes, which sort as the ids do.
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// The inverse of [`JobId::to_bytes`].
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    pub(crate) const fn random_part(self) -> u64 {
        self.0 as u64
    }

    /// Reads the id at the end of a key or a value.
    pub(crate) fn at_end_of(bytes: &[u8]) -> Option<Self> {
        bytes.last_chunk().copied().map(Self::from_bytes)
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JobId({self})")
    }
}

impl FromStr for JobId {
    type Err = BadJobId;

    fn from_str(text: &str) -> Result<Self, BadJobId> {
        let digits = Some(text.trim()).filter(|digits| digits.len() == 32).ok_or(BadJobId)?;
        u128::from_str_radix(digits, 16).map(Self).map_err(|_| BadJobId)
    }
}
