//! How an actor controls the children that it [owns](super::owned), and how their exits stop it.

use std::time::Duration;

use super::{ChildInfo, PendingReply, Supervisor, send_event};
use crate::actor::Actor;
use crate::actor::context::Cx;
use crate::call::reply::Reply;
use crate::pid::Pid;
use crate::proto::supervision::{ChildError, ChildSelector, Intensity, Request, SpecError};
use crate::reason::ExitReason;
use crate::routing::reference::{Ref, Referable, Target};

/// The event by which an owner controls the supervisor of its children.
#[derive(Debug)]
pub(super) enum Command {
    SetIntensity(Intensity),
    StopChild {
        target: Target,
        reply: Reply<Result<(), ChildError>>,
    },
    /// See [`Pid::children_by_id`].
    ListChildren(Reply<Vec<ChildInfo>>),
}

/// # Managing supervised children
impl<A: Actor> Cx<A> {
    /// Makes this actor exit with an error if the [children that it owns](Cx::child) need more than `restarts` restarts within
    /// `period`.
    ///
    /// The default is 3 restarts within 5 s for all of them together, so raise it if there are many. Restarts are counted from
    /// this call on, as by [`SupervisorSpec::intensity`](crate::SupervisorSpec::intensity): even those with a backoff count.
    ///
    /// # Panics
    /// If `period` is zero.
    pub fn children_intensity(&mut self, restarts: usize, period: Duration) {
        assert!(!period.is_zero(), "{}", SpecError::ZeroPeriod);
        let command = Command::SetIntensity(Intensity { restarts, period });
        let _ = send_event(self.supervisor_of_children().any(), command);
    }

    /// Stops and removes a child that this actor owns, whether it is running, starting or waiting for a restart.
    ///
    /// A running child first handles its queued messages, within its shutdown time. This actor handles no message meanwhile, so
    /// the child must not wait for a call to it. Nothing happens if `child` is not one of this actor's children.
    ///
    /// To stop a child by its pid, call `terminate_pid` on [`Cx::supervisor_of_children`].
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, the child is still stopped.
    pub async fn stop_child<B: Referable>(&mut self, child: &Ref<B>) {
        if let Some(supervisor) = self.common.own_supervisor().clone() {
            stop_child_at(Pid::typed(supervisor), child.target().clone()).await;
        }
    }
}

async fn stop_child_at(supervisor: Pid<Supervisor>, target: Target) {
    let (reply, answer) = Reply::pair();
    if send_event(supervisor.any(), Command::StopChild { target, reply }).is_some() {
        let _ = answer.await;
    }
}

impl Supervisor {
    pub(super) fn on_command(&mut self, command: Command, cx: &Cx<Self>) {
        match command {
            Command::SetIntensity(intensity) => {
                self.rules.set_intensity(intensity);
                self.driver.state.set_intensity(intensity);
            }
            Command::ListChildren(reply) => reply.send(self.infos_by_id()),
            Command::StopChild { target, reply } => {
                let Some(key) = self.branch.addresses.find(&target) else {
                    return reply.send(Ok(()));
                };

                let label = self.id_of(key).unwrap_or_default().to_owned();
                let selector = ChildSelector::Found { key, label };
                self.submit_request(Request::Terminate(selector), PendingReply::Stop(reply), cx);
            }
        }
    }

    /// Stops the owner of a supervisor that has given up, with an error, so that its own supervisor restarts it.
    pub(super) fn fail_owner(&self, cx: &Cx<Self>) {
        let Some(owner) = cx.cell().core().parent().cloned() else { return };
        // Through the link, the owner would exit with `Shutdown` and without its `terminate`, or not at all if it traps exits.
        cx.unlink(&owner);

        let limit = if self.rules.has_explicit_intensity {
            "more restarts than allowed by `children_intensity`"
        } else {
            "more than three restarts in five seconds"
        };
        let advice = self.advice_on_normal_exits();
        let advice = advice.as_deref().unwrap_or("the log shows why each of them exited");
        let why = format!("the children that this actor owns needed {limit}: {advice}");
        cx.node().stop(&owner, ExitReason::error(self.with_last_failure(&why)));
    }
}

/// Stops an owner whose significant child has exited for good.
pub(super) fn stop_with_child(child: &str, reason: ExitReason, cx: &Cx<Supervisor>) {
    let Some(owner) = cx.cell().core().parent().cloned() else { return };
    let reason = if matches!(reason, ExitReason::Normal | ExitReason::Shutdown) {
        reason
    } else {
        ExitReason::error(format!("the significant child {child:?} of this actor exited: {reason}"))
    };
    cx.node().stop(&owner, reason);
}
