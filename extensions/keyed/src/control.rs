//! Lets a node that sees no shards, such as an attached shell, have another node operate keyed actors for it.
//!
//! These are questions to that node's service instead of reports, because an observer serves every report over HTTP.
//! Like the other built-in commands of the shell, they are open to every node that can connect. The asked node logs those
//! that change something, with the name of the asking node.

mod serving;
mod wire;

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_replication::internal::proto::batch::{Batch, Need};
use starlings_runtime::internal::hosting::{CAST_WAIT_MAX, Encoded};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, CALL_TIMEOUT_DEFAULT, CallError, Node, NodeId, NodeInstance};

use crate::service::SERVICE_NAME;
pub(crate) use serving::on_question;
pub(crate) use wire::LastCheckpoint;
pub use wire::{Declined, KeyAddress};

/// The report that finds the instances of a key. Its prefix keeps it from displacing a program's own report.
pub const KEY_REPORT: &str = "starlings.key";

/// How long a request about one key may take. It is the time for which any message waits while its key moves.
const KEY_WAIT_MAX: Duration = CAST_WAIT_MAX;

/// How long a request waits for an evacuation. A handler that never returns would otherwise hold it for ever.
const EVACUATION_WAIT_MAX: Duration = Duration::from_secs(5 * 60);

/// Why a node has not carried out a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControlError {
    /// The node runs a release that does not know the request. Nothing has changed.
    NotUpgraded,
    /// The node has answered with an error.
    Declined(Declined),
    /// The node did not answer. The error is `NoProc` if it was built without keyed actors.
    Call(CallError),
}

/// Returns the instance of a key, which starts if it is not running and is no resident.
///
/// # Errors
/// Any [`ControlError`].
pub async fn open(node: &Node, via: &NodeId, key: &KeyAddress) -> Result<AnyPid, ControlError> {
    let (instance, serial): (NodeInstance, u64) =
        ask(node, via, wire::OPEN, key, KEY_WAIT_MAX).await?;
    Ok(node.pid_on(&instance, serial))
}

/// Returns the last checkpoint of a resident that has reached a host, or `None` if it has recorded none.
///
/// # Errors
/// Any [`ControlError`].
pub async fn checkpoint(
    node: &Node,
    via: &NodeId,
    key: &KeyAddress,
) -> Result<Option<Encoded>, ControlError> {
    ask(node, via, wire::CHECKPOINT, key, KEY_WAIT_MAX).await
}

/// Has `via` call [`Kind::stop`](crate::Kind::stop).
///
/// # Errors
/// Any [`ControlError`]. The request is safe to repeat.
pub async fn stop(node: &Node, via: &NodeId, key: &KeyAddress) -> Result<bool, ControlError> {
    ask(node, via, wire::STOP, key, KEY_WAIT_MAX).await
}

/// Has `target` call [`Node::evacuate_children`] and [`evacuate_keys`](crate::Evacuate::evacuate_keys). Returns whether it hosts any kind.
///
/// # Errors
/// Any [`ControlError`]. The request is safe to repeat.
pub async fn evacuate(node: &Node, target: &NodeId) -> Result<bool, ControlError> {
    ask(node, target, wire::EVACUATE, &(), EVACUATION_WAIT_MAX).await
}

/// Has `target` call [`Node::resume_children`] and [`resume_keys`](crate::Evacuate::resume_keys). Returns whether it hosts any kind.
///
/// # Errors
/// Any [`ControlError`]. The request is safe to repeat.
pub async fn resume(node: &Node, target: &NodeId) -> Result<bool, ControlError> {
    ask(node, target, wire::RESUME, &(), Duration::ZERO).await
}

/// Returns [`Node::placed_children`] of `target`.
///
/// # Errors
/// Any [`ControlError`].
pub async fn placed_children(
    node: &Node,
    target: &NodeId,
) -> Result<Vec<(String, u64)>, ControlError> {
    ask(node, target, wire::CHILDREN, &(), Duration::ZERO).await
}

/// `work_time` is how long the asked node may work before it answers.
async fn ask<T: DeserializeOwned>(
    node: &Node,
    target: &NodeId,
    number: u32,
    fields: &(impl Serialize + Sync),
    work_time: Duration,
) -> Result<T, ControlError> {
    let question = Batch::of(number, Need::Required, fields);
    let answer = if target == node.name() {
        serving::answer(node, target, &question).await
    } else {
        let timeout = work_time + CALL_TIMEOUT_DEFAULT;
        let asked = starlings_replication::internal::services::ask_within(
            node,
            target,
            SERVICE_NAME,
            question,
            timeout,
        );
        asked.await.map_err(ControlError::Call)?
    };

    let outcome: Result<T, Declined> =
        wire::read(&answer, number).ok_or(ControlError::NotUpgraded)?;
    outcome.map_err(ControlError::Declined)
}
