//! The caller's side of an idempotent call.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::generated::{Target, Travels};
use starlings_runtime::internal::durable::{NodeForDurable, RefCallForDurable};
use starlings_runtime::{BoxFuture, CallError, Escaped, RefCall, RefError};
use tokio::time::Instant;

use super::Durable;
use super::sending::encode_message;
use super::wire::{Request, Response, encode};
use crate::error::TableError;

/// The longest idempotency key in bytes. It is part of the keys of two rows.
const REQUEST_ID_BYTES_MAX: usize = 128;

/// Why an idempotent call, or an operation on undelivered messages, has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DurableError {
    /// The call has failed, but may have committed. That includes `BadMessage`, if the reply cannot be decoded.
    #[error(transparent)]
    Call(#[from] RefError),
    /// The actor has not accepted the request. Nothing has changed.
    #[error("the actor did not accept the request: retry later")]
    Full,
    /// The actor remembers this idempotency key from a call with another method or other arguments. That call has committed, and this one
    /// has not run. If a deployment has changed the arguments of a retry, do not use a new key, or the call takes effect twice.
    #[error(
        "the call was not run, because its idempotency key has committed with another method or other arguments"
    )]
    RequestIdReused,
    /// The request is invalid, or its handler has panicked or was rolled back. Nothing has changed.
    #[error("the call was refused or rolled back: {}", Escaped(.0))]
    Failed(String),
    /// The store cannot be read or written.
    #[error(transparent)]
    Store(#[from] TableError),
    /// The tables have reached their [limit](super#limits) on idempotency keys and replies. Nothing has changed.
    /// [`forget_idempotency_keys`](crate::Tables::forget_idempotency_keys) makes room.
    #[error(
        "the tables have reached their limit of 256 MiB of idempotency keys and replies: retry later, or free some with `durable forget-keys` in the shell, and then lower `idempotency_secs` or use a database"
    )]
    RequestIdsFull,
    /// The handler sends to a receiver whose backlog is at its [limit](super#limits). Nothing has changed.
    #[error(
        "the call sends to an actor whose backlog has reached its limit of 64 MiB: retry later, and see `durable list` in the shell"
    )]
    BacklogFull,
    /// [`discard`](super::Undelivered::discard) needs the receiver's answer, and has not got it. Do not send a substitute yet.
    #[error(
        "the message may have taken effect, or may still do so ({}): discard it when its receiver answers, or check the receiver and use `force_discard`, or `durable force-discard` in the shell",
        Escaped(.0)
    )]
    DiscardUnconfirmed(String),
}

impl DurableError {
    /// Whether a retry with the same idempotency key may succeed. Unlike for [`RefError::is_retry_safe`], this includes timeouts.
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
            Self::Call(_)
            | Self::Full
            | Self::RequestIdsFull
            | Self::BacklogFull
            | Self::DiscardUnconfirmed(_)
            | Self::Store(_) => true,
        }
    }
}

/// Makes a call to a durable actor safe to retry. It is in the prelude.
pub trait Idempotent<R> {
    /// Sends the call with an idempotency key of 1 to 128 bytes. Of the calls to one actor that share it, one takes effect, and all
    /// get its reply, even if that is an `Err`. To set a `timeout`, do so before this method.
    ///
    /// The key and the reply are committed with the actor's state, even if the handler changes nothing. They are kept for at least
    /// [`IDEMPOTENCY_SECS`](Durable::IDEMPOTENCY_SECS); a later retry may run the handler again, as may one whose key an operator
    /// has [deleted](crate::Tables::forget_idempotency_keys). That time passes while a host of
    /// the actor reaches the store, whatever the wall clocks do, and ten times more slowly while only hosts of other durable actors do.
    ///
    /// Arguments are compared by their encoding, so retry with clones of a `HashMap`, or use a `BTreeMap`. An argument that is `None`
    /// counts as absent, so a deployment may add one. A new field within an argument makes a retry fail with `RequestIdReused`.
    ///
    /// # Errors
    /// Any [`DurableError`] except `Store` and `DiscardUnconfirmed`.
    #[doc(alias("request id", "deduplication", "exactly once"))]
    fn idempotency_key(self, key: &str) -> BoxFuture<'static, Result<R, DurableError>>;
}

impl<A: Durable, R: Serialize + DeserializeOwned + 'static> Idempotent<R> for RefCall<A, R> {
    fn idempotency_key(self, key: &str) -> BoxFuture<'static, Result<R, DurableError>> {
        let ((to, message, timeout), request_id) = (self.into_parts(), key.to_owned());
        Box::pin(async move {
            if !(1..=REQUEST_ID_BYTES_MAX).contains(&request_id.len()) {
                return Err(DurableError::Failed(
                    "an idempotency key must have 1 to 128 bytes".to_owned(),
                ));
            }
            let unbound =
                || RefError::BadAddress(format!("call `bind` on the `Ref` to {to} first"));
            let node = to.node().ok_or_else(unbound)?.clone();
            let method = A::method_index(&message);
            let message = encode_message::<A>(&node, &{ message }).map_err(DurableError::Failed)?;
            let request = encode(&Request::Call { request_id, message });
            match ask::<A>(to, method, request.into(), timeout).await? {
                Response::Reply(reply) => {
                    let reply = node.decode_with(|| R::take_evolving(&mut &*reply));
                    Ok(reply.map_err(|why| RefError::Call(CallError::BadMessage(why)))?)
                }
                Response::RequestIdReused => Err(DurableError::RequestIdReused),
                Response::Refused(why) => Err(DurableError::Failed(why)),
                Response::RequestIdsFull => Err(DurableError::RequestIdsFull),
                Response::BacklogFull => Err(DurableError::BacklogFull),
                Response::Reserved
                | Response::Done
                | Response::NotBegun
                | Response::Ended(_)
                | Response::NoTicket
                | Response::CannotEnd
                | Response::Missing { .. }
                | Response::Applied { .. }
                | Response::Stale { .. } => Err(DurableError::Full),
            }
        })
    }
}

/// Repeats a call that an exiting instance has returned.
async fn ask<A: Durable>(
    to: Target,
    method: usize,
    request: Bytes,
    timeout: Duration,
) -> Result<Response, RefError> {
    let began = Instant::now();
    let mut time_left = timeout;
    loop {
        let response = Response::decode(
            &A::request(to.clone(), request.clone()).counted_as(method).timeout(time_left).await?,
        );
        if response != Response::NotBegun {
            return Ok(response);
        }
        time_left = timeout.saturating_sub(began.elapsed());
    }
}
