//! Simulated byte streams. They deliver in order, and can be delayed, stalled in one direction, closed or reset.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::time::Duration;

use starlings_runtime::{Incarnation, NodeId, NodeInstance};
use starlings_simulator::world::Random;

use super::node::{ConnectionId, Input, Message, Node, Output};
use super::oracle::Oracle;
use crate::proto::session::Ending;

/// A run fails as a livelock if it takes more steps than this at one instant.
const STEPS_AT_ONE_INSTANT_MAX: u32 = 100_000;

/// The largest offset between the clocks of two nodes. Each clock counts from its own start.
const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(1 << 20);

#[derive(Debug)]
enum Event {
    /// An item arrives at one end of a connection. End 0 is the dialer, and end 1 the listener.
    Arrive(ConnectionId, usize, u32, Item),
    Wake(usize, NodeInstance),
}

#[derive(Debug, Clone)]
enum Item {
    Opened,
    Message(Message),
    End(Ending),
}

#[derive(Debug)]
struct Connection {
    ends: [(usize, Incarnation); 2],
    /// When the last item towards each end arrives.
    last: [Duration; 2],
    /// The items that are waiting for a stalled path.
    held: [Vec<Item>; 2],
    is_closed: [bool; 2],
    /// Whether this connection alone carries nothing, until the network is healed.
    is_stalled: bool,
    /// How often the connection was cut. Items that were sent before the latest cut are lost.
    cuts: u32,
}

#[derive(Debug)]
pub(crate) struct Net {
    seed: u64,
    pub(crate) now: Duration,
    pub(crate) random: Random,
    pub(crate) nodes: Vec<Option<Node>>,
    pub(crate) steps: u64,
    steps_at_now: u32,
    pub(crate) oracle: Oracle,
    incarnations: Vec<u64>,
    /// How far the clock of each node is ahead of the time of the simulation.
    clocks: Vec<Duration>,
    /// When each node is woken next.
    wakes: Vec<Option<Duration>>,
    queue: BTreeMap<(Duration, u64), Event>,
    inserted: u64,
    connections: BTreeMap<ConnectionId, Connection>,
    held: BTreeSet<(usize, usize)>,
    /// Until when the dials from and to each node are refused.
    refused_until: Vec<Duration>,
    pub(crate) partitions: u64,
    pub(crate) resumptions: u64,
    pub(crate) stalls: u64,
    /// How many of every thousand messages vanish from the middle of a stream. A real stream should never do that, but
    /// sessions must still detect it.
    pub(crate) loss_permille: u32,
    latency_max: Duration,
    /// A hash of all events, and the text of the latest ones. Tracing is optional because it is slow.
    trace: Option<(u64, Vec<String>)>,
}

impl Net {
    pub(crate) fn new(seed: u64, len: usize) -> Self {
        let mut random = Random::new(seed);
        let latency_max = Duration::from_millis(1 + random.below(200));
        let mut net = Self {
            seed,
            now: Duration::ZERO,
            random,
            nodes: (0..len).map(|_| None).collect(),
            steps: 0,
            steps_at_now: 0,
            oracle: Oracle::default(),
            incarnations: vec![0; len],
            clocks: vec![Duration::ZERO; len],
            wakes: vec![None; len],
            queue: BTreeMap::new(),
            inserted: 0,
            connections: BTreeMap::new(),
            held: BTreeSet::new(),
            refused_until: vec![Duration::ZERO; len],
            partitions: 0,
            resumptions: 0,
            stalls: 0,
            loss_permille: 0,
            latency_max,
            trace: None,
        };
        // Trace a single seed, since it is being rerun after a failure.
        if std::env::var_os("STARLINGS_SEED").is_some() {
            net = net.traced();
        }
        (0..len).for_each(|node| net.restart(node));
        net
    }

    pub(crate) fn traced(mut self) -> Self {
        self.trace = Some((0xcbf2_9ce4_8422_2325, Vec::new()));
        self
    }

    pub(crate) fn trace_hash(&self) -> Option<u64> {
        self.trace.as_ref().map(|(hash, _)| *hash)
    }

    pub(crate) fn name(node: usize) -> NodeId {
        format!("n{node}@sim").parse().unwrap()
    }

    pub(crate) fn node(&self, name: &NodeId) -> &Node {
        self.nodes.iter().flatten().find(|node| node.me().node == *name).unwrap()
    }

