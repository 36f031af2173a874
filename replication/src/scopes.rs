//! The scopes of a service: independent instances of it on one node, each with a name.
//!
//! A scope is created on first use, and lives as long as the node. It runs while its server ([`Scoped::child`]) does. Two
//! nodes share a scope if both run it.

use std::ops::Deref;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, ChildSpec, Node};

use crate::proto::Machine;
use crate::{Driver, Effects, home};

/// The effects of a service that has scopes. Implement the constants and `create`; the other methods are provided.
pub trait Scoped<M: Machine>: Effects<M> {
    /// The name of the service. The server of a scope is `starlings.NAME/SCOPE`, on all nodes.
    const NAME: &'static str;

    /// The version of the service's protocol.
    const VERSION: u32;

    /// Creates the machine and the effects of a new scope, while the table of scopes is locked. `me` is a pid of this
    /// node.
    fn create(scope: &str, me: AnyPid) -> (M, Self);

    /// Returns a scope of a node, and creates it if it does not exist.
    #[must_use]
    fn scope(node: &Node, scope: &str) -> Arc<Driver<M, Self>> {
        let scopes = Scopes::<M, Self>::of(node);
        let mut scopes = scopes.0.lock();
        if let Some(driver) = scopes.get(scope) {
            return Arc::clone(driver);
        }
        let (machine, effects) = Self::create(scope, home(node));
        let name = format!("starlings.{}/{scope}", Self::NAME);
        let driver = Driver::new(node, name, Self::VERSION, machine, effects);
        scopes.insert(scope.to_owned(), Arc::clone(&driver));
        driver
    }

    /// Like [`Scoped::scope`], but after its first use on a thread, this writes no memory that other threads share.
    #[must_use]
    fn scope_for_this_thread(node: &Node, scope: &str) -> Arc<ScopeHandle<M, Self>> {
        let handles = node.thread_extension(|| ThreadHandles(Mutex::default()));
        if let Some(handle) = handles.0.lock().get(scope) {
            return Arc::clone(handle);
        }

        let handle = ScopeHandle::new(Self::scope(node, scope));
        handles.0.lock().insert(scope.to_owned(), Arc::clone(&handle));
        handle
    }

    /// Returns a scope only if it exists. Use this for names received from a peer, which must not be able to fill the
    /// table.
    #[must_use]
    fn find(node: &Node, scope: &str) -> Option<Arc<Driver<M, Self>>> {
        Scopes::of(node).0.lock().get(scope).cloned()
    }

    /// All scopes of a node, in the order of their names.
    #[must_use]
    fn scopes(node: &Node) -> Vec<Arc<Driver<M, Self>>> {
        Scopes::of(node).0.lock().values().cloned().collect()
    }

    /// Returns the child spec of a scope's server, with the id `NAME/SCOPE`.
    #[must_use]
    fn child(scope: &str) -> ChildSpec {
        let id = format!("{}/{scope}", Self::NAME);
        let scope = scope.to_owned();
        Driver::child(id, move |node| Self::scope(node, &scope))
    }
}

/// Refers to a scope. An `Arc` of it has a reference count of its own, on a cache line of its own.
#[derive(Debug)]
#[repr(align(64))]
pub struct ScopeHandle<M: Machine, E: Effects<M>> {
    driver: Arc<Driver<M, E>>,
}

impl<M: Machine, E: Effects<M>> ScopeHandle<M, E> {
    /// Wraps the driver of a scope.
    #[must_use]
    pub fn new(driver: Arc<Driver<M, E>>) -> Arc<Self> {
        Arc::new(Self { driver })
    }
}

impl<M: Machine, E: Effects<M>> Deref for ScopeHandle<M, E> {
    type Target = Arc<Driver<M, E>>;

    fn deref(&self) -> &Self::Target {
        &self.driver
    }
}

/// The scopes of one service that one thread has used.
#[repr(align(64))]
struct ThreadHandles<M: Machine, E: Effects<M>>(Mutex<OrdMap<String, Arc<ScopeHandle<M, E>>>>);

/// The scopes of one service on one node.
struct Scopes<M: Machine, E: Effects<M>>(Mutex<OrdMap<String, Arc<Driver<M, E>>>>);

impl<M: Machine, E: Effects<M>> Scopes<M, E> {
    fn of(node: &Node) -> Arc<Self> {
        node.extension(|| Self(Mutex::default()))
    }
}
