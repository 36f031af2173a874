//! A simulated world: nodes that share no memory, virtual time, and faults.
//!
//! The world runs [`Machine`]s. It controls time, the order of events, and the network paths between nodes; the machines
//! control everything else. All randomness comes from one seed, so the same seed produces the same run, which
//! [`World::trace_hash`] verifies.
//!
//! ```text
//!   command, crash, partition ...                      queue (time, insertion)
//!            │                                               │ next event
//!            ▼                                               ▼
//!          World ── Input ──▶ Machine::handle ── Output ──▶ paths ── arrivals ──▶ queue
//!                                                └── Event ──▶ invariants, caller
//! ```
//!
//! Each pair of nodes that can reach each other in both directions gets a session. Each side receives `NodeUp` after its
//! own delay and before any message of the session, and `NodeDown` after the last message. With
//! [`NetworkConditions::ordered`], the messages of a session arrive in order, and only those at its end can be lost.
//! Otherwise each message is delayed, lost or duplicated independently.

mod chaos;
mod machine;
mod paths;
mod random;
mod seeds;
mod sessions;
mod trace;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use starlings_runtime::{Incarnation, NodeId, NodeInstance};

pub use chaos::Chaos;
pub use machine::{Input, InputOf, Machine, Output, OutputOf};
pub use paths::{NetworkConditions, Rule, Verdict};
pub use random::Random;
pub use seeds::{run_all, seeds};

use crate::invariant::Invariant;
use paths::Paths;
use trace::Trace;

/// A run fails as a livelock if it takes more steps than this at one instant.
const STEPS_AT_ONE_INSTANT_MAX: u32 = 100_000;

/// A run fails as never coming to rest if it takes more steps than this in total.
const STEPS_MAX: u64 = 300_000;

/// What one node did at one instant.
#[derive(Debug)]
pub struct Step<M: Machine> {
    /// The virtual time of the step.
    pub at: Duration,
    /// The node's index.
    pub node: usize,
    /// The node's incarnation.
    pub instance: NodeInstance,
    /// The input that the node handled.
    pub input: InputOf<M>,
    /// The events that the node emitted.
    pub events: Vec<M::Event>,
}

/// A running node.
struct Node<M> {
    instance: NodeInstance,
    machine: M,
    /// Identifies the current wake-up in the queue. Earlier ones are ignored.
    wake: u64,
}

/// A scheduled event.
enum Pending<M: Machine> {
    Arrive {
        from: NodeInstance,
        sender: usize,
        to: NodeInstance,
        session: Option<u64>,
        message: M::Message,
    },
    Dial {
        pair: (usize, usize),
    },
    Up {
        pair: (usize, usize),
        number: u64,
        side: usize,
    },
    Down {
        pair: (usize, usize),
        number: u64,
        side: usize,
    },
    Wake {
        node: usize,
        wake: u64,
    },
}

/// A simulated cluster: its nodes, its network and its clock.
pub struct World<M: Machine> {
    label: &'static str,
    seed: u64,
    now: Duration,
    steps: u64,
    steps_at_now: u32,
    random: Random,
    /// `None` while a node is down.
    nodes: Vec<Option<Node<M>>>,
    /// The final state of each crashed node, from which its next incarnation recovers its disk.
    remains: Vec<Option<M>>,
    /// The identities that each node has had.
    incarnations: Vec<Incarnations>,
    queue: BTreeMap<(Duration, u64), Pending<M>>,
    inserted: u64,
    paths: Paths,
    trace: Trace,
    invariants: Vec<Box<dyn Invariant<M>>>,
}

impl<M: Machine> fmt::Debug for World<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("seed", &self.seed)
            .field("now", &self.now)
            .field("steps", &self.steps)
            .finish_non_exhaustive()
    }
}

