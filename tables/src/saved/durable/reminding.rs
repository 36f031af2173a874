//! The worker's side of a [reminder](super::reminders): it carries the program's call to the hidden method of the actor.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use starlings_runtime::service::{BoxedReply, Detour};
use starlings_runtime::{BoxFuture, CallError, Node, RefError, Target, WireError};

use super::Durable;
use super::turn::encode_message;
use super::wire::{Message, Occurrence, ReminderId, Request, Response, Ticket, encode};
use crate::error::TableError;

/// A reminder that a worker delivers. The crate for jobs implements this trait.
pub trait DueReminder: Send + Sync {
    /// Identifies the reminder.
    fn id(&self) -> ReminderId;

    /// Reads the job, as of a moment after this call. Returns `None` if this attempt must not run.
    fn read(&self) -> BoxFuture<'_, Result<Option<Occurrence>, TableError>>;
}

/// One attempt to deliver a reminder to a durable actor.
#[expect(missing_debug_implementations, reason = "only the crate for jobs holds it")]
pub struct Reminding {
    node: Node,
    to: Target,
    codec: Codec,
    reminder: Box<dyn DueReminder>,
    progress: Mutex<Progress>,
    /// Held during each call. A concurrent one would revoke its ticket, or mistake its commit for a cancellation.
    calling: tokio::sync::Mutex<()>,
}

/// What has become of a reminder during an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// The outcome of the attempt decides.
    Open,
    /// The actor has committed its end.
    Ended,
    /// The job was cancelled, replaced, or taken from this attempt.
    Withdrawn,
}

/// The functions of [`Durable`] for one actor type.
#[derive(Debug, Clone, Copy)]
pub struct Codec {
    /// See [`Durable::IS_STRICT`].
    pub is_strict: bool,
    encode: fn(&Node, &dyn Any) -> Option<Message>,
    send: fn(Target, &Request) -> BoxFuture<'static, Result<Bytes, RefError>>,
    decode: fn(&str, &[u8]) -> Result<BoxedReply, WireError>,
}

impl Codec {
    /// The functions of an actor type.
    #[must_use]
    pub fn of<A: Durable>() -> Self {
        Self {
            is_strict: A::IS_STRICT,
            encode: |node, message| encode_message::<A>(node, message.downcast_ref()?).ok(),
            send: |to, request| {
                let mut call = A::request(to, encode(request).into());
                if let Request::Remind { message: Some(message), .. } = request
                    && let Some(index) =
                        A::METHOD_NAMES.iter().position(|name| *name == message.method)
                {
                    call = call.counted_as(index);
                }
                call.into_future()
            },
            decode: A::decode_stored_reply,
        }
    }
}

impl Reminding {
    /// Begins an attempt.
    #[must_use]
    pub fn new(node: Node, to: Target, codec: Codec, reminder: Box<dyn DueReminder>) -> Self {
        Self {
            node,
            to,
            codec,
            reminder,
            progress: Mutex::new(Progress::Open),
            calling: tokio::sync::Mutex::default(),
        }
    }

    /// What has become of the reminder so far.
    pub fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    /// Lets the actor end the reminder, unless a handler has done so.
    pub async fn end(&self) -> Result<(), RefError> {
        self.deliver(None).await.map(drop)
    }

    /// Returns the reply, or `None` if the reminder has ended before, or if the actor's node cannot end it.
    async fn deliver(&self, message: Option<&Message>) -> Result<Option<Bytes>, RefError> {
        let _calling = self.calling.lock().await;
        while self.progress() != Progress::Ended {
            let ticket = self.node.platform().random();
            let watch = Request::Watch(Ticket { id: ticket, reminder: self.reminder.id() });
            if self.ask(&watch).await? != Response::Done {
                break;
            }

            let unavailable = |error| RefError::Unavailable(format!("{} ({error})", self.to));
            let Some(occurrence) = self.reminder.read().await.map_err(unavailable)? else {
                *self.progress.lock() = Progress::Withdrawn;
                return Err(CallError::NoProc.into());
            };

            match self
                .ask(&Request::Remind { ticket, occurrence, message: message.cloned() })
                .await?
            {
                Response::Ended(reply) => {
                    *self.progress.lock() = Progress::Ended;
                    return Ok(Some(reply));
                }
                Response::Reply(reply) => return Ok(Some(reply)),
                Response::NoTicket => {}
                Response::Refused(why) => return Err(CallError::BadMessage(why).into()),
                Response::Full
                | Response::RequestIdsFull
                | Response::BacklogFull
                | Response::Done
                | Response::Applied { .. }
                | Response::Stale { .. }
                | Response::RequestIdReused
                | Response::NotBegun => return Err(CallError::Overloaded.into()),
            }
        }
        Ok(None)
    }

    async fn ask(&self, request: &Request) -> Result<Response, RefError> {
        Ok(Response::decode(&(self.codec.send)(self.to.clone(), request).await?))
    }
}

impl Detour for Reminding {
    fn call(
        self: Arc<Self>,
        message: &dyn Any,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Option<BoxedReply>, RefError>> {
        let message = (self.codec.encode)(&self.node, message);
        Box::pin(async move {
            let Some(message) = message else { return Ok(None) };
            let delivery = tokio::time::timeout(timeout, self.deliver(Some(&message)));
            let Some(reply) = delivery.await.map_err(|_| CallError::Timeout)?? else {
                return Ok(None);
            };

            let reply = self.node.decode_with(|| (self.codec.decode)(&message.method, &reply));
            Ok(Some(reply.map_err(CallError::BadMessage)?))
        })
    }
}
