//! Two instances of a child do not keep running on connected nodes. At rest, each child runs exactly once, all nodes
//! resolve its name to that instance, and the shards are balanced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Input, Step, World};

use crate::machine::{Event, Node, Placer, Stage, name};

/// Tracks where each child runs.
#[derive(Debug, Default)]
pub(crate) struct SingleInstance {
    overlap_max: Duration,
    /// On which nodes a child runs, and since when.
    copies: BTreeMap<u16, BTreeMap<usize, Duration>>,
    doubled: BTreeSet<u16>,
    /// When each node last learned of a new session.
    up_at: BTreeMap<usize, Duration>,
}

impl SingleInstance {
    /// Allows two instances to overlap for `overlap_max`.
    #[must_use]
    pub(crate) fn within(overlap_max: Duration) -> Self {
        Self { overlap_max, ..Self::default() }
    }

    fn check_overlaps<P: Placer>(&self, world: &World<Node<P>>) -> Result<(), String> {
        let is_old = |since: &Duration| world.now() - *since > self.overlap_max;
        let nodes = || self.up_at.iter().filter(|(_, at)| is_old(at)).map(|(node, _)| *node);
        let pairs = nodes().flat_map(|one| nodes().map(move |other| [one, other]));
        for pair in pairs.filter(|[one, other]| one < other && world.is_linked(*one, *other)) {
            let since = |child: u16, node: usize| self.copies.get(&child)?.get(&node);
            let is_on_both =
                |child: &&u16| pair.iter().all(|it| since(**child, *it).is_some_and(is_old));
            if let Some(child) = self.doubled.iter().find(is_on_both) {
                return Err(format!("child {child} runs on the connected nodes {pair:?}"));
            }
        }
        Ok(())
    }
}

impl<P: Placer> Invariant<Node<P>> for SingleInstance {
    fn name(&self) -> &'static str {
        "single instance"
    }

    fn after_step(&mut self, world: &World<Node<P>>, step: &Step<Node<P>>) -> Result<(), String> {
        if let Input::NodeUp(_) = step.input {
            self.up_at.insert(step.node, step.at);
        }
        if !self.doubled.is_empty() {
            self.check_overlaps(world)?;
        }
        for event in &step.events {
            let (Event::Began(child) | Event::Ended(child)) = *event else { continue };
            let copies = self.copies.entry(child).or_default();
            copies.remove(&step.node);
            copies.extend((*event == Event::Began(child)).then_some((step.node, step.at)));
            self.doubled.remove(&child);
            self.doubled.extend((copies.len() > 1).then_some(child));
        }
        Ok(())
    }

    fn at_rest(&mut self, world: &World<Node<P>>) -> Result<(), String> {
        let nodes: Vec<_> =
            (0..world.len()).filter_map(|it| Some((it, world.machine(it)?))).collect();
        let staying = nodes.iter().filter(|(_, node)| node.cx.stage == Stage::Stays);
        let mut shares: BTreeMap<_, _> = staying.map(|(index, _)| (*index, 0)).collect();
        for child in 0..nodes.first().map_or(0, |(_, node)| node.cx.setup.children) {
            let running = nodes.iter().filter(|(_, node)| node.placer.instance(child).is_some());
            let places: Vec<_> = running.map(|(index, _)| *index).collect();
            let [place] = places[..] else {
                return Err(format!("child {child} runs on {places:?}"));
            };
            *shares.entry(place).or_default() += 1;
            for (index, node) in &nodes {
                let owner = node.placer.names().whereis(&name(child)).map(|it| it.pid.instance());
                if owner != world.instance(place) {
                    return Err(format!(
                        "child {child} runs on {place}, and {index} sees {owner:?}"
                    ));
                }
            }
        }
        let spread = shares.values().max().zip(shares.values().min());
        if P::REBALANCES && spread.is_some_and(|(most, least)| most - least > 1) {
            return Err(format!("the shares are {shares:?}"));
        }
        Ok(())
    }
}
