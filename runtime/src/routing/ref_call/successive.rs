//! A call to an address that has one instance after another: a key, a name or a supervised child.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::attempt::attempt;
use super::continued;
use super::erased::AnyCall;
use crate::actor::awaiting::{Awaited, Callee, Waiting};
use crate::actor::context::Continuation;
use crate::actor::lifecycle::Core;
use crate::call::no_deadline::NO_DEADLINE;
use crate::call::tracking::CalledMethod;
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::locator::{Need, Retry};
use crate::pid::AnyPid;
use crate::routing::caller::Admission;
use crate::routing::router::{Instance, Router};
use crate::routing::sent_calls::SentCall;

/// The search for an instance that handles one call.
struct Search<'a> {
    router: &'a Arc<Router>,
    method: CalledMethod,
    need: Need,
    /// When the call times out.
    deadline: Instant,
    /// When the call fails with `Unavailable` unless an instance has accepted it.
    found_by: Instant,
    /// The timeout for the next attempt.
    time_left: Duration,
    /// Whether an instance has refused the call.
    was_refused: bool,
}

/// Sends a call until an instance has begun to handle it. `find_max` is the part of `timeout` in which that must happen.
pub(super) async fn send(
    router: &Arc<Router>,
    call: &mut dyn AnyCall,
    method: CalledMethod,
    timeout: Duration,
    find_max: Duration,
) -> Result<(), RefError> {
    let is_awaited = call.sent().is_none();
    let mut search = Search::new(router, method, timeout, find_max, start_wait_max(router, call));

    // Only an awaited call takes the short paths, because no later message of its sender can overtake it.
    // All waits are boxed, so that the future of a call to a known instance stays small.
    let mut known = if is_awaited { router.pid_now(search.need) } else { None };
    if known.is_none()
        && is_awaited
        && search.need == Need::Mailbox
        && let Some(host) = relay(router, call, timeout)
        && let Some(answer) = Box::pin(search.relayed_answer(call, &host)).await
    {
        return answer.map_err(|error| explain(router, call, None, error));
    }

    let mut retry = Retry::default();
    loop {
        let Admission { instance, hold } = match known.take() {
            Some(instance) => Admission::at_once(instance),
            None => Box::pin(search.next_instance(call)).await?,
        };
        if let Some(answer) = attempt(&instance, call, search.time_left, hold).await {
            return answer.map_err(|error| explain(router, call, Some(&instance), error));
        }

        search.was_refused = true;
        check_repeatable(router, call, &instance)?;

        let _ =
            Box::pin(timeout_at(search.found_by, router.on_refused(instance.pid(), &mut retry)))
                .await;
        if Instant::now() >= search.found_by {
            return Err(router.unavailable());
        }
    }
}

impl<'a> Search<'a> {
    #[inline]
    fn new(
        router: &'a Arc<Router>,
        method: CalledMethod,
        timeout: Duration,
        mut find_max: Duration,
        start_wait_max: Option<Duration>,
    ) -> Self {
        // A stopping caller enters no mailbox whose instance is still waiting to start, so that it can give up safely.
        let mut need = Need::Mailbox;
        if let Some(start_wait_max) = start_wait_max {
            need = Need::Started;
            find_max = find_max.min(start_wait_max);
        }

        let now = Instant::now();
        let deadline = now + timeout;
        let found_by = if find_max < timeout { now + find_max } else { deadline };
        Self { router, method, need, deadline, found_by, time_left: timeout, was_refused: false }
    }

    /// Waits for the answer to a relayed call. Returns `None` if no instance has begun to handle it.
    async fn relayed_answer(
        &self,
        call: &mut dyn AnyCall,
        host: &AnyPid,
    ) -> Option<Result<(), CallError>> {
        // The position of a relayed call is unknown, but it is usually the first message of its instance.
        let position = if call.may_answer_later() { Some(0) } else { None };
        let answering = Waiting::during(poll_fn(|task| call.poll(task)), || {
            let address = self.router.context.address_of(&self.router.key);
            (Callee::Key(address), Awaited::Call { method: self.method, position })
        });

        match answering.await {
            Err(CallError::NoProc) => None,
            Err(CallError::Overloaded) if host.home().is_closed_or_closing() => None,
            answer => Some(answer),
        }
    }

