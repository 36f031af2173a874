//! The future that an actor's task runs: `init`, the message loop, and the exit.

use std::any::Any;
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crate::actor::cell::{ActorCell, ActorRecord};
use crate::actor::context::{Common, Continuation, Cx};
use crate::actor::events::{Exit, Info};
use crate::actor::start_and_exit::{ExitReporter, FailedStart};
use crate::actor::{Actor, Result};
use crate::diagnostics::problems::Loss;
use crate::diagnostics::trace;
use crate::drain::{CheckDrained, DrainMarker};
use crate::error::{CallError, SpawnError};
use crate::hosting::backlog::{self, Inherit, SessionLost};
use crate::hosting::gate::{Admission, Gate};
use crate::hosting::handoff::Handoff;
use crate::interface::table::methods_len;
use crate::lazy::Outlined;
use crate::mailbox::leftovers::Leftovers;
use crate::mailbox::postponed::{Postponed, waits_for};
use crate::mailbox::queue::Queue;
use crate::mailbox::{AnyMailbox, Item};
use crate::message::erased::{AnyItem, Typed};
use crate::node::Node;
use crate::panics::{catch_panic, caught};
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;
use crate::scheduling::coop_budget;
use crate::scheduling::time_slice::{self, MESSAGES_PER_CHECK};
use crate::supervisor::is_supervisor;

/// An actor, from before its `init` until its exit. However the actor exits, even by being dropped, [`ExitReporter`] reports
/// the exit exactly once.
pub(crate) struct ActorTask<A: Actor> {
    // Declared before `ending`, so that the actor's state is dropped before its exit is reported.
    stage: Stage<A>,
    pub(crate) ending: ExitReporter,
}

/// The lifecycle stage of an actor.
enum Stage<A: Actor> {
    Starting(InitFuture<A>),
    Alive(A, Cx<A>),
    Gone,
}

/// The future of `init`. It is boxed because the spawner polls it first, before the actor moves into its own task.
type InitFuture<A> = Pin<Box<dyn Future<Output = InitResult<A>> + Send>>;

/// The result of `init`, and its context.
struct InitResult<A: Actor>(Result<Result<A>>, Cx<A>);

impl<A: Actor> ActorTask<A> {
    pub(crate) fn new(
        ending: ExitReporter,
        cell: Arc<ActorCell<A>>,
        args: A::Args,
        handoff: Option<Arc<Handoff>>,
    ) -> Self {
        let mut cx = Cx::new(ending.node.clone(), cell, handoff);
        let init = async move {
            let arrived = match cx.handoff().and_then(Handoff::take_arrival) {
                Some(arrival) => arrival.await,
                None => Ok(()),
            };
            if cx.handoff().is_some_and(|handoff| !handoff.begin_init(arrived)) {
                return InitResult(Err(ExitReason::Normal), cx);
            }
            // `init` is called inside the future, because a hand-written `init` may panic before it returns its own
            // future.
            let outcome = caught(async { A::init(args, &mut cx).await }).await;
            InitResult(outcome, cx)
        };
        let init: InitFuture<A> = if trace::is_wanted() {
            let trace = trace::of_init::<A>(&ending.node);
            Box::pin(trace::within::<A, _>(trace, ending.cell.core(), init))
        } else {
            Box::pin(init)
        };
        Self { stage: Stage::Starting(init), ending }
    }

