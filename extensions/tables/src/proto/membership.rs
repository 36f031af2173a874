//! The other nodes that run tables, as their hellos describe them. Decides who bootstraps a group, who joins it and who
//! votes.
//!
//! Two nodes are *related* if their lists of voters share a name. Only related nodes can be in one group. A list that the
//! [`Roster`] replaces counts as the roster's list.
//!
//! A member is *blank* if it has had no operation. A blank member without a leader forgets its group if all listed
//! nodes are blank and no majority of its voters is connected, or if one has operations of another group. A blank
//! leader forgets it at once in the latter case.
//!
//! A member is ignored if others have heard of more saves, from an earlier start, than its file had when it was opened.
//! This detects most outdated copies of a file, but not all.

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::{NodeId, NodeInstance};

use super::roster::Roster;
use super::wire::{
    Config, Group, Hello, HelloTail, Leadership, Mark, MemberId, Position, Standing,
};
use super::{NoQuorumCause, Random};

/// Most voters of a Raft group. Each write waits for a quorum of them.
pub const VOTERS_MAX: usize = 7;

/// Most replicas of a Raft group, including the voters; further nodes are guests. The leader sends every entry to each.
pub const COPIES_MAX: usize = 16;

/// A new id for a memory of this node.
pub(super) fn new_id(node: &NodeId, random: &mut Random) -> MemberId {
    member_id(node, random.next())
}

pub(crate) fn member_id(node: &NodeId, random: u64) -> MemberId {
    name_part(node) | random >> 32
}

fn name_part(node: &NodeId) -> u64 {
    xxhash_rust::xxh3::xxh3_64(node.as_str().as_bytes()) << 32
}

/// Whether an id is that of some memory of this node.
#[must_use]
pub fn is_of(id: MemberId, node: &NodeId) -> bool {
    id >> 32 << 32 == name_part(node)
}

#[derive(Debug)]
pub(super) struct Membership {
    me: NodeId,
    /// In order; empty for a node on its own.
    configured: Vec<NodeId>,
    /// The same, unless the roster replaces it.
    list: Vec<NodeId>,
    /// Whether `list` has changed since that was last logged.
    pub(super) is_list_changed: bool,
    /// The roster in this node's replica.
    pub(super) own_roster: Roster,
    /// The latest roster among that one and those of the connected nodes.
    pub(super) roster: Roster,
    group: Option<Group>,
    /// The connected nodes that run tables, and the last that each has said.
    peers: OrdMap<NodeInstance, Option<Hello>>,
    /// Those of them that are in this node's group or may join it, by their ids.
    present: OrdMap<MemberId, NodeInstance>,
    marks: OrdMap<MemberId, Mark>,
    /// The tail of the last hello of each connected node.
    tails: OrdMap<NodeInstance, HelloTail>,
    /// The nodes of members whose latest incarnation has announced its shutdown, whether it is still connected or not. Each
    /// has the ids that were known by then, some of which may be of earlier incarnations.
    shutdowns: OrdMap<NodeInstance, Vec<MemberId>>,
    /// The connected nodes whose last hello has a [`Leadership`].
    leading: OrdSet<NodeInstance>,
    copies_max: usize,
}

impl Membership {
    pub(super) fn new(me: NodeId, list: Vec<NodeId>) -> Self {
        Self {
            me,
            configured: list.clone(),
            list,
            is_list_changed: false,
            own_roster: Roster::default(),
            roster: Roster::default(),
            group: None,
            peers: OrdMap::new(),
            present: OrdMap::new(),
            marks: OrdMap::new(),
            tails: OrdMap::new(),
            shutdowns: OrdMap::new(),
            leading: OrdSet::new(),
            copies_max: COPIES_MAX,
        }
    }

    pub(super) const fn copies_max(&self) -> usize {
        self.copies_max
    }

    pub(super) const fn set_copies_max(&mut self, copies_max: usize) {
        self.copies_max = copies_max;
    }

