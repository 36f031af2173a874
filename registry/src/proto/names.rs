//! Eventually consistent names of one scope: available in every partition, one owner in the end.
//!
//! A node publishes (own actor, name) with a [`Claim`] as a fact. Claims of several nodes for one name meet when
//! two nodes registered it without knowing of each other. The greatest claim wins: the one that has stood longest,
//! by [levels](seniority); of these the latest by a Lamport counter; of these the greater pid. A node that sees
//! its own claim beaten withdraws it and reports that once.
//!
//! Two nodes may see a third one, and not each other. If claims to a name stand against each other for
//! [`RELAY_AFTER`], each node that sees them publishes what it sees; so the loser learns of the winner.
//!
//! Two more machines publish their facts beside the claims, so that other nodes see all in one order: `handoffs`
//! carries what the owners of a name hand on, and `sightings` asks other nodes whether they see a lost one.
//!
//! Invariants: what [`State::whereis`] returns depends on nothing but the set of facts and the actors known to have
//! ended; a claim of this node is published only while no greater one is known; of two claims, never both lose to
//! each other.

mod claims;
mod handoffs;
mod publishers;
pub mod seniority;
mod sightings;
mod succession;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::Holding;
use starlings_replication::proto::facts::{Changed, Facts, Home, TooManyFacts};
use starlings_replication::proto::{Input, Machine, Output};
use starlings_runtime::{AnyPid, NodeInstance};

use super::ended::Ended;
use super::{FactKey, about};
use crate::key::{Key, Metadata};
pub use claims::Owner;
use claims::{Claims, Source};
use handoffs::Handoffs;
pub use handoffs::{BACKLOGS_SINCE, HANDING_ON_SINCE};
use seniority::{Marks, Seniority};
use sightings::Sightings;
pub use succession::News;
pub use wire::{Claim, Fact, MovedFrom, Seen, Value};
use wire::{LEFT_BY, MARKS_OF, MISSED_BY, SEEN_BY, SIGHTED_BY};

/// How long claims stand against each other until the nodes that see them publish that. Nodes that see each other
/// settle it within milliseconds.
pub const RELAY_AFTER: Duration = Duration::from_secs(2);

/// How far the order of a claim may be above all that this node knows. 2^40: more than a cluster registers in its
/// life. A claim beyond it is a fault, and is ignored, so that the orders cannot be used up.
const ORDER_JUMP_MAX: u64 = 1 << 40;

/// Claims to one name that a node publishes as seen, the greatest first, and that others take from it. Count. The
/// losers only have to learn of the greatest; the others stand by in case that its actor ends.
const SEEN_MAX: usize = 16;

/// Nodes of which a takeover says that it has moved the name from their claims: the latest. Count. A name would have to
/// be moved so often before the first owner hears of it.
const MOVED_MAX: usize = 16;

impl Claim {
    /// Whether the name was moved from a claim, and both are not in conflict.
    fn has_moved(&self, other: &Owner) -> bool {
        let (node, order) = (other.pid.instance(), other.claim.order);
        let is_it =
            |(of, serial): &(NodeInstance, u64)| of == node && *serial == other.pid.serial();
        self.replaces.as_deref().is_some_and(is_it)
            || self.moved_from.iter().any(|(of, up_to)| of == node && order <= *up_to)
    }

    /// Without what no node of this build sends.
    fn bounded(mut self) -> Self {
        if self.moved_from.len() > MOVED_MAX {
            self.moved_from = MovedFrom::default();
        }
        self
    }
}

/// What happens to names.
#[derive(Debug, Clone)]
pub enum Event {
    /// Another actor has a name, or nobody.
    Changed {
        /// The name whose owner has changed.
        name: Key,
        /// The actor, and the node from which this one knows it: with that node, the owner is gone.
        owner: Option<(AnyPid, Arc<Home>)>,
    },
    /// An actor of this node has lost its name to one that had registered it elsewhere at the same time. Reported
    /// once, by the loser's node alone, after the [`Event::Changed`].
    Conflict {
        /// The name that both had registered.
        name: Key,
        /// The actor of this node.
        loser: AnyPid,
        /// The actor that has the name.
        winner: AnyPid,
    },
    /// A name of an actor of this node was moved by `re_register` on another node.
    Moved {
        /// The name that was moved.
        name: Key,
        /// The actor of this node.
        from: AnyPid,
        /// The actor that has the name.
        to: AnyPid,
    },
}

/// Where sends and events go.
pub type Outbox = Vec<Output<Event>>;

