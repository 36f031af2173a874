//! A call that waits for room in a full mailbox.
//!
//! It takes its place in the wait list when it is sent, and a task appends it. Later messages stay behind it, so it must
//! not depend on its caller, who may poll it late or never.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::node::Node;
use crate::scheduling::BoxFuture;
use crate::scheduling::first::first;

/// Dropping this withdraws the call, unless it is in the mailbox already.
pub(crate) struct Pushing {
    /// `None` once the call has been appended, refused or withdrawn.
    push: Arc<Mutex<Option<BoxFuture<'static, bool>>>>,
    is_pushed: oneshot::Receiver<bool>,
}

impl Pushing {
    /// `push` returns whether the mailbox has accepted the call.
    pub(crate) fn start(node: &Node, push: BoxFuture<'static, bool>) -> Self {
        let push = Arc::new(Mutex::new(Some(push)));
        let (mut outcome, is_pushed) = oneshot::channel();
        let pushing = Self { push: Arc::clone(&push), is_pushed };

        let poll_push = move |task: &mut Context<'_>| {
            let mut push = push.lock();
            let Some(future) = push.as_mut() else { return Poll::Ready(false) };
            let is_pushed = ready!(future.as_mut().poll(task));
            *push = None;
            Poll::Ready(is_pushed)
        };

        // The first poll takes the call's place in the wait list, before the caller can send anything else.
        if let Poll::Ready(is_pushed) = poll_push(&mut Context::from_waker(Waker::noop())) {
            let _ = outcome.send(is_pushed);
            return pushing;
        }

        node.task(async move {
            let withdrawn = poll_fn(|task| outcome.poll_closed(task).map(|()| false));
            let is_pushed = first(withdrawn, poll_fn(poll_push)).await;
            let _ = outcome.send(is_pushed);
        });
        pushing
    }

    /// Returns whether the mailbox has accepted the call.
    pub(super) fn poll(&mut self, task: &mut Context<'_>) -> Poll<bool> {
        Pin::new(&mut self.is_pushed).poll(task).map(|is_pushed| is_pushed == Ok(true))
    }

    /// Takes the call back. Returns `false` if it no longer waits.
    pub(super) fn withdraw(&self) -> bool {
        let push = self.push.lock().take();
        push.is_some()
    }
}

impl Drop for Pushing {
    fn drop(&mut self) {
        self.withdraw();
    }
}