    /// Like [`ActorTask::new`] and [`ActorTask::begin`], for an `init` that never waits, and so needs no boxed future.
    pub(crate) fn begin_sync(
        ending: ExitReporter,
        cell: Arc<ActorCell<A>>,
        args: A::Args,
    ) -> (Self, Result<(), FailedStart>) {
        let mut cx = Cx::new(ending.node.clone(), cell, None);
        let outcome = catch_panic(|| {
            match pin!(A::init(args, &mut cx)).poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(outcome) => outcome,
                Poll::Pending => unreachable!("the macro has found that `init` is not async"),
            }
        });
        let mut this = Self { stage: Stage::Gone, ending };
        let begun = this.finish_init(InitResult(outcome, cx));
        (this, begun)
    }

    /// Polls `init` once in the task of the waiting spawner. Most actors are ready after that, so no task has to be
    /// woken for the answer. The caller must report a failure.
    ///
    /// The poll needs no waker, because the actor's own task polls `init` again.
    pub(crate) fn begin(&mut self) -> Result<(), FailedStart> {
        let Stage::Starting(init) = &mut self.stage else { return Ok(()) };
        match init.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => self.finish_init(result),
            Poll::Pending => Ok(()),
        }
    }

    /// Runs the actor from its current stage until it exits.
    ///
    /// This is not an `async fn`, and it never moves a future that it holds. Either would store the futures twice, and
    /// they make up most of an actor's memory.
    #[expect(clippy::manual_async_fn, reason = "arguments of an async fn are stored twice")]
    pub(crate) fn live(mut self) -> impl Future<Output = ()> + Send {
        async move {
            poll_fn(|task| {
                if let Some(activity) = self.ending.cell.activity() {
                    activity.set_waker(task.waker());
                }
                Poll::Ready(())
            })
            .await;
            if let Stage::Starting(init) = &mut self.stage {
                let started = match self.ending.wait_for(init, A::HAS_SYNC_INIT).await {
                    Some(result) => self.finish_init(result),
                    None => {
                        let _ = self.drop_state();
                        Err((SpawnError::Timeout, ExitReason::Killed))
                    }
                };
                if let Err(failed) = started {
                    self.ending.fail(failed);
                    return;
                }
            }
            let Stage::Alive(actor, cx) = &mut self.stage else { return };
            let mut reason = match caught(serve(actor, cx, &self.ending)).await {
                Ok(Err(reason)) | Err(reason) => reason,
                Ok(Ok(never)) => match never {},
            };
            // Borrow again, so that the references are not stored beside the message loop.
            let Stage::Alive(actor, cx) = &mut self.stage else { return };
            // Record the exit now, because the actor may be killed, or its node may crash, before `terminate` returns.
            self.ending.node.platform().note_exit(std::any::type_name::<A>(), &reason);
            note_exit(cx.parts(), &mut reason);
            // Keep this to one await point. A value that is live across two cannot share memory with the message loop,
            // so the task would grow.
            let finishing = async {
                let terminated = caught(async { actor.terminate(&reason, cx).await }).await;
                if cx.common.has_gate() {
                    if let Some(handoff) = cx.handoff() {
                        handoff.note_flushing();
                    }
                    on_gate(cx.any_gate(), Gate::close).await;
                }
                terminated
            };
            if let Err(panic) = finishing.await {
                reason = panic;
            }
            if let Err(panic) = self.drop_state() {
                reason = panic;
            }
            self.ending.end(reason);
        }
    }

    /// Handles the result of `init`. The actor has started if `init` succeeded and the actor could join its process
    /// group.
    fn finish_init(&mut self, InitResult(outcome, cx): InitResult<A>) -> Result<(), FailedStart> {
        let actor = match outcome {
            Ok(Ok(actor)) => actor,
            Ok(Err(mut reason)) | Err(mut reason) => {
                if self.ending.cell.core().will_be_restarted() {
                    excuse(&cx.common, &mut reason);
                }
                let refusal = cx.handoff().and_then(Handoff::refusal);
                drop(cx);
                self.stage = Stage::Gone;
                let failed = || SpawnError::InitFailed(reason.clone().bounded());
                return Err((refusal.unwrap_or_else(failed), reason));
            }
        };
        if let Some(handoff) = cx.handoff() {
            handoff.note_init_succeeded(&self.ending.cell);
        }
        self.stage = Stage::Alive(actor, cx);
        self.ending
            .complete_start()
            .map_err(|error| (error, self.drop_state().err().unwrap_or(ExitReason::Shutdown)))
    }

    /// Drops the actor, then its tasks and timers, so that none of them is running when the exit is reported.
    fn drop_state(&mut self) -> Result<()> {
        match std::mem::replace(&mut self.stage, Stage::Gone) {
            Stage::Alive(actor, cx) => {
                let dropped = catch_panic(|| drop(actor));
                let rest = catch_panic(|| drop(cx));
                dropped.and(rest)
            }
            Stage::Starting(init) => catch_panic(|| drop(init)),
            Stage::Gone => Ok(()),
        }
    }
}

