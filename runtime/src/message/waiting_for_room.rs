//! The slow path of `cast_wait`: the wait for room in a full mailbox, or in the queue to another node.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};

use super::erased::AnyMessage;
use super::sending::cast_remote;
use crate::actor::awaiting::{Awaited, Callee, Waiting, WakeBy};
use crate::actor::cell::{ActorRecord, AnyCell};
use crate::call::tracking::CalledMethod;
use crate::diagnostics::problems::Loss;
use crate::error::CastError;
use crate::pid::AnyPid;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::LaneKey;
use crate::scheduling::BoxFuture;
use crate::scheduling::running::current_actor;

/// The text of the error for a cast that would wait for its own sender.
const WAITS_FOR_ITSELF: &str = "an actor cannot wait for room in its own mailbox, because it handles one message at a \
                                time: call the method on `self`, or wait in `cx.task`";

/// Waits for room in the mailbox of a local actor, and appends a cast.
#[cold]
pub(crate) fn cast_wait_local(
    cell: &dyn ActorRecord,
    mut message: Box<dyn AnyMessage>,
) -> BoxFuture<'_, Result<(), CastError>> {
    Box::pin(async move {
        let method = message.called();
        let pushing = pin!(cell.push_when_room(&mut *message));

        let is_pushed = wait_for_room(pushing, method, cell.core().pid()).await?;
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
        let method = message.called();
        let sending = pin!(send_when_ready(to, message));
        wait_for_room(sending, method, to).await?
    })
}

async fn send_when_ready(to: &AnyPid, message: Box<dyn AnyMessage>) -> Result<(), CastError> {
    loop {
        let method = message.identify(to.home())?;
        let lane = LaneKey::of_sender().for_receiver_type(message.actor_type());
        to.home().ready_on(lane, ReceiverKey::of_actor(to.serial()), method.key).await;

        match cast_remote(to, &*message) {
            // Another sender may have taken the room.
            Err(CastError::Overloaded) => {}
            sent => return sent,
        }
    }
}

/// Awaits `room` for a cast, and records the wait for diagnostics.
///
/// Fails if an actor waits for its own mailbox, because it cannot make room while it waits.
pub(crate) fn wait_for_room<F: Future + Unpin>(
    mut room: F,
    method: CalledMethod,
    to: &impl Destination,
) -> impl Future<Output = Result<F::Output, CastError>> {
    let mut waiting = Waiting::default();
    poll_fn(move |cx| {
        if let Poll::Ready(output) = pin!(&mut room).poll(cx) {
            return Poll::Ready(Ok(output));
        }

        if current_actor().is_some()
            && let Some(cell) = to.local_receiver()
            && is_waiting_for_own_mailbox(&*cell, cx.waker())
        {
            cell.report_loss(Loss::MailboxFull, 1, &WAITS_FOR_ITSELF);
            return Poll::Ready(Err(CastError::BadMessage(WAITS_FOR_ITSELF.to_owned())));
        }

        waiting
            .on_pending(WakeBy::Waker(cx.waker()), || Some((to.describe(), Awaited::Room(method))));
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

/// Where a waiting cast is going: a pid, or a router, whose instance may change during the wait.
pub(crate) trait Destination {
    /// The local actor for whose mailbox the cast waits, if there is one.
    fn local_receiver(&self) -> Option<Arc<dyn AnyCell>>;

    /// Names the receiver in the record of the wait.
    fn describe(&self) -> Callee;
}

impl Destination for AnyPid {
    fn local_receiver(&self) -> Option<Arc<dyn AnyCell>> {
        self.home().local_cell(self.serial())
    }

    fn describe(&self) -> Callee {
        match self.local_receiver() {
            Some(cell) => Callee::Local(cell),
            // This includes a local actor that has exited, of which only the pid is left.
            None => Callee::Remote(self.clone()),
        }
    }
}
