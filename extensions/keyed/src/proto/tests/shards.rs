//! A model of a keyed actor type's host and callers: what `host`, `routes` and `via` do around their state machine.
//!
//! Each shard (slot) has one key, whose actor is never passivated. The lease of a pid therefore ends only when its shard
//! changes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use starlings_failover::machine::{
    ChildInstance, Command, Cx, Event, Message, Placer, RoutingMessage, Service, child_of,
};
use starlings_registry::Key;
use starlings_registry::internal::keyed::names::{self, Value};
use starlings_replication::internal::proto::{Input, Machine as _};
use starlings_runtime::internal::hosting::Encoded;
use starlings_runtime::{AnyPid, NodeInstance};

use crate::proto::{self, Order, Outbox, Route, Shape, Shard, State};

/// How long a caller waits for a pid before it asks again.
const ASK_PAUSE: Duration = Duration::from_millis(400);

/// The keys of the notes about a late actor.
const RUNS: &str = "runs";
const HAS_EXITED: &str = "has exited";

/// The keyed actor service of one node, with its host, actors and callers.
#[derive(Debug)]
pub(crate) struct Shards {
    kind: Key,
    state: State,
    host: Option<AnyPid>,
    /// The host's mailbox, with the time at which the host handles each message.
    mailbox: VecDeque<(Duration, Mail)>,
    /// For each shard, the last order that changed its stage, and its actor.
    slots: BTreeMap<Shard, (Order, ChildInstance)>,
    /// The actors that outlast their shards, with the time at which each exits.
    late: BTreeMap<Shard, (Duration, ChildInstance)>,
    /// The values of the open shards that wait for a late actor.
    awaiting: BTreeMap<Shard, Vec<Value>>,
    routes: BTreeMap<Shard, Known>,
}

#[derive(Debug)]
enum Mail {
    Order(Order),
    Find(NodeInstance, Shard, u64),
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
impl Shards {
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
                    cx.emit(Event::Dropped(child_of(&name).expect("a slot"), why));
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
                assert!(!self.slots.contains_key(&slot), "shard {slot} is opened twice");
                self.start_unless_awaiting(cx, slot);
            }
            Order::Take(slot) if self.awaiting.contains_key(&slot) => {
                self.start_unless_awaiting(cx, slot);
            }
            Order::Shut(slot) if self.awaiting.contains_key(&slot) => {}
            Order::Drain(slot) if self.awaiting.contains_key(&slot) => {
                let values = self.awaiting.remove(&slot).unwrap_or_default();
                self.apply(cx, |state, now, kind, it| state.drained(now, (kind, slot), values, it));
            }
            Order::Drain(slot) if !cx.setup.late.is_zero() => self.leave_behind(cx, slot),
            Order::Take(slot) => {
                if let Some((Order::Open(_), instance)) = self.slots.get_mut(&slot) {
                    instance.give(cx, self.state.take_values(&self.kind, slot));
                }
            }
            Order::Shut(slot) | Order::Drain(slot) => {
                let (stage, instance) = self.slots.get_mut(&slot).expect("a slot that was opened");
                *stage = order;
                if order == Order::Drain(slot) {
                    instance.stop(cx);
                }
            }
            Order::Fault => {}
            Order::End => {
                assert!(self.slots.is_empty(), "the host must not exit before its actors");
                self.host = None;
                self.mailbox.clear();
            }
        }
    }

    fn start_unless_awaiting(&mut self, cx: &mut Cx, slot: Shard) {
        let mut values = self.awaiting.remove(&slot).unwrap_or_default();
        values.extend(self.state.take_values(&self.kind, slot));
        let has = |key| values.iter().any(|value| value.key == key);
        if has(RUNS) && !has(HAS_EXITED) {
            self.awaiting.insert(slot, values);
        } else {
            values.retain(|value| value.key.is_empty());
            self.start(cx, slot, values);
        }
    }

    /// Gives up a shard whose actor keeps running.
    fn leave_behind(&mut self, cx: &mut Cx, slot: Shard) {
        let (_, instance) = self.slots.remove(&slot).expect("a slot that was opened");
        self.late.insert(slot, (cx.now + cx.setup.late, instance));
        let host = self.host.clone().expect("a host");
        self.apply(cx, |state, now, kind, outbox| {
            state.note_late(now, (kind, slot), &host, "", note(RUNS), outbox);
            state.drained(now, (kind, slot), Vec::new(), outbox);
        });
    }

    fn end_late(&mut self, cx: &mut Cx) {
        let due: Vec<_> = self.late.extract_if(.., |_, (at, _)| *at <= cx.now).collect();
        for (slot, (_, mut instance)) in due {
            let values = [instance.end(cx), vec![note(HAS_EXITED)]].concat();
            self.apply(cx, |state, now, kind, outbox| {
                state.hand_on(now, (kind, slot), values, outbox);
                state.forget_late(now, (kind, slot), "", outbox);
            });
        }
    }

    fn start(&mut self, cx: &mut Cx, slot: Shard, values: Vec<Value>) {
        let pid = cx.spawn();
        self.slots.insert(slot, (Order::Open(slot), ChildInstance::begin(cx, slot, pid, values)));
    }

    fn advance_instance(&mut self, cx: &mut Cx, slot: Shard) {
        let Some((stage, instance)) = self.slots.get_mut(&slot) else { return };
        let (stage, Some(values)) = (*stage, instance.advance(cx)) else { return };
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

    fn kill(&mut self, cx: &mut Cx, end: fn(&mut ChildInstance, &mut Cx) -> Vec<Value>) {
        self.mailbox.clear();
        let instances = std::mem::take(&mut self.slots).into_iter();
        let left =
            instances.map(|(slot, (_, mut instance))| (slot, end(&mut instance, cx))).collect();
        if self.host.take().is_some() {
            self.apply(cx, |state, now, kind, outbox| state.abandon(now, kind, left, outbox));
        }
    }
}

