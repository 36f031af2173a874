//! Simulates actors on 2 to 7 nodes that link and monitor each other, while sessions are lost and re-established, and
//! nodes crash and restart. The actors learn of each loss one at a time.
//!
//! | property | source |
//! |---|---|
//! | every monitor ends in one `Down`, is removed and produces none, or exists on both sides | `monitor/2`, `demonitor/2` |
//! | a `Down` names the monitored instance, with its real exit reason or that of a loss | the same |
//! | a link exists on both sides or on neither, once no signal is in flight | `link/1`: bidirectional |

mod network;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use network::Side;

use super::*;
use crate::proto::random::Random;

const ACTORS_OF_A_NODE: usize = 2;
const STEPS: usize = 100;
const SEEDS: u64 = if cfg!(starlings_long) { 20_000 } else { 4_000 };

#[derive(Default)]
struct World {
    random: Random,
    /// The actors of all incarnations of all nodes, indexed by serial.
    actors: Vec<Actor>,
    incarnations: Vec<u64>,
    /// The incarnation of the second node to which the first node believes it is connected.
    peers: BTreeMap<(usize, usize), u64>,
    /// The sessions that still work, with the lower node index first.
    whole: BTreeSet<(usize, usize)>,
    /// Keyed by a node and its peer's incarnation.
    sides: BTreeMap<(usize, NodeInstance), Side>,
    /// Signals in flight, by sender and receiver.
    ways: BTreeMap<(usize, usize), VecDeque<Signal>>,
    monitors: BTreeMap<MonitorRef, Watched>,
    refs: u64,
    losses: u32,
    downs: u32,
}

struct Actor {
    node: usize,
    pid: AnyPid,
    bonds: Bonds,
    /// The signals to send, each with the epoch in which it was queued. `in_flight` is the signal that has been sent, but
    /// whose outcome is not recorded yet.
    outgoing: VecDeque<(AnyPid, Signal, u64)>,
    in_flight: Option<(AnyPid, Signal, u64, Result<u64, ExitReason>)>,
    mailbox: VecDeque<Event>,
    ended: Option<ExitReason>,
}

enum Event {
    One(Effect),
    Lost(LostMonitors),
}

struct Watched {
    watcher: usize,
    target: AnyPid,
    /// How many times the monitor ended, by a `Down` or by `demonitor`.
    ends: u32,
}

fn instance(node: usize, incarnation: u64) -> NodeInstance {
    let name = format!("n{node}@h").parse().unwrap();
    NodeInstance { node: name, incarnation: Incarnation(incarnation) }
}

fn pair(one: usize, other: usize) -> (usize, usize) {
    (one.min(other), one.max(other))
}

