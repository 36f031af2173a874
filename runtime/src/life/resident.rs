//! The life of one actor, as the future that its task runs: `init`, messages, end.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crate::actor::context::Cx;
use crate::actor::info::{Exit, Info};
use crate::actor::{Actor, Result};
use crate::error::{CallError, SpawnError};
use crate::life::backlog::{self, Inherit, Part, SessionLost};
use crate::life::cell::{ActorCell, AnyCell};
use crate::life::draining::{Mark, MayEnd};
use crate::life::ending::{Ending, FailedStart};
use crate::life::gate::{self, Admission, Gate};
use crate::life::handoff::Handoff;
use crate::life::postponed::{Postponed, waits_for};
use crate::life::slice::Last;
use crate::message::mailbox::Item;
use crate::message::queue::Queue;
use crate::message::trace;
use crate::node::Node;
use crate::node::counters::Counters;
use crate::panics::{catch_panic, caught};
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;

/// An actor, from before its `init` to its end. However it ends, also if it is dropped, `Ending` reports the
/// end once.
pub(crate) struct Resident<A: Actor> {
    // Before `ending`, so that the actor's state is dropped before its end is reported.
    stage: Stage<A>,
    pub(crate) ending: Ending,
}

/// How far an actor has come.
enum Stage<A: Actor> {
    Starting(Initialising<A>),
    Alive(A, Cx<A>),
    Gone,
}

/// Boxed: the spawner polls `init` first, and then the actor moves into a task.
type Initialising<A> = Pin<Box<dyn Future<Output = Initialised<A>> + Send>>;

/// The result of `init`, and its context.
struct Initialised<A: Actor>(Result<Result<A>>, Cx<A>);

impl<A: Actor> Resident<A> {
    pub(crate) fn new(
        ending: Ending,
        cell: Arc<ActorCell<A>>,
        args: A::Args,
        handoff: Option<Arc<Handoff>>,
    ) -> Self {
        let mut cx = Cx::new(ending.node.clone(), cell, handoff);
        let init = async move {
            if let Some(arrival) = cx.handoff().and_then(Handoff::take_arrival) {
                arrival.await;
                if cx.handoff().and_then(Handoff::refusal).is_some() {
                    return Initialised(Err(ExitReason::Normal), cx);
                }
            }
            cx.handoff().inspect(|handoff| handoff.note_started());
            // Called within the future: an `init` written by hand may panic before it returns one.
            let outcome = caught(async { A::init(args, &mut cx).await }).await;
            Initialised(outcome, cx)
        };
        let init: Initialising<A> = if trace::is_wanted() {
            let trace = trace::outgoing(&ending.node);
            Box::pin(trace::within(trace, ending.cell.core(), init))
        } else {
            Box::pin(init)
        };
        Self { stage: Stage::Starting(init), ending }
    }

