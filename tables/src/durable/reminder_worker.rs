//! The worker's side of a [reminder](super::reminders): it carries the program's call to the hidden method of the actor.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use starlings_runtime::ordered::OrdMap;
use starlings_runtime::service::{BoxedReply, Detour, Problem};
use starlings_runtime::{BoxFuture, CallError, Node, RefError, Target, WireError, report_error};
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64;

use super::Durable;
use super::local_calls::{Lent, Slot};
use super::reminder_replies::memo_key;
use super::serving::digest;
use super::sweep::SWEEP_INTERVAL;
use super::turn::{encode_message, method_name};
use super::wire::{
    Due, Occurrence, Proof, ReminderCall, ReminderId, Request, Response, Ticket, encode,
};
use crate::error::TableError;
use crate::service::Tables;

const LOG_TARGET: &str = "starlings_tables::saved::durable::reminding";

/// A reminder that a worker delivers. The crate for jobs implements this trait.
pub trait DueReminder: Send + Sync {
    /// Identifies the reminder.
    fn id(&self) -> ReminderId;

    /// Identifies the occurrence, in all attempts to deliver it.
    fn occurrence_id(&self) -> String;

    /// Whether the actor may end the job, so that the later steps of the program's future are not retried.
    fn may_end(&self) -> bool;

    /// Reads the job, as of a moment after this call. Returns `None` if this attempt must not run.
    fn read(&self) -> BoxFuture<'_, Result<Option<Occurrence>, TableError>>;

    /// Whether the occurrence is known to have no further attempt.
    fn is_over(&self) -> BoxFuture<'_, bool>;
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
    /// It counts the calls with each digest.
    calling: tokio::sync::Mutex<OrdMap<u64, u64>>,
}

/// What has become of a reminder during an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// The outcome of the attempt decides.
    Open,
    /// The same, but a call has taken effect, so later calls run even if that one has replaced the job.
    Begun,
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
    name: &'static str,
    encode: fn(&Node, &dyn Any) -> Option<Outgoing>,
    send: fn(Target, &Request) -> BoxFuture<'static, Result<Bytes, RefError>>,
    decode: fn(&str, &[u8]) -> Result<BoxedReply, WireError>,
}

struct Outgoing {
    method: &'static str,
    call: ReminderCall,
}

