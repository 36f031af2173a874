//! Handles the requests and notices between parents and children on different nodes.
//!
//! - With `AwaitStart` and `AwaitExit`, the peer waits until an actor of this node has started or exited.
//! - With `AwaitChildren`, a parent on the peer waits until its children on this node have finished their work. With
//!   `ParentExited`, it waits until they have exited with it.
//! - Messages to a name or a group wait while a supervisor restarts its actor. `ChildName`, `ChildRemoved` and
//!   `IsGroupSupervised` let the nodes learn which names and groups have a supervisor.
//! - With `Places`, the nodes agree which of them gets a free place for a child.

use super::SessionIngress;
use crate::actor::exit_notices::report_drained;
use crate::locator::GroupId;
use crate::proto::places::PlaceNotice;
use crate::reason::ExitReason;
use crate::remote::reserved_names::NameChange;
use crate::remote::wire::CallRef;
use crate::supervisor::places::Places;

impl SessionIngress {
    pub(super) fn on_await_start(&self, to: u64, call: CallRef) {
        self.peer.on_await_start(&self.node, to, call);
    }

    pub(super) fn on_await_exit(&self, to: u64, call: CallRef) {
        self.node.on_await_exit(&self.peer, to, call);
    }

    pub(super) fn on_await_children(&self, from: u64, is_stopping: bool, call: CallRef) {
        self.node.on_await_children(&self.peer, from, is_stopping, call);
    }

    /// The actor `to` is being drained, and must stop waiting for its children.
    pub(super) fn on_skip_children(&self, to: u64) {
        self.node.skip_children(to);
    }

    pub(super) fn on_child_name(&self, name: String, change: NameChange) {
        self.peer.on_child_name(&self.node, name, change);
    }

    pub(super) fn on_places(&self, type_name: &str, notice: PlaceNotice) {
        if let Some(places) = Places::find(&self.node) {
            places.on_notice(type_name, self.peer.instance().node.clone(), notice);
        }
    }

    pub(super) fn on_child_removed(&self, name: &str) {
        self.node.on_singleton_removed(name);
    }

    pub(super) fn on_is_group_supervised(&self, group: &GroupId, call: CallRef) {
        self.peer.on_is_group_supervised(&self.node, group, call);
    }

    pub(super) fn on_parent_exit(&self, serial: u64, reason: ExitReason, call: CallRef) {
        self.node.on_parent_exited(&self.remote_pid(serial), &reason.bounded(), call);
    }

    /// Tells a local supervisor not to restart its remote child, which is being drained.
    pub(super) fn on_drained(&self, child: u64, parent: u64) {
        report_drained(&self.node.own_pid(parent), self.remote_pid(child));
    }
}
