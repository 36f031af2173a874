//! Runs a script (a "story") against a service's state machine, with two peers that connect and disconnect.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings_registry::internal::keyed::names::RELAY_REQUESTS_SINCE;
use starlings_replication::internal::proto::{Input, Machine, Output, batch};
use starlings_runtime::internal::services::PidForServices;
use starlings_runtime::{AnyPid, Incarnation, NodeInstance};

use super::handshake::instance;
use crate::parts;

/// The most wake-ups at one instant. A machine that needs more is assumed to spin forever.
const LOOKS_MAX: usize = 1000;

/// The names of the peers.
const PEERS: [&str; 2] = ["b@h", "c@h"];

/// A state machine, and the results of running a script against it.
pub(crate) struct Story<M: Machine> {
    pub(crate) machine: M,
    pub(crate) events: Vec<M::Event>,
    /// The number of messages that the machine did not understand.
    pub(crate) refused: usize,
    now: Duration,
    connected: BTreeSet<NodeInstance>,
    lives: Lives,
}

/// Which incarnations of a node a machine considers connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lives {
    /// The highest incarnation.
    Greatest,
    /// The incarnation that connected last, even if its clock was set back.
    Last,
    /// Every incarnation, until the machine is told that it is gone.
    Each,
}

/// Any pid of a node.
pub(crate) fn home(node: &str) -> AnyPid {
    AnyPid::unbound(instance(node), 0)
}

impl<M: Machine> Story<M> {
    /// Runs a script. Both peers connect, and each part of the input is one step. Finally the peers disconnect, and the
    /// machine does any remaining work.
    pub(crate) fn of(bytes: &[u8], machine: M) -> Self {
        Self::tell(bytes, machine, Lives::Greatest)
    }

    /// Like [`Story::of`], for a machine that treats incarnations differently.
    pub(crate) fn tell(bytes: &[u8], machine: M, lives: Lives) -> Self {
        let (events, connected) = Default::default();
        let mut story = Self { machine, events, refused: 0, now: Duration::ZERO, connected, lives };
        PEERS.iter().for_each(|peer| story.connect(home(peer)));
        parts(bytes).for_each(|part| story.step(part));
        for peer in story.connected.clone() {
            story.disconnect(&peer);
        }
        story.rest();
        for _ in 0..10 {
            let Some(next) = story.machine.deadline() else { break };
            story.now = next;
            story.rest();
        }
        story
    }

    /// The first byte selects the sender, how much time passes, and an event that happens first. The rest is a batch.
    fn step(&mut self, part: &[u8]) {
        let Some((head, bytes)) = part.split_first() else { return };
        let mut peer = instance(PEERS[usize::from(head & 1)]);
        peer.incarnation = Incarnation(peer.incarnation.0 + u64::from(head >> 1 & 1));
        self.now += Duration::from_millis([0, 200, 2_000, 10_000][usize::from(head >> 2 & 3)]);
        let home = AnyPid::unbound(peer.clone(), 0);
        match head >> 4 {
            1 => self.disconnect(&peer),
            2 => self.connect(home),
            3 => self.handle(Input::Refused(&peer)),
            4 => self.handle(Input::Ended(&home.sibling(1))),
            _ => {}
        }
        for message in batch::read(bytes).unwrap_or_default() {
            self.handle(Input::Received { from: &peer, message });
        }
        self.rest();
    }

    fn connect(&mut self, home: AnyPid) {
        let peer = home.instance().clone();
        let is_later = |life: &NodeInstance| life.node == peer.node && *life > peer;
        if self.lives != Lives::Greatest || !self.connected.iter().any(is_later) {
            self.connected.retain(|life| life.node != peer.node || self.lives == Lives::Each);
            self.connected.insert(peer);
        }
        self.handle(Input::Up { home, version: RELAY_REQUESTS_SINCE });
    }

    fn disconnect(&mut self, peer: &NodeInstance) {
        self.connected.remove(peer);
        self.handle(Input::Down(peer));
    }

    /// Wakes the machine until its deadline is in the future.
    fn rest(&mut self) {
        for _ in 0..LOOKS_MAX {
            if self.machine.deadline().is_none_or(|at| at > self.now) {
                return;
            }
            self.handle(Input::Elapsed);
        }
        panic!("its deadline stays in the past");
    }

    fn handle(&mut self, input: Input<'_>) {
        let mut outbox = Vec::new();
        self.machine.handle(self.now, input, &mut outbox);
        for output in outbox {
            match output {
                Output::Event(event) => self.events.push(event),
                Output::Refuse { .. } => self.refused += 1,
                Output::Send { to, bytes } => {
                    assert!(to.iter().all(|to| self.connected.contains(to)), "{to:?} are no peers");
                    assert!(batch::read(&bytes).is_ok_and(|messages| !messages.is_empty()));
                }
            }
        }
    }
}