    /// Whether a present node is on its own list of voters.
    pub(super) fn is_listed(&self, id: MemberId) -> bool {
        self.node_of(id).zip(self.list_of(id)).is_some_and(|(peer, list)| list.contains(&peer.node))
    }

    pub(super) fn is_guest(&self, id: MemberId) -> bool {
        self.tail_of(id).is_some_and(|tail| tail.is_guest)
    }

    /// The present nodes that say that they lead, each with its group.
    pub(super) fn leaders(&self) -> impl Iterator<Item = (MemberId, Group, &Leadership)> {
        self.leading.iter().filter_map(|peer| {
            let Standing { id, group, .. } = self.hello(peer)?.standing;
            let leadership = self.tails.get(peer)?.leadership.as_ref()?;
            self.is_present(id).then_some((id, group?, leadership))
        })
    }

    /// What this member announces while it leads.
    pub(super) fn leadership(&self, term: u64, config: &Config) -> Leadership {
        let stays = |id: &MemberId| config.is_voter(*id) || self.is_present(*id);
        Leadership {
            term,
            config: config.clone(),
            upgraded: config.members().collect(),
            is_full: config.members().filter(stays).count() >= self.copies_max,
        }
    }

    /// The name of this node.
    pub(super) const fn name(&self) -> &NodeId {
        &self.me
    }

    pub(super) fn list(&self) -> &[NodeId] {
        &self.list
    }

    /// The lists of this node and of the present ones.
    pub(super) fn lists_in_use(&self) -> impl Iterator<Item = &[NodeId]> {
        let others = self.present.values().filter_map(|peer| Some(&self.hello(peer)?.list[..]));
        [&self.configured[..], &self.list].into_iter().chain(others)
    }

    pub(super) fn set_own_roster(&mut self, roster: Roster) {
        self.own_roster = roster;
        self.update_present();
    }

    /// Whether the configured list has no other node.
    pub(super) fn lists_only_itself(&self) -> bool {
        self.configured.iter().all(|node| *node == self.me)
    }

    /// A survivor whose tail passes a test.
    pub(super) fn node_with_tail(&self, passes: impl Fn(&HelloTail) -> bool) -> Option<&NodeId> {
        self.survivors().find(|(.., tail)| passes(tail)).map(|(node, ..)| node)
    }

    pub(super) fn set_group(&mut self, group: Option<Group>) {
        self.group = group;
        self.update_present();
    }

    /// The connected nodes, and whether each has yet to say hello.
    pub(super) fn peers(&self) -> impl Iterator<Item = (&NodeInstance, bool)> {
        self.peers.iter().map(|(peer, hello)| (peer, hello.is_none()))
    }

    pub(super) fn is_related_to(&self, peer: &NodeInstance) -> bool {
        self.hello(peer).is_some_and(|hello| self.is_related(hello))
    }

    pub(super) fn hello(&self, peer: &NodeInstance) -> Option<&Hello> {
        self.peers.get(peer)?.as_ref()
    }

    pub(super) fn is_present(&self, id: MemberId) -> bool {
        self.present.contains_key(&id)
    }

    pub(super) fn node_of(&self, id: MemberId) -> Option<&NodeInstance> {
        self.present.get(&id)
    }

    /// The connected nodes that are in this node's group or may join it.
    pub(super) fn present(&self) -> impl Iterator<Item = (MemberId, &NodeId)> {
        self.present.iter().map(|(id, peer)| (*id, &peer.node))
    }

    /// The list of voters that applies to a present node, even if that node has not heard of the roster yet.
    pub(super) fn list_of(&self, id: MemberId) -> Option<&[NodeId]> {
        Some(self.roster.resolve(&self.hello(self.node_of(id)?)?.list))
    }

    /// Whether the node of this member is shutting down or has shut down, and has not been seen to start again. A new id with
    /// its name in the configuration shows a restart too.
    pub(super) fn has_announced_shutdown(&self, id: MemberId, config: &Config) -> bool {
        self.shutdowns.iter().any(|(peer, known)| {
            let mut namesakes = config.members().filter(|id| is_of(*id, &peer.node));
            is_of(id, &peer.node) && namesakes.all(|id| known.contains(&id))
        })
    }

