//! Fault injection, and the lifecycle of sessions.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings_runtime::NodeInstance;

use super::paths::{Rule, Session, Verdict, pair};
use super::{Identity, Input, InputOf, Machine, Node, Pending, World};

/// The longest delay before a session is opened on a working path.
const REDIAL_MAX: Duration = Duration::from_millis(500);

impl<M: Machine> World<M> {
    /// Cuts every path between `side` and the rest, both ways.
    pub fn partition(&mut self, side: &[usize]) {
        let inside: BTreeSet<usize> = side.iter().copied().collect();
        let outside: BTreeSet<usize> = (0..self.len()).filter(|n| !inside.contains(n)).collect();
        let verdict = Verdict::Cut;
        self.add_rule(Rule { from: inside.clone(), to: outside.clone(), verdict });
        self.add_rule(Rule { from: outside, to: inside, verdict });
    }

    /// Cuts the path from one node to another. The reverse direction stays open.
    pub fn cut_one_way(&mut self, from: usize, to: usize) {
        let (from, to) = (BTreeSet::from([from]), BTreeSet::from([to]));
        self.add_rule(Rule { from, to, verdict: Verdict::Cut });
    }

    /// Appends a rule, and ends the sessions on the paths that it cuts.
    pub fn add_rule(&mut self, rule: Rule) {
        self.trace.line(format_args!("{:?} {rule:?}", self.now));
        self.paths.rules.push(rule);
        let cut: Vec<_> = self.paths.sessions.keys().copied().collect();
        for key in cut {
            if !self.paths.is_whole(key) {
                self.end_session(key);
            }
        }
    }

    /// Removes all rules, after which the nodes reconnect.
    pub fn heal(&mut self) {
        self.trace.line(format_args!("{:?} heal", self.now));
        self.paths.rules.clear();
        for node in 0..self.len() {
            self.dial_from(node);
        }
    }

    /// Stops the loss and duplication of messages.
    pub fn stop_message_faults(&mut self) {
        self.paths.conditions.loss_permille = 0;
        self.paths.conditions.duplication_permille = 0;
    }

    /// Gives all later messages the same latency, so that they arrive in order, as on the real transport.
    pub fn stop_reordering(&mut self) {
        let conditions = &mut self.paths.conditions;
        if !conditions.ordered {
            conditions.latency_min = conditions.latency_max;
        }
    }

    /// Ends the session between two nodes, which then reconnect.
    pub fn drop_session(&mut self, one: usize, other: usize) {
        self.trace.line(format_args!("{:?} drop session {one} {other}", self.now));
        self.end_session(pair(one, other).0);
    }

    /// Stops a node immediately. Only its disk survives.
    pub fn crash(&mut self, node: usize) {
        self.trace.line(format_args!("{:?} crash {node}", self.now));
        if let (Some(slot), Some(remains)) = (self.nodes.get_mut(node), self.remains.get_mut(node))
            && let Some(node) = slot.take()
        {
            *remains = Some(node.machine);
        }
        for other in (0..self.len()).filter(|other| *other != node) {
            self.end_session(pair(node, other).0);
        }
    }

    /// Starts a new incarnation of a node that is down, under the same name.
    pub fn restart(&mut self, node: usize) {
        self.restart_as(node, Identity::Next);
    }

    /// Like [`World::restart`], with a choice of identity.
    pub fn restart_as(&mut self, node: usize, identity: Identity) {
        if self.machine(node).is_some() {
            return;
        }
        let Some(instance) = self
            .incarnations
            .get_mut(node)
            .and_then(|incarnations| incarnations.next(node, identity))
        else {
            return;
        };
        self.trace.line(format_args!("{:?} start {instance:?}", self.now));
        let (me, seed) = (instance.clone(), self.random.number());
        let machine = match self.remains.get_mut(node).and_then(Option::take) {
            Some(before) => M::recover(me, seed, before),
            None => M::new(me, seed),
        };
        let deadline = machine.deadline();
        if let Some(slot) = self.nodes.get_mut(node) {
            *slot = Some(Node { instance, machine, wake: 0 });
        }
        if let Some(at) = deadline {
            self.schedule(at.max(self.now), Pending::Wake { node, wake: 0 });
        }
        self.dial_from(node);
    }

    /// Whether `node` has been told of a session with `peer` and not of its end.
    #[must_use]
    pub fn is_connected(&self, node: usize, peer: usize) -> bool {
        let (key, side) = pair(node, peer);
        self.paths.sessions.get(&key).is_some_and(|s| s.up.get(side) == Some(&true))
    }

