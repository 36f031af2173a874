//! A simulated node whose children fail over to other nodes, either as [standbys](Standbys) of a supervisor or as keyed
//! actors in shards.
//!
//! This file has the parts that both share: sessions, server restarts, refused sends, and graceful shutdown. Children are
//! numbered, and have the cluster names `c/0` and so on. Each counts its casts, and hands the count off to its successor.

mod instance;
mod standbys;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use starlings_registry::Key;
use starlings_registry::internal::keyed::names::{self, RELAY_REQUESTS_SINCE};
use starlings_replication::internal::proto::{Input as KitInput, Output as KitOutput, batch};
use starlings_runtime::internal::services::PidForServices;
use starlings_runtime::{AnyPid, NodeInstance};
use starlings_simulator::world::{Input, InputOf, Machine, Output, Random};

pub use instance::ChildInstance;
pub use standbys::Standbys;

/// Which service of the registry a message is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// Process groups.
    Groups,
    /// Cluster names.
    Names,
}

/// How long a shutdown waits for successors, and for its services to finish leaving. These model the runtime's limits.
const HAND_ON_WAIT_MAX: Duration = Duration::from_secs(10);
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// The largest random delay that is added to a step of a shutdown.
const SLACK_MAX: Duration = Duration::from_millis(400);

/// The cluster name of a child.
///
/// # Panics
/// Never, because the name is short enough.
#[must_use]
pub fn name(child: u16) -> Key {
    Key::new(&format!("c/{child}")).expect("a short key")
}

/// The child that has a cluster name.
#[must_use]
pub fn child_of(name: &Key) -> Option<u16> {
    name.as_str().strip_prefix("c/")?.parse().ok()
}

/// The settings that all nodes share.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// How many children there are.
    pub children: u16,
    /// The longest time that `init` or `terminate` takes.
    pub work_max: Duration,
    /// The longest time that a message waits in a host's mailbox.
    pub lag_max: Duration,
    /// How long a node's children keep running after it has withdrawn as a candidate.
    pub drain: Duration,
    /// For how long the actor of a drained shard outlasts that shard. With zero, the shard waits for its actor.
    pub late: Duration,
    /// Whether the shards are those of residents, whose claims have ranks.
    pub has_residents: bool,
}

/// A command from the test to a node.
#[derive(Debug, Clone)]
pub enum Command {
    /// Configures the node. This must come first, before any session.
    Set(Setup),
    /// Starts the supervisor, or the host.
    Begin,
    /// Casts to a child, which increments its count.
    Cast(u16),
    /// A child of this node stops by itself.
    Exit(u16),
    /// Rebalances the shards immediately.
    Spread,
    /// Kills the host and its actors, after the actors have handed off their counts.
    KillHost,
    /// Stops the servers for this long. Meanwhile, incoming messages are lost and nothing is sent.
    Restart(Duration),
    /// From now on, this many of every thousand outgoing messages are refused.
    Refuse(u32),
    /// Begins the shutdown.
    Leave,
    /// The node is about to be killed, and reports the values that are lost with it.
    Kill,
}

/// An event that a node reports to the test. The first field is the child's number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// `init` begins.
    Began(u16),
    /// The child has exited or was killed.
    Ended(u16),
    /// The child has handed off the value with this number.
    Left(u16, u64),
    /// `init` has read a value.
    Read(u16, u64),
    /// A value has arrived after `init`, as an event.
    Late(u16, u64),
    /// The name registry has dropped values, for this reason.
    Dropped(u16, &'static str),
    /// The node still holds values for the child when it stops.
    Stranded(u16),
    /// A cast was sent.
    Sent(u16),
    /// A cast has missed its actor, and goes back to its router. The runtime's model of a router covers the rest.
    Returned(u16),
    /// The child has handled a cast.
    Counted(u16),
}

/// A message between nodes.
#[derive(Clone)]
pub enum Message {
    /// A batch of messages for a service.
    Batch(Service, Bytes),
    /// A message between callers, hosts and actors.
    Routing(RoutingMessage),
    /// The node has shut down, and closes the session gracefully.
    Bye,
}

