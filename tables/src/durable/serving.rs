//! The hidden method of a durable actor, through which durable sends, idempotent calls and reminders arrive.
//!
//! Its replies pass the output gate like any other, so none tells of a change that could still be lost.

use bytes::Bytes;
use starlings_runtime::service::{
    BoxedReply, Form, HoldingEffects, NAMED_FORM, catch_handler, encode_with,
};
use starlings_runtime::{CallError, Cx, Reply};
use xxhash_rust::xxh3::xxh3_64;

use super::idempotency::{self, Call};
use super::in_memory::Receipt;
use super::ledger::Answer;
use super::stored::{MESSAGES, Origin};
use super::turn::{decline_if, end_turn, instance_of, method_name};
use super::wire::{Due, Message, ReminderCall, Request, Response, encode};
use super::{Durable, embedded, local_calls, marks, receiving};

/// Most stored messages that an actor handles before the next message of its mailbox.
const RESUME_LEN_MAX: usize = 64;

/// Answers an encoded `Request`.
pub async fn serve<A: Durable>(
    actor: &mut A,
    request: &[u8],
    reply: Reply<Bytes>,
    cx: &mut Cx<A>,
) -> starlings_runtime::Result<()> {
    let instance = instance_of(cx);
    let has_rows = instance.in_rows().is_some();
    let response = match postcard::from_bytes(request) {
        Ok(Request::Call { request_id, message }) => {
            return on_call(actor, cx, Call { request_id, message, due: None, reply }).await;
        }
        Ok(Request::Read { channels }) => {
            if has_rows {
                instance.on_woken(channels);
            }
            Response::Done
        }
        Ok(Request::Resume) => resume(actor, cx).await?,
        Ok(Request::Watch(ticket)) => instance.watch(ticket),
        Ok(Request::Remind { due, call }) => match call {
            ReminderCall::None => instance.end_reminder(&due),
            ReminderCall::Plain(message) => {
                apply_due(actor, cx, &due, &message, &|_| Receipt::Reply)
            }
            ReminderCall::Idempotent { request_id, message } => {
                return on_call(actor, cx, Call { request_id, message, due: Some(due), reply })
                    .await;
            }
            ReminderCall::Local => apply_local(actor, cx, &due),
        },

        Ok(Request::Find { key }) => {
            match Box::pin(instance.tables.find_row_if_switched(MESSAGES, key)).await {
                Ok(None) => Response::Missing { host: cx.node().instance().clone() },
                Ok(Some(_)) | Err(_) => Response::Done,
            }
        }
        Ok(Request::Relay { host, .. }) if host != *cx.node().instance() => Response::NotBegun,
        Ok(Request::Relay { line, stamp, number, message, .. }) => {
            deliver(actor, cx, Origin { line, number }, stamp, &[message]).await
        }
        Ok(Request::Deliver { line, stamp, first, messages }) => {
            deliver(actor, cx, Origin { line, number: first }, stamp, &messages).await
        }
        Ok(Request::Release { line, stamp }) if has_rows => {
            Box::pin(instance.release_mark(line, stamp)).await.unwrap_or_else(|refusal| refusal)
        }
        Ok(Request::Release { line, stamp }) => {
            embedded::release(&instance, line, stamp, reply);
            return Ok(());
        }
        Ok(Request::Wake { marker }) => embedded::wake(&instance, marker),
        Ok(Request::Repair { line, number, discards }) => {
            embedded::repair(&instance, line, number, discards)
        }
        Err(_) => Response::Refused("the request is that of a later release".to_owned()),
    };
    reply.send(encode(&response).into());
    Ok(())
}

async fn on_call<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    call: Call,
) -> starlings_runtime::Result<()> {
    let instance = instance_of(cx);
    if instance.in_rows().is_some() {
        return idempotency::on_call(&instance, actor, cx, call).await;
    }

    let response = embedded::call(actor, cx, &call);
    call.reply.send(encode(&response).into());
    Ok(())
}

async fn deliver<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    first: Origin,
    stamp: u64,
    messages: &[Message],
) -> Response {
    let outcome = if instance_of(cx).in_rows().is_some() {
        Box::pin(marks::deliver(actor, cx, first, stamp, messages)).await
    } else {
        embedded::deliver(actor, cx, (first.line, stamp), first.number, messages)
    };
    outcome.unwrap_or_else(|refusal| refusal)
}

/// Handles the queued calls, and the messages that were read.
async fn resume<A: Durable>(actor: &mut A, cx: &mut Cx<A>) -> starlings_runtime::Result<Response> {
    idempotency::answer_queued_calls(actor, cx).await?;

    let instance = instance_of(cx);
    for _ in 0..RESUME_LEN_MAX {
        let must_pause = cx.has_next_event() || instance.state.lock().is_full();
        if must_pause || !receiving::handle_next(&instance, actor, cx) {
            break;
        }
    }

    instance.state.lock().book().resume_count += 1;
    instance.changed.notify_waiters();
    Ok(Response::Done)
}

