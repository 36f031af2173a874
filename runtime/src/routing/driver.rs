//! The task that empties the queue of a router. It exists only while casts or callers wait.

mod waiting;

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::sync::oneshot;

use super::caller::{Admission, Caller};
use super::pool::Offer;
use super::router::{ActiveRoute, Binding, Instance, Queued, Router, Unsent};
use crate::diagnostics::dead_letters::DeadLetterReason;
use crate::diagnostics::log_limit::LogRate;
use crate::diagnostics::problems::Problem;
use crate::drain::following::{QueuedToken, WorkToken};
use crate::error::reference::RefError;
use crate::escaped::Escaped;
use crate::locator::{CAST_WAIT_MAX, Retry};
use crate::node::tasks::NODE_TASK;
use crate::proto::routing::Step;
use crate::remote::backpressure::ReceiverKey;
use crate::scheduling::first::first;
use crate::scheduling::running::act_for;

const LONG_WAIT: &str = "casts have waited 30 s for their actor to start: they stay queued while it starts, its \
                         supervisor retries or its node cannot be reached, and the log shows the cause";

struct Driver {
    router: Arc<Router>,
    /// The pause before an instance that has refused a cast is tried again.
    retry: Retry,
    /// The pause before the members of a process group are checked for room again.
    room_retry: Retry,
    /// The last reason for which a host has refused to start an instance.
    refusal: Option<RefError>,
    /// How long casts have waited for a start since the last delivery or report.
    waited: Duration,
}

impl Router {
    /// Starts the driver, unless it is running.
    pub(super) fn unlock_and_start_driver(
        self: &Arc<Self>,
        mut route: MutexGuard<'_, ActiveRoute>,
    ) {
        let is_needed = route.needs_driver();
        drop(route);
        if !is_needed {
            return;
        }

        let driver = Driver {
            router: Arc::clone(self),
            retry: Retry::default(),
            room_retry: Retry::default(),
            refusal: None,
            waited: Duration::ZERO,
        };
        let listed_as = self.context.note_driven(self);
        self.context.node.task(driver.run_and_wake(listed_as));
    }
}

impl Driver {
    /// Runs the driver, and wakes the node's waiters whenever it yields or exits, because a shutdown waits for the
    /// queue to shrink.
    async fn run_and_wake(self, listed_as: Option<u64>) {
        let context = Arc::clone(&self.router.context);
        let node = &context.node;

        // The scope makes a drain count the delivered casts as accepted work.
        let mut run = pin!(NODE_TASK.scope(None, self.run()));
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

    /// Performs the steps of the route until nothing is queued.
    async fn run(mut self) {
        let router = Arc::clone(&self.router);
        let mut has_located = false;
        loop {
            // A new location is used at least once, even if routes change faster than they can be looked up.
            let step = if has_located {
                router.route.lock().step()
            } else {
                router.lock_and_rebind().step()
            };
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
                Step::Admit(Some(bound), Caller::Awaited(caller)) => {
                    let _ = caller.send(Ok(bound));
                }
                // The caller tries again, and locates an instance itself.
                Step::Admit(None, Caller::Awaited(caller)) => drop(caller),
                Step::Idle => return router.wake_remaining_senders().await,
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Lets a sent call wait for a started instance as a cast would, and then waits until the call has left.
    async fn admit_sent(
        &mut self,
        bound: Option<Arc<Binding>>,
        caller: oneshot::Sender<Result<Admission, RefError>>,
    ) {
        if caller.is_closed() {
            return;
        }

        if let Some(bound) = &bound
            && !bound.is_starting()
        {
            let (hold, released) = oneshot::channel();
            let admission = Admission { instance: bound.instance.clone(), hold: Some(hold) };
            let _ = caller.send(Ok(admission));
            let _ = released.await;
            return;
        }

        self.router.route.lock().put_back_caller(Caller::Sent(caller));
        match bound {
            Some(bound) => self.wait_for_init(&bound).await,
            None => self.locate().await,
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
        if let Some(line) = context.node.admit_log_line(LogRate::CONDITION, LONG_WAIT, &address) {
            tracing::warn!(node = %context.node.name(), address = %Escaped(&address), queued, omitted = line.omitted, "{LONG_WAIT}");
        }
    }

    /// Offers a cast to an instance. If that refuses it, waits until the next attempt is due.
    async fn send(&mut self, to: &Instance, mut cast: Queued) {
        let router = Arc::clone(&self.router);
        let token = cast.metadata.token.as_deref().and_then(QueuedToken::upgrade);
        let offered = WorkToken::sync_scope(token, || offer(&router, to, &mut cast));
        let Some(Offer { member: to, sent }) = offered else {
            return router.route.lock().put_back(cast);
        };

        match sent {
            Ok(()) => {
                self.waited = Duration::ZERO;
                self.room_retry = Retry::default();
            }
            Err(Unsent::Unavailable) => {
                router.route.lock().put_back(cast);
                if router.pool().is_some() {
                    // The members could refuse one after another, so each refusal is followed by a pause.
                    self.room_retry.wait(router.context.locator.changed(&router.key)).await;
                } else {
                    router.on_refused(to.pid(), &mut self.retry).await;
                }
            }
            Err(Unsent::Undeliverable(error)) => {
                router.drop_casts(vec![cast], &DeadLetterReason::BadMessage(error.to_string()));
            }
            Err(Unsent::Full) => Box::pin(self.wait_for_room(&to, cast)).await,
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
                let token = cast.metadata.token.as_deref().and_then(QueuedToken::upgrade);
                let pushing = WorkToken::scope(token, cell.push_when_room(&mut *cast.message));
                let is_delivered = first(pushing, given_up).await;
                if !is_delivered {
                    router.route.lock().put_back(cast);
                }
            }
            Instance::Remote(pid) => {
                let method = cast.message.identify(pid.home());
                let lane = cast.metadata.lane;
                router.route.lock().put_back(cast);

                if let Ok(method) = method {
                    let receiver = ReceiverKey::of_actor(pid.serial());
                    first(pid.home().ready_on(lane, receiver, method.key), elsewhere).await;
                }
            }
        }
    }
}

/// Offers a queued cast to the instance that was located, or to any member if the address is a process group.
fn offer(router: &Arc<Router>, located: &Instance, cast: &mut Queued) -> Option<Offer> {
    let Queued { message, metadata } = cast;
    let lane = metadata.lane;
    let accepted_at = Some(metadata.accepted_at);
    let _trace = metadata.trace.enter();
    let _acting = act_for(metadata.principal);

    if let Some(pool) = router.pool() {
        return pool.offer(router, &mut **message, lane, accepted_at);
    }

    let sent =
        router.send_and_unlock(router.route.lock(), located, &mut **message, lane, accepted_at);
    Some(Offer { member: located.clone(), sent })
}
