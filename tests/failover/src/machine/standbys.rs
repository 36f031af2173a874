//! A model of a supervisor whose children have cluster names. It does what the runtime's `supervisor/standby.rs` and the
//! registry's `names/standby.rs` and `names/handoff.rs` do around the state machines for names, groups and the standby
//! election (`Turns`).
//!
//! In this model, children start and stop concurrently instead of in sequence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_registry::internal::keyed::groups;
use starlings_registry::internal::keyed::names::{self, News};
use starlings_registry::{Key, Metadata};
use starlings_replication::internal::proto::{Input, Machine as _};
use starlings_runtime::internal::hosting::{Sight, Standing, Turns};
use starlings_runtime::internal::services::PidForServices;
use starlings_runtime::{AnyPid, NodeInstance};

use super::{ChildInstance, Command, Cx, Event, Placer, Service, Stage, child_of, name};

/// How long `init` waits for a node that has values for it but sends nothing. This models the registry's limit.
const VALUES_WAIT_MAX: Duration = Duration::from_secs(3);

/// The supervisor, and the services that it uses.
#[derive(Debug)]
pub struct Standbys {
    /// The pid of the supervisor.
    me: AnyPid,
    names: names::State,
    groups: groups::State,
    turns: Turns<u16>,
    /// The last known owner of each child's name.
    owners: BTreeMap<u16, AnyPid>,
    /// The children that have registered their names and are waiting for values, and since when.
    waiting: BTreeMap<u16, (AnyPid, Duration)>,
    instances: BTreeMap<u16, ChildInstance>,
    /// The children that are starting or stopping.
    busy: BTreeSet<u16>,
    /// Pending notifications to the supervisor: the children whose names have changed owner.
    changed: BTreeSet<u16>,
}

impl Standbys {
    fn with_names(&mut self, cx: &mut Cx, act: impl FnOnce(&mut names::State, &mut names::Outbox)) {
        let mut outbox = Vec::new();
        act(&mut self.names, &mut outbox);
        for output in outbox {
            match cx.perform(Service::Names, output) {
                Some(names::Event::Changed { name, .. }) => self.changed.extend(child_of(&name)),
                Some(names::Event::Conflict { name, .. }) => {
                    let child = child_of(&name).expect("a child");
                    self.waiting.remove(&child);
                    self.stop_child(cx, child);
                }
                Some(names::Event::Moved { .. }) | None => {}
            }
        }
        for news in self.names.take_news() {
            if let News::Values(name) = &news {
                self.serve(cx, name);
            } else if let News::Dropped { name, why, .. } = news {
                cx.emit(Event::Dropped(child_of(&name).expect("a child"), why));
            }
        }
    }

    /// Delivers the values for a name to its owner, if the owner runs on this node.
    fn serve(&mut self, cx: &mut Cx, name: &Key) {
        let instance = child_of(name).and_then(|child| self.instances.get_mut(&child));
        let owner = self.names.whereis(name);
        if let Some(instance) =
            instance.filter(|instance| owner.is_some_and(|owner| owner.pid == instance.pid))
        {
            instance.give(cx, self.names.take_values(name));
        }
    }

    fn candidates(&self, name: &Key) -> Vec<(AnyPid, u8)> {
        let members = self.groups.members(name);
        let all = members.with_metadata();
        all.filter_map(|(pid, metadata)| Some((pid, *metadata.as_bytes().first()?))).collect()
    }

    fn look(&mut self, cx: &mut Cx, child: u16) {
        let Some(standing) = self.turns.standing(child) else { return };
        let sight = self.sight(cx, child, standing);
        if self.turns.look(cx.now, child, sight) && self.pid(child).is_none() {
            self.claim(cx, child);
        }
        let standing = self.turns.standing(child).unwrap_or(standing);
        let (name, metadata) = (name(child), Metadata::new(&[standing as u8]).expect("a byte"));
        let before = self.groups.members(&name).metadata(&self.me);
        if before.as_ref() != Some(&metadata) {
            self.groups.join(name.clone(), &self.me, metadata, &mut Vec::new()).expect("room");
            before.inspect(|_| _ = self.groups.leave(&name, &self.me, &mut Vec::new()));
        }
    }

    fn sight(&mut self, cx: &Cx, child: u16, standing: Standing) -> Sight {
        let name = name(child);
        if let Some(owner) = self.names.whereis(&name) {
            self.owners.insert(child, owner.pid.clone());
            let own = |pid| if pid == &owner.pid { Sight::Own } else { Sight::Displaced };
            return self.pid(child).map_or(Sight::Taken, own);
        }
        let all = self.candidates(&name);
        let is_lost = |last: &&NodeInstance| {
            let mut here = cx.up.iter().chain([self.me.instance()]);
            !here.any(|it| it.node == last.node) && !cx.shut_down.contains(last)
        };
        let last = self.owners.get(&child).map(AnyPid::instance);
        let lost = last.filter(is_lost);
        let may_live = lost.or_else(|| last.filter(|last| cx.up.contains(last)));
        let candidates = all.iter().map(|(pid, _)| pid);
        if may_live.is_some_and(|last| self.names.is_in_doubt(cx.now, last, candidates)) {
            return Sight::InDoubt;
        }
        let rank = Turns::rank(name.as_str(), (&self.me, standing), &all);
        Sight::Free { rank, is_lost: lost.is_some() }
    }

    fn pid(&self, child: u16) -> Option<&AnyPid> {
        let waiting = || self.waiting.get(&child).map(|(pid, _)| pid);
        self.instances.get(&child).map(|instance| &instance.pid).or_else(waiting)
    }