    /// Polls `init` in the task of the waiting spawner. Most are ready after that, so that no task has to be
    /// woken for the answer. A failure is the caller's to report.
    ///
    /// The poll has no waker, since the actor's own task polls `init` again.
    pub(crate) fn begin(&mut self) -> Result<(), FailedStart> {
        let Stage::Starting(init) = &mut self.stage else { return Ok(()) };
        match init.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(initialised) => self.settle(initialised),
            Poll::Pending => Ok(()),
        }
    }

    /// Runs the actor, from its current stage, to its end.
    ///
    /// This is no `async fn`, and no future is moved once it is here: each would be stored twice, and they
    /// are most of an actor's memory.
    #[expect(clippy::manual_async_fn, reason = "arguments of an async fn are stored twice")]
    pub(crate) fn live(mut self) -> impl Future<Output = ()> + Send {
        async move {
            let this = &mut self;
            if let Stage::Starting(init) = &mut this.stage {
                let settled = match this.ending.wait_for(init).await {
                    Some(initialised) => this.settle(initialised),
                    None => {
                        let _ = this.drop_state();
                        Err((SpawnError::Timeout, ExitReason::Killed))
                    }
                };
                if let Err(failed) = settled {
                    this.ending.fail(failed);
                    return;
                }
            }
            let Stage::Alive(actor, cx) = &mut this.stage else { return };
            let mut reason = match caught(serve(actor, cx, &this.ending.node)).await {
                Ok(Err(reason)) | Err(reason) => reason,
                Ok(Ok(never)) => match never {},
            };
            // The actor may be killed, or its node may crash, before `terminate` returns.
            this.ending.node.platform().note_exit(std::any::type_name::<A>(), &reason);
            note_exit(cx, &mut reason);
            // One await point: a value that lives across two shares no memory with the loop, and the task would grow.
            let finishing = async {
                let terminated = caught(async { actor.terminate(&reason, cx).await }).await;
                if cx.has_gate() {
                    cx.handoff().inspect(|handoff| handoff.note_flushing());
                    on_gate(cx, Gate::close).await;
                }
                terminated
            };
            if let Err(panic) = finishing.await {
                reason = panic;
            }
            if let Err(panic) = this.drop_state() {
                reason = panic;
            }
            this.ending.end(reason);
        }
    }

    /// `init` has finished: the actor is born if `init` succeeded, and if the actor could join its group.
    fn settle(&mut self, Initialised(outcome, cx): Initialised<A>) -> Result<(), FailedStart> {
        let actor = match outcome {
            Ok(Ok(actor)) => actor,
            Ok(Err(reason)) | Err(reason) => {
                let refusal = cx.handoff().and_then(Handoff::refusal);
                drop(cx);
                self.stage = Stage::Gone;
                let failed = || SpawnError::InitFailed(reason.clone().bounded());
                return Err((refusal.unwrap_or_else(failed), reason));
            }
        };
        if let Some(handoff) = cx.handoff() {
            handoff.note_born(&self.ending.cell);
        }
        self.stage = Stage::Alive(actor, cx);
        self.ending
            .born()
            .map_err(|error| (error, self.drop_state().err().unwrap_or(ExitReason::Shutdown)))
    }

    /// Drops the actor, then its tasks and timers: when its end is reported, none of them runs any more.
    fn drop_state(&mut self) -> Result<()> {
        match std::mem::replace(&mut self.stage, Stage::Gone) {
            Stage::Alive(actor, cx) => {
                let (dropped, rest) = (catch_panic(|| drop(actor)), catch_panic(|| drop(cx)));
                dropped.and(rest)
            }
            Stage::Starting(init) => catch_panic(|| drop(init)),
            Stage::Gone => Ok(()),
        }
    }
}

impl<A: Actor> Drop for Resident<A> {
    /// If the actor was killed, the values of its handler are dropped before this. If that panicked, another
    /// panic from here would end the process.
    fn drop(&mut self) {
        if let Err(reason) = self.drop_state() {
            self.ending.node.platform().note_exit(std::any::type_name::<A>(), &reason);
        }
    }
}

/// Messages handled for one unit of tokio's cooperative budget, of which a task has 128 before it must
/// yield. Count. 8: a thousand messages of some 50 ns, far less than a scheduler tick. A unit for each
/// message costs 7 to 9 % of a small cast.
const MESSAGES_PER_BUDGET_UNIT: u32 = 8;

