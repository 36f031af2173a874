//! The children that an actor owns. They run under a dynamic supervisor that is linked to that actor.

use super::child::{ChildSpec, spec};
use super::{StartChildError, Supervisor};
use crate::actor::Actor;
use crate::actor::context::Cx;
use crate::pid::{AnyPid, Pid};
use crate::reason::ExitReason;
use crate::routing::reference::{Ref, Referable};

impl<A: Actor> Cx<A> {
    /// Starts a supervised child that this actor owns, and returns a [`Ref`] that stays valid when the child is restarted.
    /// `with` changes the defaults of the [`ChildSpec`].
    ///
    /// Whenever this actor exits, its children handle their queued messages and stop, after its `terminate` and before it is
    /// restarted. If they need more than three restarts in five seconds, all of them are stopped, and this actor exits with an
    /// error. A child is restarted even after a normal exit, unless `with` makes it `transient` or `temporary`.
    ///
    /// This actor handles no message while it awaits the start, so the child's `init` must not call it. A call that a child makes
    /// to its exiting owner fails with `NoProc`, and a cast goes to the owner's next instance.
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
    pub async fn child<B: Referable<Args: Clone + Sync>>(
        &mut self,
        args: B::Args,
        with: impl FnOnce(ChildSpec) -> ChildSpec,
    ) -> Result<Ref<B>, StartChildError> {
        let (spec, child) = with(spec::<B>(args)).with_ref(self.node());
        self.start_child(spec).await.map(|_| child)
    }

    /// Like [`Cx::child`], for any spec: one from [`spec_once`](crate::spec_once) or [`spec_on`](crate::spec_on), or a whole
    /// supervisor. Returns the pid of the first instance.
    ///
    /// # Errors
    /// The same as for [`Cx::child`].
    pub async fn start_child(&mut self, spec: ChildSpec) -> Result<AnyPid, StartChildError> {
        self.supervisor_of_children().start_child(spec).await
    }

    /// Returns the supervisor of the children that this actor owns, for example to list or to stop some of them. It is
    /// started on first use.
    pub fn supervisor_of_children(&mut self) -> Pid<Supervisor> {
        let known = self.common.own_supervisor().clone();
        if let Some(supervisor) = known.filter(|it| self.node().is_alive(it.any())) {
            return supervisor;
        }
        let spec = super::SupervisorSpec { is_owned: true, ..Supervisor::dynamic() };
        let supervisor = self.spawn::<Supervisor>(spec).linked().stopped_by_owner().start();
        self.common.own_supervisor().insert(supervisor).clone()
    }
}

/// Stops the owner of a supervisor that has given up, with an error, so that its own supervisor restarts it.
pub(super) fn fail_owner(cx: &Cx<Supervisor>) {
    let Some(owner) = cx.cell().core().parent().cloned() else { return };
    // Through the link, the owner would exit with `Shutdown` and without its `terminate`, or not at all if it traps exits.
    cx.unlink(&owner);
    cx.node().stop(&owner, ExitReason::error("the children that it owns have crashed too often"));
}
