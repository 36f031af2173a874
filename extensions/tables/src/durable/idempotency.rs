//! Idempotent calls, whose request IDs are rows. A node with a replica looks an ID up at once, and any other in batches.
//!
//! A batch ends at a message that its first call puts into the mailbox, or at any earlier message without an ID. So it keeps its
//! place among the other messages, and a drain waits for it.
//!
//! Invariant: an instance remembers each ID that it has added, until it begins a lookup after that commit. One lookup is under way
//! at a time, so an ID that has not expired is either remembered or found.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use starlings_runtime::internal::durable::CxForDurable;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::{Cx, Overflow, Reply, Result};
use tokio::time::sleep;

use super::Durable;
use super::in_memory::instance_of;
use super::loading::resume_message;
use super::row_store::{PAGE_LEN, table_name};
use super::serving::{apply_call, digest};
use super::stored::{REQUESTS, RequestRow, decode, request_key};
use super::wire::{Due, Message, Response, encode};
use crate::proto::{HEARTBEAT, View};
use crate::state::instance::{Instance, State};

#[derive(Default)]
pub(super) struct Requests {
    /// The IDs that a lookup may miss.
    added: OrdMap<String, RequestRow>,
    /// The same IDs, each after the number of its commit, oldest first.
    commits: VecDeque<(u64, String)>,
    waiting: VecDeque<Call>,
}

pub(super) struct Call {
    pub(super) request_id: String,
    pub(super) message: Message,
    pub(super) due: Option<Due>,
    pub(super) reply: Reply<Bytes>,
}

impl Requests {
    pub(super) fn has_queued_calls(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn on_added(&mut self, commit: u64, request_id: String, row: RequestRow) {
        self.commits.push_back((commit, request_id.clone()));
        self.added.insert(request_id, row);
    }
}

impl State {
    /// Call it only just before a lookup.
    fn forget_stored_requests(&mut self) -> &mut Requests {
        let requests = &mut self.durable.get_or_insert_default().requests;
        let len = requests.commits.partition_point(|(commit, _)| self.output.is_stored(*commit));
        for (_, request_id) in requests.commits.drain(..len) {
            requests.added.remove(&request_id);
        }
        requests
    }
}

impl Instance {
    /// Looks up the IDs of the queued calls. Returns `None` if the instance can no longer commit, or no caller waits.
    async fn look_up_queued_calls(&self) -> Option<OrdMap<Vec<u8>, Bytes>> {
        loop {
            let keys: OrdSet<_> = {
                let mut state = self.state.lock();
                let is_awaited = |call: &Call| !call.reply.is_given_up();
                if state.output.has_failed()
                    || !state.book().requests.waiting.iter().any(is_awaited)
                {
                    return None;
                }
                state
                    .forget_stored_requests()
                    .waiting
                    .iter()
                    .map(|call| request_key(&self.key, &call.request_id))
                    .collect()
            };
            if let Ok(found) = self.tables.find_rows(REQUESTS, keys).await {
                return Some(found);
            }
            sleep(HEARTBEAT).await;
        }
    }

    /// Lets the callers of an instance that takes no more messages try its successor.
    pub(super) fn return_calls(&self) {
        let mut state = self.state.lock();
        let calls = std::mem::take(&mut state.book().requests.waiting);
        drop(state);

        for call in calls {
            call.reply.send(encode(&Response::NotBegun).into());
        }
    }

    /// Returns the replica for a lookup, unless the call must queue. It has all commits of this actor.
    fn replica_for_lookup(&self) -> Option<Arc<View>> {
        let mut state = self.state.lock();
        if self.tables.database().is_some() || !state.book().requests.waiting.is_empty() {
            return None;
        }
        state.forget_stored_requests();
        self.tables.shared().view.load_full()
    }

    /// Returns the response to a call, unless its handler must run.
    fn recall(&self, call: &Call, stored: Option<&[u8]>, actor: &str) -> Option<Response> {
        let added = self.state.lock().book().requests.added.get(&call.request_id).cloned();
        match added.or_else(|| decode(stored?)) {
            Some(row) if row.digest == digest(&call.message) => Some(Response::Reply(row.reply)),
            None if stored.is_none() => {
                if self.admit_request_id(actor) {
                    None
                } else {
                    Some(Response::RequestIdsFull)
                }
            }
            Some(_) | None => Some(Response::RequestIdReused),
        }
    }
}

pub(super) async fn on_call<A: Durable>(
    instance: &Instance,
    actor: &mut A,
    cx: &mut Cx<A>,
    call: Call,
) -> Result<()> {
    if let Some(view) = instance.replica_for_lookup() {
        let row =
            view.rows.get(table_name(REQUESTS), &request_key(&instance.key, &call.request_id));
        answer(instance, actor, cx, call, row.map(crate::proto::row::Row::value));
        return Ok(());
    }

    instance.state.lock().book().requests.waiting.push_back(call);
    let batch_len = instance.state.lock().book().requests.waiting.len();
    let may_wait =
        if batch_len == 1 { end_batch_later(instance, cx) } else { batch_len < PAGE_LEN };
    if may_wait { Ok(()) } else { answer_queued_calls(actor, cx).await }
}

/// Returns `false` if the mailbox refuses the message that ends a batch, or might drop it.
fn end_batch_later<A: Durable>(instance: &Instance, cx: &Cx<A>) -> bool {
    match A::OVERFLOW {
        Overflow::Refuse | Overflow::Wait => {
            cx.pid().cast(resume_message::<A>(cx.node(), &instance.key)).is_ok()
        }
        Overflow::DropOldest | Overflow::DropNewest => false,
    }
}

/// Answers the idempotent calls that wait for a lookup.
pub async fn answer_queued_calls<A: Durable>(actor: &mut A, cx: &mut Cx<A>) -> Result<()> {
    let instance = instance_of(cx);
    if instance.state.lock().book().requests.waiting.is_empty() {
        return Ok(());
    }
    Box::pin(answer_batch(&instance, actor, cx)).await
}

async fn answer_batch<A: Durable>(
    instance: &Instance,
    actor: &mut A,
    cx: &mut Cx<A>,
) -> Result<()> {
    let Some(found) = instance.look_up_queued_calls().await else {
        instance.return_calls();
        return Ok(());
    };

    loop {
        instance.until(|state| !state.is_full()).await;
        if let Some(event) = cx.take_next_event() {
            actor.info(event, cx).await?;
            tokio::task::coop::consume_budget().await;
            continue;
        }

        let Some(call) = instance.state.lock().book().requests.waiting.pop_front() else {
            return Ok(());
        };
        if !call.reply.is_given_up() {
            let stored = found.get(&request_key(&instance.key, &call.request_id));
            answer(instance, actor, cx, call, stored.map(AsRef::as_ref));
        }
    }
}

fn answer<A: Durable>(
    instance: &Instance,
    actor: &mut A,
    cx: &mut Cx<A>,
    call: Call,
    stored: Option<&[u8]>,
) {
    let known = instance.recall(&call, stored, A::NAME);
    let response = known.unwrap_or_else(|| apply_call(actor, cx, &call));
    call.reply.send(encode(&response).into());
}
