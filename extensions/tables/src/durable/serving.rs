//! The hidden method of a durable actor, through which durable sends, idempotent calls and reminders arrive.
//!
//! Its replies pass the output gate like any other, so none tells of a change that could still be lost.

use bytes::Bytes;
use starlings_runtime::internal::durable::{
    BoxedReply, CxForDurable, HoldingEffects, NodeForDurable, catch_handler,
};
use starlings_runtime::internal::services::{Form, NAMED_FORM, encode_with};
use starlings_runtime::{CallError, Cx, Reply};
use xxhash_rust::xxh3::xxh3_64;

use super::idempotency::{self, Call};
use super::in_memory::{Receipt, instance_of};
use super::ledger::Answer;
use super::sending::method_name;
use super::staging::decline_if;
use super::stored::{MESSAGES, Origin};
use super::turn::{abort_turn, end_turn};
use super::wire::{Due, Message, ReminderCall, Request, Response, encode};
use super::{Durable, local_calls, marks, receiving};
use crate::service::Tables;

/// Answers an encoded `Request`.
pub async fn serve<A: Durable>(
    actor: &mut A,
    request: &[u8],
    reply: Reply<Bytes>,
    cx: &mut Cx<A>,
) -> starlings_runtime::Result<()> {
    let Ok(request) = postcard::from_bytes(request) else {
        respond(reply, &Response::Refused("the request is that of a later release".to_owned()));
        return Ok(());
    };
    let instance = instance_of(cx);

    let response = match request {
        Request::Call { request_id, message } => {
            let call = Call { request_id, message, due: None, reply };
            return idempotency::on_call(&instance, actor, cx, call).await;
        }

        // Messages in the actor's inbox.
        Request::Read { channels, position } => {
            receiving::on_wake_up(&instance, actor, cx, channels, position, reply);
            return Ok(());
        }
        Request::ReadRepaired { channels, position } => {
            instance.end_pauses(&channels);
            receiving::on_wake_up(&instance, actor, cx, channels, position, reply);
            return Ok(());
        }
        Request::Resume => resume(actor, cx).await?,
        Request::Discard { key } => Box::pin(instance.discard_row(key))
            .await
            .unwrap_or_else(|error| Response::Refused(error.to_string())),

        // Reminders.
        Request::Watch(ticket) => instance.watch(ticket),
        Request::Remind { due, call } => match call {
            ReminderCall::None => instance.end_reminder(&due),
            ReminderCall::Plain(message) => {
                apply_reminder(actor, cx, &due, &message, &|_| Receipt::Call)
            }
            ReminderCall::Idempotent { request_id, message } => {
                let call = Call { request_id, message, due: Some(due), reply };
                return idempotency::on_call(&instance, actor, cx, call).await;
            }
            ReminderCall::Local => apply_local_reminder(actor, cx, &due),
        },

        // Messages from a sender that has another store.
        Request::Find { key } => Box::pin(find(&instance.tables, key)).await,
        Request::Relay { host, .. } | Request::Skip { host, .. }
            if host != *cx.node().instance() =>
        {
            Response::NotBegun
        }
        Request::Skip { line, stamp, number, .. } => {
            let skipped = Box::pin(instance.skip(Origin { line, number }, stamp)).await;
            skipped.unwrap_or_else(|refusal| refusal)
        }
        Request::Relay { line, stamp, number, message, .. } => {
            deliver(actor, cx, Origin { line, number }, stamp, &[message]).await
        }
        Request::Deliver { line, stamp, first, messages } => {
            deliver(actor, cx, Origin { line, number: first }, stamp, &messages).await
        }
        Request::Release { line, stamp } => {
            Box::pin(instance.release_mark(line, stamp)).await.unwrap_or_else(|refusal| refusal)
        }

        Request::Wake { marker } => instance.on_marker_found(marker),
        Request::Reserved => Response::Refused("the request has no meaning".to_owned()),
    };

    respond(reply, &response);
    Ok(())
}

pub(super) fn respond(reply: Reply<Bytes>, response: &Response) {
    reply.send(encode(response).into());
}

async fn find(tables: &Tables, key: Vec<u8>) -> Response {
    match tables.find_row(MESSAGES, key).await {
        Ok(None) => Response::Missing { host: tables.node().instance().clone() },
        Ok(Some(_)) | Err(_) => Response::Done,
    }
}

/// Applies consecutive messages of one sender, except those that were applied before.
async fn deliver<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    first: Origin,
    stamp: u64,
    messages: &[Message],
) -> Response {
    Box::pin(marks::deliver(actor, cx, first, stamp, messages))
        .await
        .unwrap_or_else(|refusal| refusal)
}

/// Handles the queued calls, and the messages that were read.
async fn resume<A: Durable>(actor: &mut A, cx: &mut Cx<A>) -> starlings_runtime::Result<Response> {
    idempotency::answer_queued_calls(actor, cx).await?;

    let instance = instance_of(cx);
    receiving::handle_ready(&instance, actor, cx);

    // The task that reads the inbox sends another `Resume` if messages are left.
    instance.state.lock().book().resume_count += 1;
    instance.changed.notify_waiters();
    Ok(Response::Done)
}