impl Codec {
    /// The functions of an actor type.
    #[must_use]
    pub fn of<A: Durable>() -> Self {
        Self {
            is_strict: A::IS_STRICT,
            name: A::NAME,
            encode: |node, message| outgoing::<A>(node, message.downcast_ref()?),
            send: |to, request| {
                let mut call = A::request(to, encode(request).into());
                if let Request::Remind {
                    call: ReminderCall::Plain(message) | ReminderCall::Idempotent { message, .. },
                    ..
                } = request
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
        self.deliver(&ReminderCall::None, &mut None).await?.map(reply_in).transpose().map(drop)
    }

    /// Deletes the memos of a future that has failed. It may have undone its calls, or need new replies, so its retry must repeat them.
    pub async fn start_over(&self) {
        let (tables, occurrence) = (Tables::of(&self.node), self.reminder.occurrence_id());
        while tables.has_rows() && tables.delete_memos(&occurrence).await.is_err() {
            sleep(SWEEP_INTERVAL).await;
        }
    }

    /// Deletes the memos in the background, once the dispatcher has had the time to finish the occurrence.
    pub fn forget(self) {
        let Self { node, reminder, .. } = self;
        let tables = Tables::of(&node);
        node.run(async move {
            sleep(SWEEP_INTERVAL).await;
            if tables.has_rows() && reminder.is_over().await {
                // After an error, they expire.
                let _ = tables.delete_memos(&reminder.occurrence_id()).await;
            }
        });
    }

    /// Returns `None` if the call needs no proof because the reminder has ended, or if the actor cannot commit one.
    async fn deliver(
        &self,
        call: &ReminderCall,
        slot: &mut Slot,
    ) -> Result<Option<Response>, RefError> {
        let mut calling = self.calling.lock().await;
        let memo = self.next_memo(call, &mut calling);
        let unavailable = |error| RefError::Unavailable(format!("{} ({error})", self.to));

        while self.progress() != Progress::Ended {
            let ticket = self.node.platform().random();
            let Some(can_end) = self.watch(ticket).await? else { break };

            let occurrence = if self.progress() == Progress::Begun {
                None
            } else {
                let occurrence = self.reminder.read().await.map_err(unavailable)?;
                Some(occurrence.ok_or_else(|| self.withdraw())?)
            };
            if let Some(key) = &memo
                && let Some(reply) =
                    Tables::of(&self.node).find_memo(key.clone()).await.map_err(unavailable)?
            {
                *self.progress.lock() = Progress::Begun;
                return Ok(Some(Response::Reply(reply)));
            }

            let (proof, progress) = match (occurrence, &memo) {
                (Some(occurrence), _) if can_end && self.reminder.may_end() => {
                    (Proof::End(occurrence), Progress::Ended)
                }
                (_, Some(key)) => (Proof::Memo(key.clone()), Progress::Begun),
                (_, None) => {
                    *self.progress.lock() = Progress::Begun;
                    break;
                }
            };
            let _lent = Lent::new(&self.node, ticket, slot);
            let response = self
                .ask(&Request::Remind { due: Due { ticket, proof }, call: call.clone() })
                .await?;
            if let Response::Ended(reply) = response {
                *self.progress.lock() = progress;
                return Ok(Some(Response::Reply(reply)));
            } else if !matches!(response, Response::NoTicket | Response::NotBegun) {
                return Ok(Some(response));
            }
        }
        Ok(None)
    }

    /// A strict actor needs no memos, and the reply to a `#[local]` call cannot be stored.
    fn next_memo(&self, call: &ReminderCall, counts: &mut OrdMap<u64, u64>) -> Option<Vec<u8>> {
        let digest = match call {
            _ if self.codec.is_strict => return None,
            ReminderCall::None | ReminderCall::Local => return None,
            ReminderCall::Plain(message) => digest(message),
            ReminderCall::Idempotent { request_id, message } => {
                xxh3_64(&encode(&(request_id, digest(message))))
            }
        };
        let count = counts.entry(digest).or_default();
        *count += 1;
        Some(memo_key(&self.reminder.occurrence_id(), digest, *count))
    }

    /// Leaves a ticket with the actor. Returns whether its node can end the job, or `None` if that runs 0.1.4.
    async fn watch(&self, id: u64) -> Result<Option<bool>, RefError> {
        let response =
            self.ask(&Request::Watch(Ticket { id, reminder: self.reminder.id() })).await?;
        if response != Response::CannotEnd {
            return Ok((response == Response::Done).then_some(true));
        } else if !self.codec.is_strict {
            return Ok(Some(false));
        }

        let why = format!("the node of {} must run `Reminders`", self.to);
        report_error!(&self.node, Problem::error("Undelivered", self.codec.name, &why),
            "the reminder of a strict durable actor waits, because it could take effect twice: start `Reminders` on all hosts of the actor",
            target: LOG_TARGET, node = %self.node.name(), kind = self.codec.name);
        Err(RefError::Mismatch(why))
    }

    fn withdraw(&self) -> RefError {
        *self.progress.lock() = Progress::Withdrawn;
        CallError::NoProc.into()
    }

    async fn ask(&self, request: &Request) -> Result<Response, RefError> {
        Ok(Response::decode(&(self.codec.send)(self.to.clone(), request).await?))
    }
}

impl Detour for Reminding {
    fn call(
        self: Arc<Self>,
        slot: &mut Slot,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Option<BoxedReply>, RefError>> {
        let outgoing = slot.as_deref().and_then(|message| (self.codec.encode)(&self.node, message));
        Box::pin(async move {
            let Some(Outgoing { method, call }) = outgoing else { return Ok(None) };
            let delivery = tokio::time::timeout(timeout, self.deliver(&call, slot));
            let Some(response) = delivery.await.map_err(|_| CallError::Timeout)?? else {
                return Ok(None);
            };
            if let ReminderCall::Idempotent { .. } = call {
                return Ok(Some(Box::new(Bytes::from(encode(&response))) as BoxedReply));
            }

            let reply = reply_in(response)?;
            if call == ReminderCall::Local && slot.is_some() {
                return Ok(slot.take());
            }
            let reply = self.node.decode_with(|| (self.codec.decode)(method, &reply));
            Ok(Some(reply.map_err(CallError::BadMessage)?))
        })
    }
}

fn outgoing<A: Durable>(node: &Node, message: &A::Message) -> Option<Outgoing> {
    let call = match A::request_in(message).map(postcard::from_bytes) {
        Some(Ok(Request::Call { request_id, message })) => {
            ReminderCall::Idempotent { request_id, message }
        }
        Some(_) => return None,
        None => encode_message::<A>(node, message).map_or(ReminderCall::Local, ReminderCall::Plain),
    };
    Some(Outgoing { method: method_name::<A>(message), call })
}

#[expect(clippy::wildcard_enum_match_arm, reason = "all others are limits")]
fn reply_in(response: Response) -> Result<Bytes, RefError> {
    match response {
        Response::Reply(reply) => Ok(reply),
        Response::Refused(why) => Err(CallError::BadMessage(why).into()),
        _ => Err(CallError::Overloaded.into()),
    }
}
