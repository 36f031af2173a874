//! Typed pids by local name, on this node and others, and calls to one name on many nodes.

use std::time::Duration;

use tokio::time::Instant;

use crate::actor::Actor;
use crate::call::{CALL_TIMEOUT_MAX, Call};
use crate::error::CallError;
use crate::identity::NodeId;
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::pid::Pid;
use crate::remote::carrier::LaneKey;
use crate::remote::join_all::together;
use crate::remote::lookup;
use crate::remote::on::On;
use crate::scheduling::BoxFuture;

impl On {
    /// Prefer [`On::get`], whose `Ref` follows restarts of the actor and of its node.
    ///
    /// Finds the actor that has a local name on the selected node, and returns it as a `Pid<A>`.
    ///
    /// The actor's type is checked only when the pid is used. If it is not an `A`, messages fail with `BadMessage`, or
    /// with `NoProc` if the actor is on this node.
    ///
    /// # Errors
    /// [`CallError::NoProc`] if no actor has the name, [`CallError::NoConnection`], or [`CallError::Timeout`] after
    /// 5 s.
    ///
    /// # Cancel safety
    /// The future can be dropped at any time, because the lookup changes nothing.
    pub async fn named<A: Actor>(&self, name: &str) -> Result<Pid<A>, CallError> {
        let found = self
            .whereis_by(name, LaneKey::of_sender().for_receiver_type(ActorType::of::<A>()))
            .await?;
        found.map(|pid| self.node.pid(&pid)).ok_or(CallError::NoProc)
    }
}

/// # Pids by local name
impl Node {
    /// Prefer [`Node::get`], whose `Ref` stays valid when the actor restarts.
    ///
    /// Returns the actor that has a local name, as a `Pid<A>`. If the actor has a different type, messages to that pid
    /// fail with `NoProc`.
    #[must_use]
    pub fn named<A: Actor>(&self, name: &str) -> Option<Pid<A>> {
        self.whereis(name).map(|pid| self.pid(&pid))
    }

    /// Calls the actor that has a local name on each of several nodes, concurrently. Returns one result for each node,
    /// in the order given.
    ///
    /// `timeout` is one deadline for all the nodes and for every step: connecting, finding the name, and the call
    /// itself, whose own timeout it replaces. A node that does not answer delays none of the others. A node that is
    /// listed twice is called twice.
    ///
    /// # Errors
    /// Each node's result can be any [`CallError`]. It is `NoProc` if no actor has the name on that node.
    ///
    /// # Cancel safety
    /// When the future is dropped, calls that were sent may still be handled.
    ///
    /// # Source
    /// Modelled on OTP's `gen_server:multi_call/4`, which does not specify the order of the replies.
    pub async fn multi_call<A: Actor, R: Send + 'static>(
        &self,
        nodes: &[NodeId],
        name: &str,
        timeout: Duration,
        call: impl Fn(&Pid<A>) -> Call<A, R> + Send + Sync,
    ) -> Vec<Result<R, CallError>> {
        let deadline = Instant::now() + timeout.min(CALL_TIMEOUT_MAX);
        let call = &call;
        let ask = |target: &NodeId| -> BoxFuture<'_, Result<R, CallError>> {
            let target = target.clone();
            Box::pin(async move {
                let asked = async {
                    let lane = LaneKey::of_sender().for_receiver_type(ActorType::of::<A>());
                    let found = lookup::whereis(self, &target, name, lane).await?;
                    let pid = self.pid::<A>(&found.ok_or(CallError::NoProc)?);
                    let left = deadline.saturating_duration_since(Instant::now());
                    call(&pid).timeout(left).await
                };
                tokio::time::timeout_at(deadline, asked).await.unwrap_or(Err(CallError::Timeout))
            })
        };
        together(nodes.iter().map(ask).collect()).await
    }
}
