//! The candidates for a cluster singleton, which are the supervisors that declare a child with its name.
//!
//! Candidates are members of a process group with the same name, in an internal scope. A member's metadata is its
//! standing. The supervisors themselves decide the order of candidates, and which of them takes the name. A member without
//! metadata is no candidate: it only tells senders that the singleton is going to be restarted.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::internal::hosting::Turns;
use starlings_runtime::internal::names::Candidacy;
use starlings_runtime::internal::ordered::{self, OrdMap, OrdSet};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, Node};

use super::Names;
use crate::DEFAULT_SCOPE;
use crate::groups::Groups;
use crate::key::{Key, Metadata};

/// The scope of the groups of candidates.
pub const STANDBYS_SCOPE: &str = "starlings.standbys";

/// The candidates for a name, with their standings.
#[must_use]
pub fn candidates(node: &Node, name: &str) -> Vec<(AnyPid, u8)> {
    let members = Groups::in_scope(node, STANDBYS_SCOPE).snapshot(name);
    let all = members.with_metadata();
    all.filter_map(|(pid, metadata)| Some((pid, *metadata.as_bytes().first()?))).collect()
}

/// Whether a supervisor on a connected node runs the singleton with this name, or is going to start it.
pub(super) fn is_supervised(node: &Node, scope: &str, name: &str) -> bool {
    if scope != DEFAULT_SCOPE {
        return false;
    }
    let members = Groups::in_scope(node, STANDBYS_SCOPE).snapshot(name);
    members.with_metadata().any(|(_, metadata)| metadata.as_bytes() != [Turns::FINISHED])
}

/// The current owner of a cluster singleton, and the standbys that can take it over.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standbys {
    /// The name.
    pub name: String,
    /// The actor that currently has the name, if any.
    pub owner: Option<AnyPid>,
    /// The supervisors that declare the child on nodes other than the owner's, in the order in which they would take
    /// over.
    pub next: Vec<AnyPid>,
}

/// # Singletons and their standbys
impl Names {
    /// Lists the cluster singletons that supervisors on connected nodes declare, sorted by name. Their names are in the
    /// default scope.
    #[must_use]
    pub fn standbys(&self) -> Vec<Standbys> {
        let node = self.0.node();
        let of = |name: String| {
            let owner = self.whereis(&name);
            let weight = Turns::weights(&name);
            let mut next = candidates(node, &name);
            next.retain(|(pid, _)| owner.as_ref().is_none_or(|owner| owner.node() != pid.node()));
            next.retain(|(_, standing)| *standing != Turns::FINISHED);
            ordered::sort_by_key(&mut next, |(pid, standing)| Reverse(weight(pid, *standing)));
            Standbys { name, owner, next: next.into_iter().map(|(pid, _)| pid).collect() }
        };
        Groups::in_scope(node, STANDBYS_SCOPE).list().into_iter().map(of).collect()
    }

    /// Makes a supervisor a candidate for a name. Returns `None` if the name is invalid.
    pub(crate) fn stand(
        &self,
        name: &str,
        supervisor: &AnyPid,
        on_change: Box<OnChange>,
    ) -> Option<Box<dyn Candidacy>> {
        let name = Key::new(name).ok()?;
        let on_change = Arc::<OnChange>::from(on_change);
        let watchers = &self.0.effects().watchers;
        watchers.0.lock().entry(name.clone()).or_default().push(Arc::clone(&on_change));
        let names = self.clone();
        let groups = Groups::in_scope(self.0.node(), STANDBYS_SCOPE);
        let supervisor = supervisor.clone();
        Some(Box::new(Candidate {
            names,
            groups,
            name,
            supervisor,
            on_change,
            metadata: None,
            staying: None,
        }))
    }
}

type OnChange = dyn Fn() + Send + Sync;

/// The callbacks of local candidates, which are called when a name changes its owner.
#[derive(Default)]
pub(super) struct Watchers(Mutex<OrdMap<Key, Vec<Arc<OnChange>>>>);

impl Watchers {
    pub(super) fn notify(&self, name: &Key) {
        let watchers = self.0.lock().get(name).cloned();
        for on_change in watchers.into_iter().flatten() {
            on_change();
        }
    }
}

/// The local supervisors that outlast a drain, each with the name for which it does.
#[derive(Default)]
struct Staying(Mutex<OrdSet<(AnyPid, Key)>>);

/// The supervisors that a drain must leave among the candidates. They withdraw by themselves.
pub(crate) fn staying_supervisors(node: &Node) -> OrdSet<AnyPid> {
    let Some(staying) = node.find_extension::<Staying>() else { return OrdSet::new() };
    staying.0.lock().iter().map(|(supervisor, _)| supervisor.clone()).collect()
}

struct Candidate {
    names: Names,
    groups: Groups,
    name: Key,
    supervisor: AnyPid,
    on_change: Arc<OnChange>,
    /// `None` until the candidate has joined the group.
    metadata: Option<Metadata>,
    /// Set if the candidate outlasts a drain.
    staying: Option<Arc<Staying>>,
}

impl Candidate {
    fn join(&mut self, bytes: &[u8]) {
        // A candidate that fails to join can still take the name, but the others do not wait for it.
        if self.metadata.as_ref().is_none_or(|joined| joined.as_bytes() != bytes)
            && let Ok(metadata) = Metadata::new(bytes)
            && self.groups.join_with(self.name.as_str(), &self.supervisor, metadata.clone()).is_ok()
        {
            self.leave();
            self.metadata = Some(metadata);
        }
    }

    /// Undoes one join, if the candidate has joined.
    fn leave(&self) {
        if self.metadata.is_some() {
            let _ = self.groups.leave(self.name.as_str(), &self.supervisor);
        }
    }
}

impl Candidacy for Candidate {
    fn publish(&mut self, standing: u8) {
        self.join(&[standing]);
    }

    fn reserve(&mut self) {
        self.join(&[]);
    }

    fn outlast_drain(&mut self) {
        let staying = self.names.0.node().extension(Staying::default);
        staying.0.lock().insert((self.supervisor.clone(), self.name.clone()));
        self.staying = Some(staying);
    }
}

impl Drop for Candidate {
    fn drop(&mut self) {
        self.leave();
        if let Some(staying) = &self.staying {
            staying.0.lock().remove(&(self.supervisor.clone(), self.name.clone()));
        }

        let mut all = self.names.0.effects().watchers.0.lock();
        if let Some(watchers) = all.get_mut(&self.name) {
            watchers.retain(|watcher| !Arc::ptr_eq(watcher, &self.on_change));
            if watchers.is_empty() {
                all.remove(&self.name);
            }
        }
    }
}

impl fmt::Debug for Watchers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watchers")
    }
}

impl fmt::Debug for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Candidate").field(&self.name).field(&self.metadata).finish()
    }
}
