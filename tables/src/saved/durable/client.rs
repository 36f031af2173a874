//! What a program does with durable actors from outside: idempotent calls, and the repair of undelivered messages.

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::ordered::OrdMap;
use starlings_runtime::service::Namespace;
use starlings_runtime::{BoxFuture, CallError, Escaped, Node, RefCall, RefError, Travels};

use super::Durable;
use super::courier::Receiver;
use super::ledger::{Address, Ledger};
use super::markers::next_page;
use super::record::split;
use super::turn::encode_message;
use super::wire::{LineId, Request, Response, encode};
use crate::error::TableError;
use crate::service::Tables;

/// The longest request ID in bytes. Each write of the actor includes all IDs that it remembers.
const REQUEST_ID_BYTES_MAX: usize = 128;

/// Why an idempotent call, or an operation on undelivered messages, has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DurableError {
    /// The call has failed, but may have committed. That includes `BadMessage`, if the reply cannot be decoded.
    #[error(transparent)]
    Call(#[from] RefError),
    /// The actor remembers 4,096 request IDs or 256 KiB of replies, or its outbox is full. Nothing has changed.
    #[error(
        "the actor has no room for another request ID, or its outbox is full: retry later, or lower `idempotency_secs`"
    )]
    Full,
    /// The actor remembers this request ID from a call with another method or other arguments. That call has committed, and this one
    /// has not run. If a deployment has changed the arguments of a retry, do not use a new ID, or the call takes effect twice.
    #[error(
        "the call was not run, because its request ID has committed with another method or other arguments"
    )]
    RequestIdReused,
    /// The request is invalid, or its handler has panicked or was rolled back. Nothing has changed.
    #[error("the call was refused or rolled back: {}", Escaped(.0))]
    Failed(String),
    /// The store cannot be read.
    #[error(transparent)]
    Store(#[from] TableError),
}

impl DurableError {
    /// Whether a retry with the same request ID may succeed. Unlike for [`RefError::is_retry_safe`], this includes timeouts.
    #[must_use]
    pub const fn is_retry_safe(&self) -> bool {
        use CallError::{BadMessage, TooLarge};
        use RefError::{BadAddress, Mismatch};
        match self {
            Self::Call(
                BadAddress(_) | Mismatch(_) | RefError::Call(BadMessage(_) | TooLarge { .. }),
            )
            | Self::RequestIdReused
            | Self::Failed(_) => false,
            Self::Call(_) | Self::Full | Self::Store(_) => true,
        }
    }
}

/// Makes a call to a durable actor safe to retry. It is in the prelude.
pub trait Idempotent<R> {
    /// Sends the call with a request ID of 1 to 128 bytes. Of the calls to one actor with the same ID, one takes effect, and all
    /// get its reply, even if that is an `Err`. To set a `timeout`, do so before this method.
    ///
    /// The ID and the reply are stored with the actor's state, even if the handler changes nothing. The actor remembers them for
    /// at least ten minutes, or for its `idempotency_secs`; a later retry may run the handler again. An actor with few such calls
    /// remembers them for longer. It remembers at most 4,096 IDs, and 256 KiB of IDs and replies. With the default time, one actor
    /// therefore sustains about 7 new IDs a second if an ID and its reply have 40 bytes together, but only 0.4 if they have 1 KiB.
    ///
    /// Arguments are compared by their encoding, so retry with clones of a `HashMap`, or use a `BTreeMap`. An argument that is `None`
    /// counts as absent, so a deployment may add one. A new field within an argument makes a retry fail with `RequestIdReused`.
    ///
    /// # Errors
    /// `Call`, `Full`, `RequestIdReused` or `Failed`.
    #[doc(alias("request id", "deduplication", "exactly once"))]
    fn idempotency_key(self, request_id: &str) -> BoxFuture<'static, Result<R, DurableError>>;
}

impl<A: Durable, R: Serialize + DeserializeOwned + 'static> Idempotent<R> for RefCall<A, R> {
    fn idempotency_key(self, request_id: &str) -> BoxFuture<'static, Result<R, DurableError>> {
        let ((to, message, timeout), request_id) = (self.into_parts(), request_id.to_owned());
        Box::pin(async move {
            if !(1..=REQUEST_ID_BYTES_MAX).contains(&request_id.len()) {
                return Err(DurableError::Failed(
                    "a request ID must have 1 to 128 bytes".to_owned(),
                ));
            }
            let unbound =
                || RefError::BadAddress(format!("call `bind` on the `Ref` to {to} first"));
            let node = to.node().ok_or_else(unbound)?.clone();
            let method = A::method_index(&message);
            let message = encode_message::<A>(&node, &{ message }).map_err(DurableError::Failed)?;
            let request = encode(&Request::Call { request_id, message });
            let call = A::request(to, request.into()).counted_as(method).timeout(timeout);
            match Response::decode(&call.await?) {
                Response::Reply(reply) => {
                    let reply = node.decode_with(|| R::take_evolving(&mut &*reply));
                    Ok(reply.map_err(|why| RefError::Call(CallError::BadMessage(why)))?)
                }
                Response::RequestIdReused => Err(DurableError::RequestIdReused),
                Response::Refused(why) => Err(DurableError::Failed(why)),
                Response::Full
                | Response::Done
                | Response::Ended(_)
                | Response::NoTicket
                | Response::Applied { .. }
                | Response::Stale { .. } => Err(DurableError::Full),
            }
        })
    }
}

