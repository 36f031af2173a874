//! The links and monitors of one actor: pure tables that turn signals into effects.
//!
//! The signal that ends a bond stays noted until the actor has *handled* it. So `unlink` and `demonitor`
//! also withdraw a queued `Exit` or `Down`: when the actor reads the event, the note is gone, and the event
//! is dropped (OTP's `demonitor(Ref, [flush])`).
//!
//! An unlink is acknowledged, as in Erlang's link protocol. The entry stays until the acknowledgement, so
//! that a `Link` from the other side that crossed the unlink is not taken for a new link. The other side
//! removes its entry when the unlink arrives, and both sides agree that there is no link.

mod exits;
mod loss;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use exits::Exits;
pub(crate) use exits::QueuedExit;
use loss::EPOCH_OF_OTHERS;
pub(crate) use loss::LostMonitors;

use crate::actor::info::{Down, Exit, MonitorRef};
use crate::bond::signal::Signal;
use crate::identity::NodeInstance;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::limits::{BOND, Permit};

/// Number of peers that have this actor noted as bonded, above which outdated notes are removed. Count. The
/// next time is when there are twice as many as remained.
const BONDED_SWEEP: usize = 64;

/// The bonds of one actor.
#[derive(Debug, Default)]
pub(crate) struct Bonds {
    links: BTreeMap<AnyPid, Link>,
    /// The monitors on this actor. The pid is part of the key, as refs are unique only on the monitoring
    /// node.
    watchers: BTreeMap<(AnyPid, MonitorRef), Permit<BOND>>,
    /// The monitors that this actor has on others.
    monitors: BTreeMap<MonitorRef, Watch>,
    /// How often it lost a node.
    losses: u64,
    /// A pid of each peer that has this actor noted as bonded.
    bonded: BTreeMap<NodeInstance, AnyPid>,
    /// How many of those the last sweep left.
    bonded_left: usize,
    on_exit: OnExit,
    exits: Exits,
}

/// What the exit of a linked actor does to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum OnExit {
    /// This actor ends too, unless the exit was normal.
    #[default]
    Ends,
    /// This actor gets an event.
    Trapped,
    /// Nothing, as this actor reads no more events.
    Ignored,
}

#[derive(Debug)]
struct Link {
    state: LinkState,
    epoch: u64,
    /// Whether the other side has requested the link in the current session, after the last signal about it
    /// from this side.
    is_asked: bool,
    _permit: Permit<BOND>,
}

impl Link {
    fn new(epoch: u64) -> Self {
        Self { state: LinkState::Active, epoch, is_asked: false, _permit: Permit::default() }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkState {
    Active,
    /// This side has unlinked, and the other side has not acknowledged this ref yet.
    Unlinking(u64),
}

#[derive(Debug)]
struct Watch {
    target: AnyPid,
    state: WatchState,
    epoch: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WatchState {
    Active,
    /// The `Down` waits in the mailbox.
    Fired,
    /// The target's node was lost, in the loss with this number. One notice in the mailbox stands for all
    /// `Down`s of that loss.
    Lost(u64),
}

/// The effect of a signal, beside the change of the tables.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Nothing,
    /// The actor ends at its next await point, for this reason.
    Ends(ExitReason),
    /// The actor gets an event.
    LinkEnded(QueuedExit),
    Exit(Exit),
    Down(Down),
    /// This signal has to be sent to this actor.
    Answer(AnyPid, Signal),
    /// There is a bond with this actor, so the loss of its node has to be noticed.
    Bonded(AnyPid),
    /// The node of the other actor has too many bonds with this one: this link or monitor is not made.
    Refused(Signal),
}

/// The actors to notify when this actor ends.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Farewell {
    pub(crate) links: Vec<AnyPid>,
    pub(crate) watchers: Vec<(AnyPid, MonitorRef)>,
    pub(crate) monitors: Vec<(MonitorRef, AnyPid)>,
    /// A pid of each peer that has this actor noted as bonded.
    pub(crate) bonded: Vec<AnyPid>,
}

impl Bonds {
    pub(crate) fn set_trap_exits(&mut self, traps: bool) {
        self.on_exit = if traps { OnExit::Trapped } else { OnExit::Ends };
    }

    /// Ignores exits from here on. Linked actors are still notified of this actor's end.
    pub(crate) fn ignore_exits(&mut self) {
        self.on_exit = OnExit::Ignored;
    }

