//! Finds the cluster names of a local actor, for reports.

use std::sync::Arc;

use starlings_replication::{Driver, Scoped as _};
use starlings_runtime::{AnyPid, Node};

use super::NamesEffects;
use crate::DEFAULT_SCOPE;
use crate::proto::names::State;

/// Looks up the names of local actors in the scopes that a node had when this was created.
#[doc(hidden)]
#[derive(Debug)]
pub struct HeldNames(Vec<Arc<Driver<State, NamesEffects>>>);

impl HeldNames {
    /// Prepares the lookups of one report.
    #[must_use]
    pub fn on(node: &Node) -> Self {
        Self(NamesEffects::scopes(node))
    }

    /// Returns the names of a local actor. One that is not in the default scope has the form `SCOPE:NAME`.
    #[must_use]
    pub fn of(&self, pid: &AnyPid) -> Vec<String> {
        let mut all = Vec::new();
        for driver in &self.0 {
            let scope = &driver.effects().scope;
            let names: Vec<_> = driver.read(|state| state.names_of(pid).cloned().collect());
            for name in names {
                let name = name.as_str();
                all.push(if scope == DEFAULT_SCOPE {
                    name.to_owned()
                } else {
                    format!("{scope}:{name}")
                });
            }
        }
        all
    }
}
