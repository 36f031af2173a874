//! Simulates four actors that link, unlink, monitor, demonitor, trap exits, send exits and exit in random order.
//! Signals have random delays, but stay in order between each pair of actors.
//!
//! | property | source |
//! |---|---|
//! | a link exists on both sides or on neither, once no signal is in flight | `link/1`: bidirectional |
//! | after `unlink` no exit of that link is seen, unless it was linked again | `unlink/1` |
//! | every monitor ends in one `Down`, or is removed and produces none | `monitor/2`, `demonitor/2` |
//! | the reason seen is the true one, or `NoProc` | `monitor/2`, `link/1` |
//! | an actor linked to one that exited abnormally has exited too, or has seen the exit | `exit signals` |

use std::collections::{BTreeMap, VecDeque};

use super::*;
use crate::proto::random::Random;

const ACTORS: usize = 4;
const STEPS: usize = 60;
const SEEDS: u64 = 20_000;

struct World {
    random: Random,
    bonds: Vec<Bonds>,
    ended: Vec<Option<ExitReason>>,
    /// Signals in flight, by sender and receiver.
    ways: BTreeMap<(usize, usize), VecDeque<Signal>>,
    mailboxes: Vec<VecDeque<Effect>>,
    monitors: BTreeMap<MonitorRef, Watched>,
    /// Whether the actor's last action on a link was to unlink, and neither side has linked since.
    unlinked: BTreeMap<(usize, usize), bool>,
    /// Exits of links that an actor has seen.
    exits: Vec<(usize, usize)>,
    refs: u64,
}

struct Watched {
    watcher: usize,
    target: usize,
    downs: u32,
    taken_back: bool,
}

fn actor(index: usize) -> AnyPid {
    pid("a@h", index as u64)
}

fn index(pid: &AnyPid) -> usize {
    usize::try_from(pid.serial()).unwrap()
}

impl World {
    fn new(seed: u64) -> Self {
        Self {
            random: Random(seed),
            bonds: (0..ACTORS).map(|_| Bonds::default()).collect(),
            ended: vec![None; ACTORS],
            ways: BTreeMap::new(),
            mailboxes: (0..ACTORS).map(|_| VecDeque::new()).collect(),
            monitors: BTreeMap::new(),
            unlinked: BTreeMap::new(),
            exits: Vec::new(),
            refs: 0,
        }
    }

    fn send(&mut self, from: usize, to: &AnyPid, signal: Signal) {
        self.ways.entry((from, index(to))).or_default().push_back(signal);
    }

    /// One living actor does something.
    fn act(&mut self) {
        let me = self.random.below(ACTORS);
        let other = self.random.below(ACTORS);
        if self.ended[me].is_some() || me == other {
            return;
        }
        let from = actor(me);
        let to = actor(other);
        self.refs += 1;
        let next = self.refs;
        match self.random.below(16) {
            0..4 => {
                self.bonds[me].link(to.clone());
                self.unlinked.insert((me, other), false);
                self.send(me, &to, Signal::Link { from });
            }
            4..8 => {
                if self.bonds[me].unlink(&to, next) {
                    self.send(me, &to, Signal::Unlink { from, unlink: next });
                }
                self.unlinked.insert((me, other), true);
            }
            8..10 => {
                let monitor = MonitorRef(next);
                self.bonds[me].monitor(monitor, to.clone());
                let watched = Watched { watcher: me, target: other, downs: 0, taken_back: false };
                self.monitors.insert(monitor, watched);
                self.send(me, &to, Signal::Monitor { watcher: from, monitor });
            }
            10 | 11 => {
                let own = self.monitors.iter().filter(|(_, watched)| watched.watcher == me);
                let own: Vec<_> = own.map(|(monitor, _)| *monitor).collect();
                if let Some(monitor) = own.get(self.random.below(own.len().max(1))).copied()
                    && let Some(target) = self.bonds[me].demonitor(monitor)
                {
                    self.monitors.get_mut(&monitor).unwrap().taken_back = true;
                    self.send(me, &target, Signal::Demonitor { watcher: from, monitor });
                }
            }
            12 => {
                let traps = self.random.below(2) == 0;
                self.bonds[me].set_trap_exits(traps);
            }
            13 => self.send(me, &to, exit(&from, ExitReason::error("by hand"), false)),
            14 => self.end(me, ExitReason::Normal),
            _ => self.end(me, ExitReason::error(me)),
        }
    }

    fn end(&mut self, me: usize, reason: ExitReason) {
        let farewell = self.bonds[me].take_all();
        self.ended[me] = Some(reason.clone());
        self.mailboxes[me].clear();
        let from = actor(me);
        for (to, signal) in exit_signals(farewell, &from, &reason) {
            self.send(me, &to, signal);
        }
    }

