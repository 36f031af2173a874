//! The routers of one actor type in one namespace, by key. Unused routers are dropped when there are too many.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use dashmap::DashMap;
use foldhash::fast::RandomState;

use super::context::Context;
use super::{Address, Shared};
use crate::diagnostics::timings::TypeTimings;
use crate::identity::NodeInstance;
use crate::locator::Namespace;
use crate::message::erased::ActorType;
use crate::routing::router::{Mode, Router};

/// The number of routers in a namespace at which the unused ones are dropped. They take about 30 MiB.
const ROUTERS_MAX: usize = 65_536;

/// Identifies an [`AddressSpace`] among those of one actor type.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::routing) enum Space {
    Cluster(Namespace),
    /// The process groups of one scope, with one rule for picking a member.
    Groups(Namespace),
    /// The keys are pids in their long form.
    Pids,
    /// The local names and the children of other nodes. The keys are [`NodeAddress`](crate::routing::local::NodeAddress)es.
    OtherNodes,
    LocalNames(NodeInstance),
    /// The space of a single address, with a number that is unique on its node.
    Private(NodeInstance, u64),
}

/// The routers of one actor type in one [`Namespace`]. It is cheap to clone.
#[derive(Clone)]
pub struct AddressSpace(pub(super) Arc<TypedSpace>);

/// What the addresses of one actor type in one namespace have in common. The alignment separates the fields from the
/// reference count.
#[repr(align(64))]
pub(in crate::routing) struct TypedSpace {
    pub(in crate::routing) actor: &'static ActorType,
    pub(in crate::routing) timings: TypeTimings,
    pub(super) routers: Arc<Routers>,
    /// In [a thread's copy](AddressSpace::copy), this keeps the original in the node's list.
    pub(super) _original: Option<AddressSpace>,
}

pub(super) struct Routers {
    pub(super) context: Arc<Context>,
    pub(super) by_key: DashMap<Arc<str>, Arc<Router>, RandomState>,
    /// The number of routers that were created since the last eviction.
    pub(super) created: AtomicUsize,
}

impl Space {
    pub(in crate::routing) fn of(namespace: Namespace) -> Self {
        match &namespace {
            Namespace::Scope(scope) if scope == Namespace::PIDS => Self::Pids,
            Namespace::Scope(scope) if scope == Namespace::NODES => Self::OtherNodes,
            Namespace::Scope(scope) if scope.starts_with(Namespace::GROUP_PREFIX) => {
                Self::Groups(namespace)
            }
            Namespace::Scope(_) | Namespace::Kind(_) => Self::Cluster(namespace),
        }
    }

    /// The namespace in which the addresses are encoded.
    pub(in crate::routing) fn namespace(&self) -> Namespace {
        match self {
            Self::Cluster(namespace) | Self::Groups(namespace) => namespace.clone(),
            Self::Pids => Namespace::Scope(Namespace::PIDS.to_owned()),
            Self::OtherNodes | Self::LocalNames(_) | Self::Private(..) => {
                Namespace::Scope(Namespace::NODES.to_owned())
            }
        }
    }

    /// Whether the addresses are those of keyed actors or cluster names.
    pub(in crate::routing) const fn is_cluster(&self) -> bool {
        matches!(self, Self::Cluster(_))
    }

    /// The name of the keyed actor type, if this is the space of one.
    pub(in crate::routing) fn kind(&self) -> Option<&str> {
        if let Self::Cluster(Namespace::Kind(kind)) = self { Some(kind) } else { None }
    }
}

impl AddressSpace {
    /// Returns the address of a key or name.
    #[must_use]
    pub fn address(&self, key: &str) -> Address {
        Address(Arc::new(Shared { space: self.clone(), key: key.into(), router: OnceLock::new() }))
    }

    /// Returns an address with a router of its own, which is dropped with the last clone of the address.
    pub(in crate::routing) fn unshared_address(self, key: &str, mode: Mode) -> Address {
        let key: Arc<str> = key.into();
        let router = Router::new(Arc::clone(&self.0.routers.context), Arc::clone(&key), mode);
        Address(Arc::new(Shared { space: self, key, router: Arc::new(router).into() }))
    }

    /// Returns a handle of the same routers that has a reference count of its own.
    pub(super) fn copy(self) -> Self {
        let actor = self.0.actor;
        let timings = Arc::clone(&self.0.timings);
        let routers = Arc::clone(&self.0.routers);
        Self(Arc::new(TypedSpace { actor, timings, routers, _original: Some(self) }))
    }

    /// Whether the space has a router, or a handle besides the one in the list of its node or thread.
    pub(super) fn is_used(&self) -> bool {
        Arc::strong_count(&self.0) > 1 || !self.0.routers.by_key.is_empty()
    }

    /// Returns the router of a key, and creates it if necessary.
    pub(super) fn router(&self, key: &Arc<str>) -> Arc<Router> {
        let Routers { context, by_key, created } = &*self.0.routers;
        if let Some(router) = by_key.get(key) {
            return Arc::clone(&router);
        }

        let created_before = created.fetch_add(1, Ordering::Relaxed);
        if created_before == ROUTERS_MAX {
            context.node.run(self.clone().evict());
        }

        let is_group = matches!(context.space, Space::Groups(_));
        let mode = if is_group { Mode::Pool(Box::default()) } else { Mode::Successive };
        let router = by_key
            .entry(Arc::clone(key))
            .or_insert_with(|| Arc::new(Router::new(Arc::clone(context), Arc::clone(key), mode)));
        Arc::clone(&router)
    }

    /// Drops the routers that no handle uses. It flushes first, because a router must be kept until its casts are
    /// confirmed.
    async fn evict(self) {
        let Routers { context, by_key, created } = &*self.0.routers;
        context.node.flush_peers().await;

        created.store(0, Ordering::Relaxed);
        by_key.retain(|_, router| {
            router.forget_exited_instance();
            Arc::strong_count(router) > 1 || !router.is_settled()
        });
    }
}

impl fmt::Debug for AddressSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AddressSpace").field(&self.0.routers.context.space).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::message::erased::ActorType;
    use crate::testing::node;

    struct Callee;

    #[crate::actor(crate = crate)]
    impl Callee {
        fn init() -> Self {
            Self
        }

        #[call]
        fn ping(&self) {}
    }

    #[tokio::test(start_paused = true)]
    async fn an_eviction_frees_the_exited_actor_of_a_ref_that_is_still_held() {
        let node = node();
        let pid = node.spawn::<Callee>(()).name("callee").await.unwrap();
        let record = Arc::downgrade(&node.cell_of(pid.any()).unwrap());
        let held = node.get::<Callee>("callee");
        held.ping().await.unwrap();
        node.kill(&pid);
        node.monitor(&pid).await;
        drop(pid);
        assert_eq!(record.strong_count(), 1);

        node.local_names(ActorType::of::<Callee>()).evict().await;
        assert_eq!(record.strong_count(), 0);
    }
}