/// A message between callers, hosts and keyed actors. The `u16` is a shard.
#[derive(Debug, Clone)]
pub enum RoutingMessage {
    /// Asks a host for the pid of a shard's actor. The number counts the changes of the shard's route.
    Find(AnyPid, u16, u64),
    /// The reply to `Find`: its fields, followed by the pid.
    Found(AnyPid, u16, u64, AnyPid),
    /// A cast to an actor.
    Cast(u16, AnyPid),
}

/// The stage of a node's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The program has not started.
    Boots,
    /// The node is running, and is a candidate for children.
    Stays,
    /// The node has withdrawn, and its children run until this time.
    Drains(Duration),
    /// The children are stopping.
    Stops,
    /// The node waits for successors until this time at the latest.
    HandsOn(Duration),
    /// The node waits for its peers to learn that it is leaving.
    Lingers(Duration),
    /// The services announce their departure, until this time at the latest.
    Closes(Duration),
    /// The node stopped at this time.
    Gone(Duration),
}

/// The pure state machines that place the children, with minimal drivers.
pub trait Placer {
    /// Whether all candidates have the same number of children in the end.
    const REBALANCES: bool;

    /// Creates the placer for a node that has just started.
    fn new(me: &AnyPid) -> Self;

    /// Handles a command. On `Leave`, the placer withdraws as a candidate.
    fn command(&mut self, cx: &mut Cx, command: &Command);

    /// Passes an input to a service. The input is ignored if the placer does not run that service.
    fn handle(&mut self, cx: &mut Cx, service: Service, input: &KitInput<'_>);

    /// Handles a message that is not for a service.
    fn on_routing_message(&mut self, _cx: &mut Cx, _from: &NodeInstance, _talk: RoutingMessage) {}

    /// Lets the actors do any work that is due.
    fn advance(&mut self, cx: &mut Cx);

    /// When an actor next has work to do.
    fn deadline(&self) -> Option<Duration>;

    /// When a service next has work to do.
    fn service_deadline(&self) -> Option<Duration>;

    /// Asks the children to stop.
    fn stop(&mut self, cx: &mut Cx);

    /// Whether all children have stopped.
    fn has_stopped(&self) -> bool;

    /// Whether a shutdown has to wait for a successor.
    fn is_handing_on(&self) -> bool;

    /// The state of the name registry.
    fn names(&self) -> &names::State;

    /// The instance of a child that runs on this node, if any.
    fn instance(&self, child: u16) -> Option<&ChildInstance>;
}

/// A simulated node with a placer.
#[derive(Debug)]
pub struct Node<P> {
    /// The placer under test.
    pub placer: P,
    /// The rest of the node's state.
    pub cx: Cx,
}

/// The node's state that a placer can use.
#[derive(Debug)]
pub struct Cx {
    /// The settings from [`Command::Set`].
    pub setup: Setup,
    /// The stage of the node's lifecycle.
    pub stage: Stage,
    /// A pid of this node.
    pub me: AnyPid,
    /// The time of the current step.
    pub now: Duration,
    random: Random,
    serial: u64,
    up: BTreeSet<NodeInstance>,
    /// The peers that have shut down gracefully.
    shut_down: BTreeSet<NodeInstance>,
    serves_at: Duration,
    refuses_permille: u32,
    refused: Vec<(Service, NodeInstance)>,
    outputs: Vec<Output<Message, Event>>,
}

impl Cx {
    /// Returns a new pid of this node.
    pub fn spawn(&mut self) -> AnyPid {
        self.serial += 1;
        self.me.sibling(self.serial)
    }

    /// Reports an event to the test.
    pub fn emit(&mut self, event: Event) {
        self.outputs.push(Output::Event(event));
    }

    /// Sends a message to a peer.
    pub fn tell(&mut self, to: &NodeInstance, message: Message) {
        self.outputs.push(Output::Send { to: to.clone(), message });
    }

