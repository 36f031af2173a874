//! A simulated cluster with tables, and the actions of its operator.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use starlings_replication::internal::proto::Machine as _;
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{NetworkConditions, Random, Step, World};

use crate::proto::State;
use crate::proto::row::Row;
use crate::proto::state::Status;
use crate::proto::tests::machine::{Command, Disk, Event, Node, WANTED};
use crate::proto::tests::serial::TablesSerial;

pub(super) const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

pub(super) struct Cluster {
    pub(super) world: World<Node>,
    pub(super) disk: Disk,
    /// The list of voters that nodes start with.
    pub(super) list: Vec<usize>,
    /// Whether the quorum may be lost, and the Raft group reformed.
    pub(super) may_lose_quorum: bool,
    /// The list of voters that each node last started with.
    lists: BTreeMap<usize, Vec<usize>>,
    /// The limit on replicas that nodes start with, if it is lower than usual.
    replicas_max: Option<usize>,
    numbers: u64,
    events: Rc<RefCell<Vec<Event>>>,
}

/// Records the events that callers receive.
struct Record(Rc<RefCell<Vec<Event>>>);

impl Invariant<Node> for Record {
    fn name(&self) -> &'static str {
        "record"
    }

    fn after_step(&mut self, _: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        self.0
            .borrow_mut()
            .extend(step.events.iter().filter(|it| !matches!(it, Event::Shown(..))).cloned());
        Ok(())
    }
}

impl Cluster {
    /// Starts `len` nodes, of which the first `voters` are voters.
    pub(super) fn new(
        label: &'static str,
        seed: u64,
        (len, voters): (usize, usize),
        conditions: NetworkConditions,
        disk: Disk,
        may_lose_quorum: bool,
    ) -> Self {
        Self::stopped(label, seed, (len, voters), conditions, disk, may_lose_quorum).started(None)
    }

    /// Like [`Cluster::new`], but no node runs until [`Cluster::started`].
    pub(super) fn stopped(
        label: &'static str,
        seed: u64,
        (len, voters): (usize, usize),
        conditions: NetworkConditions,
        disk: Disk,
        may_lose_quorum: bool,
    ) -> Self {
        let (mut world, events) = (World::new(label, seed, len, conditions), Rc::default());
        world.check(TablesSerial::new(may_lose_quorum));
        world.check(Record(Rc::clone(&events)));
        let (list, lists) = ((0..voters).collect(), BTreeMap::new());
        Self { world, disk, list, may_lose_quorum, lists, replicas_max: None, numbers: 0, events }
    }

    pub(super) fn started(mut self, replicas_max: Option<usize>) -> Self {
        self.replicas_max = replicas_max;
        (0..self.world.len()).for_each(|node| self.start(node, self.disk));
        self
    }

    pub(super) fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub(super) fn state(&self, node: usize) -> Option<&State> {
        self.world.machine(node)?.state()
    }

    pub(super) fn status(&self, node: usize) -> Option<Status> {
        self.state(node).map(State::status)
    }

