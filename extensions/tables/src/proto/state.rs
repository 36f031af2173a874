//! The machine of one node: which group it is in, and the order in which its parts take their steps.
//!
//! Members recognize a voter by the name in its id. So if the only member of a group starts with a list under another
//! name, it moves its rows to a new id and a group with another salt. It halts if it meets the group with the former
//! salt, because its file is then a copy.

mod creation;
mod full_disk;
mod guest;
mod hellos;
mod messages;
mod reform;
mod saving;
mod standalone;
mod status;
mod voter_change;

use std::time::Duration;

use bytes::Bytes;
use starlings_replication::Holding;
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_runtime::{NodeId, NodeInstance};

use super::client::{Applied, Client};
use super::departure::Departure;
use super::fragments::Fragments;
use super::leader_changes::LeaderChanges;
use super::log::{HardState, Outgoing};
use super::membership::{Membership, is_of, new_id};
use super::persistence::{Identity, Persistence, SUPERSEDED_VOTE, Saved};
use super::raft_node::RaftNode;
use super::replica::Replica;
use super::requests::Content;
use super::wire::{Group, GuestMessage, HelloTail, Mark, MemberId, Standing};
use super::{Event, HaltReason, Random, Sizes, View};
pub(crate) use creation::NotCreated;
use guest::Guest;
pub use guest::GuestStatus;
pub(crate) use standalone::StandaloneWrite;
#[cfg(test)]
pub use status::Status;

type Outbox = Vec<Output<Event>>;

/// How long a group has had no leader before it counts as unable to elect one. 15 s: no election takes that long.
const LEADERLESS_MAX: Duration = Duration::from_secs(15);

/// What a node begins with.
#[derive(Debug)]
pub struct Setup {
    /// This incarnation of the node.
    pub me: NodeInstance,
    /// The voters that its program lists; none for tables of its own.
    pub list: Vec<NodeId>,
    /// Whether it has a file, and what that holds.
    pub file: Option<Option<Saved>>,
    /// Random.
    pub seed: u64,
    /// The sizes of messages and of the log.
    pub sizes: Sizes,
}

/// The tables of one node.
#[derive(Debug)]
pub struct State {
    me: NodeInstance,
    /// Its id in its group, or in the one that will invite it.
    id: MemberId,
    raft: Option<RaftNode>,
    /// Its member in the old group, while `raft` waits for the snapshot of a reformed one.
    fallback: Option<RaftNode>,
    /// Set while the client works without a replica.
    guest: Option<Guest>,
    fragments: Fragments,
    membership: Membership,
    /// The group and the version of the row from which the roster was read.
    roster_version: Option<(Group, u64)>,
    /// The voters as they were last logged.
    reported_voters: Vec<MemberId>,
    /// When a related node last said its first hello.
    peer_met_at: Duration,
    /// When a member of its group last disconnected.
    member_lost_at: Option<Duration>,
    may_bootstrap: bool,
    /// Whether it has created a group since that was last asked.
    has_bootstrapped: bool,
    client: Client,
    file: Option<Persistence>,
    has_full_disk: bool,
    opened: Mark,
    halt: Option<HaltReason>,
    is_halt_reported: bool,
    last_hello: LastHello,
    /// Its latest round: see [`HelloTail`].
    round: u64,
    /// The last attempt of its claim to reform the group, if it has one.
    reform_claimed_at: Option<Duration>,
    /// The group and the entry of the last [`View`].
    shown: Option<(Group, u64)>,
    leader_changes: LeaderChanges,
    random: Random,
    sizes: Sizes,
}

/// What a node has last told the others about itself.
#[derive(Debug)]
struct LastHello {
    standing: Standing,
    tail: HelloTail,
    /// The number of hellos that it has sent.
    serial: u64,
    /// When the next hello is due, even if nothing has changed.
    next_at: Duration,
}

