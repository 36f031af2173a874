//! Tells receivers that they have messages. A wake-up may be lost or repeated, because a [sweep](super::sweep) finds every message.

use std::collections::HashMap;

use bytes::Bytes;
use parking_lot::Mutex;
use starlings_runtime::ordered::OrdSet;
use starlings_runtime::service::{Namespace, Problem};
use starlings_runtime::{BoxFuture, Escaped, Node, RefError, Target, report_error};

use super::Durable;
use super::inbox::WOKEN_MAX;
use super::ledger::Address;
use super::relay::Relay;
use super::route::Route;
use super::row_store::PAGE_LEN;
use super::stored::{Channel, actor_text};
use super::wire::{Request, Response, encode};
use crate::service::Tables;
use crate::state::custody::may_have_other_store;
use crate::store::StateKey;

const LOG_TARGET: &str = "starlings_tables::saved::durable::waking";

type Call = fn(&Node, (Namespace, String), Bytes) -> BoxFuture<'static, Result<Bytes, RefError>>;

/// Calls the hidden method of one actor type.
#[derive(Debug, Clone, Copy)]
pub struct Receiver {
    pub(super) name: &'static str,
    call: Call,
}

/// The receivers to which this node has a wake-up under way, each with the channels for the next one.
#[derive(Default)]
struct WakeUps(Mutex<HashMap<Address, OrdSet<Channel>>>);

impl Receiver {
    /// The receiver for an actor type.
    #[must_use]
    pub const fn of<A: Durable>() -> Self {
        let call: Call =
            |node, to, request| A::request(Target::at::<A>(node, to), request).into_future();
        Self { name: A::NAME, call }
    }

    pub(super) async fn ask(
        self,
        node: &Node,
        to: (Namespace, String),
        request: &Request,
    ) -> Result<Response, RefError> {
        Ok(Response::decode(&(self.call)(node, to, encode(request).into()).await?))
    }

    pub(super) fn address_of(self, actor: &StateKey) -> Address {
        address_of(self.name, actor)
    }
}

impl WakeUps {
    fn take_next(&self, to: &Address) -> Option<Vec<Channel>> {
        let mut all = self.0.lock();
        let (to, mut waiting) = all.remove_entry(to)?;
        if waiting.is_empty() {
            return None;
        }

        let channels = std::iter::from_fn(|| waiting.pop_first()).take(PAGE_LEN).collect();
        all.insert(to, waiting);
        Some(channels)
    }
}

/// A singleton is taken to be in the default scope.
pub(super) fn address_of(actor_type: &str, StateKey { kind, key }: &StateKey) -> Address {
    let namespace = if kind.is_empty() {
        Namespace::Scope(Namespace::DEFAULT_SCOPE.to_owned())
    } else {
        Namespace::Kind(kind.to_string())
    };
    Address { actor: actor_type.to_owned(), namespace, key: key.to_string() }
}

/// Tells a receiver, in the background, to read these channels. They must be sorted.
pub(super) fn wake(
    node: &Node,
    receiver: Receiver,
    to: Address,
    channels: impl IntoIterator<Item = Channel>,
) {
    let wake_ups = node.extension(WakeUps::default);
    let mut all = wake_ups.0.lock();
    if let Some(waiting) = all.get_mut(&to) {
        let room = WOKEN_MAX.saturating_sub(waiting.len());
        return waiting.extend(channels.into_iter().take(room));
    }

    let mut channels = channels.into_iter();
    let first: Vec<_> = channels.by_ref().take(PAGE_LEN).collect();
    if first.is_empty() {
        return;
    }
    all.insert(to.clone(), channels.collect());
    drop(all);

    let own = node.clone();
    node.run(async move {
        let tables = Tables::of(&own);
        let mut next = Some(first);
        while let Some(channels) = next {
            let position = tables.replica_position();
            let request = Request::Read { channels: channels.clone(), position };
            let outcome = receiver.ask(&own, to.parts(), &request).await;
            if outcome.is_ok() && may_have_other_store(&own, &to.state_key()).await {
                let relay = Relay {
                    tables: tables.clone(),
                    route: Route::Direct(receiver),
                    to: to.clone(),
                };
                let unfinished = Box::pin(relay.run(&channels)).await.unwrap_or_default();
                wake_ups.0.lock().entry(to.clone()).or_default().extend(unfinished);
            }

            if let Some(error) = outcome.err().filter(|error| is_lasting(&own, error)) {
                // A host's sweep logs the other causes, once for each message.
                let has_no_host = matches!(error, RefError::Unavailable(_));
                report_undelivered(
                    &own,
                    &to.actor,
                    &to.state_key(),
                    &error.to_string(),
                    has_no_host,
                );
            }
            next = wake_ups.take_next(&to);
        }
    });
}

/// Whether the error of a wake-up means more than that its receiver is busy or moving.
pub(super) fn is_lasting(node: &Node, error: &RefError) -> bool {
    !matches!(error, RefError::Call(_)) && !node.is_leaving()
}

pub(super) fn report_undelivered(
    node: &Node,
    actor: &str,
    to: &StateKey,
    error: &str,
    is_new: bool,
) {
    let why = format!("to {}: {error}", actor_text(to));
    report_error!(node, Problem::error("Undelivered", actor, &why), is_logged: is_new,
        "a durable send cannot be delivered, and is retried: `durable list` in the shell shows such messages",
        target: LOG_TARGET, node = %node.name(), error = %Escaped(&why));
}