    pub(crate) fn restart(&mut self, node: usize) {
        if self.nodes[node].is_some() {
            return;
        }
        self.incarnations[node] += 1;
        let me = NodeInstance {
            node: Self::name(node),
            incarnation: Incarnation(self.incarnations[node]),
        };
        let first = ((node as u64) << 48) + (self.incarnations[node] << 32);
        let random = Random::new(self.random.number());
        self.clocks[node] = self.random.between(Duration::ZERO, CLOCK_AHEAD_MAX);
        self.nodes[node] = Some(Node::new(me, random, first));
        self.wakes[node] = None;
    }

    /// Stops a node without a goodbye. Its peers see the connections end, unless the path is stalled.
    pub(crate) fn crash(&mut self, node: usize) {
        // The operating system resets a connection that has unread bytes.
        self.crash_with(
            node,
            |random| if random.chance(400) { Ending::Failed } else { Ending::Closed },
        );
    }

    pub(crate) fn crash_with(&mut self, node: usize, ending: fn(&mut Random) -> Ending) {
        let Some(dead) = self.nodes[node].take() else {
            return;
        };
        self.line(|| format!("crash {:?}", dead.me()));
        self.oracle.crashed(dead.me());
        let ids: Vec<_> = self.connections.keys().copied().collect();
        for id in ids {
            for end in [0, 1] {
                let there = self.connections.get(&id);
                if there.is_some_and(|there| there.ends[end].0 == node) {
                    let ending = ending(&mut self.random);
                    self.close(id, end, ending);
                }
            }
        }
    }

    /// Makes a node's clock jump ahead, as after a machine was suspended or migrated.
    pub(crate) fn leap(&mut self, node: usize, by: Duration) {
        self.line(|| format!("leap {node} {by:?}"));
        self.clocks[node] += by;
        self.schedule_wake(node);
    }

    pub(crate) fn hold(&mut self, from: usize, to: usize) {
        self.line(|| format!("hold {from} {to}"));
        self.held.insert((from, to));
    }

    /// Resumes all stalled paths, and delivers their held items first.
    pub(crate) fn heal(&mut self) {
        self.line(|| "heal".to_owned());
        self.held.clear();
        self.connections.values_mut().for_each(|connection| connection.is_stalled = false);
        let ids: Vec<_> = self.connections.keys().copied().collect();
        for id in ids {
            for end in [0, 1] {
                let held = self.connections.get_mut(&id).map(|there| &mut there.held[end]);
                for item in held.map(std::mem::take).unwrap_or_default() {
                    self.transmit(id, end, item);
                }
            }
        }
    }

    /// Cuts a random open connection. The items in flight on it are lost.
    pub(crate) fn cut_any(&mut self) {
        let ids: Vec<_> = self.connections.keys().copied().collect();
        let Some(id) = self.random.pick(&ids).copied() else {
            return;
        };
        self.cut(id, Ending::Failed);
    }

    /// Stalls a random open connection until [`Net::heal`], as a NAT does that has forgotten it.
    pub(crate) fn stall_any(&mut self) {
        let ids: Vec<_> = self.connections.keys().copied().collect();
        if let Some(id) = self.random.pick(&ids).copied() {
            self.line(|| format!("stall {id}"));
            self.connections.get_mut(&id).unwrap().is_stalled = true;
        }
    }

    /// Restarts the proxy of a node, which closes its connections. Without a proxy, a firewall resets them.
    pub(crate) fn interrupt(&mut self, node: usize, lasts: Duration) {
        let has_proxy = self.nodes[node].as_ref().is_some_and(|node| node.is_behind_proxy);
        self.cut_all(node, if has_proxy { Ending::Closed } else { Ending::Failed }, lasts);
    }

    /// Cuts all connections of a running node, and refuses new ones for a while.
    pub(crate) fn cut_all(&mut self, node: usize, ending: Ending, refused_for: Duration) {
        self.line(|| format!("refuse {node} for {refused_for:?}"));
        self.refused_until[node] = self.now + refused_for;
        let end = (node, Incarnation(self.incarnations[node]));
        let of_node = self.connections.iter().filter(|(_, there)| there.ends.contains(&end));
        let ids: Vec<_> = of_node.map(|(id, _)| *id).collect();
        ids.into_iter().for_each(|id| self.cut(id, ending));
    }