    /// Whether the node of a voter has restarted without its rows, is connected, and is not shutting down.
    pub(super) fn sees_restarted_voter(&self, config: &Config) -> bool {
        let voters = config.members().filter(|id| config.is_voter(*id));
        let mut replacements = voters.filter_map(|id| self.replacement_of(id));
        replacements.any(|id| self.tail_of(id).is_none_or(|tail| !tail.is_leaving))
    }

    /// Whether a present node that is shutting down [sees such a voter](Membership::sees_restarted_voter).
    pub(super) fn is_restarted_voter_reported(&self) -> bool {
        self.node_with_tail(|tail| tail.sees_restarted_voter).is_some()
    }

    pub(super) fn must_stay(&self, id: MemberId) -> bool {
        self.tail_of(id).is_some_and(|tail| tail.must_stay)
    }

    pub(super) fn has_full_disk(&self, id: MemberId) -> bool {
        self.tail_of(id).is_some_and(|tail| tail.flags.has_full_disk)
    }

    fn tail_of(&self, id: MemberId) -> Option<&HelloTail> {
        self.tails.get(self.node_of(id)?)
    }

    /// The nodes that take part in a reform: the present ones, and the members of this group that know that it is superseded.
    pub(super) fn survivors(&self) -> impl Iterator<Item = (&NodeId, &Standing, &HelloTail)> {
        self.tails.iter().filter_map(|(peer, tail)| {
            let standing = &self.hello(peer)?.standing;
            let is_superseded = tail.flags.is_superseded && standing.group == self.group;
            let is_present = self.node_of(standing.id) == Some(peer);
            (is_present || is_superseded).then_some((&peer.node, standing, tail))
        })
    }

    /// The highest round of a survivor.
    pub(super) fn highest_round(&self) -> u64 {
        self.survivors().map(|(.., tail)| tail.round).max().unwrap_or(0)
    }

    /// The rounds that this node must acknowledge.
    pub(super) fn open_rounds(&self) -> Vec<(MemberId, u64)> {
        let open = self.survivors().filter(|(.., tail)| tail.is_leaving || tail.claims_reform);
        open.map(|(_, standing, tail)| (standing.id, tail.round)).collect()
    }

    /// Whether the last hello of a present node was sent after it had heard of this round of `me`.
    pub(super) fn has_acknowledged(&self, id: MemberId, me: MemberId, round: u64) -> bool {
        self.tail_of(id).is_none_or(|tail| tail.acknowledged.contains(&(me, round)))
    }

    /// A survivor whose claim to reform the group wins over this round of `me`.
    pub(super) fn later_claimant(&self, me: MemberId, round: u64) -> Option<&NodeId> {
        let mut claims = self.survivors().filter(|(.., tail)| tail.claims_reform);
        claims.find(|(_, it, tail)| (tail.round, it.id) > (round, me)).map(|(node, ..)| node)
    }

    /// Whether a node is present, has joined this node's group, and can save.
    pub(super) fn is_active(&self, id: MemberId) -> bool {
        let hello = self.node_of(id).and_then(|peer| self.hello(peer));
        hello.is_some_and(|it| it.standing.group.is_some() && !it.standing.is_stuck)
    }

    /// Whether a node is active, and not shutting down.
    pub(super) fn is_staying(&self, id: MemberId) -> bool {
        self.is_active(id) && self.tail_of(id).is_none_or(|tail| !tail.is_leaving)
    }

    /// The present member that has the name of this one and another id: its node has restarted without its rows.
    pub(super) fn replacement_of(&self, id: MemberId) -> Option<MemberId> {
        self.present().find(|(other, node)| *other != id && is_of(id, node)).map(|(other, _)| other)
    }

    pub(super) fn is_leader_present(&self) -> bool {
        self.node_with_tail(|tail| tail.is_leader).is_some()
    }

    /// Whether a connected node is in this group.
    pub(super) fn has_member_of(&self, group: Group) -> bool {
        self.related().any(|(_, it)| it.standing.group == Some(group) && !it.standing.has_halted)
    }

