//! Snapshots of actors, for inspection and debugging.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::actor::activity::Activity;
use crate::actor::awaiting::{Callee, Wait};
use crate::actor::cell::AnyCell;
use crate::diagnostics::handler_runs::{HandlerRuns, time_without_progress};
use crate::identity::NodeId;
use crate::node::Node;
use crate::pid::AnyPid;

/// A snapshot of a local actor's mailbox, links, monitors and names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorInfo {
    /// The actor's pid.
    pub pid: AnyPid,
    /// The cluster-wide name of the actor's type, or its Rust name if it has none.
    pub type_name: String,
    /// The number of messages that wait in the mailbox, at most `mailbox_capacity`.
    pub mailbox_len: u64,
    /// The number of messages that the mailbox can hold.
    pub mailbox_capacity: u64,
    /// How long the oldest message in the mailbox has waited, accurate to a few milliseconds, or `None` if no message
    /// waits. Messages that a guard has postponed do not count.
    ///
    /// If the actor took several messages from the mailbox as a batch, or if the mailbox drops its oldest messages,
    /// this is the age of the first one that arrived.
    pub oldest: Option<Duration>,
    /// The number of messages that the actor has taken from its mailbox since it started, including postponed ones.
    pub handled: u64,
    /// The number of messages that a guard has postponed, at most the mailbox's capacity.
    pub postponed: u64,
    /// The number of messages that the actor's overflow policy has dropped.
    pub dropped: u64,
    /// The actor that spawned this one with a link, if any.
    pub parent: Option<AnyPid>,
    /// Whether the actor traps exits, and so receives exit signals as events.
    pub traps_exits: bool,
    /// The actors that this one is linked to.
    pub links: Vec<AnyPid>,
    /// The number of monitors that this actor has on other actors.
    pub monitors: u64,
    /// The number of monitors that watch this actor.
    pub watchers: u64,
    /// The actor's local names.
    pub names: Vec<String>,
}

/// The facts about an actor that are cheap to read. The fields correspond to those of [`ActorInfo`].
#[derive(Debug)]
#[expect(missing_docs, reason = "as those of `ActorInfo`")]
pub struct Seen<'a> {
    pub serial: u64,
    pub type_name: &'static str,
    pub mailbox_len: u64,
    /// The size of the messages in the mailbox, not counting the heap memory that local messages point to.
    pub bytes: u64,
    pub oldest: Option<Duration>,
    pub handled: u64,
    pub dropped: u64,
    /// Whether the actor is running, or is waiting for a thread. Always `false` for the node's built-in services,
    /// because some of them stay in one handler forever.
    pub is_busy: bool,
    node: &'a Node,
    cell: &'a dyn AnyCell,
}

/// A call, a cast that waits for room, or a spawn, which an actor awaits in its handler.
#[derive(Debug, Clone)]
pub struct AwaitedCall {
    /// The callee, unless only its key is known.
    pub pid: Option<AnyPid>,
    /// The callee's `kind/key` or cluster name, if it has one and the caller's node knows it. For a spawn without a
    /// pid, the child's node.
    pub key: Option<String>,
    /// The method that the message is for, or `init`.
    pub method: Option<&'static str>,
    /// How long the actor has waited.
    pub time: Duration,
}

impl Seen<'_> {
    /// The actor's pid.
    #[must_use]
    pub fn pid(&self) -> &AnyPid {
        self.cell.core().pid()
    }

    /// The `kind/key` of a keyed actor, or the cluster name of a singleton.
    #[must_use]
    pub fn key(&self) -> Option<String> {
        key_of(self.cell)
    }

    /// The method that a busy actor is in.
    #[must_use]
    pub fn method(&self) -> Option<&'static str> {
        self.activity()?.method()
    }

    /// How long a busy actor has been in its handler, if that handler is sampled.
    #[must_use]
    pub fn time_in_handler(&self) -> Option<Duration> {
        self.time_without_progress(None)
    }

    /// How long the actor has worked without finishing a handler, as far as that is known. `observed` is the time for which the
    /// caller has seen it busy with [handlers that have not moved](HandlerRuns::has_moved_since).
    #[must_use]
    pub fn time_without_progress(&self, observed: Option<Duration>) -> Option<Duration> {
        let own = observed.max(self.activity().and_then(Activity::sampled_time));
        let Some(activity) = self.cell.activity() else { return own };
        time_without_progress(own, &activity.guest_runs(), activity.is_terminating())
    }

    /// The handlers that the actor has run, for messages and for events.
    #[must_use]
    pub fn handler_runs(&self) -> HandlerRuns {
        self.cell.activity().map(|activity| activity.handler_runs(self.serial)).unwrap_or_default()
    }

    /// The oldest waits of a busy actor, at most `count_max` of them.
    #[must_use]
    pub fn awaited_calls(&self, count_max: usize) -> Vec<AwaitedCall> {
        let describe = |wait: &Arc<Wait>| {
            let (pid, key) = match &wait.callee {
                Callee::Local(cell) => (Some(cell.core().pid().clone()), key_of(&**cell)),
                Callee::Remote(pid) => (Some(pid.clone()), None),
                Callee::Child { supervisor, child } => {
                    (Some(child.get().unwrap_or(supervisor).clone()), None)
                }
                Callee::Key(key) => (None, Some(key.clone())),
            };
            let method = wait.awaited.method_name(self.node);
            AwaitedCall { pid, key, method, time: wait.since.elapsed().into() }
        };
        let waits = self.activity().map(|activity| activity.waits(count_max));
        waits.iter().flatten().map(describe).collect()
    }

    fn activity(&self) -> Option<&Activity> {
        self.cell.activity().filter(|_| self.is_busy)
    }

    /// Returns the full snapshot of the actor, or `None` if it has exited.
    #[must_use]
    pub fn info(&self) -> Option<ActorInfo> {
        self.node.info_of(self.cell)
    }
}

