#![doc = include_str!("interop/overview.md")]

mod courier;
mod directory;
mod flush;
pub(crate) mod generated;
mod guest;
mod inlet;
mod keeper;
mod lifeline;
mod outbox;
mod port;
mod progress;
mod relay;
mod roster;
mod watch;
mod watched;
mod work;

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};

use ::ractor::{ActorRef, Message};
use tokio::sync::oneshot;

use crate::actor::context::Cx;
use crate::actor::events::Info;
use crate::actor::{Actor, Result};
use crate::error::SpawnError;
use crate::node::Node;
use crate::pid::Pid;
use crate::reason::ExitReason;
use crate::scheduling::BoxFuture;
use guest::Options;

/// The version of the ractor crate that this module supports.
pub use ::ractor;
pub use guest::Guest;
pub use relay::{Protocol, Relay, actor_ref, owning_ref, spawn_linked};
pub use starlings_macros::hosted;

/// Starts a ractor actor, and gives it a pid on this node.
///
/// The actor has no name in ractor, so other ractor actors cannot find it. Its own children and its
/// `handle_supervisor_evt` work as usual. The pid forwards each message to ractor's queue, which has no limit. Other nodes can link to the pid, monitor it and
/// kill it, but they can send only to an actor with [`#[hosted]`](hosted).
///
/// # Errors
/// [`SpawnError::InitFailed`] if `pre_start` fails or panics, [`SpawnError::Timeout`] if it takes longer than 5 s, and
/// [`SpawnError::ShuttingDown`] if the node is shutting down. In each case, neither the ractor actor nor its host
/// exists afterwards.
///
/// # Cancel safety
/// If the future is dropped, both actors are killed as soon as `pre_start` has ended or timed out.
///
/// # Examples
///
/// ```
/// use starlings_runtime::interop::{self, ractor::{Actor, ActorProcessingErr, ActorRef}};
///
/// struct Printer;
///
/// # #[cfg_attr(feature = "async-trait", interop::ractor::async_trait)]
/// impl Actor for Printer {
///     type Msg = String;
///     type State = usize;
///     type Arguments = ();
///
///     async fn pre_start(&self, _: ActorRef<String>, (): ()) -> Result<usize, ActorProcessingErr> {
///         Ok(0)
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # use starlings_runtime::{Incarnation, NodeInstance, internal::builder::NodeParts};
/// # let instance = NodeInstance { node: "a@h".parse()?, incarnation: Incarnation(1) };
/// # let node = NodeParts::new(instance).start();
/// let (pid, printer) = interop::spawn(&node, Printer, ()).await?;
/// node.register("printer", &pid)?;
/// pid.cast("by our way".to_owned())?;
/// printer.cast("by ractor's".to_owned())?;
/// node.kill(&pid);
/// # Ok(()) }
/// ```
pub async fn spawn<T: ractor::Actor>(
    node: &Node,
    actor: T,
    args: T::Arguments,
) -> Result<(Pid<Hosted<T::Msg>>, ActorRef<T::Msg>), SpawnError> {
    let (hand_over, handed) = oneshot::channel();
    let start = HostedStart::new(|cx| {
        Box::pin(async move {
            let options = Options { name: None, register: None, drained: drained() };
            let guest = Guest::start_with(options, actor, args, cx).await?;
            drop(hand_over.send(guest.actor().clone()));
            Ok(Hosted { guest })
        })
    });
    let pid = node.spawn::<Hosted<T::Msg>>(start).await?;
    let no_proc = |_closed| SpawnError::InitFailed(ExitReason::NoProc);
    Ok((pid, handed.await.map_err(no_proc)?))
}

/// Gives a ractor actor that is already running a pid on this node.
///
/// The handlers of such an actor cannot be observed, so a message counts as handled once it is in ractor's queue.
/// The drain of a node therefore does not wait for those messages, and a drain of the pid refuses the actor's casts
/// to itself. Prefer [`spawn`] where you can.
///
/// ractor reports an actor's exit reason only to its supervisor. If the actor has no supervisor, Starlings adds one,
/// and the pid exits with the real reason, except that a panic is reported as `Error`. If the actor has a supervisor,
/// it keeps that supervisor, and the pid exits with a `Custom` reason of the kind `Unknown`.
///
/// # Errors
/// [`SpawnError::InitFailed`] with `NoProc` if the ractor actor has stopped or is stopping, and
/// [`SpawnError::ShuttingDown`] if the node is shutting down. In both cases no pid is created, and the ractor actor is
/// unaffected.
///
/// # Cancel safety
/// If the future is dropped after the pid was created, both the ractor actor and its host are killed.
pub async fn adopt<M: Message>(
    node: &Node,
    actor: ActorRef<M>,
) -> Result<Pid<Hosted<M>>, SpawnError> {
    let start = HostedStart::new(|cx| {
        Box::pin(async move {
            let guest = Guest::adopt(actor, drained(), cx).await?;
            Ok(Hosted { guest })
        })
    });
    node.spawn::<Hosted<M>>(start).await
}

/// The host that [`spawn`] and [`adopt`] give a ractor actor whose messages have the type `M`.
pub struct Hosted<M: Message> {
    guest: Guest<M>,
}

// Released programs may rely on these. Only the actor's own task has a `Hosted`, and drops it after a panic.
impl<M: Message> UnwindSafe for Hosted<M> {}
impl<M: Message> RefUnwindSafe for Hosted<M> {}

/// The argument that starts a [`Hosted`]. It says which ractor actor to spawn or adopt.
pub struct HostedStart<M: Message>(Start<M>);

type Start<M> = Box<dyn FnOnce(&mut Cx<Hosted<M>>) -> BoxFuture<'_, Result<Hosted<M>>> + Send>;

impl<M: Message> HostedStart<M> {
    fn new(
        start: impl FnOnce(&mut Cx<Hosted<M>>) -> BoxFuture<'_, Result<Hosted<M>>> + Send + 'static,
    ) -> Self {
        Self(Box::new(start))
    }
}

/// The exit reason of a [`Hosted`] after ractor's own `drain`.
fn drained() -> ExitReason {
    ExitReason::custom(ExitReason::STOPPED, keeper::DRAINED)
}

impl<M: Message> Actor for Hosted<M> {
    type Args = HostedStart<M>;
    type Message = M;

    /// Like ractor's own queue, the mailbox refuses no message.
    const CAPACITY: usize = u32::MAX as usize;

    async fn init(HostedStart(start): HostedStart<M>, cx: &mut Cx<Self>) -> Result<Self> {
        start(cx).await
    }

    async fn handle(&mut self, message: M, _: &mut Cx<Self>) -> Result<()> {
        // ractor's `drain` handles only what is in ractor's own queue, so nothing may wait in the mailbox.
        // If this fails, the actor has stopped, and the keeper is about to stop the host.
        drop(self.guest.actor().send_message(message));
        Ok(())
    }

    async fn info(&mut self, _: Info, _: &mut Cx<Self>) -> Result<()> {
        Ok(())
    }

    async fn terminate(&mut self, reason: &ExitReason, _: &mut Cx<Self>) {
        if self.guest.is_host_drained() {
            self.guest.stop(reason).await;
        } else {
            self.guest.stop_now(reason).await;
        }
    }
}

impl<M: Message> fmt::Debug for Hosted<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hosted").field(self.guest.actor()).finish()
    }
}

impl<M: Message> fmt::Debug for HostedStart<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HostedStart")
    }
}
