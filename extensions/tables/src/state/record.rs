//! The record of one actor in its store: a state, and the instance that owns it. The tables and databases implement it.

use starlings_runtime::BoxFuture;
use starlings_runtime::internal::services::Form;

use super::input_gate::Owner;
use crate::error::TableError;
use crate::transaction::{Encoded, Tx};

pub(crate) type Answer<'a, T> = BoxFuture<'a, Result<T, TableError>>;

/// Decodes a state and keeps it. An error leaves the state with its owner.
pub(super) type Decode<'a> = &'a mut (dyn FnMut(&[u8], Form) -> Result<(), TableError> + Send);

/// The content of a commit. It may run several times.
pub(crate) type Body<'a> = &'a mut (dyn FnMut(&mut Tx<'_>) -> Result<(), TableError> + Send);

/// An instance runs one takeover or commit at a time.
pub(crate) trait Record: Send + Sync {
    /// Makes this instance the owner. Returns whether there is a state, which is then the last one that was passed to `decode`.
    fn take_over<'a>(&'a self, decode: Decode<'a>) -> Answer<'a, bool>;

    /// Commits the writes of `body`, if this instance is the owner. A commit whose outcome stays unknown is never applied after
    /// a later one.
    fn commit<'a>(&'a self, body: Body<'a>) -> Answer<'a, ()>;

    /// Sets or removes the state within [`Record::commit`]. The instance stays the owner.
    fn set_state(&self, tx: &mut Tx<'_>, state: Option<&Encoded>);

    /// Removes the state of a durable actor within [`Record::commit`]. The record is never without its owner, so the commit can
    /// be repeated.
    fn clear_state(&self, tx: &mut Tx<'_>) {
        self.set_state(tx, None);
    }

    /// Gives a [`Record::commit`] an id, so that it takes effect once if it is repeated before any other. Returns `true` if it is
    /// known to have done so.
    fn is_repeat(&self, tx: &mut Tx<'_>, id: u64) -> bool;

    /// Reads the owner as of a moment after this call.
    fn owner(&self) -> Answer<'_, Owner>;

    /// The owner in a local copy that has all writes of this instance, if there is such a copy.
    fn owner_nearby(&self) -> Option<Owner> {
        None
    }

    /// Whether this instance may be the owner of no state. `has_state` is what it has loaded or written last.
    fn may_be_empty(&self, has_state: bool) -> bool {
        !has_state
    }

    /// Gives up the ownership if there is no state.
    fn remove_if_empty(&self) -> Answer<'_, ()>;
}
