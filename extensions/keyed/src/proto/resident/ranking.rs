//! The order of a run's states: the highest [rank](crate::proto::side) wins.
//!
//! A checkpoint, a state that is handed off, a finish and a running instance each have an [`Origin`], and all are compared by
//! [`Origin::outranks`].

use starlings_runtime::internal::hosting::Encoded;

use super::wire::{Origin, Run, Stored};
use crate::proto::side::MissedClaim;

/// The checkpoints that the roster has for one id, of all runs, in the order of their ranks.
#[derive(Default)]
pub(crate) struct Checkpoints<'a>(Vec<Stored<'a>>);

impl Origin {
    /// The states of different runs are not comparable.
    pub(super) const fn outranks(self, other: Self) -> bool {
        self.run == other.run && self.rank > other.rank
    }
}

impl<'a> Checkpoints<'a> {
    /// Takes the keys and the entries, in the order of the keys.
    pub(crate) fn read(entries: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        Self(entries.filter_map(|(key, entry)| Stored::read(key, entry)).collect())
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the checkpoints of a run, the highest rank first.
    pub(super) fn of_run(&self, run: Run) -> impl Iterator<Item = &Stored<'a>> {
        self.0.iter().rev().filter(move |stored| stored.origin.run == run)
    }

    pub(super) fn of_origin(&self, origin: Origin) -> Option<&Stored<'a>> {
        self.0.iter().find(|stored| stored.origin == origin)
    }

    pub(crate) fn highest_state(&self, run: Run) -> Option<Encoded> {
        self.of_run(run).find_map(Stored::state)
    }

    pub(crate) fn highest_claim(&self, run: Run) -> Option<MissedClaim> {
        self.of_run(run).next()?.claim()
    }

    /// Returns the highest checkpoint, if it outranks `origin`.
    pub(crate) fn outranking(&self, origin: Origin) -> Option<&Stored<'a>> {
        self.of_run(origin.run).next().filter(|stored| stored.origin.outranks(origin))
    }
}

impl MissedClaim {
    pub(crate) fn highest(claims: impl Iterator<Item = Self>) -> Option<Self> {
        claims.max_by_key(|claim| claim.rank)
    }
}
