//! One node's facts and their replica on another node, while messages are lost, delayed, duplicated and refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::facts::{Changed, Facts, Home};
use starlings_replication::internal::proto::{Input, Output, batch};

use super::story::home;

/// A generous limit on the loss-free rounds until both nodes have nothing left to send.
const ROUNDS_MAX: usize = 100;

struct Node {
    name: &'static str,
    facts: Facts<u8, u8>,
    /// This node's replica of the other node's facts. A removal that belongs to an earlier replica is ignored.
    copy: BTreeMap<u8, (Arc<Home>, u8)>,
    /// Everything that the node has sent in this session. A lane keeps the order, so messages from before the session
    /// arrive earlier or not at all.
    sent: Vec<Bytes>,
}

impl Node {
    fn new(name: &'static str) -> Self {
        let (copy, sent) = Default::default();
        Self { name, facts: Facts::new(home(name)), copy, sent }
    }

    /// Handles an input, and returns the messages to send, which may be lost.
    fn handle(&mut self, now: Duration, input: &Input<'_>) -> Vec<Bytes> {
        let (mut outbox, mut sends) = (Vec::new(), Vec::new());
        assert!(self.facts.handle(now, input, &mut outbox), "all messages belong to the facts");
        for output in outbox {
            match output {
                Output::Send { bytes, .. } => sends.push(bytes),
                Output::Refuse { why, .. } => panic!("{why}"),
                Output::Event(Changed { home, key, value: Some(value) }) => {
                    self.copy.insert(key, (home, value));
                }
                Output::Event(Changed { home, key, value: None }) => {
                    self.copy.retain(|of, (by, _)| *of != key || !Arc::ptr_eq(by, &home));
                }
            }
        }
        self.sent.extend(sends.iter().cloned());
        sends
    }

    /// Tells this node of a new session, possibly without telling it that the previous one was lost.
    fn meet(&mut self, now: Duration, far: &str, is_lost: bool) {
        let far = home(far);
        if is_lost {
            self.handle(now, &Input::Down(far.instance()));
        }
        self.handle(now, &Input::Up { home: far, version: 1 });
        self.sent.clear();
    }

    fn knows_all_of(&self, far: &Self) {
        let facts: Vec<_> = far.facts.own().range(..).map(|(key, value)| (*key, *value)).collect();
        let copy = self.copy.iter().map(|(key, (_, value))| (*key, *value));
        assert!(copy.eq(facts.iter().copied()), "{} knows {:?}", self.name, self.copy);
        let far = home(far.name);
        let keys = self.facts.keys_of(far.instance(), ..);
        assert!(keys.eq(facts.iter().map(|(key, _)| key)));
        assert!(!self.facts.lacks(far.instance()), "all has arrived at {}", self.name);
    }

    fn receive(&mut self, now: Duration, from: &str, bytes: &Bytes) {
        let from = home(from);
        for message in batch::read(bytes).expect("a batch") {
            self.handle(now, &Input::Received { from: from.instance(), message });
        }
    }
}

/// Each pair of bytes is a step: an action, and the fact or the amount of time that it applies to.
pub fn run(bytes: &[u8]) {
    let mut nodes = [Node::new("a@h"), Node::new("b@h")];
    let mut now = Duration::ZERO;
    // Which nodes have not yet learned of the current session.
    let mut behind = [true; 2];
    for step in bytes.as_chunks::<2>().0 {
        let (at, with) = (usize::from(step[0] & 1), step[1]);
        let far = nodes[1 - at].name;
        match step[0] >> 1 & 7 {
            0 | 1 => drop(nodes[at].facts.put(with & 15, Some(with >> 4))),
            2 => drop(nodes[at].facts.put(with & 15, None)),
            3 => now += Duration::from_millis(u64::from(with) * 10),
            4 => send(&mut nodes, at, now),
            // Everything that the node sends is lost or refused.
            5 => {
                let lost = nodes[at].handle(now, &Input::Elapsed);
                for _ in lost.iter().filter(|_| with & 1 == 1) {
                    nodes[at].handle(now, &Input::Refused(home(far).instance()));
                }
            }
            // An earlier message arrives late, or again.
            6 => {
                let late = nodes[1 - at].sent.get(usize::from(with)).cloned();
                late.iter().for_each(|late| nodes[at].receive(now, far, late));
            }
            _ => {
                if !std::mem::take(&mut behind[at]) {
                    behind[1 - at] = true;
                }
                nodes[at].meet(now, far, with & 1 == 1);
            }
        }
    }
    for at in [0, 1] {
        if behind[at] {
            let far = nodes[1 - at].name;
            nodes[at].meet(now, far, true);
        }
    }
    agree(&mut nodes, now);
}

/// Delivers everything that a node has to send.
fn send(nodes: &mut [Node; 2], at: usize, now: Duration) {
    for sent in nodes[at].handle(now, &Input::Elapsed) {
        let from = nodes[at].name;
        nodes[1 - at].receive(now, from, &sent);
    }
}

/// Runs without loss, and checks that both replicas converge and both nodes stop sending.
fn agree(nodes: &mut [Node; 2], mut now: Duration) {
    for _ in 0..ROUNDS_MAX {
        let due = nodes.iter().filter_map(|node| node.facts.deadline()).min();
        let Some(due) = due else {
            return [0, 1].into_iter().for_each(|at| nodes[at].knows_all_of(&nodes[1 - at]));
        };
        now = now.max(due);
        [0, 1].into_iter().for_each(|at| send(nodes, at, now));
    }
    panic!("they never fall silent");
}
