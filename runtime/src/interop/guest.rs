//! A ractor actor as a field of an ordinary actor, which gives it one message at a time.

use std::any::Any;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ractor::{ActorRef, ActorStatus, Message, RpcReplyPort};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::directory::Directory;
use super::flush::{flush_all_relays, let_siblings_catch_up};
use super::keeper::{Keeper, KeeperGuard};
use super::progress::{Given, Progress};
use super::relay::{Protocol, actor_ref};
use super::watched::{Arguments, Register, Watched};
use super::work::until_idle;
use crate::actor::cell::ActorRecord;
use crate::actor::context::Cx;
use crate::actor::{Actor, Result};
use crate::call::reply::Reply;
use crate::diagnostics::problems::Loss;
use crate::error::{CallError, SpawnError};
use crate::node::Node;
use crate::node::progress::schedule::SHUTDOWN_GRACE;
use crate::proto::retry::POLL_INTERVAL;
use crate::reason::ExitReason;
use crate::routing::reference::{Ref, Referable};
use crate::scheduling::first::first;

/// How long a drain without a known limit lets the actor cast to itself. That of `stop_on_drop` never gets a limit.
const OPEN_DRAIN_MAX: Duration = Duration::from_secs(60);

/// A ractor actor that runs inside an ordinary actor, its *host*.
///
/// The host gives it one message at a time, so the backlog stays in the host's mailbox. Backpressure, drains, failovers and
/// reports therefore work as for any actor. When either of the two exits, so does the other.
///
/// [`#[hosted]`](super::hosted) writes the host of a unit struct. Write your own for a struct with fields, a factory, a message
/// type of another crate, or an actor that needs a name in ractor's registry.
///
/// Messages that the ractor actor receives through its own `ActorRef`, such as `myself`, bypass the mailbox. If they have the
/// same variant as the host's messages, the host mistakes them for its own, and ractor's queue can then hold several of the
/// host's messages. A crash loses that queue.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("guest.md"))]
pub struct Guest<M: Message> {
    actor: ActorRef<M>,
    node: Node,
    host: Arc<dyn ActorRecord>,
    progress: Arc<Progress<M>>,
    keeper: KeeperGuard,
}

/// What distinguishes the ways to start a guest.
pub(super) struct Options<M> {
    pub(super) name: Option<String>,
    pub(super) register: Option<Register<M>>,
    /// The exit reason after ractor's `drain`.
    pub(super) drained: ExitReason,
}

impl<M: Message> Guest<M> {
    /// Starts a ractor actor from the `init` of its host. With a `name`, ractor's `where_is` finds it in this process.
    ///
    /// # Errors
    /// `Error` or `Panic` if `pre_start` fails or panics, and `Error` if ractor's registry already has the name. The ractor
    /// actor does not exist afterwards.
    pub async fn start<T: ractor::Actor<Msg = M>, A: Referable>(
        name: Option<String>,
        actor: T,
        args: T::Arguments,
        cx: &mut Cx<A>,
    ) -> Result<Self> {
        let directory = Directory::<A, M>::of(cx.node());
        let address = Ref::<A>::to(&cx.pid());
        let register: Register<M> = Box::new(move |actor| directory.add_guest(address, actor));
        let options = Options { name, register: Some(register), drained: ExitReason::Normal };
        Self::start_with(options, actor, args, cx).await
    }

    /// Gives the ractor actor a message, and waits until it has been handled.
    ///
    /// # Errors
    /// The exit reason of the ractor actor, if that has exited. Return it from the handler, so that the host exits with it.
    pub async fn cast(&mut self, message: M) -> Result<()> {
        self.progress.on_given(&message);
        // If this fails, the actor is exiting, and `drop` counts the message.
        drop(self.actor.send_message(message));

        let handled = self.progress.until_as_host(|state| match (&state.end, &state.given) {
            (Some(reason), _) => Some(Err(reason.clone())),
            // The next message must stay in the mailbox if the actor is on its way out.
            (None, Given::Handled) if self.actor.get_status() < ActorStatus::Draining => {
                Some(Ok(()))
            }
            // A stop must not wait for the messages that have bypassed the mailbox.
            (None, Given::Queued(_)) if self.host.mailbox().is_stopping() => Some(Ok(())),
            (None, Given::Queued(_) | Given::Running | Given::Handled) => None,
        });
        handled.await
    }

