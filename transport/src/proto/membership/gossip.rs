//! The queue of updates to gossip. Updates that have been sent least often go first.

use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::OrdMap;

use super::config::retransmits;
use super::wire::{self, Update};

/// The maximum number of queued updates: as many as half of the largest cluster produces when it comes back at once.
/// Beyond that, this member does not forward new updates, so they spread only from their origin and through syncs.
pub const NEWS_MAX: usize = 8192;

/// The subject of an update: the member and, for a suspicion, the accuser. A later update on the same subject replaces
/// the earlier one.
type Subject = (NodeId, Option<NodeId>);

/// The priority of an update: how often it has been sent, then a number that is lower for newer updates.
type Rank = (u32, u64);

#[derive(Debug, Default)]
pub(super) struct UpdateQueue {
    by_rank: OrdMap<Rank, (Subject, Vec<u8>)>,
    ranks: OrdMap<Subject, Rank>,
    added: u64,
}

impl UpdateQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.by_rank.is_empty()
    }

    /// Queues an update. Returns `false` if the queue is full.
    pub(super) fn add(&mut self, update: &Update) -> bool {
        let subject = match update {
            Update::Suspect { member, accuser, .. } => (member.node.clone(), Some(accuser.clone())),
            Update::Up(fact) | Update::Down { fact, .. } | Update::Left(fact) => {
                self.drop_all(&fact.member.node);
                (fact.member.node.clone(), None)
            }
        };
        self.remove(&subject);
        if self.ranks.len() >= NEWS_MAX {
            return false;
        }
        self.added += 1;
        let rank = (0, u64::MAX - self.added);
        self.by_rank.insert(rank, (subject.clone(), wire::encode(update)));
        self.ranks.insert(subject, rank);
        true
    }

    pub(super) fn has_status_of(&self, node: &NodeId) -> bool {
        self.ranks.contains_key(&(node.clone(), None))
    }

    /// Appends as many updates as fit to a datagram, and counts them as sent.
    pub(super) fn fill(&mut self, datagram: &mut Vec<u8>, bytes_max: usize, members: usize) {
        let limit = retransmits(members);
        let mut sent = Vec::new();
        for (rank, (_, bytes)) in &self.by_rank {
            // Even the shortest update is longer than this.
            if datagram.len() + 8 > bytes_max {
                break;
            }
            if datagram.len() + bytes.len() <= bytes_max {
                datagram.extend_from_slice(bytes);
                sent.push(*rank);
            }
        }
        for rank in sent {
            let Some((subject, bytes)) = self.by_rank.remove(&rank) else { continue };
            let (sends, number) = rank;
            let sends = sends + 1;
            if sends < limit {
                self.ranks.insert(subject.clone(), (sends, number));
                self.by_rank.insert((sends, number), (subject, bytes));
            } else {
                self.ranks.remove(&subject);
            }
        }
    }

    /// Drops all queued updates about a node, because they are out of date.
    fn drop_all(&mut self, node: &NodeId) {
        let first = (node.clone(), None);
        let subjects = self.ranks.range(first..).take_while(|((subject, _), _)| subject == node);
        let subjects: Vec<_> = subjects.map(|(subject, _)| subject.clone()).collect();
        for subject in subjects {
            self.remove(&subject);
        }
    }

    fn remove(&mut self, subject: &Subject) {
        if let Some(rank) = self.ranks.remove(subject) {
            self.by_rank.remove(&rank);
        }
    }
}
