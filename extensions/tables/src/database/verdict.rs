//! The rule that decides whether a node has the right store. Pure: `peers` and `register` collect the facts.
//!
//! The peers vote on the node's database and on its Raft group, and the node votes for itself. A node that is being admitted
//! needs a majority, so both sides of a tie wait. A running node yields only to a larger party, or to an equal one that has
//! run longer, so that wrong nodes cannot take all right ones out of service. An address at which nobody answers has no vote.

use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{Incarnation, NodeId, NodeInstance};

use crate::store::SESSION_TIME;

/// What a node knows of its own store, and of those of other nodes.
#[derive(Debug)]
pub(super) struct Facts {
    pub(super) incarnation: Incarnation,
    pub(super) database: DatabaseStatus,
    pub(super) peers: Vec<Peer>,
    /// `None` for a running node.
    pub(super) admission: Option<Admission>,
}

/// The facts that count only until the node works.
#[derive(Debug, Default)]
pub(super) struct Admission {
    pub(super) has_voters: bool,
    /// A peer that has outvoted the node before. Its departure is not enough to admit the node.
    pub(super) dissenter: Option<NodeId>,
    /// Whether a peer is known to work with this node's database.
    pub(super) has_joined_member: bool,
    pub(super) stranger: Option<Stranger>,
}

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) instance: NodeInstance,
    pub(super) database: DatabaseStatus,
    pub(super) tables: PeerTables,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DatabaseStatus {
    None,
    Up {
        id: String,
    },
    /// The node has a database, which has not answered.
    Down,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerTables {
    None,
    /// Tables without a list of voters.
    Own,
    SameGroup,
    OtherGroup,
}

/// A node that is registered in this node's database, but is not its peer.
#[derive(Debug, Clone)]
pub(super) struct Stranger {
    pub(super) node: NodeId,
    /// How many roll calls it has answered.
    pub(super) answer_count: u32,
}

/// Why a node must not be ready.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Fault {
    #[error(
        "{0} keeps its state in another database or other tables than this node: give all nodes the same database and the same list of voters, and restart this node if it has no other peer"
    )]
    OtherStore(NodeId),
    #[error("{} has a store, but this node has none: call `store` on its builder, or correct STARLINGS_STORE", .0.node)]
    NoDatabase(NodeInstance),
    #[error(
        "{0} can reach the database, but this node cannot: restore this node's connection to the database, or stop this node"
    )]
    CutOff(NodeId),
    #[error(
        "{0} works with this database, but is not a peer of this node: if it belongs to another cluster, give each cluster its own database; otherwise check the cookie, the discovery settings and the network"
    )]
    OtherCluster(NodeId),
    #[error(
        "{0} is registered in the database, but is not connected: if it has crashed, its registration ends within {SESSION_TIME:?}"
    )]
    AwaitsMember(NodeId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Vote {
    For,
    Against,
    Abstains,
}

impl Facts {
    pub(super) fn judge(&self) -> Result<(), Fault> {
        if self.database == DatabaseStatus::Down {
            return match self.peers.iter().find(|peer| peer.database.is_up()) {
                Some(peer) => Err(Fault::CutOff(peer.instance.node.clone())),
                None => Ok(()),
            };
        }

        let rival = self.rival(Self::vote_on_database).or_else(|| self.rival(Self::vote_on_group));
        if let Some(rival) = rival {
            if self.database == DatabaseStatus::None && self.admission.is_none() {
                return Err(Fault::NoDatabase(rival.clone()));
            }
            return Err(Fault::OtherStore(rival.node.clone()));
        }

        let Some(admission) = &self.admission else { return Ok(()) };
        if let Some(dissenter) = &admission.dissenter
            && !self.peers.iter().any(|peer| self.vote_on_database(peer) == Vote::For)
        {
            return Err(Fault::OtherStore(dissenter.clone()));
        }

        match &admission.stranger {
            Some(stranger) if !admission.has_joined_member => Err(stranger.fault()),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns a peer of the party that outvotes this node.
    fn rival(&self, vote: fn(&Self, &Peer) -> Vote) -> Option<&NodeInstance> {
        // Only a running node with a database can be right without a majority.
        let needs_majority = self.admission.is_some() || !self.database.is_up();
        let mut own = vec![self.incarnation];
        let mut parties: OrdMap<Option<&DatabaseStatus>, Vec<&NodeInstance>> = OrdMap::new();
        for peer in &self.peers {
            let party = if needs_majority { None } else { Some(&peer.database) };
            match vote(self, peer) {
                Vote::For => own.push(peer.instance.incarnation),
                Vote::Against => parties.entry(party).or_default().push(&peer.instance),
                Vote::Abstains => {}
            }
        }

        for party in parties.values() {
            let oldest = party.iter().min_by_key(|peer| peer.incarnation)?;
            let wins_tie = needs_majority || own.iter().all(|own| oldest.incarnation < *own);
            if party.len() > own.len() || (party.len() == own.len() && wins_tie) {
                return Some(oldest);
            }
        }
        None
    }

    fn vote_on_database(&self, peer: &Peer) -> Vote {
        use DatabaseStatus::{Down, None, Up};

        match (&self.database, &peer.database) {
            (Up { id: own }, Up { id }) if own == id => Vote::For,
            (None, None) if peer.tables == PeerTables::SameGroup => Vote::For,
            (Up { .. } | None, Up { .. }) | (None, Down) => Vote::Against,
            (Up { .. }, None) if self.admission.is_some() && peer.tables != PeerTables::None => {
                Vote::Against
            }
            // If a peer that is down voted against a node that is up, no rollout could bring a new password.
            (Up { .. }, Down | None) | (None, None) | (Down, _) => Vote::Abstains,
        }
    }

    /// Once a node runs, the tables themselves report other Raft groups.
    fn vote_on_group(&self, peer: &Peer) -> Vote {
        let Some(admission) = &self.admission else { return Vote::Abstains };
        match peer.tables {
            PeerTables::SameGroup => Vote::For,
            PeerTables::None if peer.database == DatabaseStatus::None => Vote::Abstains,
            // Beside a database, each node may have tables of its own.
            PeerTables::None | PeerTables::Own if self.database.is_up() => {
                if admission.has_voters {
                    Vote::Abstains
                } else {
                    Vote::For
                }
            }
            PeerTables::None | PeerTables::Own | PeerTables::OtherGroup => Vote::Against,
        }
    }
}

impl DatabaseStatus {
    pub(super) const fn is_up(&self) -> bool {
        matches!(self, Self::Up { .. })
    }
}

impl Stranger {
    pub(super) fn fault(&self) -> Fault {
        if self.answer_count > 0 {
            Fault::OtherCluster(self.node.clone())
        } else {
            Fault::AwaitsMember(self.node.clone())
        }
    }
}
