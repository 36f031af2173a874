//! The supervisors' answers to the kernel, which come from their [`Branch`]es and from the node's [`Places`].

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::lifecycle::Core;
use crate::node::Node;
use crate::node::ports::SupervisorPort;
use crate::node::room::HeldPlace;
use crate::pid::AnyPid;
use crate::remote::peer::Peer;
use crate::spawn::Options;
use crate::supervisor::branch::Branch;
use crate::supervisor::places::Places;

pub(crate) struct Supervisors;

impl SupervisorPort for Supervisors {
    fn has_casts_for_children(&self, node: &Node, actor: &Core, end: Option<Instant>) -> bool {
        if !actor.is_supervisor() {
            return false;
        }
        let Some(branch) = Branch::of(node, actor.pid()) else { return false };

        let next_restart = *branch.backoff_end.lock();
        let is_too_late = matches!((next_restart, end), (Some(due), Some(end)) if due >= end);
        !is_too_late && branch.addresses.have_queued_casts(node)
    }

    fn longest_shutdown_time(&self, node: &Node, supervisor: &Core) -> Duration {
        let Some(branch) = Branch::of(node, supervisor.pid()) else { return Duration::ZERO };
        branch.shutdown_times.lock().values().copied().max().unwrap_or_default()
    }

    fn is_running(&self, node: &Node, supervisor: &AnyPid) -> bool {
        Branch::of(node, supervisor).is_some_and(|branch| !branch.is_stopping())
    }

    fn has_children(&self, node: &Node, supervisor: &AnyPid) -> bool {
        Branch::of(node, supervisor).is_some_and(|branch| branch.has_children())
    }

    fn has_dependants(&self, node: &Node, supervisor: &AnyPid, singleton: &str) -> bool {
        Branch::of(node, supervisor)
            .is_some_and(|branch| branch.restart_group.lock().has_dependants(singleton))
    }

    fn take_place(
        &self,
        node: &Node,
        type_name: &'static str,
        options: &Options,
    ) -> Option<HeldPlace> {
        Places::of(node).take(type_name, options)
    }

    fn on_session_changed(&self, node: &Node, peer: &Arc<Peer>, is_up: bool) {
        let session = peer.session();
        let schemas = session.as_ref().map(|session| &session.schemas);
        let restricts = schemas.is_some_and(|schemas| !schemas.room.limits.is_empty())
            || peer.lifecycle.evacuation().is_evacuated();
        let places = if is_up && restricts { Some(Places::of(node)) } else { Places::find(node) };
        let Some(places) = places else { return };

        if is_up {
            node.repeat_evacuation(peer);
        } else {
            places.on_lost(&peer.instance().node);
        }
        places.on_nodes_changed(&|name| schemas.is_none_or(|schemas| schemas.types.contains(name)));
    }
}
