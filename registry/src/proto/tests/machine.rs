//! A simulated node with process groups and cluster names, and with actors that start, exit, join and register.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::batch::{Batch, Need};
use starlings_replication::internal::proto::facts::Home;
use starlings_replication::internal::proto::feed::CHANGES_AHEAD;
use starlings_replication::internal::proto::{
    Input as KitInput, Machine as _, Output as KitOutput, batch,
};
use starlings_replication::internal::services::AheadLog;
use starlings_runtime::internal::services::{Ahead, PidForServices};
use starlings_runtime::{AnyPid, NodeInstance};
use starlings_simulator::world::{Input, InputOf, Machine, Output, OutputOf, Random};

use crate::proto::groups::{self, Change, Group, MonitorId};
use crate::proto::names::{self, Fact, NameError, Newest};
use crate::{Key, Metadata};

/// Which service a message is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    /// Process groups.
    Groups,
    /// Cluster names.
    Names,
}

/// A message between registries.
pub(crate) type Message = (Service, Bytes);

/// A command from the test to a node.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    /// Starts an actor.
    Spawn,
    /// An actor exits.
    Exit(u64),
    /// An actor joins a group.
    Join(Key, u64),
    /// An actor leaves a group.
    Leave(Key, u64),
    /// An actor registers a name.
    Register(Key, u64),
    /// An actor takes a name from its current owner.
    ReRegister(Key, u64),
    /// An actor claims a name so that the newest wins.
    RegisterNewest(Key, u64),
    /// Unregisters a name.
    Unregister(Key),
    /// Monitors one group, or all groups.
    Monitor(Option<Key>),
    /// The program sends a message to a peer, so the changes that the session has not carried are sent ahead on two lanes.
    SendAhead(NodeInstance),
    /// Stops or restarts the servers of both services. While they are stopped, incoming messages are lost and nothing is
    /// sent.
    Serve(bool),
    /// From now on, this many of every thousand outgoing messages are refused.
    Refuse(u32),
}

/// An event that a node reports to the test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// A change to a group, as its monitors receive it.
    Group {
        /// The group.
        group: Key,
        /// The member.
        pid: AnyPid,
        /// Whether the member joined or left.
        change: Change,
        /// The monitors that receive the event, including the node's own.
        monitors: Vec<MonitorId>,
    },
    /// The owner of a name has changed. An owner that is known only through a third node counts as no owner.
    Owner {
        /// The name.
        name: Key,
        /// The previous owner, as readers saw it.
        before: Option<AnyPid>,
        /// The new owner.
        after: Option<AnyPid>,
    },
    /// An actor has lost its name to another one, in a conflict or on purpose.
    Lost {
        /// The name.
        name: Key,
        /// The local actor that lost the name.
        loser: AnyPid,
        /// The actor that has the name.
        winner: AnyPid,
    },
    /// An actor has started.
    Spawned(AnyPid),
    /// An actor has exited.
    Exited(AnyPid),
    /// The actor has joined a group, possibly not for the first time.
    Joined(Key, AnyPid),
    /// The actor has left a group once. It remains a member if it had joined more often.
    LeftOnce(Key, AnyPid),
    /// The actor has registered the name.
    Registered(Key, AnyPid),
    /// A registration was refused.
    Refused(Key),
    /// The name was unregistered.
    Unregistered(Key),
    /// A monitor was created, with this initial snapshot.
    Monitored(MonitorId, Option<Key>, Vec<(Key, AnyPid)>),
}

/// A simulated node with a registry.
#[derive(Debug)]
pub(crate) struct Node {
    me: AnyPid,
    /// The groups under test.
    pub(crate) groups: groups::State,
    /// The names under test.
    pub(crate) names: names::State,
    /// The groups as readers see them.
    table: BTreeMap<Key, Arc<Group>>,
    /// The owners as readers see them.
    owners: BTreeMap<Key, (AnyPid, Arc<Home>)>,
    /// The node's own monitor of all groups.
    pub(crate) view: MonitorId,
    /// The actors that are alive.
    pub(crate) actors: BTreeSet<u64>,
    spawned: u64,
    now: Duration,
    /// By how much the wall clock is ahead.
    skew: Duration,
    serves: bool,
    refuses_permille: u32,
    random: Random,
    /// The nodes that are connected.
    pub(crate) up: BTreeSet<NodeInstance>,
    /// The ground truth: how often each local actor has joined each group, minus how often it has left.
    pub(crate) joins: BTreeMap<(Key, u64), u32>,
    ahead: Arc<Ahead>,
    groups_log: AheadLog,
    names_log: AheadLog,
    /// How far each session has carried the logs.
    carried: BTreeMap<NodeInstance, Vec<u64>>,
}

