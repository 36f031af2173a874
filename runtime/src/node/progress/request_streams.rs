//! Ends the streams that the program's request handlers read, so that its server can stop before the node drains.
//!
//! A stream ends unless its reader belongs to the node: an actor, its task, a job, or a `Node::task`. Where it was opened does
//! not matter, because actors and handlers pass streams to each other.
//!
//! An HTTP server stops before the node, but waits for its streaming responses, whose streams would end only with the
//! node. The stream of a streaming call is not ended, since its reader could not tell that from a complete reply.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};

use tokio::sync::futures::OwnedNotified;
use tokio::sync::{Notify, watch};

use crate::node::Node;
use crate::node::progress::Phase;
use crate::node::tasks::NODE_TASK;
use crate::scheduling::running::current_actor;

#[derive(Default)]
pub(crate) struct Requests {
    have_ended: AtomicBool,
    on_end: Arc<Notify>,
    /// Has a receiver while the program's requests are under way during a drain.
    pub(crate) under_way: watch::Sender<()>,
}

impl Requests {
    pub(crate) async fn until_finished(&self) {
        self.under_way.closed().await;
    }
}

/// The part of an endless stream that notices `Node::end_requests`.
#[derive(Debug, Default)]
pub struct RequestEnd(Option<(Waker, Pin<Box<OwnedNotified>>)>);

impl RequestEnd {
    /// Whether the stream must end for the reader that is polling it. If not, that reader is woken when it must.
    pub fn is_due(&mut self, node: &Node, context: &mut Context<'_>) -> bool {
        if current_actor().is_some() || NODE_TASK.try_with(|_| ()).is_ok() {
            return false;
        }
        // All streams of the node share the lock of `on_end`, so only a new reader takes it.
        if !self.0.as_ref().is_some_and(|(waker, _)| waker.will_wake(context.waker())) {
            let mut notified = Box::pin(Arc::clone(&node.0.requests.on_end).notified_owned());
            let _ = notified.as_mut().poll(context);
            self.0 = Some((context.waker().clone(), notified));
        }
        node.0.requests.have_ended.load(Ordering::SeqCst)
    }
}

impl Node {
    /// Whether the shutdown has begun, and the program's requests, which may need new jobs, actors or functions, have finished.
    /// From the phase `latest` on, requests no longer count.
    #[must_use]
    pub(crate) fn is_past_requests(&self, latest: Phase) -> bool {
        self.is_leaving()
            && (self.0.requests.under_way.is_closed() || self.0.progress.has_reached(latest))
    }

    /// Ends the subscriptions of topics, and the streams of changes to presence, tables and caches, unless an actor, its task, a
    /// job or a [`Node::task`] reads them. Those that are opened later end at once.
    ///
    /// Call it when the program's server is to stop, which would otherwise wait for its streaming responses forever. It is the
    /// first phase of a shutdown, but does not begin one, and [`Node::shutdown`] does not run it. Further calls do nothing.
    pub(crate) fn end_requests(&self) {
        self.0.requests.have_ended.store(true, Ordering::SeqCst);
        self.0.requests.on_end.notify_waiters();
    }
}
