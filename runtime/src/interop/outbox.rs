//! Sends a relay's messages in order.
//!
//! The relay's own task sends a message if it can do so at once. It never waits, so what has to wait is in a *backlog* that can
//! be measured and counted. A second task exists only while there is a backlog. Every cast that the relay has taken is either
//! sent or reported as a dead letter.

use std::any::type_name;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::coop::unconstrained;

use super::directory::Entry;
use super::lifeline::Lifeline;
use super::roster::Listed;
use super::watch::Watch;
use crate::actor::Actor;
use crate::diagnostics::dead_letters::{DeadLetterReason, Recipient};
use crate::diagnostics::problems::Problem;
use crate::error::CastError;
use crate::node::Node;
use crate::node::tasks::NODE_TASK;
use crate::panics::catch_panic;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::carrier::LaneKey;
use crate::routing::reference::{Ref, Referable};
use crate::scheduling::BoxFuture;

/// A backlog is reported each time that it reaches a multiple of this many messages. An actor that keeps up leaves a few
/// hundred at most.
const BACKLOG_STEP: usize = 10_000;

/// It outlives its relay until the backlog has been sent.
pub(super) struct Outbox<A: Referable> {
    pub(super) node: Node,
    pub(super) to: Ref<A>,
    pub(super) lifeline: Arc<Lifeline>,
    /// The messages behind the one that is waiting. `None` if there is no backlog.
    backlog: Mutex<Option<VecDeque<Outgoing<A>>>>,
    pub(super) entry: OnceLock<Entry>,
    pub(super) listed: OnceLock<Listed>,
    /// Monitors the address if that is a pid.
    pub(super) watch: OnceLock<Watch<A>>,
}

/// An outbox without its message type.
pub(super) trait AnyOutbox: Send + Sync {
    fn lifeline(&self) -> &Arc<Lifeline>;

    /// The address, if that is a pid.
    fn pid(&self) -> Option<&AnyPid>;

    /// The pid, if it is a child of `spawn_linked` on another node.
    fn remote_child(&self) -> Option<&AnyPid>;

    fn backlog_length(&self) -> usize;

    /// The result completes when the present backlog has been sent, whatever is added to it later.
    fn mark_backlog(&self) -> BoxFuture<'static, ()>;
}

pub(super) enum Outgoing<A: Actor> {
    Cast(A::Message),
    /// Completes when the call has been sent.
    Call(BoxFuture<'static, ()>),
}

impl<A: Referable> Outbox<A> {
    pub(super) fn new(node: Node, to: Ref<A>) -> Arc<Self> {
        Arc::new(Self {
            node,
            to,
            lifeline: Arc::default(),
            backlog: Mutex::new(None),
            entry: OnceLock::new(),
            listed: OnceLock::new(),
            watch: OnceLock::new(),
        })
    }

    /// Sends a message, or adds it to the backlog. Only the relay's task calls this.
    pub(super) fn push(self: &Arc<Self>, message: Outgoing<A>) {
        let mut backlog = self.backlog.lock();
        if let Some(queue) = &mut *backlog {
            queue.push_back(message);
            let length = queue.len();
            drop(backlog);

            if length.is_multiple_of(BACKLOG_STEP) {
                self.report_backlog(length);
            }
            return;
        }
        drop(backlog);

        let mut sending = self.send(message);
        let mut at_once = unconstrained(poll_fn(|task| self.poll_sending(&mut sending, task)));
        // A drain follows what the tasks of its node send.
        let sent = NODE_TASK.sync_scope(None, || {
            Pin::new(&mut at_once).poll(&mut Context::from_waker(Waker::noop()))
        });

        if sent.is_pending() {
            *self.backlog.lock() = Some(VecDeque::new());
            self.lifeline.set_backlog(true);
            let backlog = Arc::clone(self).send_backlog(sending);
            self.node.run(LaneKey::of_sender().lend_to(backlog));
        }
    }