fn index(pid: &AnyPid) -> usize {
    usize::try_from(pid.serial()).unwrap()
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self { random: Random(seed), ..Self::default() };
        let nodes = 2 + world.random.below(6);
        world.incarnations = vec![0; nodes];
        (0..nodes).for_each(|node| world.start(node));
        world
    }

    /// Starts or restarts a node. Its previous actors vanish without sending signals.
    fn start(&mut self, node: usize) {
        for index in 0..self.actors.len() {
            let actor = &mut self.actors[index];
            if actor.node == node && actor.ended.is_none() {
                actor.ended = Some(ExitReason::NoConnection);
                actor.bonds = Bonds::default();
                self.ways.retain(|(_, to), _| *to != index);
            }
            if actor.node == node {
                (actor.outgoing, actor.in_flight) = Default::default();
            }
        }
        self.sides.retain(|(of, _), _| *of != node);
        self.whole.retain(|(one, other)| *one != node && *other != node);
        self.peers.retain(|(of, _), _| *of != node);
        self.incarnations[node] += 1;
        for _ in 0..ACTORS_OF_A_NODE {
            let pid =
                AnyPid::unbound(instance(node, self.incarnations[node]), self.actors.len() as u64);
            let (bonds, mailbox, outgoing) = Default::default();
            let in_flight = None;
            let ended = None;
            self.actors.push(Actor { node, pid, bonds, outgoing, in_flight, mailbox, ended });
        }
    }

    /// A node's connection epoch with an incarnation of another node.
    fn epoch(&mut self, of: usize, with: &AnyPid) -> u64 {
        self.sides.entry((of, with.instance().clone())).or_default().epoch
    }

    /// Queues a signal for an actor to send.
    fn queue_signal(&mut self, me: usize, to: &AnyPid, signal: Signal) {
        let epoch = self.epoch(self.actors[me].node, to);
        let Actor { bonds, outgoing, .. } = &mut self.actors[me];
        bonds.on_signal_queued(to, &signal);
        outgoing.push_back((to.clone(), signal, epoch));
    }

    /// Lets an actor record the outcome of its last signal, or else send its next one. Returns `false` if there is
    /// neither.
    fn send_next(&mut self, me: usize) -> bool {
        if let Some((to, signal, epoch, sent)) = self.actors[me].in_flight.take() {
            self.note(me, &to, &signal, epoch, sent);
            return true;
        }
        let Some((to, signal, epoch)) = self.actors[me].outgoing.pop_front() else { return false };
        let sent = self.send(me, &to, signal.clone());
        if self.actors[me].node != self.actors[index(&to)].node {
            self.actors[me].in_flight = Some((to, signal, epoch, sent));
        }
        true
    }

    fn note(
        &mut self,
        me: usize,
        to: &AnyPid,
        signal: &Signal,
        epoch: u64,
        sent: Result<u64, ExitReason>,
    ) {
        let now = self.epoch(self.actors[me].node, to);
        self.refs += 1;
        let Actor { pid, bonds, outgoing, ended, .. } = &mut self.actors[me];
        if let Some(reason) = ended {
            if matches!(signal, Signal::Link { .. }) {
                outgoing.push_front((to.clone(), exit(pid, reason.clone(), true), now));
            }
        } else if !outgoing.iter().any(|(next, later, _)| next == to && later.replaces(signal)) {
            let unlink = sent.as_ref().is_ok_and(|sent| *sent > epoch).then_some(self.refs);
            let effect = bonds.on_signal_sent(to, signal, sent, now, unlink);
            if let Effect::Answer(to, signal) = effect {
                outgoing.push_front((to, signal, now));
            } else {
                self.apply_effect(me, effect);
            }
        }
    }

    /// One living actor does something.
    fn act(&mut self) {
        let me = self.random.below(self.actors.len());
        let other = self.random.below(self.actors.len());
        if self.actors[me].ended.is_some() || me == other {
            return;
        }
        let from = self.actors[me].pid.clone();
        let to = self.actors[other].pid.clone();
        self.refs += 1;
        let what = self.random.below(16);
        let next = self.refs;
        let bonds = &mut self.actors[me].bonds;
        match what {
            0..4 => {
                if bonds.link(to.clone()) {
                    self.queue_signal(me, &to, Signal::Link { from });
                }
            }
            4..6 => {
                if bonds.unlink(&to, next) {
                    self.queue_signal(me, &to, Signal::Unlink { from, unlink: next });
                }
            }
            6..11 => {
                let monitor = MonitorRef(next);
                bonds.monitor(monitor, to.clone());
                let watched = Watched { watcher: me, target: to.clone(), ends: 0 };
                self.monitors.insert(monitor, watched);
                self.queue_signal(me, &to, Signal::Monitor { watcher: from, monitor });
            }
            11 | 12 => {
                let monitor = bonds.monitors.keys().next().copied();
                let target = monitor.and_then(|monitor| bonds.demonitor(monitor));
                if let Some((monitor, target)) = monitor.zip(target) {
                    self.monitors.get_mut(&monitor).unwrap().ends += 1;
                    self.queue_signal(me, &target, Signal::Demonitor { watcher: from, monitor });
                }
            }
            13 | 14 => bonds.set_trap_exits(!next.is_multiple_of(4)),
            _ => self.end(me, ExitReason::error(me)),
        }
    }

    fn end(&mut self, me: usize, reason: ExitReason) {
        let actor = &mut self.actors[me];
        let farewell = actor.bonds.take_all();
        let target = actor.pid.clone();
        actor.ended = Some(reason.clone());
        actor.mailbox.clear();
        for (to, signal) in exit_signals(farewell, &target, &reason) {
            self.queue_signal(me, &to, signal);
        }
    }

    /// A signal arrives, if any is in flight.
    fn deliver(&mut self) -> bool {
        self.ways.retain(|_, way| !way.is_empty());
        let nth = self.random.below(self.ways.len().max(1));
        let Some((&(_, to), way)) = self.ways.iter_mut().nth(nth) else {
            return false;
        };
        let signal = way.pop_front().unwrap();
        self.take(to, signal);
        true
    }

    fn take(&mut self, me: usize, signal: Signal) {
        let Actor { pid, bonds, ended, .. } = &mut self.actors[me];
        if ended.is_none() {
            let effect = bonds.handle(pid, signal);
            self.apply_effect(me, effect);
        } else if let Some((back, signal)) = signal.bounced(pid, ExitReason::NoProc) {
            self.queue_signal(me, &back, signal);
        }
    }

    fn apply_effect(&mut self, me: usize, effect: Effect) {
        match effect {
            Effect::Refused(signal) => panic!("{signal:?} is refused without a limit"),
            Effect::Ends(_) if self.actors[me].ended.is_some() => {}
            Effect::Ends(reason) => self.end(me, reason),
            Effect::Answer(back, signal) => self.queue_signal(me, &back, signal),
            Effect::Nothing | Effect::Bonded(_) => {}
            event @ (Effect::LinkEnded(_) | Effect::Exit(_) | Effect::Down(_)) => {
                self.actors[me].mailbox.push_back(Event::One(event));
            }
        }
    }

    /// An actor handles an event, if it has one.
    fn handle_event(&mut self, me: usize) -> bool {
        let Actor { bonds, mailbox, .. } = &mut self.actors[me];
        let down = match mailbox.pop_front() {
            None => return false,
            Some(Event::One(Effect::Down(down))) => bonds.take_down(down.monitor).then_some(down),
            Some(Event::One(Effect::LinkEnded(exit))) => {
                bonds.take_exit(&exit);
                None
            }
            Some(Event::One(_)) => None,
            Some(Event::Lost(mut lost)) => {
                let down = bonds.take_lost(&mut lost);
                if down.is_some() {
                    mailbox.push_front(Event::Lost(lost));
                }
                down
            }
        };
        if let Some(Down { monitor, pid, reason }) = down {
            let watched = self.monitors.get_mut(&monitor).unwrap();
            assert_eq!((me, &pid), (watched.watcher, &watched.target), "{monitor:?}");
            watched.ends += 1;
            self.downs += 1;
            let ended = &self.actors[index(&pid)].ended;
            let is_lost = reason == ExitReason::NoConnection;
            let is_gone = reason == ExitReason::NoProc && ended.is_some();
            let is_true = is_lost || is_gone || ended.as_ref() == Some(&reason);
            assert!(is_true, "{pid:?} exited with {ended:?}, not {reason:?}");
        }
        true
    }

    fn settle(&mut self) {
        let nodes = self.incarnations.len();
        let pairs = || (0..nodes * nodes).map(|pair| (pair / nodes, pair % nodes));
        while self.deliver()
            || (0..self.actors.len()).any(|me| self.send_next(me) || self.handle_event(me))
            || self.tell()
            || pairs().any(|(here, there)| self.detect_loss(here, there))
            || self.dial_in_vain()
        {}
    }

    fn check(&self) {
        for Actor { pid, bonds, .. } in self.actors.iter().filter(|actor| actor.ended.is_none()) {
            for other in bonds.links() {
                let back = &self.actors[index(other)];
                assert!(back.ended.is_none(), "{pid:?} is linked with {other:?}, which has exited");
                assert!(
                    back.bonds.is_linked(pid),
                    "{pid:?} is linked with {other:?}, but not the other way round"
                );
            }
            assert_eq!(bonds.links().count(), bonds.links.len(), "unlinking");
            for (watcher, monitor) in bonds.watchers.keys() {
                let watches = self.actors[index(watcher)].bonds.monitors.contains_key(monitor);
                assert!(watches, "{pid:?} has a stale watcher {watcher:?}");
            }
        }
        for (monitor, Watched { watcher, target, ends }) in &self.monitors {
            let Actor { pid, bonds, ended, .. } = &self.actors[*watcher];
            if ended.is_some() {
                continue;
            }
            let stands = bonds.monitors.contains_key(monitor);
            assert_eq!(ends + u32::from(stands), 1, "{monitor:?}");
            let watchers = &self.actors[index(target)].bonds.watchers;
            assert_eq!(stands, watchers.get(&(pid.clone(), *monitor)).is_some(), "{monitor:?}");
        }
    }
}