/// Why a name was not registered or unregistered. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    /// The actor does not run on this node. A name must be registered on its actor's node.
    #[error(
        "the actor does not run on this node: register the name on the node where the actor runs"
    )]
    NotLocal,
    /// The name already has an owner, which may be the same actor.
    #[error("the name is taken by {owner}")]
    Taken {
        /// The actor that has the name.
        owner: AnyPid,
    },
    /// Nobody has the name.
    #[error("the name is not registered")]
    NotRegistered,
    /// The name belongs to an actor on another node. Make the request on that node.
    #[error(
        "the name belongs to {owner}, which runs on another node: make the request on that node"
    )]
    OwnedElsewhere {
        /// The actor that has the name.
        owner: AnyPid,
    },
    /// See [`TooManyFacts`].
    #[error(transparent)]
    Full(#[from] TooManyFacts),
}

/// The names of one scope on one node.
#[derive(Debug)]
pub struct State {
    facts: Facts<FactKey, Fact>,
    names: BTreeMap<Key, Claims>,
    /// The greatest order seen in any claim.
    order: u64,
    seniority: Seniority,
    /// The marks of other nodes.
    marks: BTreeMap<NodeInstance, Marks>,
    ended: Ended,
    /// The names with claims of several nodes, and since when.
    contested: BTreeMap<Key, Duration>,
    /// The names of which this node publishes what it sees.
    relayed: BTreeSet<Key>,
    /// The names of which other nodes have published what they see.
    heard_of: BTreeSet<Key>,
    handoffs: Handoffs,
    sightings: Sightings,
    news: Vec<News>,
}

impl State {
    /// A scope without names. `me` is any pid of this node.
    #[must_use]
    pub fn new(me: AnyPid) -> Self {
        let (names, seniority, marks, ended) = Default::default();
        let (contested, relayed, heard_of) = Default::default();
        let facts = Facts::new(me);
        let (handoffs, sightings, news) = Default::default();
        Self {
            facts,
            names,
            order: 0,
            seniority,
            marks,
            ended,
            contested,
            relayed,
            heard_of,
            handoffs,
            sightings,
            news,
        }
    }

    /// Gives `name` to `pid`, if nobody is seen to have it. Seen here from now on.
    ///
    /// The caller sees to it that `pid` is alive, and that its end comes as an input.
    ///
    /// # Errors
    /// `NotLocal`, `Taken`, `Full`.
    pub fn register(
        &mut self,
        now: Duration,
        name: Key,
        pid: &AnyPid,
        metadata: Metadata,
        outbox: &mut Outbox,
    ) -> Result<(), NameError> {
        self.check_local(pid)?;
        if let Some(owner) = self.whereis(&name) {
            return Err(NameError::Taken { owner: owner.pid.clone() });
        }
        self.claim(now, name, pid, metadata, None, outbox)
    }

    /// Gives `name` to `pid` whoever has it. The actor that had it is not in conflict: its node reports
    /// [`Event::Moved`].
    ///
    /// # Errors
    /// `NotLocal`, `Full`.
    pub fn re_register(
        &mut self,
        now: Duration,
        name: Key,
        pid: &AnyPid,
        metadata: Metadata,
        outbox: &mut Outbox,
    ) -> Result<(), NameError> {
        self.check_local(pid)?;
        let before = self.whereis(&name).cloned();
        self.claim(now, name, pid, metadata, before, outbox)
    }

    /// Changes the metadata of a name of this node.
    ///
    /// # Errors
    /// `NotRegistered`, `OwnedElsewhere`.
    pub fn set_metadata(
        &mut self,
        now: Duration,
        name: &Key,
        metadata: Metadata,
        outbox: &mut Outbox,
    ) -> Result<(), NameError> {
        let owner = self.own(name)?.clone();
        let claim = Claim { metadata, ..owner.claim };
        let fact = (owner.pid.serial(), name.clone());
        self.facts.put(fact, Some(Fact::Claim(claim.clone())))?;
        let me = Source::Direct(Arc::clone(self.facts.me()));
        self.change(now, name, outbox, |claims| claims.insert(Owner::new(me, owner.pid, claim)));
        self.news.push(News::Metadata(name.clone()));
        Ok(())
    }

    /// Takes a name from a pid of this node.
    ///
    /// # Errors
    /// `NotRegistered`, `OwnedElsewhere`.
    pub fn unregister(
        &mut self,
        now: Duration,
        name: &Key,
        outbox: &mut Outbox,
    ) -> Result<(), NameError> {
        let serial = self.own(name)?.pid.serial();
        self.withdraw(now, &(serial, name.clone()), outbox);
        Ok(())
    }

