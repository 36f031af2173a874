//! Maintains this member's view of the others: updates, suspicions, refutations and verdicts.
//!
//! A member that hears from no other one needs no second accuser. It reaches its verdicts after half a minute among
//! three members, and after hours among a thousand.
//!
//! The second accuser, the pings to members that are down, and the digest in a `Sync` are our additions to SWIM, as are
//! these rules:
//!
//! - About ten of the members that hear of a suspicion ping the suspect at once (*vouching*).
//! - Each member pings the suspect twice more before its own verdict.
//! - A node that wakes up late postpones its deadlines by as much.

use std::time::Duration;

use starlings_runtime::{NodeId, NodeInstance};

use super::events::{Output, Reason};
use super::members::Status;
use super::suspicion::Suspicion;
use super::wire::{self, ACCUSERS_SENT, Fact, Message, Update};
use super::{Phase, State};

/// The average number of members that ping a newly suspected member at once. In a small cluster all members do, so one
/// that can reach it is enough. In a large cluster, the limit keeps the pings to what the suspected member can answer.
const VOUCHERS: usize = 10;

/// A member's claim that it could not reach another member.
pub(super) struct Accusation<'a> {
    /// The accused member.
    pub(super) member: &'a NodeInstance,
    /// The refutation number under which the member is accused.
    pub(super) refutation: u32,
    pub(super) accuser: NodeId,
}

impl State {
    /// Handles what the sender of a datagram says of itself. Returns `false` if its datagrams are ignored.
    pub(super) fn on_sender(
        &mut self,
        now: Duration,
        from: &Fact,
        outbox: &mut Vec<Output>,
    ) -> bool {
        let known = self.members.get(&from.member.node);
        if let Some(later) = known.filter(|known| known.incarnation > from.member.incarnation) {
            // The sender should know that a later incarnation has its name.
            let update = wire::encode(&later.update(&from.member.node));
            let mut datagram = wire::begin(&self.me, &Message::Gossip);
            datagram.extend_from_slice(&update);
            self.seal_and_send(from.address.clone(), datagram, outbox);
            return false;
        }
        let is_same = |incarnation| incarnation == from.member.incarnation;
        if known.is_some_and(|known| {
            is_same(known.incarnation) && matches!(known.status, Status::Left { .. })
        }) {
            return false;
        }
        self.note_heard(&from.member.node);
        self.on_up(now, from.clone(), true, outbox);
        true
    }

    pub(super) fn on_update(
        &mut self,
        now: Duration,
        update: Update,
        should_spread: bool,
        outbox: &mut Vec<Output>,
    ) {
        match update {
            Update::Up(fact) => self.on_up(now, fact, should_spread, outbox),
            Update::Suspect { member, refutation, accuser } => {
                self.on_suspect(now, Accusation { member: &member, refutation, accuser }, outbox);
            }
            Update::Down { fact, accusers } => self.on_down(now, fact, accusers, outbox),
            Update::Left(fact) => self.on_left(now, fact, outbox),
        }
    }

    /// Handles a datagram from, or an update about, another incarnation of this node.
    pub(super) fn on_other_incarnation(&mut self, fact: &Fact, outbox: &mut Vec<Output>) {
        let by = fact.member.incarnation;
        if by > self.me.member.incarnation && matches!(self.phase, Phase::Member) {
            self.phase = Phase::Superseded;
            outbox.push(Output::Superseded { by });
        }
    }

    fn on_up(&mut self, now: Duration, fact: Fact, should_spread: bool, outbox: &mut Vec<Output>) {
        let node = fact.member.node.clone();
        if node == self.me.member.node {
            return self.on_other_incarnation(&fact, outbox);
        }
        let mut was_up = false;
        if let Some(known) = self.members.get(&node) {
            let incarnation = fact.member.incarnation;
            let is_stale = (incarnation, fact.refutation) <= (known.incarnation, known.refutation);
            let is_same_incarnation = incarnation == known.incarnation;
            let has_left = is_same_incarnation && matches!(known.status, Status::Left { .. });
            if is_stale || has_left {
                return;
            }
            was_up = known.is_up() && is_same_incarnation;
            if known.is_up() && !is_same_incarnation {
                self.supersede(now, &node, &fact, outbox);
            }
        }
        self.suspicions.remove(&node);
        if !self.members.put(fact.clone(), Status::Up, &mut self.random) {
            self.metrics.dropped += 1;
            return;
        }
        if !was_up {
            let member = fact.member.clone();
            let address = fact.address.clone();
            outbox.push(Output::Up { member, address });
        }
        if should_spread {
            self.spread(&Update::Up(fact));
        }
    }