/// Handles messages until the actor ends; gives the reason. No `async fn`, whose arguments would be stored twice.
fn serve<'a, A: Actor>(
    actor: &'a mut A,
    cx: &'a mut Cx<A>,
    node: &'a Node,
) -> impl Future<Output = Result<Infallible>> + Send + 'a {
    // No further references to its parts: each would be stored in every actor's task.
    let mut own = Counted { cell: cx.cell(), node, told: 0 };
    let mut hand = InHand { cx, batch: Queue::default(), postponed: None };
    if hand.cx.handoff().is_some_and(Handoff::has_backlog) {
        hand.batch.push_back(Item::Info(Info::new(Inherit)));
    }
    async move {
        let mut unpaid = 0;
        let mut waited = false;
        loop {
            match next(actor, hand.cx, &own.cell, &mut hand.batch, &mut hand.postponed) {
                Next::First => {
                    if let Some(Item::Message(message)) = hand.batch.pop_front() {
                        actor.handle(message, hand.cx).await?;
                    }
                }
                Next::Item(Item::Message(message)) => actor.handle(message, hand.cx).await?,
                Next::Item(Item::Traced(traced)) => {
                    trace::within(traced.0, own.cell.core(), actor.handle(traced.1, hand.cx))
                        .await?;
                }
                Next::Item(Item::Info(info)) if trace::is_wanted() => {
                    let trace = trace::of_event(own.node, info.follows());
                    trace::within(trace, own.cell.core(), actor.info(info, hand.cx)).await?;
                }
                Next::Item(Item::Info(info)) => actor.info(info, hand.cx).await?,
                Next::Nothing => {}
                Next::Gate => on_gate(hand.cx, Gate::changed).await,
                Next::Wait => {
                    own.tell(COUNTED_AT_ONCE);
                    // Not after the first messages: a spawner with one question often goes on at once, and
                    // another thread handles the actor's end meanwhile.
                    let gives_up =
                        || std::mem::replace(&mut waited, true) || own.cell.mailbox.handled() == 0;
                    let taken = Last::new(own.cell.mailbox.take(&mut hand.batch), gives_up).await;
                    if taken.is_err() && own.node.is_draining() && hand.cx.handoff().is_none() {
                        own.cell.turn_away(&mut || hand.take_oldest());
                        own.cell.turn_away_queued();
                    }
                    taken?;
                    continue;
                }
            }
            // Messages do not come through a tokio channel, so nothing else spends the budget that keeps a
            // busy actor from starving the others on its thread.
            unpaid += 1;
            if unpaid == MESSAGES_PER_BUDGET_UNIT {
                unpaid = 0;
                tokio::task::coop::consume_budget().await;
            }
        }
    }
}

/// The messages that an actor has taken from its mailbox and not begun.
struct InHand<'a, A: Actor> {
    cx: &'a mut Cx<A>,
    batch: Queue<Item<A::Message>>,
    postponed: AnyPostponed<A>,
}

impl<A: Actor> InHand<'_, A> {
    fn take_oldest(&mut self) -> Option<Item<A::Message>> {
        let postponed = self.postponed.as_mut().and_then(|it| it.take_oldest());
        postponed.or_else(|| self.batch.pop_front())
    }
}

impl<A: Actor> Drop for InHand<'_, A> {
    /// However the loop ends, a keyed or named actor leaves these messages to its next instance.
    fn drop(&mut self) {
        if self.cx.handoff().is_none() {
            return;
        }
        let cell = self.cx.cell();
        let Some(handoff) = cell.core().handoff() else { return };
        handoff.note_terminating();
        if self.cx.any_gate().is_some_and(|gate| gate.is_replaced()) {
            handoff.note_superseded();
        }
        // An `Inherit` marker follows each inherited chunk, so finding one means that the actor exits within a chunk.
        let mut was_inheriting = false;
        backlog::hand_off_unhandled(&cell, &handoff, Part::Taken, &mut || {
            let item = self.take_oldest();
            was_inheriting |= matches!(&item, Some(Item::Info(info)) if info.is::<Inherit>());
            item
        });
        if was_inheriting && cell.mailbox.handled() > 0 {
            backlog::on_exit_within_chunk(self.cx.node(), &cell, &handoff);
        }
    }
}

/// A handler that passes on the error of a refused save has not crashed.
fn note_exit<A: Actor>(cx: &Cx<A>, reason: &mut ExitReason) {
    if matches!(reason, ExitReason::Error(_)) && cx.any_gate().is_some_and(|it| it.is_replaced()) {
        *reason = gate::replaced();
    }
}

/// Waits for the actor's gate, if it has one. The future is boxed, so that the task of an actor does not grow.
#[cold]
fn on_gate<A: Actor>(
    cx: &Cx<A>,
    wait: fn(Arc<dyn Gate>) -> BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    cx.any_gate().map_or_else(|| Box::pin(std::future::ready(())) as _, wait)
}

/// `None` until a message is postponed: most actors have no guards, and this is a part of each one's task.
type AnyPostponed<A> = Option<Box<Postponed<<A as Actor>::Message>>>;