impl<A: Actor> Drop for ActorTask<A> {
    /// If the actor was killed, its handler's local values are dropped before this runs. If that panicked, a second
    /// panic from here would abort the process, so panics are caught.
    fn drop(&mut self) {
        if let Err(reason) = self.drop_state() {
            self.ending.node.platform().note_exit(std::any::type_name::<A>(), &reason);
        }
    }
}

/// How many messages are handled for one unit of tokio's cooperative budget. A task has 128 units, so a turn has at most
/// about a thousand messages. Spending a unit on every message would cost 7 to 9% of a small cast.
const MESSAGES_PER_BUDGET_UNIT: u8 = 8;

/// Handles messages until the actor exits, and returns the exit reason. This is not an `async fn`, whose arguments
/// would be stored twice.
fn serve<'a, A: Actor>(
    actor: &'a mut A,
    cx: &'a mut Cx<A>,
    ending: &'a ExitReporter,
) -> impl Future<Output = Result<Infallible>> + Send + 'a {
    // Avoid separate references to the fields of these values, because each would be stored in every actor's task.
    let mut counter = MessageCounter::<A>::new(ending);
    let is_on_worker = !A::ON_THREAD && ending.node.platform().is_multi_threaded();
    let mut taken = TakenMessages { cx, batch: Queue::default(), postponed: Outlined::NONE };
    if taken.cx.handoff().is_some_and(Handoff::has_backlog) {
        taken.batch.push_back(Item::Info(Info::new(Inherit)));
    }
    async move {
        let mut handled: u8 = 0;
        let mut waited = false;
        let mut eager_turns = 0;
        loop {
            let first = begin_first(actor, &mut taken, counter.cell);
            if first == First::Begun {
                let Some(Item::Message(message)) = taken.batch.pop_front() else { continue };
                actor.handle(message, taken.cx).await?;
            } else {
                match next_after(first, actor, &mut taken, counter.cell) {
                    Next::Item(Item::Message(message)) => actor.handle(message, taken.cx).await?,
                    Next::Item(Item::Traced(traced)) => {
                        let handler = actor.handle(traced.1, taken.cx);
                        trace::within::<A, _>(traced.0, counter.cell.core(), handler).await?;
                    }
                    Next::Item(Item::Info(info)) if Continuation::is_in(&info) => {
                        Continuation::run(info, actor, taken.cx)?;
                    }
                    Next::Item(Item::Info(info)) if trace::is_wanted_for::<A>(&info) => {
                        let trace = trace::of_event(counter.node, info.follows());
                        let handler = actor.info(info, taken.cx);
                        trace::within::<A, _>(trace, counter.cell.core(), handler).await?;
                    }
                    Next::Item(Item::Info(info)) => actor.info(info, taken.cx).await?,
                    Next::Nothing => {}
                    Next::Gate => {
                        counter.cell.activity.note_at_gate();
                        on_gate(taken.cx.any_gate(), Gate::changed).await;
                    }
                    Next::Wait => {
                        counter.cell.activity.note_idle();
                        counter.report(COUNTED_AT_ONCE);
                        let refilled = poll_fn(|task| {
                            let polled = counter.cell.mailbox.poll_take(&mut taken.batch, task);
                            if polled.is_pending()
                                && is_on_worker
                                && gives_up_slice(&counter.cell.mailbox, &mut waited)
                            {
                                coop_budget::give_up(task);
                            }
                            polled
                        });
                        let Err(reason) = refilled.await else { continue };
                        if counter.node.is_draining() && taken.cx.handoff().is_none() {
                            taken.dispose(|leftovers| leftovers.reject());
                        }
                        return Err(reason.to_reason());
                    }
                }
            }
            handled = handled.wrapping_add(1);
            if (counter.cell.activity.finish() || handled.is_multiple_of(MESSAGES_PER_CHECK))
                && must_step_aside(counter.cell, &mut taken)
            {
                time_slice::step_aside(&mut eager_turns).await;
            } else if handled.is_multiple_of(MESSAGES_PER_BUDGET_UNIT) {
                tokio::task::coop::consume_budget().await;
            }
        }
    }
}