fn note(key: &str) -> Value {
    Value { key: key.to_owned(), encoded: Encoded { form: 0, bytes: Vec::new().into() } }
}

/// The callers.
impl Shards {
    fn send_message(&mut self, cx: &mut Cx, to: &NodeInstance, message: RoutingMessage) {
        if to == cx.me.instance() {
            return self.on_routing_message(cx, to, message);
        }
        cx.tell(to, Message::Routing(message));
    }

    /// Sends the casts that are waiting for a shard, or asks its host for the pid.
    fn send_casts(&mut self, cx: &mut Cx, slot: Shard, found: Option<AnyPid>) {
        let Some(known) = self.routes.get_mut(&slot).filter(|known| known.casts > 0) else {
            return;
        };
        if let Some(pid) = found.or_else(|| known.pid.clone()) {
            for _ in 0..std::mem::take(&mut known.casts) {
                cx.emit(Event::Sent(slot));
                self.send_message(cx, pid.instance(), RoutingMessage::Cast(slot, pid.clone()));
            }
        } else if let Route::Open(host) = known.route.clone()
            && known.ask_at <= cx.now
        {
            known.ask_at = cx.now + ASK_PAUSE;
            let question = RoutingMessage::Find(host.clone(), slot, known.change);
            self.send_message(cx, host.instance(), question);
        }
    }
}

impl Placer for Shards {
    const REBALANCES: bool = true;

    fn new(me: &AnyPid) -> Self {
        let (host, mailbox, slots, late, awaiting, routes) = Default::default();
        let kind = Key::new("c").expect("a key");
        Self { kind, state: State::new(me.clone()), host, mailbox, slots, late, awaiting, routes }
    }