/// What an actor's loop does next.
enum Next<M> {
    /// Handle the first message of the batch, from where it lies.
    First,
    /// Handle this item: an info in the form that the actor sees.
    Item(Item<M>),
    /// Handle nothing: the item was postponed, or is not wanted any more.
    Nothing,
    /// Wait for the gate.
    Gate,
    /// Wait for the mailbox: the batch is empty, or the actor has to stop.
    Wait,
}

/// Takes the next item, from the batch or from what comes before it.
#[inline]
fn next<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    postponed: &mut AnyPostponed<A>,
) -> Next<A::Message> {
    if cell.mailbox.needs_attention() || cx.has_gate() {
        return called(actor, cx, cell, batch, postponed);
    }
    if (cx.has_next() || postponed.as_ref().is_some_and(|it| !it.is_empty()))
        && let Some(item) = ahead(actor, cx, cell, postponed)
    {
        return unless_given_up(cell, item);
    }
    // The case of nearly all messages: through `in_turn`, a message costs a third more.
    if let Some(Item::Message(message)) = batch.front()
        && waits_for(actor, message).is_none()
        && !A::is_given_up(message)
    {
        cell.mailbox.note_handled();
        return Next::First;
    }
    in_turn(actor, cx, cell, batch, postponed)
}

/// As [`next`], for an actor with a gate, and when the mailbox needs attention: the actor stops, or wakes senders
/// that wait for room.
#[cold]
fn called<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    postponed: &mut AnyPostponed<A>,
) -> Next<A::Message> {
    if cell.mailbox.is_stopping() {
        return Next::Wait;
    }
    let mut next = match admission(cx, batch, postponed) {
        Admission::Open => next_unexpired(actor, cx, cell, batch, postponed),
        Admission::Wait => Next::Gate,
        Admission::Replaced => {
            cell.mailbox.stop(gate::replaced());
            Next::Wait
        }
    };
    if let Next::Item(item) = &mut next
        && let Some(reply) = item.message_mut().and_then(A::reply_of)
        && let Some(gate) = cx.any_gate()
    {
        reply.hold_behind(gate);
    }
    cell.mailbox.make_room();
    next
}

/// Asks the actor's gate, if it has one and a handler may be next. The marks of a drain run no handler, and pass.
fn admission<A: Actor>(
    cx: &mut Cx<A>,
    batch: &Queue<Item<A::Message>>,
    postponed: &AnyPostponed<A>,
) -> Admission {
    let Some(gate) = cx.any_gate() else { return Admission::Open };
    let is_mark = |item: &Item<A::Message>| match item {
        Item::Info(info) => info.is::<Mark>() || info.is::<MayEnd>() || info.is::<SessionLost>(),
        Item::Message(_) | Item::Traced(_) => false,
    };
    let has_work = batch.front().is_some_and(|item| !is_mark(item))
        || cx.has_next()
        || postponed.as_ref().is_some_and(|it| !it.is_empty());
    if has_work { gate.admit() } else { Admission::Open }
}

/// Takes the next item, and refuses the expired calls before it, so that they do not each use up an admission, which may cost
/// a round trip. The admission is valid for that item, since the whole batch arrived before it was requested.
fn next_unexpired<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    postponed: &mut AnyPostponed<A>,
) -> Next<A::Message> {
    while let Some(item) = ahead(actor, cx, cell, postponed) {
        if let next @ Next::Item(_) = unless_given_up(cell, item) {
            return next;
        }
    }
    while batch.front().and_then(Item::message).is_some_and(A::is_given_up)
        && let Some(call) = batch.pop_front()
    {
        cell.mailbox.note_handled();
        refuse_given_up(cell, call);
    }
    in_turn(actor, cx, cell, batch, postponed)
}