// promise: link.agree: A link exists on both sides or on neither, even when sessions are lost.
#[test]
fn bonds_agree_whatever_becomes_of_sessions_and_nodes() {
    simulate(400);
}

#[test]
#[ignore = "slow"]
fn bonds_agree_whatever_becomes_of_sessions_and_nodes_with_many_seeds() {
    simulate(SEEDS);
}

fn simulate(seeds: u64) {
    let mut losses = 0_u32;
    let mut downs = 0;
    let mut incarnations = 0;
    for seed in 0..seeds {
        let mut world = World::new(seed);
        let run = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for _ in 0..STEPS {
                match world.random.below(8) {
                    0 | 1 => world.act(),
                    2..4 => drop(world.deliver()),
                    4 | 5 => {
                        let me = world.random.below(world.actors.len());
                        let _ = world.send_next(me) || world.handle_event(me);
                    }
                    6 => drop(world.tell()),
                    _ => world.fail(),
                }
            }
            world.settle();
            world.check();
        }));
        assert!(run.is_ok(), "seed {seed}");
        losses += world.losses;
        downs += world.downs;
        incarnations += world.incarnations.iter().sum::<u64>();
    }
    // Check that the simulation exercised enough cases.
    assert!(
        u64::from(losses.min(downs)) > seeds / 2 && incarnations > seeds * 7 / 2,
        "{losses} {downs} {incarnations}"
    );
}
