//! The methods of a keyed actor type that need the tables, on which the keyed crate does not depend.

use serde::de::DeserializeOwned;
use starlings_keyed::Kind;
use starlings_runtime::Remote;
use starlings_tables::{SavedStates, Tables};

/// Adds access to saved state to a [`Kind`]. It is in the prelude.
pub trait KindExt {
    /// Returns the saved states of this kind's actors, to read, list or remove them without starting the actors.
    ///
    /// `T` is the type that the actors pass to [`saved`](starlings_tables::SaveState::saved). [`SavedStates`] has an
    /// example.
    #[must_use]
    fn saved<T: DeserializeOwned>(&self) -> SavedStates<T>;
}

impl<A: Remote> KindExt for Kind<A> {
    fn saved<T: DeserializeOwned>(&self) -> SavedStates<T> {
        Tables::of(self.node()).keyed_states(self.name())
    }
}
