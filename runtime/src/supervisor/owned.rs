//! The children that an actor owns. They run under a dynamic supervisor that is linked to that actor.

use std::any::TypeId;
use std::num::NonZeroU64;
use std::time::Duration;

use super::child::{ChildSpec, spec, spec_on};
use super::placement::Placement;
use super::{ChildExited, StartChildError, Supervisor, send_event};
use crate::actor::activity::Activity;
use crate::actor::context::Cx;
use crate::actor::{Actor, Spawnable};
use crate::compile_errors::CloneAndSync;
use crate::drain::unit::Drained;
use crate::links::signal::Signal;
use crate::node::Node;
use crate::pid::{AnyPid, Pid};
use crate::reason::ExitReason;
use crate::remote::wire::DrainRequest;
use crate::routing::reference::{Ref, Referable};

/// The event that tells a supervisor among the owned children to drain its own children when it exits.
#[derive(Debug)]
pub(super) struct DrainChildren;

/// # Starting supervised children
impl<A: Actor> Cx<A> {
    /// Starts a supervised child that this actor owns, and returns a [`Ref`] that stays valid when the child is restarted.
    /// `with` changes the defaults of the [`ChildSpec`].
    ///
    /// Whenever this actor exits, its children stop after its `terminate` and before it is restarted. They first finish their
    /// messages together, including those that they send each other, for at most the longest [shutdown time](ChildSpec::shutdown)
    /// among them. Then they stop in reverse start order, each within its own shutdown time. A child's work also keeps a keyed
    /// owner from being passivated. While they finish their messages, a child that crashes is still restarted.
    ///
    /// A child is restarted even after a normal exit, unless `with` makes it `transient` or `temporary`. If the children need
    /// more restarts than [`Cx::children_intensity`] allows, all of them are stopped, and this actor exits with an error.
    /// To learn how each child has ended, handle the event [`ChildExited`].
    ///
    /// This actor handles no message while it awaits the start, so the child's `init` must not call it: the node would
    /// report a deadlock, and the start would fail at its timeout with an error that names the cycle. If a child calls its
    /// exiting owner, the call waits until the owner's `terminate` has returned, and then fails. So `terminate` must not wait for
    /// a child that may be calling the owner. A cast through a `Ref` goes to the owner's next instance.
    ///
    /// # Errors
    /// `Failed` or `Ignored` if the child's `init` fails, and `Refused` if the spec is invalid.
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, the child is still started.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/child.md"))]
    #[doc(alias("owned child", "actorOf", "spawn_linked"))]
    pub async fn child<B: Referable<Args: CloneAndSync>>(
        &mut self,
        args: B::Args,
        with: impl FnOnce(ChildSpec) -> ChildSpec,
    ) -> Result<Ref<B>, StartChildError> {
        let (spec, child) = with(spec::<B>(args)).with_ref(self.node());
        self.start_child(spec).await?;
        Ok(child)
    }

    /// Like [`Cx::child`], but the child runs on the node that `placement` chooses, and is restarted elsewhere if that node is
    /// lost.
    ///
    /// This returns when the child has started, or at once if all suitable nodes are full or evacuated. The child is then
    /// *pending*, and starts when a place is free. Casts through the `Ref` wait for it, and calls wait until their timeout.
    ///
    /// # Errors
    /// `Failed` if no connected node could run the child. Otherwise the same as for [`Cx::child`], except that a failed `init`
    /// is reported by [`ChildExited`] if the child was pending, or has [attempts](ChildSpec::attempts) left.
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, the child is still started.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/child_on.md"))]
    #[doc(alias("remote child", "remote deployment"))]
    pub async fn child_on<B: Referable + Spawnable>(
        &mut self,
        placement: Placement,
        args: B::Args,
        with: impl FnOnce(ChildSpec) -> ChildSpec,
    ) -> Result<Ref<B>, StartChildError>
    where
        B::Args: Clone + Sync,
    {
        let (spec, child) = with(spec_on::<B>(placement, args)).with_ref(self.node());
        self.start_child(spec).await?;
        Ok(child)
    }