    fn on_suspect(&mut self, now: Duration, accusation: Accusation<'_>, outbox: &mut Vec<Output>) {
        let Accusation { member, refutation, ref accuser } = accusation;
        if *member == self.me.member {
            return self.refute(refutation);
        }
        // Ignore self-accusations, this node's own accusations that come back, and those by nodes that are not known to
        // be up.
        let is_known = self.members.get(accuser).is_some_and(|accuser| accuser.is_up());
        if *accuser == member.node || !is_known {
            return;
        }
        let Some(known) = self.members.get(&member.node) else { return };
        if known.incarnation != member.incarnation || known.refutation > refutation {
            return;
        }
        if !known.is_up() {
            // The accuser has missed the update that the member is down.
            if !self.updates.has_status_of(&member.node) {
                let update = known.update(&member.node);
                self.spread(&update);
            }
            return;
        }
        if refutation > known.refutation {
            // Only the member itself can have raised the number: it has refuted all earlier accusations.
            self.members.raise(&member.node, refutation);
            self.suspicions.remove(&member.node);
        }
        self.accuse(now, accusation, outbox);
    }

    /// Adds an accusation of a member that is up.
    pub(super) fn accuse(
        &mut self,
        now: Duration,
        accusation: Accusation<'_>,
        outbox: &mut Vec<Output>,
    ) {
        let Accusation { member, refutation, accuser } = accusation;
        let members = self.members_len();
        if let Some(suspicion) = self.suspicions.get_mut(&member.node) {
            if !suspicion.accuse(now, accuser.clone(), members, &self.config) {
                return;
            }
        } else {
            let suspicion = Suspicion::new(now, accuser.clone(), members, &self.config);
            self.suspicions.insert(member.node.clone(), suspicion);
            if accuser != self.me.member.node {
                self.vouch(&member.node, outbox);
            }
        }
        outbox.push(Output::Suspected { member: member.clone(), accuser: accuser.clone() });
        self.spread(&Update::Suspect { member: member.clone(), refutation, accuser });
    }

    /// Pings a member that another one suspects, and tells it of the suspicion. If the ping arrives, the answer refutes
    /// the suspicion. About `VOUCHERS` members of the cluster do this.
    fn vouch(&mut self, node: &NodeId, outbox: &mut Vec<Output>) {
        let is_chosen = self.random.index(self.members_len()) < VOUCHERS;
        let Some(known) = self.members.get(node) else { return };
        if is_chosen && self.config.parts.vouching {
            let to = known.fact(node);
            let number = self.new_ping_number();
            self.send(&to, &Message::Ping { number, to: node.clone() }, outbox);
        }
    }

    /// Handles the verdict of another member. The verdict is treated as accusations by the accusers that it names, so
    /// the accused gets the usual time to refute. That is why a verdict from the other side of a healed partition has
    /// no effect.
    fn on_down(
        &mut self,
        now: Duration,
        fact: Fact,
        accusers: Vec<NodeId>,
        outbox: &mut Vec<Output>,
    ) {
        if fact.member == self.me.member {
            return self.refute(fact.refutation);
        }
        if fact.member.node == self.me.member.node {
            return self.on_other_incarnation(&fact, outbox);
        }
        let node = fact.member.node.clone();
        let known = self.members.get(&node).map(|known| (known.incarnation, known.is_up()));
        match known {
            Some((incarnation, true)) if incarnation == fact.member.incarnation => {
                for accuser in accusers {
                    let accusation =
                        Accusation { member: &fact.member, refutation: fact.refutation, accuser };
                    self.on_suspect(now, accusation, outbox);
                }
            }
            Some((incarnation, false)) if incarnation == fact.member.incarnation => {
                // The member is down up to this refutation number.
                self.members.raise(&node, fact.refutation);
            }
            Some((incarnation, _)) if incarnation > fact.member.incarnation => {}
            Some((_, is_up)) => {
                if is_up {
                    self.supersede(now, &node, &fact, outbox);
                }
                self.remember(fact, Status::Down { since: now, accusers });
            }
            None => self.remember(fact, Status::Down { since: now, accusers }),
        }
    }

