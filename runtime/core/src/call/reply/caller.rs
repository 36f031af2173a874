//! What a call tells its handler about the caller: the deadline, and whether the call was cancelled.
//!
//! A cancellation only informs a handler that has received the call. It never makes an actor skip a queued call.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Destination, RemoteCall, Reply};

/// The state that a local caller shares with the [`Reply`]. For a remote caller, the `RemoteCall` has that state.
#[derive(Debug, Default)]
pub(crate) struct LocalCaller {
    /// Set when the call is sent. The caller's timer never fires earlier, which tells a timeout from a cancellation.
    deadline: OnceLock<Instant>,
    is_cancelled: AtomicBool,
    on_cancel: Notify,
}

impl LocalCaller {
    pub(crate) fn set_deadline(&self, deadline: Instant) {
        self.deadline.get_or_init(|| deadline);
    }

    /// Tells the handler that nobody needs the reply, although the call is still to be handled.
    pub(crate) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Release);
        self.on_cancel.notify_one();
    }
}

impl<R> Reply<R> {
    /// Returns the state through which the caller of a local call informs this reply.
    pub(crate) fn attach_caller(&mut self) -> Arc<LocalCaller> {
        // `take_return` looks only at the outermost destination.
        if let Some(Destination::Returnable(returnable)) = &mut *self.to {
            return returnable.0.attach_caller();
        }
        let caller = Arc::default();
        let reply = Self::leading_to(self.to.take());
        *self.to = Some(Destination::Attached(Box::new((reply, Arc::clone(&caller)))));
        caller
    }

    /// This reply's destination, and then those that it wraps.
    fn destinations(&self) -> impl Iterator<Item = &Destination<R>> {
        std::iter::successors(self.to.as_ref(), |destination| match destination {
            Destination::Local(_) | Destination::Remote(_) => None,
            Destination::Attached(attached) => attached.0.to.as_ref(),
            Destination::Deferred(deferred) => deferred.reply.to.as_ref(),
            Destination::Returnable(returnable) => returnable.0.to.as_ref(),
            Destination::Held(held) => held.reply.to.as_ref(),
        })
    }

    /// The call, if it comes from another node.
    pub(crate) fn remote_call(&self) -> Option<&RemoteCall> {
        let Destination::Remote(remote_call) = self.destinations().last()? else { return None };
        Some(&remote_call.0.0)
    }

    fn local_caller(&self) -> Option<&LocalCaller> {
        self.destinations().find_map(|destination| {
            let Destination::Attached(attached) = destination else { return None };
            Some(&*attached.1)
        })
    }

    /// When the caller's timeout expires.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let local = self.local_caller().and_then(|caller| caller.deadline.get().copied());
        local.or_else(|| Some(self.remote_call()?.deadline))
    }

    /// Whether a caller on another node, or an actor that has forwarded the call, has cancelled it.
    pub(super) fn is_cancelled(&self) -> bool {
        self.local_caller().is_some_and(|caller| caller.is_cancelled.load(Ordering::Acquire))
            || self.remote_call().is_some_and(RemoteCall::is_cancelled)
    }

    /// Completes if the caller drops or cancels the call, or loses its session, before its deadline.
    pub(crate) async fn cancelled(&mut self) {
        let deadline = self.deadline();
        let mut caller: Option<&LocalCaller> = None;
        let mut reply = self;
        loop {
            reply = match &mut *reply.to {
                Some(Destination::Local(sender)) => {
                    let Some(LocalCaller { on_cancel, .. }) = caller else {
                        break sender.closed().await;
                    };
                    let mut cancel = pin!(on_cancel.notified());
                    break poll_fn(|task| match sender.poll_closed(task) {
                        Poll::Pending => cancel.as_mut().poll(task),
                        Poll::Ready(()) => Poll::Ready(()),
                    })
                    .await;
                }
                Some(Destination::Remote(remote_call)) => {
                    let back = &remote_call.0.0;
                    break back.peer.cancels.until(back.call, || back.is_cancelled()).await;
                }
                Some(Destination::Attached(attached)) => {
                    caller = Some(&*attached.1);
                    &mut attached.0
                }
                Some(Destination::Deferred(deferred)) => &mut deferred.reply,
                Some(Destination::Returnable(returnable)) => &mut returnable.0,
                Some(Destination::Held(held)) => &mut held.reply,
                None => pending().await,
            };
        }
        if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            pending::<()>().await;
        }
    }
}