    /// The owner of a name.
    #[must_use]
    pub fn whereis(&self, name: &Key) -> Option<&Owner> {
        self.names.get(name)?.owner()
    }

    /// All names with their owners, in order.
    pub fn names(&self) -> impl Iterator<Item = (&Key, &Owner)> {
        self.names.iter().filter_map(|(name, claims)| Some((name, claims.owner()?)))
    }

    /// The names that an actor of this node has claimed.
    pub fn names_of(&self, pid: &AnyPid) -> impl Iterator<Item = &Key> {
        self.facts.own().range(about(pid.serial())).map(|((_, name), _)| name)
    }

    /// The facts below the names, for tests and inspection.
    #[must_use]
    pub const fn facts(&self) -> &Facts<FactKey, Fact> {
        &self.facts
    }

    fn me(&self) -> &NodeInstance {
        self.facts.me().instance()
    }

    fn check_local(&self, pid: &AnyPid) -> Result<(), NameError> {
        if pid.instance() == self.me() { Ok(()) } else { Err(NameError::NotLocal) }
    }

    /// The owner of a name, if it is of this node.
    fn own(&self, name: &Key) -> Result<&Owner, NameError> {
        let owner = self.whereis(name).ok_or(NameError::NotRegistered)?;
        if owner.pid.instance() == self.me() {
            Ok(owner)
        } else {
            Err(NameError::OwnedElsewhere { owner: owner.pid.clone() })
        }
    }

    /// Publishes a claim greater than all that were seen.
    fn claim(
        &mut self,
        now: Duration,
        name: Key,
        pid: &AnyPid,
        metadata: Metadata,
        replaced: Option<Owner>,
        outbox: &mut Outbox,
    ) -> Result<(), NameError> {
        let known = replaced.as_ref().and_then(|_| self.names.get(&name));
        let moved_from = known.map(Claims::to_move_from).unwrap_or_default();
        let is_same = replaced.as_ref().is_some_and(|before| before.pid == *pid);
        // The successor inherits how long the name was held, and a little more: what it replaces may reach its next
        // level before it hears of this.
        let more = u8::from(!is_same);
        let level_min =
            replaced.as_ref().map_or(0, |before| self.level(before).saturating_add(more));
        let replaces = replaced.filter(|_| !is_same);
        let replaces = replaces.map(|before| (before.pid.instance().clone(), before.pid.serial()));
        let order = self.order + 1;
        let replaces = replaces.map(Box::new);
        let claim = Claim { order, level_min, replaces, metadata, moved_from };
        self.facts.put((pid.serial(), name.clone()), Some(Fact::Claim(claim.clone())))?;
        self.order = order;
        self.seniority.insert(now, order);
        let (mut before, me) = (None, Source::Direct(Arc::clone(self.facts.me())));
        self.change(now, &name, outbox, |claims| {
            before = claims.take_of(pid.instance());
            claims.insert(Owner::new(me, pid.clone(), claim));
        });
        // After the new claim, so that no node sees the name free in between.
        if let Some(before) = before {
            self.seniority.remove(before.claim.order);
            if before.pid != *pid {
                let _ = self.facts.put((before.pid.serial(), name), None);
            }
        }
        Ok(())
    }

    /// Takes a claim of this node back.
    fn withdraw(&mut self, now: Duration, fact: &FactKey, outbox: &mut Outbox) {
        if let Some(Fact::Claim(claim)) = self.facts.own().get(fact) {
            self.seniority.remove(claim.order);
        }
        // Removals are never too many.
        let _ = self.facts.put(fact.clone(), None);
        let pid = self.facts.me().pid(fact.0);
        self.change(now, &fact.1, outbox, |claims| claims.remove(&pid));
    }

    fn on_ended(&mut self, now: Duration, pid: &AnyPid, outbox: &mut Outbox) {
        if self.check_local(pid).is_ok() {
            let facts = self.facts.own().range(about(pid.serial()));
            let facts: Vec<_> = facts.map(|(fact, _)| fact.clone()).collect();
            facts.iter().for_each(|fact| self.withdraw(now, fact, outbox));
        } else {
            self.ended.insert(pid);
            let facts = self.facts.keys_of(pid.instance(), about(pid.serial()));
            let names: Vec<_> = facts.map(|(_, name)| name.clone()).collect();
            for name in names {
                self.change(now, &name, outbox, |claims| claims.remove(pid));
            }
        }
    }

