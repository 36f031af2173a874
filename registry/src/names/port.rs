//! Installs the registry in a node, and answers the runtime's questions about names and groups.

use std::sync::Arc;

use starlings_replication::Services;
use starlings_runtime::internal::hosting::{Handoff, Locator};
use starlings_runtime::internal::names::{Candidacy, NameClaim, NodeForNames, RegistryPort};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, ChildSpec, Node, NodeInstance, SpawnError};

use super::{Names, NamesError, STANDBYS_SCOPE, candidates};
use crate::groups::{CLOSING_SCOPE, Groups, fanout};
use crate::key::Key;
use crate::proto::names::{NameError, State};
use crate::reports::add_reports;
use crate::{DEFAULT_SCOPE, Registry};

/// Adds the registry and its reports to a node, and returns the child specs of its servers.
pub fn install(node: &Node) -> [ChildSpec; 5] {
    node.set_registry(&NodeRegistry);
    add_reports(node);
    [
        fanout(),
        Groups::child(DEFAULT_SCOPE),
        Groups::child(STANDBYS_SCOPE),
        Groups::child(CLOSING_SCOPE),
        Names::child(DEFAULT_SCOPE),
    ]
}

#[derive(Debug)]
struct NodeRegistry;

impl RegistryPort for NodeRegistry {
    fn join(
        &self,
        node: &Node,
        scope: Option<&str>,
        group: &str,
        pid: &AnyPid,
    ) -> Result<(), String> {
        let groups = Groups::in_scope(node, scope.unwrap_or(DEFAULT_SCOPE));
        groups.join(group, pid).map_err(|error| error.to_string())
    }

    fn register_successor(
        &self,
        node: &Node,
        claim: NameClaim<'_>,
        pid: &AnyPid,
    ) -> Result<Arc<Handoff>, SpawnError> {
        node.names().register_successor(claim, pid).map_err(|error| spawn_error(claim.name, &error))
    }

    fn owner(&self, node: &Node, name: &str) -> Option<AnyPid> {
        node.names().whereis(name)
    }

    fn locator(&self, node: &Node, scope: &str) -> Arc<dyn Locator> {
        Names::locator_of(node, scope)
    }

    fn stand(
        &self,
        node: &Node,
        name: &str,
        supervisor: &AnyPid,
        on_change: Box<dyn Fn() + Send + Sync>,
    ) -> Option<Box<dyn Candidacy>> {
        node.names().stand(name, supervisor, on_change)
    }

    fn candidates(&self, node: &Node, name: &str) -> Vec<(AnyPid, u8)> {
        candidates(node, name)
    }

    fn are_candidacies_known(&self, node: &Node) -> bool {
        // A node that has just connected owes no acknowledgement until its list of services has arrived.
        node.is_informed()
            && Services::of(node).has_met()
            && Groups::in_scope(node, STANDBYS_SCOPE).is_acknowledged()
    }

    fn is_in_doubt(&self, node: &Node, name: &str, last: &NodeInstance) -> bool {
        let all = candidates(node, name);
        node.names()
            .0
            .apply(|state, now, _| state.is_in_doubt(now, last, all.iter().map(|(pid, _)| pid)))
    }

    fn finished_owner(&self, node: &Node, name: &str) -> Option<AnyPid> {
        let name = Key::new(name).ok()?;
        node.names().0.read(|state| state.finished_owner(&name).cloned())
    }

    fn expects_release(&self, node: &Node, name: &str) -> bool {
        Key::new(name).is_ok_and(|name| node.names().0.read(|state| state.expects_release(&name)))
    }

    fn count_values(&self, node: &Node) -> usize {
        node.names().0.read(State::count_values)
    }

    fn drop_backlogs(&self, node: &Node) {
        node.names().0.apply(|state, _, _| state.drop_backlogs());
    }

    fn is_handing_on(&self, node: &Node) -> bool {
        let scope = node.names();
        let names: Vec<_> = scope.0.read(|state| state.names_with_values().cloned().collect());
        names.iter().map(Key::as_str).any(|name| match scope.whereis(name) {
            Some(owner) => !owner.is_local(),
            None => candidates(node, name).iter().any(|(pid, _)| !pid.is_local()),
        })
    }

    fn withdraw(&self, node: &Node, ends: &dyn Fn(&AnyPid) -> bool) {
        Groups::retire_candidates(node, ends);
    }

    fn retire(&self, node: &Node, pids: &[AnyPid]) -> bool {
        Groups::retire_members(node, pids)
    }

    fn on_parent_leaving(&self, node: &Node, pid: &AnyPid) {
        Groups::mark_leaving(node, pid);
    }

    fn on_closing(&self, node: &Node, pid: &AnyPid) {
        Groups::mark_closing(node, pid);
    }

    fn is_known(&self, node: &Node) -> bool {
        Services::of(node).has_replicated_actors()
    }
}

/// The error of a spawn whose cluster name was refused.
pub(super) fn spawn_error(name: &str, error: &NamesError) -> SpawnError {
    if let NamesError::Refused(NameError::Taken { .. }) = error {
        return SpawnError::NameTaken(name.to_owned());
    }
    SpawnError::BadArguments(format!("cannot register the name {name:?}: {error}"))
}
