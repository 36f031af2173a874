//! Finds the cluster names of a local actor, for reports.

use std::sync::Arc;

use starlings_replication::{Driver, Scoped as _};
use starlings_runtime::{AnyPid, Node};

use super::NamesEffects;
use crate::DEFAULT_SCOPE;
use crate::proto::names::State;

/// Looks up the names of local actors in the scopes in which a node had published anything when this was created.
#[derive(Debug)]
pub struct HeldNames(Vec<Arc<Driver<State, NamesEffects>>>);

impl HeldNames {
    /// Prepares the lookups of one report.
    #[must_use]
    pub fn on(node: &Node) -> Self {
        let mut scopes = NamesEffects::scopes(node);
        scopes.retain(|driver| driver.read(|state| !state.facts().own().is_empty()));
        Self(scopes)
    }

    /// Returns the first `len_max` names that a local actor has in each scope. One that is not in the default scope has the
    /// form `SCOPE:NAME`.
    #[must_use]
    pub fn of(&self, pid: &AnyPid, len_max: usize) -> Vec<String> {
        let mut all = Vec::new();
        for driver in &self.0 {
            let scope = &driver.effects().scope;
            let names: Vec<_> =
                driver.read(|state| state.names_of(pid).take(len_max).cloned().collect());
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