    fn on_changed(&mut self, now: Duration, changed: Changed<FactKey, Fact>, outbox: &mut Outbox) {
        let Changed { home, key: (serial, name), value } = changed;
        match (serial, value) {
            (MARKS_OF, Some(Fact::Marks(marks))) => {
                self.marks.insert(home.instance().clone(), marks.bounded());
                self.look_again(now, outbox);
            }
            (MARKS_OF, _) => {}
            (LEFT_BY, fact) => {
                self.handoffs.note_left(&home, &name, fact.is_some());
                self.news.push(News::Values(name));
            }
            (MISSED_BY, fact) => self.sightings.on_missed(&mut self.facts, &home, &name, fact),
            (SIGHTED_BY, fact) => self.sightings.on_sighted(&home, &name, fact.is_some()),
            (SEEN_BY, value) => {
                let seen = if let Some(Fact::Seen(seen)) = value { seen } else { Vec::new() };
                self.on_seen(now, &home, &name, seen, outbox);
            }
            (serial, Some(Fact::Claim(claim))) => {
                let is_fault = claim.order.saturating_sub(self.order) > ORDER_JUMP_MAX;
                if !is_fault && !self.ended.has(home.instance(), serial) {
                    self.order = self.order.max(claim.order);
                    let source = Source::Direct(Arc::clone(&home));
                    let owner = Owner::new(source, home.pid(serial), claim.bounded());
                    let mut is_anew = false;
                    self.change(now, &name, outbox, |claims| {
                        is_anew = claims.shown().is_some_and(|shown| shown.pid == owner.pid);
                        claims.insert(owner);
                    });
                    self.news.extend(is_anew.then_some(News::Metadata(name)));
                }
            }
            (serial, _) => {
                let pid = home.pid(serial);
                self.change(now, &name, outbox, |claims| claims.remove_from(&home, &pid));
            }
        }
    }

    /// Another node has published what it sees of a name.
    fn on_seen(
        &mut self,
        now: Duration,
        by: &Arc<Home>,
        name: &Key,
        seen: Vec<Seen>,
        outbox: &mut Outbox,
    ) {
        self.heard_of.insert(name.clone());
        let me = self.me().clone();
        self.change(now, name, outbox, |claims| {
            claims.forget_seen(by);
            let of_others = seen.into_iter().take(SEEN_MAX).filter(|seen| seen.node != me);
            for Seen { node, serial, claim } in of_others {
                let pid = AnyPid::unbound(node, serial);
                claims.insert(Owner::new(Source::Seen(Arc::clone(by)), pid, claim.bounded()));
            }
        });
    }

    /// Compares all claims again that stand against each other: levels, or the connected nodes, have changed.
    fn look_again(&mut self, now: Duration, outbox: &mut Outbox) {
        let names = self.contested.keys().chain(&self.relayed).chain(&self.heard_of);
        let names: BTreeSet<Key> = names.cloned().collect();
        for name in names {
            self.change(now, &name, outbox, |_| {});
        }
    }

    /// How long a claim has stood, as far as this node knows.
    #[must_use]
    pub fn level(&self, owner: &Owner) -> u8 {
        let node = owner.pid.instance();
        let marks =
            if node == self.me() { Some(self.seniority.marks()) } else { self.marks.get(node) };
        let level = marks.map_or(0, |marks| marks.level(owner.claim.order));
        level.max(owner.claim.level_min)
    }

