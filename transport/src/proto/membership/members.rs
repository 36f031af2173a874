//! The membership table: the other members that are up, and those that are down or have left.

use std::ops::Bound;
use std::time::Duration;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::{Incarnation, NodeId, NodeInstance};

use super::random::Random;
use super::wire::{ACCUSERS_SENT, Address, Fact, Update};

/// The maximum number of other members that are up, equal to the size of the transport's address book. Further members
/// are ignored, and counted as dropped.
pub const MEMBERS_MAX: usize = 16 << 10;

/// The maximum number of members that are remembered as down, a quarter of [`MEMBERS_MAX`]. Beyond that, the member
/// that has been down longest is forgotten.
pub const DOWN_MAX: usize = 4096;

#[derive(Debug)]
pub(super) struct Member {
    pub(super) incarnation: Incarnation,
    pub(super) refutation: u32,
    pub(super) address: Address,
    pub(super) status: Status,
    /// Whether the member was already down when this node first learned of it from another member's table.
    pub(super) is_inherited_down: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Status {
    Up,
    Down { since: Duration, accusers: Vec<NodeId> },
    Left { since: Duration },
}

impl Status {
    const fn since(&self) -> Option<Duration> {
        match self {
            Self::Up => None,
            Self::Down { since, .. } | Self::Left { since } => Some(*since),
        }
    }
}

impl Member {
    pub(super) fn new(fact: Fact, status: Status) -> (NodeId, Self) {
        let Fact { member: NodeInstance { node, incarnation }, refutation, address } = fact;
        (node, Self { incarnation, refutation, address, status, is_inherited_down: false })
    }

    pub(super) fn is_up(&self) -> bool {
        self.status == Status::Up
    }

    pub(super) fn fact(&self, node: &NodeId) -> Fact {
        let member = NodeInstance { node: node.clone(), incarnation: self.incarnation };
        Fact { member, refutation: self.refutation, address: self.address.clone() }
    }