    fn cut(&mut self, id: ConnectionId, ending: Ending) {
        self.line(|| format!("cut {id} {ending:?}"));
        let connection = self.connections.get_mut(&id).unwrap();
        connection.cuts += 1;
        connection.held = [Vec::new(), Vec::new()];
        for end in [0, 1] {
            self.transmit(id, end, Item::End(ending));
        }
    }

    /// Partitions `side` from all other nodes until [`Net::heal`]. Items in flight between the sides are lost, new items
    /// are held, and neither end is notified.
    pub(crate) fn part(&mut self, side: &BTreeSet<usize>) {
        self.line(|| format!("part {side:?}"));
        for node in 0..self.nodes.len() {
            for other in (0..self.nodes.len()).filter(|_| side.contains(&node)) {
                if !side.contains(&other) {
                    self.held.extend([(node, other), (other, node)]);
                }
            }
        }
        let ids: Vec<_> = self.connections.keys().copied().collect();
        for id in ids {
            let [dialler, listener] =
                self.connections[&id].ends.map(|(node, _)| side.contains(&node));
            if dialler != listener {
                self.cut(id, Ending::Failed);
            }
        }
        self.partitions += 1;
    }

    pub(crate) fn run_for(&mut self, span: Duration) {
        let until = self.now + span;
        while let Some(entry) = self.queue.first_entry() {
            if entry.key().0 > until {
                break;
            }
            let ((at, _), event) = entry.remove_entry();
            self.steps_at_now = if at > self.now { 0 } else { self.steps_at_now + 1 };
            if self.steps_at_now > STEPS_AT_ONE_INSTANT_MAX {
                self.fail("time does not move on");
            }
            self.now = at;
            self.happen(event);
        }
        self.now = until;
    }

    /// Passes one input to a node, if it is running.
    pub(crate) fn feed(&mut self, index: usize, input: Input) {
        let Some(node) = &mut self.nodes[index] else {
            return;
        };
        let me = node.me().clone();
        let line = self.trace.is_some().then(|| format!("{:?} {me:?} {input:?}", self.now));
        let outputs = node.handle(self.now + self.clocks[index], input);
        self.steps += 1;
        self.line(|| line.unwrap_or_default());
        for output in outputs {
            self.perform(index, &me, output);
        }
        self.schedule_wake(index);
    }

    /// Schedules a wake-up for a running node, at its deadline by its own clock.
    fn schedule_wake(&mut self, index: usize) {
        let node = self.nodes[index].as_ref();
        if let Some((me, at)) = node.and_then(|node| Some((node.me().clone(), node.deadline()?))) {
            let at = at.saturating_sub(self.clocks[index]).max(self.now);
            if self.wakes[index].is_none_or(|wake| at < wake) {
                self.wakes[index] = Some(at);
                self.schedule(at, Event::Wake(index, me));
            }
        }
    }

    fn perform(&mut self, index: usize, me: &NodeInstance, output: Output) {
        let checked = match output {
            Output::Open(id, node) => return self.open(index, me, id, &node),
            Output::Send(id, message) => {
                if let Some(connection) = self.connections.get(&id) {
                    let to = usize::from(connection.ends[0] == (index, me.incarnation));
                    self.transmit(id, to, Item::Message(message));
                }
                return;
            }
            Output::Close(id, ending) => {
                if let Some(connection) = self.connections.get(&id) {
                    let end = usize::from(connection.ends[0] != (index, me.incarnation));
                    self.close(id, end, ending);
                }
                return;
            }
            Output::Up(peer, key) => {
                self.line(|| format!("    -> up {peer:?} {key:?}"));
                self.oracle.up(me, &peer, key)
            }
            Output::Down(peer, key, reason, carried) => {
                self.line(|| format!("    -> down {peer:?} {key:?} {reason}"));
                self.oracle.down(me, &peer, key, &reason, &carried)
            }
            Output::Died(peer) => {
                self.line(|| format!("    -> died {peer:?}"));
                self.oracle.died(me, &peer)
            }
            Output::Resumed => return self.resumptions += 1,
            Output::Stalled => return self.stalls += 1,
            Output::Accepted(envelope) => return self.oracle.accepted(&envelope),
            Output::Dropped(peer) => return self.oracle.dropped(me, &peer),
            Output::Delivered(key, envelope) => self.oracle.delivered(me, key, &envelope),
        };
        if let Err(why) = checked {
            self.fail(&why);
        }
    }