    /// Changes the claims to a name, and does everything that follows from it.
    fn change(
        &mut self,
        now: Duration,
        name: &Key,
        outbox: &mut Outbox,
        edit: impl FnOnce(&mut Claims),
    ) {
        let mut claims = self.names.get_mut(name).map(std::mem::take).unwrap_or_default();
        let before = claims.shown().map(|owner| (owner.pid.clone(), Arc::clone(owner.home())));
        edit(&mut claims);
        // What a third node says of a node that is connected is older than what that node says.
        let is_counted = |owner: &Owner| match &owner.source {
            Source::Direct(home) => !home.is_gone(),
            Source::Seen(by) => !by.is_gone() && self.facts.home(owner.pid.instance()).is_none(),
        };
        claims.sort(is_counted, |owner| (self.level(owner), owner.claim.order));
        let after = claims.owner().map(|owner| (owner.pid.clone(), Arc::clone(owner.home())));
        let is_same = match (&before, &after) {
            (Some((pid, by)), Some((other, by_other))) => pid == other && Arc::ptr_eq(by, by_other),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if !is_same {
            outbox.push(Output::Event(Event::Changed { name: name.clone(), owner: after }));
        }
        let beaten = claims.beaten(self.me()).cloned();
        self.note_contest(now, name, &claims);
        match self.names.get_mut(name) {
            Some(place) if !claims.is_empty() => *place = claims,
            Some(_) => drop(self.names.remove(name)),
            None if claims.is_empty() => {}
            None => drop(self.names.insert(name.clone(), claims)),
        }
        if !is_same {
            self.route_values(name);
        }
        if let Some(beaten) = beaten {
            self.yield_to_winner(now, name, &beaten, outbox);
        }
    }

    /// Withdraws a claim of this node that a greater one has beaten, and reports it.
    fn yield_to_winner(&mut self, now: Duration, name: &Key, own: &Owner, outbox: &mut Outbox) {
        let Some(winner) = self.whereis(name).cloned() else {
            return;
        };
        self.withdraw(now, &(own.pid.serial(), name.clone()), outbox);
        let is_moved = winner.claim.has_moved(own);
        let (name, loser, winner) = (name.clone(), own.pid.clone(), winner.pid);
        outbox.push(Output::Event(if is_moved {
            Event::Moved { name, from: loser, to: winner }
        } else {
            Event::Conflict { name, loser, winner }
        }));
    }

    /// Keeps what this node publishes about claims that stand against each other.
    fn note_contest(&mut self, now: Duration, name: &Key, claims: &Claims) {
        if claims.are_of_several_nodes() {
            self.contested.entry(name.clone()).or_insert(now);
        } else if !self.contested.is_empty() {
            self.contested.remove(name);
        }
        if !claims.has_seen() && !self.heard_of.is_empty() {
            self.heard_of.remove(name);
        }
        if self.relayed.contains(name) {
            let seen = |owner: &Owner| Seen {
                node: owner.pid.instance().clone(),
                serial: owner.pid.serial(),
                claim: Claim { level_min: self.level(owner), ..owner.claim.clone() },
            };
            // Whoever gets this knows this node's own claims.
            let of_others = claims.direct().filter(|owner| owner.pid.instance() != self.me());
            let seen: Vec<_> = of_others.take(SEEN_MAX).map(seen).collect();
            let is_over = seen.is_empty();
            // A node that owns too many facts tells the others nothing of this name.
            let fact = (!is_over).then_some(Fact::Seen(seen));
            let _ = self.facts.put((SEEN_BY, name.clone()), fact);
            if is_over {
                self.relayed.remove(name);
            }
        }
    }

    fn on_elapsed(&mut self, now: Duration, outbox: &mut Outbox) {
        if let Some(marks) = self.seniority.advance(now).cloned() {
            let _ = self.facts.put((MARKS_OF, Key::of("marks")), Some(Fact::Marks(marks)));
            self.look_again(now, outbox);
        }
        let is_due = |(_, since): &(&Key, &Duration)| **since + RELAY_AFTER <= now;
        let due = self.contested.iter().filter(is_due).map(|(name, _)| name.clone());
        let due: Vec<_> = due.filter(|name| !self.relayed.contains(name)).collect();
        for name in due {
            self.relayed.insert(name.clone());
            self.change(now, &name, outbox, |_| {});
        }
    }
}

impl Machine for State {
    type Event = Event;

    const FOLLOWS_REMOTE: bool = true;

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Outbox) {
        if self.on_handoff(now, &input, outbox) {
            return;
        }
        let changes = self.facts.changes(now, &input, outbox);
        self.sightings.handle(now, &mut self.facts, &input);
        match &input {
            Input::Ended(pid) => self.on_ended(now, pid, outbox),
            Input::Elapsed => self.on_elapsed(now, outbox),
            Input::Up { .. } => self.look_again(now, outbox),
            Input::Down(peer) => {
                self.marks.remove(peer);
                self.look_again(now, outbox);
            }
            Input::Received { .. } | Input::Refused(_) | Input::Leaving => {}
        }
        for changed in changes {
            self.on_changed(now, changed, outbox);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let not_relayed = |(name, _): &(&Key, &Duration)| !self.relayed.contains(*name);
        let relays = self.contested.iter().filter(not_relayed).map(|(_, at)| *at + RELAY_AFTER);
        let others = self.facts.deadline().into_iter().chain(self.seniority.deadline());
        relays.chain(others).chain(self.handoffs.deadline()).chain(self.sightings.deadline()).min()
    }

    fn on_open(&mut self) {
        self.handoffs.set_leaving(false);
    }

    fn has_left(&self) -> bool {
        !self.handoffs.is_sending()
    }

    fn taken(&self) -> u64 {
        self.handoffs.acknowledged()
    }

    fn holding(&self) -> Holding {
        self.facts.holding()
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.facts.lacks(peer)
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        self.facts.needs(peer)
    }
}

#[cfg(test)]
mod tests;