impl<M: Machine> World<M> {
    /// Creates a world of `len` freshly started nodes. `label` is the name of the test.
    #[must_use]
    pub fn new(label: &'static str, seed: u64, len: usize, conditions: NetworkConditions) -> Self {
        let mut world = Self {
            label,
            seed,
            now: Duration::ZERO,
            steps: 0,
            steps_at_now: 0,
            random: Random::new(seed),
            nodes: (0..len).map(|_| None).collect(),
            remains: (0..len).map(|_| None).collect(),
            incarnations: vec![Incarnations::default(); len],
            queue: BTreeMap::new(),
            inserted: 0,
            paths: Paths::new(conditions),
            trace: Trace::new(),
            invariants: Vec::new(),
        };
        for node in 0..len {
            world.restart(node);
        }
        world
    }

    /// Checks `invariant` from here on.
    pub fn check(&mut self, invariant: impl Invariant<M> + 'static) {
        self.invariants.push(Box::new(invariant));
    }

    /// The number of nodes, running or not.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether there are no nodes at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The current virtual time.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.now
    }

    /// How many inputs were handled.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// A hash of everything that has happened.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.trace.hash()
    }

    /// The indices of the running nodes.
    #[must_use]
    pub fn alive(&self) -> Vec<usize> {
        (0..self.len()).filter(|node| self.machine(*node).is_some()).collect()
    }

    /// The state of a running node.
    #[must_use]
    pub fn machine(&self, node: usize) -> Option<&M> {
        self.nodes.get(node)?.as_ref().map(|node| &node.machine)
    }

    /// The current incarnation of a running node.
    #[must_use]
    pub fn instance(&self, node: usize) -> Option<&NodeInstance> {
        self.nodes.get(node)?.as_ref().map(|node| &node.instance)
    }

    /// Passes a command to a node and returns the resulting events. Returns none if the node is down.
    pub fn command(&mut self, node: usize, command: M::Command) -> Vec<M::Event> {
        self.feed(node, Input::Command(command))
    }

    /// Runs the simulation for `span` of virtual time.
    pub fn run_for(&mut self, span: Duration) {
        let until = self.now + span;
        while let Some(entry) = self.queue.first_entry() {
            if entry.key().0 > until {
                break;
            }
            let ((at, _), pending) = entry.remove_entry();
            if at > self.now {
                self.now = at;
                self.steps_at_now = 0;
            }
            self.happen(pending);
        }
        self.now = until;
    }

    /// Checks the invariants that must hold at rest. Call it after [`Chaos::end_faults`].
    pub fn rest(&mut self) {
        let mut invariants = std::mem::take(&mut self.invariants);
        for invariant in &mut invariants {
            if let Err(why) = invariant.at_rest(self) {
                self.fail(invariant.name(), &why);
            }
        }
        self.invariants = invariants;
    }

    /// Fails the run with a report: the seed, the step, the latest events, each node's state, and how to reproduce it.
    ///
    /// # Panics
    /// Always.
    pub fn fail(&self, invariant: &str, why: &str) -> ! {
        let nodes: String = (0..self.len())
            .map(|node| match (self.instance(node), self.machine(node)) {
                (Some(instance), Some(machine)) => {
                    format!("  {}#{}: {}\n", instance.node, instance.incarnation, machine.dump())
                }
                _ => format!("  n{node}@sim: down\n"),
            })
            .collect();
        panic!(
            "{invariant}: {why}\nseed {} step {} at {:?}, {:?}\nlast events:\n{}nodes:\n{nodes}\
             reproduce: STARLINGS_SEED={} cargo test --workspace --lib {} -- --include-ignored\n",
            self.seed,
            self.steps,
            self.now,
            self.paths.conditions,
            self.trace.tail(),
            self.seed,
            self.label,
        );
    }

    fn happen(&mut self, pending: Pending<M>) {
        match pending {
            Pending::Arrive { from, sender, to, session, message } => {
                let Some(node) = self.index_of(&to) else {
                    return;
                };
                if session.is_none_or(|number| self.is_up(node, sender, number)) {
                    self.feed(node, Input::Received { from, message });
                }
            }
            Pending::Dial { pair } => self.dial(pair),
            Pending::Up { pair, number, side } => self.session_up(pair, number, side),
            Pending::Down { pair, number, side } => self.session_down(pair, number, side),
            Pending::Wake { node, wake } => {
                let valid = |node: &Node<M>| node.wake == wake;
                if self.nodes.get(node).and_then(Option::as_ref).is_some_and(valid) {
                    self.feed(node, Input::Elapsed);
                }
            }
        }
    }

    /// Passes one input to a node, sends its outgoing messages, and checks the invariants.
    fn feed(&mut self, index: usize, input: InputOf<M>) -> Vec<M::Event> {
        let Some(Some(node)) = self.nodes.get_mut(index) else {
            return Vec::new();
        };
        let mut outputs = Vec::new();
        node.machine.handle(self.now, input.clone(), &mut outputs);
        node.wake += 1;
        let (instance, wake, deadline) =
            (node.instance.clone(), node.wake, node.machine.deadline());
        self.trace.line(format_args!("{:?} n{index}#{} {input:?}", self.now, instance.incarnation));
        let mut events = Vec::new();
        for output in outputs {
            match output {
                Output::Send { to, message } => self.send(index, &instance, to, message),
                Output::Event(event) => events.push(event),
            }
        }
        if !events.is_empty() {
            self.trace.line(format_args!("    -> {events:?}"));
        }
        if let Some(at) = deadline {
            self.schedule(at.max(self.now), Pending::Wake { node: index, wake });
        }
        self.steps += 1;
        self.steps_at_now += 1;
        let step = Step { at: self.now, node: index, instance, input, events };
        self.check_step(&step);
        step.events
    }

    fn check_step(&mut self, step: &Step<M>) {
        if self.steps_at_now > STEPS_AT_ONE_INSTANT_MAX {
            self.fail("livelock", "time does not move on");
        }
        if self.steps > STEPS_MAX {
            self.fail("livelock", "it does not come to rest");
        }
        let mut invariants = std::mem::take(&mut self.invariants);
        for invariant in &mut invariants {
            if let Err(why) = invariant.after_step(self, step) {
                self.fail(invariant.name(), &why);
            }
        }
        self.invariants = invariants;
    }

    fn send(&mut self, sender: usize, from: &NodeInstance, to: NodeInstance, message: M::Message) {
        let Some(receiver) = self.index_of_name(&to.node) else {
            return;
        };
        let arrivals = self.paths.arrivals(self.now, (sender, receiver), &mut self.random);
        for (at, session) in arrivals {
            let (from, to, message) = (from.clone(), to.clone(), message.clone());
            self.schedule(at, Pending::Arrive { from, sender, to, session, message });
        }
    }

    fn schedule(&mut self, at: Duration, pending: Pending<M>) {
        self.inserted += 1;
        self.queue.insert((at, self.inserted), pending);
    }

    fn index_of(&self, instance: &NodeInstance) -> Option<usize> {
        (0..self.len()).find(|node| self.instance(*node) == Some(instance))
    }

    fn index_of_name(&self, name: &NodeId) -> Option<usize> {
        let text = name.as_str().strip_prefix('n')?.strip_suffix("@sim")?;
        let (text, _) = text.split_once('-').unwrap_or((text, ""));
        text.parse().ok().filter(|node| *node < self.len())
    }
}

/// The identity with which a node restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Identity {
    /// The same name, with a higher incarnation.
    Next,
    /// The same name, but the clock was set back, so the incarnation is lower than all earlier ones.
    ClockSetBack,
    /// A name that no node has had.
    Renamed,
}

/// The identities that a node has had.
#[derive(Debug, Clone)]
struct Incarnations {
    renamed: u64,
    first: u64,
    last: u64,
}

impl Default for Incarnations {
    fn default() -> Self {
        Self { renamed: 0, first: 1000, last: 999 }
    }
}

impl Incarnations {
    fn next(&mut self, node: usize, identity: Identity) -> Option<NodeInstance> {
        let incarnation = match identity {
            Identity::Next | Identity::Renamed => {
                self.last += 1;
                self.last
            }
            Identity::ClockSetBack => {
                self.first -= 1;
                self.first
            }
        };
        self.renamed += u64::from(identity == Identity::Renamed);
        let name = match self.renamed {
            0 => format!("n{node}@sim"),
            renamed => format!("n{node}-{renamed}@sim"),
        };
        Some(NodeInstance { node: name.parse().ok()?, incarnation: Incarnation(incarnation) })
    }
}

#[cfg(test)]
mod tests;
