//! What reminders need of saved state: commits that only the owner can make, and actor types that only answer as owners.

use std::any::TypeId;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use starlings_runtime::{Actor, Cx, Node};

use super::instance::Instance;
use crate::error::TableError;
use crate::transaction::Tx;

/// Lets an extension crate commit on behalf of an instance, without borrowing its context.
#[doc(hidden)]
#[derive(Clone)]
pub struct OwnerFence(Arc<Instance>);

/// The actor types whose instances wait for a confirmation of their ownership by default.
#[derive(Default)]
struct ConfirmedTypes(RwLock<BTreeSet<TypeId>>);

impl OwnerFence {
    /// Returns `None` if the instance has not used saved state.
    #[must_use]
    pub fn of<A: Actor>(cx: &Cx<A>) -> Option<Self> {
        cx.gate().map(Self)
    }

    /// Makes the later instances of this type on this node behave as if they had called `max_staleness` with its default time.
    pub fn require_confirmation<A: Actor>(node: &Node) {
        node.extension(ConfirmedTypes::default).0.write().insert(TypeId::of::<A>());
    }

    /// Like [`SaveState::transaction`](crate::SaveState::transaction), but cannot save the state.
    ///
    /// # Errors
    /// The same as that method.
    pub async fn transaction<T>(
        &self,
        mut body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        self.0.transaction(|tx| body(tx)).await
    }
}

pub(super) fn requires_confirmation<A: Actor>(node: &Node) -> bool {
    let types = node.find_extension::<ConfirmedTypes>();
    types.is_some_and(|types| types.0.read().contains(&TypeId::of::<A>()))
}

impl fmt::Debug for OwnerFence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnerFence").field(&self.0.pid).finish()
    }
}