impl State {
    /// A node that has met nobody.
    #[must_use]
    pub fn new(now: Duration, Setup { me, mut list, file, seed, sizes }: Setup) -> Self {
        let mut random = Random(seed);
        list.sort();
        let saves = file.iter().flatten().map(|saved| saved.identity.saves).sum();
        let mut state = Self {
            id: new_id(&me.node, &mut random),
            raft: None,
            fallback: None,
            guest: None,
            fragments: Fragments::default(),
            roster_version: None,
            reported_voters: Vec::new(),
            peer_met_at: now,
            member_lost_at: None,
            may_bootstrap: true,
            has_bootstrapped: false,
            client: Client::new(list.is_empty(), random.fork()),
            membership: Membership::new(me.node.clone(), list),
            file: file.is_some().then(|| Persistence::new(saves)),
            has_full_disk: false,
            opened: Mark { start: random.next(), saves },
            halt: None,
            is_halt_reported: false,
            last_hello: LastHello {
                standing: Standing::default(),
                tail: HelloTail::default(),
                serial: 0,
                next_at: now,
            },
            round: 0,
            reform_claimed_at: None,
            shown: None,
            leader_changes: LeaderChanges::new(now),
            me,
            random,
            sizes,
        };
        if let Some(Saved { identity: Identity { id, group, term, vote, .. }, snapshot, entries }) =
            file.flatten()
        {
            state.halt = (vote == SUPERSEDED_VOTE).then_some(HaltReason::Superseded);
            let mut replica =
                Replica::restore(HardState { id, term, voted_for: vote }, snapshot, entries);
            // A node that ran on its own and never wrote would lead itself beside the group of its list. One with a copy
            // stays: that may have an operation which this node had not saved.
            let is_only = replica.log.config().is_only(id);
            if replica.is_blank() && is_only && state.list().iter().any(|it| *it != state.me.node) {
                return state;
            }
            // Others know a member's name by its id, so a node that was renamed while it ran on its own takes a new id before
            // they join. The salt sets its group apart from that of the original, in case its file is a copy.
            let is_renamed = is_only && !state.list().is_empty() && !is_of(id, &state.me.node);
            if is_renamed && let Ok(snapshot) = replica.found_group(state.id, 0) {
                let group = Group { salt: state.id, ..group };
                state.enter(now, group, Replica::new(state.id, snapshot));
            } else {
                state.enter(now, group, replica);
            }
        }
        state
    }

    /// Submits an encoded [`Change`](super::wire::Change). Returns the number that its [`Event::Answer`] will have, or
    /// `None` if too many writes are waiting.
    pub fn write(&mut self, now: Duration, change: Bytes, is_owned: bool) -> Option<u64> {
        self.client.write(now, change, if is_owned { Content::OwnedRows } else { Content::Change })
    }

    /// Like [`State::write`], for an encoded `Change` that is followed by a [`Command`](super::wire::Command).
    pub fn command(&mut self, now: Duration, bytes: Bytes) -> Option<u64> {
        self.client.write(now, bytes, Content::Command)
    }

    /// Lowers the number of replicas, so that a small simulation has guests.
    pub(crate) const fn limit_replicas(&mut self, count: usize) {
        self.membership.set_copies_max(count);
    }

    /// Requests an [`Event::Read`], and returns its ticket.
    pub fn read(&mut self, now: Duration) -> u64 {
        self.client.read(now)
    }

    /// Gives up the rows of a write that owns them.
    pub fn release(&mut self, number: u64) {
        self.client.release(number);
    }

    /// Keeps this node from creating an empty group.
    pub const fn forbid_bootstrap(&mut self) {
        self.may_bootstrap = false;
    }

    /// Whether this node has created an empty group since the last call.
    pub(crate) fn take_bootstrapped(&mut self) -> bool {
        std::mem::take(&mut self.has_bootstrapped)
    }

    /// Takes trees that are no longer needed, and may take long to drop.
    pub(crate) fn take_retired_trees(&mut self) -> Option<impl Send + use<>> {
        self.raft.as_mut()?.replica.spares().take_retired()
    }

    /// Whether the group loses its quorum for good if this node leaves now, although other voters keep running.
    #[must_use]
    pub fn breaks_quorum(&self) -> bool {
        self.departure().is_some_and(|departure| departure.breaks_quorum())
    }

    /// Whether the hellos so far say that this node's shutdown must wait for other voters.
    pub(crate) fn expects_to_stay(&self) -> bool {
        let predicted = self.departure().map(|departure| Departure { round: None, ..departure });
        predicted.is_some_and(|departure| departure.breaks_quorum() && departure.must_stay())
    }

    fn begin_round(&mut self) {
        self.round = self.round.max(self.membership.highest_round()).saturating_add(1);
    }