/// Runs the handler of a call whose request ID is new.
pub(super) fn apply_call<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    Call { request_id, message, due, .. }: &Call,
) -> Response {
    let digest = digest(message);
    let receipt =
        |reply| Receipt::Answer(Answer { request_id: request_id.clone(), digest, reply, at: 0 });
    if let Some(due) = due {
        return apply_due(actor, cx, due, message, &receipt);
    }
    apply(actor, cx, message, &mut |reply, _| receipt(reply))
        .map_or_else(|refusal| refusal, Response::Reply)
}

fn apply_due<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    due: &Due,
    message: &Message,
    receipt: &dyn Fn(Bytes) -> Receipt,
) -> Response {
    instance_of(cx).remind(due, |on_reply| {
        apply(actor, cx, message, &mut |reply, is_err| {
            on_reply(&reply, is_err);
            receipt(reply)
        })
    })
}

fn apply_local<A: Durable>(actor: &mut A, cx: &mut Cx<A>, due: &Due) -> Response {
    instance_of(cx).remind(due, |on_reply| {
        let lent = local_calls::replace(cx.node(), due.ticket, None);
        let Some(message) = lent.and_then(|message| message.downcast::<A::Message>().ok()) else {
            let why =
                "the call of a reminder must not be `#[local]` if another node can deliver it";
            return Err(Response::Refused(why.to_owned()));
        };

        let mut local = None;
        let outcome = run_turn(actor, cx, *message, &mut local, &mut |reply, is_err| {
            on_reply(&reply, is_err);
            Receipt::Reply
        });
        local_calls::replace(cx.node(), due.ticket, local);
        outcome
    })
}

/// Ignores the order of the arguments, and those that are `None`, so that a retry matches after a deployment has added one.
/// Frozen: stores have its results.
pub(super) fn digest(Message { method, arguments }: &Message) -> u64 {
    // Each argument is its name, its form and its value. `0xC0` is MessagePack's `nil`.
    let (mut digest, mut rest) = (xxh3_64(method.as_bytes()), &**arguments);
    while let Ok((argument, next)) = postcard::take_from_bytes::<(&str, Form, &[u8])>(rest) {
        let is_none = matches!(argument, (_, NAMED_FORM, [0xC0]));
        digest ^= if is_none { 0 } else { xxh3_64(&encode(&argument)) };
        rest = next;
    }
    digest
}

/// Runs one turn, and returns its reply. A panic does not make the actor exit, so a poison message uses up no restarts.
///
/// `receipt` gets the reply, and whether that is an `Err`.
pub(super) fn apply<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    Message { method, arguments }: &Message,
    receipt: &mut dyn FnMut(Bytes, bool) -> Receipt,
) -> Result<Bytes, Response> {
    let node = cx.node();
    let refused = |why: &dyn std::fmt::Display| Response::Refused(format!("`{method}`: {why}"));
    if !A::METHOD_NAMES.contains(&method.as_str()) {
        return Err(refused(&"the receiver has no such method"));
    }
    let message = node.decode_with(|| A::decode_stored(method, arguments));
    let message = message.map_err(|why| refused(&why))?;
    run_turn(actor, cx, message, &mut None, receipt)
}

fn run_turn<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    message: A::Message,
    local: &mut Option<BoxedReply>,
    receipt: &mut dyn FnMut(Bytes, bool) -> Receipt,
) -> Result<Bytes, Response> {
    let node = cx.node().clone();
    let method = method_name::<A>(&message);
    let refused = |why: &dyn std::fmt::Display| Response::Refused(format!("`{method}`: {why}"));
    cx.note_method(&message);

    let turn = HoldingEffects::begin();
    let mut is_err = false;
    let reply = catch_handler(&node, A::NAME, || {
        encode_with(|out| {
            is_err = actor.apply(message, cx, out, local)?;
            Ok(())
        })
    });
    let reply = reply.unwrap_or_else(|panic| Err(panic.to_string()));
    let reply = reply.map(Bytes::from).map_err(CallError::BadMessage);
    decline_if(cx, A::IS_STRICT && is_err);
    let receipt = reply.clone().and_then(|reply| match receipt(reply, is_err) {
        // Nobody gets this reply, so the message must stay stored.
        Receipt::Row(_) | Receipt::Mark(..) if A::IS_STRICT && is_err => {
            Err(CallError::BadMessage("the handler has returned an error".to_owned()))
        }
        receipt @ (Receipt::None
        | Receipt::Reply
        | Receipt::Row(_)
        | Receipt::Mark(..)
        | Receipt::Answer(_)) => Ok(receipt),
    });
    match end_turn(turn, actor, cx, true, receipt).and(reply) {
        Ok(reply) => Ok(reply),
        Err(CallError::Overloaded) if instance_of(cx).in_rows().is_some() => {
            Err(Response::BacklogFull)
        }
        Err(CallError::Overloaded) => Err(Response::Full),
        Err(CallError::BadMessage(why)) => Err(refused(&why)),
        Err(error) => Err(refused(&error)),
    }
}