type Outputs = Vec<OutputOf<Node>>;

impl Node {
    /// The pid of an actor of this node.
    #[must_use]
    pub(crate) fn pid(&self, serial: u64) -> AnyPid {
        self.me.sibling(serial)
    }

    /// The members of a group, as readers see them.
    #[must_use]
    pub(crate) fn members(&self, group: &Key) -> Vec<AnyPid> {
        self.table.get(group).map(|group| group.list().to_vec()).unwrap_or_default()
    }

    /// All groups that have members, as readers see them.
    pub(crate) fn all_groups(&self) -> impl Iterator<Item = &Key> {
        self.table.keys().filter(|group| !self.members(group).is_empty())
    }

    /// The owner of a name, as readers see it.
    #[must_use]
    pub(crate) fn whereis(&self, name: &Key) -> Option<&AnyPid> {
        self.owners.get(name).filter(|(_, home)| !home.is_gone()).map(|(pid, _)| pid)
    }

    /// All names that have owners, as readers see them.
    pub(crate) fn all_names(&self) -> impl Iterator<Item = (&Key, &AnyPid)> {
        self.owners.keys().filter_map(|name| Some((name, self.whereis(name)?)))
    }

    /// The names that actors of this node claim, with their serials.
    pub(crate) fn claims(&self) -> impl Iterator<Item = (&Key, u64)> {
        let facts = self.names.facts().own().range(..);
        facts.filter_map(|((serial, name), fact)| {
            matches!(fact, Fact::Claim(_)).then_some((name, *serial))
        })
    }

    fn groups(
        &mut self,
        outputs: &mut Outputs,
        act: impl FnOnce(&mut groups::State, &mut groups::Outbox),
    ) {
        let mut outbox = Vec::new();
        act(&mut self.groups, &mut outbox);
        self.groups_log.update(self.groups.facts_mut());
        for output in outbox {
            match output.event::<()>() {
                Ok(groups::Event::Opened(group, members)) => {
                    self.table.insert(group, members);
                }
                Ok(groups::Event::Closed(group)) => drop(self.table.remove(&group)),
                Ok(groups::Event::Changed { monitors, .. }) if monitors.is_empty() => {}
                Ok(groups::Event::Changed { group, pid, change, monitors }) => {
                    outputs.push(Output::Event(Event::Group { group, pid, change, monitors }));
                }
                Ok(groups::Event::Lagging(_)) => unreachable!("nobody lags here"),
                Err(other) => self.send(Service::Groups, other, outputs),
            }
        }
    }

    fn names(
        &mut self,
        outputs: &mut Outputs,
        act: impl FnOnce(&mut names::State, &mut names::Outbox),
    ) {
        let mut outbox = Vec::new();
        act(&mut self.names, &mut outbox);
        self.names_log.update(self.names.facts_mut());
        for output in outbox {
            let event = match output.event::<()>() {
                Ok(names::Event::Changed { name, owner, .. }) => {
                    let first_hand = |(pid, home): &(AnyPid, Arc<Home>)| {
                        (pid.instance() == home.instance()).then(|| pid.clone())
                    };
                    let before = self.owners.get(&name).filter(|(_, home)| !home.is_gone());
                    let before = before.and_then(first_hand);
                    let after = owner.as_ref().and_then(first_hand);
                    match owner {
                        Some(owner) => self.owners.insert(name.clone(), owner),
                        None => self.owners.remove(&name),
                    };
                    Event::Owner { name, before, after }
                }
                Ok(names::Event::Conflict { name, loser, winner })
                | Ok(names::Event::Moved { name, from: loser, to: winner }) => {
                    Event::Lost { name, loser, winner }
                }
                Err(other) => {
                    self.send(Service::Names, other, outputs);
                    continue;
                }
            };
            outputs.push(Output::Event(event));
        }
    }