    /// Notes that the peer of `other` has this actor noted as bonded. Returns a pid of each peer whose note
    /// is outdated. Most of those nodes were never connected, so no loss of a session removes the note.
    #[must_use]
    pub(crate) fn note_bonded(&mut self, other: AnyPid) -> Vec<AnyPid> {
        let mut over = Vec::new();
        if self.bonded.len() >= BONDED_SWEEP.max(2 * self.bonded_left) {
            let mut bonded = std::mem::take(&mut self.bonded);
            let reached: BTreeSet<_> = self.reached().collect();
            let ended = bonded.extract_if(.., |node, _| !reached.contains(node));
            over.extend(ended.map(|(_, pid)| pid));
            (self.bonded_left, self.bonded) = (bonded.len(), bonded);
        }
        self.bonded.entry(other.instance().clone()).or_insert(other);
        over
    }

    /// Adds a link from this side; `false` if there is one already.
    pub(crate) fn link(&mut self, other: AnyPid) -> bool {
        if self.is_linked(&other) {
            return false;
        }
        self.links.insert(other, Link::new(EPOCH_OF_OTHERS));
        true
    }

    /// Holds back the exit of the linked `child` until `release`.
    pub(crate) fn hold(&mut self, child: AnyPid) {
        self.exits.hold(child);
    }

    /// Ends a `hold`. Returns the exit that came meanwhile, for the mailbox.
    pub(crate) fn release(&mut self, child: &AnyPid) -> Option<QueuedExit> {
        self.exits.release(child)
    }

    /// Ends a link from this side, and withdraws its exit if that is queued. Returns whether the other side
    /// has to get an unlink, with `unlink` as the ref that it acknowledges.
    pub(crate) fn unlink(&mut self, other: &AnyPid, unlink: u64) -> bool {
        self.exits.take_back(other);
        let link = self.links.get_mut(other).filter(|link| link.state == LinkState::Active);
        let Some(link) = link else { return false };
        (link.state, link.is_asked) = (LinkState::Unlinking(unlink), false);
        true
    }

    /// Handles a signal that reached the actor `me`.
    pub(crate) fn handle(&mut self, me: &AnyPid, signal: Signal) -> Effect {
        match signal {
            Signal::Link { from } => self.on_link(from),
            Signal::Unlink { from, unlink } => {
                match self.links.get_mut(&from) {
                    Some(link) if link.state != LinkState::Active => link.is_asked = false,
                    Some(_) | None => drop(self.links.remove(&from)),
                }
                Effect::Answer(from, Signal::UnlinkAck { from: me.clone(), unlink })
            }
            Signal::UnlinkAck { from, unlink } => {
                if self.link_state(&from) == Some(LinkState::Unlinking(unlink)) {
                    self.links.remove(&from);
                }
                Effect::Nothing
            }
            Signal::Exit { from, reason, linked } => self.on_exit(from, reason, linked),
            Signal::Monitor { watcher, monitor } => {
                let Some(permit) = watcher.home().permit() else {
                    return Effect::Refused(Signal::Monitor { watcher, monitor });
                };
                self.watchers.insert((watcher.clone(), monitor), permit);
                Effect::Bonded(watcher)
            }
            Signal::Demonitor { watcher, monitor } => {
                self.remove_watcher(watcher, monitor);
                Effect::Nothing
            }
            Signal::Down { monitor, target, reason } => self.on_down(monitor, target, reason),
            // Commands, whichever actor sent them: they do not concern the bonds.
            Signal::Stop { .. } | Signal::Drain { .. } | Signal::Kill => Effect::Nothing,
        }
    }

    fn on_link(&mut self, from: AnyPid) -> Effect {
        let link = match self.links.entry(from.clone()) {
            Entry::Occupied(link) => link.into_mut(),
            Entry::Vacant(place) => match from.home().permit() {
                Some(_permit) => place.insert(Link { _permit, ..Link::new(EPOCH_OF_OTHERS) }),
                None => return Effect::Refused(Signal::Link { from }),
            },
        };
        link.is_asked = true;
        if link.state == LinkState::Active { Effect::Bonded(from) } else { Effect::Nothing }
    }

    fn link_state(&self, other: &AnyPid) -> Option<LinkState> {
        self.links.get(other).map(|link| link.state)
    }

    /// Notes that `watcher` monitors this actor.
    pub(crate) fn add_watcher(&mut self, watcher: AnyPid, monitor: MonitorRef) {
        self.watchers.insert((watcher, monitor), Permit::default());
    }

    pub(crate) fn remove_watcher(&mut self, watcher: AnyPid, monitor: MonitorRef) {
        self.watchers.remove(&(watcher, monitor));
    }

    /// Drops the bonds of this actor with a child whose spawn it has given up. The child ends, and is not
    /// notified.
    pub(crate) fn forget(&mut self, child: &AnyPid, monitor: Option<MonitorRef>) {
        self.links.remove(child);
        self.exits.forget(child);
        if let Some(monitor) = monitor {
            self.monitors.remove(&monitor);
        }
    }