/// Runs the handler of a call whose request ID is new.
pub(super) fn apply_call<A: Durable>(actor: &mut A, cx: &mut Cx<A>, call: &Call) -> Response {
    let digest = digest(&call.message);
    let receipt_for = |reply| {
        Receipt::IdempotentCall(Answer {
            request_id: call.request_id.clone(),
            digest,
            reply,
            at: 0,
        })
    };

    if let Some(due) = &call.due {
        return apply_reminder(actor, cx, due, &call.message, &receipt_for);
    }
    match apply(actor, cx, &call.message, &mut |reply, _is_err| receipt_for(reply)) {
        Ok(reply) => Response::Reply(reply),
        Err(refusal) => refusal,
    }
}

/// Runs the handler of a reminder, unless the reminder has changed since its worker has read it.
fn apply_reminder<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    due: &Due,
    message: &Message,
    receipt_for: &dyn Fn(Bytes) -> Receipt,
) -> Response {
    instance_of(cx).remind(due, |on_reply| {
        apply(actor, cx, message, &mut |reply, is_err| {
            on_reply(is_err);
            receipt_for(reply)
        })
    })
}

/// Like [`apply_reminder`], for a `#[local]` call, whose message and reply are passed in memory.
fn apply_local_reminder<A: Durable>(actor: &mut A, cx: &mut Cx<A>, due: &Due) -> Response {
    instance_of(cx).remind(due, |on_reply| {
        let lent = local_calls::replace(cx.node(), due.ticket, None);
        let Some(message) = lent.and_then(|message| message.downcast::<A::Message>().ok()) else {
            let why =
                "the call of a reminder must not be `#[local]` if another node can deliver it";
            return Err(Response::Refused(why.to_owned()));
        };

        let mut local = None;
        let outcome = run_turn(actor, cx, *message, &mut local, &mut |_, is_err| {
            on_reply(is_err);
            Receipt::Call
        });
        local_calls::replace(cx.node(), due.ticket, local);
        outcome
    })
}

/// Hashes a call, to tell a retry from another call with the same request ID.
///
/// Ignores the order of the arguments, and those that are `None`, so that a retry matches after a deployment has added one.
/// Frozen: stores have its results.
pub(super) fn digest(Message { method, arguments }: &Message) -> u64 {
    const MESSAGEPACK_NIL: u8 = 0xC0;

    let mut digest = xxh3_64(method.as_bytes());
    let mut rest: &[u8] = arguments;
    // Each argument is its name, its form and its value.
    while let Ok((argument, next)) = postcard::take_from_bytes::<(&str, Form, &[u8])>(rest) {
        let is_none = matches!(argument, (_, NAMED_FORM, [MESSAGEPACK_NIL]));
        if !is_none {
            digest ^= xxh3_64(&encode(&argument));
        }
        rest = next;
    }
    digest
}

/// Decodes a stored message, runs its turn, and returns its reply.
///
/// `receipt_for` gets the reply, and whether that is an `Err`. It returns what the commit records about the message.
pub(super) fn apply<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    Message { method, arguments }: &Message,
    receipt_for: &mut dyn FnMut(Bytes, bool) -> Receipt,
) -> Result<Bytes, Response> {
    if !A::METHOD_NAMES.contains(&method.as_str()) {
        return Err(refused(method, &"the receiver has no such method"));
    }

    match cx.node().decode_with(|| A::decode_stored(method, arguments)) {
        Ok(message) => run_turn(actor, cx, message, &mut None, receipt_for),
        Err(why) => Err(refused(method, &why)),
    }
}

/// Runs a handler, and commits it or rolls it back.
fn run_turn<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    message: A::Message,
    local_reply: &mut Option<BoxedReply>,
    receipt_for: &mut dyn FnMut(Bytes, bool) -> Receipt,
) -> Result<Bytes, Response> {
    let node = cx.node().clone();
    let method = method_name::<A>(&message);
    cx.note_method(&message);

    // A panic does not make the actor exit, so a poison message uses up no restarts.
    let turn = HoldingEffects::begin();
    let mut is_err = false;
    let handled = catch_handler(&node, A::NAME, || {
        encode_with(|out| {
            is_err = actor.apply(message, cx, out, local_reply)?;
            Ok(())
        })
    });
    decline_if(cx, is_err);

    let mut reply = Bytes::new();
    let mut receipt = match handled {
        Ok(Ok(encoded)) => {
            reply = Bytes::from(encoded);
            Ok(receipt_for(reply.clone(), is_err))
        }
        Ok(Err(why)) => Err(CallError::BadMessage(why)),
        Err(panic) => Err(CallError::BadMessage(panic.to_string())),
    };
    if is_err && matches!(receipt, Ok(Receipt::Row(_) | Receipt::Mark(..))) {
        // Nobody gets the reply to a durable send, so the message must stay stored.
        receipt = Err(CallError::BadMessage("the handler has returned an error".to_owned()));
    }

    let may_change = true;
    let ended = match receipt {
        Ok(receipt) => end_turn(turn, actor, cx, may_change, receipt),
        Err(error) => {
            abort_turn(turn, actor, cx, &error);
            Err(error)
        }
    };
    match ended {
        Ok(()) => Ok(reply),
        Err(CallError::Overloaded) => Err(Response::BacklogFull),
        Err(CallError::BadMessage(why)) => Err(refused(method, &why)),
        Err(error) => Err(refused(method, &error)),
    }
}

fn refused(method: &str, why: &dyn std::fmt::Display) -> Response {
    Response::Refused(format!("`{method}`: {why}"))
}
