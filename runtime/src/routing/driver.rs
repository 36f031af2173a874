//! The task that empties the queue of a router. It exists only while casts or callers wait.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::time::{Instant, sleep, timeout_at};

use super::dead_letters::DeadLetterReason;
use super::error::RefError;
use super::locator::{CAST_WAIT_MAX, Need, Retry};
use super::router::{Queued, Router, TypedRoute, Unsent};
use crate::actor::Actor;
use crate::message::sending::method;
use crate::pid::{Pid, Place};
use crate::proto::routing::Step;
use crate::remote::pause::ReceiverKey;

/// The pause after a host has refused to start an instance. It equals the time for which the host refuses after a
/// failed start.
const START_PAUSE: Duration = Duration::from_secs(1);

/// A series of refusals by the host, less than 10 s apart. The age of a returned cast cannot measure its wait, because an
/// instance that fails to start returns the cast, which is then queued anew.
#[derive(Debug, Clone, Copy)]
pub(super) struct Refusals {
    first_at: Instant,
    last_at: Instant,
}

impl Refusals {
    /// Adds a refusal, and returns for how long the series has lasted.
    fn note(series: &mut Option<Self>, now: Instant) -> Duration {
        let earlier = series.filter(|it| now < it.last_at + 10 * START_PAUSE);
        let first_at = earlier.map_or(now, |it| it.first_at);
        *series = Some(Self { first_at, last_at: now });
        now - first_at
    }
}

struct Driver<A: Actor> {
    router: Arc<Router<A>>,
    retry: Retry,
    /// Since when the router has been looking for an instance.
    unbound_at: Option<Instant>,
    /// The last reason for which a host has refused to start one.
    refusal: Option<RefError>,
}

impl<A: Actor> Router<A> {
    /// Starts the driver, unless it is running.
    pub(super) fn drive(self: &Arc<Self>, mut route: MutexGuard<'_, TypedRoute<A>>) {
        let is_needed = route.needs_driver();
        drop(route);
        if is_needed {
            let (router, retry) = (Arc::clone(self), Retry::default());
            self.context.node.run(Driver { router, retry, unbound_at: None, refusal: None }.run());
        }
    }
}

impl<A: Actor> Driver<A> {
    async fn run(mut self) {
        let (router, mut has_located) = (Arc::clone(&self.router), false);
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
                Step::Admit(bound, caller) => drop(bound.map(|bound| caller.send(Ok(bound)))),
                Step::Idle => return,
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn locate(&mut self) {
        let router = &self.router;
        let since = *self.unbound_at.get_or_insert_with(Instant::now);
        let expiry = |cast: &Queued<A>| cast.sender.queued_at.max(since) + CAST_WAIT_MAX;
        let until = router.route.lock().oldest().map_or(since, expiry);
        let locating = router.context.locator.locate(&router.key, Need::Mailbox);
        match timeout_at(until, locating).await {
            Ok(Ok(location)) => {
                let bound = router.bind(location);
                router.route.lock().located(bound);
                (self.unbound_at, self.refusal) = (None, None);
                return;
            }
            Ok(Err(error)) => {
                let callers = router.route.lock().take_callers();
                callers.into_iter().for_each(|caller| drop(caller.send(Err(error.clone()))));
                if Refusals::note(&mut router.refusals.lock(), Instant::now()) >= CAST_WAIT_MAX {
                    let casts = router.route.lock().expire(|cast| cast.sender.was_returned);
                    router.drop_casts(casts, &DeadLetterReason::CannotStart(error.to_string()));
                }
                self.refusal = Some(error);
                sleep(START_PAUSE).await;
            }
            Err(_) => {}
        }
        let now = Instant::now();
        let expired = router.route.lock().expire(|cast| expiry(cast) <= now);
        let cannot_start = |error: &RefError| DeadLetterReason::CannotStart(error.to_string());
        router.drop_casts(
            expired,
            &self.refusal.as_ref().map_or(DeadLetterReason::NoOwner, cannot_start),
        );
    }

    async fn send(&mut self, to: &Pid<A>, Queued { message, sender }: Queued<A>) {
        let router = &self.router;
        let sent = {
            let _trace = sender.trace.enter();
            router.send(router.route.lock(), to, message, sender.lane)
        };
        match sent {
            Ok(()) => {}
            Err(Unsent::Closed(message)) => {
                router.route.lock().put_back(Queued { message, sender });
                router.on_refused(to.any(), &mut self.retry).await;
            }
            Err(Unsent::Invalid(message, error)) => {
                let reason = DeadLetterReason::BadMessage(error.to_string());
                router.drop_casts(vec![Queued { message, sender }], &reason);
            }
            Err(Unsent::Full(message) | Unsent::QueueFull(message)) => {
                let (lane, method) = (sender.lane, method::<A>(&message).ok().map(|it| it.1.key));
                match (to.place(), method) {
                    (Place::Local(cell), _) => {
                        if let Err(message) = cell.mailbox.push_wait(message, cell.trace()).await {
                            router.route.lock().put_back(Queued { message, sender });
                        }
                    }
                    (Place::Remote(any), method) => {
                        router.route.lock().put_back(Queued { message, sender });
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
