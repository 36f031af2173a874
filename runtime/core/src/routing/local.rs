//! The addresses that mean something only on one node: a local name, and a child of a supervisor.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::address::{AddressSpace, Space};
use super::error::RefError;
use super::locator::{Location, Locator, Need};
use super::reference::{Ref, Referable};
use super::router::Router;
use crate::actor::cell::AnyCell;
use crate::error::CallError;
use crate::interface::Referent;
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::node::names::{NAME_BYTES_MAX, RegisterError};
use crate::pid::AnyPid;
use crate::remote::carrier::BoxFuture;

/// Knows the current instance of some addresses.
trait Instances: Send + Sync + 'static {
    /// Fails if the address will never have another instance.
    fn current(&self, node: &Node, key: &str) -> Result<Option<AnyPid>, RefError>;

    fn changes<'a>(&'a self, node: &'a Node) -> &'a Notify;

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

    fn changes<'a>(&'a self, node: &'a Node) -> &'a Notify {
        node.name_changes()
    }

    fn is_reserved(&self, node: &Node, name: &str) -> bool {
        node.is_name_reserved(name)
    }

    fn includes_starting(&self) -> bool {
        true
    }
}

/// The instance that a child spec has started last.
#[derive(Debug, Default)]
pub(crate) struct ChildInstance {
    /// The number of its private address space.
    pub(super) number: u64,
    router: OnceLock<Weak<Router>>,
    state: Mutex<ChildState>,
    changes: Notify,
    /// Set if the `Ref` has another type than the spec.
    mismatch: Option<String>,
}

#[derive(Debug, Default)]
struct ChildState {
    pid: Option<AnyPid>,
    /// Whether no supervisor has the spec any more.
    is_removed: bool,
    reservations: usize,
}

impl Instances for Arc<ChildInstance> {
    fn current(&self, node: &Node, _: &str) -> Result<Option<AnyPid>, RefError> {
        if let Some(why) = &self.mismatch {
            return Err(RefError::Mismatch(why.clone()));
        }
        match &*self.state.lock() {
            ChildState { pid: None, is_removed: true, .. } => Err(CallError::NoProc.into()),
            // A caller may learn that the child's node is lost before the monitor has fired.
            ChildState { pid, .. } => Ok(pid.clone().filter(|pid| {
                pid.is_local()
                    || node.connected_instance(pid.node()).as_ref() == Some(pid.instance())
            })),
        }
    }

    fn changes<'a>(&'a self, _: &'a Node) -> &'a Notify {
        &self.changes
    }

    fn is_reserved(&self, _: &Node, _: &str) -> bool {
        self.state.lock().reservations > 0
    }

    fn includes_starting(&self) -> bool {
        false
    }
}

impl ChildInstance {
    pub(super) fn reserve(&self) {
        self.state.lock().reservations += 1;
    }

    pub(super) fn release(&self) {
        self.state.lock().reservations -= 1;
    }

    pub(super) fn router(&self) -> Option<Arc<Router>> {
        self.router.get()?.upgrade()
    }

    fn change(&self, change: impl FnOnce(&mut ChildState)) {
        change(&mut self.state.lock());
        self.changes.notify_waiters();
    }
}

/// The part of a child spec that tells its [`Ref`] of each new instance, and by being dropped that there will be no more.
pub(crate) struct ChildReporter(Arc<ChildInstance>);

impl ChildReporter {
    pub(crate) fn with_ref<A: Referable>(node: &Node, id: &str, type_name: &str) -> (Self, Ref<A>) {
        let actor = ActorType::of::<A>();
        let wanted = (actor.name)();
        let mismatch = (wanted != type_name)
            .then(|| format!("the child is a `{type_name}`, not a `{wanted}`"));
        let instance = Arc::new(ChildInstance {
            number: node.next_ref(),
            mismatch,
            ..ChildInstance::default()
        });
        let space = Space::Private(node.instance().clone(), instance.number);
        let space =
            node.new_space(actor, space, locator(node, actor, Arc::new(Arc::clone(&instance))));

        let address = space.address(id);
        if let Ok(router) = address.router(actor) {
            let _ = instance.router.set(Arc::downgrade(router));
        }
        (Self(instance), Ref::from_address(address))
    }

    pub(crate) fn instance(&self) -> Arc<ChildInstance> {
        Arc::clone(&self.0)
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
    pub fn get<A: ?Sized + Referent<Actor: Referable>>(&self, name: &str) -> Ref<A> {
        Ref::from_address(self.local_names(ActorType::of::<A::Actor>()).address(name))
    }

    fn local_names(&self, actor: &'static ActorType) -> AddressSpace {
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
