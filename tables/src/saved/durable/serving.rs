//! The hidden method of a durable actor, through which durable sends, idempotent calls and reminders arrive.
//!
//! Its replies pass the output gate like any other, so none tells of a change that could still be lost.

use bytes::Bytes;
use starlings_runtime::service::{Form, HoldingEffects, NAMED_FORM, catch_handler, encode_with};
use starlings_runtime::{CallError, Cx, Reply};
use xxhash_rust::xxh3::xxh3_64;

use super::Durable;
use super::ledger::{Answer, Receipt};
use super::reminders::remind;
use super::turn::{end_turn, instance_of};
use super::wire::{LineId, Message, Request, Response, encode};

/// Answers an encoded `Request`.
pub fn serve<A: Durable>(actor: &mut A, request: &[u8], reply: Reply<Bytes>, cx: &mut Cx<A>) {
    let instance = instance_of(cx);
    let done_if = |is_done: bool| {
        instance.commit_ledger();
        if is_done { Response::Done } else { Response::Refused(String::new()) }
    };
    let response = match postcard::from_bytes(request) {
        Ok(Request::Deliver { line, stamp, first, messages }) => {
            deliver(actor, cx, (line, stamp), first, &messages).unwrap_or_else(|refusal| refusal)
        }
        Ok(Request::Call { request_id, message }) => {
            call(actor, cx, request_id, &message).map_or_else(|refusal| refusal, Response::Reply)
        }
        Ok(Request::Release { line, stamp }) => {
            instance.change_ledger(|ledger| ledger.release(line, stamp));
            cx.node().run(async move {
                if instance.store_lazily().await {
                    reply.send(encode(&Response::Done).into());
                }
            });
            return;
        }
        Ok(Request::Wake { marker }) => {
            instance.change_ledger(|_| ());
            let is_own = instance.state.lock().book().marker.id == marker;
            done_if(!is_own)
        }
        Ok(Request::Repair { line, number, discards }) => {
            done_if(instance.change_ledger(|ledger| ledger.repair(line, number, discards)))
        }
        Ok(Request::Watch(ticket)) => instance.watch(ticket),
        Ok(Request::Remind { ticket, occurrence, message }) => {
            remind(actor, cx, ticket, &occurrence, message.as_ref())
                .unwrap_or_else(|refusal| refusal)
        }
        Err(_) => Response::Refused("the request is that of a later release".to_owned()),
    };
    reply.send(encode(&response).into());
}

/// Applies the new messages of a delivery, up to the first that fails. Gaps are allowed, since only a discard leaves one.
fn deliver<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    (line, stamp): (LineId, u64),
    first: u64,
    messages: &[Message],
) -> Result<Response, Response> {
    let instance = instance_of(cx);
    let mark = instance.state.lock().book().ledger.admit(line, stamp)?;
    let mut through = mark;
    for (number, message) in (first..=u64::MAX).zip(messages).filter(|(number, _)| *number > mark) {
        match apply(actor, cx, message, &mut |_, _| Receipt::Mark(line, number)) {
            Ok(_) => through = number,
            Err(refusal) if through < first => return Err(refusal),
            // The sender's next request meets the failure again.
            Err(_) => break,
        }
        if cx.has_next_event() || instance.state.lock().is_full() {
            break;
        }
    }
    Ok(Response::Applied { through })
}

/// Returns the reply of the handler, or the response if that has not run.
fn call<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    request_id: String,
    message: &Message,
) -> Result<Bytes, Response> {
    let instance = instance_of(cx);
    let (digest, now) = (digest(message), instance.wall_clock_ms());
    let known = instance.state.lock().book().ledger.recall(&request_id, digest, now);
    known.map_or(Ok(()), Err)?;
    apply(actor, cx, message, &mut |reply, _| {
        Receipt::Answer(Answer { request_id: request_id.clone(), digest, reply, at: 0 })
    })
}

/// Ignores the order of the arguments, and those that are `None`, so that a retry matches after a deployment has added one.
fn digest(Message { method, arguments }: &Message) -> u64 {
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
    let node = cx.node().clone();
    let refused = |why: &dyn std::fmt::Display| Response::Refused(format!("`{method}`: {why}"));
    if !A::METHOD_NAMES.contains(&method.as_str()) {
        return Err(refused(&"the receiver has no such method"));
    }
    let message = node.decode_with(|| A::decode_stored(method, arguments));
    let message = message.map_err(|why| refused(&why))?;
    cx.note_method(&message);

    let turn = HoldingEffects::begin();
    let mut is_err = false;
    let reply = catch_handler(&node, A::NAME, || {
        encode_with(|out| {
            is_err = actor.apply(message, cx, out)?;
            Ok(())
        })
    });
    let reply = reply.unwrap_or_else(|panic| Err(panic.to_string()));
    let reply = reply.map(Bytes::from).map_err(CallError::BadMessage);
    let receipt = reply.clone().map(|reply| receipt(reply, is_err));
    match end_turn(turn, actor, cx, true, receipt).and(reply) {
        Ok(reply) => Ok(reply),
        Err(CallError::Overloaded) => Err(Response::Full),
        Err(CallError::BadMessage(why)) => Err(refused(&why)),
        Err(error) => Err(refused(&error)),
    }
}