    /// Returns a random instant within `time` from now. There are only five choices, so that ten thousand children do not
    /// take ten thousand steps.
    pub fn within(&mut self, time: Duration) -> Duration {
        self.now + time * u32::try_from(self.random.below(5)).unwrap_or(0) / 4
    }

    /// Performs the output of a service, or returns it if it is an event.
    pub fn perform<E>(&mut self, service: Service, output: KitOutput<E>) -> Option<E> {
        match output {
            KitOutput::Event(event) => return Some(event),
            KitOutput::Refuse { why, .. } => panic!("a message is not understood: {why}"),
            KitOutput::Send { to, bytes } => {
                for to in to {
                    if self.random.chance(self.refuses_permille) {
                        self.refused.push((service, to));
                    } else {
                        self.tell(&to, Message::Batch(service, bytes.clone()));
                    }
                }
            }
        }
        None
    }
}

impl<P: Placer> Node<P> {
    fn handle_both(&mut self, input: &KitInput<'_>) {
        for service in [Service::Groups, Service::Names] {
            self.placer.handle(&mut self.cx, service, input);
        }
    }

    fn on_command(&mut self, command: Command) {
        let cx = &mut self.cx;
        match (&command, cx.stage) {
            (Command::Set(setup), _) => cx.setup = setup.clone(),
            (Command::Restart(time), _) => cx.serves_at = cx.now + *time,
            (Command::Refuse(permille), _) => cx.refuses_permille = *permille,
            (Command::Begin, Stage::Boots) => cx.stage = Stage::Stays,
            (Command::KillHost, Stage::Stays) if P::REBALANCES => cx.stage = Stage::Boots,
            (Command::Leave, Stage::Boots | Stage::Stays) => {
                cx.stage = Stage::Drains(cx.setup.drain + cx.within(SLACK_MAX));
            }
            (Command::Kill, _) => return self.end(),
            (Command::Begin | Command::KillHost | Command::Leave, _) => return,
            (Command::Cast(_) | Command::Exit(_) | Command::Spread, _) => {}
        }
        self.placer.command(cx, &command);
    }

    fn on_message(&mut self, from: &NodeInstance, message: Message) {
        match message {
            Message::Batch(service, bytes) if self.cx.serves_at <= self.cx.now => {
                for message in batch::read(&bytes).expect("a batch") {
                    let input = KitInput::Received { from, message };
                    self.placer.handle(&mut self.cx, service, &input);
                }
            }
            Message::Batch(..) => {}
            Message::Routing(message) => {
                self.placer.on_routing_message(&mut self.cx, from, message);
            }
            Message::Bye => {
                self.cx.shut_down.insert(from.clone());
                self.on_down(from);
            }
        }
    }

    fn on_down(&mut self, peer: &NodeInstance) {
        if self.cx.up.remove(peer) {
            self.handle_both(&KitInput::Down(peer));
        }
    }

    /// Takes the next step of a shutdown if one is due, and returns whether it did.
    fn shut_down(&mut self) -> bool {
        use starlings_replication::internal::proto::Machine as _;
        let now = self.cx.now;
        match self.cx.stage {
            Stage::Drains(until) if until <= now => {
                self.cx.stage = Stage::Stops;
                self.placer.stop(&mut self.cx);
            }
            Stage::Stops if self.placer.has_stopped() => {
                self.cx.stage = Stage::HandsOn(now + HAND_ON_WAIT_MAX);
            }
            Stage::HandsOn(until) if until <= now || !self.placer.is_handing_on() => {
                self.cx.stage = Stage::Lingers(self.cx.within(SLACK_MAX));
            }
            Stage::Lingers(until) if until <= now => {
                self.cx.stage = Stage::Closes(now + SILENCE_MAX);
                self.handle_both(&KitInput::Leaving);
            }
            Stage::Closes(until) if until <= now || self.placer.names().has_left() => {
                self.handle_both(&KitInput::Elapsed);
                self.cx.up.clone().iter().for_each(|peer| self.cx.tell(peer, Message::Bye));
                self.end();
            }
            Stage::Boots | Stage::Stays | Stage::Drains(_) | Stage::Stops => return false,
            Stage::HandsOn(_) | Stage::Lingers(_) | Stage::Closes(_) | Stage::Gone(_) => {
                return false;
            }
        }
        true
    }

