//! All address spaces of a node: how they are created, and how their routers are found.

use std::any::TypeId;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use dashmap::DashMap;
use foldhash::fast::RandomState;
use parking_lot::Mutex;

use super::context::{CastingRouters, Context};
use super::space::{AddressSpace, Routers, Space, TypedSpace};
use crate::actor::Actor;
use crate::locator::{Locator, Namespace};
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::node::per_thread::Padded;
use crate::ordered::OrdMap;
use crate::routing::router::Router;
use crate::routing::sharing::SharedTypes;

/// All routers of a node.
#[derive(Default)]
pub(in crate::routing) struct Routing {
    spaces: Mutex<OrdMap<SpaceId, AddressSpace>>,
    casting: Arc<CastingRouters>,
}

/// One thread's copies of the spaces that it has used.
#[derive(Default)]
struct ThreadSpaces(Padded<Mutex<OrdMap<SpaceId, AddressSpace>>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct SpaceId {
    actor: TypeId,
    space: Space,
}

impl Routing {
    /// Adds a space unless another thread has done so, and drops the unused ones. It gets the routers of an earlier space
    /// if the two can share them.
    fn add(&self, id: SpaceId, mut new: TypedSpace) -> AddressSpace {
        let mut spaces = self.spaces.lock();
        spaces.retain(|_, space| space.is_used());

        if new.routers.context.shared_by.is_some() {
            for earlier in spaces.values() {
                let routers = &earlier.0.routers;
                if routers.context.space == new.routers.context.space
                    && let Some(types) = &routers.context.shared_by
                    && types.admit(new.actor)
                {
                    new.routers = Arc::clone(routers);
                    break;
                }
            }
        }

        spaces.entry(id).or_insert_with(|| AddressSpace(Arc::new(new))).clone()
    }

    /// Returns the router to which a returned cast is addressed.
    pub(in crate::routing) fn router(&self, id: u64) -> Option<Arc<Router>> {
        self.casting.by_id.lock().get(&id)?.upgrade()
    }

    /// Returns the routers of an address. There are several if senders expect types that do not share one.
    pub(in crate::routing) fn routers_of(&self, space: &Space, key: &str) -> Vec<Arc<Router>> {
        let spaces = self.spaces.lock();
        let mut found = Vec::new();
        for routers in spaces.values().map(|typed| &typed.0.routers) {
            if routers.context.space == *space
                && let Some(router) = routers.by_key.get(key)
                && !found.iter().any(|known| Arc::ptr_eq(known, &router))
            {
                found.push(Arc::clone(&router));
            }
        }
        found
    }

    pub(in crate::routing) fn casting_routers(&self) -> Vec<Arc<Router>> {
        self.casting.by_id.lock().values().filter_map(Weak::upgrade).collect()
    }

    pub(in crate::routing) fn driven_local_routers(&self) -> Vec<Arc<Router>> {
        self.casting.driven.lock().values().filter_map(Weak::upgrade).collect()
    }

    pub(in crate::routing) fn close(&self) {
        self.casting.is_closed.store(true, Ordering::SeqCst);
    }
}

impl Node {
    /// Returns the routers of a namespace. `locator` is called if this node has none for the actor type yet.
    pub(crate) fn address_space<A: Actor>(
        &self,
        namespace: Namespace,
        locator: impl FnOnce() -> Arc<dyn Locator>,
    ) -> AddressSpace {
        // `shared_space` takes a `dyn FnMut`, so that it is not compiled again for each actor type.
        let mut locator = Some(locator);
        let locator = &mut || locator.take().map(|make| make());
        self.shared_space(ActorType::of::<A>(), Space::of(namespace), locator)
    }

    /// Returns the space of an actor type that all its addresses share. `locator` is called at most once.
    pub(in crate::routing) fn shared_space(
        &self,
        actor: &'static ActorType,
        space: Space,
        locator: &mut dyn FnMut() -> Option<Arc<dyn Locator>>,
    ) -> AddressSpace {
        let copies = self.thread_extension(ThreadSpaces::default);
        let id = SpaceId { actor: actor.id, space };
        if let Some(copy) = copies.0.lock().get(&id) {
            return copy.clone();
        }

        // The unused copies are dropped first, so that the node can drop their originals.
        copies.0.lock().retain(|_, copy| copy.is_used());
        let copy = self.original_space(actor, id.clone(), locator).copy();
        copies.0.lock().insert(id, copy.clone());
        copy
    }

    fn original_space(
        &self,
        actor: &'static ActorType,
        id: SpaceId,
        locator: &mut dyn FnMut() -> Option<Arc<dyn Locator>>,
    ) -> AddressSpace {
        let routing = self.extension(Routing::default);
        if let Some(space) = routing.spaces.lock().get(&id) {
            return space.clone();
        }

        let Some(locator) = locator() else { unreachable!("this is its first call") };
        let new = self.typed_space(actor, id.space.clone(), locator);
        routing.add(id, new)
    }

    /// Returns a space that lasts only as long as its addresses.
    pub(in crate::routing) fn new_space(
        &self,
        actor: &'static ActorType,
        space: Space,
        locator: Arc<dyn Locator>,
    ) -> AddressSpace {
        AddressSpace(Arc::new(self.typed_space(actor, space, locator)))
    }

    fn typed_space(
        &self,
        actor: &'static ActorType,
        space: Space,
        mut locator: Arc<dyn Locator>,
    ) -> TypedSpace {
        let mut shared_by = None;
        if actor.shares_routers()
            && matches!(space, Space::Cluster(_) | Space::LocalNames(_) | Space::OtherNodes)
        {
            let types = SharedTypes::default();
            types.admit(actor);
            shared_by = Some(types);
            locator = locator.for_any_type().unwrap_or(locator);
        }

        let timings = (actor.timings)(self);
        let by_key = match space {
            Space::Cluster(_) | Space::Groups(_) | Space::LocalNames(_) | Space::OtherNodes => {
                DashMap::default()
            }
            // These spaces list at most one router, so they get the fewest shards possible.
            Space::Private(..) | Space::Pids => {
                DashMap::with_hasher_and_shard_amount(RandomState::default(), 2)
            }
        };

        let context = Arc::new(Context {
            node: self.clone(),
            actor,
            shared_by,
            locator,
            budget: Arc::default(),
            space,
            casting: Arc::clone(&self.extension(Routing::default).casting),
        });
        let routers = Arc::new(Routers { context, by_key, created: AtomicUsize::new(0) });
        TypedSpace { actor, timings, routers, _original: None }
    }
}
