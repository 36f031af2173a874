//! A spawn whose actor stops with its last `Ref`.

use crate::error::SpawnError;
use crate::message::erased::ActorType;
use crate::routing::fixed::Lifetime;
use crate::routing::reference::{Ref, Referable, Target};
use crate::spawn::Spawn;

impl<A: Referable> Spawn<A> {
    /// Spawns the actor, and returns a [`Ref`] that owns it. Call this after the other options.
    ///
    /// When the last clone of that `Ref` has been dropped, and the calls through it have ended, the actor
    /// [drains](crate::Node::drain) without a time limit: it handles its queued messages, runs `terminate`, and exits with
    /// `Shutdown`. Pids, names and groups do not keep it running. As with an `Arc`, actors that own each other never stop.
    /// Nor does an actor whose work never ends, such as a [`Cx::then`](crate::Cx::then) that always starts another.
    ///
    /// A node's shutdown stops it at the same time as the top supervisors. If the `terminate` of another actor needs it, use
    /// [`Cx::child`](crate::Cx::child) instead.
    ///
    /// The `Ref` cannot be sent to another node. An actor on another node keeps running if this node is lost, or cannot
    /// reach it at the time of the drop.
    ///
    /// # Errors
    /// Any [`SpawnError`]. A [`linked`](Self::linked) spawn fails with `BadArguments`, because the drop would also stop the
    /// parent.
    pub async fn stop_on_drop(self) -> Result<Ref<A>, SpawnError> {
        if self.options.link {
            let why = "an actor with `stop_on_drop` must not be linked, because its stop would also stop its parent: \
                       monitor it, or use `cx.child`";
            return Err(SpawnError::BadArguments(why.to_owned()));
        }

        let node = self.node.clone();
        let pid = self.await?;
        Ok(Ref::of(Target::fixed(&node, ActorType::of::<A>(), pid.any(), Lifetime::StopsOnDrop)))
    }
}