    fn end(&mut self) {
        self.cx.stage = Stage::Gone(self.cx.now);
        self.placer.command(&mut self.cx, &Command::Kill);
        let stranded = self.placer.names().names_with_values().filter_map(child_of);
        stranded.for_each(|child| self.cx.emit(Event::Stranded(child)));
    }

    fn is_gone(&self) -> bool {
        matches!(self.cx.stage, Stage::Gone(_))
    }
}

impl<P: Placer> Machine for Node<P> {
    type Message = Message;
    type Command = Command;
    type Event = Event;

    fn new(me: NodeInstance, seed: u64) -> Self {
        let me = AnyPid::unbound(me, 0);
        let (setup, now, serial, up, shut_down, serves_at, refused, outputs) = Default::default();
        let (placer, stage, random) = (P::new(&me), Stage::Boots, Random::new(seed));
        let cx = Cx {
            setup,
            stage,
            me,
            now,
            random,
            serial,
            up,
            shut_down,
            serves_at,
            refuses_permille: 0,
            refused,
            outputs,
        };
        Self { placer, cx }
    }

    fn handle(
        &mut self,
        now: Duration,
        input: InputOf<Self>,
        outputs: &mut Vec<Output<Message, Event>>,
    ) {
        self.cx.now = now;
        match input {
            Input::NodeUp(peer) if self.is_gone() => self.cx.tell(&peer, Message::Bye),
            _ if self.is_gone() => {}
            Input::Command(command) => self.on_command(command),
            Input::Received { from, message } => self.on_message(&from, message),
            Input::NodeUp(peer) => {
                let version = RELAY_REQUESTS_SINCE;
                self.cx.up.insert(peer.clone());
                self.handle_both(&KitInput::Up { home: AnyPid::unbound(peer, 0), version });
            }
            Input::NodeDown(peer) => self.on_down(&peer),
            Input::Elapsed if self.cx.serves_at <= now => self.handle_both(&KitInput::Elapsed),
            Input::Elapsed => {}
        }
        while !self.is_gone() {
            while let Some((service, peer)) = self.cx.refused.pop() {
                self.placer.handle(&mut self.cx, service, &KitInput::Refused(&peer));
            }
            self.placer.advance(&mut self.cx);
            if !self.shut_down() {
                break;
            }
        }
        outputs.append(&mut self.cx.outputs);
    }

    fn deadline(&self) -> Option<Duration> {
        let stage = match self.cx.stage {
            Stage::Gone(_) => return None,
            Stage::Drains(until)
            | Stage::HandsOn(until)
            | Stage::Lingers(until)
            | Stage::Closes(until) => Some(until),
            Stage::Boots | Stage::Stays | Stage::Stops => None,
        };
        let services = self.placer.service_deadline().map(|at| at.max(self.cx.serves_at));
        [stage, services, self.placer.deadline()].into_iter().flatten().min()
    }

    fn dump(&self) -> String {
        let (names, Cx { stage, up, setup, .. }) = (self.placer.names(), &self.cx);
        let owners = names.names().take(40).map(|(name, it)| format!("{name}={}", it.pid.node()));
        let instances = (0..setup.children).filter(|child| self.placer.instance(*child).is_some());
        let (owners, instances): (Vec<_>, Vec<_>) =
            (owners.collect(), instances.take(40).collect());
        let values: Vec<_> = names.names_with_values().take(40).collect();
        format!(
            "{stage:?}, up {up:?}\n    names {owners:?}\n    runs {instances:?}, has {values:?}"
        )
    }
}

/// Omits the bytes, because formatting them would take most of a run's time.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Batch(service, bytes) => {
                let numbers = batch::read(bytes).into_iter().flatten().map(|it| it.number);
                write!(f, "{service:?} {:?}, {} bytes", numbers.collect::<Vec<_>>(), bytes.len())
            }
            Self::Routing(message) => message.fmt(f),
            Self::Bye => f.write_str("Bye"),
        }
    }
}
