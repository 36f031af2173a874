//! The record of one actor, shared by its pids, its task and its node.
//!
//! [`Core`] is the part that does not depend on the actor's type, and [`ActorCell`] adds the typed mailbox. The pid
//! table stores the record as an [`AnyCell`]. The record outlives the actor for as long as any of its pids exists.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::actor::Actor;
use crate::actor::info::Info;
use crate::bond::signal::Signal;
use crate::error::{CallError, CastError};
use crate::life::activity::Activity;
use crate::life::arrival::Cast;
use crate::life::backlog::{self, Part};
use crate::life::core::Core;
use crate::life::draining::{self, CheckDrained, SKIP_PENDING_REPLIES};
use crate::life::spawn::Options;
use crate::message::mailbox::{Dropped, Fill, Item, Mailbox, Overflow, Refused, Verdict};
use crate::message::reply::{GiveBack, RemoteCall};
use crate::message::trace::{self, TraceContext};
use crate::node::Node;
use crate::node::problems::Loss;
use crate::panics::{catch_panic, discard};
use crate::pid::AnyPid;
use crate::proto::bonds::{Bonds, Effect};
use crate::reason::{DownReason, ExitReason};
use crate::remote::carrier::BoxFuture;
use crate::remote::decoding::Source;
use crate::remote::limits::too_many_bonds;
use crate::remote::pause::ReceiverKey;
use crate::remote::peer::Peer;

/// The record of an actor, with the actor type erased.
pub(crate) trait AnyCell: Send + Sync + fmt::Debug {
    fn core(&self) -> &Core;

    /// Decodes and enqueues an encoded call from another node; a refusal is answered through `back`.
    fn deliver_call(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        cast: Cast<'_>,
        back: Arc<RemoteCall>,
    ) -> Verdict;

    /// Decodes and enqueues casts from another node, in order. Casts that do not decode are counted and
    /// dropped.
    fn deliver_casts(&self, source: Source<'_>, to: ReceiverKey, casts: &[Cast<'_>]) -> Verdict;

    /// Like [`AnyCell::deliver_casts`] for one cast, but returns `None` if the mailbox is closed.
    fn deliver_returnable(&self, _: Source<'_>, _: ReceiverKey, _: Cast<'_>) -> Option<Verdict> {
        None
    }

    /// Counts inherited casts towards the capacity of the mailbox.
    fn note_inherited(&self, _: u64) {}

    /// Tells a peer to pause sending to this receiver. Called after the mailbox has returned [`Verdict::Pause`].
    fn tell_pause(&self, _: &Arc<Peer>, _: ReceiverKey) {}

    /// Decodes and enqueues a cast that is addressed to many actors on this node. If the cast does not decode or the
    /// mailbox is full, the cast is counted and dropped.
    fn deliver_broadcast(&self, source: Source<'_>, cast: Cast<'_>);

    fn push_info(&self, info: Info);

    /// See [`Node::notify_lazily`].
    fn push_info_lazily(&self, info: Info, _is_urgent: &dyn Fn() -> bool) {
        self.push_info(info);
    }

    /// Enqueues an event that the actor did not ask for. If the queue is too long, counts and drops the event, and
    /// returns `false`.
    fn push_unasked(&self, info: Info) -> bool {
        self.push_info(info);
        true
    }

    /// Whether [`AnyCell::push_unasked`] would accept an event.
    fn has_room(&self) -> bool {
        true
    }

    fn stop(&self, reason: ExitReason);

    /// Stops accepting messages, and asks the actor to stop when it has finished the work that it has already accepted.
    fn drain(&self, reason: ExitReason);

    /// Drains a keyed or named actor for a successor. It [settles](super::draining) if it may owe replies.
    fn hand_over(&self, _terminate_time: Duration) {
        self.drain(ExitReason::Shutdown);
    }

    /// Whether this is an actor rather than another kind of endpoint.
    fn is_actor(&self) -> bool {
        true
    }

    /// What the actor is doing. `None` for other kinds of endpoint.
    fn activity(&self) -> Option<&Activity> {
        None
    }

    /// Reports messages to this actor that will not be handled.
    #[cold]
    fn report_loss(&self, loss: Loss, count: u64, why: &dyn fmt::Display) {
        let core = self.core();
        if let Some(node) = core.pid().home().owner() {
            let problem = loss.problem(core.type_name(), why).of(core.pid()).times(count);
            node.report_problem(
                problem.internal_if(self.activity().is_some_and(Activity::is_built_in)),
            );
        }
    }

    /// Closes the mailbox. The casts of a keyed or named actor go to its backlog, and other messages are dropped.
    /// Returns how many accepted messages the actor has not begun.
    fn close_mailbox(&self) -> u64;

    /// Closes the mailbox, and fails the calls in it, so that their callers can retry with a successor.
    fn reject_queued(&self) {}

    /// Returns how full the mailbox is.
    fn fill(&self) -> Fill;

    fn into_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync>;
}

