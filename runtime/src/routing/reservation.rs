//! How a supervisor tells routers that an address will have another instance, or that its child is gone.
//!
//! Casts do not expire while a reservation of their address is held. Reservations of local addresses are counted on their
//! node. For a cluster name, every node sees the supervisor in the group of the name's candidates.
//!
//! The last supervisor sends `ChildRemoved` when it removes the child or gives up, which uses up the time of the queued
//! casts. For a local name on another node, `ChildName` announces both the reservation and the removal.

use std::sync::Arc;

use super::address::{Routing, Space};
use super::local::ChildInstance;
use super::reference::{Identity, Target};
use super::remote_names::{RemoteReservation, announce_removal};
use super::router::Router;
use crate::identity::NodeId;
use crate::locator::{GroupId, Locator, Namespace};
use crate::node::Node;
use crate::node::registry::Candidacy;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::reserved_names::{NameChange, ReservedNames};
use crate::remote::wire::Header;

/// An address of a supervised child.
#[derive(Debug)]
pub(crate) enum ChildAddress {
    LocalName(String),
    /// The local name of the child on another node.
    RemoteName {
        host: NodeId,
        name: String,
    },
    ClusterName(String),
    Ref(Arc<ChildInstance>),
    Group(GroupId),
}

/// What a [`ChildAddress`] has in common with the `Ref`s that lead to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AddressId {
    space: Space,
    /// Empty in a private space, which has only one address.
    name: String,
}

impl AddressId {
    pub(crate) fn of(target: &Target) -> Self {
        let Identity { space, key } = target.identity();
        let name = if matches!(space, Space::Private(..)) { "" } else { key };
        Self { space: space.clone(), name: name.to_owned() }
    }
}

impl ChildAddress {
    pub(crate) fn id(&self, node: &Node) -> AddressId {
        let own = node.instance().clone();
        match self {
            Self::LocalName(name) | Self::RemoteName { name, .. } => {
                AddressId { space: Space::LocalNames(own), name: name.clone() }
            }
            Self::ClusterName(name) => {
                AddressId { space: Space::Cluster(singletons()), name: name.clone() }
            }
            // No `Ref` has this space, because a group does not identify one child.
            Self::Group(GroupId { scope, name }) => AddressId {
                space: Space::Groups(Namespace::Scope(scope.clone())),
                name: name.clone(),
            },
            Self::Ref(child) => {
                AddressId { space: Space::Private(own, child.number), name: String::new() }
            }
        }
    }

    pub(crate) fn has_queued_casts(&self, node: &Node) -> bool {
        let routers = if let Self::ClusterName(name) = self {
            node.routers_of(&Space::Cluster(singletons()), name)
        } else {
            self.local_routers(node)
        };
        routers.iter().any(|router| router.queued() > 0)
    }

    pub(super) fn wake_routers(&self, node: &Node) {
        for router in self.local_routers(node) {
            router.wake_driver();
        }
    }

    pub(super) fn drop_unsupervised_casts(&self, node: &Node) {
        for router in self.local_routers(node) {
            if !router.context.locator.is_supervised(&router.key) {
                router.on_child_removed();
            }
        }
    }

    fn local_routers(&self, node: &Node) -> Vec<Arc<Router>> {
        match self {
            Self::LocalName(name) => {
                node.routers_of(&Space::LocalNames(node.instance().clone()), name)
            }
            Self::RemoteName { .. } | Self::ClusterName(_) => Vec::new(),
            Self::Ref(child) => Vec::from_iter(child.router()),
            Self::Group(group) => group.driven_routers(node),
        }
    }
}

/// A supervisor's promise to start an instance at an address. It is released when it is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    node: Node,
    address: ChildAddress,
    is_held: bool,
    /// Makes the reservation of a cluster name visible.
    membership: Option<Box<dyn Candidacy>>,
    remote: Option<RemoteReservation>,
}

impl Reservation {
    /// Creates a reservation that is not held yet.
    pub(crate) const fn new(node: Node, address: ChildAddress) -> Self {
        Self { node, address, is_held: false, membership: None, remote: None }
    }

    pub(crate) const fn address(&self) -> &ChildAddress {
        &self.address
    }

    /// The other node on which the address is, if any.
    pub(crate) const fn host(&self) -> Option<&NodeId> {
        if let ChildAddress::RemoteName { host, .. } = &self.address { Some(host) } else { None }
    }

