//! What the driver does while an address has no started instance: it waits for one, and drops the casts that expire.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Driver;
use crate::diagnostics::dead_letters::DeadLetterReason;
use crate::error::reference::RefError;
use crate::locator::{CAST_WAIT_MAX, Need};
use crate::proto::retry::START_PAUSE;
use crate::routing::pool::Pool;
use crate::routing::router::{Binding, CastState, Router};
use crate::scheduling::first::first;

impl Driver {
    /// Waits for an instance, or until there is a reason to look at the queue again.
    pub(super) async fn locate(&mut self) {
        let router = Arc::clone(&self.router);
        let CastState { clock, supervision_changed, .. } = router.cast_state();
        let changed = supervision_changed.notified();
        if router.context.is_closed() {
            return router.abandon();
        }

        // The casts age only while no supervisor is going to start an instance.
        let began = Instant::now();
        let is_supervised = self.is_supervised();
        if !is_supervised {
            clock.lock().start();
        }
        let limit = if is_supervised { self.time_to_report() } else { self.time_to_expiry() };

        let last_cast = router.route.lock().accepted();
        let locating = async {
            match router.pool() {
                Some(pool) => Ok(pool.until_member(&router).await),
                None => router.context.locator.locate(&router.key, Need::Mailbox).await,
            }
        };
        let found = interruptible(locating, changed, limit).await;
        if let Some(Err(error)) = &found {
            self.on_refusal(error, last_cast).await;
        }

        clock.lock().stop();
        if is_supervised {
            self.note_waited(began.elapsed());
        }

        if let Some(Ok(location)) = found {
            let bound = router.new_binding(location);
            router.route.lock().located(bound);
            self.refusal = None;
        } else if !self.is_supervised() {
            match router.pool() {
                Some(pool) => Box::pin(self.renew_or_drop_expired(pool)).await,
                None => self.drop_expired(),
            }
        }
    }

    /// How much longer the oldest cast may wait without a supervisor.
    fn time_to_expiry(&self) -> Duration {
        let oldest = self.router.route.lock().oldest().map(|cast| cast.metadata.accepted_at);
        match oldest {
            Some(accepted_at) => self.router.cast_state().clock.lock().time_left(accepted_at),
            None => CAST_WAIT_MAX,
        }
    }

    /// Drops the expired casts of a process group, unless another node supervises a member.
    async fn renew_or_drop_expired(&mut self, pool: &Pool) {
        let router = Arc::clone(&self.router);
        let Some(group) = router.context.locator.group(&router.key) else {
            return self.drop_expired();
        };
        if !self.time_to_expiry().is_zero() {
            return;
        }

        // A peer that is slow to answer must not keep the casts from a new member, or the younger casts from ageing.
        let joined = async {
            pool.until_member(&router).await;
            None
        };
        let answered = async { Some(group.is_reserved_by_peer(&router.context.node).await) };
        let clock = &router.cast_state().clock;
        clock.lock().start();
        let answer = first(joined, answered).await;
        clock.lock().stop();

        let Some(is_reserved_by_peer) = answer else { return };
        if is_reserved_by_peer {
            clock.lock().renew();
            self.note_waited(CAST_WAIT_MAX);
        } else if !self.is_supervised() {
            self.drop_expired();
        }
    }

    /// Whether a supervisor is going to start an instance that can take the casts.
    fn is_supervised(&self) -> bool {
        self.refusal.is_none() && self.router.is_supervised()
    }

    /// Handles an error of the locator. The waiting callers fail at once, whereas the casts wait for another attempt,
    /// unless the address has no actor. `last_cast` is the last one before the lookup; a later cast may be meant for a new actor.
    async fn on_refusal(&mut self, error: &RefError, last_cast: u64) {
        let router = &self.router;
        let callers = router.route.lock().take_callers();
        for caller in callers {
            caller.fail(error.clone());
        }

        self.refusal = Some(error.clone());
        if router.context.locator.is_gone(&router.key) {
            router.on_child_removed();
        } else if router.context.locator.means_absent(error) {
            let casts = router.route.lock().take_up_to(last_cast);
            router.drop_casts(casts, &reason_of_refusal(error));
        } else {
            sleep(START_PAUSE).await;
        }
    }

    /// Turns the casts whose time is up into dead letters.
    fn drop_expired(&self) {
        let router = &self.router;
        let CastState { clock, removal_count, .. } = router.cast_state();
        let expired = router
            .route
            .lock()
            .expire(|cast| clock.lock().time_left(cast.metadata.accepted_at).is_zero());
        let Some(oldest) = expired.first() else { return };

        let is_removed = clock.lock().was_removed_since(oldest.metadata.accepted_at);
        if is_removed {
            removal_count.fetch_add(1, Ordering::Release);
        }

        let reason = if is_removed && router.context.node.is_leaving() {
            DeadLetterReason::Shutdown
        } else if is_removed {
            DeadLetterReason::child_removed()
        } else if let Some(error) = &self.refusal {
            reason_of_refusal(error)
        } else {
            DeadLetterReason::NoOwner
        };
        router.drop_casts(expired, &reason);
    }

    /// Waits until an instance has left `init`, or is no longer the current one.
    pub(super) async fn wait_for_init(&mut self, bound: &Binding) {
        let router = Arc::clone(&self.router);
        let Router { context, key, .. } = &*router;
        let mut init = pin!(bound.until_started(&router));
        router.note_starting();

        loop {
            let changed = first(
                router.cast_state().supervision_changed.notified(),
                context.locator.changed(key),
            );
            if context.is_closed() {
                return router.abandon();
            }
            if !context.locator.is_current(key, &bound.location) {
                return;
            }

            let began = Instant::now();
            let ended = interruptible(init.as_mut(), changed, self.time_to_report()).await;
            self.note_waited(began.elapsed());

            let Some(has_started) = ended else { continue };
            if has_started {
                bound.note_started();
            } else {
                router.on_refused(bound.instance.pid(), &mut self.retry).await;
            }
            return;
        }
    }
}

/// Returns the output of `work`, unless `changed` completes or `limit` elapses first.
async fn interruptible<T>(
    work: impl Future<Output = T>,
    changed: impl Future<Output = ()>,
    limit: Duration,
) -> Option<T> {
    let interrupted = async {
        let _ = timeout(limit, changed).await;
        None
    };
    first(async { Some(work.await) }, interrupted).await
}

fn reason_of_refusal(error: &RefError) -> DeadLetterReason {
    if error.is_no_resident() {
        return DeadLetterReason::no_resident();
    }
    DeadLetterReason::CannotStart(error.to_string())
}
