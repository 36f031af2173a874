//! The keeper: a ractor supervisor for one ractor actor. It receives that actor's exit reason, and passes it on to the
//! [`Hosted`](super::Hosted).
//!
//! With the proxy and the keeper, one ractor actor takes three tasks. In return, pids, links and names know nothing of
//! ractor.

use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, ActorStatus, SupervisionEvent};

use crate::actor::Result;
use crate::interop::watched::Panicked;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// The event that reports the exit of the ractor actor to its `Hosted`.
#[derive(Debug)]
pub(super) struct Ended(pub(super) ExitReason);

/// A handle to a keeper. Dropping it stops the keeper, and kills the actor that the keeper supervises.
#[derive(Debug)]
pub(super) struct KeeperGuard(ActorCell);

impl KeeperGuard {
    pub(super) fn cell(&self) -> ActorCell {
        self.0.clone()
    }
}

impl Drop for KeeperGuard {
    fn drop(&mut self) {
        self.0.kill();
    }
}

/// Starts a keeper that reports to `pid`.
pub(super) async fn start(node: Node, pid: AnyPid, panicked: Panicked) -> Result<KeeperGuard> {
    let (keeper, _task) = Actor::spawn(None, Keeper { node, pid, panicked }, ()).await?;
    Ok(KeeperGuard(keeper.get_cell()))
}

/// Arranges for the exit of a running ractor actor to be reported to `pid`. The keeper reports it if it can become that
/// actor's supervisor, and a task does otherwise.
pub(super) fn watch(
    node: &Node,
    pid: &AnyPid,
    actor: &ActorCell,
    keeper: &KeeperGuard,
) -> Result<()> {
    if actor.get_status() >= ActorStatus::Stopping {
        return Err(ExitReason::NoProc);
    }
    if actor.try_get_supervisor().is_none() {
        actor.link(keeper.cell());
    }
    // A ractor actor that is draining accepts no new supervisor.
    let supervisor = actor.try_get_supervisor().map(|supervisor| supervisor.get_id());
    if supervisor != Some(keeper.0.get_id()) {
        let here = node.clone();
        let pid = pid.clone();
        let actor = actor.clone();
        node.run(async move {
            // Without a timeout, `wait` cannot fail.
            let _ = actor.wait(None).await;
            let reason = ExitReason::custom("Unknown", "the ractor actor has exited, and ractor reports the reason only to the actor's own supervisor");
            here.notify(&pid, Ended(reason));
        });
    }
    Ok(())
}

struct Keeper {
    node: Node,
    pid: AnyPid,
    panicked: Panicked,
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl Actor for Keeper {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        let reason = if let SupervisionEvent::ActorTerminated(_, _, why) = event {
            of_stop(why)
        } else if let SupervisionEvent::ActorFailed(_, error) = event {
            self.panicked.reason_of(&error)
        } else {
            return Ok(());
        };
        self.node.notify(&self.pid, Ended(reason));
        Ok(())
    }
}

/// Converts the text with which a ractor actor stops to an exit reason.
fn of_stop(why: Option<String>) -> ExitReason {
    match why.as_deref() {
        None | Some("normal") => ExitReason::Normal,
        Some("shutdown") => ExitReason::Shutdown,
        // ractor's own texts for a kill, and for a task that its runtime dropped.
        Some("killed" | "actor_task_cancelled") => ExitReason::Killed,
        Some(text) => ExitReason::custom("Stopped", text),
    }
}
