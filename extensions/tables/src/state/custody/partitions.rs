//! Which side of a partition may own the saved state of an actor type. Pure: the driver reads the store's [`HostList`] once in
//! each round.
//!
//! A node that has lost most of the listed hosts takes no state over. It cannot tell whether they are dead, so it challenges them
//! in the list. If one of them clears the challenge, the node is cut off. Otherwise it replaces the list with its own side.
//! Source: the membership table of Orleans.

use serde::{Deserialize, Serialize};
use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::OrdSet;

/// For how many rounds a challenge must stay unanswered, and a host must stay lost before it is removed from the list. A node
/// that is being cut off loses its peers within this time of each other.
const ROUNDS_MIN: u32 = 3;

/// Its fields are stored, and new ones are added last.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct HostList {
    version: u64,
    hosts: OrdSet<NodeId>,
    is_challenged: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    Connected,
    Lost,
    /// It has shut down.
    Departed,
}

/// What a node sees of the cluster.
pub(super) struct Sight<'a> {
    /// The connected hosts of the type, and the node itself.
    pub(super) hosts: OrdSet<NodeId>,
    pub(super) presence: &'a (dyn Fn(&NodeId) -> Presence + Sync),
    /// Whether it knows the shards and names of all connected nodes.
    pub(super) is_informed: bool,
    /// Whether it is shutting down.
    pub(super) is_leaving: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SideVerdict {
    Unknown,
    Majority,
    CutOff,
}

#[derive(Debug, Default)]
pub(super) struct Side {
    /// As of the latest read or write.
    list: HostList,
    phase: Phase,
    /// The listed hosts that are lost, and for how many rounds it has been these.
    lost: OrdSet<NodeId>,
    lost_rounds: u32,
    /// For how many rounds the list has had the same challenge.
    challenged_rounds: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Phase {
    #[default]
    Unread,
    Majority,
    /// It has lost most hosts, and has not been listed with a majority since.
    Minority {
        is_answered: bool,
    },
}

impl HostList {
    fn with(
        &self,
        presence: &impl Fn(&NodeId) -> Presence,
        wanted: Presence,
    ) -> impl Iterator<Item = &NodeId> {
        self.hosts.iter().filter(move |host| presence(host) == wanted)
    }

    /// The loss of one host never counts, since the survivor of two must continue at once.
    fn is_minority(&self, presence: &impl Fn(&NodeId) -> Presence) -> bool {
        let lost = self.with(presence, Presence::Lost).count();
        lost > 1 && lost > self.with(presence, Presence::Connected).count()
    }

    fn next(&self, hosts: OrdSet<NodeId>, is_challenged: bool) -> Self {
        Self { version: self.version.wrapping_add(1), hosts, is_challenged }
    }
}

impl Side {
    /// The side of a node that shares its store with nobody.
    pub(super) fn alone() -> Self {
        Self { phase: Phase::Majority, ..Self::default() }
    }

    pub(super) const fn verdict(&self) -> SideVerdict {
        match self.phase {
            Phase::Unread | Phase::Minority { is_answered: false } => SideVerdict::Unknown,
            Phase::Majority => SideVerdict::Majority,
            Phase::Minority { is_answered: true } => SideVerdict::CutOff,
        }
    }

    /// Whether the list has been read, and is empty.
    pub(super) fn has_no_list(&self) -> bool {
        self.phase == Phase::Majority && self.list.hosts.is_empty()
    }

    /// A node that has found no list, and sees no other host, reads nothing.
    pub(super) fn must_read(&mut self, sight: &Sight<'_>) -> bool {
        self.check(sight.presence);
        !self.has_no_list() || !self.wanted_hosts(sight, false).is_empty()
    }

    /// The hosts that a node of the majority lists. While all are well, one that leaves empties the list, since it cannot know
    /// whether the others leave too. Those that stay fill it again.
    fn wanted_hosts(&self, sight: &Sight<'_>, is_settled: bool) -> OrdSet<NodeId> {
        let stays = |host: &&NodeId| match (sight.presence)(host) {
            Presence::Connected => true,
            Presence::Lost => !is_settled,
            Presence::Departed => false,
        };
        let hosts: OrdSet<_> =
            self.list.hosts.iter().filter(stays).chain(&sight.hosts).cloned().collect();
        let is_needless = hosts.len() == 1 || (sight.is_leaving && self.lost.is_empty());
        if is_needless { OrdSet::new() } else { hosts }
    }

    /// Notices the loss of a majority, without waiting for the store.
    pub(super) fn check(&mut self, presence: impl Fn(&NodeId) -> Presence) {
        if !matches!(self.phase, Phase::Minority { .. }) && self.list.is_minority(&presence) {
            self.phase = Phase::Minority { is_answered: false };
            // The node may read no list until it returns, and the rounds before the loss must not count then.
            self.lost = self.list.with(&presence, Presence::Lost).cloned().collect();
            self.lost_rounds = 0;
        }
    }

    /// Judges the list of one round. Returns the list that is to replace it.
    pub(super) fn on_read(&mut self, list: HostList, sight: &Sight<'_>) -> Option<HostList> {
        let before = std::mem::replace(&mut self.list, list);
        let lost = self.list.with(&sight.presence, Presence::Lost).cloned().collect();
        self.lost_rounds = if lost == self.lost { self.lost_rounds.saturating_add(1) } else { 0 };
        self.lost = lost;
        let was_minority = matches!(self.phase, Phase::Minority { .. });
        self.check(sight.presence);
        if self.list.is_minority(&sight.presence) {
            return self.challenge(was_minority && before.is_challenged, before.version, sight);
        }
        let is_settled = self.lost_rounds >= ROUNDS_MIN;
        // A node that returns still claims the shards and names of the hosts that it has not heard from again. Where its
        // claims win, the other instances need a round to store what they are handling.
        let has_returned = self.lost.is_empty() && self.lost_rounds > 0 && sight.is_informed;
        if was_minority && !(is_settled || has_returned) {
            return None;
        }
        let hosts = self.wanted_hosts(sight, is_settled);
        let is_current = hosts == self.list.hosts && !self.list.is_challenged;
        if is_current || !was_minority {
            self.phase = Phase::Majority;
        }
        (!is_current).then(|| self.list.next(hosts, false))
    }

    fn challenge(
        &mut self,
        was_waiting: bool,
        version: u64,
        sight: &Sight<'_>,
    ) -> Option<HostList> {
        let is_unanswered = was_waiting && version == self.list.version;
        if was_waiting && !is_unanswered {
            self.phase = Phase::Minority { is_answered: true };
        }
        self.challenged_rounds = if is_unanswered { self.challenged_rounds + 1 } else { 0 };
        if self.challenged_rounds >= ROUNDS_MIN {
            return Some(self.list.next(sight.hosts.clone(), false));
        }
        (!self.list.is_challenged).then(|| self.list.next(self.list.hosts.clone(), true))
    }

    pub(super) fn on_written(&mut self, list: HostList) {
        if !list.is_challenged {
            self.phase = Phase::Majority;
        }
        self.list = list;
    }
}

#[cfg(test)]
mod tests;
