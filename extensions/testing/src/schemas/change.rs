//! A change since the lock file was written, and its verdict.

use std::fmt;

/// One difference between this build and the lock file. It displays as the place, the change and its consequence:
/// `shop.till sell, order.cents: u32 became i32; old nodes answer BadMessage`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaChange {
    verdict: Verdict,
    text: String,
}

/// What a change does to an upgrade. The most harmful verdict sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Verdict {
    /// A message or stored value is accepted without an error, but with another meaning.
    Misread,
    /// Old and new nodes reject each other's messages, or the new build cannot read what the old one has stored.
    Breaks,
    /// The new build reads all old values, but old builds cannot read some new ones. This matters during a rolling
    /// upgrade and after a rollback.
    OldBuildsCannotRead,
    /// Both builds work together. The change only needs to be recorded.
    Compatible,
}

impl SchemaChange {
    /// `path` leads to a part of the entry, or is empty.
    pub(super) fn new(verdict: Verdict, entry: &str, path: &str, text: &str) -> Self {
        let entry = entry.strip_prefix("method ").unwrap_or(entry);
        let comma = if path.is_empty() { "" } else { ", " };
        Self { verdict, text: format!("{entry}{comma}{path}: {text}") }
    }

    /// Returns what the change does to an upgrade.
    #[must_use]
    pub const fn verdict(&self) -> Verdict {
        self.verdict
    }
}

impl fmt::Display for SchemaChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Misread => "silently misread",
            Self::Breaks => "breaks the upgrade",
            Self::OldBuildsCannotRead => "old builds cannot read new values",
            Self::Compatible => "compatible",
        })
    }
}