    pub(super) fn report_unsent(&self, method: &str, error: CastError) {
        let to = Recipient { kind: None, name: &self.to.to_string() };
        self.node.report_dead_letter(to, method, &DeadLetterReason::NotSent(error));
    }

    pub(super) fn report_panic(&self, panic: &ExitReason) {
        self.report_unsent("", CastError::BadMessage(panic.to_string()));
    }

    async fn send_backlog(self: Arc<Self>, mut sending: BoxFuture<'static, ()>) {
        loop {
            poll_fn(|task| self.poll_sending(&mut sending, task)).await;
            let Some(next) = self.take_next() else { return };
            sending = self.send(next);
        }
    }

    /// Takes the next message of the backlog. If there is none, the relay's task sends again.
    fn take_next(&self) -> Option<Outgoing<A>> {
        let mut backlog = self.backlog.lock();
        let next = backlog.as_mut()?.pop_front();
        if next.is_none() {
            *backlog = None;
            self.lifeline.set_backlog(false);
        }
        next
    }

    fn send(self: &Arc<Self>, message: Outgoing<A>) -> BoxFuture<'static, ()> {
        match message {
            Outgoing::Cast(message) => Box::pin(Arc::clone(self).cast(message)),
            Outgoing::Call(sending) if self.lifeline.end().is_none() => sending,
            // This drops the port, which fails the call.
            Outgoing::Call(_) => Box::pin(async {}),
        }
    }

    /// Encoding a message runs the program's code, whose panic must not end the relay for all its holders.
    fn poll_sending(
        &self,
        sending: &mut BoxFuture<'static, ()>,
        task: &mut Context<'_>,
    ) -> Poll<()> {
        catch_panic(|| sending.as_mut().poll(task)).unwrap_or_else(|panic| {
            self.report_panic(&panic);
            Poll::Ready(())
        })
    }

    async fn cast(self: Arc<Self>, message: A::Message) {
        let method = A::method_index(&message);
        let sent = match self.lifeline.end() {
            None => self.to.target().cast_wait::<A>(message).await,
            Some(end) => Err(self.error_after(end)),
        };

        if let Err(error) = sent {
            self.report_unsent(A::METHOD_NAMES.get(method).copied().unwrap_or_default(), error);
        }
    }

    fn error_after(&self, end: &ExitReason) -> CastError {
        match (end, self.pid()) {
            (ExitReason::NoConnection, Some(pid)) => CastError::NoConnection(pid.node().clone()),
            _ => CastError::NoProc,
        }
    }

    fn report_backlog(&self, length: usize) {
        let why = format_args!("{length} messages are waiting for {}", self.to);
        let problem = Problem::error("RactorBacklog", type_name::<A>(), &why);
        self.node.report_problem(problem.described(
            "an `ActorRef` gets messages faster than its actor handles them: send less, or use `waiting()` on the `Ref`",
        ));
    }
}

impl<A: Referable> AnyOutbox for Outbox<A> {
    fn lifeline(&self) -> &Arc<Lifeline> {
        &self.lifeline
    }

    fn pid(&self) -> Option<&AnyPid> {
        self.to.target().fixed_pid::<A>()
    }

    fn remote_child(&self) -> Option<&AnyPid> {
        if self.watch.get()?.is_linked { self.pid() } else { None }
    }

    fn backlog_length(&self) -> usize {
        self.backlog.lock().as_ref().map_or(0, VecDeque::len)
    }

    fn mark_backlog(&self) -> BoxFuture<'static, ()> {
        let (mark, dropped) = oneshot::channel::<()>();
        if let Some(queue) = &mut *self.backlog.lock() {
            // The mark waits like a call that sends nothing.
            queue.push_back(Outgoing::Call(Box::pin(async move { drop(mark) })));
        }
        Box::pin(async move { drop(dropped.await) })
    }
}

impl<A: Referable> Drop for Outbox<A> {
    fn drop(&mut self) {
        if let Some(entry) = self.entry.get_mut()
            && self.lifeline.end().is_some()
        {
            entry.is_remembered = true;
        }
    }
}
