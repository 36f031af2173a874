//! Reports an actor with a key or a cluster name that a link ends because a node shuts down or was lost.
//!
//! A link kills an actor without its `terminate`, so the actor hands off no state, and its next instance starts without
//! any. After a crash, the log at least has the cause. After a shutdown or the loss of a node, it would have nothing.
//!
//! An exit with the actor's parent is not reported, because that is what a linked spawn asks for.
//!
//! Programs stop actors with `Shutdown` too, and a missed warning is better than a false one. So chains through a third
//! node are not reported, nor is an exit that overtakes its node's notice.

use std::sync::Arc;

use tracing::field::display;

use crate::actor::activity::Activity;
use crate::actor::cell::AnyCell;
use crate::actor::lifecycle::{Core, Stage};
use crate::diagnostics::log_limit::LogRate;
use crate::diagnostics::problems::Problem;
use crate::escaped::Escaped;
use crate::identity::NodeId;
use crate::node::Node;
use crate::panics::catch_panic;
use crate::pid::AnyPid;
use crate::proto::links::Bonds;
use crate::reason::ExitReason;

const STATE_LOST: &str = "an actor exited through a link and lost its unsaved state, because a chain of links led to a node \
                                that was shut down or lost: start the actor on that node with `cx.start_child`, or monitor it";

/// The shutdown or loss of a node, as it reaches one actor.
#[derive(Clone, Copy)]
struct Departure<'a> {
    peer: &'a NodeId,
    reason: &'a ExitReason,
    /// Whether it comes through the link to the actor's parent.
    is_parent: bool,
}

impl Node {
    /// Called before the exit of `linked` kills `actor`, if the shutdown of a node could have caused that exit.
    #[cold]
    pub(crate) fn note_link_to_stopped_actor(
        &self,
        actor: &dyn AnyCell,
        linked: &AnyPid,
        reason: &ExitReason,
    ) {
        let core = actor.core();
        let is_departure = if linked.is_local() {
            self.is_leaving() && !self.is_own_supervisor(core, linked)
        } else {
            linked.home().lifecycle.has_announced_shutdown()
        };

        if is_departure {
            let is_parent = core.parent() == Some(linked);
            self.follow_links(actor, Departure { peer: linked.node(), reason, is_parent });
        }
    }

    /// Called before the loss of `peer` kills `actor` through a link.
    #[cold]
    pub(crate) fn note_link_to_lost_node(
        &self,
        actor: &dyn AnyCell,
        peer: &NodeId,
        reason: &ExitReason,
    ) {
        let is_parent = actor.core().parent().is_some_and(|parent| parent.node() == peer);
        self.follow_links(actor, Departure { peer, reason, is_parent });
    }

    /// Whether the local actor `linked` is the actor's supervisor or host, or the supervisor of the children that the actor
    /// owns. Those report their own exits.
    fn is_own_supervisor(&self, actor: &Core, linked: &AnyPid) -> bool {
        if actor.parent() == Some(linked) {
            let is_built_in =
                |cell: Arc<dyn AnyCell>| cell.activity().is_some_and(Activity::is_built_in);
            return self.cell_of(linked).is_none_or(is_built_in);
        }

        let of_children = actor.read_bonds(|bonds| bonds.family.own_supervisor).flatten();
        of_children.is_some_and(|serial| serial.get() == linked.serial())
    }

    /// Reports `first`, and the local actors that its exit is going to kill. Their exit signals will not name the node.
    fn follow_links(&self, first: &dyn AnyCell, departure: Departure<'_>) {
        let mut linked = self.visit_link(first, departure);
        // The links of a node that is stopping its actors do not pass this reason on.
        if *departure.reason == ExitReason::Shutdown && self.is_closing() {
            return;
        }

        let departure = Departure { is_parent: false, ..departure };
        while let Some(pid) = linked.pop() {
            if let Some(actor) = self.cell_of(&pid)
                && actor.core().read_bonds(Bonds::exits_with_links) == Some(true)
            {
                linked.extend(self.visit_link(&*actor, departure));
            }
        }
    }

    /// Reports an actor and returns its local links, unless it is already exiting or was visited before.
    fn visit_link(&self, actor: &dyn AnyCell, departure: Departure<'_>) -> Vec<AnyPid> {
        let core = actor.core();
        if core.stage() != Stage::Running || !core.note_linked_to_departure() {
            return Vec::new();
        }

        self.report_lost_state(actor, departure);
        let local_links =
            |bonds: &Bonds| Vec::from_iter(bonds.links().filter(|pid| pid.is_local()).cloned());
        core.read_bonds(local_links).unwrap_or_default()
    }

    fn report_lost_state(&self, actor: &dyn AnyCell, departure: Departure<'_>) {
        let core = actor.core();
        let Some(handoff) = core.handoff() else { return };
        let Some(activity) = actor.activity() else { return };
        let is_serving = !activity.is_starting() && !activity.is_terminating();
        let keeps_state = activity.is_durable() || handoff.has_current_value(actor.fill().handled);
        if !is_serving || keeps_state || departure.is_parent {
            return;
        }

        let Departure { peer, reason, .. } = departure;
        let (pid, kind, key) = (core.pid(), core.type_name(), handoff.address());
        let why = format_args!("{key}: {reason} on {peer}");
        self.report_problem(
            Problem::error("StateLostThroughLink", kind, &why).of(pid).described(STATE_LOST),
        );

        let Some(line) = self.admit_log_line(LogRate::BURST, STATE_LOST, kind) else {
            return;
        };
        let key = display(Escaped(key));
        // The program's subscriber may panic, and the link has not taken effect yet.
        let _ = catch_panic(|| {
            tracing::warn!(node = %self.name(), %pid, kind, key, %peer, %reason, omitted = line.omitted, "{STATE_LOST}");
        });
    }
}
