//! The scopes of a service: independent instances of it on one node, each with a name.
//!
//! A scope is made when it is first asked for, and kept with the node. It runs while its server does:
//! [`Scoped::child`]. Nodes share a scope if both run it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::{AnyPid, ChildSpec, Node};

use crate::proto::Machine;
use crate::{Driver, Effects, home};

/// The effects of a service that has scopes. It brings the constants and `create`; the rest is the kit's.
pub trait Scoped<M: Machine>: Effects<M> {
    /// The name of the service. The server of a scope is `starlings.NAME/SCOPE`, on all nodes.
    const NAME: &'static str;

    /// The version of what the service says to other nodes.
    const VERSION: u32;

    /// The machine and the effects of a new scope. `me` is a pid of this node. The table of scopes is locked.
    fn create(scope: &str, me: AnyPid) -> (M, Self);

    /// A scope of a node, which is made if it is not there.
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

    /// A scope, if the node has it. For names that a peer has sent: they must not fill the table.
    #[must_use]
    fn find(node: &Node, scope: &str) -> Option<Arc<Driver<M, Self>>> {
        Scopes::of(node).0.lock().get(scope).cloned()
    }

    /// All scopes of a node, in the order of their names.
    #[must_use]
    fn scopes(node: &Node) -> Vec<Arc<Driver<M, Self>>> {
        Scopes::of(node).0.lock().values().cloned().collect()
    }

    /// The server of a scope, to stand under a supervisor with the id `NAME/SCOPE`.
    #[must_use]
    fn child(scope: &str) -> ChildSpec {
        let (id, scope) = (format!("{}/{scope}", Self::NAME), scope.to_owned());
        Driver::child(id, move |node| Self::scope(node, &scope))
    }
}

/// The scopes of one service on one node.
struct Scopes<M: Machine, E: Effects<M>>(Mutex<BTreeMap<String, Arc<Driver<M, E>>>>);

impl<M: Machine, E: Effects<M>> Scopes<M, E> {
    fn of(node: &Node) -> Arc<Self> {
        node.extension(|| Self(Mutex::default()))
    }
}
