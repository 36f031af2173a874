//! The port to process groups and cluster names, which the registry has. By it a spawn joins a group and takes a name,
//! standbys take turns, values are handed on, and a node that leaves gives up its work.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Node;
use crate::error::SpawnError;
use crate::identity::NodeInstance;
use crate::life::handoff::Handoff;
use crate::node::names::RegisterError;
use crate::pid::AnyPid;
use crate::remote::carrier::BoxFuture;
use crate::routing::locator::{Locator, Namespace};

/// What the runtime needs of groups and cluster names.
pub trait RegistryPort: Send + Sync + fmt::Debug + 'static {
    /// Joins a local actor to a group of a scope; `None` is the default scope.
    ///
    /// # Errors
    /// Why the scope or the group is refused. Nothing has changed.
    fn join(
        &self,
        node: &Node,
        scope: Option<&str>,
        group: &str,
        pid: &AnyPid,
    ) -> Result<(), String>;

    /// Gives a cluster name, in the default scope, to a local actor that is about to start.
    ///
    /// # Errors
    /// `NameTaken`, or `BadArguments`. Nothing has changed.
    fn register(&self, node: &Node, name: &str, pid: &AnyPid) -> Result<(), SpawnError> {
        let _ = (node, pid);
        Err(SpawnError::BadArguments(format!(
            "cannot register the name {name:?}: this node does not run the registry of cluster names"
        )))
    }

    /// The actor that has a cluster name of the default scope.
    fn owner(&self, node: &Node, name: &str) -> Option<AnyPid> {
        let _ = (node, name);
        None
    }

    /// Returns the locator of a namespace. `actor` is the wire name of the actor type that senders expect.
    #[doc(hidden)]
    fn locator(
        &self,
        node: &Node,
        namespace: &Namespace,
        actor: &'static str,
    ) -> Option<Arc<dyn Locator>> {
        let _ = (node, namespace, actor);
        None
    }

    /// Whether keyed actors on this node are still being handed over to other nodes.
    #[doc(hidden)]
    fn is_handing_over_keys(&self, node: &Node) -> bool {
        let _ = node;
        false
    }

    /// Whether this node is a voter of replicated tables.
    #[doc(hidden)]
    fn is_voter(&self, node: &Node) -> bool {
        let _ = node;
        false
    }

    /// As [`RegistryPort::register`], with a choice of what a lost conflict does.
    ///
    /// # Errors
    /// As there.
    fn register_with(
        &self,
        node: &Node,
        name: &str,
        pid: &AnyPid,
        on_conflict: OnConflict,
    ) -> Result<(), SpawnError> {
        let _ = on_conflict;
        self.register(node, name, pid)
    }

    /// As [`RegistryPort::register_with`], and gives the actor its handoff.
    ///
    /// # Errors
    /// As there.
    #[doc(hidden)]
    fn register_successor(
        &self,
        node: &Node,
        name: &str,
        pid: &AnyPid,
        on_conflict: OnConflict,
    ) -> Result<Option<Arc<Handoff>>, SpawnError> {
        self.register_with(node, name, pid, on_conflict).map(|()| None)
    }

    /// Gives a strong name to a local actor that is about to start, within [`STRONG_NAME_WAIT`]. `NameTaken` also if there
    /// is no quorum.
    fn register_strong(
        &self,
        node: &Node,
        name: &str,
        pid: &AnyPid,
    ) -> BoxFuture<'static, Result<(), SpawnError>> {
        let _ = (node, pid);
        Box::pin(std::future::ready(Err(SpawnError::BadArguments(format!(
            "cannot register the strong name {name:?}: this node has no tables"
        )))))
    }

    /// Whether the last owner of a free name may still have it: its node is lost and that of another candidate sees it,
    /// or its node is back and its claims are on their way.
    fn is_in_doubt(&self, node: &Node, name: &str, last: &NodeInstance) -> bool {
        let _ = (node, name, last);
        false
    }

    /// How many values that actors have handed on are on this node, and are not known to be on another one.
    fn count_values(&self, node: &Node) -> usize {
        let _ = node;
        0
    }

    /// Reports the casts that wait on this node for a next instance as dead letters, because the node shuts down.
    fn drop_backlogs(&self, node: &Node) {
        let _ = node;
    }

    /// Whether values that actors of this node have handed on wait for a successor that is to be expected.
    fn is_handing_on(&self, node: &Node) -> bool {
        let _ = node;
        false
    }

    /// Makes a supervisor a candidate for a cluster name. `on_change` is called at each change of the owner, and
    /// does not block.
    fn stand(
        &self,
        node: &Node,
        name: &str,
        supervisor: &AnyPid,
        on_change: Box<dyn Fn() + Send + Sync>,
    ) -> Option<Box<dyn Candidacy>> {
        let _ = (node, name, supervisor, on_change);
        None
    }

    /// The candidates of all connected nodes for a cluster name, with what they have published.
    fn candidates(&self, node: &Node, name: &str) -> Vec<(AnyPid, u8)> {
        let _ = (node, name);
        Vec::new()
    }

    /// Takes those actors of this node that are about to end out of the groups that have other members.
    fn withdraw(&self, node: &Node, ends: &dyn Fn(&AnyPid) -> bool) {
        let _ = (node, ends);
    }

    /// Whether all connected nodes know the names and groups of this one as they are.
    fn is_known(&self, node: &Node) -> bool {
        let _ = node;
        true
    }
}

