//! Finds owned children by their `Ref`s, and the casts that wait for those children.

use parking_lot::Mutex;

use super::child::ChildSpec;
use crate::locator::{GroupId, Namespace};
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::proto::supervision::ChildKey;
use crate::routing::reference::Target;
use crate::routing::reservation::{AddressId, ChildAddress};

/// The addresses of a supervisor's children. Several children may claim the same name.
#[derive(Debug, Default)]
pub(super) struct Addresses(Mutex<OrdMap<Claim, ChildAddress>>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    address: AddressId,
    child: ChildKey,
}

impl Addresses {
    pub(super) fn add(&self, child: ChildKey, spec: &ChildSpec, node: &Node) {
        for address in spec.addresses() {
            self.0.lock().insert(Claim { address: address.id(node), child }, address);
        }
    }

    pub(super) fn remove(&self, child: ChildKey, spec: &ChildSpec, node: &Node) {
        for address in spec.addresses() {
            self.0.lock().remove(&Claim { address: address.id(node), child });
        }
    }

    /// Returns the oldest child to which a `Ref` leads.
    pub(super) fn find(&self, target: &Target) -> Option<ChildKey> {
        let address = AddressId::of(target);
        let first = Claim { address: address.clone(), child: ChildKey(0) };
        let claims = self.0.lock();
        let (claim, _) = claims.range(first..).next()?;
        if claim.address == address { Some(claim.child) } else { None }
    }

    pub(super) fn have_queued_casts(&self, node: &Node) -> bool {
        self.0.lock().values().any(|address| address.has_queued_casts(node))
    }
}

impl ChildSpec {
    pub(super) fn addresses(&self) -> impl Iterator<Item = ChildAddress> {
        let local = self.names.local.clone().map(ChildAddress::LocalName);
        let cluster = self.name_in_cluster().map(|name| ChildAddress::ClusterName(name.to_owned()));
        let refs = self.refs.iter().cloned().map(ChildAddress::Ref);
        let groups = self.names.groups.iter().map(|(scope, name)| {
            let scope = scope.as_deref().unwrap_or(Namespace::DEFAULT_SCOPE).to_owned();
            ChildAddress::Group(GroupId { scope, name: name.clone() })
        });
        local.into_iter().chain(cluster).chain(refs).chain(groups)
    }
}
