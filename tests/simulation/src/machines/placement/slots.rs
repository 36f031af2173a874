//! A model of a keyed actor type's host and callers: what `host`, `routes` and `via` do around their state machine.
//!
//! Each shard (slot) has one key, whose actor is never passivated. The lease of a pid therefore ends only when its shard
//! changes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use starlings_keyed::proto::{self, Order, Outbox, Route, Shape, Slot, State};
use starlings_registry::Key;
use starlings_registry::proto::names::{self, Value};
use starlings_replication::proto::{Input, Machine as _};
use starlings_runtime::{AnyPid, NodeInstance};

use super::{Command, Cx, Event, Life, Message, Placer, Service, child_of};

/// How long a caller waits for a pid before it asks again.
const ASK_PAUSE: Duration = Duration::from_millis(400);

/// A message between callers, hosts and actors.
#[derive(Debug, Clone)]
pub enum Talk {
    /// Asks a host for the pid of a shard's actor. The number counts the changes of the shard's route.
    Find(AnyPid, Slot, u64),
    /// The reply to `Find`: its fields, followed by the pid.
    Found(AnyPid, Slot, u64, AnyPid),
    /// A cast to an actor.
    Cast(Slot, AnyPid),
}

/// The keyed actor service of one node, with its host, actors and callers.
#[derive(Debug)]
pub struct Slots {
    kind: Key,
    state: State,
    host: Option<AnyPid>,
    /// The host's mailbox, with the time at which the host handles each message.
    mailbox: VecDeque<(Duration, Mail)>,
    /// For each shard, the last order that changed its stage, and its actor.
    slots: BTreeMap<Slot, (Order, Life)>,
    routes: BTreeMap<Slot, Known>,
}

#[derive(Debug)]
enum Mail {
    Order(Order),
    Find(NodeInstance, Slot, u64),
}

/// The callers' route to a shard, and the casts that are waiting for it.
#[derive(Debug, Default)]
struct Known {
    route: Route,
    change: u64,
    pid: Option<AnyPid>,
    casts: usize,
    ask_at: Duration,
}

/// The host.
impl Slots {
    fn apply(&mut self, cx: &mut Cx, act: impl FnOnce(&mut State, Duration, &Key, &mut Outbox)) {
        let mut outbox = Vec::new();
        act(&mut self.state, cx.now, &self.kind, &mut outbox);
        for output in outbox {
            match cx.perform(Service::Names, output) {
                Some(proto::Event::Routed(_, slot, route)) => {
                    let known = self.routes.entry(slot).or_default();
                    (known.route, known.pid, known.change) = (route, None, known.change + 1);
                }
                Some(proto::Event::Host(host, order)) => self.post(cx, &host, Mail::Order(order)),
                Some(proto::Event::Dropped(name, _, why)) => {
                    cx.say(Event::Dropped(child_of(&name).expect("a slot"), why));
                }
                Some(_) | None => {}
            }
        }
    }

    fn post(&mut self, cx: &mut Cx, host: &AnyPid, mail: Mail) {
        if self.host.as_ref() == Some(host) {
            self.mailbox.push_back((cx.within(cx.setup.lag_max), mail));
        }
    }

    fn on_order(&mut self, cx: &mut Cx, order: Order) {
        match order {
            Order::Open(slot) => {
                let values = self.state.take_values(&self.kind, slot);
                assert!(!self.slots.contains_key(&slot), "shard {slot} is opened twice");
                self.start(cx, slot, values);
            }
            Order::Take(slot) => {
                if let Some((Order::Open(_), life)) = self.slots.get_mut(&slot) {
                    life.give(cx, self.state.take_values(&self.kind, slot));
                }
            }
            Order::Shut(slot) | Order::Drain(slot) => {
                let (stage, life) = self.slots.get_mut(&slot).expect("a slot that was opened");
                *stage = order;
                if order == Order::Drain(slot) {
                    life.stop(cx);
                }
            }
            Order::End => {
                assert!(self.slots.is_empty(), "the host must not exit before its actors");
                self.host = None;
                self.mailbox.clear();
            }
        }
    }

    fn start(&mut self, cx: &mut Cx, slot: Slot, values: Vec<Value>) {
        let pid = cx.spawn();
        self.slots.insert(slot, (Order::Open(slot), Life::begin(cx, slot, pid, values)));
    }

    fn advance_life(&mut self, cx: &mut Cx, slot: Slot) {
        let Some((stage, life)) = self.slots.get_mut(&slot) else { return };
        let (stage, Some(values)) = (*stage, life.advance(cx)) else { return };
        self.slots.remove(&slot);
        if stage == Order::Drain(slot) {
            return self
                .apply(cx, |state, now, kind, it| state.drained(now, (kind, slot), values, it));
        }
        // Restart the actor even if the shard is shut, so that its values need not be stored elsewhere.
        self.start(cx, slot, values);
        self.slots.entry(slot).and_modify(|(new, _)| *new = stage);
        self.apply(cx, |state, now, kind, outbox| state.void_pids(now, (kind, slot), outbox));
    }

    fn kill(&mut self, cx: &mut Cx, end: fn(&mut Life, &mut Cx) -> Vec<Value>) {
        self.mailbox.clear();
        let lives = std::mem::take(&mut self.slots).into_iter();
        let left = lives.map(|(slot, (_, mut life))| (slot, end(&mut life, cx))).collect();
        if self.host.take().is_some() {
            self.apply(cx, |state, now, kind, outbox| state.abandon(now, kind, left, outbox));
        }
    }
}