    fn departure(&self) -> Option<Departure<'_>> {
        let raft = self.raft.as_ref().filter(|_| self.halt.is_none())?;
        Some(Departure {
            raft,
            membership: &self.membership,
            has_file: self.file.is_some(),
            round: self.client.is_leaving().then_some(self.round),
        })
    }

    /// Microseconds of the wall clock, if the machine began with its node, and else a little less.
    fn clock(&self, now: Duration) -> u64 {
        self.me.incarnation.0.saturating_add(u64::try_from(now.as_micros()).unwrap_or(u64::MAX))
    }

    fn enter(&mut self, now: Duration, group: Group, replica: Replica) {
        let raft = RaftNode::new(now, group, replica, self.random.fork());
        self.set_raft(raft);
    }

    fn set_raft(&mut self, raft: RaftNode) {
        self.id = raft.me();
        self.membership.set_group(Some(raft.group));
        self.raft = Some(raft);
    }

    /// Forgets the group, and so the id: it has promised that group things.
    fn leave_group(&mut self, now: Duration, outbox: &mut Outbox) {
        self.raft = None;
        self.guest = None;
        self.reform_claimed_at = None;
        self.id = new_id(&self.me.node, &mut self.random);
        self.membership.set_group(None);
        self.with_client(outbox, |client, events| client.reset(now, events));
    }

    fn with_client(&mut self, outbox: &mut Outbox, act: impl FnOnce(&mut Client, &mut Vec<Event>)) {
        let mut events = Vec::new();
        act(&mut self.client, &mut events);
        outbox.extend(events.into_iter().map(Output::Event));
    }

    /// Lets this node's lease last for as long as it is the only voter, as if no other node could reform the group.
    pub const fn trust_sole_voter(&mut self) {
        self.client.trust_sole_voter();
    }

    /// Does what follows from the commands since the last step.
    pub fn step(&mut self, now: Duration, outbox: &mut Outbox) {
        self.step_with(now, Outgoing::new(), outbox);
    }

    fn step_with(&mut self, now: Duration, mut outgoing: Outgoing, outbox: &mut Outbox) {
        self.watch_save(now, &mut outgoing);
        if self.is_paused() && self.halt.is_none() {
            return self.announce(now, outbox);
        }
        if self.halt.is_none() {
            if !self.is_saving() {
                self.choose_group(now, &mut outgoing, outbox);
            }
            if let Some(raft) = self.raft.as_mut().filter(|_| self.halt.is_none()) {
                raft.on_elapsed(now, &self.sizes, &mut outgoing);
            }
            while self.halt.is_none() && self.advance(now, &mut outgoing, outbox) {}
        }
        if let Some(halt) = self.halt {
            if !std::mem::replace(&mut self.is_halt_reported, true) {
                self.with_client(outbox, |client, events| client.reset(now, events));
                outbox.push(Output::Event(Event::Halted(halt)));
            }
            return self.announce(now, outbox);
        }
        if let Some(raft) = &mut self.raft {
            raft.flush(now, &self.membership, &self.sizes, &mut outgoing);
            for (to, report) in raft.take_reports() {
                self.send_guest_message(to, &GuestMessage::Report(report), outbox);
            }
        }
        self.save(now, &mut outgoing, outbox);
        self.announce(now, outbox);
        self.send(&mut outgoing, outbox);
    }

    /// Leaves a group that was reformed or abandoned, halts in one that was superseded, and bootstraps one if that falls to this node.
    fn choose_group(&mut self, now: Duration, outgoing: &mut Outgoing, outbox: &mut Outbox) {
        let group = self.group();
        self.follow_reform(now, outbox);
        let is_over = |raft: &mut RaftNode| {
            !raft.replica.is_blank() && self.membership.successor_of(raft.group).is_some()
        };
        if let Some(RaftNode { group, replica, .. }) = self.raft.take_if(is_over) {
            // Without its role and its leader, the member tells the others where its log ends, which a reform compares.
            self.enter(now, group, replica);
            self.halt = Some(HaltReason::Superseded);
            return self.save(now, outgoing, outbox);
        }
        if self.fallback.is_none()
            && self.raft.as_ref().is_some_and(|raft| self.is_abandoned(now, raft))
        {
            self.leave_group(now, outbox);
        }
        if self.group() != group {
            outgoing.clear();
        }
        if self.raft.is_none() && self.may_bootstrap {
            self.bootstrap(now, outgoing);
        }
    }

    /// Whether the group of a blank member never came about, or must yield to one that has rows.
    fn is_abandoned(&self, now: Duration, raft: &RaftNode) -> bool {
        let is_blank = raft.replica.is_blank();
        let members = &self.membership;
        let is_stalled = |time| raft.leaderless_since().is_some_and(|since| since + time <= now);
        // A blank leader knows that its group has nothing, and yields to rows that it had not seen when it was founded.
        let yields = members.node_of_other_group().is_some()
            && (raft.leader_state().is_some() || is_stalled(LEADERLESS_MAX));
        // A connected majority will elect, and a hello of a node that stands still may be older than its first operation.
        let is_abandoned = is_stalled(LEADERLESS_MAX)
            && members.are_blank()
            && !members.have_quorum(self.id, raft.replica.log.config());
        is_blank && (yields || is_abandoned)
    }

    /// Applies what is committed, answers callers, and hands their requests to the leader. `true`: that has led to more.
    fn advance(&mut self, now: Duration, outgoing: &mut Outgoing, outbox: &mut Outbox) -> bool {
        if let Some(raft) = &mut self.raft {
            if self.file.is_none() {
                raft.replica.mark_saved_without_file();
            }
            if let Err(halt) = raft.apply(now) {
                self.halt = Some(halt);
                return false;
            }
        }
        self.read_roster();
        self.choose_role(now, outbox);
        self.observe(now, outbox);
        let leader = self.able_leader();
        while let Some((to, body)) = self.client.flush(now, self.id, leader, &self.sizes) {
            if self.is_guest() {
                self.send_guest_message(to, &GuestMessage::Request(body), outbox);
            } else {
                outgoing.push((to, body));
            }
        }
        let me = self.id;
        let own: Vec<_> = outgoing.extract_if(.., |(to, _)| *to == me).collect();
        let has_own = !own.is_empty();
        for (_, body) in own {
            self.deliver(now, me, body, outgoing);
        }

        let has_entry = self.raft.as_mut().is_some_and(|it| {
            it.advance(now, &self.membership, &self.client, &self.sizes, outgoing)
        });
        // Without a file, an entry that the core has appended by itself is saved, and may be committed, in the next step.
        let is_unsaved =
            self.file.is_none() && self.raft.as_ref().is_some_and(|it| !it.replica.log.is_saved());
        has_own || has_entry || is_unsaved || outgoing.iter().any(|(to, _)| *to == me)
    }

    /// Shows readers the latest rows, and then tells callers their outcomes.
    fn observe(&mut self, now: Duration, outbox: &mut Outbox) {
        let mut events = Vec::new();
        if let Some(guest) = &self.guest {
            if let Some(applied) = guest.applied() {
                self.client.observe(now, applied, &mut events);
            }
        } else if let Some(RaftNode { replica, group, .. }) = &self.raft {
            let index = replica.last_applied();
            let config = replica.log.config();
            let applied = Applied {
                index,
                sessions: replica.store().sessions(),
                may_have_forgotten: replica.store().may_have_forgotten(),
                is_sole_voter: config.voters == [self.id]
                    && config.new_voters.iter().all(|id| *id == self.id),
            };
            self.client.observe(now, applied, &mut events);
            let shown = self.client.is_current().then_some((*group, index));
            if shown.is_some() && std::mem::replace(&mut self.shown, shown) != shown {
                let view = View { rows: replica.store().rows().clone(), index, group: *group };
                outbox.push(Output::Event(Event::View(view)));
            }
        }
        outbox.extend(events.into_iter().map(Output::Event));
    }

    /// The leader that the client sends to, and its term. A leader that is cut off from its majority takes no writes, because
    /// their callers would not learn the outcomes.
    fn able_leader(&self) -> Option<(MemberId, u64)> {
        if let Some(guest) = &self.guest {
            return self
                .announced_leader(guest.group)
                .map(|(id, leadership)| (id, leadership.term));
        }
        let raft = self.raft.as_ref()?;
        let is_able = |leader: &MemberId| match *leader == self.id {
            true => self.membership.have_quorum(self.id, raft.replica.log.config()),
            false => self.membership.is_present(*leader),
        };
        raft.leader().filter(is_able).map(|leader| (leader, raft.replica.log.term()))
    }
}

