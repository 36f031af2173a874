//! A change since the lock file was written, and its verdict.

use std::fmt;

/// One difference between this build and the lock file. It displays as the place, the change and its consequence:
/// `shop.till sell, order.cents: is sent as u32, but read as string; nodes answer BadMessage`.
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
    ///
    /// Examples are a stored list that becomes a set, and a field with a default that is
    /// renamed without an alias or moved into a nested struct. The lock cannot tell a renamed field from a replaced
    /// one, or two swapped types from a type that takes another's former name, so it reports those too.
    Misread,
    /// Old and new nodes reject each other's messages, or the new build cannot read what the old one has stored.
    ///
    /// Examples are a method that is removed, renamed or retyped, a removed variant or `#[serde(default)]`, a narrowed
    /// or newly validated number, and a table that is renamed or gets another key type. A type with an
    /// `Option<Option<_>>` is judged by the positional rules too.
    Breaks,
    /// The new build reads all old values, but old builds cannot read some new ones. This matters during a rolling
    /// upgrade and after a rollback.
    ///
    /// Examples are a new variant, a widened number, a removed field without a default, a new field under
    /// `deny_unknown_fields`, and a field that is renamed with an alias or gains `skip_serializing_if`. Deploy the type
    /// first, and write the new values in the next release. The lock also gives this verdict where it cannot show that
    /// old builds read the new values, as for new content in a tagged, untagged or flattened type.
    OldBuildsCannotRead,
    /// Both builds work together. The change only needs to be recorded.
    ///
    /// Examples are a new method, a renamed argument or type, a new `Option` in a message, and a new field with a
    /// default in a named value.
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
