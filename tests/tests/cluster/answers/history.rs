//! What the clients were told, and whether that was true.

#![expect(clippy::wildcard_enum_match_arm, reason = "each check concerns only some of the answers")]

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{Fallible, secs};

use super::clients::{CACHE, GROUP, SETTING, SETTINGS, VISITS};

const LIES_SHOWN: usize = 20;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Answer {
    /// This actor has the name: it was granted or returned, was named by a refusal, or has handled a message to the name.
    Owner {
        name: String,
        pid: AnyPid,
    },
    Taken {
        name: String,
    },
    Ticket(u64),
    /// The actor has joined the group.
    Member(AnyPid),
    /// A setting was read.
    Setting(Option<u64>),
    /// The counter was incremented.
    Counted,
    /// These nodes were connected when the key was written, and have it.
    Confirmed {
        key: String,
        by: Vec<NodeId>,
    },
    /// A key was absent after its confirmation.
    Unread(String),
    LoggedIn(String),
    LoggedOut(String),
    Failed(String),
    /// There is nothing to check.
    Nothing,
}

#[derive(Debug, Clone)]
struct Record {
    to: NodeId,
    answer: Answer,
    /// The nodes that had begun to stop by then.
    stopped: BTreeSet<NodeId>,
}

#[derive(Clone)]
pub(super) struct History(Arc<Mutex<State>>);

struct State {
    random: StdRng,
    round: u64,
    records: Vec<Record>,
    stopped: BTreeSet<NodeId>,
    used_keys: BTreeSet<String>,
}

impl History {
    pub(super) fn new(seed: u64) -> Self {
        let (round, records, stopped, used_keys) = Default::default();
        let random = StdRng::seed_from_u64(seed);
        Self(Arc::new(Mutex::new(State { random, round, records, stopped, used_keys })))
    }

    pub(super) fn random(&self, range: Range<u64>) -> u64 {
        self.0.lock().random.random_range(range)
    }

    pub(super) fn begin_round(&self) {
        self.0.lock().round += 1;
    }

    /// Returns one of the two keys of this round, or now and then one of an earlier round.
    pub(super) fn contested_key(&self) -> String {
        let latest = self.0.lock().round;
        let round = if self.random(0..4) == 0 { self.random(0..latest + 1) } else { latest };
        format!("{round}.{}", self.random(0..2))
    }

    pub(super) fn is_first_use(&self, key: &str) -> bool {
        self.0.lock().used_keys.insert(key.to_owned())
    }

    pub(super) fn note_stop(&self, node: &NodeId) {
        self.0.lock().stopped.insert(node.clone());
    }

    pub(super) fn record(&self, to: &Node, answer: Answer) {
        let mut state = self.0.lock();
        let stopped = state.stopped.clone();
        state.records.push(Record { to: to.name().clone(), answer, stopped });
    }

    pub(super) fn confirmed_by(&self, node: &NodeId) -> Vec<String> {
        let key_of = |record: &Record| match &record.answer {
            Answer::Confirmed { key, by } if by.contains(node) => Some(key.clone()),
            _ => None,
        };
        self.0.lock().records.iter().filter_map(key_of).collect()
    }

    /// Checks the answers against each other, and against what the remaining nodes have in the end.
    pub(super) async fn check(&self, nodes: &[Node]) -> Fallible {
        let (records, stopped) = {
            let state = self.0.lock();
            (state.records.clone(), state.stopped.clone())
        };
        let mut lies = contradictions(&records);

        let of_all = || nodes.iter().flat_map(|node| losses(node, &records, &stopped));
        let _ = until(secs(10), async || of_all().next().is_none()).await;
        lies.extend(of_all());

        if lies.is_empty() {
            Ok(())
        } else {
            Err(Vec::from_iter(lies.into_iter().take(LIES_SHOWN)).join("\n").into())
        }
    }
}

/// The answers that are wrong by themselves, or beside another one.
fn contradictions(records: &[Record]) -> BTreeSet<String> {
    let mut lies = BTreeSet::new();
    let mut owners = BTreeMap::<_, Vec<_>>::new();
    let mut tickets = BTreeSet::new();
    for Record { to, answer, stopped } in records {
        let lie = match answer {
            Answer::Owner { name, pid } => {
                // A name passes to another actor only with the stop of its owner's node.
                let earlier = owners.entry(name).or_default();
                let is_rival = |other: &&&AnyPid| **other != pid && !stopped.contains(other.node());
                let rival = earlier.iter().find(is_rival).filter(|_| !stopped.contains(pid.node()));
                let lie =
                    rival.map(|rival| format!("names: both {rival:?} and {pid:?} have had {name}"));
                earlier.push(pid);
                lie
            }
            Answer::Ticket(number) if !tickets.insert(number) => {
                Some(format!("singleton: ticket {number} was issued twice"))
            }
            Answer::Setting(value) if *value != Some(SETTING) => {
                Some(format!("cache: {to} has read a setting as {value:?}"))
            }
            Answer::Unread(key) => Some(format!("cache: {to} lacked the confirmed {key}")),
            // An operation may use a node that is stopping, or a name that has gone with it.
            Answer::Failed(error) if stopped.is_empty() => {
                Some(format!("an operation on {to} has failed: {error}"))
            }
            _ => None,
        };
        lies.extend(lie);
    }
    lies
}

/// The answers that a node's final state does not bear out.
fn losses(node: &Node, records: &[Record], stopped: &BTreeSet<NodeId>) -> Vec<String> {
    let (here, cache) = (node.name(), node.cache(CACHE).unwrap());
    let members = node.groups().members(GROUP);
    let answers = || records.iter().map(|record| &record.answer);

    let is_true = |answer: &&Answer| match answer {
        Answer::Owner { pid, .. } | Answer::Member(pid) if stopped.contains(pid.node()) => true,
        Answer::Owner { name, pid } => node.names().whereis(name).as_ref() == Some(pid),
        Answer::Taken { name } => !stopped.is_empty() || node.names().whereis(name).is_some(),
        Answer::Member(pid) => members.contains(pid),
        Answer::Confirmed { key, .. } => cache.contains(key),
        Answer::LoggedOut(key) => !cache.contains(key),
        Answer::LoggedIn(key) => {
            cache.contains(key) || answers().any(|other| *other == Answer::LoggedOut(key.clone()))
        }
        _ => true,
    };
    let untrue = answers().filter(|answer| !is_true(answer));
    let mut lies: Vec<_> =
        untrue.map(|answer| format!("in the end, {here} contradicts {answer:?}")).collect();

    let count = answers().filter(|answer| **answer == Answer::Counted).count() as i64;
    let counted = cache.get(VISITS).unwrap().unwrap_or(0_i64);
    if counted != count {
        lies.push(format!("cache: {here} has counted {counted} of {count} visits"));
    }
    for key in SETTINGS.into_iter().filter(|key| cache.get(key) != Ok(Some(SETTING))) {
        lies.push(format!("cache: a default has replaced {key} on {here}"));
    }
    lies
}