    /// Like [`Cx::child`] and [`Cx::child_on`], for any spec, such as one from [`spec_once`](crate::spec_once), or a whole
    /// supervisor. Returns the pid of the first instance. If a [significant](ChildSpec::significant) child exits by itself and
    /// is not restarted, this actor stops too: with the same reason after `Normal` or `Shutdown`, and otherwise with an error.
    ///
    /// When this actor exits, the children of such a supervisor also finish their messages.
    /// Put large numbers of independent children under a [dynamic](Supervisor::dynamic) supervisor, which
    /// stops them concurrently.
    ///
    /// # Errors
    /// The same as for [`Cx::child`].
    pub async fn start_child(&mut self, spec: ChildSpec) -> Result<AnyPid, StartChildError> {
        self.supervisor_of_children().start_child(spec).await
    }

    /// Returns the supervisor of the children that this actor owns, for example to list or to stop some of them. It is
    /// started on first use.
    pub fn supervisor_of_children(&mut self) -> Pid<Supervisor> {
        let known = self.common.own_supervisor().clone().map(Pid::typed);
        if let Some(supervisor) = known
            && self.node().is_alive(supervisor.any())
        {
            return supervisor;
        }

        let mut spec = Supervisor::dynamic();
        spec.rules.is_owned = true;
        spec.reports_ends = A::handles_event(TypeId::of::<ChildExited>());
        let supervisor = self.spawn::<Supervisor>(spec).linked().stopped_by_owner().start();

        let serial = NonZeroU64::new(supervisor.any().serial());
        let _ = self.cell().core().with_bonds(|bonds| bonds.family.own_supervisor = serial);
        *self.common.own_supervisor() = Some(supervisor.any().clone());
        supervisor
    }
}

/// Makes the supervisor of owned children run until their unit has drained, because casts may be waiting for a restart.
pub(super) fn drain_before_stop(cx: &Cx<Supervisor>) {
    let supervisor = cx.pid().any().clone();
    cx.node().at_stop(cx.pid().any(), move |reason| {
        let Some(node) = supervisor.home().owner() else { return };
        let Some(cell) = node.cell_of(&supervisor) else { return };
        let reason = reason.clone();

        cell.core().note_closing();
        node.clone().run(async move {
            node.drain_unit(cell.core()).await;
            cell.stop(reason);
        });
    });
}

/// Lets a child handle its mailbox, but keeps a fifth of its shutdown time (1 s by default) for its current message and its
/// `terminate`. The supervisor kills the child when all of that time has passed.
///
/// After the drain of its unit, that mailbox holds only late messages, such as those from the `terminate` of a sibling.
pub(super) async fn drain_child(
    node: Node,
    pid: AnyPid,
    shutdown_time: Duration,
    unit: Option<Drained>,
) {
    if let Some(cell) = node.cell_of(&pid) {
        if cell.core().is_supervisor() {
            let _ = send_event(&pid, DrainChildren);
        }

        let is_built_in = cell.activity().is_some_and(Activity::is_built_in);
        let drained = if is_built_in { None } else { cell.core().drained() };
        match drained {
            Some(Drained::CutOff) => return cell.stop(ExitReason::Shutdown),
            Some(Drained::OutOfTime | Drained::Quiet) => {
                cell.core().note_closing();
                // A late message may still begin a continuation, for which the child has time.
                if let Some(record) = cell.into_record() {
                    record.mailbox().drain(ExitReason::Shutdown);
                }
            }
            None => {}
        }
    } else if unit == Some(Drained::CutOff) && pid.home().has_session() {
        // A remote member has had the unit's time too, but its node does not know that this has run out.
        node.signal(&pid, Signal::Drain(DrainRequest::SkipReplies));
    }

    let drained = node.drain(&pid, shutdown_time);
    let drain_time = node.grace_period(shutdown_time - shutdown_time / 5);
    if node.timeout(drain_time, drained).await.is_some() {
        return;
    }

    let is_terminating = node
        .cell_of(&pid)
        .is_some_and(|cell| cell.activity().is_some_and(Activity::is_terminating));
    if !is_terminating {
        tracing::warn!(node = %node.name(), %pid, "an owned child has not finished its work and is running out of time to stop, so it drops any queued messages: raise its `shutdown` time");
        if let Some(cell) = node.cell_of(&pid) {
            cell.core().limit_stop(Duration::ZERO);
        }
        node.stop(&pid, ExitReason::Shutdown);
    }
}
