//! Process groups of one scope, after OTP's `pg`.
//!
//! A node publishes (own actor, group) with the metadata of the member as a fact; the members of a group are the
//! actors of all facts of all connected nodes. Groups do not conflict, so the members are the union.
//!
//! Readers look at each [`Group`] while this changes it.
//!
//! Invariant: each monitor's snapshot with its later events gives exactly [`State::members`].

mod members;
mod serials;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use starlings_replication::Holding;
use starlings_replication::proto::facts::{Changed, Facts, Home, TooManyFacts};
use starlings_replication::proto::subscriptions::{Subscriptions, TooMany};
use starlings_replication::proto::{Input, Machine, Output};
use starlings_runtime::{AnyPid, NodeInstance};

use super::ended::Ended;
use super::{FactKey, about};
use crate::key::{Key, Metadata};
pub use members::Members;

/// What happens to groups.
#[derive(Debug, Clone)]
pub enum Event {
    /// A group has members: here they can be read.
    Opened(Key, Arc<Group>),
    /// A group has no members any more, and does not exist.
    Closed(Key),
    /// A change that somebody follows.
    Changed {
        /// The group whose members have changed.
        group: Key,
        /// The actor that has joined or left.
        pid: AnyPid,
        /// What it did.
        change: Change,
        /// The monitors that are to get it.
        monitors: Vec<MonitorId>,
    },
    /// Look whether the subscribers of these monitors have room again.
    Lagging(Vec<MonitorId>),
}

/// Whether an actor joined or left a group. If an actor joins several times, only its first join and its last leave are
/// reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The actor became a member.
    Joined,
    /// The actor is no longer a member.
    Left,
}

/// Identifies a group monitor within one scope on one node. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MonitorId(u64);

/// There are too many monitors already.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", TooMany)]
pub struct TooManyMonitors;

/// Members of groups at one moment.
pub type Snapshot = Vec<(Key, AnyPid)>;

/// Where sends and events go.
pub type Outbox = Vec<Output<Event>>;

/// Why joining or leaving a group failed. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The actor belongs to another node, or to an earlier incarnation of this node.
    #[error(
        "the actor does not run on this node: join or leave the group on the node where the actor runs"
    )]
    NotLocal,
    /// The pid is not a member.
    #[error("the actor is not a member of the group")]
    NotJoined,
    /// See [`TooManyFacts`].
    #[error(transparent)]
    Full(#[from] TooManyFacts),
}

/// A group that has members, for readers.
#[derive(Debug, Default)]
pub struct Group {
    members: RwLock<Members>,
    /// How often a member was picked in turn.
    turns: AtomicUsize,
    /// The members as a list, as they were last asked for.
    list: Mutex<Option<(Members, Arc<[AnyPid]>)>>,
}

impl Group {
    /// The members at this moment.
    #[must_use]
    pub fn members(&self) -> Members {
        self.members.read().clone()
    }

    /// The same as a list, which is made anew after a change.
    #[must_use]
    pub fn list(&self) -> Arc<[AnyPid]> {
        let members = self.members();
        let mut list = self.list.lock();
        match &*list {
            Some((earlier, list)) if members.is_unchanged_since(earlier) => Arc::clone(list),
            Some(_) | None => {
                let made: Arc<[AnyPid]> = members.iter().collect();
                *list = Some((members, Arc::clone(&made)));
                made
            }
        }
    }

    /// A number that is greater by one each time.
    pub(crate) fn next_turn(&self) -> usize {
        self.turns.fetch_add(1, Ordering::Relaxed)
    }
}

/// The groups of one scope on one node.
#[derive(Debug)]
pub struct State {
    facts: Facts<FactKey, Metadata>,
    /// No group is empty.
    groups: BTreeMap<Key, Arc<Group>>,
    /// How often local members have joined, if more than once.
    joins: BTreeMap<FactKey, u32>,
    ended: Ended,
    monitors: Subscriptions<Key>,
    /// The serials of the living actors that [`State::retire`] has taken out of a group.
    retired: BTreeSet<u64>,
}

impl State {
    /// A scope without groups. `me` is any pid of this node.
    #[must_use]
    pub fn new(me: AnyPid) -> Self {
        let (groups, joins, ended, monitors) = Default::default();
        let facts = Facts::new(me);
        Self { facts, groups, joins, ended, monitors, retired: BTreeSet::new() }
    }

    /// Makes `pid` a member, or counts one join more. The last metadata counts.
    ///
    /// The caller sees to it that `pid` is alive, and that its end comes as an input.
    ///
    /// # Errors
    /// `NotLocal` and `Full`; nothing is changed.
    pub fn join(
        &mut self,
        group: Key,
        pid: &AnyPid,
        metadata: Metadata,
        outbox: &mut Outbox,
    ) -> Result<(), GroupError> {
        self.check_local(pid)?;
        let fact = (pid.serial(), group);
        let before = self.facts.own().len();
        self.facts.put(fact.clone(), Some(metadata.clone()))?;
        if self.facts.own().len() == before {
            let joins = self.joins.entry(fact.clone()).or_insert(1);
            *joins = joins.saturating_add(1);
        }
        self.add(&Arc::clone(self.facts.me()), fact, metadata, outbox);
        Ok(())
    }