    /// Notes that this actor monitors `target`.
    pub(crate) fn monitor(&mut self, monitor: MonitorRef, target: AnyPid) {
        let (state, epoch) = (WatchState::Active, EPOCH_OF_OTHERS);
        self.monitors.insert(monitor, Watch { target, state, epoch });
    }

    /// Ends a monitor, and withdraws its down if that is queued. Returns the monitored actor, if the
    /// monitor existed.
    pub(crate) fn demonitor(&mut self, monitor: MonitorRef) -> Option<AnyPid> {
        self.monitors.remove(&monitor).map(|watch| watch.target)
    }

    /// Handles an exit signal. `linked` says that it came because of a link, and was not sent by hand.
    fn on_exit(&mut self, from: AnyPid, reason: ExitReason, linked: bool) -> Effect {
        let is_over = |link: Option<Link>| link.is_none_or(|link| link.state != LinkState::Active);
        if linked && is_over(self.links.remove(&from)) {
            return Effect::Nothing;
        }
        if self.traps_exits() {
            let exit = Exit { pid: from, reason, linked };
            if !linked {
                return Effect::Exit(exit);
            }
            let queued = self.exits.arrived(exit);
            return queued.map_or(Effect::Nothing, Effect::LinkEnded);
        }
        let ends = self.on_exit == OnExit::Ends && !reason.is_normal();
        if ends { Effect::Ends(reason) } else { Effect::Nothing }
    }

    /// Handles a down. It becomes an event only if this actor monitors `pid` with this ref, and the monitor
    /// has not fired. A third node could otherwise end the monitor by guessing the ref.
    fn on_down(&mut self, monitor: MonitorRef, pid: AnyPid, reason: ExitReason) -> Effect {
        match self.monitors.get_mut(&monitor) {
            Some(watch) if watch.state == WatchState::Active && watch.target == pid => {
                watch.state = WatchState::Fired;
                Effect::Down(Down { monitor, pid, reason })
            }
            Some(_) | None => Effect::Nothing,
        }
    }

    /// Called when the actor reads a queued exit of a link. Returns whether the actor still wants it.
    pub(crate) fn take_exit(&mut self, queued: &QueuedExit) -> bool {
        self.exits.take(queued)
    }

    /// Called when the actor reads a queued down. Returns whether the actor still wants it.
    pub(crate) fn take_down(&mut self, monitor: MonitorRef) -> bool {
        self.monitors.remove(&monitor).is_some()
    }

    /// Whether there is a link or monitor, in either direction, with an actor of this life of a node.
    pub(crate) fn reach(&self, peer: &NodeInstance) -> bool {
        self.reached().any(|reached| reached == peer)
    }

    /// For each link and monitor, the life of the node that the other actor is on.
    fn reached(&self) -> impl Iterator<Item = &NodeInstance> {
        let monitors = self.monitors.values().filter(|watch| watch.state == WatchState::Active);
        let others = self.links.keys().chain(self.watchers.keys().map(|(pid, _)| pid));
        others.chain(monitors.map(|watch| &watch.target)).map(AnyPid::instance)
    }

    /// Clears the tables of an actor that has ended. Returns the actors to notify.
    pub(crate) fn take_all(&mut self) -> Farewell {
        self.exits = Exits::default();
        let links = std::mem::take(&mut self.links);
        let watchers = std::mem::take(&mut self.watchers);
        let monitors = std::mem::take(&mut self.monitors);
        Farewell {
            links: links
                .into_iter()
                // An actor that has requested the link again may not have got the unlink.
                .filter(|(_, link)| link.state == LinkState::Active || link.is_asked)
                .map(|(pid, _)| pid)
                .collect(),
            watchers: watchers.into_keys().collect(),
            monitors: monitors
                .into_iter()
                .filter(|(_, watch)| watch.state == WatchState::Active)
                .map(|(monitor, watch)| (monitor, watch.target))
                .collect(),
            bonded: std::mem::take(&mut self.bonded).into_values().collect(),
        }
    }

    /// Whether there is neither a link with `other`, nor a waiting exit of an earlier link.
    pub(crate) fn is_unlinked(&self, other: &AnyPid) -> bool {
        !self.is_linked(other) && !self.exits.waits(other)
    }

    pub(crate) fn is_linked(&self, other: &AnyPid) -> bool {
        self.link_state(other) == Some(LinkState::Active)
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = &AnyPid> {
        self.links.iter().filter(|(_, link)| link.state == LinkState::Active).map(|(pid, _)| pid)
    }

    pub(crate) fn traps_exits(&self) -> bool {
        self.on_exit == OnExit::Trapped
    }

    pub(crate) fn watchers_count(&self) -> usize {
        self.watchers.len()
    }

    pub(crate) fn monitors_count(&self) -> usize {
        self.monitors.len()
    }
}

#[cfg(test)]
mod tests;
