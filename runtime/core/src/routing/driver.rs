//! The task that empties the queue of a router. It exists only while casts or callers wait.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::caller::{Caller, Turn};
use super::dead_letters::DeadLetterReason;
use super::error::RefError;
use super::first::first;
use super::locator::{CAST_WAIT_MAX, Need, Retry};
use super::pool::Offer;
use super::router::{ActiveRoute, Binding, Casting, Instance, Queued, Router, Unsent};
use crate::diagnostics::problems::Problem;
use crate::escaped::Escaped;
use crate::node::shutdown::request_streams::NODE_TASK;
use crate::proto::routing::Step;
use crate::remote::backpressure::ReceiverKey;

/// How long to pause after a host has refused to start an instance. It equals the time for which a host keeps refusing
/// after a failed start.
const START_PAUSE: Duration = Duration::from_secs(1);

const LONG_WAIT: &str = "casts have waited 30 s for their actor to start: they stay queued while it starts or its \
                         supervisor retries, and the log shows why its starts fail";

struct Driver {
    router: Arc<Router>,
    retry: Retry,
    /// The pause before the members of a process group are checked for room again.
    room_retry: Retry,
    /// The last reason for which a host has refused to start an instance.
    refusal: Option<RefError>,
    /// How long casts have waited for a start since the last delivery or report.
    waited: Duration,
    has_warned: bool,
}

impl Router {
    /// Starts the driver, unless it is running.
    pub(super) fn drive(self: &Arc<Self>, mut route: MutexGuard<'_, ActiveRoute>) {
        let is_needed = route.needs_driver();
        drop(route);
        if is_needed {
            let driver = Driver {
                router: Arc::clone(self),
                retry: Retry::default(),
                room_retry: Retry::default(),
                refusal: None,
                waited: Duration::ZERO,
                has_warned: false,
            };
            self.context.node.run(driver.run_and_wake(self.context.note_driven(self)));
        }
    }
}

impl Driver {
    /// Runs the driver, and wakes the node's waiters whenever it yields or exits, because a shutdown waits for the
    /// queue to shrink.
    async fn run_and_wake(self, listed_as: Option<u64>) {
        let context = Arc::clone(&self.router.context);
        let node = &context.node;
        // The scope makes a drain count the delivered casts as accepted work.
        let mut run = pin!(NODE_TASK.scope((), self.run()));
        poll_fn(|cx| {
            let poll = run.as_mut().poll(cx);
            node.state_waiters().wake_after_unlock();
            poll
        })
        .await;

        if let Some(number) = listed_as {
            context.note_idle(number);
        }
    }

