//! Answers the requests that use the ledger.

use std::sync::Arc;

use bytes::Bytes;
use starlings_runtime::{Cx, Reply};

use crate::durable::Durable;
use crate::durable::idempotency::Call;
use crate::durable::in_memory::{Receipt, instance_of};
use crate::durable::serving::{apply, apply_call, digest};
use crate::durable::wire::{LineId, Message, Response, encode};
use crate::state::instance::Instance;

/// Applies the new messages of a delivery, up to the first that fails. Gaps are allowed, since only a discard leaves one.
pub(in crate::durable) fn deliver<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    (line, stamp): (LineId, u64),
    first: u64,
    messages: &[Message],
) -> Result<Response, Response> {
    let instance = instance_of(cx);
    let mark = admit_line(&instance, line, stamp)?;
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

/// Returns the number of the line's last applied message.
pub(in crate::durable) fn admit_line(
    instance: &Instance,
    line: LineId,
    stamp: u64,
) -> Result<u64, Response> {
    instance.state.lock().book().ledger.admit(line, stamp)
}

pub(in crate::durable) fn call<A: Durable>(actor: &mut A, cx: &mut Cx<A>, call: &Call) -> Response {
    let instance = instance_of(cx);
    let (digest, now) = (digest(&call.message), instance.wall_clock_ms());
    let known = instance.state.lock().book().ledger.recall(&call.request_id, digest, now);
    known.unwrap_or_else(|| apply_call(actor, cx, call))
}

pub(in crate::durable) fn release(
    instance: &Arc<Instance>,
    line: LineId,
    stamp: u64,
    reply: Reply<Bytes>,
) {
    instance.change_ledger(|ledger| ledger.release(line, stamp));
    let own = Arc::clone(instance);
    instance.tables.node().run(async move {
        if own.store_lazily().await {
            reply.send(encode(&Response::Done).into());
        }
    });
}

pub(in crate::durable) fn wake(instance: &Arc<Instance>, marker: u64) -> Response {
    instance.change_ledger(|_| ());
    let is_own = instance.state.lock().book().marker.id == Some(marker);
    done_if(instance, !is_own)
}

pub(in crate::durable) fn repair(
    instance: &Arc<Instance>,
    line: LineId,
    number: u64,
    discards: bool,
) -> Response {
    done_if(instance, instance.change_ledger(|ledger| ledger.repair(line, number, discards)))
}

fn done_if(instance: &Arc<Instance>, is_done: bool) -> Response {
    instance.commit_ledger();
    if is_done { Response::Done } else { Response::Refused(String::new()) }
}