/// Whether an actor that begins to wait for messages gives up its [time slice](mod@slice).
///
/// It keeps the slice after its first messages. A spawner that makes a single call often continues immediately, while
/// another thread handles the actor's exit.
#[inline]
fn gives_up_slice(mailbox: &AnyMailbox, has_waited: &mut bool) -> bool {
    (std::mem::replace(has_waited, true) || mailbox.handled() == 0)
        && !time_slice::is_worth_a_thread()
}

/// Whether the actor's turn is over, and it would not wait for a message anyway. An actor with its own thread always
/// steps aside, because it notices a kill only between polls, and the clock may be paused.
#[cold]
fn must_step_aside<A: Actor>(cell: &ActorCell<A>, taken: &mut TakenMessages<'_, A>) -> bool {
    (cell.activity.is_turn_over() || A::ON_THREAD)
        && (!taken.batch.is_empty()
            || has_priority_items(taken.cx, &taken.postponed)
            || cell.mailbox.has_queued())
}

/// The messages that an actor has taken from its mailbox, but has not started to handle.
struct TakenMessages<'a, A: Actor> {
    cx: &'a mut Cx<A>,
    batch: Queue<Item<A::Message>>,
    postponed: AnyPostponed,
}

impl<A: Actor> TakenMessages<'_, A> {
    #[cold]
    fn dispose(&mut self, dispose: fn(Leftovers<'_>)) {
        let (cell, common) = self.cx.parts();
        let batch = &mut || Some(Typed::<A>::erase(self.batch.pop_front()?));
        dispose(Leftovers { cell, common, postponed: self.postponed.as_deref_mut(), batch });
    }
}

impl<A: Actor> Drop for TakenMessages<'_, A> {
    fn drop(&mut self) {
        if self.cx.handoff().is_some() || !self.batch.is_empty() || self.postponed.is_some() {
            self.dispose(|leftovers| leftovers.leave());
        }
    }
}

/// A handler or an `init` that propagates an error of the store has not crashed.
fn excuse(common: &Common, reason: &mut ExitReason) {
    if matches!(reason, ExitReason::Error(_))
        && let Some(interruption) = common.any_gate().and_then(|gate| gate.interruption())
    {
        *reason = interruption;
    }
}

/// Decides whether an exit counts towards the restart limit.
fn note_exit((cell, common): (&dyn ActorRecord, &Common), reason: &mut ExitReason) {
    cell.activity().inspect(|activity| activity.note_terminating());
    cell.core().note_closing();
    excuse(common, reason);
    if let Some(handoff) = common.handoff() {
        backlog::on_exit(&common.node, cell.core(), handoff, reason);
    }
}

/// Waits for the actor's gate, if it has one. The future is boxed, so that the task of an actor does not grow.
#[cold]
fn on_gate(
    gate: Option<Arc<dyn Gate>>,
    wait: fn(Arc<dyn Gate>) -> BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    gate.map_or_else(|| Box::pin(std::future::ready(())) as _, wait)
}

