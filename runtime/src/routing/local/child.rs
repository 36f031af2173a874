//! Tracks the current instance of a supervised child, for the `Ref` that was made from its spec.

use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::node_address::ChildNumber;
use super::{Instances, locator};
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::pid::AnyPid;
use crate::routing::address::{Address, Space};
use crate::routing::reference::{Ref, Referable};
use crate::routing::router::Router;

/// The instance that a child spec has started last.
#[derive(Debug, Default)]
pub(crate) struct ChildInstance {
    /// The number of its private address space.
    pub(in crate::routing) number: u64,
    router: OnceLock<Weak<Router>>,
    state: Mutex<ChildState>,
    changes: Notify,
    /// Set if the `Ref` has another type than the spec.
    mismatch: Option<String>,
    listed_in: Weak<Children>,
}

/// The children of a node that have a `Ref` and may have an instance now or later, by their numbers.
#[derive(Default)]
struct Children(Mutex<OrdMap<u64, ListedChild>>);

/// What a node needs to resolve the encoded `Ref` of its child.
#[derive(Clone)]
pub(super) struct ListedChild {
    pub(super) instance: Arc<ChildInstance>,
    pub(super) address: Address,
}

impl Node {
    pub(super) fn listed_child(&self, child: ChildNumber) -> Option<ListedChild> {
        if child.incarnation != self.instance().incarnation {
            return None;
        }
        self.find_extension::<Children>()?.0.lock().get(&child.number).cloned()
    }
}

#[derive(Debug, Default)]
struct ChildState {
    pid: Option<AnyPid>,
    /// Whether no supervisor has the spec any more.
    is_removed: bool,
    /// How many supervisors run the child, or are going to start it.
    reservations: usize,
}

impl Instances for Arc<ChildInstance> {
    fn current(&self, node: &Node, _: &str) -> Result<Option<AnyPid>, RefError> {
        if let Some(why) = &self.mismatch {
            return Err(RefError::Mismatch(why.clone()));
        }

        let state = self.state.lock();
        let Some(pid) = &state.pid else {
            return if state.is_removed { Err(CallError::NoProc.into()) } else { Ok(None) };
        };

        // A caller may learn that the child's node is lost before the monitor has fired.
        let is_reachable =
            pid.is_local() || node.connected_instance(pid.node()).as_ref() == Some(pid.instance());
        if is_reachable { Ok(Some(pid.clone())) } else { Ok(None) }
    }

    fn changes<'a>(&'a self, _: &'a Node, _: &str) -> &'a Notify {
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
    pub(in crate::routing) fn reserve(&self) {
        self.state.lock().reservations += 1;
    }

    pub(in crate::routing) fn release(&self) {
        self.state.lock().reservations -= 1;
    }

    pub(in crate::routing) fn router(&self) -> Option<Arc<Router>> {
        self.router.get()?.upgrade()
    }

    fn change(&self, change: impl FnOnce(&mut ChildState)) {
        let mut state = self.state.lock();
        change(&mut state);
        let is_gone = state.is_removed && state.pid.is_none();
        drop(state);

        if is_gone && let Some(children) = self.listed_in.upgrade() {
            // The entry may own the router, which is dropped outside of the lock.
            let listed = children.0.lock().remove(&self.number);
            drop(listed);
        }
        self.changes.notify_waiters();
    }
}

/// The part of a child spec that tells its [`Ref`] of each new instance, and by being dropped that there will be no more.
pub(crate) struct ChildReporter(Arc<ChildInstance>);

impl ChildReporter {
    pub(crate) fn with_ref<A: Referable>(node: &Node, id: &str, type_name: &str) -> (Self, Ref<A>) {
        let actor = ActorType::of::<A>();
        let wanted = (actor.name)();
        let mismatch = if wanted == type_name {
            None
        } else {
            Some(format!("the child is a `{type_name}`, not a `{wanted}`"))
        };
        let children = node.extension(Children::default);
        let instance = Arc::new(ChildInstance {
            number: node.next_ref(),
            mismatch,
            listed_in: Arc::downgrade(&children),
            ..ChildInstance::default()
        });

        let locator = locator(node, actor, Arc::new(Arc::clone(&instance)));
        let private = Space::Private(node.instance().clone(), instance.number);
        let space = node.new_space(actor, private, locator);

        let address = space.address(id);
        if let Ok(router) = address.router(actor) {
            let _ = instance.router.set(Arc::downgrade(router));
        }

        let listed = ListedChild { instance: Arc::clone(&instance), address: address.clone() };
        children.0.lock().insert(instance.number, listed);
        (Self(instance), Ref::from_address(address))
    }

    pub(crate) fn instance(&self) -> Arc<ChildInstance> {
        Arc::clone(&self.0)
    }

    /// Makes an instance the current one until it exits.
    pub(crate) fn note_started(&self, node: &Node, pid: &AnyPid) {
        self.0.change(|state| state.pid = Some(pid.clone()));

        let instance = Arc::clone(&self.0);
        let exit = node.monitor(pid);
        node.task(async move {
            let down = exit.await;
            instance.change(|state| {
                // The next instance may have been reported already.
                if state.pid.as_ref() == Some(&down.pid) {
                    state.pid = None;
                }
            });
        });
    }
}

impl Drop for ChildReporter {
    fn drop(&mut self) {
        self.0.change(|state| state.is_removed = true);
    }
}
