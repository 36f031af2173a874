//! The keeper: a ractor supervisor for one ractor actor. It receives that actor's exit reason, and stops the host with it.
//!
//! With the host and the keeper, one ractor actor takes three tasks. In return, pids, links and names know nothing of
//! ractor.

use std::sync::Arc;

use ractor::{
    Actor, ActorCell, ActorProcessingErr, ActorRef, ActorStatus, Message, SupervisionEvent,
};

use super::progress::Progress;
use crate::actor::Result;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// The text with which ractor's `drain` stops an actor.
pub(super) const DRAINED: &str = "Drained";

/// ractor's text for a kill.
pub(super) const KILLED: &str = "killed";

/// The text that stands for [`ExitReason::Shutdown`].
pub(super) const SHUTDOWN: &str = "shutdown";

/// Its only message says that the actor has exited. ractor delivers supervision events first, so a known reason wins.
pub(super) struct Keeper<M> {
    pub(super) node: Node,
    pub(super) host: AnyPid,
    pub(super) progress: Arc<Progress<M>>,
    /// The exit reason after ractor's `drain`.
    pub(super) drained: ExitReason,
}

/// A handle to a keeper. Dropping it stops the keeper, and kills the actor that the keeper supervises.
#[derive(Debug)]
pub(super) struct KeeperGuard(pub(super) ActorRef<()>);

impl<M: Message> Keeper<M> {
    pub(super) async fn start(self) -> Result<KeeperGuard> {
        let (keeper, _task) = Actor::spawn(None, self, ()).await?;
        Ok(KeeperGuard(keeper))
    }

    fn report(&self, reason: ExitReason) {
        if self.progress.has_exited() {
            return;
        }

        // The stop comes first, so that the host takes no further message from its mailbox.
        self.node.stop(&self.host, reason.clone());
        self.progress.on_exited(reason);
    }

    /// Converts the text with which a ractor actor stops to an exit reason.
    fn reason_of_stop(&self, why: Option<&str>) -> ExitReason {
        match why {
            None | Some("normal") => ExitReason::Normal,
            Some(SHUTDOWN) => ExitReason::Shutdown,
            Some(DRAINED) => self.drained.clone(),
            // The second is ractor's text for a task that its runtime has dropped.
            Some(KILLED | "actor_task_cancelled") => ExitReason::Killed,
            Some(text) => ExitReason::custom(ExitReason::STOPPED, text),
        }
    }
}

impl KeeperGuard {
    /// Arranges for the keeper to learn of the exit of a running ractor actor: as its supervisor if possible, and from a
    /// task otherwise.
    pub(super) fn watch(&self, node: &Node, actor: &ActorCell) -> Result<()> {
        if actor.get_status() >= ActorStatus::Stopping {
            return Err(ExitReason::NoProc);
        }
        if actor.try_get_supervisor().is_none() {
            actor.link(self.0.get_cell());
        }

        // A ractor actor that is draining accepts no new supervisor.
        let supervisor = actor.try_get_supervisor().map(|supervisor| supervisor.get_id());
        if supervisor != Some(self.0.get_id()) {
            let keeper = self.0.clone();
            let actor = actor.clone();
            node.run(async move {
                // Without a timeout, `wait` cannot fail.
                let _ = actor.wait(None).await;
                let _ = keeper.cast(());
            });
        }
        Ok(())
    }
}

impl Drop for KeeperGuard {
    fn drop(&mut self) {
        self.0.kill();
    }
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl<M: Message> Actor for Keeper<M> {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<()>, (): (), (): &mut ()) -> Result<(), ActorProcessingErr> {
        let why = "the ractor actor has exited, and ractor reports the reason only to the actor's own supervisor";
        self.report(ExitReason::custom("Unknown", why));
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorTerminated(_, _, why) = event {
            if let Some(host) = self.node.cell_of(&self.host) {
                host.core().note_stopped_by_ractor();
            }
            self.report(self.reason_of_stop(why.as_deref()));
        } else if let SupervisionEvent::ActorFailed(_, error) = event {
            self.report(self.progress.reason_of(&error));
        }
        Ok(())
    }
}