    /// Gives the ractor actor the message that `make` builds around a port, and sends the port's answer to `reply`.
    ///
    /// The actor may answer during its handler or later. If it drops the port, the call fails with `Down`.
    ///
    /// # Errors
    /// The same as for [`Guest::cast`]. The caller then gets `Down` with that reason, unless it has been answered.
    pub async fn call<R: Send + 'static, A: Actor>(
        &mut self,
        make: impl FnOnce(RpcReplyPort<R>) -> M,
        reply: Reply<R>,
        cx: &mut Cx<A>,
    ) -> Result<()> {
        let (port, mut answer) = oneshot::channel();
        let message = make(port.into());

        let mut unanswered = Some(reply);
        let answering = async {
            if let Ok(value) = (&mut answer).await
                && let Some(reply) = unanswered.take()
            {
                reply.send(value);
            }
            std::future::pending().await
        };
        let handled = first(answering, self.cast(message)).await;

        let Some(reply) = unanswered else { return handled };
        // On another thread, the actor may have answered since the port was last polled.
        match answer.try_recv() {
            Ok(value) => reply.send(value),
            Err(error) if handled.is_ok() => {
                let is_open = error == oneshot::error::TryRecvError::Empty;
                let answer = if is_open { Some(answer) } else { None };
                let progress = Arc::clone(&self.progress);
                cx.task(answer_later(reply, answer, self.actor.clone(), progress));
            }
            Err(_) => {}
        }
        handled
    }

    /// Stops the ractor actor from the `terminate` of its host, and waits until `post_stop` has run. Without this, the ractor
    /// actor is killed when its host exits.
    ///
    /// The actor first handles its casts to itself, for at most half of the time that the host has left, or nine tenths of that of a
    /// [`Node::drain`], up to a minute. If it fails meanwhile, or in
    /// `post_stop`, the host exits with that failure instead of `reason`. It gets no such time if an [`owning_ref`](super::owning_ref)
    /// stops or drains it.
    pub async fn stop(&mut self, reason: &ExitReason) {
        if self.progress.has_exited() {
            return;
        }

        // ractor's `drain` refuses the actor's casts to itself, so the actor gets time for those first.
        let quiet = until_idle(vec![Arc::clone(&self.progress.work)]);
        let is_owned = || self.host.core().is_stopped_by_owning_ref();
        let owner_asks = self.progress.until(|_| if is_owned() { Some(false) } else { None });
        let is_quiet = first(owner_asks, self.settle(quiet)).await;

        if is_quiet || self.is_host_drained() {
            self.progress.is_draining.store(true, Ordering::Release);
            let _ = self.actor.drain();
        } else {
            if !is_owned() {
                let why = "the ractor actor was still busy when it had to stop, so any messages in its own queue are lost";
                let about = self.host.core().type_name();
                self.node.report_problem(Loss::Discarded.problem(about, &why));
            }
            self.actor.stop(Some(reason.to_string()));
        }

        let end = self.exited().await;
        let is_drained_by_owner = is_owned() && self.is_host_drained();
        if is_drained_by_owner {
            // The owner may next drain an actor that this one has cast to.
            flush_all_relays(&self.node).await;
        }
        let_siblings_catch_up(&self.node).await;

        // The actor may have stopped itself in its last handler, just as the host found its mailbox empty.
        let has_own_reason = is_drained_by_owner && end != ExitReason::Normal;
        let has_failed = matches!(end, ExitReason::Error(_) | ExitReason::Panic(_));
        if (has_failed || has_own_reason) && end != *reason {
            self.host.core().kill(end);
        }
    }

    /// Returns the `ActorRef` for an address that has arrived in a message: `myself` if it is the host's own pid, and otherwise the
    /// result of [`actor_ref`], even on the same node. See [`Relay::address_of`](super::Relay::address_of).
    ///
    /// # Errors
    /// [`SpawnError::ShuttingDown`] if the node has shut down.
    pub async fn received<N: Protocol>(
        &self,
        address: Ref<N::Host>,
    ) -> Result<ActorRef<N>, SpawnError> {
        if address.target().fixed_pid::<N::Host>() == Some(self.host.core().pid())
            && let Some(myself) = (&self.actor as &dyn Any).downcast_ref::<ActorRef<N>>()
        {
            return Ok(myself.clone());
        }
        actor_ref(&self.node, None, address).await
    }

    /// The ractor actor's own address. Its messages bypass the host's mailbox.
    #[must_use]
    pub fn actor(&self) -> &ActorRef<M> {
        &self.actor
    }

    pub(super) async fn start_with<T: ractor::Actor<Msg = M>, A: Actor>(
        options: Options<M>,
        actor: T,
        args: T::Arguments,
        cx: &mut Cx<A>,
    ) -> Result<Self> {
        let Options { name, register, drained } = options;
        let (node, progress) = (cx.node().clone(), Progress::new());
        let keeper = start_keeper(&progress, drained, cx).await?;
        cx.cell().activity.add_guest(Arc::<Progress<M>>::downgrade(&progress));

        let watched =
            Watched::new(actor, node.clone(), cx.cell(), Arc::clone(&progress), keeper.0.clone());
        let args = Arguments { own: args, register };
        let spawned = ractor::Actor::spawn_linked(name, watched, args, keeper.0.get_cell()).await;
        let (actor, _task) = spawned.map_err(|error| progress.reason_of_start(error))?;
        Ok(Self { actor, node, host: cx.cell(), progress, keeper })
    }

    /// Takes a running actor. Its handlers cannot be observed, so `cast` and `call` would never return.
    pub(super) async fn adopt<A: Actor>(
        actor: ActorRef<M>,
        drained: ExitReason,
        cx: &mut Cx<A>,
    ) -> Result<Self> {
        let (node, progress) = (cx.node().clone(), Progress::new());
        let keeper = start_keeper(&progress, drained, cx).await?;
        keeper.watch(&node, &actor.get_cell())?;
        Ok(Self { actor, node, host: cx.cell(), progress, keeper })
    }

    /// Stops the ractor actor after its current message.
    pub(super) async fn stop_now(&mut self, reason: &ExitReason) {
        self.actor.stop(Some(reason.to_string()));
        self.exited().await;
    }

    pub(super) fn is_host_drained(&self) -> bool {
        self.host.mailbox().is_drained()
    }

    /// If this takes too long, whoever is stopping the host kills it.
    async fn exited(&self) -> ExitReason {
        // Without a timeout, `wait` cannot fail.
        let _ = self.actor.wait(None).await;
        // The keeper gets no event if the program has given the actor another supervisor.
        let _ = self.keeper.0.cast(());
        self.progress.until(|state| state.end.clone()).await
    }

    /// Waits for `quiet` while the stop has time for that. Returns whether it has completed.
    async fn settle(&self, quiet: impl Future<Output = ()>) -> bool {
        let core = self.host.core();
        let mut quiet = pin!(quiet);

        // `Node::drain` makes its limit known only when nine tenths of its time have passed.
        let has_remote_supervisor =
            core.has_supervisor() && core.parent().is_some_and(|parent| !parent.is_local());
        if self.is_host_drained() && !has_remote_supervisor {
            let began = Instant::now();
            while core.finish_by().is_none() {
                if self.node.timeout(POLL_INTERVAL, &mut quiet).await.is_some() {
                    return true;
                }
                if began.elapsed() >= OPEN_DRAIN_MAX {
                    return false;
                }
            }
        }

        core.limit_stop_by_default();
        let time_left = match core.finish_by() {
            Some(end) => end.saturating_duration_since(Instant::now()),
            None => SHUTDOWN_GRACE,
        };
        // The other half stays for the last handler and `post_stop`.
        self.node.timeout(self.node.grace_period(time_left / 2), quiet).await.is_some()
    }
}

