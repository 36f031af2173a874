//! Carries out the shell's commands `durable` and `init`. Any node with the store can do so, and the shell itself needs no store.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::{CallError, ChildSpec, Cx, Node, NodeId, Reply, actor, spec};
use tokio::sync::Semaphore;

use super::{DurableError, Undelivered};
use crate::replica::creation::{Created, Part};
use crate::service::Tables;
use crate::store::DurableFormat;

const LOG_TARGET: &str = "starlings_tables::saved::durable::control";

/// The local name of the server, the same on all nodes.
const CONTROLLER: &str = "starlings.durable";

/// The most controls that a node carries out at once; further ones fail with `Overloaded`. Each may scan the store.
const CONTROLS_MAX: usize = 16;

/// What the shell asks of a node. Its variants are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// Calls [`Undelivered::retry`] on the message with this id.
    Retry(String),
    /// Calls [`Undelivered::discard`] on the message with this id.
    Discard(String),
    /// Asks whether the store has the format [`DurableFormat::Rows`].
    IsSwitched,
    /// Calls [`Tables::switch_durable_format`].
    Switch,
}

#[derive(Debug)]
struct Controller {
    permits: Arc<Semaphore>,
}

impl Control {
    /// Returns the child spec of the server, for the supervisor of the built-in services of a node with a network.
    #[must_use]
    pub fn child() -> ChildSpec {
        spec::<Controller>(()).id("durable").name(CONTROLLER)
    }

    /// Has `target` carry out this control. The inner error says why it has failed there.
    ///
    /// # Errors
    /// `NoProc` if that node runs an earlier release or was built without tables, and any other [`CallError`].
    pub async fn run_on(
        self,
        node: &Node,
        target: &NodeId,
        timeout: Duration,
    ) -> Result<Result<bool, String>, CallError> {
        let controller = node.on(target).named::<Controller>(CONTROLLER).await?;
        controller.control(self).timeout(timeout).await
    }

    async fn run(&self, tables: &Tables) -> Result<bool, DurableError> {
        match self {
            Self::Retry(id) => {
                let Some(message) = find(tables, id).await? else { return Ok(false) };
                message.retry().await
            }
            Self::Discard(id) => {
                let Some(message) = find(tables, id).await? else { return Ok(false) };
                message.discard().await
            }
            Self::IsSwitched => Ok(tables.durable_format().await? == DurableFormat::Rows),
            Self::Switch => tables.switch_durable_format().await.map(|_converted| true),
        }
    }
}

#[actor(name = "starlings.durable", spawnable = false, built_in = true, crate = starlings_runtime)]
impl Controller {
    fn init() -> Self {
        Self { permits: Arc::new(Semaphore::new(CONTROLS_MAX)) }
    }

    #[call]
    fn control(&self, control: Control, reply: Reply<Result<bool, String>>, cx: &mut Cx<Self>) {
        let tables = Tables::of(cx.node());
        // The control would start empty tables, and seem to have succeeded.
        if tables.database().is_none() && !tables.are_started() {
            let node = cx.node().name();
            let why =
                format!("{node} has no store: name a node that has one, as the last argument");
            return reply.send(Err(why));
        }
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            return reply.fail(CallError::Overloaded);
        };

        cx.task(async move {
            let outcome = control.run(&tables).await.map_err(cause);
            drop(permit);
            tracing::info!(target: LOG_TARGET, node = %tables.node().name(), ?control, ?outcome, "ran a shell's command for durable actors");
            reply.send(outcome);
        });
    }

    #[call]
    fn create(&self, part: Part, reply: Reply<Created>, cx: &mut Cx<Self>) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            return reply.fail(CallError::Overloaded);
        };

        let tables = Tables::of(cx.node());
        cx.task(async move {
            reply.send(tables.create(part).await);
            drop(permit);
        });
    }
}

pub(crate) async fn ask_to_create(
    node: &Node,
    target: &NodeId,
    part: Part,
    timeout: Duration,
) -> Result<Created, CallError> {
    let controller = node.on(target).named::<Controller>(CONTROLLER).await?;
    controller.create(part).timeout(timeout).await
}

async fn find(tables: &Tables, id: &str) -> Result<Option<Undelivered>, DurableError> {
    Ok(tables.waiting_messages(1, |message| message.id == id).await?.pop())
}

/// Returns the text of an error for an operator, who has called no actor.
pub(super) fn cause(error: DurableError) -> String {
    if let DurableError::Failed(why) = error { why } else { error.to_string() }
}