    fn open(&mut self, index: usize, me: &NodeInstance, id: ConnectionId, to: &NodeId) {
        let peer = (0..self.nodes.len()).find(|node| Self::name(*node) == *to).unwrap();
        let is_refused = self.nodes[peer].is_none()
            || self.now < self.refused_until[index].max(self.refused_until[peer]);
        let connection = Connection {
            ends: [(index, me.incarnation), (peer, Incarnation(self.incarnations[peer]))],
            last: [Duration::ZERO; 2],
            held: [Vec::new(), Vec::new()],
            is_closed: [false, is_refused],
            is_stalled: false,
            cuts: 0,
        };
        self.connections.insert(id, connection);
        match is_refused {
            true => self.transmit(id, 0, Item::End(Ending::Failed)),
            false => self.transmit(id, 1, Item::Opened),
        }
    }

    fn close(&mut self, id: ConnectionId, end: usize, ending: Ending) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if !std::mem::replace(&mut connection.is_closed[end], true) {
            self.transmit(id, 1 - end, Item::End(ending));
        }
        if self.connections[&id].is_closed == [true; 2] {
            self.connections.remove(&id);
        }
    }

    /// Sends an item towards one end.
    fn transmit(&mut self, id: ConnectionId, to: usize, item: Item) {
        let delay = self.random.between(Duration::from_micros(50), self.latency_max);
        let arrival = self.now + delay;
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let path = (connection.ends[1 - to].0, connection.ends[to].0);
        if connection.is_stalled || self.held.contains(&path) {
            return connection.held[to].push(item);
        }
        if matches!(item, Item::Message(_)) && self.random.chance(self.loss_permille) {
            return;
        }
        connection.last[to] = connection.last[to].max(arrival);
        let (at, cuts) = (connection.last[to], connection.cuts);
        self.schedule(at, Event::Arrive(id, to, cuts, item));
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Arrive(id, end, cuts, item) => self.arrive(id, end, cuts, item),
            Event::Wake(node, me) => {
                let Some(runs) = self.nodes[node].as_ref().filter(|node| *node.me() == me) else {
                    return;
                };
                let now = self.now + self.clocks[node];
                let is_due = runs.deadline().is_some_and(|at| at <= now);
                // This wake-up may be redundant, if an earlier one has replaced it.
                self.wakes[node] = self.wakes[node].filter(|wake| *wake > self.now);
                if is_due {
                    self.feed(node, Input::Elapsed);
                } else {
                    self.schedule_wake(node);
                }
            }
        }
    }

    fn arrive(&mut self, id: ConnectionId, end: usize, cuts: u32, item: Item) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let (node, incarnation) = connection.ends[end];
        let runs = self.nodes[node].as_ref();
        let runs = runs.is_some_and(|node| node.me().incarnation == incarnation);
        if connection.cuts != cuts || connection.is_closed[end] || !runs {
            return;
        }
        match item {
            Item::Opened => self.feed(node, Input::Accepted(id)),
            Item::Message(message) => self.feed(node, Input::Received(id, message)),
            Item::End(ending) => {
                self.feed(node, Input::Ended(id, ending));
                self.close(id, end, Ending::Failed);
            }
        }
    }

    fn schedule(&mut self, at: Duration, event: Event) {
        self.inserted += 1;
        self.queue.insert((at, self.inserted), event);
    }

    fn line(&mut self, line: impl FnOnce() -> String) {
        let Some((hash, tail)) = &mut self.trace else { return };
        let line = line();
        for bytes in line.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..bytes.len()].copy_from_slice(bytes);
            let mixed = *hash ^ u64::from_le_bytes(word);
            *hash = mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        }
        tail.push(line);
        if tail.len() > 100 {
            tail.drain(..50);
        }
    }

    pub(crate) fn fail(&self, why: &str) -> ! {
        let mut report = format!(
            "{why}\nseed {}: run it again with STARLINGS_SEED={0}\nat {:?}, step {}\n",
            self.seed, self.now, self.steps
        );
        for line in self.trace.iter().flat_map(|(_, tail)| tail) {
            let _ = writeln!(report, "  {line:.300}");
        }
        for node in self.nodes.iter().flatten() {
            let _ = writeln!(report, "{node:#?}");
        }
        panic!("{report}");
    }
}