/// `None` until a message is postponed, because most actors have no guards, and this is stored in every actor's task.
type AnyPostponed = Outlined<Box<Postponed>>;

/// What an actor's loop does next.
enum Next<M> {
    /// Handle this item. If it is an event, it is already in the form that the actor sees.
    Item(Item<M>),
    /// Handle nothing, because the item was postponed or is no longer wanted.
    Nothing,
    /// Wait for the gate.
    Gate,
    /// Wait for the mailbox: the batch is empty, or the actor has to stop.
    Wait,
}

/// The fast path for nearly all messages. If the first item of the batch is a message that can be handled at once, records
/// that its handler begins.
///
/// The message stays in the batch until it is passed to the handler. Returning it would copy it piecewise and then as a whole,
/// which stalls the processor for longer than a small handler takes.
#[inline]
fn begin_first<A: Actor>(
    actor: &A,
    taken: &mut TakenMessages<'_, A>,
    cell: &ActorCell<A>,
) -> First {
    if cell.mailbox.needs_attention()
        || taken.cx.common.checks_messages()
        || has_priority_items(taken.cx, &taken.postponed)
    {
        return First::Other;
    }
    match taken.batch.front() {
        None => First::Empty,
        Some(Item::Message(message))
            if waits_for(actor, message).is_none() && !A::is_given_up(message) =>
        {
            cell.mailbox.note_handled();
            cell.activity.begin(A::method_index(message));
            First::Begun
        }
        Some(_) => First::Other,
    }
}

/// What [`begin_first`] has found.
#[derive(Clone, Copy, PartialEq, Eq)]
enum First {
    /// A message whose handler must run next.
    Begun,
    /// An empty batch, with no stop request, gate, waiting sender or priority item to attend to.
    Empty,
    Other,
}

/// Skips [`next`] after [`First::Empty`], since it would only repeat the checks of [`begin_first`].
#[inline]
fn next_after<A: Actor>(
    first: First,
    actor: &A,
    taken: &mut TakenMessages<'_, A>,
    cell: &ActorCell<A>,
) -> Next<A::Message> {
    if first == First::Empty {
        return Next::Wait;
    }
    next(actor, taken.cx, cell, &mut taken.batch, &mut taken.postponed)
}

/// Whether there are events that a handler has scheduled to run next, or postponed messages.
#[inline]
fn has_priority_items<A: Actor>(cx: &mut Cx<A>, postponed: &AnyPostponed) -> bool {
    cx.common.has_next() || postponed.as_ref().is_some_and(|it| !it.is_empty())
}

/// Takes the next item, either from the batch or from the items that have priority over it.
#[inline(never)]
fn next<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    postponed: &mut AnyPostponed,
) -> Next<A::Message> {
    if cell.mailbox.needs_attention() || cx.common.checks_messages() {
        return begin(cell, next_slow_path(actor, cx, cell, batch, postponed));
    }
    if has_priority_items(cx, postponed)
        && let Some(item) = take_priority_item(actor, cx, cell, postponed)
    {
        return begin(cell, unless_given_up(cell, item));
    }
    if batch.is_empty() {
        return Next::Wait;
    }
    begin(cell, next_from_batch(actor, cx, cell, batch, postponed))
}

/// Records which handler is about to run.
#[inline]
fn begin<A: Actor>(cell: &ActorCell<A>, next: Next<A::Message>) -> Next<A::Message> {
    if let Next::Item(item) = &next {
        let events = const { methods_len(A::METHOD_NAMES, A::INTERFACES) };
        cell.activity.begin(item.message().map_or(events, A::method_index));
    }
    next
}