    /// The member's status, as an update to send to others.
    pub(super) fn update(&self, node: &NodeId) -> Update {
        let fact = self.fact(node);
        match &self.status {
            Status::Up => Update::Up(fact),
            Status::Down { accusers, .. } => {
                let accusers = accusers.iter().take(ACCUSERS_SENT).cloned().collect();
                Update::Down { fact, accusers }
            }
            Status::Left { .. } => Update::Left(fact),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Members {
    table: OrdMap<NodeId, Member>,
    /// The members that are up, in the order in which they are probed.
    ring: Vec<NodeId>,
    next: usize,
    /// Members of the ring whose last probe has failed, and that have sent nothing since.
    silent: OrdSet<NodeId>,
    /// The number of members that are not up.
    down: usize,
}

impl Members {
    pub(super) fn get(&self, node: &NodeId) -> Option<&Member> {
        self.table.get(node)
    }

    pub(super) fn up(&self) -> impl Iterator<Item = (&NodeId, &Member)> {
        self.table.iter().filter(|(_, member)| member.is_up())
    }

    pub(super) fn after(&self, node: Option<&NodeId>) -> impl Iterator<Item = (&NodeId, &Member)> {
        let start = node.map_or(Bound::Unbounded, Bound::Excluded);
        self.table.range((start, Bound::Unbounded))
    }

    pub(super) fn up_len(&self) -> usize {
        self.ring.len()
    }

    /// Records that a probe of this member has failed, and that the member has sent nothing meanwhile.
    pub(super) fn mark_silent(&mut self, node: &NodeId) {
        if self.table.get(node).is_some_and(Member::is_up) {
            self.silent.insert(node.clone());
        }
    }

    /// Records that this member has sent something.
    pub(super) fn mark_heard(&mut self, node: &NodeId) {
        self.silent.remove(node);
    }

    /// Whether this node may still hear any member: one whose last probe has not failed, or that has sent
    /// something since.
    pub(super) fn hears_anybody(&self) -> bool {
        self.silent.len() < self.ring.len()
    }

    /// Inserts or updates a member. Returns `false` if too many members are up.
    pub(super) fn put(&mut self, fact: Fact, status: Status, random: &mut Random) -> bool {
        let (node, member) = Member::new(fact, status);
        let (was_up, was_down) = match self.table.get(&node) {
            Some(before) => (before.is_up(), !before.is_up()),
            None => (false, false),
        };
        let is_up = member.is_up();
        if is_up && !was_up && self.ring.len() >= MEMBERS_MAX {
            return false;
        }
        self.table.insert(node.clone(), member);
        if is_up != was_up {
            self.silent.remove(&node);
        }
        if is_up && !was_up {
            // Insert at a random position, so that the order of arrival does not determine the next probe.
            let at = random.index(self.ring.len() + 1);
            self.ring.insert(at, node.clone());
            // No member is probed twice in a round.
            self.next += usize::from(at < self.next);
        }
        if was_up
            && !is_up
            && let Some(at) = self.ring.iter().position(|other| *other == node)
        {
            self.ring.remove(at);
            self.next -= usize::from(at < self.next);
        }
        self.down = self.down + usize::from(!is_up) - usize::from(was_down);
        if self.down > DOWN_MAX {
            self.forget_oldest();
        }
        true
    }

    /// Raises the refutation number of a member to one that was seen.
    pub(super) fn raise(&mut self, node: &NodeId, refutation: u32) {
        if let Some(member) = self.table.get_mut(node) {
            member.refutation = member.refutation.max(refutation);
        }
    }

    /// Marks a member that was already down when this node first learned of it from another member's table. Such a
    /// member is left out of the tables that this node sends: the time at which it went down is unknown, so new members
    /// would pass it on to each other for ever.
    pub(super) fn mark_inherited_down(&mut self, node: &NodeId) {
        if let Some(member) = self.table.get_mut(node) {
            member.is_inherited_down = true;
        }
    }

    /// The next member to probe. Each member is probed once per round, and the order is shuffled for each round.
    pub(super) fn next(&mut self, random: &mut Random) -> Option<Fact> {
        if self.next >= self.ring.len() {
            self.next = 0;
            random.shuffle(&mut self.ring);
        }
        let node = self.ring.get(self.next)?;
        self.next += 1;
        Some(self.table.get(node)?.fact(node))
    }

    /// Up to `len` random members that are up, other than `except`.
    pub(super) fn pick(
        &self,
        len: usize,
        except: Option<&NodeId>,
        random: &mut Random,
    ) -> Vec<Fact> {
        let mut chosen: Vec<&NodeId> = Vec::new();
        if self.ring.len() <= 4 * len {
            chosen.extend(self.ring.iter().filter(|node| Some(*node) != except));
            random.shuffle(&mut chosen);
            chosen.truncate(len);
        } else {
            for _ in 0..4 * len {
                let node = self.ring.get(random.index(self.ring.len()));
                let fresh = |node: &&NodeId| Some(*node) != except && !chosen.contains(node);
                if let Some(node) = node.filter(fresh) {
                    chosen.push(node);
                }
                if chosen.len() == len {
                    break;
                }
            }
        }
        let fact = |node: &NodeId| Some(self.table.get(node)?.fact(node));
        chosen.into_iter().filter_map(fact).collect()
    }

    /// The members that were declared down instead of leaving, and so may come back.
    pub(super) fn lost(&self) -> Vec<Fact> {
        if self.down == 0 {
            return Vec::new();
        }
        let is_lost = |member: &Member| matches!(member.status, Status::Down { .. });
        let lost = self.table.iter().filter(|(_, member)| is_lost(member));
        lost.map(|(node, member)| member.fact(node)).collect()
    }

    pub(super) fn has_address(&self, address: &Address) -> bool {
        self.up().any(|(_, member)| member.address == *address)
    }

    /// Forgets the members that have been down since before this time.
    pub(super) fn forget(&mut self, before: Duration) {
        if self.down == 0 {
            return;
        }
        let is_kept = |member: &Member| member.status.since().is_none_or(|since| since >= before);
        self.table.retain(|_, member| is_kept(member));
        self.down = self.table.len() - self.ring.len();
    }

    fn forget_oldest(&mut self) {
        let down = self.table.iter().filter_map(|(node, member)| {
            let since = member.status.since()?;
            Some((since, node.clone()))
        });
        if let Some((_, oldest)) = down.min() {
            self.table.remove(&oldest);
            self.down -= 1;
        }
    }
}
