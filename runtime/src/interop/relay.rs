//! A plain `ActorRef` for any `Ref`. It is a local ractor actor, a *relay*, that converts its messages and sends them on.
//!
//! A relay is no actor of the node, because it must still send what the last `post_stop` of a shutdown casts.
//!
//! An owning relay is a form of its own, because a node shares the relay of `actor_ref`, whereas a ractor actor has one
//! supervisor. Only the actor's `post_stop` has a time limit, on the host's node, because a limit at the relay would also
//! cut off a long backlog. No form links an existing pid to a supervisor, because a monitor that follows the spawn misses
//! an early exit.

use std::any::type_name;
use std::fmt;
use std::sync::Arc;

use ractor::{ActorCell, ActorRef, ActorRuntime, Message, RpcReplyPort, SpawnErr};
use tokio::task::JoinHandle;

use super::directory::{Directory, Found};
use super::inlet::Inlet;
use super::outbox::{Outbox, Outgoing};
use super::port::send_call;
use super::watch::{signal_until_gone, spawn_watched};
use crate::actor::Actor;
use crate::error::{CastError, SpawnError};
use crate::links::signal::Signal;
use crate::node::Node;
use crate::pid::Pid;
use crate::reason::ExitReason;
use crate::routing::ref_call::RefCall;
use crate::routing::reference::{Ref, Referable};
use crate::spawn::Spawn;

/// A ractor message type that has a host, so that [`actor_ref`] works for it. [`#[hosted]`](super::hosted) implements this.
///
/// To implement it for a host of your own, convert each variant to a message of the host, as [`Guest`](super::Guest) shows.
#[diagnostic::on_unimplemented(
    message = "put `#[interop::hosted(..)]` on `{Self}`, or mark the variant that holds its `ActorRef` as `#[local]`",
    label = "only the `ActorRef` of a hosted actor works on other nodes"
)]
pub trait Protocol: Message {
    /// The actor type that hosts the ractor actor.
    type Host: Referable;

    /// Passes the message to [`Relay::cast`] or [`Relay::call`].
    ///
    /// # Errors
    /// The error of [`Relay::address_of`]. The message is then reported as a dead letter.
    fn relay(self, relay: &Relay<Self>) -> Result<(), CastError>;
}

/// The sending side of an [`actor_ref`]. Messages leave in the order in which they are passed to it.
pub struct Relay<M: Protocol> {
    pub(super) outbox: Arc<Outbox<M::Host>>,
}

/// A relay that ractor is starting.
struct Starting<M> {
    actor: ActorRef<M>,
    task: JoinHandle<Result<JoinHandle<()>, SpawnErr>>,
}

/// Returns a plain ractor `ActorRef` for a hosted actor on any node. With a `name`, ractor's `where_is` finds it in this process.
///
/// It works with `cast!`, `call!` and `call_t!`, and follows the `Ref` through restarts and failovers. For a pid, pass
/// `Ref::to(&pid)`.
///
/// - **A cast** never waits, so the backlog for a slow actor grows on this node without a limit, as it does in ractor. A large
///   one is reported as the problem `RactorBacklog`. For backpressure, use `waiting()` on the `Ref` instead. A cast that
///   cannot be sent becomes a [dead letter](Node::dead_letters).
/// - **A call** waits behind the earlier casts, and then up to 10 s for an instance. It is handled even if its port has closed. If
///   the instance exits before it begins the call, the next one gets it, unless its caller has waited and given up. So a caller
///   that sends more without waiting may see it handled late. If the call fails, ractor reports a dropped port, and the node's
///   report `problems` has the cause.
/// - **The `ActorRef` of a pid** exits when that pid exits, or when its node is lost and a new connection fails. A ractor supervisor
///   that it is linked to gets `ActorTerminated` with the text of the actor's `stop`. After a failure or a kill, it gets
///   `ActorFailed` with the [`ExitReason`] as its text.
/// - **A supervision event**, such as the exit of a child that is linked under the `ActorRef`, reaches the actor if the address is a
///   pid on this node. Otherwise it is reported as the problem `RactorEvent`.
///
/// The result is a local ractor actor, a *relay*. Without a `name`, all calls for one address return the same relay. It runs
/// until it is stopped or the node has shut down, even if it is dropped. Stopping it does not stop the hosted actor, but
/// ends the relay for all its users. Prefer ractor's `drain` to its `stop`, which discards the latest casts without a count.
/// To stop or supervise the actor itself, use [`owning_ref`].
///
/// # Errors
/// [`SpawnError::NameTaken`] if ractor's registry already has the name, and [`SpawnError::ShuttingDown`] if the node has shut
/// down.
pub async fn actor_ref<M: Protocol>(
    node: &Node,
    name: Option<String>,
    to: Ref<M::Host>,
) -> Result<ActorRef<M>, SpawnError> {
    if node.is_released() {
        return Err(SpawnError::ShuttingDown);
    }

    let directory = Directory::<M::Host, M>::of(node);
    if name.is_none()
        && let Some(known) = directory.relay_to(&to)
    {
        return Ok(known);
    }

    let outbox = Outbox::new(node.clone(), to.clone());
    let inlet = Inlet { relay: Relay::<M> { outbox: Arc::clone(&outbox) }, owned: None };
    let starting = start(name, inlet, None)?;
    let Found { actor, entry } = directory.add_relay(&to, &starting.actor);
    let Some(entry) = entry else {
        starting.actor.kill();
        return Ok(actor);
    };
    outbox.entry.get_or_init(|| entry);

    // ractor does not start an actor that has been drained, so the caller must not come first.
    drop(starting.task.await);
    Ok(actor)
}

