//! Runs a router against instances that close at any moment, in every order of events up to a bound.

use std::collections::{BTreeSet, VecDeque};

use super::{Route, Step};

/// The messages of one sender are numbered from 0. This one is a call, which the sender awaits.
const CALL: u8 = 2;
const MESSAGES: u8 = 5;
const INSTANCES: u8 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Packet {
    Message { to: u8, number: u8 },
    Flush,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Driver {
    Absent,
    Ready,
    Flushing,
    Locating,
    Sending { to: u8, number: u8 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sender {
    Ready,
    Queued,
    Locating,
    Admitted(u8),
    Calling,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Sender,
    Driver,
    Arrives,
    ComesBack,
    Moves,
    NoticesMove,
}

const EVENTS: [Event; 6] = [
    Event::Sender,
    Event::Driver,
    Event::Arrives,
    Event::ComesBack,
    Event::Moves,
    Event::NoticesMove,
];

/// A rule that a run breaks on purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Broken {
    Nothing,
    SkipsFlush,
    QueuesReturnedLast,
    CallsWithoutWaiting,
    BindsWhileInFlight,
}

#[derive(Debug)]
struct World {
    broken: Broken,
    route: Route<u8, (), u8, ()>,
    driver: Driver,
    sender: Sender,
    next: u8,
    /// The only instance whose mailbox is open.
    open: u8,
    /// Each instance runs on another node, so the links have no order among each other.
    out: [VecDeque<Packet>; INSTANCES as usize],
    back: VecDeque<Packet>,
    last_target: u8,
    handled: Vec<u8>,
}

impl World {
    fn new(broken: Broken) -> Self {
        Self {
            broken,
            route: Route::default(),
            driver: Driver::Absent,
            sender: Sender::Ready,
            next: 0,
            open: 0,
            out: Default::default(),
            back: VecDeque::new(),
            last_target: 0,
            handled: Vec::new(),
        }
    }

    /// Returns `false` if the event cannot happen now.
    fn apply(&mut self, event: Event, link: usize) -> bool {
        match event {
            Event::Sender => return self.run_sender(),
            Event::Driver => return self.run_driver(),
            Event::Arrives => match self.out[link].pop_front() {
                Some(Packet::Message { to, number }) if to == self.open => {
                    self.handled.push(number);
                    if number == CALL {
                        self.sender = Sender::Ready;
                        self.next = CALL + 1;
                    }
                }
                Some(packet) => self.back.push_back(packet),
                None => return false,
            },
            Event::ComesBack => match self.back.pop_front() {
                Some(packet) => self.on_back(packet),
                None => return false,
            },
            Event::Moves if self.open + 1 < INSTANCES => self.open += 1,
            Event::NoticesMove if self.route.binding().is_some_and(|it| *it != self.open) => {
                self.route.unbind();
                if self.broken == Broken::BindsWhileInFlight {
                    self.route.located(self.open);
                }
            }
            Event::Moves | Event::NoticesMove => return false,
        }
        true
    }

    fn on_back(&mut self, packet: Packet) {
        match packet {
            Packet::Flush => {
                self.route.flushed();
                self.driver = Driver::Ready;
            }
            Packet::Message { number: CALL, .. } => {
                self.route.unbind();
                self.sender = Sender::Ready;
            }
            Packet::Message { number, .. } => {
                if self.broken == Broken::QueuesReturnedLast {
                    self.route.unbind();
                    self.route.enqueue(number);
                } else {
                    self.route.on_returned(number);
                }
                self.drive();
            }
        }
    }

    fn drive(&mut self) {
        if self.route.needs_driver() {
            self.driver = Driver::Ready;
        }
    }

    fn cast(&mut self, to: u8, number: u8) {
        self.out[usize::from(to)].push_back(Packet::Message { to, number });
        self.last_target = to;
        self.route.sent(());
    }

    fn run_sender(&mut self) -> bool {
        match (self.sender, self.route.binding_unless_queueing().copied()) {
            (Sender::Ready, _) if self.next == MESSAGES => return false,
            (Sender::Ready, Some(to)) if self.next == CALL => self.sender = Sender::Admitted(to),
            (Sender::Ready, None) if self.next == CALL => {
                if self.route.try_settle(|()| false) || self.broken == Broken::CallsWithoutWaiting {
                    self.sender = Sender::Locating;
                } else {
                    self.route.wait((), |()| false);
                    self.sender = Sender::Queued;
                    self.drive();
                }
            }
            (Sender::Ready, direct) => {
                match direct {
                    Some(to) => self.cast(to, self.next),
                    None => {
                        self.route.enqueue(self.next);
                        self.drive();
                    }
                }
                self.next += 1;
            }
            (Sender::Locating, _) => {
                self.route.bind_if_settled(self.open);
                self.sender = Sender::Admitted(self.open);
            }
            (Sender::Admitted(to), _) => {
                self.out[usize::from(to)].push_back(Packet::Message { to, number: CALL });
                self.sender = Sender::Calling;
            }
            (Sender::Queued | Sender::Calling, _) => return false,
        }
        true
    }

    fn run_driver(&mut self) -> bool {
        match std::mem::replace(&mut self.driver, Driver::Ready) {
            waiting @ (Driver::Absent | Driver::Flushing) => {
                self.driver = waiting;
                return false;
            }
            Driver::Locating => self.route.located(self.open),
            Driver::Sending { to, number } => self.cast(to, number),
            Driver::Ready => match self.route.step() {
                Step::Flush(()) if self.broken == Broken::SkipsFlush => self.route.flushed(),
                Step::Flush(()) => {
                    self.out[usize::from(self.last_target)].push_back(Packet::Flush);
                    self.driver = Driver::Flushing;
                }
                Step::Locate => self.driver = Driver::Locating,
                Step::Send(to, number) => self.driver = Driver::Sending { to, number },
                Step::Admit(to, ()) => self.sender = to.map_or(Sender::Ready, Sender::Admitted),
                Step::Idle => self.driver = Driver::Absent,
            },
        }
        true
    }
}

/// Visits every reachable state. Returns their number, or the order in which a faulty run has handled the messages.
fn explore(broken: Broken) -> Result<usize, Vec<u8>> {
    let mut seen = BTreeSet::new();
    let mut paths = vec![Vec::new()];
    while let Some(path) = paths.pop() {
        let replay = || {
            let mut world = World::new(broken);
            path.iter().for_each(|(event, link)| assert!(world.apply(*event, *link)));
            world
        };
        let mut is_final = true;
        for event in EVENTS {
            let links = if matches!(event, Event::Arrives) { usize::from(INSTANCES) } else { 1 };
            for link in 0..links {
                let mut world = replay();
                if !world.apply(event, link) {
                    continue;
                }
                is_final = false;
                if !world.handled.iter().copied().eq((0..).take(world.handled.len())) {
                    return Err(world.handled);
                }
                if seen.insert(format!("{world:?}")) {
                    paths.push([&path[..], &[(event, link)]].concat());
                }
            }
        }
        if is_final && replay().handled.len() != usize::from(MESSAGES) {
            return Err(replay().handled);
        }
    }
    Ok(seen.len())
}

#[test]
fn every_message_is_handled_once_and_in_order_across_two_moves() {
    let states = explore(Broken::Nothing).unwrap();
    assert!(states > 1000, "{states} states");
}

#[test]
fn breaking_any_rule_reorders_messages() {
    for broken in [
        Broken::SkipsFlush,
        Broken::QueuesReturnedLast,
        Broken::CallsWithoutWaiting,
        Broken::BindsWhileInFlight,
    ] {
        assert!(explore(broken).is_err(), "{broken:?}");
    }
}