impl dyn AnyCell {
    /// Handles a signal that has arrived at `node`.
    pub(crate) fn on_signal(&self, node: &Node, signal: Signal) {
        match signal {
            Signal::Stop { reason } => self.stop(reason),
            Signal::Drain { reason } => self.drain(reason),
            Signal::Kill => self.core().kill(ExitReason::Killed),
            Signal::Link { .. }
            | Signal::Unlink { .. }
            | Signal::UnlinkAck { .. }
            | Signal::Exit { .. }
            | Signal::Monitor { .. }
            | Signal::Demonitor { .. }
            | Signal::Down { .. } => self.on_bond_signal(node, signal),
        }
    }

    fn on_bond_signal(&self, node: &Node, signal: Signal) {
        let core = self.core();
        let ends_with_node = matches!(&signal, Signal::Exit { from, reason, linked: true } if from.has_exited_with_node(reason));
        let mut signal = Some(signal);
        let handle = |bonds: &mut Bonds| match signal
            .take()
            .map(|signal| bonds.handle(core.pid(), signal))
        {
            Some(Effect::Answer(to, answer)) => (Effect::Nothing, Some((to, answer))),
            effect => (effect.unwrap_or(Effect::Nothing), None),
        };
        match (core.change_links(node, handle), signal) {
            // To this actor's supervisor, a node that shuts down is the same as a lost one.
            (Ok(Effect::Ends(_)), _) if ends_with_node => core.kill(ExitReason::NoConnection),
            (Ok(effect), _) => self.act(node, effect),
            // The actor has exited. The sender gets the same answer as from a pid that never existed, but only after
            // the actor has released everything that it held.
            (Err(_), Some(signal)) => {
                let node = node.clone();
                let pid = core.pid().clone();
                let answer = move |_: &ExitReason| node.bounce(&pid, signal, ExitReason::NoProc);
                core.on_end(Box::new(answer), Box::new(|| false));
            }
            (Err(_), None) => {}
        }
    }

    /// Performs the effect of a change to the actor's bonds.
    pub(crate) fn act(&self, node: &Node, effect: Effect) {
        match effect {
            Effect::Nothing => {}
            Effect::Ends(reason) => {
                if reason == ExitReason::Shutdown {
                    crate::supervisor::report_interrupted(self.core());
                }
                self.core().kill(reason);
            }
            Effect::LinkEnded(exit) => {
                if self.core().parent() == Some(&exit.exit.pid) {
                    node.on_orphaned(self.core());
                }
                self.push_info(Info::new(exit));
            }
            Effect::Exit(exit) => {
                self.push_unasked(Info::new(exit));
            }
            Effect::Down(down) => self.push_info(Info::down(down)),
            Effect::Answer(to, signal) => node.signal_by(self.core().lane(), &to, signal),
            Effect::Bonded(other) => node.bond(self.core().pid(), &other),
            Effect::Refused(signal) => self.refuse_bond(node, signal),
        }
    }

    fn refuse_bond(&self, node: &Node, signal: Signal) {
        let Some((to, answer)) = signal.bounced(self.core().pid(), too_many_bonds()) else {
            return;
        };
        to.home().note_over_limit(node, "bonds");
        match to.home().session().filter(|session| !session.schemas.accepts_notices) {
            // An older release would mistake the answer for the exit of this actor, and forget its names.
            Some(session) => session.outlet.close(DownReason::Overflow),
            None => node.signal_by(self.core().lane(), &to, answer),
        }
    }

    /// Fires the links and monitors that depended on the session with `peer`, which was lost in `epoch`.
    pub(crate) fn on_loss(&self, node: &Node, peer: &Peer, epoch: u64, reason: &ExitReason) {
        let core = self.core();
        let lose = |bonds: &mut Bonds| {
            let loss = bonds.lose(peer.instance(), epoch, reason);
            // This runs under the lock of the bonds, as it does in `Node::bond`.
            if loss.is_last {
                peer.unbond(core.pid().serial());
            }
            loss
        };
        let Ok(loss) = core.with_bonds(lose) else { return };
        if let Some(monitors) = loss.monitors {
            self.push_info(Info::new(monitors));
        }
        for effect in loss.links {
            self.act(node, effect);
        }
    }
}

/// Returns the wire name of an actor type, or its Rust name if other nodes cannot reach it.
pub(crate) fn type_name<A: Actor>() -> &'static str {
    A::wire().map_or_else(std::any::type_name::<A>, |wire| wire.name)
}

