//! Decides which datagrams are sent in plain text, because their receiver may be a member of 0.1.8.
//!
//! A datagram has no field for its sender's release, so the refutation number carries it. This module goes when members of 0.1.8 are
//! no longer accepted.

use super::State;
use super::wire::Fact;

/// The first refutation number of a member that reads encrypted datagrams. Members of 0.1.8 count from 0, and pass this number on
/// unchanged, so every member knows which others are old.
const ENCRYPTING_FROM: u32 = 1 << 20;

/// How a datagram is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// Encrypted.
    Encrypted,
    /// In plain text, to a member of 0.1.8.
    Plain,
    /// Once in each form, to a seed at which no member is up. It may have been rolled back at any time, and could not join again
    /// if it read nothing. Such a datagram names only its sender.
    Both,
}

impl Form {
    pub(super) const fn read_by(member: &Fact) -> Self {
        if member.refutation >= ENCRYPTING_FROM { Self::Encrypted } else { Self::Plain }
    }
}

impl State {
    /// Tells the other members that this one reads encrypted datagrams. Call it before the first input.
    pub(crate) const fn announce_encryption(&mut self) {
        self.me.refutation = ENCRYPTING_FROM;
    }
}
