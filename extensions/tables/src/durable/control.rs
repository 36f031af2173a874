//! Carries out the shell's commands `durable` and `init`. Any node with the store can do so, and the shell itself needs no store.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::{
    CallError, ChildSpec, Cx, Node, NodeId, REF_TIMEOUT_DEFAULT, RefError, Reply, actor, spec,
};
use tokio::sync::Semaphore;

use super::ledger::Address;
use super::receiver::is_lasting;
use super::stored::decode;
use super::upkeep::Upkeep;
use super::wire::{Request, Response, encode};
use super::{DurableError, Undelivered};
use crate::creation::{Created, Part};
use crate::service::Tables;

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
    /// Is refused. Only a shell of 0.2.0 sends it, but the variants are part of the method's key.
    IsSwitched,
    /// Is refused, like `IsSwitched`.
    Switch,
    /// Calls [`Undelivered::force_discard`] on the message with this id.
    ForceDiscard(String),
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
    /// `NoProc` if that node was built without tables, and any other [`CallError`].
    pub async fn run_on(
        self,
        node: &Node,
        target: &NodeId,
        timeout: Duration,
    ) -> Result<Result<bool, String>, CallError> {
        let controller = node.on(target).named::<Controller>(CONTROLLER).await?;
        controller.control(self).timeout(timeout).await
    }

    /// Has `target` call [`Tables::forget_idempotency_keys`]. The inner error says why that has failed.
    ///
    /// # Errors
    /// Those of [`Control::run_on`].
    pub async fn forget_keys_on(
        node: &Node,
        target: &NodeId,
        kind: &str,
        count: usize,
        timeout: Duration,
    ) -> Result<Result<usize, String>, CallError> {
        let controller = node.on(target).named::<Controller>(CONTROLLER).await?;
        controller.forget_keys(kind.to_owned(), count).timeout(timeout).await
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
            Self::ForceDiscard(id) => {
                let Some(message) = find(tables, id).await? else { return Ok(false) };
                message.force_discard().await
            }
            Self::IsSwitched | Self::Switch => Err(DurableError::Failed(
                "this command is removed: a node that runs durable actors switches its store by itself".to_owned(),
            )),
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
        let tables = match store_of(cx.node()) {
            Ok(tables) => tables,
            Err(why) => return reply.send(Err(why)),
        };
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            return reply.fail(CallError::Overloaded);
        };

        cx.task(async move {
            let outcome = control.run(&tables).await.map_err(cause);
            drop(permit);
            tracing::info!(node = %tables.node().name(), ?control, ?outcome, "ran a shell's command for durable actors");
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

    #[call]
    fn has_type(&self, actor: String, cx: &mut Cx<Self>) -> bool {
        Upkeep::receiver(cx.node(), &actor).is_some()
    }

    /// Takes an encoded address and request. The inner error says why the actor does not run.
    #[call]
    fn forward(&self, encoded: Vec<u8>, reply: Reply<Result<Vec<u8>, String>>, cx: &mut Cx<Self>) {
        let Some((to, request)) = decode::<(Address, Request)>(&encoded) else {
            let why = "the request is that of a later release";
            return reply.fail(CallError::BadMessage(why.to_owned()));
        };
        let Some(receiver) = Upkeep::receiver(cx.node(), &to.actor) else {
            return reply.fail(CallError::NoProc);
        };
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            return reply.fail(CallError::Overloaded);
        };

        let node = cx.node().clone();
        cx.task(async move {
            let outcome = receiver.ask(&node, to.parts(), &request).await;
            drop(permit);
            match outcome {
                Ok(response) => reply.send(Ok(encode(&response))),
                Err(RefError::Call(error)) => reply.fail(error),
                Err(error) if is_lasting(&node, &error) => reply.send(Err(error.to_string())),
                Err(_) => reply.fail(CallError::NoProc),
            }
        });
    }

    #[call]
    fn forget_keys(
        &self,
        kind: String,
        count: usize,
        reply: Reply<Result<usize, String>>,
        cx: &mut Cx<Self>,
    ) {
        let tables = match store_of(cx.node()) {
            Ok(tables) => tables,
            Err(why) => return reply.send(Err(why)),
        };
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            return reply.fail(CallError::Overloaded);
        };

        cx.task(async move {
            let outcome = tables.forget_idempotency_keys(&kind, count).await;
            drop(permit);
            reply.send(outcome.map_err(|error| {
                if let DurableError::Store(error) = error {
                    format!("some keys may have been deleted: {error}")
                } else {
                    cause(error)
                }
            }));
        });
    }
}

/// Fails on a node without a store, where a control would start empty tables, and seem to have succeeded.
fn store_of(node: &Node) -> Result<Tables, String> {
    let tables = Tables::of(node);
    if tables.database().is_none() && !tables.are_configured() {
        let node = node.name();
        return Err(format!("{node} has no store: name a node that has one, as the last argument"));
    }
    Ok(tables)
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

pub(super) async fn ask_for_type(
    node: &Node,
    target: &NodeId,
    actor: &str,
) -> Result<bool, CallError> {
    let controller = node.on(target).named::<Controller>(CONTROLLER).await?;
    controller.has_type(actor.to_owned()).await
}

pub(super) async fn ask_to_forward(
    node: &Node,
    target: &NodeId,
    to: &Address,
    request: &Request,
) -> Result<Response, RefError> {
    let controller = node.on(target).named::<Controller>(CONTROLLER).await?;
    // The target's own call must time out first.
    match controller.forward(encode(&(to, request))).timeout(2 * REF_TIMEOUT_DEFAULT).await? {
        Ok(response) => Ok(Response::decode(&response)),
        Err(why) => Err(RefError::Unavailable(format!("{to} ({why})"))),
    }
}

async fn find(tables: &Tables, id: &str) -> Result<Option<Undelivered>, DurableError> {
    Ok(tables.waiting_messages(1, |message| message.id == id).await?.pop())
}

/// Returns the text of an error for an operator, who has called no actor.
pub(super) fn cause(error: DurableError) -> String {
    if let DurableError::Failed(why) = error { why } else { error.to_string() }
}
