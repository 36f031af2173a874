//! Sending through a pid: casts, and calls written by hand.
//!
//! A remote message travels on a *lane*, an ordered stream to the other node. The sender's [`LaneKey`] selects the lane, so
//! its messages to one actor stay in order.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};

use tokio::task::coop::consume_budget;

use crate::actor::Actor;
use crate::actor::cell::{ActorRecord, AnyCell};
use crate::call::Call;
use crate::call::reply::Reply;
use crate::call::tracking::CalledMethod;
use crate::diagnostics::awaiting::{Awaited, Callee, Waiting, WakeBy};
use crate::diagnostics::problems::Loss;
use crate::error::CastError;
use crate::message::erased::{ActorType, AnyMessage, Typed};
use crate::pid::{AnyPid, Locality, Pid};
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::{BoxFuture, LaneKey};
use crate::remote::send_options::SendOptions;
use crate::remote::sender::current_actor;
use crate::remote::wire::Header;
use crate::scheduling::task_or_thread::is_thread_killed;

/// The text of the error for a cast that would wait for its own sender.
const WAITS_FOR_ITSELF: &str = "an actor cannot wait for room in its own mailbox, because it handles one message at a \
                                time: call the method on `self`, or wait in `cx.task`";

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
    pub(crate) async fn cast_wait(&self, message: A::Message) -> Result<(), CastError> {
        consume_budget().await;
        if is_thread_killed() {
            // An actor with its own thread notices a kill only between polls.
            tokio::task::yield_now().await;
        }

        // Nearly all casts find room. The wait is boxed, so that the others neither build nor hold its future.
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

/// Waits for room in the mailbox of a local actor, and appends a cast.
#[cold]
pub(crate) fn cast_wait_local(
    cell: &dyn ActorRecord,
    mut message: Box<dyn AnyMessage>,
) -> BoxFuture<'_, Result<(), CastError>> {
    Box::pin(async move {
        let method_label = message.called();
        let pid = cell.core().pid();
        let running_cell = || pid.home().local_cell(pid.serial());
        let describe_receiver = || match running_cell() {
            Some(cell) => Callee::Local(cell),
            // The actor has exited, and `Remote` is the variant that needs only a pid.
            None => Callee::Remote(pid.clone()),
        };

        let pushing = pin!(cell.push_when_room(&mut *message));
        let is_pushed =
            wait_for_room(pushing, method_label, describe_receiver, running_cell).await?;
        if is_pushed { Ok(()) } else { Err(CastError::NoProc) }
    })
}

/// Waits for room for a cast that was refused with `Overloaded`, and sends it.
#[cold]
pub(crate) fn cast_wait_remote(
    to: &AnyPid,
    message: Box<dyn AnyMessage>,
) -> BoxFuture<'_, Result<(), CastError>> {
    Box::pin(async move {
        let method_label = message.called();
        let sending = pin!(async move {
            loop {
                let wire_method = message.identify(to.home())?;
                let lane = LaneKey::of_sender().for_receiver_type(message.actor_type());
                to.home().ready_on(lane, ReceiverKey::of_actor(to.serial()), wire_method.key).await;
                match cast_remote(to, &*message) {
                    Err(CastError::Overloaded) => {}
                    sent => return sent,
                }
            }
        });

        let describe_receiver = || Callee::Remote(to.clone());
        let no_local_receiver = || None;
        wait_for_room(sending, method_label, describe_receiver, no_local_receiver).await?
    })
}

/// Awaits `room` for a cast, and records the wait for diagnostics. The closures are called only while `room` is pending:
/// - `describe_receiver` names the receiver in the record of the wait.
/// - `local_receiver` returns the local actor for whose mailbox `room` waits, if there is one.
///
/// Fails if an actor waits for its own mailbox, because it cannot make room while it waits.
pub(crate) fn wait_for_room<F: Future + Unpin>(
    mut room: F,
    method_label: CalledMethod,
    describe_receiver: impl Fn() -> Callee,
    local_receiver: impl Fn() -> Option<Arc<dyn AnyCell>>,
) -> impl Future<Output = Result<F::Output, CastError>> {
    let mut waiting = Waiting::default();
    poll_fn(move |cx| {
        if let Poll::Ready(output) = pin!(&mut room).poll(cx) {
            return Poll::Ready(Ok(output));
        }

        if current_actor().is_some()
            && let Some(cell) = local_receiver()
            && is_waiting_for_own_mailbox(&*cell, cx.waker())
        {
            cell.report_loss(Loss::MailboxFull, 1, &WAITS_FOR_ITSELF);
            return Poll::Ready(Err(CastError::BadMessage(WAITS_FOR_ITSELF.to_owned())));
        }

        waiting.on_pending(WakeBy::Waker(cx.waker()), || {
            Some((describe_receiver(), Awaited::Room(method_label)))
        });
        Poll::Pending
    })
}

/// Whether `waker`, with which a waiting cast is polled, is that of the receiver's own task.
///
/// Knowing which actor is running would not be enough. A handler may poll the cast in a `FuturesUnordered`, which has its own
/// wakers, and then leave it to another task. That is no deadlock.
#[inline]
fn is_waiting_for_own_mailbox(receiver: &dyn AnyCell, waker: &Waker) -> bool {
    receiver.activity().is_some_and(|activity| activity.is_woken_by(waker))
}

/// Encodes a cast, and queues it for the actor's node.
///
/// This is not inlined, so that it is compiled once, and a local waiting cast needs no large stack frame.
#[inline(never)]
pub(crate) fn cast_remote(any: &AnyPid, message: &dyn AnyMessage) -> Result<(), CastError> {
    if any.is_local() {
        // The pid is of this node, but its actor has exited or is of another type.
        return Err(CastError::NoProc);
    }

    let to = any.serial();
    let wire_method = message.identify(any.home())?;
    let actor = message.actor_type();
    let options = SendOptions::cast_to(actor, LaneKey::of_sender().for_receiver_type(actor));
    let header = |method| Header::Cast { to, method };
    any.home().send_method(
        options,
        ReceiverKey::of_actor(to),
        wire_method,
        header,
        &mut |out| message.encode(wire_method.encoding, out),
    )?;
    Ok(())
}

/// Like [`cast_remote`], but counts a cast that is refused with `Overloaded`.
pub(crate) fn cast_or_report(to: &AnyPid, message: &dyn AnyMessage) -> Result<(), CastError> {
    match cast_remote(to, message) {
        Ok(()) => Ok(()),
        Err(error) => Err(report_if_full(error, to, message.actor_type())),
    }
}

/// Reports `Overloaded` as a problem of the node, and returns the error unchanged.
///
/// The error is passed by value, so that a successful cast copies no result.
#[cold]
#[inline(never)]
fn report_if_full(error: CastError, to: &AnyPid, actor: &ActorType) -> CastError {
    if error == CastError::Overloaded
        && let Some(node) = to.home().owner()
    {
        let why = format_args!("sent to {}", to.node());
        let problem = Loss::SendQueueFull.problem((actor.name)(), &why);
        node.report_problem(problem.internal_if(actor.is_built_in));
    }
    error
}