/// The slow path of [`next`]. It is used if the actor has a gate or is exiting, or if the mailbox needs attention because the actor
/// must stop or must wake senders that wait for room.
#[cold]
fn next_slow_path<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    postponed: &mut AnyPostponed,
) -> Next<A::Message> {
    cx.common.finish_passivation(cell);
    if cell.mailbox.is_stopping() {
        return Next::Wait;
    }
    let mut next = match admission(cx, batch, postponed) {
        Admission::Open => next_unexpired(actor, cx, cell, batch, postponed),
        Admission::Wait => Next::Gate,
        Admission::Exit(reason) => {
            cell.mailbox.stop(reason);
            Next::Wait
        }
    };
    if matches!(&next, Next::Item(item) if item.message().is_some_and(A::defers_reply))
        && cx.common.is_exiting()
        && let Next::Item(item) = std::mem::replace(&mut next, Next::Nothing)
        && let Some(call) = item.into_message()
    {
        cell.any().refuse(&mut Typed::<A>::new(call), CallError::NoProc);
    }
    if let Next::Item(item) = &mut next
        && let Some(message) = item.message_mut()
        && let Some(gate) = cx.any_gate()
    {
        let method = cell.any().actor_type().method_name(A::method_index(message));
        let reply = A::reply_of(message);
        gate.note_message(method.filter(|_| reply.is_none()));
        if let Some(reply) = reply {
            reply.hold_behind(gate);
        }
    }
    cell.mailbox.make_room();
    next
}

/// Asks the actor's gate, if it has one and a handler may run next. Drain and session markers run no handler, so they
/// always pass.
fn admission<A: Actor>(
    cx: &mut Cx<A>,
    batch: &Queue<Item<A::Message>>,
    postponed: &AnyPostponed,
) -> Admission {
    let Some(gate) = cx.any_gate() else { return Admission::Open };
    let is_mark = |item: &Item<A::Message>| match item {
        Item::Info(info) => {
            info.is::<DrainMarker>() || info.is::<CheckDrained>() || info.is::<SessionLost>()
        }
        Item::Message(_) | Item::Traced(_) => false,
    };
    let has_work =
        batch.front().is_some_and(|item| !is_mark(item)) || has_priority_items(cx, postponed);
    if has_work { gate.admit() } else { Admission::Open }
}

/// Takes the next item, and refuses the expired calls before it, so that they do not each use up an admission, which may cost
/// a round trip. The admission is valid for that item, since the whole batch arrived before it was requested.
fn next_unexpired<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    postponed: &mut AnyPostponed,
) -> Next<A::Message> {
    while let Some(item) = take_priority_item(actor, cx, cell, postponed) {
        if let next @ Next::Item(_) = unless_given_up(cell, item) {
            return next;
        }
    }
    while batch.front().and_then(Item::message).is_some_and(A::is_given_up)
        && let Some(call) = batch.pop_front()
    {
        cell.mailbox.note_handled();
        refuse_given_up(cell, Typed::<A>::erase(call));
    }
    next_from_batch(actor, cx, cell, batch, postponed)
}

/// Takes the next item of the batch.
fn next_from_batch<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    batch: &mut Queue<Item<A::Message>>,
    postponed: &mut AnyPostponed,
) -> Next<A::Message> {
    match batch.pop_front() {
        Some(Item::Info(info)) if info.is::<Inherit>() => {
            if let Some(postponed) = &mut **postponed {
                postponed.note_inherited();
            }
            if let Some(handoff) = cx.handoff() {
                let push_front = &mut |item| batch.push_front(Typed::<A>::restore(item));
                backlog::inherit(cx.node(), cell, handoff, push_front);
            }
            Next::Nothing
        }
        Some(Item::Info(info)) if info.is::<SessionLost>() => {
            if let Some(postponed) = &mut **postponed
                && let Ok(marker) = info.downcast()
            {
                postponed.keep_marker(marker);
            }
            Next::Nothing
        }
        Some(Item::Info(info)) => match cx.unwrap(info) {
            Some(info) if !stops_with_parent(cell, &info) => Next::Item(Item::Info(info)),
            Some(_) | None => Next::Nothing,
        },
        Some(item) => {
            cell.mailbox.note_handled();
            postpone_if_blocked(actor, cell, item, postponed)
        }
        None => Next::Wait,
    }
}