    /// A connected node that has the rows of a group that replaces this one.
    pub(super) fn successor_of(&self, own: Group) -> Option<&NodeId> {
        let groups = self.peers.values().flatten().filter_map(|hello| hello.standing.group);
        let mut successors = groups.filter(|it| it.supersedes(own));
        successors.find_map(|it| self.node_with_rows_of(it))
    }

    /// A connected node that has rows of this group.
    pub(super) fn node_with_rows_of(&self, group: Group) -> Option<&NodeId> {
        let has_rows = |it: &Standing| it.group == Some(group) && !it.is_blank && !it.has_halted;
        self.related().find(|(_, hello)| has_rows(&hello.standing)).map(|(peer, _)| &peer.node)
    }

    pub(super) fn marks(&self) -> Vec<(MemberId, Mark)> {
        self.marks.iter().map(|(id, mark)| (*id, *mark)).collect()
    }

    pub(super) fn on_up(&mut self, peer: NodeInstance) {
        self.shutdowns.retain(|it, _| it.node != peer.node || *it == peer);
        self.peers.entry(peer).or_default();
    }

    /// Returns the lost node's last hello.
    pub(super) fn on_down(&mut self, peer: &NodeInstance) -> Option<Hello> {
        let hello = self.peers.remove(peer).flatten();
        self.tails.remove(peer);
        self.leading.remove(peer);
        self.update_present();
        hello
    }

    /// Records a hello, and returns the standing in the node's previous one, if any. Returns `None` if this hello is
    /// out of date, or its sender is not connected.
    pub(super) fn on_hello(
        &mut self,
        from: &NodeInstance,
        hello: &Hello,
        tail: HelloTail,
        config: Option<&Config>,
    ) -> Option<Option<Standing>> {
        let known = self
            .peers
            .get_mut(from)
            .filter(|known| known.as_ref().is_none_or(|it| it.serial < hello.serial))?;
        let before = known.replace(hello.clone()).map(|hello| hello.standing);
        let is_member =
            |id: &MemberId| config.is_some_and(|config| config.members().any(|it| it == *id));
        for (id, mark) in hello.marks.iter().filter(|(id, _)| is_member(id)) {
            self.note_mark(*id, *mark);
        }
        self.marks.retain(|id, _| is_member(id));
        if tail.leadership.is_some() {
            self.leading.insert(from.clone());
        } else {
            self.leading.remove(from);
        }
        let has_member =
            |node: &NodeId| config.is_some_and(|it| it.members().any(|id| is_of(id, node)));
        self.shutdowns.retain(|it, _| it.node != from.node && has_member(&it.node));
        if tail.is_leaving {
            let members = config.into_iter().flat_map(Config::members);
            let known = members.chain([hello.standing.id]).filter(|id| is_of(*id, &from.node));
            self.shutdowns.insert(from.clone(), known.collect());
        }
        self.tails.insert(from.clone(), tail);
        self.update_present();
        Some(before)
    }

    /// Whether a message of this node with this id counts. It tells how far the sender's file has come.
    pub(super) fn admits(&mut self, from: &NodeInstance, id: MemberId, saves: u64) -> bool {
        let Some(hello) = self.hello(from).filter(|_| self.present.get(&id) == Some(from)) else {
            return false;
        };
        self.note_mark(id, Mark { start: hello.opened.start, saves });
        true
    }

    fn note_mark(&mut self, id: MemberId, mark: Mark) {
        if mark.saves > self.marks.get(&id).map_or(0, |known| known.saves) {
            self.marks.insert(id, mark);
        }
    }