    fn send(&mut self, service: Service, output: KitOutput<()>, outputs: &mut Outputs) {
        match output {
            KitOutput::Send { to, bytes } => {
                for to in to {
                    if self.random.chance(self.refuses_permille) {
                        self.handle_both(self.now, service, &KitInput::Refused(&to), outputs);
                    } else {
                        outputs.push(Output::Send { to, message: (service, bytes.clone()) });
                    }
                }
            }
            KitOutput::Refuse { why, .. } => panic!("a message is not understood: {why}"),
            KitOutput::Event(()) => {}
        }
    }

    fn send_ahead(&mut self, to: &NodeInstance, outputs: &mut Outputs) {
        let Some(carried) = self.carried.get_mut(to) else { return };
        for (service, payload) in self.ahead.take_due(to, carried) {
            let service = if service == "groups" { Service::Groups } else { Service::Names };
            let mut batch = Batch::default();
            batch.push(CHANGES_AHEAD, Need::Optional, &payload);

            let send = Output::Send { to: to.clone(), message: (service, batch.into_bytes()) };
            outputs.extend([send.clone(), send]);
        }
    }

    fn handle_both(
        &mut self,
        now: Duration,
        service: Service,
        input: &KitInput<'_>,
        outputs: &mut Outputs,
    ) {
        match service {
            Service::Groups => self.groups(outputs, |groups, outbox| {
                groups.handle(now, input.clone(), outbox);
            }),
            Service::Names => self.names(outputs, |names, outbox| {
                names.handle(now, input.clone(), outbox);
            }),
        }
    }

    fn both(&mut self, now: Duration, input: &KitInput<'_>, outputs: &mut Outputs) {
        for service in [Service::Groups, Service::Names] {
            self.handle_both(now, service, input, outputs);
        }
    }

    fn on_command(&mut self, now: Duration, command: Command, outputs: &mut Outputs) {
        let mut said = None;
        match command {
            Command::Spawn => {
                self.spawned += 1;
                self.actors.insert(self.spawned);
                said = Some(Event::Spawned(self.pid(self.spawned)));
            }
            Command::Exit(serial) => {
                let pid = self.pid(serial);
                self.actors.remove(&serial);
                self.joins.retain(|(_, member), _| *member != serial);
                self.both(now, &KitInput::Ended(&pid), outputs);
                said = Some(Event::Exited(pid));
            }
            Command::Join(group, serial) => {
                let pid = self.pid(serial);
                *self.joins.entry((group.clone(), serial)).or_default() += 1;
                self.groups(outputs, |groups, outbox| {
                    if groups.join(group.clone(), &pid, Metadata::EMPTY, outbox).is_ok() {
                        said = Some(Event::Joined(group, pid));
                    }
                });
            }
            Command::Leave(group, serial) => said = self.leave(group, serial, outputs),
            Command::Register(name, serial)
            | Command::ReRegister(name, serial)
            | Command::RegisterNewest(name, serial)
                if !self.actors.contains(&serial) =>
            {
                said = Some(Event::Refused(name));
            }
            Command::Register(name, serial) => {
                said = Some(self.register(now, name, serial, outputs));
            }
            Command::ReRegister(name, serial) => {
                let pid = self.pid(serial);
                said = Some(Event::Registered(name.clone(), pid.clone()));
                self.names(outputs, |names, outbox| {
                    let _ = names.re_register(now, name, &pid, Metadata::EMPTY, outbox);
                });
            }
            Command::RegisterNewest(name, serial) => {
                said = Some(self.register_newest(name, serial, outputs));
            }
            Command::Unregister(name) => self.names(outputs, |names, outbox| {
                if names.unregister(now, &name, outbox).is_ok() {
                    said = Some(Event::Unregistered(name));
                }
            }),
            Command::Monitor(group) => {
                let me = self.me.clone();
                self.groups(outputs, |groups, outbox| {
                    let monitored = groups.monitor(group.clone(), me, outbox);
                    said = monitored.ok().map(|(id, seen)| Event::Monitored(id, group, seen));
                });
            }
            Command::SendAhead(to) => self.send_ahead(&to, outputs),
            Command::Serve(serves) => self.serves = serves,
            Command::Refuse(permille) => self.refuses_permille = permille,
        }
        outputs.extend(said.map(Output::Event));
    }