/// The callers.
impl Slots {
    fn talk(&mut self, cx: &mut Cx, to: &NodeInstance, talk: Talk) {
        if to == cx.me.instance() {
            return self.on_talk(cx, to, talk);
        }
        cx.tell(to, Message::Talk(talk));
    }

    /// Sends the casts that are waiting for a shard, or asks its host for the pid.
    fn send_casts(&mut self, cx: &mut Cx, slot: Slot, found: Option<AnyPid>) {
        let Some(known) = self.routes.get_mut(&slot).filter(|known| known.casts > 0) else {
            return;
        };
        if let Some(pid) = found.or_else(|| known.pid.clone()) {
            for _ in 0..std::mem::take(&mut known.casts) {
                cx.say(Event::Sent(slot));
                self.talk(cx, pid.instance(), Talk::Cast(slot, pid.clone()));
            }
        } else if let Route::Open(host) = known.route.clone()
            && known.ask_at <= cx.now
        {
            known.ask_at = cx.now + ASK_PAUSE;
            let question = Talk::Find(host.clone(), slot, known.change);
            self.talk(cx, host.instance(), question);
        }
    }
}

impl Placer for Slots {
    const EVENS_OUT: bool = true;

    fn new(me: &AnyPid) -> Self {
        let (host, mailbox, slots, routes) = Default::default();
        let kind = Key::new("c").expect("a key");
        Self { kind, state: State::new(me.clone()), host, mailbox, slots, routes }
    }

    fn command(&mut self, cx: &mut Cx, command: &Command) {
        match *command {
            Command::Begin => {
                let (host, shape) =
                    (cx.spawn(), Shape { slots: cx.setup.children, actor: "a".into() });
                self.host = Some(host.clone());
                self.apply(cx, |state, now, kind, outbox| {
                    state.declare(now, (kind, shape), &host, outbox).expect("the only host");
                });
            }
            Command::Cast(slot) => self.routes.entry(slot).or_default().casts += 1,
            Command::Exit(slot) => {
                self.slots.get_mut(&slot).into_iter().for_each(|it| it.1.stop(cx));
            }
            Command::Spread => self.apply(cx, State::spread),
            Command::Leave => self.apply(cx, |state, now, _, outbox| state.withdraw(now, outbox)),
            Command::KillHost => self.kill(cx, Life::end),
            Command::Kill => self.kill(cx, Life::kill),
            Command::Set(_) | Command::Restart(_) | Command::Refuse(_) => {}
        }
    }

    fn handle(&mut self, cx: &mut Cx, service: Service, input: &Input<'_>) {
        if service == Service::Names {
            self.apply(cx, |state, now, _, outbox| state.handle(now, input.clone(), outbox));
        }
    }

    fn on_talk(&mut self, cx: &mut Cx, from: &NodeInstance, talk: Talk) {
        match talk {
            Talk::Find(host, slot, change) => {
                self.post(cx, &host, Mail::Find(from.clone(), slot, change));
            }
            Talk::Found(host, slot, change, pid) => {
                let known = self.routes.entry(slot).or_default();
                if known.change == change {
                    known.pid = Some(pid.clone());
                }
                if known.route == Route::Open(host) {
                    self.send_casts(cx, slot, Some(pid));
                }
            }
            Talk::Cast(slot, pid) => {
                let life = self.slots.get_mut(&slot).filter(|(_, life)| life.pid == pid);
                match life.filter(|(_, life)| life.runs()) {
                    Some((_, life)) => life.cast(cx),
                    None if cx.setup.returns_casts => cx.say(Event::Returned(slot)),
                    None => {}
                }
            }
        }
    }

    fn advance(&mut self, cx: &mut Cx) {
        while let Some((_, mail)) = self.mailbox.pop_front_if(|(at, _)| *at <= cx.now) {
            match mail {
                Mail::Order(order) => self.on_order(cx, order),
                Mail::Find(from, slot, change) => {
                    if let Some((Order::Open(_), life)) = self.slots.get(&slot)
                        && let Some(host) = self.host.clone().filter(|_| life.runs())
                    {
                        self.talk(cx, &from, Talk::Found(host, slot, change, life.pid.clone()));
                    }
                }
            }
        }
        let busy = self.slots.iter().filter(|(_, (_, life))| !life.runs()).map(|(slot, _)| *slot);
        busy.collect::<Vec<_>>().into_iter().for_each(|slot| self.advance_life(cx, slot));
        let waiting = self.routes.iter().filter(|(_, it)| it.casts > 0).map(|(slot, _)| *slot);
        waiting.collect::<Vec<_>>().into_iter().for_each(|slot| self.send_casts(cx, slot, None));
    }

    fn deadline(&self) -> Option<Duration> {
        let asks = |it: &&Known| it.casts > 0 && matches!(it.route, Route::Open(_));
        let asks = self.routes.values().filter(asks).map(|known| known.ask_at);
        let lives = self.slots.values().filter_map(|(_, life)| life.deadline());
        asks.chain(lives).chain(self.mailbox.front().map(|(at, _)| *at)).min()
    }

    fn service_deadline(&self) -> Option<Duration> {
        self.state.deadline()
    }

    fn stop(&mut self, cx: &mut Cx) {
        self.apply(cx, State::stop);
    }

    fn has_stopped(&self) -> bool {
        self.host.is_none()
    }

    fn is_handing_on(&self) -> bool {
        self.state.is_handing_on()
    }

    fn names(&self) -> &names::State {
        self.state.names()
    }

    fn life(&self, child: u16) -> Option<&Life> {
        self.slots.get(&child).map(|(_, life)| life)
    }
}
