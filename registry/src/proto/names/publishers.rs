//! Which other nodes publish a fact under a key.

use std::sync::Arc;

use starlings_replication::internal::proto::facts::Home;
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::ordered::OrdMap;

use crate::key::Key;

/// The publishing nodes of each key.
#[derive(Debug, Default)]
pub(super) struct Publishers(OrdMap<Key, Vec<Arc<Home>>>);

impl Publishers {
    /// Records whether a node publishes the fact.
    pub(super) fn set(&mut self, key: &Key, home: &Arc<Home>, publishes: bool) {
        let homes = self.0.entry(key.clone()).or_default();
        homes.retain(|other| !Arc::ptr_eq(other, home));
        homes.extend(publishes.then(|| Arc::clone(home)));
        if homes.is_empty() {
            self.0.remove(key);
        }
    }

    /// Returns the connected nodes that publish the fact.
    pub(super) fn of(&self, key: &Key) -> impl Iterator<Item = &NodeInstance> {
        let homes = self.0.get(key).into_iter().flatten();
        homes.filter(|home| !home.is_gone()).map(|home| home.instance())
    }
}