impl Machine for State {
    type Event = Event;

    fn on_open(&mut self) {
        self.client.set_leaving(false, &mut Vec::new());
    }

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Outbox) {
        let mut outgoing = Outgoing::new();
        match input {
            Input::Up { home, .. } => {
                self.membership.on_up(home.instance().clone());
                self.last_hello.next_at = now;
            }
            Input::Down(peer) => {
                self.fragments.on_down(peer);
                if self.membership.survivors().any(|(node, ..)| *node == peer.node) {
                    self.member_lost_at = Some(now);
                }
                if let Some((raft, hello)) = self.raft.as_mut().zip(self.membership.on_down(peer)) {
                    raft.on_member(now, hello.standing.id, None);
                }
            }
            Input::Received { from, message } => {
                self.on_received(now, from, &message, &mut outgoing, outbox);
            }
            Input::Leaving => {
                self.reform_claimed_at = None;
                self.begin_round();
                self.with_client(outbox, |client, events| client.set_leaving(true, events));
                if let Some(raft) = &mut self.raft {
                    raft.on_leaving();
                }
                outbox.push(Output::Event(Event::Leaving));
            }
            Input::Elapsed => {
                self.with_client(outbox, |client, events| client.on_elapsed(now, events));
            }
            // What is refused is lost, and sent again as that is.
            Input::Refused(_) | Input::Ended(_) => return,
        }
        self.step_with(now, outgoing, outbox);
    }

    fn deadline(&self) -> Option<Duration> {
        let takes_part = !self.is_paused() && self.halt.is_none();
        let is_watched =
            !self.list().is_empty() || self.membership.peers().any(|(_, is_silent)| is_silent);
        let hello =
            (is_watched || self.last_hello.standing.id == 0).then_some(self.last_hello.next_at);
        let raft = self
            .raft
            .as_ref()
            .filter(|it| takes_part && (is_watched || it.leader_state().is_none()));
        [hello, raft.map(RaftNode::deadline), self.client.deadline(takes_part)]
            .into_iter()
            .flatten()
            .min()
    }

    /// A listed node is ready once it has heard from the connected nodes, unless it waits for its vote.
    fn is_ready(&self) -> bool {
        let has_heard_all = self.membership.peers().all(|(_, is_silent)| !is_silent);
        !self.list().contains(&self.me.node) || (has_heard_all && !self.lacks_vote())
    }

    /// A voter waits for its vote only while a leader is present, which may have a long snapshot to send.
    fn arrived(&self, _: &[NodeInstance]) -> u64 {
        let waiting = self.raft.as_ref().filter(|_| self.lacks_vote());
        waiting.map_or(0, |raft| raft.leader_heard_at().as_secs())
    }

    /// The group does not need this node any more, its session has ended, and another node leads. Without a quorum, the
    /// last two cannot happen.
    fn has_left(&self) -> bool {
        if self.is_guest() {
            return self.client.has_left() || self.leader().is_none();
        }
        let Some(departure) = self.departure() else { return true };
        let has_quorum =
            self.config().is_some_and(|config| self.membership.have_quorum(self.id, config));
        let is_done = self.client.has_left()
            && !self.is_saving()
            && !departure.needs_successor()
            && !departure.lacks_acknowledgement();
        !departure.must_stay() && (is_done || !has_quorum)
    }

    fn would_lose(&self) -> bool {
        self.departure().is_some_and(|departure| departure.must_stay())
    }

    /// Changes when the wait for the other voters ends, so that the rest of the departure gets its own time.
    fn taken(&self) -> u64 {
        u64::from(self.would_lose())
    }

    fn holding(&self) -> Holding {
        let Some(raft) = &self.raft else { return Holding::default() };
        let rows = raft.replica.store().rows().tables().map(|table| table.rows.len()).sum();
        let lacks = |id| {
            Some((
                self.membership.node_of(id)?,
                raft.replica.last_applied().saturating_sub(raft.leader_state()?.match_index(id)),
            ))
        };
        Holding::new(0, rows, raft.replica.log.config().members().filter_map(lacks))
    }

    fn has_voter(&self, node: &NodeId) -> bool {
        let (config, is_its) = (self.status().config, |id: &_| *id != self.id && is_of(*id, node));
        // This node's own id may be of an earlier name.
        self.halt.is_none() && config.voters.iter().chain(&config.new_voters).any(is_its)
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        if *peer == self.me { !self.list().is_empty() } else { self.membership.is_related_to(peer) }
    }
}

#[cfg(test)]
mod tests;