    /// Takes the latest roster of this node's group or of a successor. A node without a group takes one that replaces its list.
    fn update_roster(&mut self) {
        let own = &self.own_roster;
        let announced = self.tails.iter().filter_map(|(peer, tail)| {
            let (group, roster) = (self.hello(peer)?.standing.group?, tail.roster.as_ref()?);
            let applies = self.group.map_or_else(
                || roster.replaces(&self.configured),
                |own| group == own || group.supersedes(own),
            );
            (applies && roster.serial > 0).then_some((group.began, roster))
        });
        let candidates = announced.chain([(self.group.map_or(0, |group| group.began), own)]);
        let latest = candidates.max_by_key(|(began, roster)| (*began, roster.serial));
        self.roster.clone_from(latest.map_or(own, |(_, roster)| roster));
        let list = self.roster.resolve(&self.configured);
        self.is_list_changed |= *list != self.list;
        list.clone_into(&mut self.list);
    }

    fn update_present(&mut self) {
        self.update_roster();
        let fits = |hello: &Hello| {
            let Standing { id, group, has_halted, .. } = hello.standing;
            let is_backup = self.marks.get(&id).is_some_and(|mark| is_behind(hello.opened, *mark));
            !has_halted
                && !is_backup
                && group.zip(self.group).is_none_or(|(theirs, own)| theirs == own)
        };
        let present = self.related().filter(|(_, hello)| fits(hello));
        self.present = present.map(|(peer, hello)| (hello.standing.id, peer.clone())).collect();
    }

    fn is_related(&self, hello: &Hello) -> bool {
        let overlaps = |list: &[NodeId]| list.iter().any(|name| self.list.contains(name));
        overlaps(&hello.list) || overlaps(self.roster.resolve(&hello.list))
    }

    fn related(&self) -> impl Iterator<Item = (&NodeInstance, &Hello)> {
        let known = self.peers.iter().filter_map(|(peer, hello)| Some((peer, hello.as_ref()?)));
        known.filter(|(_, hello)| self.is_related(hello))
    }