/// Takes the next item of the batch.
fn in_turn<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    postponed: &mut AnyPostponed<A>,
) -> Next<A::Message> {
    match batch.pop_front() {
        Some(Item::Info(info)) if info.is::<Inherit>() => {
            cx.handoff().inspect(|handoff| backlog::inherit(cx.node(), cell, handoff, batch));
            Next::Nothing
        }
        Some(Item::Info(info)) if info.is::<SessionLost>() => {
            if let Some(postponed) = postponed
                && let Ok(marker) = info.downcast()
            {
                postponed.keep_marker(marker);
            }
            Next::Nothing
        }
        Some(Item::Info(info)) => wanted(cx, cell, info),
        Some(item) => {
            cell.mailbox.note_handled();
            put_off(actor, cell, item, postponed)
        }
        None => Next::Wait,
    }
}

/// What comes before the rest of the queue: events that a handler wants next, then postponed messages whose
/// guard holds.
fn ahead<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    postponed: &mut AnyPostponed<A>,
) -> Option<Item<A::Message>> {
    if let Some(info) = cx.take_next() {
        return Some(Item::Info(info));
    }
    postponed.as_mut()?.take_ready(actor, &cell.mailbox)
}

/// An event from the mailbox, if the actor still wants it.
fn wanted<A: Actor>(cx: &mut Cx<A>, cell: &ActorCell<A>, info: Info) -> Next<A::Message> {
    let Some(info) = cx.unwrap(info) else {
        return Next::Nothing;
    };
    match parents_exit(cell, &info) {
        Some(reason) => {
            cell.mailbox.stop(reason);
            Next::Nothing
        }
        None => Next::Item(Item::Info(info)),
    }
}

/// Postpones a message whose guard does not hold; gives back any other. A postponed message leaves the
/// mailbox, so that the message that opens the guard finds room.
fn put_off<A: Actor>(
    actor: &A,
    cell: &ActorCell<A>,
    item: Item<A::Message>,
    postponed: &mut AnyPostponed<A>,
) -> Next<A::Message> {
    let Some(method) = item.message().and_then(|message| waits_for(actor, message)) else {
        return unless_given_up(cell, item);
    };
    let dropped = postponed.get_or_insert_default().put_off::<A>(&cell.mailbox, method, item);
    for message in dropped.into_iter().filter_map(Item::into_message) {
        cell.mailbox.note_dropped();
        cell.drop_message(message);
    }
    Next::Nothing
}

/// Counts and refuses a call whose caller has given up; gives back any other item.
fn unless_given_up<A: Actor>(cell: &ActorCell<A>, item: Item<A::Message>) -> Next<A::Message> {
    if !item.message().is_some_and(A::is_given_up) {
        return Next::Item(item);
    }
    refuse_given_up(cell, item);
    Next::Nothing
}

fn refuse_given_up<A: Actor>(cell: &ActorCell<A>, item: Item<A::Message>) {
    cell.core().count(Counters::note_given_up);
    if let Some(call) = item.into_message() {
        cell.refuse(call, CallError::Timeout);
    }
}

/// Messages that an actor handles before it adds them to the node's count. Count. All actors share the node's
/// count, and an actor that answers a call now and then should not touch it each time.
const COUNTED_AT_ONCE: u64 = 64;

/// Adds the messages of one actor to the node's count, and the rest when it ends.
struct Counted<'a, A: Actor> {
    cell: Arc<ActorCell<A>>,
    node: &'a Node,
    told: u64,
}

impl<A: Actor> Counted<'_, A> {
    fn tell(&mut self, at_least: u64) {
        let handled = self.cell.mailbox.handled();
        if handled - self.told >= at_least {
            self.node.counters().note_messages(handled - self.told);
            self.told = handled;
        }
    }
}

impl<A: Actor> Drop for Counted<'_, A> {
    fn drop(&mut self) {
        self.tell(1);
    }
}

/// The reason of an exit from the actor's parent, which spawned it with a link: the actor ends with its
/// parent even if it traps exits. Source: OTP `gen_server`, on the exit of its parent.
fn parents_exit<A: Actor>(cell: &ActorCell<A>, info: &Info) -> Option<ExitReason> {
    let exit = info.get::<Exit>().filter(|exit| cell.core().parent() == Some(&exit.pid))?;
    Some(exit.reason.clone())
}
