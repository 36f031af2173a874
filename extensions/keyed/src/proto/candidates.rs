//! The nodes that have declared a kind, and whether they agree on it.
//!
//! A host that sees another declaration of its kind takes no shards, and stops after 1 s unless its own has the most senior
//! claim.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_registry::Key;
use starlings_registry::internal::keyed::names::{self, Owner};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{AnyPid, Escaped, NodeId};
use xxhash_rust::xxh3::Xxh3;

use super::wire::Offer;

/// How long the candidates must be unchanged before a host publishes its view, for each candidate beyond the first
/// [`FEW_NODES`]. Every host sends its view to all nodes, so a view for each newcomer would cost a starting cluster the cube of
/// its size.
const VIEW_WAIT_PER_HOST: Duration = Duration::from_millis(50);

/// The longest such wait. It is half of the quiet time, so it delays no rebalancing.
const VIEW_WAIT_MAX: Duration = Duration::from_secs(5);

/// The number of nodes up to which broadcasts cost so little that nothing is delayed to save them.
pub(super) const FEW_NODES: usize = 4;

/// What all nodes have to declare alike. Its fields are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shape {
    /// How many shards the kind has.
    pub slots: u16,
    /// The wire name of its actor.
    pub actor: String,
    /// Whether its actors are residents. This is sent at the end of an offer.
    #[serde(skip)]
    pub has_residents: bool,
}

/// Two nodes have declared a kind differently.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} has {}, and {} has {}", .0[0].0, .0[0].1, .0[1].0, .0[1].1)]
pub(crate) struct Mismatch(Box<[(NodeId, Shape); 2]>);

/// By their names.
#[derive(Debug, Default)]
pub(super) struct Candidates(OrdMap<Key, (AnyPid, Offer)>);

impl Candidates {
    /// Notes the owner of the name of a candidate. Returns the candidate if it has begun or ceased to take shards.
    pub(super) fn set(&mut self, name: &Key, owner: Option<&Owner>) -> Option<AnyPid> {
        let if_staying = |(host, offer): &(AnyPid, Offer)| offer.stays.then(|| host.clone());
        let after = owner.and_then(|owner| Some((owner.pid.clone(), Offer::of(owner)?)));
        let stays = after.as_ref().and_then(if_staying);
        let before = match after {
            Some(after) => self.0.insert(name.clone(), after),
            None => self.0.remove(name),
        };
        stays.xor(before.as_ref().and_then(if_staying))
    }

    /// The candidate with this name, and its offer.
    pub(super) fn get(&self, name: &Key) -> Option<&(AnyPid, Offer)> {
        self.0.get(name)
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = AnyPid> {
        self.0.values().map(|(host, _)| host.clone())
    }

    /// The hosts that take shards.
    pub(super) fn staying(&self) -> impl Iterator<Item = &AnyPid> {
        self.0.values().filter(|(_, offer)| offer.stays).map(|(host, _)| host)
    }

    /// What they agree on; `None` if there are none.
    pub(super) fn shape(&self) -> Option<Result<Shape, Mismatch>> {
        let (host, Offer { shape, .. }) = self.0.values().next()?;
        Some(self.admit(host.node(), shape).map(|()| shape.clone()))
    }

    /// The declaration that has stood longest. No node takes another one's for older than it is, so of two that differ,
    /// never both give way.
    pub(super) fn senior(&self, names: &names::State) -> Option<&Shape> {
        let level = |name: &Key| names.whereis(name).map(|owner| names.level(owner));
        let staying = self.0.iter().filter(|(_, (_, offer))| offer.stays);
        staying.max_by_key(|(name, _)| level(name)).map(|(_, (_, offer))| &offer.shape)
    }

    /// Whether all have declared this.
    pub(super) fn admit(&self, node: &NodeId, shape: &Shape) -> Result<(), Mismatch> {
        let Some((other, offer)) = self.0.values().find(|(_, offer)| offer.shape != *shape) else {
            return Ok(());
        };
        let both = [(node.clone(), shape.clone()), (other.node().clone(), offer.shape.clone())];
        Err(Mismatch(Box::new(both)))
    }

    /// A hash of those that stay.
    pub(super) fn view(&self) -> u64 {
        let mut hash = Xxh3::new();
        let staying = self.0.iter().filter(|(_, (_, offer))| offer.stays);
        for (name, _) in staying {
            hash.update(name.as_str().as_bytes());
        }
        hash.digest()
    }

    /// How long hosts wait for further changes of the candidates before they publish their views. They do not wait while a host
    /// has withdrawn, because its evacuation waits for the views.
    pub(super) fn view_wait(&self) -> Duration {
        if self.0.values().any(|(_, offer)| !offer.stays) {
            return Duration::ZERO;
        }
        let further = u32::try_from(self.0.len().saturating_sub(FEW_NODES)).unwrap_or(u32::MAX);
        VIEW_WAIT_MAX.min(VIEW_WAIT_PER_HOST * further)
    }

    /// Whether pinned shards keep one of those that stay above its share.
    pub(super) fn is_any_pinned(&self) -> bool {
        self.0.values().any(|(_, offer)| offer.stays && offer.is_pinned)
    }

    /// Whether each of those that stay sees all of them, and no others.
    pub(super) fn see_each_other(&self) -> bool {
        let view = self.view();
        self.0.values().all(|(_, offer)| !offer.stays || offer.view == view)
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = if self.has_residents { " as residents" } else { "" };
        write!(f, "{} slots of {}{mode}", self.slots, Escaped(&self.actor))
    }
}
