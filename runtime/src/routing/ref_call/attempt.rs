//! Sends a call to one instance, and finds out whether that instance has begun to handle it.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::erased::AnyCall;
use crate::call::no_deadline::NO_DEADLINE;
use crate::call::tracking::CallRole;
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::locator::Retry;
use crate::pid::AnyPid;
use crate::remote::backpressure::ReceiverKey;
use crate::routing::caller::Hold;
use crate::routing::router::Instance;

/// Sends a call to one instance. Returns `None` if that has not begun the call, which may go to the next one.
pub(super) async fn attempt(
    to: &Instance,
    call: &mut dyn AnyCall,
    timeout: Duration,
    hold: Option<Hold>,
) -> Option<Result<(), CallError>> {
    match to {
        Instance::Local(cell) => call.send_local(Arc::clone(cell), timeout),
        // The session could close before the answer, and the caller would not know that nobody has handled the call.
        Instance::Remote(pid) if pid.home().has_said_farewell() => return None,
        Instance::Remote(pid) => {
            let role = CallRole::RepeatableAttempt;
            let mut sent = call.send_remote(pid, timeout, role);
            if must_wait_for_room(&sent, call) {
                sent = Box::pin(send_when_resumed(pid, call, timeout, role)).await;
            }
            match sent {
                Ok(()) => {}
                Err(CallError::NoProc | CallError::NoConnection(_)) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
    }

    // The call has left, so the messages that are queued behind it may follow.
    drop(hold);

    let answer = poll_fn(|task| call.poll(task)).await;
    // The end of a session refuses the calls that still wait for it.
    if answer == Err(CallError::Overloaded)
        && let Instance::Remote(pid) = to
        && pid.home().is_closed_or_closing()
    {
        return None;
    }
    if answer == Err(CallError::NoProc) && call.take_back() { None } else { Some(answer) }
}

fn must_wait_for_room(sent: &Result<(), CallError>, call: &dyn AnyCall) -> bool {
    matches!(sent, Err(CallError::Overloaded)) && call.outlasts_overload()
}

/// Sends a call once the actor's node accepts messages for it again. If this fails, nothing was sent.
async fn send_when_resumed(
    to: &AnyPid,
    call: &mut dyn AnyCall,
    timeout: Duration,
    role: CallRole,
) -> Result<(), CallError> {
    let until = Instant::now() + timeout;
    let method = call.message().identify(to.home())?.key;

    let mut retry = Retry::default();
    loop {
        let room = to.home().pauses.ready(ReceiverKey::of_actor(to.serial()), method);
        timeout_at(until, room).await.map_err(|_| CallError::Overloaded)?;

        let left = until.saturating_duration_since(Instant::now());
        let limit = if timeout == NO_DEADLINE { NO_DEADLINE } else { left };
        match call.send_remote(to, limit, role) {
            // The actor is paused again, or the queue to its node is at its limit.
            Err(CallError::Overloaded) if !left.is_zero() => {
                retry.wait(std::future::pending()).await;
            }
            sent => return sent,
        }
    }
}

/// Sends a call to an instance that has no successor.
pub(super) async fn send_once(
    to: &Instance,
    call: &mut dyn AnyCall,
    timeout: Duration,
) -> Result<(), RefError> {
    to.check_type(call.message()).map_err(RefError::Mismatch)?;

    match to {
        Instance::Local(cell) => call.send_local(Arc::clone(cell), timeout),
        Instance::Remote(pid) => {
            let mut sent = call.send_remote(pid, timeout, CallRole::Attempt);
            if must_wait_for_room(&sent, call) {
                sent = Box::pin(send_when_resumed(pid, call, timeout, CallRole::Attempt)).await;
            }
            if let Some(sent_call) = call.sent() {
                sent_call.note_departure();
            }

            if let Err(error) = sent {
                // Spend budget, or a retry loop would never yield.
                tokio::task::coop::consume_budget().await;
                return Err(error.into());
            }
        }
    }

    Ok(poll_fn(|task| call.poll(task)).await?)
}
