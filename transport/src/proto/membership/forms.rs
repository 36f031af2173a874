//! Decides which datagrams are sent in plain text, because their receiver may be a member of 0.1.8.
//!
//! A datagram has no field for its sender's release, so the refutation number carries it. This module goes when members of 0.1.8 are
//! no longer accepted.

use super::State;
use super::wire::{Address, Fact};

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
    /// Once in each form, to a seed whose release is unknown. Such a datagram names only its sender.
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

    /// A seed that is down, or is known by a host name, is contacted for as long as this node runs. In a cluster without old
    /// members, it gets plain text only the first time.
    pub(super) fn take_form_for_seed(&mut self, seed: &Address) -> Form {
        let is_first = self.greeted_seeds.insert(seed.clone());
        let is_alone = self.members.up_len() == 0;
        let has_old_member = self.members.up().any(|(_, up)| up.refutation < ENCRYPTING_FROM);
        if is_first || is_alone || has_old_member { Form::Both } else { Form::Encrypted }
    }
}
