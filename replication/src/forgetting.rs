//! Makes all connected nodes forget a node that is gone for good.
//!
//! One node coordinates: it first asks each node whether it objects, and then tells each to forget. Nothing is stored, so this
//! needs no tables, and a forgotten node that returns joins like a new one.
//!
//! Caches and redialling also exist in clusters without tables, and what they keep about a dead node is only in memory
//! and expires within a day. A record would outlive that, and would need a rule for a node that returns under its name.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::services::{NodeForServices, Topic};
use starlings_runtime::{Node, NodeId, Reply};

use crate::proto::batch::{self, Batch, Message, Need};
use crate::server::ask;
use crate::services::{DIRECTORY, Services};

/// The message number of a [`Step`] with the node's name, and of its answer.
pub(crate) const FORGET: u32 = 2;

/// Why a node was not forgotten. No node has forgotten it, unless the error is `NoAnswer`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ForgetError {
    /// The given node has a session with the node, or is that node.
    #[error("the node is alive, as seen by {0}: stop it, and wait until its sessions have ended")]
    Alive(NodeId),
    /// The node is a voter of the tables.
    #[error("the node is a voter of the tables: remove it with `set_voters` first")]
    Voter,
    /// The answer of the given node cannot be read. Nodes of supported releases do not cause this.
    #[error("{0} runs a release that cannot forget a node: upgrade it first")]
    NotUpgraded(NodeId),
    /// The given node has not answered within 5 s, or was lost.
    #[error("{0} has not answered, so only some nodes may have forgotten the node: try again")]
    NoAnswer(NodeId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Step {
    Coordinate,
    Check,
    Forget,
}

/// Has `coordinator` make itself and its peers forget a node. Returns whether any of them remembered a session with that node.
///
/// # Errors
/// Any [`ForgetError`].
pub async fn forget(node: &Node, coordinator: &NodeId, gone: &NodeId) -> Result<bool, ForgetError> {
    if coordinator == node.name() {
        coordinate(node, gone).await
    } else {
        request(node, coordinator, Step::Coordinate, gone).await
    }
}

async fn coordinate(node: &Node, gone: &NodeId) -> Result<bool, ForgetError> {
    let mut was_known = false;
    for step in [Step::Check, Step::Forget] {
        was_known |= take_step(node, step, gone)?;
        for peer in node.nodes() {
            was_known |= request(node, &peer, step, gone).await?;
        }
    }
    // An observer redials the node too, but a tool must not hold the operator up.
    for tool in node.hidden_nodes() {
        let (own, gone) = (node.clone(), gone.clone());
        node.run(async move { drop(request(&own, &tool, Step::Forget, &gone).await) });
    }
    Ok(was_known)
}

async fn request(node: &Node, to: &NodeId, step: Step, gone: &NodeId) -> Result<bool, ForgetError> {
    let answer = ask(node, to, DIRECTORY, Batch::of(FORGET, Need::Required, &(step, gone))).await;
    let answer = answer.map_err(|_| ForgetError::NoAnswer(to.clone()))?;
    let outcome = batch::read(&answer).ok().and_then(|messages| messages.first()?.read());
    outcome.map_or_else(|| Err(ForgetError::NotUpgraded(to.clone())), |(outcome, _)| outcome)
}

fn take_step(node: &Node, step: Step, gone: &NodeId) -> Result<bool, ForgetError> {
    if gone == node.name() || node.connected_instance(gone).is_some() {
        return Err(ForgetError::Alive(node.name().clone()));
    }
    let services = Services::of(node).opened();
    if services.iter().any(|service| service.has_voter(gone)) {
        return Err(ForgetError::Voter);
    }
    let mut events = node.journal().entries().into_iter();
    let was_known = events.any(|(_, it)| it.kind != "Forgotten" && it.about == gone.as_str());
    if step == Step::Forget {
        let _had_session = node.disconnect(gone);
        for service in services {
            service.on_forgotten(gone);
        }
        tracing::info!(node = %node.name(), peer = %gone, "node forgotten");
        node.journal().note((Topic::Sessions, "Forgotten"), gone, None, &"the node was forgotten");
    }
    Ok(was_known)
}

pub(crate) fn on_question(node: &Node, message: &Message<'_>, reply: Reply<Bytes>) {
    let Some(((step, gone), _)) = message.read() else { return reply.send(Bytes::new()) };
    let own = node.clone();
    node.run(async move {
        let outcome = match step {
            Step::Coordinate => coordinate(&own, &gone).await,
            Step::Check | Step::Forget => take_step(&own, step, &gone),
        };
        reply.send(Batch::of(FORGET, Need::Required, &outcome));
    });
}
