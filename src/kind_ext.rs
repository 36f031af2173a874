//! The methods of a keyed actor type that need the tables, on which the keyed crate does not depend.

use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use starlings_keyed::Kind;
use starlings_runtime::{BoxFuture, Remote};
use starlings_tables::internal::facade::{
    SavedStatesForFacade as _, StateHosts, TablesForFacade as _,
};
use starlings_tables::{SavedStates, Tables};

/// How long the removal of a state waits for the node that runs its actor.
const PASSIVATION_WAIT_MAX: Duration = Duration::from_secs(5);

/// Adds access to saved state to a [`Kind`]. It is in the prelude.
pub trait KindExt {
    /// Returns the saved states of this kind's actors, to read, list or remove them without starting the actors.
    ///
    /// `T` is the durable actor itself, or the type that an actor passes to [`saved`](starlings_tables::SaveState::saved).
    /// [`SavedStates`] has an example.
    #[must_use]
    fn saved<T: DeserializeOwned>(&self) -> SavedStates<T>;
}

impl<A: Remote> KindExt for Kind<A> {
    fn saved<T: DeserializeOwned>(&self) -> SavedStates<T> {
        Tables::of(self.node()).keyed_states(self.name()).with_hosts(Arc::new(Hosts(self.clone())))
    }
}

struct Hosts<A>(Kind<A>);

impl<A: Remote> StateHosts for Hosts<A> {
    fn are_elsewhere(&self) -> bool {
        let node = self.0.node();
        // A hidden node does not know the hosts, so any peer counts as one.
        let has_peers = !node.nodes().is_empty() || !node.hidden_nodes().is_empty();
        has_peers && !self.0.hosts().contains(node.name())
    }

    fn passivate<'a>(&'a self, key: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if !self.0.hosts().is_empty() {
                let _ = tokio::time::timeout(PASSIVATION_WAIT_MAX, self.0.passivate(key)).await;
            }
        })
    }
}