/// Returns an `ActorRef` that stands for one hosted actor on any node, so that ractor code can stop and supervise that actor.
///
/// Messages travel as for [`actor_ref`], but each call returns a new relay. With a `name`, ractor's `where_is` finds it in this
/// process. To start an actor under a ractor supervisor, use [`spawn_linked`], which cannot miss an early exit.
///
/// | On the `ActorRef` | The actor | Its pid exits with |
/// |---|---|---|
/// | `stop` | finishes its current message, and runs `post_stop` | `Normal` |
/// | `drain` | handles the messages that were sent before, and runs `post_stop` | `Normal` |
/// | `kill`, or the exit of its ractor supervisor | is killed | `Killed` |
///
/// `stop_and_wait` and `drain_and_wait` return after `post_stop`, which fails if it takes longer than 30 s. `kill_and_wait` returns
/// before the kill has reached the actor. Once a drain has begun, only `kill` cuts it short, and `stop_and_wait` returns an error.
///
/// A drain also follows the casts to this node's other `ActorRef`s of the pid. It ends when the actor's own casts through `ActorRef`s of pids
/// have arrived, so you can drain a pipeline stage by stage. For that, the actor's node flushes all its relays, and gives up on one
/// whose backlog has not shrunk for 30 s.
///
/// The `ActorRef` exits when the actor does, and its supervisor gets the event that it would get in ractor, without the actor's
/// state. If the actor's node is lost, that event is `ActorFailed` with the text `NoConnection`, and the actor may still be
/// running. The actor also keeps running if this node shuts down or crashes, or if the `ActorRef` is dropped.
///
/// With ractor's feature `monitors`, a monitor of the `ActorRef` can get an `ActorTerminated` with the text `"Drained"` when the actor
/// stops itself, after the event that the supervisor gets.
///
/// # Differences from ractor
///
/// - The `ActorRef` does not own the actor after it has travelled in a message, even on the same node, so the receiver cannot
///   stop the actor with it.
/// - [`spawn_linked`] takes the name after `pre_start`, and the supervisor gets `ActorStarted` even if `post_start` fails.
/// - Once a stop or a drain has begun, the status is `Stopping`, and ractor's registry and groups no longer have the `ActorRef`.
/// - After a `stop`, the exit of the supervisor kills the actor even in `post_stop`.
/// - A drain can overtake casts that were sent to the actor's name or key. It can also overtake casts from a node other than
///   the owner's, unless their sender was drained first.
/// - If a drain gives up on a backlog, a later drain of that backlog's receiver can overtake those casts.
/// - A drain accepts the actor's casts to itself until the host's mailbox is empty.
/// - An answer that a task of the actor sends after the actor's exit is lost.
/// - `ActorTerminated` has no text if the actor has drained itself, or has stopped with `"normal"`, or if another owner has
///   stopped it. It says `"Drained"` if the actor stops without a text during a drain. `ActorFailed` holds only the text of
///   the error.
/// - `get_children` and `stop_children` do not see the actor's own children.
/// - The supervision events of a child that is linked under the `ActorRef` reach the actor only on the same node. Otherwise
///   they are reported as the problem `RactorEvent`. Link children to `myself`.
///
/// # Errors
/// The same as for [`actor_ref`]. The actor is then unaffected.
pub async fn owning_ref<M: Protocol>(
    node: &Node,
    name: Option<String>,
    pid: &Pid<M::Host>,
) -> Result<ActorRef<M>, SpawnError> {
    let pid = node.pid::<M::Host>(pid.any());
    own(Outbox::new(node.clone(), Ref::to(&pid)), name, &pid, None).await
}

