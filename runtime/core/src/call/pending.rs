//! The future of a call that has been sent. It waits for the answer until its deadline, and cancels a dropped call.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::oneshot;
use tokio::task::coop::poll_proceed;

use super::full_mailbox::Pushing;
use super::tracking::{Failure, Tracking};
use super::{Answer, CALL_TIMEOUT_MAX, Failed};
use crate::actor::cell::AnyCell;
use crate::error::{CallError, CastError};
use crate::node::timers::Deadline;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::answer::AnswerCell;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::send_options::Timeout;
use crate::remote::wire::CallRef;

/// A call that has been sent. Await it to get the reply.
///
/// If it is dropped after its first poll, the call's handler sees [`Reply::is_given_up`](crate::Reply::is_given_up). An actor on this node skips the
/// call if it is still queued, but an actor on another node handles it, unless it was still waiting for a busy connection.
/// A call that is sent and never awaited is handled as long as its timeout has not expired.
#[must_use = "await this to receive the reply"]
pub struct PendingCall<R> {
    pub(super) state: Pending<R>,
    pub(super) deadline: Deadline,
    /// The function that runs if this is dropped before its first poll.
    pub(super) detach: Option<fn(&mut Self)>,
    pub(super) tracking: Tracking,
}

/// What a [`PendingCall`] is waiting for.
pub(super) enum Pending<R> {
    /// The mailbox is full, and its policy is to wait.
    Pushing {
        pushing: Pushing,
        /// Boxed for the same reason as `Failed`.
        answer: Option<Box<oneshot::Receiver<Answer<R>>>>,
        callee: Arc<dyn AnyCell>,
    },
    /// An actor of this node has accepted the call.
    Local { answer: oneshot::Receiver<Answer<R>>, callee: Arc<dyn AnyCell> },
    /// The call is for an actor on another node.
    Remote {
        answer: Arc<AnswerCell<Answer<R>>>,
        call: CallRef,
        peer: Arc<Peer>,
        serial: u64,
        lane: LaneKey,
        /// The call's timeout, if the call had to wait in the peer's queue.
        queued: Option<Timeout>,
    },
    /// The actor dropped the reply without sending it, so it is either exiting or will never answer.
    Unanswered { ended: oneshot::Receiver<ExitReason>, callee: Arc<dyn AnyCell> },
    /// Boxed to keep the future small enough to be moved without a call of `memcpy`.
    Failed(Box<CallError>),
}

impl<R> Pending<R> {
    pub(super) fn callee(&self) -> Option<AnyPid> {
        match self {
            Self::Pushing { callee, .. }
            | Self::Local { callee, .. }
            | Self::Unanswered { callee, .. } => Some(callee.core().pid().clone()),
            Self::Remote { peer, serial, .. } => Some(AnyPid::new(Arc::clone(peer), *serial)),
            Self::Failed(_) => None,
        }
    }

    fn is_unanswered(&self) -> bool {
        match self {
            Self::Local { answer, .. } => answer.is_empty(),
            Self::Remote { answer, .. } => answer.is_open(),
            Self::Pushing { .. } | Self::Unanswered { .. } => true,
            Self::Failed(_) => false,
        }
    }

    /// Whether the call is still on this node, where it is skipped if nobody waits for its answer.
    pub(super) fn is_skipped_if_dropped(&self) -> bool {
        match self {
            Self::Local { .. } | Self::Pushing { .. } => true,
            Self::Remote { peer, call, queued, .. } => queued.is_some() && peer.is_queued(*call),
            Self::Unanswered { .. } | Self::Failed(_) => false,
        }
    }
}

impl<R> PendingCall<R> {
    /// The error, if the call could not be sent.
    pub(super) fn failed(self) -> Option<CallError> {
        let Pending::Failed(error) = &self.state else { return None };
        Some(CallError::clone(error))
    }

    fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<Answer<R>> {
        loop {
            match &mut self.state {
                Pending::Pushing { pushing, answer, callee } => {
                    let is_pushed = ready!(pushing.poll(cx));
                    match answer.take() {
                        Some(answer) if is_pushed => {
                            let callee = Arc::clone(callee);
                            self.state = Pending::Local { answer: *answer, callee };
                        }
                        Some(_) | None => return Poll::Ready(Err(CallError::NoProc.into())),
                    }
                }
                Pending::Local { answer, callee } => match Pin::new(answer).poll(cx) {
                    Poll::Ready(Ok(answer)) => return Poll::Ready(answer),
                    Poll::Ready(Err(_)) => {
                        // The `Reply` was dropped. If the actor is exiting, the caller gets its exit reason.
                        let ended = callee.core().when_unanswerable();
                        let callee = Arc::clone(callee);
                        self.state = Pending::Unanswered { ended, callee };
                    }
                    Poll::Pending => return Poll::Pending,
                },
                Pending::Remote { answer, .. } => return answer.poll(cx),
                Pending::Unanswered { ended, .. } => {
                    let error = match ready!(Pin::new(ended).poll(cx)) {
                        Ok(reason) => CallError::Down(reason),
                        Err(_) => CallError::NoProc,
                    };
                    return Poll::Ready(Err(error.into()));
                }
                Pending::Failed(error) => {
                    // Spend budget, or a retry loop would keep the callee's supervisor from running.
                    ready!(poll_proceed(cx)).made_progress();
                    return Poll::Ready(Err(CallError::clone(error).into()));
                }
            }
        }
    }