    /// Waits until the call may be sent to an instance, and deducts that wait from its timeout.
    async fn next_instance(&mut self, call: &mut dyn AnyCall) -> Result<Admission, RefError> {
        let Self { router, method, .. } = *self;
        router.check_type(call.message().actor_type(), None).map_err(RefError::Mismatch)?;
        refuse_if_ancestor(router, None)?;

        let found = Waiting::during(timeout_at(self.found_by, self.admission(call.sent())), || {
            (router.callee(), Awaited::Call { method, position: None })
        })
        .await;
        if self.time_left != NO_DEADLINE {
            self.time_left = self.deadline.saturating_duration_since(Instant::now());
        }
        if let Ok(admission) = found {
            return admission;
        }

        // If the instance is known, only queued casts were in the way, which a full mailbox can hold up for ever.
        if call.outlasts_overload()
            && !self.time_left.is_zero()
            && let Some(instance) = router.target()
        {
            return Ok(Admission::at_once(instance));
        }
        Err(router.unavailable())
    }

    /// Waits in the router's queue, without a time limit.
    async fn admission(&self, sent: Option<&SentCall>) -> Result<Admission, RefError> {
        if sent.is_none() {
            let instance = self.router.pid(self.need).await?;
            return Ok(Admission::at_once(instance));
        }

        let refused = if self.was_refused { sent } else { None };
        self.router.admit_sent_call(self.need, refused).await
    }
}

/// How long the caller may wait for a start, if it calls from `terminate` or from a continuation of a stopping actor.
#[inline]
fn start_wait_max(router: &Router, call: &dyn AnyCall) -> Option<Duration> {
    if let Some(actor) = Continuation::waiting_actor()
        && call.sent().is_none()
    {
        return continued::wait_max(actor.core());
    }
    router.context.node.start_wait_max()
}

/// Fails if it is pointless to wait for the successor of an instance that has refused a call.
fn check_repeatable(
    router: &Router,
    call: &dyn AnyCall,
    refused_by: &Instance,
) -> Result<(), RefError> {
    refused_by.check_type(call.message()).map_err(RefError::Mismatch)?;
    refuse_if_ancestor(router, Some(refused_by.pid()))?;

    if call.sent().is_none() && continued::waits_in_vain(&router.context.node, refused_by.pid()) {
        return Err(CallError::NoProc.into());
    }
    Ok(())
}

/// Returns `Mismatch` if a call was refused because of its type, and otherwise its own error.
#[cold]
fn explain(
    router: &Router,
    call: &dyn AnyCall,
    to: Option<&Instance>,
    error: CallError,
) -> RefError {
    if matches!(error, CallError::NoProc | CallError::BadMessage(_))
        && let Err(why) = router.check_type(call.message().actor_type(), to)
    {
        return RefError::Mismatch(why);
    }
    error.into()
}

/// Sends the first call to a key through its host, and returns that host. Returns `None` if nothing was sent.
fn relay(router: &Router, call: &mut dyn AnyCall, timeout: Duration) -> Option<AnyPid> {
    router.check_type(call.message().actor_type(), None).ok()?;
    refuse_if_ancestor(router, None).ok()?;
    let request = router.relay(call.message())?;
    if call.send_relayed(&request, timeout) { Some(request.host) } else { None }
}

/// Fails a call to an exiting ancestor of the caller, whose next instance cannot start before the caller has exited.
fn refuse_if_ancestor(router: &Router, refused_by: Option<&AnyPid>) -> Result<(), CallError> {
    let is_ancestor = router.context.node.has_exiting_ancestor(&|ancestor: &Core| {
        Some(ancestor.pid()) == refused_by || has_address(ancestor, router)
    });
    if is_ancestor { Err(CallError::NoProc) } else { Ok(()) }
}

/// Whether an actor is an instance of the router's key or cluster name.
fn has_address(actor: &Core, router: &Router) -> bool {
    let Some(handoff) = actor.handoff() else { return false };
    let Some((kind, key)) = handoff.name() else { return false };
    &*kind == router.context.space.kind().unwrap_or_default() && key == router.key
}