    /// What the other nodes of a list have said; `None` for each that has not.
    fn listed<'a>(
        &'a self,
        list: &'a [NodeId],
    ) -> impl Iterator<Item = (&'a NodeId, Option<&'a Hello>)> {
        let hello = |name: &NodeId| self.related().filter(|(peer, _)| peer.node == *name).last();
        list.iter()
            .filter(|name| **name != self.me)
            .map(move |name| (name, hello(name).map(|it| it.1)))
    }

    /// The voters of a new group, if this node is to found it now: it is the first of the list, all others of it are here
    /// and have the same list, and nobody has a group. A majority would not do: nodes that have lost their memory could
    /// found a second group beside the survivors.
    pub(super) fn bootstrap_voters(&self, me: MemberId) -> Option<Vec<MemberId>> {
        if self.list.first().is_some_and(|first| *first != self.me) || !self.are_all_without_group()
        {
            return None;
        }
        let id = |hello: Option<&Hello>| Some(hello.filter(|it| it.list == self.list)?.standing.id);
        self.listed(&self.list).map(|(_, hello)| id(hello)).chain([Some(me)]).collect()
    }

    /// Whether all other nodes of the list are connected, and no connected node is in a group.
    pub(super) fn are_all_without_group(&self) -> bool {
        self.listed(&self.list).all(|(_, hello)| hello.is_some())
            && self.related().all(|(_, hello)| hello.standing.group.is_none())
    }

    /// Whether each other node of the list has said that it has no operation.
    pub(super) fn are_blank(&self) -> bool {
        self.listed(&self.list).all(|(_, hello)| hello.is_some_and(|hello| hello.standing.is_blank))
    }

    /// Whether this member and those that are connected with it are a majority.
    pub(super) fn have_quorum(&self, me: MemberId, config: &Config) -> bool {
        config.is_quorum(|id| id == me || self.is_present(id))
    }

    /// Whether there would be a quorum with the voters that are neither listed nor connected.
    fn lack_earlier_voters(&self, me: MemberId, config: &Config) -> bool {
        let known = self.list.iter().chain(self.peers.keys().map(|peer| &peer.node));
        let is_unknown = |id| !known.clone().any(|node| is_of(id, node));
        !self.list.is_empty()
            && config.is_quorum(|id| id == me || self.is_present(id) || is_unknown(id))
    }

    /// A node of this group whose list has no name of this node's list.
    pub(super) fn unrelated_member(&self) -> Option<&NodeId> {
        let is_member = |it: &Hello| self.group.is_some() && it.standing.group == self.group;
        let is_unrelated = |it: &Hello| is_member(it) && !self.is_related(it);
        let mut peers = self.peers.iter();
        peers
            .find(|(_, hello)| hello.as_ref().is_some_and(is_unrelated))
            .map(|(peer, _)| &peer.node)
    }

    /// The related nodes that have operations of another group.
    fn of_other_groups(&self) -> impl Iterator<Item = (&NodeInstance, &Hello)> {
        self.related().filter(|(_, it)| !it.standing.is_blank && it.standing.group != self.group)
    }

    /// A node that has operations of another group.
    pub(super) fn node_of_other_group(&self) -> Option<&NodeId> {
        self.of_other_groups().next().map(|(peer, _)| &peer.node)
    }

    /// Whether a node has operations of another group, and that group has a leader.
    pub(super) fn is_other_group_led(&self) -> bool {
        self.of_other_groups()
            .any(|(_, it)| it.standing.stalled_at.is_none() && !it.standing.has_halted)
    }

    /// A survivor that knows a leader, or whose log goes further than this.
    pub(super) fn ahead_of(&self, last: Position) -> Option<&NodeId> {
        let is_ahead =
            |it: &Standing| it.group == self.group && it.stalled_at.is_none_or(|at| at > last);
        self.survivors().find(|(_, standing, _)| is_ahead(standing)).map(|(node, ..)| node)
    }

    /// Whether the current incarnation of each connected, listed node is a voter, if any incarnation of that node is.
    pub(super) fn are_replacements_promoted(&self, config: &Config) -> bool {
        let waits = |(id, peer): (&MemberId, &NodeInstance)| {
            !config.is_voter(*id) && config.voters.iter().any(|voter| is_of(*voter, &peer.node))
        };
        config.new_voters.is_empty() && !self.present.iter().any(waits)
    }

    /// Why this node has no leader.
    pub(super) fn cause(
        &self,
        me: MemberId,
        config: Option<&Config>,
        has_leader: bool,
    ) -> NoQuorumCause {
        let missing = self.listed(&self.list).filter(|(_, hello)| hello.is_none());
        let missing: Vec<_> = missing.map(|(name, _)| name.clone()).collect();
        let is_led = self
            .related()
            .any(|(_, it)| it.standing.group.is_some() && it.standing.stalled_at.is_none());
        let has_quorum = config.is_some_and(|config| self.have_quorum(me, config));
        let is_voter = config.is_some_and(|config| config.is_voter(me));
        let mut known =
            self.peers.iter().filter_map(|(peer, hello)| Some((&peer.node, hello.as_ref()?)));
        let other_list = known.find(|(node, hello)| {
            self.list.contains(node) && *self.roster.resolve(&hello.list) != self.list
        });
        match (
            self.node_of_other_group(),
            other_list.map(|(node, _)| node).or_else(|| self.unrelated_member()),
        ) {
            // A majority that has a leader of which this node does not hear elects no other.
            _ if has_quorum && (has_leader || !is_led || (is_voter && missing.is_empty())) => {
                NoQuorumCause::Electing
            }
            (Some(node), _) if self.group.is_some() => NoQuorumCause::OtherGroup(node.clone()),
            (_, Some(node)) => NoQuorumCause::ListsDiffer(node.clone()),
            _ if !missing.is_empty() => NoQuorumCause::Missing(missing),
            _ if is_led => NoQuorumCause::NoCopy,
            _ if config.is_some_and(|config| self.lack_earlier_voters(me, config)) => {
                NoQuorumCause::EarlierVotersMissing
            }
            (stranger, _) if stranger.is_some() || self.group.is_some() => {
                NoQuorumCause::MajorityLost
            }
            _ => NoQuorumCause::Electing,
        }
    }
}

/// Whether a file that was opened at one mark lacks what an earlier process has saved by another.
pub(super) const fn is_behind(opened: Mark, last_heard: Mark) -> bool {
    last_heard.start != opened.start && last_heard.saves > opened.saves
}