/// Spawns a hosted actor on any node as the child of a ractor supervisor, like ractor's `spawn_linked`.
///
/// Returns the actor's pid, and an `ActorRef` like that of [`owning_ref`]. The supervisor gets `ActorStarted`, and then the actor's
/// exit with its own reason, however early that comes. The supervisor replaces any parent that `spawn` has.
///
/// Unlike with `owning_ref`, an actor on another node does not outlive this one. When this node shuts down, the actor has 5 s to
/// stop, in which it first handles its queued messages if this node drains. When the two nodes lose each other, the actor is killed,
/// and the supervisor gets `ActorFailed` with the text `NoConnection`.
///
/// # Errors
/// The error of `spawn`, those of [`actor_ref`], and [`SpawnError::InitFailed`] if the supervisor is exiting. No actor is left
/// running. If the name is taken already, none is started.
///
/// # Cancel safety
/// If the future is dropped, the actor is either killed or becomes the supervisor's child.
pub async fn spawn_linked<M: Protocol>(
    name: Option<String>,
    spawn: Spawn<M::Host>,
    supervisor: ActorCell,
) -> Result<(Pid<M::Host>, ActorRef<M>), SpawnError> {
    if let Some(name) = &name
        && ractor::registry::where_is(name).is_some()
    {
        return Err(SpawnError::NameTaken(name.clone()));
    }

    let node = spawn.node.clone();
    let (pid, watch) = spawn_watched::<M>(spawn).await?;
    let outbox = Outbox::new(node.clone(), Ref::to(&pid));
    outbox.watch.get_or_init(|| watch);

    match own(outbox, name, &pid, Some(supervisor)).await {
        Ok(actor) => Ok((pid, actor)),
        Err(error) => {
            signal_until_gone(&node, pid.any(), &[Signal::Kill]).await;
            Err(error)
        }
    }
}

async fn own<M: Protocol>(
    outbox: Arc<Outbox<M::Host>>,
    name: Option<String>,
    pid: &Pid<M::Host>,
    supervisor: Option<ActorCell>,
) -> Result<ActorRef<M>, SpawnError> {
    let node = &outbox.node;
    if node.is_released() {
        return Err(SpawnError::ShuttingDown);
    }

    let relay = Relay::<M> { outbox: Arc::clone(&outbox) };
    let inlet = Inlet { relay, owned: Some(pid.any().clone()) };
    let Starting { actor, task } = start(name, inlet, supervisor)?;

    let directory = Directory::<M::Host, M>::of(node);
    outbox.entry.get_or_init(|| directory.add_owner(outbox.to.clone(), &actor));
    match task.await {
        Ok(Ok(_running)) => Ok(actor),
        Ok(Err(error)) => Err(SpawnError::InitFailed(ExitReason::error(error))),
        Err(_runtime_dropped) => Err(SpawnError::ShuttingDown),
    }
}

/// Starts a relay on the runtime of its node, which may outlive that of the caller.
fn start<M: Protocol>(
    name: Option<String>,
    inlet: Inlet<M>,
    supervisor: Option<ActorCell>,
) -> Result<Starting<M>, SpawnError> {
    let node = inlet.relay.outbox.node.clone();
    let _runtime = node.platform().runtime().enter();
    let spawned = match supervisor {
        Some(supervisor) => ActorRuntime::spawn_linked_instant(name.clone(), inlet, (), supervisor),
        None => ActorRuntime::spawn_instant(name.clone(), inlet, ()),
    };

    let Ok((actor, task)) = spawned else {
        return Err(SpawnError::NameTaken(name.unwrap_or_default()));
    };
    Ok(Starting { actor, task })
}

impl<M: Protocol> Relay<M> {
    /// Sends a cast to the host, or queues it.
    pub fn cast(&self, message: <M::Host as Actor>::Message) {
        self.outbox.push(Outgoing::Cast(message));
    }

    /// Sends or queues the call that `make` builds, and sends its reply to `port`. If the call fails, the port is dropped.
    pub fn call<R: Send + 'static>(
        &self,
        port: RpcReplyPort<R>,
        make: impl FnOnce(&Ref<M::Host>) -> RefCall<M::Host, R>,
    ) {
        let Outbox { node, to, .. } = &*self.outbox;
        let has_successors = to.target().fixed_pid::<M::Host>().is_none();
        let sending = send_call(node.clone(), make(to), port, has_successors);
        self.outbox.push(Outgoing::Call(Box::pin(sending)));
    }

    /// Returns the address under which an `ActorRef` in a message travels. The host converts it back with
    /// [`Guest::received`](super::Guest::received).
    ///
    /// # Errors
    /// `BadMessage` unless the `ActorRef` is that of a hosted actor on this node, or comes from [`actor_ref`], [`owning_ref`] or a message.
    pub fn address_of<N: Protocol>(&self, actor: &ActorRef<N>) -> Result<Ref<N::Host>, CastError> {
        let directory = Directory::<N::Host, N>::of(&self.outbox.node);
        directory.address_of(actor).ok_or_else(|| {
            CastError::BadMessage(format!(
                "start the actor as `{}` instead of with ractor's `spawn`, or mark the variant `#[local]`: the message holds an \
                 `ActorRef` that is not that of a hosted actor, or whose actor has been gone for long",
                type_name::<N::Host>()
            ))
        })
    }
}

impl<M: Protocol> fmt::Debug for Relay<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Relay").field(&self.outbox.to).finish()
    }
}