    fn claim(&mut self, cx: &mut Cx, child: u16) {
        let (pid, now) = (cx.spawn(), cx.now);
        self.waiting.insert(child, (pid.clone(), now));
        self.with_names(cx, |names, outbox| {
            names.register(now, name(child), &pid, Metadata::EMPTY, outbox).expect("a free name");
        });
    }

    /// The deadline of a child's wait for its values.
    fn waits_until(&self, child: u16, since: Duration) -> Duration {
        self.names.expected(&name(child)).map_or(since, |at| at.max(since) + VALUES_WAIT_MAX)
    }

    fn stop_child(&mut self, cx: &mut Cx, child: u16) {
        if let Some(instance) = self.instances.get_mut(&child) {
            instance.stop(cx);
            self.busy.insert(child);
        }
    }

    fn advance_instance(&mut self, cx: &mut Cx, child: u16) {
        let Some(instance) = self.instances.get_mut(&child) else { return };
        let (left, pid, now) = (instance.advance(cx), instance.pid.clone(), cx.now);
        if let Some(values) = left {
            self.instances.remove(&child);
            self.with_names(cx, |names, outbox| {
                names.hand_on(&name(child), values);
                names.handle(now, Input::Ended(&pid), outbox);
            });
            self.look(cx, child);
        } else if instance.runs() {
            self.turns.note_started(child);
        } else {
            self.busy.insert(child);
        }
    }
}

impl Placer for Standbys {
    const REBALANCES: bool = false;

    fn new(me: &AnyPid) -> Self {
        let (names, groups) = (names::State::new(me.clone()), groups::State::new(me.clone()));
        let (turns, owners, waiting, instances, busy, changed) = Default::default();
        Self {
            me: me.sibling(1 << 32),
            names,
            groups,
            turns,
            owners,
            waiting,
            instances,
            busy,
            changed,
        }
    }

    fn command(&mut self, cx: &mut Cx, command: &Command) {
        match *command {
            Command::Begin => (0..cx.setup.children).for_each(|child| {
                let name = name(child);
                if self.candidates(&name).is_empty() && self.names.whereis(&name).is_none() {
                    self.claim(cx, child);
                }
                self.turns.enter(cx.now, child);
                self.look(cx, child);
            }),
            Command::Cast(child) => {
                self.instances.get_mut(&child).into_iter().for_each(|it| it.cast(cx));
            }
            Command::Exit(child) => self.stop_child(cx, child),
            Command::Leave => {
                self.turns = Turns::default();
                self.groups.handle(cx.now, Input::Ended(&self.me), &mut Vec::new());
            }
            Command::Kill => {
                for (child, instance) in &mut self.instances {
                    self.names.hand_on(&name(*child), instance.kill(cx));
                }
            }
            Command::Set(_)
            | Command::Restart(_)
            | Command::Refuse(_)
            | Command::Spread
            | Command::KillHost => {}
        }
    }

    fn handle(&mut self, cx: &mut Cx, service: Service, input: &Input<'_>) {
        let (now, mut outbox) = (cx.now, Vec::new());
        match service {
            Service::Groups => self.groups.handle(now, input.clone(), &mut outbox),
            Service::Names => self.with_names(cx, |names, it| names.handle(now, input.clone(), it)),
        }
        outbox.into_iter().for_each(|output| drop(cx.perform(service, output)));
    }

    fn advance(&mut self, cx: &mut Cx) {
        for child in std::mem::take(&mut self.changed) {
            self.turns.note_changed(child);
            self.look(cx, child);
        }
        self.turns.due(cx.now).into_iter().for_each(|child| self.look(cx, child));
        for (child, (pid, since)) in std::mem::take(&mut self.waiting) {
            if cx.now < self.waits_until(child, since) {
                self.waiting.insert(child, (pid, since));
                continue;
            }
            let instance =
                ChildInstance::begin(cx, child, pid, self.names.take_values(&name(child)));
            self.instances.insert(child, instance);
            self.busy.insert(child);
            if cx.stage == Stage::Stops {
                self.stop_child(cx, child);
            }
        }
        std::mem::take(&mut self.busy)
            .into_iter()
            .for_each(|child| self.advance_instance(cx, child));
    }

    fn deadline(&self) -> Option<Duration> {
        let waits = self.waiting.iter().map(|(child, (_, since))| self.waits_until(*child, *since));
        let instances = self.busy.iter().filter_map(|child| self.instances.get(child)?.deadline());
        let reports = self.changed.first().map(|_| Duration::ZERO);
        waits.chain(instances).chain(reports).chain(self.turns.deadline()).min()
    }

    fn service_deadline(&self) -> Option<Duration> {
        self.names.deadline().into_iter().chain(self.groups.deadline()).min()
    }

    fn stop(&mut self, cx: &mut Cx) {
        (0..cx.setup.children).for_each(|child| self.stop_child(cx, child));
    }

    fn has_stopped(&self) -> bool {
        self.instances.is_empty() && self.waiting.is_empty()
    }

    fn is_handing_on(&self) -> bool {
        self.names.names_with_values().any(|name| match self.names.whereis(name) {
            Some(owner) => owner.pid.instance() != self.me.instance(),
            None => !self.candidates(name).is_empty(),
        })
    }

    fn names(&self) -> &names::State {
        &self.names
    }

    fn instance(&self, child: u16) -> Option<&ChildInstance> {
        self.instances.get(&child)
    }
}
