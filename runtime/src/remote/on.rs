//! Selecting a node, in order to spawn actors on it or find them by their local names.

use crate::actor::{Remote, Spawnable};
use crate::call::CALL_TIMEOUT_DEFAULT;
use crate::error::{CallError, CastError};
use crate::identity::NodeId;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::carrier::Urgency;
use crate::remote::lookup::{self, Purpose};
use crate::spawn::Spawn;

/// A selected node, on which you can spawn actors, find them and call functions. [`Node::on`] returns it.
#[derive(Debug, Clone)]
pub struct On {
    pub(crate) node: Node,
    pub(crate) place: NodeId,
}

impl On {
    /// Spawns an actor on the selected node.
    pub fn spawn<A: Spawnable>(&self, args: A::Args) -> Spawn<A> {
        Spawn::on(self.node.clone(), self.place.clone(), args)
    }

    /// Prefer [`On::get`] to send messages, or [`On::named`] for a typed pid.
    ///
    /// Finds the actor that has a local name on the selected node.
    ///
    /// # Errors
    /// [`CallError::NoConnection`], or [`CallError::Timeout`] after 5 s.
    pub async fn whereis(&self, name: &str) -> Result<Option<AnyPid>, CallError> {
        self.whereis_by(name, LaneKey::of_sender()).await
    }

    pub(super) async fn whereis_by(
        &self,
        name: &str,
        lane: LaneKey,
    ) -> Result<Option<AnyPid>, CallError> {
        let found = lookup::whereis(&self.node, &self.place, name, lane);
        let found = self.node.timeout(CALL_TIMEOUT_DEFAULT, found).await;
        found.unwrap_or(Err(CallError::Timeout))
    }

    /// Casts a message to the actor that has a local name on the selected node. If no actor has the name, the message
    /// is lost.
    ///
    /// As with a pid, this reconnects if the session has ended. If the node has restarted in the meantime, the message
    /// is also lost.
    ///
    /// # Errors
    /// Fails if this node has never been connected to the selected node, if the outgoing queue is full, or if the
    /// message cannot be encoded. If the selected node is this one, an unknown name fails with `NoProc`.
    pub fn cast_named<A: Remote>(&self, name: &str, message: A::Message) -> Result<(), CastError> {
        lookup::cast_named::<A>(&self.node, &self.place, name, message, Purpose::Message)
    }

    /// Like [`On::cast_named`], for a message to a service that carries a cast of the program. If the message is lost on its
    /// way, it is counted like that cast.
    ///
    /// # Errors
    /// The same as [`On::cast_named`].
    pub(crate) fn relay_named<A: Remote>(
        &self,
        name: &str,
        message: A::Message,
    ) -> Result<(), CastError> {
        lookup::cast_named::<A>(&self.node, &self.place, name, message, Purpose::Relay)
    }

    /// Like [`On::cast_named`], but for background traffic that keeps shared state up to date.
    ///
    /// It does not connect to the node, and does not keep an idle session open. A service that needs the session for
    /// its shared state declares that with `Node::hold_while`.
    ///
    /// # Errors
    /// The same as [`On::cast_named`].
    pub fn cast_named_in_background<A: Remote>(
        &self,
        name: &str,
        message: A::Message,
    ) -> Result<(), CastError> {
        let purpose = Purpose::Background(Urgency::Refusable);
        lookup::cast_named::<A>(&self.node, &self.place, name, message, purpose)
    }

    /// Like [`On::cast_named_in_background`], but a full connection does not refuse the message. The caller must limit
    /// what it has in flight, because the session ends if 64 MiB wait to be written.
    ///
    /// # Errors
    /// The same as [`On::cast_named`].
    pub(crate) fn cast_named_with_own_flow_control<A: Remote>(
        &self,
        name: &str,
        message: A::Message,
    ) -> Result<(), CastError> {
        let purpose = Purpose::Background(Urgency::Forced);
        lookup::cast_named::<A>(&self.node, &self.place, name, message, purpose)
    }
}
