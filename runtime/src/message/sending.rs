//! Sending through a pid: casts, and calls written by hand.
//!
//! A cast to a local actor goes straight into its mailbox. A cast to a remote actor is encoded, and queued for its node.
//!
//! There is one exception. A program can cast to a name with `via.cast(|pid| pid.add(1))`, where `via` is a handle for that name.
//! The closure gets a *redirected* pid, whose casts go to the name's router, so that they reach the actor even if it restarts.

use tokio::task::coop::consume_budget;

use crate::actor::Actor;
use crate::call::Call;
use crate::call::reply::Reply;
use crate::diagnostics::problems::Loss;
use crate::error::CastError;
use crate::message::erased::{ActorType, AnyMessage, Typed};
use crate::message::waiting_for_room::{cast_wait_local, cast_wait_remote};
use crate::pid::{AnyPid, Locality, Pid};
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::LaneKey;
use crate::remote::send_options::SendOptions;
use crate::remote::wire::Header;
use crate::scheduling::task_or_thread::is_thread_killed;

/// # Sending messages
///
/// An actor that is written with `#[actor]` also has a method here for each of its handlers, such as `counter.add(2)`.
impl<A: Actor> Pid<A> {
    /// Sends a one-way message, without waiting.
    ///
    /// The message arrives after everything that the calling actor or task has already sent to the same actor,
    /// regardless of the kind of message or how the actor was addressed.
    ///
    /// Delivery is at most once. `Ok` means that the message is in a local actor's mailbox, or has been queued for
    /// sending to the actor's node. A message to another node is encoded before this method returns.
    ///
    /// # Errors
    /// Any [`CastError`]; the message was not enqueued. Failures on another node are not reported to the sender.
    pub fn cast(&self, message: A::Message) -> Result<(), CastError> {
        if let Some(router) = self.redirect() {
            return router.cast(&mut Typed::<A>::new(message));
        }

        match self.locality() {
            Locality::Local(cell) => cell.push(message),
            Locality::Remote(any) => cast_or_report(any, &Typed::<A>::new(message)),
        }
    }

    /// Sends a one-way message, and waits if the mailbox or the outgoing queue to the actor's node is full
    /// (backpressure).
    ///
    /// [`waiting`](crate::PidExtras::waiting) does the same with the actor's own methods, and can have a timeout. Senders
    /// that wait for the same mailbox are woken in order of arrival, as the actor takes messages out of it.
    ///
    /// There is no time limit. If actors of one node wait for each other in a cycle, the node logs a warning and reports the
    /// problem `WaitCycle`. If an actor waits 30 s for room on another node, the problem is `LongWaitForRoom`.
    ///
    /// # Errors
    /// Any [`CastError`] except `Overloaded`; the message was not enqueued. An actor that would wait for room in its own
    /// mailbox gets `BadMessage` at once.
    ///
    /// # Cancel safety
    /// If the future is dropped early, the message is not sent.
    #[inline]
    pub fn cast_wait(&self, message: A::Message) -> impl Future<Output = Result<(), CastError>> {
        // A redirected pid exists only within a closure that cannot await, so there is no need to check for one.
        self.locality().cast_wait(message)
    }

    /// Builds a call by hand, for actors written without the macro. `make` receives the reply handle, and returns the
    /// message that carries it.
    ///
    /// Such a call reaches local actors only; see [`Call::new`] for the general form.
    pub fn call<R: Send + 'static>(&self, make: impl FnOnce(Reply<R>) -> A::Message) -> Call<A, R> {
        Call::new(self, None, make)
    }
}

impl<A: Actor> Locality<A> {
    /// Implements [`Pid::cast_wait`]: tries to send at once, and waits only if there is no room.
    pub(crate) async fn cast_wait(&self, message: A::Message) -> Result<(), CastError> {
        // A sender that always finds room must still yield from time to time.
        consume_budget().await;
        if is_thread_killed() {
            // The sender is an actor with its own thread, and has been killed. It must yield for the kill to take effect.
            tokio::task::yield_now().await;
        }

        // Nearly all casts find room, and return here. The future that waits is boxed, to keep this one small.
        let waiting = match self {
            Self::Local(cell) => match cell.try_push(message) {
                Ok(()) => return Ok(()),
                Err(message) => cast_wait_local(&**cell, Box::new(Typed::<A>::new(message))),
            },
            Self::Remote(any) => {
                let message = Typed::<A>::new(message);
                match cast_remote(any, &message) {
                    Err(CastError::Overloaded) => cast_wait_remote(any, Box::new(message)),
                    sent => return sent,
                }
            }
        };
        waiting.await
    }
}

/// Sends a cast to another node, and reports it as lost if the queue to that node is full.
pub(crate) fn cast_or_report(to: &AnyPid, message: &dyn AnyMessage) -> Result<(), CastError> {
    match cast_remote(to, message) {
        Ok(()) => Ok(()),
        Err(error) => Err(report_if_full(error, to, message.actor_type())),
    }
}

/// Encodes a cast, and queues it for the actor's node.
///
/// This is not inlined, so that it is compiled once, and its large stack frame does not slow down local casts.
#[inline(never)]
pub(crate) fn cast_remote(to: &AnyPid, message: &dyn AnyMessage) -> Result<(), CastError> {
    if to.is_local() {
        // A pid of this node gets here only if no mailbox was found for it: its actor has exited, or is of another type.
        return Err(CastError::NoProc);
    }

    // A `Peer` is this node's record of another node, and holds the queue to it.
    let peer = to.home();
    let serial = to.serial();
    let wire_method = message.identify(peer)?;

    // A lane is an ordered stream to the peer. Each sender keeps to one, so its messages to an actor stay in order.
    let actor = message.actor_type();
    let lane = LaneKey::of_sender().for_receiver_type(actor);

    peer.send_method(
        SendOptions::cast_to(actor, lane),
        ReceiverKey::of_actor(serial),
        wire_method,
        |method| Header::Cast { to: serial, method },
        &mut |out| message.encode(wire_method.encoding, out),
    )?;
    Ok(())
}

/// Reports `Overloaded` as a problem of the node, and returns the error unchanged.
///
/// The error is passed by value, so that a successful cast copies no result.
#[cold]
#[inline(never)]
fn report_if_full(error: CastError, to: &AnyPid, actor: &ActorType) -> CastError {
    let peer = to.home();
    if error == CastError::Overloaded
        && let Some(this_node) = peer.owner()
    {
        let why = format_args!("sent to {}", peer.instance().node);
        let problem = Loss::SendQueueFull.problem((actor.name)(), &why);
        this_node.report_problem(problem.internal_if(actor.is_built_in));
    }
    error
}