    fn leave(&mut self, group: Key, serial: u64, outputs: &mut Outputs) -> Option<Event> {
        let (pid, fact) = (self.pid(serial), (group.clone(), serial));
        let left = self.joins.get(&fact).map(|count| count.saturating_sub(1));
        match left {
            Some(0) | None => self.joins.remove(&fact),
            Some(left) => self.joins.insert(fact, left),
        };
        let mut said = None;
        self.groups(outputs, |groups, outbox| {
            if groups.leave(&group, &pid, outbox).is_ok() {
                said = Some(Event::LeftOnce(group, pid));
            }
        });
        said
    }

    fn register(&mut self, now: Duration, name: Key, serial: u64, outputs: &mut Outputs) -> Event {
        let pid = self.pid(serial);
        let mut said = Event::Registered(name.clone(), pid.clone());
        self.names(outputs, |names, outbox| {
            match names.register(now, name.clone(), &pid, Metadata::EMPTY, outbox) {
                Ok(()) => {}
                Err(NameError::Taken { .. }) => said = Event::Refused(name),
                Err(error) => panic!("{error}"),
            }
        });
        said
    }

    fn register_newest(&mut self, name: Key, serial: u64, outputs: &mut Outputs) -> Event {
        let (pid, now) = (self.pid(serial), self.now);
        let mut said = Event::Registered(name.clone(), pid.clone());
        let options =
            Newest { metadata: Metadata::EMPTY, wall_clock: now + self.skew, takes_over: false };
        self.names(outputs, |names, outbox| {
            match names.register_newest(now, name.clone(), &pid, options, outbox) {
                Ok(_) => {}
                Err(NameError::Taken { .. }) => said = Event::Refused(name),
                Err(error) => panic!("{error}"),
            }
        });
        said
    }

    fn on_message(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        (service, bytes): &Message,
        outputs: &mut Outputs,
    ) {
        for message in batch::read(bytes).expect("a batch") {
            // Changes that were sent ahead do not pass through the server.
            if self.serves || message.number == CHANGES_AHEAD {
                self.handle_both(now, *service, &KitInput::Received { from, message }, outputs);
            }
        }
    }
}

impl Machine for Node {
    type Message = Message;
    type Command = Command;
    type Event = Event;

    fn new(me: NodeInstance, seed: u64) -> Self {
        let me = AnyPid::unbound(me, 0);
        let mut groups = groups::State::new(me.clone());
        let view = groups.monitor(None, me.clone(), &mut Vec::new()).expect("the first monitor").0;
        let mut names = names::State::new(me.clone());
        groups.facts_mut().record_recent();
        names.facts_mut().record_recent();

        let (table, owners, actors, up, joins, ahead, carried) = Default::default();
        Self {
            groups,
            names,
            groups_log: AheadLog::new(Arc::clone(&ahead), "groups".to_owned()),
            names_log: AheadLog::new(Arc::clone(&ahead), "names".to_owned()),
            ahead,
            carried,
            me,
            table,
            owners,
            view,
            actors,
            spawned: 0,
            now: Duration::ZERO,
            skew: Duration::from_secs(seed % 60),
            serves: true,
            refuses_permille: 0,
            random: Random::new(seed),
            up,
            joins,
        }
    }

    fn handle(&mut self, now: Duration, input: InputOf<Self>, outputs: &mut Outputs) {
        self.now = now;
        match input {
            Input::Command(command) => self.on_command(now, command, outputs),
            Input::Received { from, message } => self.on_message(now, &from, &message, outputs),
            Input::NodeUp(peer) => {
                self.up.insert(peer.clone());
                self.carried.insert(peer.clone(), Vec::new());
                let home = AnyPid::unbound(peer, 0);
                self.both(
                    now,
                    &KitInput::Up { home, version: names::RELAY_REQUESTS_SINCE },
                    outputs,
                );
            }
            Input::NodeDown(peer) => {
                self.up.remove(&peer);
                self.carried.remove(&peer);
                self.both(now, &KitInput::Down(&peer), outputs);
            }
            Input::Elapsed if self.serves => self.both(now, &KitInput::Elapsed, outputs),
            Input::Elapsed => {}
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let deadline = self.groups.deadline().into_iter().chain(self.names.deadline()).min();
        deadline.filter(|_| self.serves)
    }

    fn dump(&self) -> String {
        let groups: Vec<_> = self.all_groups().map(|group| (group, self.members(group))).collect();
        let names: Vec<_> = self.all_names().collect();
        format!("up {:?}\n    groups {groups:?}\n    names {names:?}", self.up)
    }
}