    /// Takes one join back; after the last one `pid` is no member.
    ///
    /// # Errors
    /// `NotLocal` and `NotJoined`; nothing is changed.
    pub fn leave(
        &mut self,
        group: &Key,
        pid: &AnyPid,
        outbox: &mut Outbox,
    ) -> Result<(), GroupError> {
        self.check_local(pid)?;
        let fact = (pid.serial(), group.clone());
        if self.facts.own().get(&fact).is_none() {
            return if self.retired.contains(&fact.0) {
                Ok(())
            } else {
                Err(GroupError::NotJoined)
            };
        }
        match self.joins.get_mut(&fact) {
            Some(joins) if *joins > 2 => *joins -= 1,
            Some(_) => drop(self.joins.remove(&fact)),
            None => self.withdraw(fact, outbox),
        }
        Ok(())
    }

    /// Takes the members of this node that are about to end out of each group that has others. The other groups keep
    /// theirs: work that is under way may need them. Such a member can still leave, without an error.
    pub fn retire(&mut self, ends: &dyn Fn(&AnyPid) -> bool, outbox: &mut Outbox) {
        let mut has_others = BTreeMap::new();
        let goes = |(serial, group): &&FactKey| {
            let look = || self.members(group).iter().any(|pid| !ends(&pid));
            ends(&self.facts.me().pid(*serial))
                && *has_others.entry(group.clone()).or_insert_with(look)
        };
        let facts = self.facts.own().range(..).map(|(fact, _)| fact);
        for fact in facts.filter(goes).cloned().collect::<Vec<_>>() {
            self.retired.insert(fact.0);
            self.withdraw(fact, outbox);
        }
    }

    /// The members of a group, each once, in the order of pids.
    #[must_use]
    pub fn members(&self, group: &Key) -> Members {
        self.groups.get(group).map(|group| group.members()).unwrap_or_default()
    }

    /// All groups that have members, in order.
    pub fn groups(&self) -> impl Iterator<Item = &Key> {
        let groups = self.groups.iter();
        groups.filter(|(_, group)| !group.members.read().is_empty()).map(|(key, _)| key)
    }

    /// Begins to watch a group, or all of them, and returns who is a member of what at this moment. Every later
    /// change, and no earlier one, is an event for the monitor.
    ///
    /// # Errors
    /// [`TooManyMonitors`]; nothing is watched.
    pub fn monitor(
        &mut self,
        group: Option<Key>,
        subscriber: AnyPid,
        outbox: &mut Outbox,
    ) -> Result<(MonitorId, Snapshot), TooManyMonitors> {
        // Before: what is told of lost members is no news for this monitor.
        let snapshot = self.snapshot(group.as_ref(), outbox);
        let number = self.monitors.add(group, subscriber).map_err(|TooMany| TooManyMonitors)?;
        Ok((MonitorId(number), snapshot))
    }

    /// Ends a monitor; `false` if there is none. No later event names it.
    pub fn demonitor(&mut self, MonitorId(number): MonitorId) -> bool {
        self.monitors.remove(number)
    }

    /// The actor that gets the events of a monitor.
    #[must_use]
    pub fn subscriber(&self, MonitorId(number): MonitorId) -> Option<&AnyPid> {
        self.monitors.get(number).map(|subscription| &subscription.subscriber)
    }

    /// The subscriber did not take an event: it gets no more until it has room for a snapshot.
    pub fn lag(&mut self, MonitorId(number): MonitorId) {
        self.monitors.lag(number);
    }

    /// A new snapshot for a monitor whose subscriber was too slow.
    pub fn snapshot_for(
        &mut self,
        MonitorId(number): MonitorId,
        outbox: &mut Outbox,
    ) -> Option<(AnyPid, Snapshot)> {
        let subscription = self.monitors.get(number)?.clone();
        let snapshot = self.snapshot(subscription.topic.as_ref(), outbox);
        Some((subscription.subscriber, snapshot))
    }

    /// The subscriber took the snapshot, and gets events again.
    pub fn catch_up(&mut self, MonitorId(number): MonitorId) {
        self.monitors.catch_up(number);
    }

    /// The facts below the groups, for tests and inspection.
    #[must_use]
    pub const fn facts(&self) -> &Facts<FactKey, Metadata> {
        &self.facts
    }

    fn check_local(&self, pid: &AnyPid) -> Result<(), GroupError> {
        if pid.instance() == self.facts.me().instance() {
            Ok(())
        } else {
            Err(GroupError::NotLocal)
        }
    }

    fn snapshot(&mut self, group: Option<&Key>, outbox: &mut Outbox) -> Snapshot {
        let groups: Vec<Key> = match group {
            Some(group) => vec![group.clone()],
            None => self.groups.keys().cloned().collect(),
        };
        let mut snapshot = Vec::new();
        for group in groups {
            self.remove_lost(&group, outbox);
            let members = self.members(&group);
            snapshot.extend(members.iter().map(|pid| (group.clone(), pid)));
        }
        snapshot
    }

