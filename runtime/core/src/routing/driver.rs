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
use super::router::{Queued, Router, TypedRoute, Unsent};
use crate::actor::Actor;
use crate::message::sending::method;
use crate::pid::{Locality, Pid};
use crate::proto::routing::Step;
use crate::remote::pause::ReceiverKey;

/// How long to pause after a host has refused to start an instance. It equals the time for which a host keeps refusing
/// after a failed start.
const START_PAUSE: Duration = Duration::from_secs(1);

struct Driver<A: Actor> {
    router: Arc<Router<A>>,
    retry: Retry,
    /// The last reason for which a host has refused to start an instance.
    refusal: Option<RefError>,
}

impl<A: Actor> Router<A> {
    /// Starts the driver, unless it is running.
    pub(super) fn drive(self: &Arc<Self>, mut route: MutexGuard<'_, TypedRoute<A>>) {
        let is_needed = route.needs_driver();
        drop(route);
        if is_needed {
            let router = Arc::clone(self);
            let retry = Retry::default();
            self.context.node.run(Driver { router, retry, refusal: None }.run_and_wake());
        }
    }
}

impl<A: Actor> Driver<A> {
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
                Step::Send(bound, cast) => self.send(&bound.pid, cast).await,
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
        let time_left = |cast: &Queued<A>| {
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

    async fn send(&mut self, to: &Pid<A>, Queued { message, metadata }: Queued<A>) {
        let router = &self.router;
        let sent = {
            let _trace = metadata.trace.enter();
            router.send(router.route.lock(), to, message, metadata.lane, Some(metadata.accepted_at))
        };
        match sent {
            Ok(()) => {}
            Err(Unsent::Closed(message)) => {
                router.route.lock().put_back(Queued { message, metadata });
                router.on_refused(to.any(), &mut self.retry).await;
            }
            Err(Unsent::Invalid(message, error)) => {
                let reason = DeadLetterReason::BadMessage(error.to_string());
                router.drop_casts(vec![Queued { message, metadata }], &reason);
            }
            Err(Unsent::Full(message) | Unsent::QueueFull(message)) => {
                let lane = metadata.lane;
                let method = method::<A>(&message).ok().map(|it| it.1.key);
                match (to.locality(), method) {
                    (Locality::Local(cell), _) => {
                        if let Err(message) = cell.mailbox.push_wait(message, cell.trace()).await {
                            router.route.lock().put_back(Queued { message, metadata });
                        }
                    }
                    (Locality::Remote(any), method) => {
                        router.route.lock().put_back(Queued { message, metadata });
                        if let Some(method) = method {
                            let receiver = ReceiverKey::of_actor(any.serial());
                            any.home().ready_on(lane, receiver, method).await;
                        }
                    }
                }
            }
        }
    }
}
