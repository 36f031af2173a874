//! Idempotent calls, whose request IDs are rows. A node with a replica looks an ID up at once, and any other in batches.
//!
//! Invariant: an instance remembers each ID that it has added, until it begins a lookup after that commit. One lookup is under way
//! at a time, so an ID that has not expired is either remembered or found.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use starlings_runtime::ordered::{OrdMap, OrdSet};
use starlings_runtime::service::Problem;
use starlings_runtime::{CallError, Cx, Reply};
use tokio::time::sleep;

use super::Durable;
use super::row_store::{PAGE_LEN, table_name};
use super::serving::{apply_call, digest};
use super::stored::{EXPIRIES, REQUESTS, RequestRow, decode, request_key};
use super::wire::{Message, Response, encode};
use crate::proto::{HEARTBEAT, View};
use crate::saved::instance::{Instance, State};
use crate::store::StateKey;

/// Most bytes of all request IDs and replies in the tables, since each replica has them in memory. Calls with new IDs then fail.
const TABLES_BYTES_MAX: usize = 256 << 20;

/// Most calls of one instance that wait for a lookup. Further ones fail with `Overloaded`, as if its mailbox were full.
const WAITING_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct Requests {
    /// The IDs that a lookup may miss.
    added: OrdMap<String, RequestRow>,
    /// The same IDs, each after the number of its commit, oldest first.
    commits: VecDeque<(u64, String)>,
    waiting: VecDeque<Call>,
    /// For how many of the first calls `found` has the result of their lookup.
    ready_len: usize,
    found: OrdMap<Vec<u8>, Bytes>,
    is_running: bool,
}

pub(super) struct Call {
    pub(super) request_id: String,
    pub(super) message: Message,
    pub(super) reply: Reply<Bytes>,
}

impl Requests {
    pub(super) fn on_added(&mut self, commit: u64, request_id: String, row: RequestRow) {
        self.commits.push_back((commit, request_id.clone()));
        self.added.insert(request_id, row);
    }

    /// Returns the keys of the next lookup, and the number of their calls. If there are none, the driver must stop.
    fn begin_lookup(&mut self, actor: &StateKey) -> (OrdSet<Vec<u8>>, usize) {
        self.found.clear();
        self.is_running = !self.waiting.is_empty();
        let calls = self.waiting.iter().take(PAGE_LEN);
        (calls.clone().map(|call| request_key(actor, &call.request_id)).collect(), calls.len())
    }

    fn take_ready(&mut self, actor: &StateKey) -> Option<(Call, Option<Bytes>)> {
        self.ready_len = self.ready_len.checked_sub(1)?;
        let call = self.waiting.pop_front()?;
        let stored = self.found.get(&request_key(actor, &call.request_id)).cloned();
        Some((call, stored))
    }
}

impl State {
    /// Call it only just before a lookup.
    fn forget_stored_requests(&mut self) -> &mut Requests {
        let requests = &mut self.durable.get_or_insert_default().requests;
        let len = requests.commits.partition_point(|(commit, _)| self.output.is_durable(*commit));
        for (_, request_id) in requests.commits.drain(..len) {
            requests.added.remove(&request_id);
        }
        requests
    }
}

impl Instance {
    fn queue_call(self: &Arc<Self>, call: Call) {
        if self.state.lock().book().requests.waiting.len() >= WAITING_MAX {
            return call.reply.fail(CallError::Overloaded);
        }

        let mut state = self.state.lock();
        let requests = &mut state.book().requests;
        requests.waiting.push_back(call);
        let was_running = std::mem::replace(&mut requests.is_running, true);
        drop(state);

        if !was_running {
            self.tables.node().run(Arc::clone(self).drive_lookups());
        }
    }

    async fn drive_lookups(self: Arc<Self>) {
        loop {
            let (keys, len) = self.state.lock().forget_stored_requests().begin_lookup(&self.key);
            if len == 0 {
                return;
            }
            let Ok(found) = self.tables.find_rows(REQUESTS, keys).await else {
                sleep(HEARTBEAT).await;
                continue;
            };

            {
                let mut state = self.state.lock();
                state.book().requests.found = found;
                state.book().requests.ready_len = len;
            }
            if !self.resume_until(|book| book.requests.ready_len == 0).await {
                self.return_calls();
            }
        }
    }

    /// Lets the callers of an instance that takes no more messages try its successor.
    pub(super) fn return_calls(&self) {
        let mut state = self.state.lock();
        state.book().requests.ready_len = 0;
        let calls = std::mem::take(&mut state.book().requests.waiting);
        drop(state);

        for call in calls {
            call.reply.send(encode(&Response::NotBegun).into());
        }
    }

    /// Returns the replica for a lookup, unless the call must queue. It has all commits of this actor.
    fn replica_for_lookup(&self) -> Option<Arc<View>> {
        let mut state = self.state.lock();
        if self.tables.database().is_some() || state.book().requests.is_running {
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
            None if stored.is_none() => self.lacks_room_for_ids(actor).then_some(Response::Full),
            Some(_) | None => Some(Response::RequestIdReused),
        }
    }

    fn lacks_room_for_ids(&self, actor: &str) -> bool {
        let view =
            self.tables.shared().view.load_full().filter(|_| self.tables.database().is_none());
        let bytes = |table| Some(view.as_ref()?.rows.table(table_name(table))?.bytes);
        let is_full =
            [REQUESTS, EXPIRIES].into_iter().filter_map(bytes).sum::<usize>() >= TABLES_BYTES_MAX;

        if is_full {
            let why = "the tables have 256 MiB of request IDs and replies: lower `idempotency_secs`, or use a database";
            let problem = Problem::error("RequestIdsFull", actor, &why).of(&self.pid);
            self.tables
                .node()
                .report_problem(problem.described("a call with a new request ID was refused"));
        }
        is_full
    }
}

pub(super) fn on_call<A: Durable>(
    instance: &Arc<Instance>,
    actor: &mut A,
    cx: &mut Cx<A>,
    call: Call,
) {
    let Some(view) = instance.replica_for_lookup() else { return instance.queue_call(call) };
    let row = view.rows.get(table_name(REQUESTS), &request_key(&instance.key, &call.request_id));
    answer(instance, actor, cx, call, row.map(crate::proto::row::Row::value));
}

/// Answers the next call that was looked up. Returns `false` if there is none.
pub(super) fn handle_next<A: Durable>(instance: &Instance, actor: &mut A, cx: &mut Cx<A>) -> bool {
    let Some((call, stored)) = instance.state.lock().book().requests.take_ready(&instance.key)
    else {
        return false;
    };

    // A caller that has given up may have sent further messages, which this call must not follow.
    if !call.reply.is_given_up() {
        answer(instance, actor, cx, call, stored.as_deref());
    }
    true
}

fn answer<A: Durable>(
    instance: &Instance,
    actor: &mut A,
    cx: &mut Cx<A>,
    call: Call,
    stored: Option<&[u8]>,
) {
    let known = instance.recall(&call, stored, A::NAME);
    let response = known.unwrap_or_else(|| apply_call(actor, cx, &call.request_id, &call.message));
    call.reply.send(encode(&response).into());
}
