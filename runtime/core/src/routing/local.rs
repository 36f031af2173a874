//! The addresses that mean something only on one node: a local name, and a child of a supervisor.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::error::RefError;
use super::locator::{Location, Locator, Need};
use super::reference::{Ref, Referable};
use crate::actor::Actor;
use crate::error::CallError;
use crate::life::cell::{ActorCell, type_name};
use crate::node::Node;
use crate::node::names::{NAME_BYTES_MAX, RegisterError};
use crate::pid::AnyPid;
use crate::remote::carrier::BoxFuture;

/// Knows the current instance of some addresses.
trait Instances: Send + Sync + 'static {
    /// Fails if the address will never have another instance.
    fn current(&self, node: &Node, key: &str) -> Result<Option<AnyPid>, RefError>;

    fn changes<'a>(&'a self, node: &'a Node) -> &'a Notify;
}

struct LocalNames;

impl Instances for LocalNames {
    fn current(&self, node: &Node, name: &str) -> Result<Option<AnyPid>, RefError> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(RefError::BadAddress(RegisterError::BadName.to_string()));
        }
        Ok(node.whereis(name))
    }

    fn changes<'a>(&'a self, node: &'a Node) -> &'a Notify {
        node.name_changes()
    }
}

/// The instance that a child spec has started last.
#[derive(Default)]
struct ChildInstance {
    state: Mutex<ChildState>,
    changes: Notify,
}

#[derive(Default)]
struct ChildState {
    pid: Option<AnyPid>,
    /// Whether no supervisor has the spec any more.
    is_removed: bool,
}

impl Instances for Arc<ChildInstance> {
    fn current(&self, _: &Node, _: &str) -> Result<Option<AnyPid>, RefError> {
        match &*self.state.lock() {
            ChildState { pid: None, is_removed: true } => Err(CallError::NoProc.into()),
            ChildState { pid, .. } => Ok(pid.clone()),
        }
    }

    fn changes<'a>(&'a self, _: &'a Node) -> &'a Notify {
        &self.changes
    }
}

impl ChildInstance {
    fn change(&self, change: impl FnOnce(&mut ChildState)) {
        change(&mut self.state.lock());
        self.changes.notify_waiters();
    }
}

/// The part of a child spec that tells its [`Ref`] of each new instance, and by being dropped that there will be no more.
pub(crate) struct ChildReporter(Arc<ChildInstance>);

impl ChildReporter {
    pub(crate) fn with_ref<A: Referable>(node: &Node, id: &str) -> (Self, Ref<A>) {
        let instance = Arc::<ChildInstance>::default();
        let space = node.private_address_space::<A>(locator::<A>(node, Arc::clone(&instance)));
        (Self(instance), Ref::from_address(space.address(id)))
    }

    pub(crate) fn note_started(&self, node: &Node, pid: &AnyPid) {
        self.0.change(|state| state.pid = Some(pid.clone()));
        let (instance, exit) = (Arc::clone(&self.0), node.monitor(pid));
        node.run(async move {
            let down = exit.await;
            instance.change(|state| drop(state.pid.take_if(|pid| *pid == down.pid)));
        });
    }
}

impl Drop for ChildReporter {
    fn drop(&mut self) {
        self.0.change(|state| state.is_removed = true);
    }
}

impl Node {
    /// Returns a [`Ref`] to the actor that has this local name now, or will have it later.
    ///
    /// It stays valid when a supervisor restarts that actor. Calls wait for the next instance, and casts are queued for it.
    #[must_use]
    pub fn get<A: Referable>(&self, name: &str) -> Ref<A> {
        let space = self.address_space_of_local_names::<A>(|| locator::<A>(self, LocalNames));
        Ref::from_address(space.address(name))
    }
}

fn locator<A: Actor>(node: &Node, instances: impl Instances) -> Arc<dyn Locator> {
    let mismatch = |node: &Node, pid: &AnyPid| {
        let cell = node.cell_of(pid)?;
        let found = cell.core().type_name();
        let text = || format!("{pid} is a `{found}`, not a `{}`", type_name::<A>());
        ActorCell::<A>::downcast(cell).is_none().then(text)
    };
    Arc::new(LocalLocator { node: node.clone(), instances: Box::new(instances), mismatch })
}

struct LocalLocator {
    node: Node,
    instances: Box<dyn Instances>,
    /// Describes a local actor that does not have the expected type.
    mismatch: fn(&Node, &AnyPid) -> Option<String>,
}

impl LocalLocator {
    fn find(&self, key: &str) -> Result<Option<Location>, RefError> {
        let Some(pid) = self.instances.current(&self.node, key)? else { return Ok(None) };
        if let Some(why) = (self.mismatch)(&self.node, &pid) {
            return Err(RefError::Mismatch(why));
        }
        Ok(Some(Location { pid, has_started: true, version: 0, until: None }))
    }
}

impl Locator for LocalLocator {
    fn check(&self, key: &str) -> Result<(), RefError> {
        match self.instances.current(&self.node, key) {
            Err(error @ RefError::BadAddress(_)) => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn locate_now(&self, key: &str) -> Option<Location> {
        self.find(key).ok()?
    }

    fn locate<'a>(&'a self, key: &'a str, _: Need) -> BoxFuture<'a, Result<Location, RefError>> {
        Box::pin(async move {
            loop {
                let changed = self.instances.changes(&self.node).notified();
                match self.find(key)? {
                    Some(location) => return Ok(location),
                    None => changed.await,
                }
            }
        })
    }

    fn is_current(&self, key: &str, location: &Location) -> bool {
        self.instances.current(&self.node, key).is_ok_and(|pid| pid.as_ref() == Some(&location.pid))
    }

    fn changed<'a>(&'a self, _: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(self.instances.changes(&self.node).notified())
    }

    fn has_candidates(&self, key: &str) -> bool {
        self.locate_now(key).is_some()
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
