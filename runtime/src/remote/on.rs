//! A node as a place: actors are spawned on it, and found by their local names.

use crate::actor::{Remote, Spawnable};
use crate::error::{CallError, CastError};
use crate::identity::NodeId;
use crate::life::spawn::Spawn;
use crate::message::call::CALL_TIMEOUT_DEFAULT;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::lookup::{self, Purpose};

/// The node on which to spawn or find actors: [`Node::on`] returns it.
#[derive(Debug, Clone)]
pub struct On {
    pub(crate) node: Node,
    pub(crate) place: NodeId,
}

impl On {
    /// Spawns an actor on that node.
    pub fn spawn<A: Spawnable>(&self, args: A::Args) -> Spawn<A> {
        Spawn::on(self.node.clone(), self.place.clone(), args)
    }

    /// Finds the actor that holds a local name on that node.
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

    /// Sends a message to the actor that holds a local name on that node. If no actor holds it, the message
    /// is lost. As with a pid, a session that has ended is established anew; if that finds another life of
    /// the node, the message is lost too.
    ///
    /// # Errors
    /// There has been no session with that node, its lane is full, or the message does not encode.
    pub fn cast_named<A: Remote>(&self, name: &str, message: A::Message) -> Result<(), CastError> {
        lookup::cast_named::<A>(&self.node, &self.place, name, message, Purpose::Message)
    }

    /// Like [`On::cast_named`], for the upkeep of state that nodes share. It establishes no session, and
    /// does not keep an idle one from being closed. A service that needs the session for its shared state
    /// says so with [`Node::hold_while`].
    ///
    /// # Errors
    /// As [`On::cast_named`].
    pub fn cast_named_in_background<A: Remote>(
        &self,
        name: &str,
        message: A::Message,
    ) -> Result<(), CastError> {
        lookup::cast_named::<A>(&self.node, &self.place, name, message, Purpose::Upkeep)
    }
}