    /// Whether both nodes have been told of a session that still carries messages.
    #[must_use]
    pub fn is_linked(&self, node: usize, peer: usize) -> bool {
        self.paths.sessions.get(&pair(node, peer).0).is_some_and(|s| s.up == [true; 2] && !s.ended)
    }

    pub(super) fn is_up(&self, node: usize, peer: usize, number: u64) -> bool {
        let (key, _) = pair(node, peer);
        self.is_connected(node, peer)
            && self.paths.sessions.get(&key).is_some_and(|s| s.number == number)
    }

    fn dial_from(&mut self, node: usize) {
        for other in (0..self.len()).filter(|other| *other != node) {
            self.redial(pair(node, other).0);
        }
    }

    fn redial(&mut self, pair: (usize, usize)) {
        let at = self.now + self.random.between(Duration::ZERO, REDIAL_MAX);
        self.schedule(at, Pending::Dial { pair });
    }

    pub(super) fn dial(&mut self, pair: (usize, usize)) {
        let (Some(low), Some(high)) = (self.instance(pair.0), self.instance(pair.1)) else {
            return;
        };
        let incarnations = [low.clone(), high.clone()];
        if self.paths.sessions.contains_key(&pair) || !self.paths.is_whole(pair) {
            return;
        }
        self.paths.sessions_made += 1;
        let number = self.paths.sessions_made;
        let (least, most) = (self.paths.conditions.latency_min, self.paths.conditions.latency_max);
        let up_at = [(); 2].map(|()| self.now + self.random.between(least, most));
        for (side, at) in up_at.into_iter().enumerate() {
            self.schedule(at, Pending::Up { pair, number, side });
        }
        let session = Session {
            number,
            incarnations,
            up_at,
            up: [false; 2],
            ended: false,
            told: [false; 2],
            last_arrival: [Duration::ZERO; 2],
        };
        self.paths.sessions.insert(pair, session);
    }

    /// Ends a session. Nothing more can be sent, and each running side detects the end after its own delay.
    fn end_session(&mut self, pair: (usize, usize)) {
        let Some(session) = self.paths.sessions.get_mut(&pair) else {
            return;
        };
        let (number, incarnations, first) =
            (session.number, session.incarnations.clone(), !session.ended);
        session.ended = true;
        for (side, (node, incarnation)) in
            [pair.0, pair.1].into_iter().zip(&incarnations).enumerate()
        {
            if self.instance(node) != Some(incarnation) {
                self.session_down(pair, number, side);
            } else if first {
                let most = self.paths.conditions.detection_max;
                let at = self.now + self.random.between(Duration::ZERO, most);
                self.schedule(at, Pending::Down { pair, number, side });
            }
        }
    }

    pub(super) fn session_up(&mut self, pair: (usize, usize), number: u64, side: usize) {
        let Some(session) = self.paths.sessions.get_mut(&pair) else {
            return;
        };
        if session.number != number || session.ended {
            return;
        }
        if let Some(up) = session.up.get_mut(side) {
            *up = true;
        }
        self.announce(pair, side, Input::NodeUp);
    }

    pub(super) fn session_down(&mut self, pair: (usize, usize), number: u64, side: usize) {
        let Some(session) = self.paths.sessions.get_mut(&pair) else {
            return;
        };
        if session.number != number {
            return;
        }
        let told = session.told.get_mut(side).map(|told| std::mem::replace(told, true));
        let up = session.up.get_mut(side).map(|up| std::mem::replace(up, false));
        if told == Some(false) && up == Some(true) {
            self.announce(pair, side, Input::NodeDown);
        }
        if self.paths.sessions.get(&pair).is_some_and(|s| s.told == [true; 2]) {
            self.paths.sessions.remove(&pair);
            self.redial(pair);
        }
    }

    /// Notifies one side about its peer, unless that side's incarnation has crashed.
    fn announce(
        &mut self,
        pair: (usize, usize),
        side: usize,
        input: fn(NodeInstance) -> InputOf<M>,
    ) {
        let Some(session) = self.paths.sessions.get(&pair) else {
            return;
        };
        let [low, high] = session.incarnations.clone();
        let (node, incarnation, peer) =
            if side == 0 { (pair.0, low, high) } else { (pair.1, high, low) };
        if self.paths.conditions.announced && self.instance(node) == Some(&incarnation) {
            self.feed(node, input(peer));
        }
    }
}