    /// Takes a fact of this node back.
    fn withdraw(&mut self, fact: FactKey, outbox: &mut Outbox) {
        self.joins.remove(&fact);
        // Removals are never too many.
        let _ = self.facts.put(fact.clone(), None);
        self.remove(&Arc::clone(self.facts.me()), fact, outbox);
    }

    fn on_ended(&mut self, pid: &AnyPid, outbox: &mut Outbox) {
        self.monitors.forget(pid);
        if self.check_local(pid).is_ok() {
            self.retired.remove(&pid.serial());
            let facts = self.facts.own().range(about(pid.serial()));
            let facts: Vec<_> = facts.map(|(fact, _)| fact.clone()).collect();
            facts.into_iter().for_each(|fact| self.withdraw(fact, outbox));
            return;
        }
        // Also if its node is not known yet: its facts may be on their way.
        self.ended.insert(pid);
        if let Some(home) = self.facts.home(pid.instance()).cloned() {
            let facts = self.facts.keys_of(pid.instance(), about(pid.serial()));
            let facts: Vec<_> = facts.cloned().collect();
            facts.into_iter().for_each(|fact| self.remove(&home, fact, outbox));
        }
    }

    fn on_changed(&mut self, changed: Changed<FactKey, Metadata>, outbox: &mut Outbox) {
        let Changed { home, key: fact, value } = changed;
        match value {
            Some(_) if self.ended.has(home.instance(), fact.0) => {}
            Some(metadata) => self.add(&home, fact, metadata, outbox),
            None => self.remove(&home, fact, outbox),
        }
    }

    fn add(
        &mut self,
        home: &Arc<Home>,
        (serial, group): FactKey,
        metadata: Metadata,
        outbox: &mut Outbox,
    ) {
        let mut found = self.groups.get(&group);
        if found.is_some_and(|found| found.members.read().has_lost_of(home.instance())) {
            self.remove_lost(&group, outbox);
            found = self.groups.get(&group);
        }
        let insert = |found: &Group| found.members.write().insert(home, serial, metadata);
        let is_news = match found {
            Some(found) => insert(found),
            None => {
                let made = Arc::<Group>::default();
                insert(&made);
                self.groups.insert(group.clone(), Arc::clone(&made));
                outbox.push(Output::Event(Event::Opened(group.clone(), made)));
                true
            }
        };
        if is_news {
            self.report(group, home.pid(serial), Change::Joined, outbox);
        }
    }

    fn remove(&mut self, home: &Arc<Home>, (serial, group): FactKey, outbox: &mut Outbox) {
        let Some(found) = self.groups.get(&group) else {
            return;
        };
        let is_removed = found.members.write().remove(home, serial);
        if is_removed {
            self.close_if_over(&group, outbox);
            self.report(group, home.pid(serial), Change::Left, outbox);
        }
    }

    /// Removes the members of lost nodes from one group. The other groups follow in slices.
    fn remove_lost(&mut self, group: &Key, outbox: &mut Outbox) {
        let Some(found) = self.groups.get(group) else {
            return;
        };
        let lost = found.members.write().take_lost();
        if !lost.is_empty() {
            self.close_if_over(group, outbox);
            lost.into_iter().for_each(|pid| self.report(group.clone(), pid, Change::Left, outbox));
        }
    }

    fn close_if_over(&mut self, group: &Key, outbox: &mut Outbox) {
        if self.groups.get(group).is_some_and(|found| found.members.read().is_over()) {
            self.groups.remove(group);
            outbox.push(Output::Event(Event::Closed(group.clone())));
        }
    }

    fn report(&self, group: Key, pid: AnyPid, change: Change, outbox: &mut Outbox) {
        let monitors = self.monitors.of(&group);
        if !monitors.is_empty() {
            let monitors = monitors.into_iter().map(MonitorId).collect();
            outbox.push(Output::Event(Event::Changed { group, pid, change, monitors }));
        }
    }

    fn look_for_room(&mut self, now: Duration, outbox: &mut Outbox) {
        if let Some(lagging) = self.monitors.lagging(now) {
            let lagging = lagging.into_iter().map(MonitorId).collect();
            outbox.push(Output::Event(Event::Lagging(lagging)));
        }
    }
}

impl Machine for State {
    type Event = Event;

    const FOLLOWS_REMOTE: bool = true;

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Outbox) {
        match &input {
            Input::Ended(pid) => self.on_ended(pid, outbox),
            Input::Elapsed => self.look_for_room(now, outbox),
            Input::Up { .. }
            | Input::Down(_)
            | Input::Received { .. }
            | Input::Refused(_)
            | Input::Leaving => {}
        }
        for changed in self.facts.changes(now, &input, outbox) {
            self.on_changed(changed, outbox);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.facts.deadline().into_iter().chain(self.monitors.deadline()).min()
    }

    fn holding(&self) -> Holding {
        self.facts.holding()
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.facts.lacks(peer)
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        let is_followed = !self.monitors.is_empty();
        self.facts.needs(peer) || (is_followed && self.facts.home(peer).is_some())
    }
}

#[cfg(test)]
mod tests;