    /// A signal arrives, if any is in flight.
    fn deliver(&mut self) -> bool {
        let ways: Vec<_> =
            self.ways.iter().filter(|(_, way)| !way.is_empty()).map(|(w, _)| *w).collect();
        let Some((from, to)) = ways.get(self.random.below(ways.len().max(1))).copied() else {
            return false;
        };
        let signal = self.ways.get_mut(&(from, to)).and_then(VecDeque::pop_front).unwrap();
        if self.ended[to].is_some() {
            if let Some((back, signal)) = signal.bounced(&actor(to), ExitReason::NoProc) {
                self.send(to, &back, signal);
            }
            return true;
        }
        let links = matches!(signal, Signal::Link { .. });
        match self.bonds[to].handle(&actor(to), signal) {
            Effect::Refused(signal) => panic!("{signal:?} is refused without a limit"),
            Effect::Ends(reason) => self.end(to, reason),
            Effect::Answer(back, signal) => self.send(to, &back, signal),
            Effect::Bonded(_) if links => drop(self.unlinked.insert((to, from), false)),
            Effect::Nothing | Effect::Bonded(_) => {}
            event @ (Effect::LinkEnded(_) | Effect::Exit(_) | Effect::Down(_)) => {
                self.mailboxes[to].push_back(event);
            }
        }
        true
    }

    /// An actor handles an event, if it has one.
    fn handle_event(&mut self, me: usize) -> bool {
        match self.mailboxes[me].pop_front() {
            Some(Effect::LinkEnded(queued)) => {
                let from = index(&queued.exit.pid);
                let exit = &queued.exit;
                if self.bonds[me].take_exit(&queued) {
                    assert_ne!(
                        self.unlinked.get(&(me, from)),
                        Some(&true),
                        "an exit was seen after unlink"
                    );
                    self.check_reason(from, &exit.reason);
                    self.exits.push((me, from));
                }
            }
            Some(Effect::Down(down)) => {
                if self.bonds[me].take_down(down.monitor) {
                    let watched = self.monitors.get_mut(&down.monitor).unwrap();
                    assert!(!watched.taken_back, "a Down was seen after demonitor");
                    assert_eq!((me, index(&down.pid)), (watched.watcher, watched.target));
                    watched.downs += 1;
                    self.check_reason(index(&down.pid), &down.reason);
                }
            }
            Some(_) => {}
            None => return false,
        }
        true
    }

    fn check_reason(&self, of: usize, reason: &ExitReason) {
        let is_true = self.ended[of].as_ref() == Some(reason) || *reason == ExitReason::NoProc;
        assert!(is_true, "{of} exited with {:?}, not {reason:?}", self.ended[of]);
    }

    fn settle(&mut self) {
        while self.deliver() || (0..ACTORS).any(|me| self.handle_event(me)) {}
    }

    fn check(&self) {
        for me in (0..ACTORS).filter(|me| self.ended[*me].is_none()) {
            for other in self.bonds[me].links().map(index) {
                assert!(
                    self.ended[other].is_none(),
                    "{me} is linked with {other}, which has exited"
                );
                let back = self.bonds[other].links().any(|pid| index(pid) == me);
                assert!(back, "{me} is linked with {other}, but not the other way");
            }
            assert_eq!(self.bonds[me].links().count(), self.bonds[me].links.len(), "unlinking");
        }
        for (monitor, watched) in &self.monitors {
            let over = self.ended[watched.target].is_some();
            let expected = u32::from(over && !watched.taken_back);
            if self.ended[watched.watcher].is_none() {
                assert_eq!(watched.downs, expected, "{monitor:?}");
            }
        }
    }
}

// promise: link.agree
#[test]
fn bonds_agree_whatever_crosses_on_the_way() {
    simulate(1_000);
}

#[test]
#[ignore = "very slow"]
fn bonds_agree_whatever_crosses_on_the_way_with_many_seeds() {
    simulate(SEEDS);
}

fn simulate(seeds: u64) {
    let mut ends = 0;
    let mut exits = 0;
    let mut downs = 0;
    for seed in 0..seeds {
        let mut world = World::new(seed);
        let run = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for _ in 0..STEPS {
                match world.random.below(3) {
                    0 => world.act(),
                    1 => drop(world.deliver()),
                    _ => {
                        let me = world.random.below(ACTORS);
                        world.handle_event(me);
                    }
                }
            }
            world.settle();
            world.check();
        }));
        assert!(run.is_ok(), "seed {seed}");
        ends += world.ended.iter().flatten().count();
        exits += world.exits.len();
        downs += world.monitors.values().map(|watched| watched.downs).sum::<u32>();
    }
    // Check that the simulation exercised enough cases.
    assert!(
        ends as u64 > seeds / 2 && exits as u64 > seeds / 20 && u64::from(downs) > seeds / 20,
        "{ends} {exits} {downs}"
    );
}