pub(crate) fn key_of(cell: &dyn AnyCell) -> Option<String> {
    cell.core().handoff().map(|handoff| handoff.address())
}

/// # Inspecting actors
impl Node {
    /// Returns a snapshot of a local actor, or `None` if the actor does not exist.
    #[must_use]
    pub fn actor_info(&self, pid: &AnyPid) -> Option<ActorInfo> {
        let pid = self.bind(pid);
        let cell = self.cell(pid.serial()).filter(|_| pid.is_local())?;
        self.info_of(&*cell)
    }

    /// Visits each actor of this node, in no particular order. No lock is held while `visit` runs.
    pub(crate) fn each_actor(&self, mut visit: impl FnMut(Seen<'_>)) {
        self.record_noted_waits();
        let mut actors = Vec::new();
        self.each_cell(|cell| actors.extend(cell.is_actor().then(|| Arc::clone(cell))));
        for cell in actors {
            visit(self.see(&cell));
        }
    }

    /// Visits one actor of this node, if it exists.
    pub(crate) fn visit_actor<T>(
        &self,
        serial: u64,
        visit: impl FnOnce(Seen<'_>) -> T,
    ) -> Option<T> {
        self.record_noted_waits();
        self.cell(serial).filter(|cell| cell.is_actor()).map(|cell| visit(self.see(&cell)))
    }

    fn see<'a>(&'a self, cell: &'a Arc<dyn AnyCell>) -> Seen<'a> {
        let core = cell.core();
        let fill = cell.fill();
        Seen {
            serial: core.pid().serial(),
            type_name: core.type_name(),
            mailbox_len: fill.len,
            bytes: fill.bytes,
            oldest: fill.oldest,
            handled: fill.handled,
            dropped: fill.dropped,
            is_busy: !fill.is_waiting && !self.is_service(cell),
            node: self,
            cell: &**cell,
        }
    }

    /// The number of receivers on a connected node that have paused this node's senders.
    #[must_use]
    pub(crate) fn paused_on(&self, peer: &NodeId) -> usize {
        self.connected_peer(peer).map_or(0, |peer| peer.pauses.len())
    }

    fn info_of(&self, cell: &dyn AnyCell) -> Option<ActorInfo> {
        let pid = cell.core().pid();
        let fill = cell.fill();
        let names = self.0.names.of(pid.serial());
        cell.core().read_bonds(|bonds| ActorInfo {
            pid: pid.clone(),
            type_name: cell.core().type_name().to_owned(),
            mailbox_len: fill.len,
            mailbox_capacity: fill.capacity,
            oldest: fill.oldest,
            handled: fill.handled,
            postponed: fill.postponed,
            dropped: fill.dropped,
            parent: cell.core().parent().cloned(),
            traps_exits: bonds.traps_exits(),
            links: bonds.links().cloned().collect(),
            monitors: bonds.monitors_count() as u64,
            watchers: bonds.watchers_count() as u64,
            names,
        })
    }

    /// The number of timers that are set on this node: by actors, by delayed casts, and by waiting calls.
    #[must_use]
    pub fn timers_count(&self) -> usize {
        self.timers().len()
    }

    /// The number of answers to calls, spawns and remote function calls that this node is awaiting from other nodes.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "a view of all peers; their order is no matter")]
    pub(crate) fn answers_awaited(&self) -> usize {
        self.0.peers.iter().map(|peer| peer.awaited()).sum()
    }

    /// The number of actors on this node.
    #[must_use]
    pub fn actors_count(&self) -> usize {
        let mut count = 0;
        self.each_cell(|cell| count += usize::from(cell.is_actor()));
        count
    }

    /// The supervisors that have no supervisor: the roots of this node's supervision trees.
    #[must_use]
    pub fn supervision_roots(&self) -> Vec<AnyPid> {
        let roots = self.cells(|cell| !cell.core().is_supervised() && cell.core().is_supervisor());
        roots.into_iter().map(|cell| cell.core().pid().clone()).collect()
    }

    /// The actors that own children, and have no supervisor on this node: the roots of its other trees.
    #[must_use]
    pub(crate) fn unsupervised_owners(&self) -> Vec<AnyPid> {
        let mut owners = self.cells(|cell| {
            let core = cell.core();
            !(core.is_supervised() && core.parent().is_some_and(AnyPid::is_local))
        });
        owners.retain(|cell| self.supervisor_of_unit(cell.core()).is_some());
        owners.into_iter().map(|cell| cell.core().pid().clone()).collect()
    }

    /// Returns the supervisor of the children that a local actor owns.
    #[must_use]
    pub(crate) fn supervisor_owned_by(&self, owner: &AnyPid) -> Option<AnyPid> {
        let supervisor = self.supervisor_of_unit(self.cell_of(owner)?.core())?;
        Some(supervisor.core().pid().clone())
    }
}
