//! Sending through a pid: casts, and calls written by hand.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use tokio::task::coop::consume_budget;

use crate::actor::{Actor, Wire};
use crate::error::CastError;
use crate::life::awaiting::{Awaited, Callee, Waiting, WakeBy};
use crate::life::cell::{ActorCell, AnyCell, type_name};
use crate::message::call::Call;
use crate::message::call::tracking::CalledMethod;
use crate::message::reply::Reply;
use crate::node::problems::Loss;
use crate::pid::{AnyPid, Locality, Pid};
use crate::remote::carrier::LaneKey;
use crate::remote::envelope::Envelope;
use crate::remote::pause::ReceiverKey;
use crate::remote::route::SendOptions;
use crate::remote::sender::current_actor;
use crate::remote::wire::{Header, MethodId};

/// The text of the error for a cast that would wait for its own sender.
const WAITS_FOR_ITSELF: &str = "an actor cannot wait for room in its own mailbox, because it handles one message at a \
                                time: call the method on `self`, or wait in `cx.task`";

/// Receives the casts that are sent through a pid which represents a key or a cluster name.
pub(crate) trait Redirect<M>: Send + Sync {
    fn cast(self: Arc<Self>, message: M) -> Result<(), CastError>;
}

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
            return Arc::clone(router).cast(message);
        }
        match self.locality() {
            Locality::Local(cell) => cell.push(message),
            Locality::Remote(any) => cast_remote::<A>(any, &message)
                .map_err(|error| report_if_full(error, any, type_name::<A>(), A::IS_BUILT_IN)),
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
    pub async fn cast_wait(&self, message: A::Message) -> Result<(), CastError> {
        self.locality().cast_wait(message).await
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
        let called = CalledMethod::of::<A>(&message);
        let receiver = || Callee::of(self);
        match self {
            Self::Local(cell) => {
                let pushing = pin!(cell.mailbox.push_wait(message, cell.trace()));
                let pushed = wait_for_room(pushing, called, receiver, || Some(Arc::clone(cell)));
                pushed.await?.map_err(|_| CastError::NoProc)
            }
            Self::Remote(any) => {
                let sending = pin!(async move {
                    loop {
                        match cast_remote::<A>(any, &message) {
                            Err(CastError::Overloaded) => {}
                            sent => return sent,
                        }
                        let (_, method) = method::<A>(&message)?;
                        any.home().ready(ReceiverKey::of_actor(any.serial()), method.key).await;
                    }
                });
                wait_for_room::<A, _>(sending, called, receiver, || None).await?
            }
        }
    }
}

/// Awaits `room` for a cast to `receiver`, and records the wait. `full` returns the receiver if it is local and its
/// mailbox is full.
///
/// Fails if that actor's own task is the one that waits. As for a call, a poll with another waker is not such a wait.
pub(crate) fn wait_for_room<A: Actor, F: Future + Unpin>(
    mut room: F,
    method: CalledMethod,
    receiver: impl Fn() -> Callee,
    full: impl Fn() -> Option<Arc<ActorCell<A>>>,
) -> impl Future<Output = Result<F::Output, CastError>> {
    let mut waiting = Waiting::default();
    poll_fn(move |cx| {
        if let Poll::Ready(output) = pin!(&mut room).poll(cx) {
            return Poll::Ready(Ok(output));
        }
        if current_actor().is_some()
            && let Some(own) = full().filter(|cell| cell.activity.is_woken_by(cx.waker()))
        {
            own.report_loss(Loss::MailboxFull, 1, &WAITS_FOR_ITSELF);
            return Poll::Ready(Err(CastError::BadMessage(WAITS_FOR_ITSELF.to_owned())));
        }
        waiting.on_pending(WakeBy::Waker(cx.waker()), || Some((receiver(), Awaited::Room(method))));
        Poll::Pending
    })
}

fn cast_remote<A: Actor>(any: &AnyPid, message: &A::Message) -> Result<(), CastError> {
    if any.is_local() {
        return Err(CastError::NoProc);
    }
    let (wire, method) = method::<A>(message)?;
    let to = any.serial();
    let header = |method| Header::Cast { to, method };
    let mut payload = |out: &mut Envelope| (wire.encode)(message, out);
    let receiver = ReceiverKey::of_actor(to);
    let options = SendOptions::cast_to::<A>(LaneKey::of_sender().to::<A>());
    any.home().send_method(options, receiver, method, header, &mut payload)
}

/// Counts a cast that was refused with `Overloaded`. The error is passed by value, so that a successful cast copies no
/// result.
#[cold]
#[inline(never)]
fn report_if_full(error: CastError, to: &AnyPid, type_name: &str, is_built_in: bool) -> CastError {
    if error == CastError::Overloaded
        && let Some(node) = to.home().owner()
    {
        let why = format_args!("sent to {}", to.node());
        node.report_problem(Loss::SendQueueFull.problem(type_name, &why).internal_if(is_built_in));
    }
    error
}

/// Returns the actor's wire functions, and the method that a message is for.
pub(crate) fn method<A: Actor>(message: &A::Message) -> Result<(Wire<A>, MethodId), CastError> {
    let wire = A::wire();
    let method = wire.as_ref().and_then(|wire| wire.identify(message));
    wire.zip(method).ok_or_else(|| local_only::<A>(message))
}

/// The error for a message that cannot be sent to another node.
#[cold]
pub(crate) fn local_only<A: Actor>(message: &A::Message) -> CastError {
    let name = std::any::type_name::<A>();
    CastError::BadMessage(match A::wire().and_then(|wire| wire.method_name(message)) {
        Some(method) => format!("`{method}` of {name} works only on the actor's own node"),
        None => format!(
            "{name} cannot be reached from other nodes: give the actor type a name with `#[actor(name = ..)]`"
        ),
    })
}