    async fn run(mut self) {
        let router = Arc::clone(&self.router);
        let mut has_located = false;
        loop {
            // A new location is used at least once, even if routes change faster than they can be looked up.
            let step = if has_located { router.route.lock() } else { router.lock_current() }.step();
            has_located = matches!(step, Step::Locate | Step::Admit(None, Caller::Sent(_)));
            match step {
                Step::Flush(receipt) => {
                    receipt.confirm(&router.context.node).await;
                    router.route.lock().flushed();
                }
                Step::Locate => self.locate().await,
                Step::Send(bound, cast) if bound.is_starting() => {
                    router.route.lock().put_back(cast);
                    Box::pin(self.wait_for_init(&bound)).await;
                }
                Step::Send(bound, cast) => self.send(&bound.instance, cast).await,
                Step::Admit(bound, Caller::Sent(caller)) => {
                    Box::pin(self.admit_sent(bound, caller)).await;
                }
                Step::Admit(bound, Caller::Awaited(caller)) => {
                    if let Some(bound) = bound {
                        drop(caller.send(Ok(bound)));
                    }
                }
                Step::Idle => return router.wake_remaining_senders().await,
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Lets a sent call wait for a started instance as a cast would, and then waits until the call has left.
    async fn admit_sent(
        &mut self,
        bound: Option<Arc<Binding>>,
        caller: oneshot::Sender<Result<Turn, RefError>>,
    ) {
        if caller.is_closed() {
            return;
        }
        if let Some(bound) = bound.as_ref().filter(|bound| !bound.is_starting()) {
            let (hold, released) = oneshot::channel();
            drop(caller.send(Ok(Turn { instance: bound.instance.clone(), hold: Some(hold) })));
            let _ = released.await;
            return;
        }

        self.router.route.lock().put_back_caller(Caller::Sent(caller));
        match bound {
            Some(bound) => self.wait_for_init(&bound).await,
            None => self.locate().await,
        }
    }

    /// Waits for an instance, or until there is a reason to look at the queue again.
    async fn locate(&mut self) {
        let router = Arc::clone(&self.router);
        let Casting { clock, supervision_changed, .. } = router.casting();
        let changed = supervision_changed.notified();
        if router.context.is_closed() {
            return router.abandon();
        }

        let began = Instant::now();
        let is_supervised = self.is_supervised();
        let limit = if is_supervised {
            self.time_to_report()
        } else {
            clock.lock().start();
            let oldest = router.route.lock().oldest().map(|cast| cast.metadata.accepted_at);
            oldest.map_or(CAST_WAIT_MAX, |accepted_at| clock.lock().time_left(accepted_at))
        };

        let locating = async {
            match router.pool() {
                Some(pool) => Ok(pool.until_member(&router).await),
                None => router.context.locator.locate(&router.key, Need::Mailbox).await,
            }
        };
        let found = interruptible(locating, changed, limit).await;
        if let Some(Err(error)) = &found {
            self.on_refusal(error).await;
        }
        clock.lock().stop();
        if is_supervised {
            self.note_waited(began.elapsed());
        }

        if let Some(Ok(location)) = found {
            let bound = router.bind(location);
            router.route.lock().located(bound);
            self.refusal = None;
        } else if !self.is_supervised() {
            self.drop_expired();
        }
    }

    /// Whether a supervisor is going to start an instance that can take the casts.
    fn is_supervised(&self) -> bool {
        self.refusal.is_none() && self.router.is_supervised()
    }

    async fn on_refusal(&mut self, error: &RefError) {
        let router = &self.router;
        let callers = router.route.lock().take_callers();
        for caller in callers {
            caller.fail(error.clone());
        }

        self.refusal = Some(error.clone());
        if router.context.locator.is_gone(&router.key) {
            router.on_child_removed();
        } else {
            sleep(START_PAUSE).await;
        }
    }

    fn drop_expired(&self) {
        let router = &self.router;
        let Casting { clock, removal_count, .. } = router.casting();
        let is_expired =
            |cast: &Queued| clock.lock().time_left(cast.metadata.accepted_at).is_zero();
        let expired = router.route.lock().expire(is_expired);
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
            DeadLetterReason::CannotStart(error.to_string())
        } else {
            DeadLetterReason::NoOwner
        };
        router.drop_casts(expired, &reason);
    }

    /// Waits until an instance has left `init`, or is no longer the current one.
    async fn wait_for_init(&mut self, bound: &Binding) {
        let router = Arc::clone(&self.router);
        let Router { context, key, .. } = &*router;
        let mut init = pin!(bound.instance.until_init_ends(&context.node));
        router.note_starting();

        loop {
            let changed = first(
                router.casting().supervision_changed.notified(),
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
            match ended {
                Some(true) => return bound.note_started(),
                Some(false) => {
                    return router.on_refused(bound.instance.pid(), &mut self.retry).await;
                }
                None => {}
            }
        }
    }

    fn time_to_report(&self) -> Duration {
        CAST_WAIT_MAX.saturating_sub(self.waited)
    }

    /// Reports a wait for a start each time that it has lasted for another [`CAST_WAIT_MAX`], and logs it once.
    fn note_waited(&mut self, time: Duration) {
        self.waited += time;
        if self.waited < CAST_WAIT_MAX {
            return;
        }
        self.waited = Duration::ZERO;

        let Router { context, key, .. } = &*self.router;
        let address = context.address_of(key);
        let queued = self.router.queued();
        if queued == 0 {
            return;
        }

        let why = format_args!("queued casts: {queued}");
        context.node.report_problem(
            Problem::error("LongWaitForStart", &address, &why).described(LONG_WAIT),
        );
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(node = %context.node.name(), address = %Escaped(&address), queued, "{LONG_WAIT}");
        }
    }

    async fn send(&mut self, to: &Instance, mut cast: Queued) {
        let router = Arc::clone(&self.router);
        let Some(Offer { member: to, sent }) = offer(&router, to, &mut cast) else {
            return router.route.lock().put_back(cast);
        };
        match sent {
            Ok(()) => {
                self.waited = Duration::ZERO;
                self.room_retry = Retry::default();
            }
            Err(Unsent::Closed) => {
                router.route.lock().put_back(cast);
                if router.pool().is_some() {
                    // The members could take turns at refusing, so each refusal is followed by a pause.
                    self.room_retry.wait(router.context.locator.changed(&router.key)).await;
                } else {
                    router.on_refused(to.pid(), &mut self.retry).await;
                }
            }
            Err(Unsent::Invalid(error)) => {
                router.drop_casts(vec![cast], &DeadLetterReason::BadMessage(error.to_string()));
            }
            Err(Unsent::Full | Unsent::QueueFull) => Box::pin(self.wait_for_room(&to, cast)).await,
        }
    }

    /// Waits until a full instance has taken the cast, or it is worth offering the cast again.
    async fn wait_for_room(&mut self, to: &Instance, mut cast: Queued) {
        let Self { router, room_retry, .. } = self;
        let elsewhere = async {
            match router.pool() {
                Some(pool) => pool.until_other_member(router, to.pid(), room_retry).await,
                None => pending().await,
            }
        };

        match to {
            Instance::Local(cell) => {
                let given_up = async {
                    elsewhere.await;
                    false
                };
                if !first(cell.push_when_room(&mut *cast.message), given_up).await {
                    router.route.lock().put_back(cast);
                }
            }
            Instance::Remote(any) => {
                let (method, lane) = (cast.message.identify(any.home()), cast.metadata.lane);
                router.route.lock().put_back(cast);
                if let Ok(method) = method {
                    let receiver = ReceiverKey::of_actor(any.serial());
                    first(any.home().ready_on(lane, receiver, method.key), elsewhere).await;
                }
            }
        }
    }
}

/// Offers a queued cast to the instance that was located, or to any member if the address is a process group.
fn offer(router: &Arc<Router>, located: &Instance, cast: &mut Queued) -> Option<Offer> {
    let Queued { message, metadata } = cast;
    let (lane, accepted_at) = (metadata.lane, Some(metadata.accepted_at));
    let _trace = metadata.trace.enter();
    if let Some(pool) = router.pool() {
        return pool.offer(router, &mut **message, lane, accepted_at);
    }

    let sent = router.send(router.route.lock(), located, &mut **message, lane, accepted_at);
    Some(Offer { member: located.clone(), sent })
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
