//! Implements the runtime's `RegistryPort` on top of the registry, the keyed actors and the tables.

use std::sync::Arc;

use starlings_registry::{
    DEFAULT_SCOPE, Groups, NameError, Names, NamesError, Registry, candidates,
};
use starlings_replication::Services;
use starlings_runtime::{
    AnyPid, BoxFuture, Candidacy, Handoff, Locator, Namespace, Node, NodeInstance, OnConflict,
    RegistryPort, STRONG_NAME_WAIT, SpawnError,
};
use starlings_tables::Tables;

#[derive(Debug)]
pub(super) struct NodeRegistry;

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

    fn register(&self, node: &Node, name: &str, pid: &AnyPid) -> Result<(), SpawnError> {
        self.register_with(node, name, pid, OnConflict::Exit)
    }

    fn register_with(
        &self,
        node: &Node,
        name: &str,
        pid: &AnyPid,
        on_conflict: OnConflict,
    ) -> Result<(), SpawnError> {
        self.register_successor(node, name, pid, on_conflict).map(drop)
    }

    fn register_successor(
        &self,
        node: &Node,
        name: &str,
        pid: &AnyPid,
        on_conflict: OnConflict,
    ) -> Result<Option<Arc<Handoff>>, SpawnError> {
        node.names().register_successor(name, pid, on_conflict).map(Some).map_err(|error| {
            if let NamesError::Refused(NameError::Taken { .. }) = error {
                return SpawnError::NameTaken(name.to_owned());
            }
            SpawnError::BadArguments(format!("cannot register the name {name:?}: {error}"))
        })
    }

    fn register_strong(
        &self,
        node: &Node,
        name: &str,
        pid: &AnyPid,
    ) -> BoxFuture<'static, Result<(), SpawnError>> {
        let tables = Tables::of(node);
        let name = name.to_owned();
        let pid = pid.clone();
        Box::pin(async move {
            match tables.register_within(&name, &pid, STRONG_NAME_WAIT).await {
                Ok(_kept_by_the_actor) => Ok(()),
                Err(_) => Err(SpawnError::NameTaken(name)),
            }
        })
    }

    fn owner(&self, node: &Node, name: &str) -> Option<AnyPid> {
        node.names().whereis(name)
    }

    fn locator(
        &self,
        node: &Node,
        namespace: &Namespace,
        actor: &'static str,
    ) -> Option<Arc<dyn Locator>> {
        Some(match namespace {
            Namespace::Kind(kind) => starlings_keyed::locator(node, kind, actor),
            Namespace::Scope(scope) => Names::in_scope(node, scope).locator(),
        })
    }

    fn is_handing_over_keys(&self, node: &Node) -> bool {
        starlings_keyed::is_leaving_shards(node)
    }

    fn is_voter(&self, node: &Node) -> bool {
        Tables::is_voter(node)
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

    fn is_in_doubt(&self, node: &Node, name: &str, last: &NodeInstance) -> bool {
        node.names().is_in_doubt(name, last)
    }

    fn count_values(&self, node: &Node) -> usize {
        node.names().count_values() + starlings_keyed::count_values(node)
    }

    fn drop_backlogs(&self, node: &Node) {
        node.names().drop_backlogs();
        starlings_keyed::drop_backlogs(node);
    }

    fn is_handing_on(&self, node: &Node) -> bool {
        node.names().is_handing_on() || starlings_keyed::is_handing_on(node)
    }

    fn withdraw(&self, node: &Node, ends: &dyn Fn(&AnyPid) -> bool) {
        Groups::retire(node, ends);
        if node.is_leaving() {
            starlings_keyed::withdraw(node);
        }
    }

    fn is_known(&self, node: &Node) -> bool {
        Services::of(node).are_actors_known()
    }
}