    pub(crate) const fn is_held(&self) -> bool {
        self.is_held
    }

    pub(crate) fn hold(&mut self, supervisor: &AnyPid) {
        if self.is_held && self.remote.as_ref().is_none_or(RemoteReservation::is_current) {
            return;
        }
        self.is_held = true;

        let node = &self.node;
        match &self.address {
            ChildAddress::LocalName(name) => node.extension(ReservedNames::default).add(name),
            ChildAddress::RemoteName { host, name } => {
                self.remote = RemoteReservation::make(node, host, name);
                self.is_held = self.remote.is_some();
            }
            ChildAddress::ClusterName(name) => {
                let Some(registry) = node.registry() else { return };
                self.membership = registry.stand(node, name, supervisor, Box::new(|| ()));
                if let Some(membership) = &mut self.membership {
                    membership.reserve();
                }
            }
            ChildAddress::Ref(child) => child.reserve(),
            ChildAddress::Group(group) => group.reserve(node),
        }
        self.address.wake_routers(&self.node);
    }

    /// Lets the casts for the address expire in the usual time.
    pub(crate) fn release(&mut self) {
        if !std::mem::take(&mut self.is_held) {
            return;
        }

        match &self.address {
            ChildAddress::LocalName(name) => {
                let Some(names) = self.node.find_extension::<ReservedNames>() else { return };
                names.remove(name);
            }
            ChildAddress::RemoteName { name, .. } => {
                if let Some(remote) = self.remote.take() {
                    remote.announce(name, NameChange::Released);
                }
            }
            ChildAddress::ClusterName(_) => self.membership = None,
            ChildAddress::Ref(child) => child.release(),
            ChildAddress::Group(group) => group.release(&self.node),
        }
        self.address.wake_routers(&self.node);
    }

    /// Turns the casts that wait for the address into dead letters, unless another supervisor has the same child.
    pub(crate) fn cancel(mut self) {
        self.release();

        match &self.address {
            ChildAddress::ClusterName(name) => self.node.announce_removal(name),
            ChildAddress::RemoteName { host, name } => announce_removal(&self.node, host, name),
            // Another member may join, so the casts get the usual time.
            ChildAddress::Group(_) => {}
            ChildAddress::LocalName(_) | ChildAddress::Ref(_) => {
                self.address.drop_unsupervised_casts(&self.node);
            }
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

impl Node {
    /// Tells the routers of a singleton that it has got its first supervisor, or has lost its last.
    pub(crate) fn note_supervisors_changed(&self, name: &str) {
        for router in self.routers_of(&Space::Cluster(singletons()), name) {
            router.wake_driver();
        }
    }

    /// Handles [`Header::ChildRemoved`].
    pub(crate) fn on_singleton_removed(&self, name: &str) {
        for router in self.routers_of(&Space::Cluster(singletons()), name) {
            router.on_child_removed();
        }
        if let Some(locator) = self.singleton_locator() {
            locator.on_child_removed(name);
        }
    }

    pub(super) fn is_name_reserved(&self, name: &str) -> bool {
        let names = self.find_extension::<ReservedNames>();
        if names.is_some_and(|names| names.contains(name)) {
            return true;
        }

        // A node that is leaving starts no children for other nodes.
        !self.is_leaving()
            && self.routing_peers().iter().any(|peer| peer.reserved_names.contains(name))
    }

    /// A node that shuts down announces nothing, because its replacement may run the singleton.
    fn announce_removal(&self, name: &str) {
        if self.is_leaving()
            || self.singleton_locator().is_none_or(|locator| locator.is_supervised(name))
        {
            return;
        }

        self.on_singleton_removed(name);
        let notice = Header::ChildRemoved { name: name.to_owned() };
        for peer in self.routing_peers().iter().filter(|peer| peer.has_session()) {
            peer.send_notice(LaneKey::RETURNS, &notice);
        }
    }

    fn singleton_locator(&self) -> Option<Arc<dyn Locator>> {
        self.locator_of(&singletons(), "")
    }

    pub(super) fn routers_of(&self, space: &Space, key: &str) -> Vec<Arc<Router>> {
        let routing = self.find_extension::<Routing>();
        routing.map(|routing| routing.routers_of(space, key)).unwrap_or_default()
    }
}

fn singletons() -> Namespace {
    Namespace::Scope(Namespace::DEFAULT_SCOPE.to_owned())
}
