//! A host that gives up all its shards: because it is stopped, because its node drains, or because it is evacuated.
//!
//! Shards close one after another, while the concurrency limit ([`Window`]) leaves room for their actors to stop. The others keep serving meanwhile.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::hosting::NodeForHosting;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Cx, ExitReason, Reply};
use tokio::time::Instant;

use super::Host;
use crate::proto::window::Window;
use crate::proto::{Shard, State};

/// Tells a host that its node drains.
#[derive(Debug)]
pub(crate) struct Leave;

/// The peers have acknowledged the successors of a host that leaves, so its shards can close.
#[derive(Debug)]
pub(super) struct SuccessorsKnown;

/// The host is asked to stop.
#[derive(Debug)]
pub(super) struct Stop {
    pub(super) reason: ExitReason,
    /// In the time of the service.
    pub(super) asked_at: Duration,
}

/// Exists while the host has shards left to close.
pub(super) struct Leaving {
    pub(super) window: Window,
    /// The shards that are closed and not yet drained, with the number of their actors.
    closing: OrdMap<Shard, usize>,
    /// From then on, all remaining shards close at once.
    hurry_at: Instant,
}

impl Leaving {
    pub(super) fn on_drained(&mut self, shard: Shard) {
        self.closing.remove(&shard);
    }
}

impl Host {
    /// Turns the request to stop into a [`Stop`] event.
    pub(super) fn intercept_stop(&self) {
        let service = Arc::clone(&self.service);
        let kind = self.kind.clone();
        let host = self.pid.clone();

        self.service.node().at_stop(&self.pid, move |reason| {
            let node = service.node().clone();
            let has_drained = node.is_draining() && node.is_closing();
            let reason = reason.clone();

            node.clone().run(async move {
                // The actors that have stopped before this host may have cast to its keys.
                if has_drained && !service.read(|state| state.has_takers(&kind)) {
                    node.finish_casts_to_keys(&host, kind.as_str()).await;
                }
                node.notify(&host, Stop { reason, asked_at: service.now() });
            });
        });
    }

    /// Stops taking shards, and begins to close those that the host has.
    pub(super) fn leave(&mut self, cx: &mut Cx<Self>) {
        self.service.apply(|state, now, outbox| state.retire(now, &self.kind, outbox));
        let time = cx.node().time_to_kill().unwrap_or(2 * self.rules.shutdown);
        let limit = self.rules.concurrency;
        let hurry_at = Instant::now() + cx.node().grace_period(time);
        let new = || Leaving { window: Window::new(limit), closing: OrdMap::new(), hurry_at };
        let leaving = self.leaving.get_or_insert_with(new);
        leaving.hurry_at = leaving.hurry_at.min(hurry_at);
        self.close_shards(cx);
        self.watch_successors(cx);
    }

    /// Sends [`SuccessorsKnown`] if the host has to wait for that. If a peer is silent, a tick ends the wait.
    fn watch_successors(&self, cx: &mut Cx<Self>) {
        let now = self.service.now();
        let kind = self.kind.clone();
        let are_known = move |state: &State| !state.are_successors_unknown(now, &kind);
        if self.service.read(&are_known) {
            return;
        }

        let service = Arc::clone(&self.service);
        let host = self.pid.clone();
        cx.task(async move {
            service.until(are_known).await;
            service.node().notify(&host, SuccessorsKnown);
        });
    }

    /// Closes shards while the window has room.
    pub(super) fn close_shards(&mut self, cx: &Cx<Self>) {
        let kind = &self.kind;
        let is_stopping = self.stop.is_some();
        while let Some(leaving) = &mut self.leaving
            && (leaving
                .window
                .has_room(self.table.census.stopping + leaving.closing.values().sum::<usize>())
                || leaving.hurry_at <= Instant::now())
        {
            let now = self.service.now();
            if self.service.read(|state| state.are_successors_unknown(now, kind)) {
                break;
            }

            match self
                .service
                .apply(|state, now, out| state.close_next(now, kind, is_stopping, out))
            {
                Some(shard) => {
                    if let count @ 1.. = self.table.shard(shard).census.current {
                        leaving.closing.insert(shard, count);
                    }
                }
                None => {
                    self.leaving = None;
                    if is_stopping {
                        self.service.apply(|state, now, outbox| state.stop(now, kind, outbox));
                    }
                }
            }
        }
        self.keep_ticking(cx);
    }

    pub(super) fn on_stop_finished(&mut self, cx: &Cx<Self>) {
        if let Some(leaving) = &mut self.leaving {
            leaving.window.on_finished();
            self.close_shards(cx);
        }
        self.exit_if_done(cx);
    }

    /// Begins an evacuation. `done` is answered with whether the host is empty.
    pub(super) fn begin_evacuation(&mut self, done: Reply<bool>, cx: &mut Cx<Self>) {
        if !self.service.read(|state| state.has_takers(&self.kind)) {
            return done.send(false);
        }
        self.evacuations.retain(|earlier| !earlier.is_given_up());
        self.evacuations.push(done);
        self.leave(cx);
        if self.stop.is_none() && !cx.node().is_leaving() {
            self.service.apply(|state, now, outbox| state.note_evacuated(now, &self.kind, outbox));
        }
    }

    /// Answers those who wait for an evacuation, if it is complete or can no longer be completed.
    pub(super) fn report_evacuation(&mut self, cx: &Cx<Self>) {
        if self.evacuations.is_empty() || self.leaving.is_some() {
            return;
        }
        let kind = &self.kind;
        let shards = self.rules.shape.slots;
        let has_failed =
            self.service.read(|state| state.is_active(kind) || !state.has_takers(kind));
        let is_empty = !has_failed
            && self.table.census.actors == 0
            && self.service.read(|state| state.is_open_elsewhere(kind, shards));
        if is_empty || has_failed {
            for done in self.evacuations.drain(..) {
                done.send(is_empty);
            }
        }
        if has_failed {
            self.rejoin(cx);
        }
    }

    /// Takes shards again after an evacuation.
    pub(super) fn rejoin(&mut self, cx: &Cx<Self>) {
        if self.stop.is_none() && !cx.node().is_leaving() {
            self.leaving = None;
            for done in self.evacuations.drain(..) {
                done.send(false);
            }
            self.service.apply(|state, now, outbox| state.rejoin(now, &self.kind, outbox));
        }
    }

    /// Exits once the host has neither shards nor late actors.
    pub(super) fn exit_if_done(&self, cx: &Cx<Self>) {
        if !self.is_candidate && self.table.census.stopping == 0 {
            let gave_way = "another node declared this keyed actor type first, with a different actor or number of shards: use the same declaration on all nodes";
            let asked = self.stop.as_ref().map(|stop| stop.reason.clone());
            cx.stop(asked.unwrap_or_else(|| ExitReason::error(gave_way)));
        }
    }
}
