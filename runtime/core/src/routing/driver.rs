//! The task that empties the queue of a router. It exists only while casts or callers wait.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::time::{sleep, timeout};

use super::dead_letters::DeadLetterReason;
use super::error::RefError;
use super::locator::{CAST_WAIT_MAX, Need, Retry};
use super::router::{ActiveRoute, Instance, Queued, Router, Unsent};
use crate::proto::routing::Step;
use crate::remote::pause::ReceiverKey;

/// How long to pause after a host has refused to start an instance. It equals the time for which a host keeps refusing
/// after a failed start.
const START_PAUSE: Duration = Duration::from_secs(1);

struct Driver {
    router: Arc<Router>,
    retry: Retry,
    /// The last reason for which a host has refused to start an instance.
    refusal: Option<RefError>,
}

impl Router {
    /// Starts the driver, unless it is running.
    pub(super) fn drive(self: &Arc<Self>, mut route: MutexGuard<'_, ActiveRoute>) {
        let is_needed = route.needs_driver();
        drop(route);
        if is_needed {
            let router = Arc::clone(self);
            let retry = Retry::default();
            self.context.node.run(Driver { router, retry, refusal: None }.run_and_wake());
        }
    }
}

impl Driver {
    /// Runs the driver, and wakes the node's waiters whenever it yields or exits, because a shutdown waits for the
    /// queue to shrink.
    async fn run_and_wake(self) {
        let node = self.router.context.node.clone();
        let mut run = pin!(self.run());
        poll_fn(|cx| {
            let poll = run.as_mut().poll(cx);
            node.state_waiters().wake_after_unlock();
            poll
        })
        .await;
    }

    async fn run(mut self) {
        let router = Arc::clone(&self.router);
        let mut has_located = false;
        loop {
            // A new location is used at least once, even if routes change faster than they can be looked up.
            let step = if has_located { router.route.lock() } else { router.lock_current() }.step();
            has_located = matches!(step, Step::Locate);
            match step {
                Step::Flush(receipt) => {
                    receipt.confirm(&router.context.node).await;
                    router.route.lock().flushed();
                }
                Step::Locate => self.locate().await,
                Step::Send(bound, cast) => self.send(&bound.instance, cast).await,
                Step::Admit(bound, caller) => {
                    if let Some(bound) = bound {
                        drop(caller.send(Ok(bound)));
                    }
                }
                Step::Idle => return,
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn locate(&mut self) {
        let router = &self.router;
        let clock = &router.casting().clock;
        let time_left = |cast: &Queued| {
            CAST_WAIT_MAX.saturating_sub(clock.lock().elapsed_since(cast.metadata.accepted_at))
        };
        let is_restarting = || router.context.locator.is_restarting(&router.key);
        clock.lock().start();
        let limit = router.route.lock().oldest().map_or(Duration::ZERO, time_left);
        let limit = if limit.is_zero() && is_restarting() { CAST_WAIT_MAX } else { limit };
        let locating = router.context.locator.locate(&router.key, Need::Mailbox);
        match timeout(limit, locating).await {
            Ok(Ok(location)) => {
                let bound = router.bind(location);
                router.route.lock().located(bound);
                clock.lock().stop();
                self.refusal = None;
                return;
            }
            Ok(Err(error)) => {
                let callers = router.route.lock().take_callers();
                for caller in callers {
                    drop(caller.send(Err(error.clone())));
                }
                self.refusal = Some(error);
                sleep(START_PAUSE).await;
            }
            Err(_) => {}
        }
        clock.lock().stop();
        if is_restarting() {
            return;
        }
        let expired = router.route.lock().expire(|cast| time_left(cast).is_zero());
        let cannot_start = |error: &RefError| DeadLetterReason::CannotStart(error.to_string());
        router.drop_casts(
            expired,
            &self.refusal.as_ref().map_or(DeadLetterReason::NoOwner, cannot_start),
        );
    }

    async fn send(&mut self, to: &Instance, mut cast: Queued) {
        let (router, lane) = (&self.router, cast.metadata.lane);
        let sent = {
            let Queued { message, metadata } = &mut cast;
            let _trace = metadata.trace.enter();
            router.send(router.route.lock(), to, &mut **message, lane, Some(metadata.accepted_at))
        };
        match (sent, to) {
            (Ok(()), _) => {}
            (Err(Unsent::Closed), _) => {
                router.route.lock().put_back(cast);
                router.on_refused(to.pid(), &mut self.retry).await;
            }
            (Err(Unsent::Invalid(error)), _) => {
                router.drop_casts(vec![cast], &DeadLetterReason::BadMessage(error.to_string()));
            }
            (Err(Unsent::Full | Unsent::QueueFull), Instance::Local(cell)) => {
                if !cell.push_when_room(&mut *cast.message).await {
                    router.route.lock().put_back(cast);
                }
            }
            (Err(Unsent::Full | Unsent::QueueFull), Instance::Remote(any)) => {
                let method = cast.message.identify(any.home());
                router.route.lock().put_back(cast);
                if let Ok(method) = method {
                    any.home()
                        .ready_on(lane, ReceiverKey::of_actor(any.serial()), method.key)
                        .await;
                }
            }
        }
    }
}