    fn command(&mut self, cx: &mut Cx, command: &Command) {
        match *command {
            Command::Begin => {
                let (slots, has_residents) = (cx.setup.children, cx.setup.has_residents);
                let (host, shape) = (cx.spawn(), Shape { slots, actor: "a".into(), has_residents });
                self.host = Some(host.clone());
                self.apply(cx, |state, now, kind, outbox| {
                    state.declare(now, (kind, shape), &host, false, outbox).expect("the only host");
                });
            }
            Command::Cast(slot) => self.routes.entry(slot).or_default().casts += 1,
            Command::Exit(slot) => {
                self.slots.get_mut(&slot).into_iter().for_each(|it| it.1.stop(cx));
            }
            Command::Spread => self.apply(cx, State::spread),
            Command::Leave => self.apply(cx, |state, now, _, outbox| state.withdraw(now, outbox)),
            Command::KillHost => self.kill(cx, ChildInstance::end),
            Command::Kill => self.kill(cx, ChildInstance::kill),
            Command::Set(_) | Command::Restart(_) | Command::Refuse(_) => {}
        }
    }

    fn handle(&mut self, cx: &mut Cx, service: Service, input: &Input<'_>) {
        if service == Service::Names {
            self.apply(cx, |state, now, _, outbox| state.handle(now, input.clone(), outbox));
        }
    }

    fn on_routing_message(&mut self, cx: &mut Cx, from: &NodeInstance, message: RoutingMessage) {
        match message {
            RoutingMessage::Find(host, slot, change) => {
                self.post(cx, &host, Mail::Find(from.clone(), slot, change));
            }
            RoutingMessage::Found(host, slot, change, pid) => {
                let known = self.routes.entry(slot).or_default();
                if known.change == change {
                    known.pid = Some(pid.clone());
                }
                if known.route == Route::Open(host) {
                    self.send_casts(cx, slot, Some(pid));
                }
            }
            RoutingMessage::Cast(slot, pid) => {
                let instance =
                    self.slots.get_mut(&slot).filter(|(_, instance)| instance.pid == pid);
                match instance.filter(|(_, instance)| instance.runs()) {
                    Some((_, instance)) => instance.cast(cx),
                    None => cx.emit(Event::Returned(slot)),
                }
            }
        }
    }

    fn advance(&mut self, cx: &mut Cx) {
        while let Some((_, mail)) = self.mailbox.pop_front_if(|(at, _)| *at <= cx.now) {
            match mail {
                Mail::Order(order) => self.on_order(cx, order),
                Mail::Find(from, slot, change) => {
                    if let Some((Order::Open(_), instance)) = self.slots.get(&slot)
                        && let Some(host) = self.host.clone().filter(|_| instance.runs())
                    {
                        self.send_message(
                            cx,
                            &from,
                            RoutingMessage::Found(host, slot, change, instance.pid.clone()),
                        );
                    }
                }
            }
        }
        self.end_late(cx);
        let busy =
            self.slots.iter().filter(|(_, (_, instance))| !instance.runs()).map(|(slot, _)| *slot);
        busy.collect::<Vec<_>>().into_iter().for_each(|slot| self.advance_instance(cx, slot));
        let waiting = self.routes.iter().filter(|(_, it)| it.casts > 0).map(|(slot, _)| *slot);
        waiting.collect::<Vec<_>>().into_iter().for_each(|slot| self.send_casts(cx, slot, None));
    }

    fn deadline(&self) -> Option<Duration> {
        let asks = |it: &&Known| it.casts > 0 && matches!(it.route, Route::Open(_));
        let asks = self.routes.values().filter(asks).map(|known| known.ask_at);
        let instances = self.slots.values().filter_map(|(_, instance)| instance.deadline());
        let late = self.late.values().map(|(at, _)| *at);
        asks.chain(instances).chain(late).chain(self.mailbox.front().map(|(at, _)| *at)).min()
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

    fn instance(&self, child: u16) -> Option<&ChildInstance> {
        self.slots.get(&child).map(|(_, instance)| instance)
    }
}