    fn on_left(&mut self, now: Duration, fact: Fact, outbox: &mut Vec<Output>) {
        let node = fact.member.node.clone();
        if node == self.me.member.node {
            return self.on_other_incarnation(&fact, outbox);
        }
        let left = Status::Left { since: now };
        let Some(known) = self.members.get(&node) else {
            return self.remember(fact, left);
        };
        let is_over = matches!(known.status, Status::Left { .. });
        if known.incarnation > fact.member.incarnation
            || (is_over && known.incarnation == fact.member.incarnation)
        {
            return;
        }
        if known.is_up() {
            let member = NodeInstance { node: node.clone(), incarnation: known.incarnation };
            let reason = if known.incarnation == fact.member.incarnation {
                Reason::Left
            } else {
                Reason::Superseded { by: fact.member.incarnation }
            };
            outbox.push(Output::Down { member, reason });
        }
        self.suspicions.remove(&node);
        self.remember(fact.clone(), left);
        self.spread(&Update::Left(fact));
    }

    /// Reports a member that is up as down, because a later incarnation of it is known.
    fn supersede(&mut self, now: Duration, node: &NodeId, later: &Fact, outbox: &mut Vec<Output>) {
        let Some(known) = self.members.get(node) else { return };
        let fact = known.fact(node);
        let reason = Reason::Superseded { by: later.member.incarnation };
        outbox.push(Output::Down { member: fact.member.clone(), reason });
        self.suspicions.remove(node);
        self.remember(fact, Status::Down { since: now, accusers: Vec::new() });
    }

    /// Announces that this node is up, with a refutation number above `refutation`.
    fn refute(&mut self, refutation: u32) {
        if refutation < self.me.refutation {
            return;
        }
        self.me.refutation = refutation.saturating_add(1);
        self.metrics.refuted += 1;
        self.health.worsen(1);
        let up = Update::Up(self.me.clone());
        self.spread(&up);
    }

    /// Handles the suspicions that are due: sends a final ping, reaches a verdict, or lets the suspicion lapse.
    pub(super) fn expire_suspicions(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        let is_over = |suspicion: &Suspicion| suspicion.deadline(&self.config) <= now;
        let over = self.suspicions.iter().filter(|(_, suspicion)| is_over(suspicion));
        let over: Vec<_> = over.map(|(node, _)| node.clone()).collect();
        for node in over {
            let Some(fact) = self.members.get(&node).map(|known| known.fact(&node)) else {
                continue;
            };
            let needs_ping =
                self.suspicions.get_mut(&node).map(|it| it.take_final_ping(now, &self.config));
            if needs_ping == Some(true) {
                let number = self.new_ping_number();
                self.send(&fact, &Message::Ping { number, to: node }, outbox);
                continue;
            }
            let Some(suspicion) = self.suspicions.remove(&node) else { continue };
            let mut accusers = suspicion.accusers;
            if accusers.len() < self.accusers_min() {
                self.metrics.lapsed += 1;
                continue;
            }
            self.metrics.verdicts += 1;
            let status = Status::Down { since: now, accusers: accusers.clone() };
            self.remember(fact.clone(), status);
            let member = fact.member.clone();
            let reason = Reason::Verdict { accusers: accusers.clone() };
            outbox.push(Output::Down { member, reason });
            accusers.truncate(ACCUSERS_SENT);
            self.spread(&Update::Down { fact: fact.clone(), accusers });
            // If the member is alive, it learns of the verdict at once, and can refute it.
            self.send(&fact, &Message::Gossip, outbox);
        }
    }

    /// How many accusers a verdict currently needs. A member that hears from no other member does not wait for a second
    /// accuser: either no other member is left, or this one is cut off and acts like any other side of a partition.
    fn accusers_min(&self) -> usize {
        match self.members.hears_anybody() {
            true => self.config.accusers_min(self.members_len()),
            false => 1,
        }
    }

    /// The accusation or verdict against a node, which is sent to it with every datagram.
    pub(super) fn update_against(&self, node: &NodeId) -> Option<Update> {
        let known = self.members.get(node)?;
        if !known.is_up() {
            return Some(known.update(node));
        }
        let accuser = self.suspicions.get(node)?.accusers.first()?.clone();
        let Fact { member, refutation, .. } = known.fact(node);
        self.config.parts.buddy.then_some(Update::Suspect { member, refutation, accuser })
    }

    fn remember(&mut self, fact: Fact, status: Status) {
        self.members.put(fact, status, &mut self.random);
    }

    pub(super) fn spread(&mut self, update: &Update) {
        if !self.updates.add(update) {
            self.metrics.dropped += 1;
        }
    }
}