/// The record of an actor of type `A`.
///
/// The fields that senders write come first, so that they share one cache line. The actor writes `activity` for each message,
/// so it follows the mailbox's count of handled messages.
#[repr(C)]
pub(crate) struct ActorCell<A: Actor> {
    pub(crate) mailbox: Mailbox<A::Message>,
    pub(crate) activity: Activity,
    core: Core,
}

impl<A: Actor> ActorCell<A> {
    pub(crate) fn new(node: &Node, pid: AnyPid, options: &Options) -> Self {
        let capacity = options.capacity.unwrap_or(A::CAPACITY);
        let activity = Activity::new(node.timings_of::<A>(), pid.serial());
        let core = Core::new(pid, type_name::<A>, options);
        let mailbox = Mailbox::new(capacity, A::OVERFLOW).guarded(A::guarded);
        Self { mailbox, activity, core }
    }

    pub(crate) fn downcast(cell: Arc<dyn AnyCell>) -> Option<Arc<Self>> {
        cell.into_any().downcast().ok()
    }

    pub(crate) fn core(&self) -> &Core {
        &self.core
    }

    pub(crate) fn push(&self, message: A::Message) -> Result<(), CastError> {
        self.push_sized(message, 0)
    }

    /// Like [`ActorCell::push`], but returns a refused message to the caller.
    pub(crate) fn offer(&self, message: A::Message) -> Result<(), Refused<A::Message>> {
        self.finish_push(self.mailbox.push(message, self.trace()))
    }

    /// Appends a message from another node. `bytes` is its encoded size.
    pub(super) fn push_sized(&self, message: A::Message, bytes: usize) -> Result<(), CastError> {
        self.finish_push(self.mailbox.push_sized(message, self.trace(), bytes))
            .map_err(|refused| self.refused(refused))
    }

    /// Counts and refuses the message that a push has dropped, if any. Returns an error if the push itself was refused.
    fn finish_push(
        &self,
        pushed: Result<Dropped<A::Message>, Refused<A::Message>>,
    ) -> Result<(), Refused<A::Message>> {
        if let Some(message) = pushed? {
            self.drop_message(message);
        }
        Ok(())
    }

    /// Counts a dropped message, and answers it if it is a call. This runs in the sender's task, so a panic in
    /// application code must not propagate.
    pub(crate) fn drop_message(&self, message: A::Message) {
        self.report_loss(Loss::Dropped, 1, &"");
        self.refuse(message, CallError::Overloaded);
    }

    /// Drops items that will not be handled. The calls among them fail with `NoProc`, so that their callers can retry
    /// with a successor.
    #[cold]
    pub(super) fn reject_unhandled(&self, next: &mut dyn FnMut() -> Option<Item<A::Message>>) {
        for item in std::iter::from_fn(next) {
            if !item.is_message() {
                discard(item);
            } else if let Some(message) = item.into_message() {
                self.refuse(message, CallError::NoProc);
            }
        }
    }

    /// Drops items that will not be handled, except for the calls that a local `Ref` can send to the next instance. Returns
    /// the number of those.
    #[cold]
    pub(super) fn return_calls(&self, next: &mut dyn FnMut() -> Option<Item<A::Message>>) -> u64 {
        let mut returned = 0;
        for mut item in std::iter::from_fn(next) {
            match item.message_mut().and_then(|message| self.take_return(message)) {
                Some(give_back) => {
                    if let Some(message) = item.into_message() {
                        give_back(Box::new(message));
                    }
                    returned += 1;
                }
                None => discard(item),
            }
        }
        returned
    }

    fn take_return(&self, message: &mut A::Message) -> Option<GiveBack> {
        A::reply_of(message)?.take_return(self.core.pid().serial())
    }

    pub(super) fn refuse(&self, mut message: A::Message, error: CallError) {
        if error == CallError::NoProc
            && let Some(give_back) = self.take_return(&mut message)
        {
            return give_back(Box::new(message));
        }
        if let Err(reason) = catch_panic(|| A::refuse(message, error)) {
            warn_of_panic(&self.core, reason);
        }
    }

    fn refused(&self, refused: Refused<A::Message>) -> CastError {
        match refused {
            Refused::Full(message) => {
                self.report_loss(Loss::MailboxFull, 1, &"");
                discard(message);
                CastError::Overloaded
            }
            Refused::Closed(message) => {
                discard(message);
                CastError::NoProc
            }
        }
    }