    /// Returns the leader of the latest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let statuses = (0..self.world.len()).filter_map(|node| Some((node, self.status(node)?)));
        statuses
            .filter(|(_, it)| it.leader == Some(it.id))
            .max_by_key(|(_, it)| it.term)
            .map(|it| it.0)
    }

    pub(super) fn has_said(&self, is_it: impl Fn(&Event) -> bool) -> bool {
        self.events.borrow().iter().any(is_it)
    }

    /// Returns the numbers of committed writes and granted locks.
    pub(super) fn counts(&self) -> (usize, usize) {
        (
            self.count(|it| matches!(it, Event::Committed(..))),
            self.count(|it| matches!(it, Event::Granted(..))),
        )
    }

    pub(super) fn count(&self, is_it: impl Fn(&Event) -> bool) -> usize {
        self.events.borrow().iter().filter(|it| is_it(it)).count()
    }

    /// The nodes that should vote: those of the latest `SetVoters` that a running node has applied, or else the listed ones.
    pub(super) fn voters(&self) -> Vec<usize> {
        let snapshots = (0..self.world.len()).filter_map(|node| self.state(node)?.snapshot());
        let rows = snapshots.filter_map(|it| it.rows.get(WANTED, &[]).cloned());
        let wanted = rows.max_by_key(Row::version);
        wanted.map_or_else(
            || self.list.clone(),
            |row| row.value().iter().map(|it| (*it).into()).collect(),
        )
    }

    /// Starts a node, unless it is running.
    pub(super) fn start(&mut self, node: usize, disk: Disk) {
        if self.state(node).is_none() {
            self.world.restart(node);
            self.lists.insert(node, self.list.clone());
            self.world.command(node, Command::Boot(self.list.clone(), disk));
            if let Some(count) = self.replicas_max {
                self.world.command(node, Command::LimitReplicas(count));
            }
        }
    }

    /// Whether all nodes are running, know a leader, and agree that the voters are the listed nodes' current members.
    pub(super) fn is_whole(&self) -> bool {
        let statuses: Option<Vec<_>> =
            (0..self.world.len()).map(|node| self.status(node)).collect();
        let Some(statuses) = statuses else { return false };
        let mut voters: Vec<_> = self.voters().iter().map(|node| statuses[*node].id).collect();
        voters.sort_unstable();
        statuses.iter().all(|it| {
            it.config.voters == voters
                && it.config.new_voters.is_empty()
                && it.group == statuses[0].group
                && it.leader.is_some()
        })
    }

    /// Whether a node may lose its state. Unless `may_lose_quorum` is set, a quorum of voters must keep theirs.
    pub(super) fn may_forget(&self) -> bool {
        let has_one_list = self.lists.values().all(|list| *list == self.list);
        has_one_list && (self.may_lose_quorum || (self.list.len() >= 3 && self.is_whole()))
    }

    pub(super) fn crash(&mut self, node: usize) {
        if self.disk == Disk::Kept || self.may_forget() {
            self.world.crash(node);
        }
    }

    /// Runs until a condition holds or `within` has passed, and returns whether it holds.
    pub(super) fn until(&mut self, within: Duration, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.world.now() + within;
        while !holds(self) && self.world.now() < end {
            self.world.run_for(Duration::from_millis(20));
        }
        holds(self)
    }

    pub(super) fn expect(&mut self, what: &str, within: Duration, holds: impl Fn(&Self) -> bool) {
        if !self.until(within, holds) {
            self.world.fail("progress", &format!("not within {within:?}: {what}"));
        }
    }

    /// Shuts a node down gracefully, and starts it again.
    pub(super) fn restart_gracefully(&mut self, node: usize) {
        self.shut_down(node);
        self.start(node, self.disk);
    }

    /// Shuts a node down gracefully, and returns how long that took.
    pub(super) fn shut_down(&mut self, node: usize) -> Duration {
        let began = self.world.now();
        self.world.command(node, Command::Leave);
        self.until(secs(20), |it| it.has_left(node));
        self.world.crash(node);
        self.world.now() - began
    }

    pub(super) fn has_left(&self, node: usize) -> bool {
        self.state(node).is_none_or(State::has_left)
    }

    /// Simulates a mistake: restarts a node that has rows without its list of voters. Its next start has the list again.
    pub(super) fn restart_without_list(&mut self, node: usize) {
        let rows = self.state(node).and_then(State::snapshot);
        if self.disk == Disk::Kept
            && self.may_forget()
            && rows.is_some_and(|it| it.head.sessions.begun > 0)
        {
            let list = std::mem::take(&mut self.list);
            self.world.crash(node);
            self.start(node, Disk::Kept);
            self.list = list;
        }
    }

    /// Adds, removes or replaces `node` in the list of voters that nodes start with from now on.
    pub(super) fn change_list(&mut self, node: usize, random: &mut Random) {
        let is_settled = self.is_whole() && self.lists.values().all(|list| *list == self.list);
        let least = if self.disk == Disk::Kept { 1 } else { 3 };
        if !is_settled || self.may_lose_quorum || self.list.len() < least {
            return;
        }
        let other = random.index(self.world.len());
        match self.list.contains(&node) {
            true if self.list.len() > least => self.list.retain(|it| *it != node),
            true if self.list.len() > 1 && !self.list.contains(&other) => {
                self.list.retain(|it| *it != node);
                self.list.push(other);
            }
            true => {}
            false => self.list.push(node),
        }
    }

    /// Retries a write on a node until one is committed.
    pub(super) fn write(&mut self, node: usize) {
        for _ in 0..10 {
            let number = self.number();
            self.world.command(node, Command::Transfer(number, 0, 1));
            if self.until(secs(3), |it| {
                it.has_said(|it| matches!(it, Event::Committed(of, ..) if *of == number))
            }) {
                return;
            }
        }
        self.world.fail("progress", &format!("n{node} cannot write"));
    }

    /// Reforms the group unless it has a leader, and wipes the nodes that have halted or have the rows of another group.
    fn choose_survivor(&mut self) {
        let len = self.world.len();
        for node in 0..len {
            if self.leader().is_none() {
                self.world.command(node, Command::Reform);
                self.world.run_for(secs(2));
            }
        }
        let group = self.leader().and_then(|leader| self.status(leader)?.group);
        for node in 0..len {
            let has_halted = self.state(node).unwrap().halt().is_some();
            if has_halted || self.status(node).unwrap().group.is_some_and(|it| Some(it) != group) {
                self.world.crash(node);
                self.start(node, if self.disk == Disk::None { Disk::None } else { Disk::Wiped });
            }
        }
    }

    /// Ends all faults, upgrades all nodes, completes any change of voters, reforms the group if it was lost, and checks all invariants.
    pub(super) fn come_to_rest(&mut self) {
        let len = self.world.len();
        (0..len).for_each(|node| self.start(node, self.disk));
        self.world.heal();
        self.world.stop_message_faults();
        // Fragments that overtake each other are dropped, so with reordering a long entry may need dozens of attempts.
        self.world.stop_reordering();
        self.world.run_for(secs(15));
        for node in 0..len {
            if self.lists[&node] != self.list {
                self.restart_gracefully(node);
                self.world.run_for(secs(6));
            }
        }
        if !self.until(secs(45), Self::is_whole) && self.may_lose_quorum {
            self.choose_survivor();
        }
        self.expect("the group is complete", secs(30), Self::is_whole);
        (0..len).for_each(|node| self.write(node));
        self.world.run_for(secs(15));
        // Slow saves that were injected earlier may have delayed these writes.
        self.until(secs(15), |it| {
            let nodes = || (0..len).filter_map(|node| it.world.machine(node));
            let indexes = || nodes().filter_map(|node| Some(node.view()?.index));
            nodes().all(|node| !node.is_waiting()) && indexes().min() == indexes().max()
        });
        self.world.rest();
    }
}
