//! The addresses that belong to one node: a local name, and a child of a supervisor.
//!
//! Their own node knows the current instance. Any other node has a [`NodeAddress`] for them, and its locator (`remote`) asks
//! that node (`lookups`).

mod child;
mod lookups;
mod node_address;
mod remote;

use std::fmt;
use std::sync::Arc;

use tokio::sync::Notify;

pub(crate) use self::child::{ChildInstance, ChildReporter};
pub(super) use self::node_address::NodeAddress;
use super::address::{AddressSpace, Space};
use super::reference::{Ref, Referable};
use crate::actor::cell::AnyCell;
use crate::error::reference::RefError;
use crate::interface::Referent;
use crate::locator::{Location, Locator, Need};
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::node::names::{NAME_BYTES_MAX, RegisterError};
use crate::pid::AnyPid;
use crate::scheduling::BoxFuture;

/// Knows the current instance of some addresses.
trait Instances: Send + Sync + 'static {
    /// Fails if the address will never have another instance.
    fn current(&self, node: &Node, key: &str) -> Result<Option<AnyPid>, RefError>;

    fn is_current(&self, node: &Node, key: &str, instance: &AnyPid) -> bool {
        matches!(self.current(node, key), Ok(Some(pid)) if pid == *instance)
    }

    /// Notified when the address may have another instance.
    fn changes<'a>(&'a self, node: &'a Node, key: &str) -> &'a Notify;

    /// Whether a supervisor runs an instance, or is going to start one.
    fn is_reserved(&self, node: &Node, key: &str) -> bool;

    /// Whether an instance is current even while it runs `init`.
    fn includes_starting(&self) -> bool;
}

struct LocalNames;

impl Instances for LocalNames {
    fn current(&self, node: &Node, name: &str) -> Result<Option<AnyPid>, RefError> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(RefError::BadAddress(RegisterError::BadName.to_string()));
        }
        Ok(node.whereis(name))
    }

    fn is_current(&self, node: &Node, name: &str, instance: &AnyPid) -> bool {
        node.has_name(instance, name)
    }

    fn changes<'a>(&'a self, node: &'a Node, name: &str) -> &'a Notify {
        node.name_changes(name)
    }

    fn is_reserved(&self, node: &Node, name: &str) -> bool {
        node.is_name_reserved(name)
    }

    fn includes_starting(&self) -> bool {
        true
    }
}

/// # Addressing an actor by its local name
impl Node {
    /// Returns a [`Ref`] to the actor that has this local name now, or will have it later.
    ///
    /// It stays valid when a supervisor restarts that actor. Calls wait for the next instance, and casts are queued for it.
    /// It can be sent to other nodes, where it still refers to this node's name.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/node/get.md"))]
    #[must_use]
    pub fn get<A: ?Sized + Referent<Actor: Referable>>(&self, name: &str) -> Ref<A> {
        Ref::from_address(self.local_names(ActorType::of::<A::Actor>()).address(name))
    }

    pub(super) fn local_names(&self, actor: &'static ActorType) -> AddressSpace {
        let space = Space::LocalNames(self.instance().clone());
        self.shared_space(actor, space, &mut || Some(locator(self, actor, Arc::new(LocalNames))))
    }
}

fn locator(
    node: &Node,
    actor: &'static ActorType,
    instances: Arc<dyn Instances>,
) -> Arc<dyn Locator> {
    Arc::new(LocalLocator { node: node.clone(), actor: Some(actor), instances })
}

struct LocalLocator {
    node: Node,
    /// The type that an instance must accept, if any.
    actor: Option<&'static ActorType>,
    instances: Arc<dyn Instances>,
}

impl LocalLocator {
    fn find(&self, key: &str) -> Result<Option<Location>, RefError> {
        let Some(pid) = self.instances.current(&self.node, key)? else { return Ok(None) };

        let cell = self.node.cell_of(&pid).and_then(AnyCell::into_record);
        if let Some(cell) = cell
            && let Some(actor) = self.actor
            && !cell.actor_type().accepts(actor)
        {
            return Err(RefError::Mismatch(actor.mismatch(cell.core())));
        }

        Ok(Some(Location { pid, has_started: true, version: 0, until: None }))
    }
}

impl Locator for LocalLocator {
    fn check(&self, key: &str) -> Result<(), RefError> {
        match self.instances.current(&self.node, key) {
            Err(error @ (RefError::BadAddress(_) | RefError::Mismatch(_))) => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn for_any_type(&self) -> Option<Arc<dyn Locator>> {
        let instances = Arc::clone(&self.instances);
        Some(Arc::new(Self { node: self.node.clone(), actor: None, instances }))
    }

    fn locate_now(&self, key: &str) -> Option<Location> {
        self.find(key).ok()?
    }

    fn locate<'a>(&'a self, key: &'a str, _: Need) -> BoxFuture<'a, Result<Location, RefError>> {
        Box::pin(async move {
            loop {
                // Subscribe first, so that a start during the lookup is not missed.
                let changed = self.instances.changes(&self.node, key).notified();
                if let Some(location) = self.find(key)? {
                    return Ok(location);
                }
                changed.await;
            }
        })
    }

    fn is_current(&self, key: &str, location: &Location) -> bool {
        self.instances.is_current(&self.node, key, &location.pid)
    }

    fn changed<'a>(&'a self, key: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(self.instances.changes(&self.node, key).notified())
    }

    fn has_candidates(&self, key: &str) -> bool {
        self.locate_now(key).is_some()
    }

    fn is_supervised(&self, key: &str) -> bool {
        self.instances.is_reserved(&self.node, key)
    }

    fn needs_start_check(&self, _: &str) -> bool {
        self.instances.includes_starting()
    }

    fn is_gone(&self, key: &str) -> bool {
        self.instances.current(&self.node, key).is_err()
    }
}

impl fmt::Debug for LocalLocator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LocalLocator")
    }
}
