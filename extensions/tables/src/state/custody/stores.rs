//! Whose store holds the saved state of an actor type, and whether this node alone has lost that store. Pure: the driver asks
//! the type's other hosts once in each round.
//!
//! The type's store is that of its senior host, by [`Rank`]. The id of a store may change, so two nodes that have once had the same
//! id are not compared again.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::{Incarnation, NodeId, NodeInstance};

/// In how many rounds in a row this node must lack the store while another host has it. After an outage of all nodes, they
/// return within a few rounds of each other.
const LOST_ROUNDS_MIN: u32 = 10;

/// What a host says of itself. Its fields are sent, and new ones are added last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) store: StoreKind,
    /// `None` for a node's own tables, and while the store has not answered.
    pub(super) store_id: Option<String>,
    pub(super) is_up: bool,
    /// Whether it has tables of its own, with states of the type.
    pub(super) has_own_states: bool,
    pub(super) role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum StoreKind {
    OwnMemory,
    OwnFile,
    Voters,
    Database,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) enum Role {
    /// It has not loaded a state of the type.
    #[default]
    Idle,
    Saving,
    Excluded,
}

/// The answers of one round. `None` stands for a host that does not run the service, or whose answer cannot be read.
/// Such a host is taken to have the same store.
pub(super) type Answers = OrdMap<NodeInstance, Option<Status>>;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) enum StoreVerdict {
    #[default]
    Unknown,
    /// This node's store is the type's.
    Shared,
    /// The state is in the store of this peer.
    Elsewhere(NodeId),
    /// This node has lost the store, and this peer has not.
    LostAlone(NodeId),
}

#[derive(Debug, Default)]
pub(super) struct Stores {
    /// The hosts that are known to have this node's store.
    sharing: OrdSet<NodeInstance>,
    home: Home,
    lost_rounds: u32,
    /// A host that had the store in the latest round, while this node did not.
    healthy_peer: Option<NodeId>,
}

/// Where the state of the type is.
#[derive(Debug, Default)]
enum Home {
    #[default]
    Unknown,
    Here,
    Elsewhere {
        host: NodeInstance,
        is_durable: bool,
    },
}

impl Home {
    const fn is_durable_elsewhere(&self) -> bool {
        matches!(self, Self::Elsewhere { is_durable: true, .. })
    }
}

impl StoreKind {
    pub(super) const fn is_own(self) -> bool {
        matches!(self, Self::OwnMemory | Self::OwnFile)
    }
}

impl Status {
    /// Returns `None` if an id is not known.
    pub(super) fn has_same_store(&self, other: &Self) -> Option<bool> {
        if self.store != other.store || self.store.is_own() {
            return Some(false);
        }
        Some(self.store_id.as_ref()? == other.store_id.as_ref()?)
    }

    /// A host that has loaded nothing, and has not reached its store, has no say.
    fn has_vote(&self) -> bool {
        match self.role {
            Role::Idle => self.store.is_own() || self.store_id.is_some(),
            Role::Saving => true,
            Role::Excluded => false,
        }
    }

    /// `all` are the statuses of all hosts.
    fn rank<'a>(&self, node: &'a NodeInstance, all: &[&Self]) -> Rank<'a> {
        let is_saving = self.role == Role::Saving;
        Rank {
            is_admitted: self.role != Role::Excluded,
            has_states: self.has_own_states || (is_saving && !self.store.is_own()),
            is_saving,
            is_shareable: !self.store.is_own(),
            is_durable: self.store != StoreKind::OwnMemory,
            users: all.iter().filter(|it| it.has_same_store(self) == Some(true)).count(),
            age: Reverse((node.incarnation, &node.node)),
        }
    }
}

/// The seniority of a host. Earlier fields count more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "they are compared in order")]
struct Rank<'a> {
    is_admitted: bool,
    has_states: bool,
    is_saving: bool,
    is_shareable: bool,
    is_durable: bool,
    /// How many hosts have its store.
    users: usize,
    age: Reverse<(Incarnation, &'a NodeId)>,
}

impl Stores {
    pub(super) fn verdict(&self) -> StoreVerdict {
        let is_lasting = self.lost_rounds >= LOST_ROUNDS_MIN;
        match (&self.home, self.healthy_peer.as_ref().filter(|_| is_lasting)) {
            (Home::Elsewhere { host, .. }, _) => StoreVerdict::Elsewhere(host.node.clone()),
            (_, Some(peer)) => StoreVerdict::LostAlone(peer.clone()),
            (Home::Unknown, None) => StoreVerdict::Unknown,
            (Home::Here, None) => StoreVerdict::Shared,
        }
    }

    pub(super) fn must_ask(&self, own: &Status, hosts: &OrdSet<NodeInstance>) -> bool {
        !own.is_up || !matches!(self.home, Home::Here) || !hosts.is_subset(&self.sharing)
    }

    /// Judges a round. Returns the host in whose memory the state was, if that host is gone.
    pub(super) fn on_round(
        &mut self,
        me: &NodeInstance,
        own: &Status,
        hosts: &OrdSet<NodeInstance>,
        answers: &Answers,
    ) -> Option<NodeId> {
        self.sharing.retain(|host| hosts.contains(host));
        for (host, answer) in answers {
            if answer.as_ref().is_none_or(|it| it.has_same_store(own) == Some(true)) {
                self.sharing.insert(host.clone());
            }
        }
        let statuses = answers.iter().filter_map(|(host, it)| Some((host, it.as_ref()?)));
        let all: Vec<_> = statuses.clone().map(|(_, it)| it).chain([own]).collect();
        let takers = statuses.filter(|(_, it)| it.has_vote());

        let is_healthy = |it: &Status| it.is_up && it.store == own.store && !own.is_up;
        let healthy = takers.clone().find(|(_, it)| is_healthy(it));
        self.healthy_peer = healthy.map(|(host, _)| host.node.clone());
        self.lost_rounds = healthy.map_or(0, |_| self.lost_rounds.saturating_add(1));

        // Any host that has not answered may be the senior one.
        if matches!(self.home, Home::Unknown) && answers.len() < hosts.len() {
            return None;
        }
        let senior = takers.max_by_key(|(host, it)| it.rank(host, &all));
        match senior.filter(|(host, it)| it.rank(host, &all) > own.rank(me, &all)) {
            Some((host, _)) if self.sharing.contains(host) => self.home = Home::Here,
            // A host that has loaded nothing may have the wrong store too.
            Some((_, it)) if it.role == Role::Idle && self.home.is_durable_elsewhere() => {}
            Some((host, it)) if it.has_same_store(own) == Some(false) => {
                let is_durable = it.store != StoreKind::OwnMemory;
                self.home = Home::Elsewhere { host: host.clone(), is_durable };
            }
            Some(_) => {}
            // Its rank depends on the id of its own store.
            None if matches!(self.home, Home::Unknown) && !own.has_vote() && all.len() > 1 => {}
            None => return self.on_no_senior(hosts),
        }
        None
    }

    fn on_no_senior(&mut self, hosts: &OrdSet<NodeInstance>) -> Option<NodeId> {
        let lost = match &self.home {
            Home::Elsewhere { host, .. } if self.sharing.contains(host) => None,
            Home::Elsewhere { host, is_durable } if *is_durable || hosts.contains(host) => {
                return None;
            }
            Home::Elsewhere { host, .. } => Some(host.node.clone()),
            Home::Unknown | Home::Here => None,
        };
        self.home = Home::Here;
        lost
    }
}

#[cfg(test)]
mod tests;
