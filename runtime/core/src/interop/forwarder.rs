//! The task that sends a relay's messages in order, and ends the relay with its pid or its node.
//!
//! Every cast that the relay has accepted is either sent or reported as a dead letter.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use ractor::{ActorRef, Message, RpcReplyPort};
use tokio::sync::mpsc;

use super::directory::{Directory, Entry};
use super::work::Work;
use crate::actor::Actor;
use crate::diagnostics::dead_letters::{DeadLetterReason, Recipient};
use crate::error::CastError;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::routing::ref_call::PendingRefCall;
use crate::routing::reference::{Ref, Referable};
use crate::scheduling::BoxFuture;
use crate::scheduling::first::first;

/// How often an open call checks whether its caller has given up, because a port wakes nobody when it closes.
const PORT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The state that a relay shares with its task.
pub(super) struct Forwarder<A: Referable> {
    pub(super) node: Node,
    pub(super) to: Ref<A>,
    pub(super) work: Arc<Work>,
    /// Why nothing more can be sent.
    pub(super) end: OnceLock<ExitReason>,
}

pub(super) enum Outgoing<A: Actor> {
    Cast(A::Message),
    /// Completes when the call has been sent.
    Call(BoxFuture<'static, ()>),
}

/// The port of a call, until the call is answered.
pub(super) struct SharedPort<R>(Mutex<Option<RpcReplyPort<R>>>);

/// Ends the relay if its task is dropped, as in a simulated crash.
struct KillOnDrop<M>(ActorRef<M>);

impl<A: Referable> Forwarder<A> {
    pub(super) fn new(node: Node, to: Ref<A>) -> Arc<Self> {
        Arc::new(Self { node, to, work: Arc::default(), end: OnceLock::new() })
    }

    /// Runs until the relay has exited, and its queue is empty.
    pub(super) fn run<M: Message>(
        self: Arc<Self>,
        inlet: ActorRef<M>,
        queue: mpsc::UnboundedReceiver<Outgoing<A>>,
        directory: Arc<Directory<A, M>>,
        mut entry: Entry,
    ) -> impl Future<Output = ()> + Send {
        let tracked = self.work.track(&self.node);
        let inlet = KillOnDrop(inlet);

        async move {
            let ending = async {
                let reason = self.until_ended().await;
                if reason != ExitReason::NoConnection {
                    directory.note_final(&self.to);
                }
                self.end.get_or_init(|| reason);

                // Unlike a stop, this lets the queued messages pass, so that they are counted.
                let _ = inlet.0.drain();
                pending::<()>().await;
            };
            first(ending, self.forward(queue)).await;

            entry.is_remembered = self.end.get().is_some();
            drop((entry, tracked));
        }
    }

    pub(super) fn report_unsent(&self, method: &str, error: CastError) {
        let to = Recipient { kind: None, name: &self.to.to_string() };
        self.node.report_dead_letter(to, method, &DeadLetterReason::NotSent(error));
    }

    async fn forward(&self, mut queue: mpsc::UnboundedReceiver<Outgoing<A>>) {
        while let Some(outgoing) = queue.recv().await {
            match outgoing {
                Outgoing::Cast(message) => self.cast(message).await,
                Outgoing::Call(sending) if self.end.get().is_none() => sending.await,
                // This drops the port, which fails the call.
                Outgoing::Call(_) => {}
            }
            self.work.finish();
        }
    }

    async fn cast(&self, message: A::Message) {
        let method = A::METHOD_NAMES.get(A::method_index(&message)).copied().unwrap_or_default();
        let sent = match (self.end.get(), self.to.target().fixed_pid::<A>()) {
            (None, _) => self.to.cast_wait(message).await,
            (Some(ExitReason::NoConnection), Some(pid)) => {
                Err(CastError::NoConnection(pid.node().clone()))
            }
            (Some(_), _) => Err(CastError::NoProc),
        };

        if let Err(error) = sent {
            self.report_unsent(method, error);
        }
    }

    /// Waits until the node has shut down, or the pid has exited if the address is one.
    async fn until_ended(&self) -> ExitReason {
        let shut_down = async {
            // The node owns the sender, so this does not fail.
            let _ = self.node.0.is_shut_down.subscribe().wait_for(|is_over| *is_over).await;
            ExitReason::Shutdown
        };

        match self.to.target().fixed_pid::<A>() {
            Some(pid) => first(self.until_gone(pid), shut_down).await,
            None => shut_down.await,
        }
    }

    /// Waits until a pid has exited, or its node cannot be reached. A relay cannot be revived, so it outlasts a reset.
    async fn until_gone(&self, pid: &AnyPid) -> ExitReason {
        loop {
            let reason = self.node.monitor(pid).await.reason;
            if reason != ExitReason::NoConnection || pid.is_local() {
                return reason;
            }

            let peer = self.node.reach(pid.node()).await;
            if !peer.is_ok_and(|peer| peer.instance() == pid.instance()) {
                return reason;
            }
        }
    }
}

impl<M> Drop for KillOnDrop<M> {
    fn drop(&mut self) {
        self.0.kill();
    }
}

impl<R> SharedPort<R> {
    pub(super) fn new(port: RpcReplyPort<R>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(port))))
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|port| !port.is_closed())
    }
}

/// Passes a reply on to ractor's caller. That caller has its own timer, so the port stays open until it gives up.
pub(super) async fn answer<R>(
    node: Node,
    mut pending: PendingRefCall<R>,
    port: Arc<SharedPort<R>>,
) {
    let reply = loop {
        match node.timeout(PORT_CHECK_INTERVAL, &mut pending).await {
            // A failure has been reported already.
            Some(outcome) => break outcome.ok(),
            None if port.is_open() => {}
            None => break None,
        }
    };

    let port = port.0.lock().take();
    if let (Some(port), Some(reply)) = (port, reply) {
        drop(port.send(reply));
    }
}