/// A supervisor is a candidate for a cluster name until this is dropped.
pub trait Candidacy: Send + Sync + fmt::Debug {
    /// Shows it to the other candidates, with its standing.
    fn publish(&mut self, standing: u8);
}

/// What happens to an actor that loses its cluster name in a conflict (split brain).
///
/// A conflict arises when another actor has registered the same name on a node that was unreachable at the time.
/// `Names::claim` offers more options.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OnConflict {
    /// The actor stops after its current message with the exit reason `NameConflict`, and `terminate` runs. It is
    /// killed if it has not stopped within 5 s. An actor that traps exits receives an `Exit` event instead, unless it
    /// is a supervisor.
    #[default]
    Exit,
    /// The actor receives a `NameConflict` event, and keeps running.
    Notify,
}

/// The name that an actor has from before its `init`. On the wire it is one text, for which the request of a spawn has
/// room: the name behind a prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SpawnName {
    /// Of the node that it runs on.
    Local(String),
    /// Of the cluster.
    Cluster(String, OnConflict),
    /// Of the cluster, and agreed on by a quorum before `init`. It is not sent.
    Strong(String),
}

/// How long a start waits for its strong name, beyond its own timeout. 4 s: a node that is to take over asks again and
/// again until the name of a lost one is free.
pub const STRONG_NAME_WAIT: Duration = Duration::from_secs(4);

/// The prefixes of cluster names on the wire. Frozen.
const PREFIXES: [(&str, OnConflict); 2] =
    [("\u{1}cluster:", OnConflict::Exit), ("\u{1}cluster-notify:", OnConflict::Notify)];

impl SpawnName {
    pub(crate) fn in_cluster(&self) -> Option<&str> {
        match self {
            Self::Local(_) => None,
            Self::Cluster(name, _) | Self::Strong(name) => Some(name),
        }
    }

    /// Its text on the wire, unless it stays on its node.
    pub(crate) fn encode(&self) -> Option<String> {
        match self {
            Self::Local(name) => Some(name.clone()),
            Self::Strong(_) => None,
            Self::Cluster(name, on_conflict) => {
                let prefix = PREFIXES.iter().find(|(_, it)| it == on_conflict);
                prefix.map(|(prefix, _)| format!("{prefix}{name}"))
            }
        }
    }

    pub(crate) fn decode(text: String) -> Self {
        let in_cluster = |(prefix, on_conflict)| {
            Some(Self::Cluster(text.strip_prefix::<&str>(prefix)?.to_owned(), on_conflict))
        };
        PREFIXES.into_iter().find_map(in_cluster).unwrap_or(Self::Local(text))
    }
}

/// A group that a spawn joins: its scope, unless it is the default one, and its key.
pub(crate) type GroupName = (Option<String>, String);

impl Node {
    /// Gives the node its process groups, once; `false` if it has them already.
    #[doc(hidden)]
    pub fn set_groups(&self, groups: Arc<dyn RegistryPort>) -> bool {
        self.0.registry.set(groups).is_ok()
    }

    /// Gives an actor that is about to start its name, of this node or of the cluster. A handoff comes with the latter.
    pub(crate) fn name_spawned(
        &self,
        name: &SpawnName,
        pid: &AnyPid,
    ) -> Result<Option<Arc<Handoff>>, SpawnError> {
        let (text, on_conflict) = match name {
            SpawnName::Local(name) => return self.name_locally(name, pid).map(|()| None),
            SpawnName::Cluster(name, on_conflict) => (name, *on_conflict),
            SpawnName::Strong(name) => (name, OnConflict::Exit),
        };
        let none = || {
            SpawnError::BadArguments(
                "this node does not run the registry of cluster names".to_owned(),
            )
        };
        let registry = self.registry().ok_or_else(none)?;
        let handoff =
            registry.register_successor(self, text, pid, on_conflict)?.unwrap_or_default();
        handoff.set_name(Arc::default(), text.as_str().into());
        if matches!(name, SpawnName::Strong(_)) {
            handoff.start_if(registry.register_strong(self, text, pid));
        }
        Ok(Some(handoff))
    }

    fn name_locally(&self, name: &str, pid: &AnyPid) -> Result<(), SpawnError> {
        self.register(name, pid).map_err(|error| match error {
            RegisterError::BadName => SpawnError::BadArguments(error.to_string()),
            RegisterError::Taken(_) | RegisterError::NoProc | RegisterError::NotLocal(_) => {
                SpawnError::NameTaken(name.to_owned())
            }
        })
    }

    pub(crate) fn registry(&self) -> Option<&dyn RegistryPort> {
        self.0.registry.get().map(Arc::as_ref)
    }

    pub(crate) fn join(&self, (scope, group): &GroupName, pid: &AnyPid) -> Result<(), SpawnError> {
        let refused =
            |why: &str| SpawnError::BadArguments(format!("cannot join the group {group:?}: {why}"));
        let groups =
            self.registry().ok_or_else(|| refused("this node does not run process groups"))?;
        groups.join(self, scope.as_deref(), group, pid).map_err(|why| refused(&why))
    }
}
