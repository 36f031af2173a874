//! The tables of a Raft group have one history, and every answer to a caller is consistent with it.

use std::collections::{BTreeMap, BTreeSet};

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::proto::row::Row;
use crate::proto::tests::machine::{DONE, Event, LOCKS, Node};
use crate::proto::wire::{Group, MemberId};
use crate::proto::{State, View};

/// Checks that there is one log and one leader for each term, that writes are applied once or never as their callers were
/// told, that fresh reads are linearizable, that a lock has one holder at a time, and that no replica drops a write to
/// follow another group.
#[derive(Debug, Default)]
pub(crate) struct TablesSerial {
    /// Whether a quorum of voters may lose their state, so that a new Raft group replaces the old one.
    may_lose_quorum: bool,
    groups: BTreeMap<(u64, u64, u64), History>,
    refused: BTreeSet<u64>,
    /// For each write, when the latest Raft group had begun at the time of its request.
    asked: BTreeMap<u64, u64>,
    /// For each fresh read, the last entry of each group that any node had seen when the read began.
    reads: BTreeMap<u64, BTreeMap<(u64, u64, u64), u64>>,
}

#[derive(Debug, Default)]
struct History {
    hashes: BTreeMap<u64, u64>,
    leaders: BTreeMap<u64, MemberId>,
    committed: BTreeMap<u64, u64>,
    tokens: BTreeMap<u8, u64>,
}

const fn key(group: &Group) -> (u64, u64, u64) {
    (group.family, group.began, group.salt)
}

fn check(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why()) }
}

impl TablesSerial {
    /// Set `may_lose_quorum` for a run in which a quorum of voters may lose their state.
    #[must_use]
    pub(crate) fn new(may_lose_quorum: bool) -> Self {
        Self { may_lose_quorum, ..Self::default() }
    }

    fn of(&mut self, group: &Group) -> &mut History {
        self.groups.entry(key(group)).or_default()
    }

    fn on_event(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::Shown(group, index, hash, sum) => {
                let first = *self.of(group).hashes.entry(*index).or_insert(*hash);
                check(first == *hash, || format!("two copies differ after the entry {index}"))?;
                check(*sum == 0, || {
                    format!("the balances, or the counter and its additions, are off by {sum}")
                })
            }
            Event::Leads(group, term, id) => {
                check(self.of(group).leaders.entry(*term).or_insert(*id) == id, || {
                    format!("two lead the term {term}")
                })
            }
            Event::Committed(number, group, index) => {
                self.of(group).committed.insert(*number, *index);
                let used = self.groups.values().filter(|it| !it.committed.is_empty()).count();
                check(self.may_lose_quorum || used == 1, || {
                    "two groups have acknowledged writes".to_owned()
                })
            }
            Event::Asked(number) => {
                let latest = self.groups.keys().map(|(_, began, _)| *began).max();
                self.asked.extend(latest.map(|began| (*number, began)));
                Ok(())
            }
            Event::Refused(number) => {
                check(self.refused.insert(*number), || format!("{number} is answered twice"))
            }
            Event::Reads(number) => {
                let seen = self
                    .groups
                    .iter()
                    .map(|(group, it)| (*group, it.hashes.keys().last().copied().unwrap_or(0)));
                self.reads.insert(*number, seen.collect());
                Ok(())
            }
            Event::Fresh(number, Some((group, index))) => {
                let seen = self
                    .reads
                    .remove(number)
                    .and_then(|seen| seen.get(&key(group)).copied())
                    .unwrap_or(0);
                check(seen <= *index, || {
                    format!("a fresh read has seen {index}, and somebody {seen} before it")
                })
            }
            Event::Granted(lock, group, index) => {
                let before = self.of(group).tokens.insert(*lock, *index);
                check(before < Some(*index), || {
                    format!("the token of {lock} is {index}, after {before:?}")
                })
            }
            Event::Forgotten(number) => {
                check(self.may_lose_quorum, || format!("the outcome of {number} is forgotten"))
            }
            Event::Dropped(number) => Err(format!("a copy has dropped the write {number}")),
            Event::RemovedItself => {
                Err("a leader has appended a configuration without itself".to_owned())
            }
            Event::BrokeRule(rule) => Err(format!("this does not hold: {rule}")),
            Event::DiscardedRows => {
                Err("a node has discarded its rows before it had their replacement".to_owned())
            }
            Event::Unknown(_)
            | Event::Fresh(..)
            | Event::Lost(_)
            | Event::Reformed(_)
            | Event::VotersPlanned(_) => Ok(()),
        }
    }

    fn check_answers(&mut self, View { rows, group, .. }: &View) -> Result<(), String> {
        let version = |number: &u64| rows.get(DONE, &number.to_be_bytes()).map(Row::version);
        // A reform commits the survivor's whole log, which may have a write that the lost voters replaced and then refused.
        let is_reformed_since = |number| {
            self.may_lose_quorum && self.asked.get(number).is_some_and(|began| *began < group.began)
        };
        let mut refused = self.refused.iter().filter(|number| !is_reformed_since(*number));
        if let Some(number) = refused.find(|number| version(number).is_some()) {
            return Err(format!("{number} was refused, and is applied"));
        }
        let may_lose_quorum = self.may_lose_quorum;
        let histories = self.groups.iter().filter(|(of, _)| !may_lose_quorum || **of == key(group));
        histories.flat_map(|(_, history)| &history.committed).try_for_each(|(number, index)| {
            check(version(number) == Some(*index), || {
                format!("{number} was committed at {index}, and is at {:?}", version(number))
            })
        })
    }
}

impl Invariant<Node> for TablesSerial {
    fn name(&self) -> &'static str {
        "tables are serial"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        step.events.iter().try_for_each(|event| self.on_event(event))?;
        let mut held = BTreeSet::new();
        for (lock, group) in (0..world.len())
            .filter_map(|node| world.machine(node))
            .flat_map(|node| node.holds(step.at))
        {
            check(held.insert((lock, key(&group))), || format!("two hold the lock {lock}"))?;
        }
        Ok(())
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        let nodes: Vec<_> =
            world.alive().into_iter().filter_map(|node| world.machine(node)).collect();
        let held = nodes.iter().flat_map(|node| node.holds(world.now())).count();
        let mut seen = BTreeSet::new();
        for node in nodes {
            check(!node.is_waiting(), || "a caller waits".to_owned())?;
            if node.state().is_some_and(State::is_guest) {
                continue;
            }
            let view = node.view().ok_or("a node shows no rows")?;
            let locks = view.rows.table(LOCKS).map_or(0, |table| table.rows.len());
            check(locks == held, || format!("{locks} locks are taken, and {held} held"))?;
            self.check_answers(view)?;
            seen.insert((key(&view.group), view.index));
        }
        check(seen.len() == 1, || format!("the copies are at {seen:?}"))
    }
}