    /// Ends the call with an error, and records the failure.
    #[cold]
    #[inline(never)]
    pub(super) fn fail(&mut self, failed: Failed) -> Poll<Result<R, CallError>> {
        // A timeout is not a cancellation: the callee knows the deadline, and may have forwarded the call with a later one.
        if let Pending::Remote { call, peer, .. } = &self.state {
            drop(peer.take_slot(*call));
        }

        let error = if self.tracking.is_attempt() { failed.into_trusted() } else { failed.error };
        self.tracking.on_failure(self.state.callee().as_ref(), Failure::of(&error));
        Poll::Ready(Err(error))
    }

    /// Returns a call that could not be sent, and so fails with `error`.
    #[cold]
    #[inline(never)]
    pub(super) fn unsent(
        callee: &AnyPid,
        error: CastError,
        deadline: Deadline,
        mut tracking: Tracking,
    ) -> Self {
        let error = error.into();
        tracking.on_failure(Some(callee), Failure::of(&error));
        Self { state: Pending::Failed(Box::new(error)), deadline, detach: None, tracking }
    }

    /// Records that the caller has dropped the call before its answer.
    #[cold]
    #[inline(never)]
    fn abandon(&mut self) {
        if self.state.is_unanswered() {
            self.tracking.on_failure(self.state.callee().as_ref(), Failure::ABANDONED);
        }
    }
}

impl<R: Send + 'static> PendingCall<R> {
    /// Keeps the call alive if this is dropped before its first poll.
    #[inline]
    pub(super) fn detach_on_drop(&mut self) {
        // This is a function pointer, because a task needs `R: Send + 'static`, a bound that `Drop` cannot have.
        self.detach = Some(Self::detach);
    }

    /// Moves the wait into a task if the call is still on this node, so that it is not treated as abandoned.
    pub(super) fn detach(&mut self) {
        if !self.state.is_skipped_if_dropped() || !self.state.is_unanswered() {
            return;
        }
        let Some(callee) = self.state.callee() else { return };
        let Some(node) = callee.home().owner() else { return };

        // `self` is being dropped, so the values that it keeps are only placeholders.
        let state =
            std::mem::replace(&mut self.state, Pending::Failed(Box::new(CallError::Timeout)));
        let deadline =
            std::mem::replace(&mut self.deadline, Deadline::from_first_poll(CALL_TIMEOUT_MAX));
        node.run(Self { state, deadline, detach: None, tracking: self.tracking.take() });
    }
}

impl<R> Future for PendingCall<R> {
    type Output = Result<R, CallError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        this.detach = None;
        match this.poll_answer(cx) {
            Poll::Ready(Ok(reply)) => {
                this.cancel_deadline();
                this.tracking.on_end();
                Poll::Ready(Ok(reply))
            }
            Poll::Ready(Err(failed)) => {
                this.cancel_deadline();
                this.fail(failed)
            }
            Poll::Pending => match this.poll_deadline(cx) {
                Poll::Ready(error) => this.fail(error.into()),
                Poll::Pending => Poll::Pending,
            },
        }
    }
}

impl<R> Drop for PendingCall<R> {
    fn drop(&mut self) {
        if let Some(detach) = self.detach {
            detach(self);
        } else if self.tracking.is_open() {
            self.abandon();
        }
        self.cancel_deadline();

        let Pending::Remote { answer, call, peer, lane, queued, .. } = &self.state else { return };
        // An answered call has no slot, so it need not take the lock that all callers share.
        if !answer.is_open() {
            return;
        }

        // A call that was sent and never awaited is not cancelled.
        let had_slot = peer.take_slot(*call).is_some();
        if !had_slot || self.detach.is_some() {
            return;
        }

        let is_withdrawn = queued.is_some() && peer.withdraw(*call);
        if !is_withdrawn {
            peer.cancel(*lane, *call);
        }
    }
}

impl<R> Unpin for PendingCall<R> {}

impl<R> fmt::Debug for PendingCall<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingCall").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}
