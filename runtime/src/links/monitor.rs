//! Monitors for code outside of actors: a future that resolves to the `Down`.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::actor::awaiting::{Awaited, Callee, Waiting, WakeBy};
use crate::actor::cell::AnyCell;
use crate::actor::events::{Down, Info};
use crate::actor::lifecycle::Core;
use crate::call::reply::RemoteCall;
use crate::error::CallError;
use crate::mailbox::{Fill, Verdict};
use crate::node::Node;
use crate::panics::send_answer;
use crate::pid::AnyPid;
use crate::proto::links::LostMonitors;
use crate::reason::ExitReason;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding::Source;
use crate::remote::delivery::EncodedMessage;
use crate::remote::wire::DrainRequest;
use crate::spawn::Options;

/// A future that resolves when the monitored actor exits or its node is lost. Dropping it cancels the monitor.
///
/// It is cancel safe: you can await it again after any number of timeouts.
#[must_use = "dropping a `Monitor` cancels it: await it to learn of the exit"]
pub struct Monitor {
    listener: DownListener,
    down: oneshot::Receiver<Down>,
    pid: AnyPid,
    waiting: Waiting,
}

/// # Waiting for an actor to exit
impl Node {
    /// Monitors an actor from code that is not an actor. The returned future resolves to a [`Down`] when the actor
    /// exits or its node is lost. Modelled on `erlang:monitor/2`.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/node/monitor.md"))]
    pub fn monitor(&self, pid: &impl AsRef<AnyPid>) -> Monitor {
        let (sender, down) = oneshot::channel();
        let slot = Mutex::new(Some(sender));
        let listener = DownListener::new(self, move |down| {
            if let Some(sender) = slot.lock().take() {
                send_answer(sender, down);
            }
        });
        listener.monitor(pid.as_ref());
        Monitor { listener, down, pid: pid.as_ref().clone(), waiting: Waiting::default() }
    }
}

/// Receives the `Down`s of any number of monitored actors. Dropping it demonitors them.
pub(crate) struct DownListener {
    node: Node,
    cell: Arc<dyn AnyCell>,
    /// The lane of the task that created the listener. Another task may drop the listener, and the resulting demonitor
    /// signals must not overtake the monitor signals.
    lane: LaneKey,
}

impl DownListener {
    /// `on_down` is called on the thread that reports an exit, and must not block.
    pub(crate) fn new(node: &Node, on_down: impl Fn(Down) + Send + Sync + 'static) -> Self {
        let core = |pid| Core::new(pid, || "monitor", &Options::default());
        let cell = node.add_endpoint(|pid| Watcher { core: core(pid), on_down });
        Self { node: node.clone(), cell, lane: LaneKey::of_sender() }
    }

    /// The pid that a monitored spawn needs as its parent, so that this listener gets the `Down`.
    #[cfg(feature = "ractor")]
    pub(crate) fn pid(&self) -> &AnyPid {
        self.cell.core().pid()
    }

    /// Lets the listener outlive the children that are linked to it.
    #[cfg(feature = "ractor")]
    pub(crate) fn trap_exits(&self) {
        let _ = self.cell.core().with_bonds(|bonds| bonds.set_trap_exits(true));
    }

    /// Monitors one more actor, for which exactly one [`Down`] will arrive.
    pub(crate) fn monitor(&self, pid: &AnyPid) {
        self.cell.core().monitor(&self.node, self.lane, &self.node.bind(pid));
    }
}

impl Drop for DownListener {
    fn drop(&mut self) {
        // A linked child would ignore `Normal`, and would then have no parent to exit with.
        let has_child = self.cell.core().read_bonds(|bonds| bonds.links().next().is_some());
        let reason = if has_child == Some(true) { ExitReason::Killed } else { ExitReason::Normal };
        self.node.tear_down(&*self.cell, self.lane, reason);
    }
}

impl fmt::Debug for DownListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DownListener").field(self.cell.core().pid()).finish()
    }
}

impl Future for Monitor {
    type Output = Down;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Down> {
        let Self { listener, down, pid, waiting } = self.get_mut();
        // `listener` keeps the sender alive, so the sender cannot have been dropped unsent.
        if let Poll::Ready(Ok(down)) = Pin::new(down).poll(cx) {
            *waiting = Waiting::default();
            return Poll::Ready(down);
        }
        waiting.on_pending(WakeBy::Waker(cx.waker()), || {
            let local = listener.node.cell_of(pid).map(Callee::Local);
            Some((local.unwrap_or_else(|| Callee::Remote(pid.clone())), Awaited::Exit))
        });
        Poll::Pending
    }
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Monitor").field(self.listener.cell.core().pid()).finish()
    }
}

/// The entry of a [`DownListener`] in the pid table.
struct Watcher<F> {
    core: Core,
    on_down: F,
}

impl<F> fmt::Debug for Watcher<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watcher").field(&self.core).finish()
    }
}

impl<F: Fn(Down) + Send + Sync + 'static> AnyCell for Watcher<F> {
    fn core(&self) -> &Core {
        &self.core
    }

    fn deliver_call(
        &self,
        _: Source<'_>,
        _: ReceiverKey,
        _: EncodedMessage<'_>,
        back: Arc<RemoteCall>,
    ) -> Verdict {
        back.refuse(CallError::NoProc);
        Verdict::Go
    }

    fn deliver_casts(&self, _: Source<'_>, _: ReceiverKey, _: &[EncodedMessage<'_>]) -> Verdict {
        Verdict::Go
    }

    fn deliver_broadcast(&self, _: Source<'_>, _: EncodedMessage<'_>) {}

    fn push_info(&self, info: Info) {
        match info.downcast::<Down>() {
            Ok(down) => {
                let _ = self.core.with_bonds(|bonds| bonds.take_down(down.monitor));
                (self.on_down)(down);
            }
            Err(info) => {
                let Ok(mut lost) = info.downcast::<LostMonitors>() else { return };
                let mut next = || self.core.with_bonds(|bonds| bonds.take_lost(&mut lost));
                while let Ok(Some(down)) = next() {
                    (self.on_down)(down);
                }
            }
        }
    }

    fn is_actor(&self) -> bool {
        false
    }

    fn stop(&self, _: ExitReason) {}

    fn close_mailbox(&self) -> u64 {
        0
    }

    fn drain(&self, _: DrainRequest) {}

    fn fill(&self) -> Fill {
        Fill {
            len: 0,
            bytes: 0,
            handled: 0,
            postponed: 0,
            is_waiting: true,
            dropped: 0,
            capacity: 0,
            oldest: None,
        }
    }
}
