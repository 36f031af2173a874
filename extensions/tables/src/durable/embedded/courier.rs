//! Delivers the outbox of an instance, with one task for each line. The tasks do not keep the actor from being passivated.
//!
//! Invariant: a request carries only messages and stamps that are stored, and a line is released only once it is stored as empty.
//!
//! A durable actor lists the types to which it sends. A new instance knows only the name of a stored message's actor
//! type, and a call needs the Rust type. The compiler checks `sends_to`, whereas a registry on the node could lack a
//! type after a restart.
//!
//! Lines share no limit on their requests in flight, because unreachable receivers would use it up and delay the others.

use std::sync::Arc;

use starlings_runtime::service::{AskGate, Pauses, Problem, RetryPolicy};
use starlings_runtime::{REF_TIMEOUT_DEFAULT, RefError, report_error};
use tokio::time::{Instant, timeout};

use crate::durable::ledger::{Address, Line};
use crate::durable::marks::FLOOR_MIN;
use crate::durable::wire::{LineId, Request, Response};
use crate::state::instance::{Instance, State};
use crate::store::DurableFormat;

/// The failed deliveries of a line since the last one that succeeded.
struct Failures {
    pauses: Pauses,
    since: Option<Instant>,
    /// How far the line's stamp is raised above the receiver's floor if it is stale.
    margin_ms: u64,
}

impl Failures {
    fn none() -> Self {
        Self { pauses: RetryPolicy::REDELIVER.pauses(), since: None, margin_ms: 1 }
    }
}

impl State {
    fn line(&self, id: LineId) -> Option<&Line> {
        self.durable.as_ref()?.ledger.lines.get(&id)
    }
}

impl Instance {
    pub(super) fn start_lines(self: &Arc<Self>, lines: Vec<LineId>) {
        for id in lines {
            self.tables.node().run(Arc::clone(self).drive_line(id));
        }
    }

    async fn drive_line(self: Arc<Self>, id: LineId) {
        let mut failures = Failures::none();
        while let Some((to, request)) = self.next_request(id).await {
            let sent_at = Instant::now();
            let (error, is_refusal) = match self.ask(&to, &request).await {
                Ok(Response::Applied { through }) => {
                    self.change_ledger(|ledger| ledger.on_applied(id, through));
                    failures = Failures::none();
                    continue;
                }
                Ok(Response::Done) => {
                    self.change_ledger(|ledger| ledger.lines.remove(&id));
                    self.store_lazily().await;
                    return;
                }
                Ok(Response::Stale { floor }) if !self.may_pass(floor).await => (
                    "the store may have been switched to rows, so the sender must restart"
                        .to_owned(),
                    false,
                ),
                Ok(Response::Stale { floor }) => {
                    // The margin grows to about a minute, so that a sender with a slow clock overtakes a floor that keeps rising.
                    let stamp = floor.max(self.wall_clock_ms()).saturating_add(failures.margin_ms);
                    self.change_ledger(|ledger| ledger.raise_stamp(id, stamp));
                    self.commit_ledger();
                    failures.margin_ms = (2 * failures.margin_ms).min(1 << 16);
                    continue;
                }
                Ok(Response::Refused(why)) => (why, true),
                Ok(
                    Response::Full
                    | Response::RequestIdsFull
                    | Response::BacklogFull
                    | Response::Reply(_)
                    | Response::RequestIdReused
                    | Response::NotBegun
                    | Response::Ended(_)
                    | Response::NoTicket
                    | Response::CannotEnd
                    | Response::Missing { .. },
                ) => (
                    "the receiver has too many senders, or its own outbox is full".to_owned(),
                    false,
                ),
                Err(error) => (error.to_string(), false),
            };
            if self.traits.will_be_restarted && self.tables.check_for_rows().await {
                self.tables.node().notify(&self.pid, AskGate);
                return;
            }

            // A receiver that is only moving to another node is not reported.
            let is_reported = failures.since.get_or_insert(sent_at).elapsed()
                >= REF_TIMEOUT_DEFAULT
                || is_refusal;
            if is_reported {
                self.report_failure(id, &to, &error).await;
            }
            let random = self.tables.node().platform().random();
            let pause = failures.pauses.next_pause_with_jitter(random);
            let is_repaired =
                |state: &State| state.line(id).is_none_or(|it| is_reported && it.error.is_none());
            let _ =
                timeout(pause, self.until(|state| state.has_exited || is_repaired(state))).await;
        }
    }

    /// A receiver with rows must get lines only from other stores, because those of its own are converted.
    async fn may_pass(&self, floor: u64) -> bool {
        floor < FLOOR_MIN
            || self.tables.durable_format().await.is_ok_and(|format| format != DurableFormat::Rows)
    }

    /// Waits until the next request of a line may be sent. Returns `None` if the line or the instance is gone.
    async fn next_request(self: &Arc<Self>, id: LineId) -> Option<(Address, Request)> {
        loop {
            let is_empty = self.state.lock().line(id)?.messages.is_empty();
            if is_empty && !self.store_lazily().await {
                return None;
            }
            let (next, number) = {
                let mut state = self.state.lock();
                // A discard has emptied the line meanwhile, and may not be in a commit yet.
                if !is_empty && state.line(id)?.messages.is_empty() {
                    continue;
                }
                (state.book().ledger.request(id), state.output.persisted())
            };
            let may_send = self.is_stored(number).await && !self.state.lock().has_exited;
            return next.filter(|_| may_send);
        }
    }

    async fn ask(&self, to: &Address, request: &Request) -> Result<Response, RefError> {
        let receivers = self.state.lock().book().receivers;
        let Some(receiver) = receivers.iter().find(|it| it.name == to.actor) else {
            return Ok(Response::Refused(format!(
                "the sender's `sends_to` must list the actor type {}",
                to.actor
            )));
        };
        receiver.ask(self.tables.node(), to.parts(), request).await
    }

    /// Reports a failure, and stores it for the listing. It is logged only if it is new.
    async fn report_failure(self: &Arc<Self>, id: LineId, to: &Address, error: &str) {
        let is_new = self.state.lock().book().ledger.on_failed(id, error);
        let (node, why) = (self.tables.node(), format!("to {to}: {error}"));
        report_error!(node, Problem::error("Undelivered", &to.actor, &why).of(&self.pid), is_logged: is_new,
            "a durable send cannot be delivered, and is retried: `undelivered` lists such messages",
            node = %node.name(), pid = %self.pid, error = %starlings_runtime::Escaped(&why));
        if is_new {
            self.change_ledger(|_| ());
            self.store_lazily().await;
        }
    }
}