/// A durable send that keeps failing (a poison message), and so delays the later messages of its sender to the same receiver.
#[derive(Debug, Clone)]
#[non_exhaustive]
#[doc(alias("poison message", "dead letter"))]
pub struct Undelivered {
    /// The sender, as `kind/key` or a cluster name.
    pub from: String,
    /// The receiver, in the same form.
    pub to: String,
    /// The method. It is empty if all messages have arrived, and the sender only waits to tell the receiver so.
    pub method: String,
    /// Why the latest attempt has failed.
    pub error: String,
    /// How many messages wait for this receiver, including this one.
    pub waiting: usize,
    node: Node,
    sender: Receiver,
    address: (Namespace, String),
    line: LineId,
    number: u64,
}

impl Undelivered {
    /// Makes the sender try again at once. Returns `false` if the message has been delivered or discarded.
    ///
    /// # Errors
    /// `Call` if the sender cannot be reached.
    pub async fn retry(&self) -> Result<bool, DurableError> {
        self.repair(false).await
    }

    /// Removes the message from the outbox, without undoing the sender's changes. Returns `false` if it is gone already.
    ///
    /// If an attempt has timed out or is under way, the receiver may have applied the message, or may still do so.
    ///
    /// # Errors
    /// `Call` if the sender cannot be reached. The message may then have been discarded.
    pub async fn discard(&self) -> Result<bool, DurableError> {
        self.repair(true).await
    }

    async fn repair(&self, discards: bool) -> Result<bool, DurableError> {
        let request = Request::Repair { line: self.line, number: self.number, discards };
        Ok(self.sender.ask(&self.node, self.address.clone(), &request).await? == Response::Done)
    }
}

/// Adds a method to `Node` that lists failing durable sends. It is in the prelude.
pub trait Outboxes {
    /// Returns up to `count` failing messages that the keyed actors of the kind `name` have sent, or else the singleton with that
    /// name. `A` is the type of the senders.
    ///
    /// A message is listed once its receiver has refused it, or has been out of reach for 10 s. This reads the store once for
    /// each running actor that has sent anything, and starts no actor.
    ///
    /// # Errors
    /// `Store`.
    fn undelivered<A: Durable>(
        &self,
        name: &str,
        count: usize,
    ) -> impl Future<Output = Result<Vec<Undelivered>, DurableError>> + Send;
}

impl Outboxes for Node {
    async fn undelivered<A: Durable>(
        &self,
        name: &str,
        count: usize,
    ) -> Result<Vec<Undelivered>, DurableError> {
        let tables = Tables::of(self);
        // A sender may have several markers.
        let mut found = OrdMap::new();
        let mut senders =
            vec![(Namespace::Scope(Namespace::DEFAULT_SCOPE.to_owned()), name.to_owned())];
        let mut after = String::new();
        while !senders.is_empty() && found.len() < count {
            for address in senders {
                let failing = failing_of(&tables, Receiver::of::<A>(), address).await?;
                found.extend(failing.into_iter().map(|it| ((it.from.clone(), it.line), it)));
            }
            let page = next_page(&tables, name, &mut after).await?.into_iter();
            senders = page.map(|(_, (key, _))| (Namespace::Kind(name.to_owned()), key)).collect();
        }
        Ok(found.into_values().take(count).collect())
    }
}

async fn failing_of(
    tables: &Tables,
    sender: Receiver,
    (namespace, key): (Namespace, String),
) -> Result<Vec<Undelivered>, TableError> {
    let states = match &namespace {
        Namespace::Kind(kind) => tables.keyed_states::<()>(kind),
        Namespace::Scope(_) => tables.singleton_states(),
    };
    let (bytes, form) = states.stored(&key).await?.unwrap_or_default();
    let ledger = Ledger::decode(split(&bytes, form).ledger).map_err(TableError::BadValue)?;
    let from = Address { actor: String::new(), namespace, key };
    let failing = ledger.lines.into_iter().filter_map(|(id, line)| {
        Some(Undelivered {
            from: from.to_string(),
            to: line.to.to_string(),
            method: line.messages.front().map(|it| it.method.clone()).unwrap_or_default(),
            error: line.error?,
            waiting: line.messages.len(),
            node: tables.node().clone(),
            sender,
            address: (from.namespace.clone(), from.key.clone()),
            line: id,
            number: line.first,
        })
    });
    Ok(failing.collect())
}