/// Takes an item that has priority over the batch: first the events that a handler has scheduled to run next, then
/// postponed messages whose guard holds.
fn take_priority_item<A: Actor>(
    actor: &A,
    cx: &mut Cx<A>,
    cell: &ActorCell<A>,
    postponed: &mut AnyPostponed,
) -> Option<Item<A::Message>> {
    if let Some(info) = cx.common.take_next(cell) {
        return Some(Item::Info(info));
    }
    let Some(postponed) = &mut **postponed else { return None };
    Some(Typed::<A>::restore(postponed.take_ready(&|method| actor.admits(method), &cell.mailbox)?))
}

/// Postpones a message whose guard does not hold, and returns any other message. A postponed message leaves the
/// mailbox, so that the message which would satisfy the guard finds room.
fn postpone_if_blocked<A: Actor>(
    actor: &A,
    cell: &ActorCell<A>,
    item: Item<A::Message>,
    postponed: &mut AnyPostponed,
) -> Next<A::Message> {
    let Some(method) = item.message().and_then(|message| waits_for(actor, message)) else {
        return unless_given_up(cell, item);
    };
    postponed.get_or_insert_default().postpone(cell, method, Typed::<A>::erase(item));
    Next::Nothing
}

/// Counts and refuses a call whose caller has given up, and returns any other item.
fn unless_given_up<A: Actor>(cell: &ActorCell<A>, item: Item<A::Message>) -> Next<A::Message> {
    if !item.message().is_some_and(A::is_given_up) {
        return Next::Item(item);
    }
    refuse_given_up(cell, Typed::<A>::erase(item));
    Next::Nothing
}

#[cold]
fn refuse_given_up(cell: &dyn ActorRecord, mut item: AnyItem) {
    cell.report_loss(Loss::GivenUp, 1, &"");
    if let Some(call) = item.message_mut() {
        cell.refuse(&mut **call, CallError::Timeout);
    }
}

/// How many messages an actor handles before it adds them to the node's counter. All actors share that counter, so an
/// actor that answers an occasional call should not update it each time.
const COUNTED_AT_ONCE: u64 = 64;

/// Adds the messages that one actor has handled to the node's counter, in batches and when the actor exits.
struct MessageCounter<'a, A: Actor> {
    cell: &'a ActorCell<A>,
    node: &'a Node,
    reported: u64,
}

impl<'a, A: Actor> MessageCounter<'a, A> {
    /// Borrows the actor's record from `ending`, because handlers borrow the context mutably.
    fn new(ending: &'a ExitReporter) -> Self {
        let cell: &dyn Any = &*ending.cell;
        let Some(cell) = cell.downcast_ref() else { unreachable!("it is this actor's record") };
        Self { cell, node: &ending.node, reported: 0 }
    }

    fn report(&mut self, at_least: u64) {
        let handled = self.cell.mailbox.handled();
        if handled - self.reported >= at_least {
            self.node.counters().note_messages(handled - self.reported);
            self.reported = handled;
        }
    }
}

impl<A: Actor> Drop for MessageCounter<'_, A> {
    fn drop(&mut self) {
        self.report(1);
    }
}

/// Stops the actor if `info` is an exit from the parent that spawned it with a link. The actor exits with its parent even if it
/// traps exits. Source: how OTP's `gen_server` handles the exit of its parent.
fn stops_with_parent(cell: &dyn ActorRecord, info: &Info) -> bool {
    let exit = info.get::<Exit>().filter(|exit| cell.core().parent() == Some(&exit.pid));
    let Some(Exit { reason, .. }) = exit else { return false };

    // The supervisor of owned children keeps running while they drain.
    if !(is_supervisor(cell.core()) && cell.core().intercept_stop(reason)) {
        cell.mailbox().stop(reason.clone());
    }
    true
}