    /// Appends the message of a call. If the mailbox is full and its policy is `Wait`, returns a future that waits for
    /// room and then appends the message.
    pub(crate) fn push_call(
        self: &Arc<Self>,
        message: A::Message,
    ) -> Result<Option<BoxFuture<'static, bool>>, CastError> {
        let trace = self.trace();
        match self.finish_push(self.mailbox.push(message, trace)) {
            Ok(()) => Ok(None),
            Err(Refused::Full(message)) if A::OVERFLOW == Overflow::Wait => {
                let cell = Arc::clone(self);
                Ok(Some(Box::pin(async move {
                    let pushed = cell.mailbox.push_wait(message, trace).await;
                    pushed.map_err(|message| cell.refuse(message, CallError::NoProc)).is_ok()
                })))
            }
            Err(Refused::Closed(message)) => {
                self.refuse(message, CallError::NoProc);
                Err(CastError::NoProc)
            }
            Err(refused) => Err(self.refused(refused)),
        }
    }

    /// Returns the trace context for a message that is being sent to the actor, if a subscriber has enabled traces.
    pub(crate) fn trace(&self) -> Option<TraceContext> {
        if !trace::is_wanted() {
            return None;
        }
        trace::outgoing_to(self.core.pid())
    }
}

#[cold]
fn warn_of_panic(core: &Core, reason: ExitReason) {
    let pid = core.pid();
    let kind = core.type_name();
    let node = pid.node();
    tracing::warn!(%node, %pid, kind, %reason, "the `Drop` of a discarded message panicked");
}

impl<A: Actor> AnyCell for ActorCell<A> {
    fn core(&self) -> &Core {
        &self.core
    }

    fn deliver_call(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        cast: Cast<'_>,
        back: Arc<RemoteCall>,
    ) -> Verdict {
        self.take_call(source, to, cast, &back)
    }

    fn deliver_casts(&self, source: Source<'_>, to: ReceiverKey, casts: &[Cast<'_>]) -> Verdict {
        self.take_casts(source, to, casts)
    }

    fn deliver_returnable(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        cast: Cast<'_>,
    ) -> Option<Verdict> {
        self.take_returnable(source, to, cast)
    }

    fn note_inherited(&self, count: u64) {
        self.mailbox.note_inherited(count);
    }

    fn tell_pause(&self, peer: &Arc<Peer>, key: ReceiverKey) {
        self.mailbox.tell_pause(peer, key, true);
    }

    fn deliver_broadcast(&self, source: Source<'_>, cast: Cast<'_>) {
        self.take_or_drop(source, cast);
    }

    fn push_info(&self, info: Info) {
        self.mailbox.push_info(info);
    }

    fn push_info_lazily(&self, info: Info, is_urgent: &dyn Fn() -> bool) {
        self.mailbox.push_info_waking_if(info, is_urgent);
    }

    fn push_unasked(&self, info: Info) -> bool {
        let is_taken = self.mailbox.push_unasked(info);
        if !is_taken {
            self.report_loss(Loss::MailboxFull, 1, &"an event or an exit signal");
        }
        is_taken
    }

    fn has_room(&self) -> bool {
        self.mailbox.has_room_unasked()
    }

    fn stop(&self, reason: ExitReason) {
        if A::STOP_KILLS {
            self.core.kill(reason);
        } else if !self.core.intercept_stop(&reason) {
            self.core.note_closing();
            self.mailbox.stop(reason);
        }
    }

    fn activity(&self) -> Option<&Activity> {
        Some(&self.activity)
    }

    fn close_mailbox(&self) -> u64 {
        let mut returned = 0;
        let unhandled = self.mailbox.close_with(|mut queue| {
            if queue.is_empty() {
                return;
            }
            let next = &mut || queue.pop_front();
            match self.core.handoff() {
                Some(handoff) => backlog::hand_off_unhandled(self, &handoff, Part::Queued, next),
                None => returned = self.return_calls(next),
            }
        });
        unhandled.saturating_sub(returned)
    }

    fn reject_queued(&self) {
        if self.core.handoff().is_some() {
            self.close_mailbox();
        } else {
            self.mailbox.close_with(|mut queue| self.reject_unhandled(&mut || queue.pop_front()));
        }
    }

    fn fill(&self) -> Fill {
        self.mailbox.fill()
    }

    fn drain(&self, reason: ExitReason) {
        if reason == SKIP_PENDING_REPLIES {
            self.mailbox.drain(ExitReason::Shutdown);
        } else {
            draining::notify_parent(&self.core);
            if !self.core.intercept_stop(&reason) && self.mailbox.shut() {
                self.core.note_closing();
                self.mailbox.push_info(Info::new(CheckDrained));
            }
        }
    }

    fn hand_over(&self, terminate_time: Duration) {
        let Some(handoff) = self.core.handoff() else { return self.drain(ExitReason::Shutdown) };
        let settles = A::DEFERS_REPLIES && (!self.fill().is_waiting || handoff.owes_replies());
        handoff.note_asked_to_exit(settles, terminate_time);
        if handoff.is_settling() {
            draining::notify_parent(&self.core);
            self.mailbox.push_info(Info::new(CheckDrained));
        } else {
            self.drain(ExitReason::Shutdown);
        }
    }

    fn into_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}

impl<A: Actor> fmt::Debug for ActorCell<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.core.type_name(), self.core.pid())
    }
}
