//! Each value that a child hands off is read by another instance, and none is left behind in the name registry.
//!
//! A value may be lost if its node is killed, or shuts down without reaching a candidate that keeps running.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_runtime::NodeInstance;
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Input, Step, World};

use crate::machine::{Command, Event, Node, Placer, Stage};

/// How long a node needs to learn of a candidate. This is more than a round trip.
const KNOWN_AFTER: Duration = Duration::from_millis(200);

/// Tracks each handoff value until it is read.
#[derive(Debug, Default)]
pub(crate) struct ValuesKept {
    /// Whether a value may arrive twice, or as an event after `init`.
    has_faults: bool,
    /// Whether messages take so long that a shutdown may not wait for them.
    is_slow: bool,
    /// For each child, the values that no instance has read and that were not lost for a permitted reason.
    unread: BTreeMap<u16, BTreeSet<u64>>,
    /// For each node that is shutting down, the candidates that have kept running and stayed reachable since then.
    reached: BTreeMap<usize, Vec<usize>>,
    /// When each node connected to a peer, or when that peer became a candidate, if that was later.
    met_at: BTreeMap<(usize, NodeInstance), Duration>,
}

impl ValuesKept {
    /// Without faults, each value must be read exactly once, by `init`. On a slow or lossy network, a shutdown may give
    /// up.
    #[must_use]
    pub(crate) fn new(has_faults: bool, is_slow: bool) -> Self {
        Self { has_faults, is_slow, ..Self::default() }
    }

    fn note_reach<P: Placer>(&mut self, world: &World<Node<P>>, step: &Step<Node<P>>) {
        if let Input::NodeUp(peer) = &step.input {
            self.met_at.insert((step.node, peer.clone()), step.at);
        } else if let Input::Command(Command::Begin) = step.input {
            let of_it = self.met_at.iter_mut().filter(|((_, peer), _)| *peer == step.instance);
            of_it.for_each(|(_, at)| *at = step.at);
        } else if let Input::Command(Command::Leave) = step.input {
            let met_at = |peer| self.met_at.get(&(step.node, world.instance(peer)?.clone()));
            let mut known = world.alive();
            known.retain(|peer| met_at(*peer).is_some_and(|at| *at + KNOWN_AFTER <= step.at));
            self.reached.entry(step.node).or_insert(known);
        } else if let Input::Command(Command::Kill) = step.input {
            self.reached.remove(&step.node);
        }
        let stays = |node| world.machine(node).is_some_and(|it| it.cx.stage == Stage::Stays);
        for (node, peers) in &mut self.reached {
            peers.retain(|peer| stays(*peer) && world.is_linked(*node, *peer));
        }
    }
}

impl<P: Placer> Invariant<Node<P>> for ValuesKept {
    fn name(&self) -> &'static str {
        "values are kept"
    }

    fn after_step(&mut self, world: &World<Node<P>>, step: &Step<Node<P>>) -> Result<(), String> {
        self.note_reach(world, step);
        let reaches = self.reached.get(&step.node).is_some_and(|peers| !peers.is_empty());
        for event in &step.events {
            match *event {
                Event::Left(child, value) => {
                    self.unread.entry(child).or_default().insert(value);
                }
                Event::Read(child, value) | Event::Late(child, value) => {
                    let is_first = self.unread.entry(child).or_default().remove(&value);
                    if !self.has_faults && (!is_first || *event == Event::Late(child, value)) {
                        return Err(format!("a value comes twice, or late: {event:?}"));
                    }
                }
                Event::Stranded(child) if self.is_slow || !reaches => {
                    self.unread.remove(&child);
                }
                Event::Began(_)
                | Event::Ended(_)
                | Event::Dropped(..)
                | Event::Stranded(_)
                | Event::Sent(_)
                | Event::Returned(_)
                | Event::Counted(_) => {}
            }
        }
        Ok(())
    }

    fn at_rest(&mut self, world: &World<Node<P>>) -> Result<(), String> {
        if let Some((child, values)) = self.unread.iter().find(|(_, values)| !values.is_empty()) {
            return Err(format!("values of child {child} are lost: {values:?}"));
        }
        for node in (0..world.len()).filter_map(|node| world.machine(node)) {
            let names = node.placer.names();
            let awaited =
                names.names().map(|(name, _)| name).filter(|it| names.expected(it).is_some());
            if let Some(name) = names.names_with_values().chain(awaited).next() {
                return Err(format!("values of {name} are left behind"));
            }
        }
        Ok(())
    }
}