impl<M: Message> Drop for Guest<M> {
    /// Ensures that the ractor actor does not outlive its host, however the host exits.
    fn drop(&mut self) {
        self.actor.kill();

        if self.progress.is_queued() {
            let why = "the ractor actor exited before it had begun the message";
            let about = self.host.core().type_name();
            self.node.report_problem(Loss::Discarded.problem(about, &why));
        }
    }
}

impl<M: Message> fmt::Debug for Guest<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Guest").field(&self.actor).finish()
    }
}

fn start_keeper<M: Message, A: Actor>(
    progress: &Arc<Progress<M>>,
    drained: ExitReason,
    cx: &Cx<A>,
) -> impl Future<Output = Result<KeeperGuard>> + use<M, A> {
    let (node, host) = (cx.node().clone(), cx.pid().into());
    Keeper { node, host, progress: Arc::clone(progress), drained }.start()
}

/// Answers a call whose handler has returned. `answer` is `None` if the port is known to be dropped.
async fn answer_later<M: Message, R: Send + 'static>(
    mut reply: Reply<R>,
    answer: Option<oneshot::Receiver<R>>,
    actor: ActorRef<M>,
    progress: Arc<Progress<M>>,
) {
    if let Some(answer) = answer {
        let given_up = async {
            reply.cancelled().await;
            None
        };
        match first(async { Some(answer.await) }, given_up).await {
            Some(Ok(value)) => return reply.send(value),
            // Dropping the receiver closes the port, which the actor can see.
            None => return reply.fail(CallError::Timeout),
            Some(Err(_dropped)) => {}
        }
    }

    // A failing actor drops its ports too. This wait then never ends, and the host's exit gives the caller the real reason.
    let begun = progress.work.begun();
    let has_survived =
        || progress.work.finished() >= begun && actor.get_status() < ActorStatus::Stopping;
    progress.until(|_| if has_survived() { Some(()) } else { None }).await;

    let why = "the ractor actor has dropped its `RpcReplyPort` without an answer";
    reply.fail(CallError::Down(ExitReason::error(why)));
}
