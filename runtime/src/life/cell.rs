//! The record of one actor, shared by its pids, its task and its node.
//!
//! [`Core`] is the part that does not depend on the actor's type. [`ActorCell`] adds the typed mailbox. The
//! pid table sees the record as [`AnyCell`]. The record outlives the actor while pids of it are held.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use crate::actor::Actor;
use crate::actor::info::Info;
use crate::bond::signal::Signal;
use crate::error::{CallError, CastError};
use crate::life::arrival::Cast;
use crate::life::backlog::{self, Part};
use crate::life::core::Core;
use crate::life::draining::{self, HURRY, MayEnd};
use crate::life::spawn::Options;
use crate::message::mailbox::{Dropped, Fill, Item, Mailbox, Overflow, Refused, Verdict};
use crate::message::reply::CallBack;
use crate::message::trace::{self, TraceContext};
use crate::node::Node;
use crate::node::counters::Counters;
use crate::panics::{catch_panic, discard};
use crate::pid::AnyPid;
use crate::proto::bonds::{Bonds, Effect};
use crate::reason::{DownReason, ExitReason};
use crate::remote::carrier::BoxFuture;
use crate::remote::decoding::Source;
use crate::remote::limits::too_many_bonds;
use crate::remote::pause::ReceiverKey;
use crate::remote::peer::Peer;

/// An actor whatever its type.
pub(crate) trait AnyCell: Send + Sync + fmt::Debug {
    fn core(&self) -> &Core;

    /// Decodes and enqueues an encoded call from another node; a refusal is answered through `back`.
    fn deliver_call(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        cast: Cast<'_>,
        back: Arc<CallBack>,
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

    /// Tells a peer to pause what it sends to this receiver, as the mailbox has asked.
    fn tell_pause(&self, _: &Arc<Peer>, _: ReceiverKey) {}

    /// Decodes and enqueues a cast that goes to many actors of this node. A cast that does not decode, or
    /// that meets a full mailbox, is counted and dropped.
    fn deliver_here(&self, source: Source<'_>, cast: Cast<'_>);

    fn push_info(&self, info: Info);

    /// See [`Node::notify_lazily`].
    fn push_info_lazily(&self, info: Info, _is_urgent: &dyn Fn() -> bool) {
        self.push_info(info);
    }

    /// Enqueues an event that the actor did not ask for. If too many wait, it is counted and dropped: `false`.
    fn push_unasked(&self, info: Info) -> bool {
        self.push_info(info);
        true
    }

    /// Whether [`AnyCell::push_unasked`] would take an event.
    fn has_room(&self) -> bool {
        true
    }

    fn stop(&self, reason: ExitReason);

    /// Asks the actor to stop when it has finished what it has, and lets no more messages in.
    fn drain(&self, reason: ExitReason);

    /// Whether this is an actor, and not another endpoint.
    fn is_actor(&self) -> bool {
        true
    }

    /// Closes the mailbox. The casts of a keyed or named actor go to its backlog, and other messages are dropped.
    fn close_mailbox(&self);

    /// Closes the mailbox, and answers the calls in it, so that their callers can turn to a successor.
    fn turn_away_queued(&self) {}

    /// How full its mailbox is.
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
        let mut signal = Some(signal);
        let handle = |bonds: &mut Bonds| match signal
            .take()
            .map(|signal| bonds.handle(core.pid(), signal))
        {
            Some(Effect::Answer(to, answer)) => (Effect::Nothing, Some((to, answer))),
            effect => (effect.unwrap_or(Effect::Nothing), None),
        };
        match (core.change_links(node, handle), signal) {
            (Ok(effect), _) => self.act(node, effect),
            // The actor has ended: the sender gets the same answer as from a pid that never existed, but not before
            // the actor has given up what it held.
            (Err(_), Some(signal)) => {
                let (node, pid) = (node.clone(), core.pid().clone());
                let answer = move |_: &ExitReason| node.bounce(&pid, signal, ExitReason::NoProc);
                core.on_end(Box::new(answer), Box::new(|| false));
            }
            (Err(_), None) => {}
        }
    }

    /// Carries out what a change of the actor's bonds has led to.
    pub(crate) fn act(&self, node: &Node, effect: Effect) {
        match effect {
            Effect::Nothing => {}
            Effect::Ends(reason) => self.core().kill(reason),
            Effect::LinkEnded(exit) => self.push_info(Info::new(exit)),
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
        match to.home().session().filter(|session| !session.schemas.takes_notices) {
            // An earlier build would take the answer for the end of this actor, and forget its names.
            Some(session) => session.outlet.close(DownReason::Overflow),
            None => node.signal_by(self.core().lane(), &to, answer),
        }
    }

    /// The session with a node has ended, in this epoch: links and monitors that depended on it fire.
    pub(crate) fn on_loss(&self, node: &Node, peer: &Peer, epoch: u64, reason: &ExitReason) {
        let core = self.core();
        let lose = |bonds: &mut Bonds| {
            let loss = bonds.lose(peer.instance(), epoch, reason);
            // Under the lock of the bonds, as in `Node::bond`.
            if loss.is_last {
                peer.unbond(core.pid().serial());
            }
            loss
        };
        let Ok(loss) = core.with_bonds(lose) else { return };
        if let Some(monitors) = loss.monitors {
            self.push_info(Info::new(monitors));
        }
        loss.links.into_iter().for_each(|effect| self.act(node, effect));
    }
}

/// The wire name of an actor type, or its Rust name if it stays on its node.
pub(crate) fn type_name<A: Actor>() -> &'static str {
    A::wire().map_or_else(std::any::type_name::<A>, |wire| wire.name)
}

/// The record of an actor of type `A`.
pub(crate) struct ActorCell<A: Actor> {
    core: Core,
    pub(crate) mailbox: Mailbox<A::Message>,
}

impl<A: Actor> ActorCell<A> {
    pub(crate) fn new(pid: AnyPid, options: &Options) -> Self {
        let capacity = options.capacity.unwrap_or(A::CAPACITY);
        let core = Core::new(pid, type_name::<A>(), options);
        Self { core, mailbox: Mailbox::new(capacity, A::OVERFLOW).guarded(A::guarded) }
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

    /// Like [`ActorCell::push`], but gives a refused message back.
    pub(crate) fn offer(&self, message: A::Message) -> Result<(), Refused<A::Message>> {
        self.settle(self.mailbox.push(message, self.trace()))
    }

    /// Appends a message from another node with this many encoded bytes.
    pub(super) fn push_sized(&self, message: A::Message, bytes: usize) -> Result<(), CastError> {
        self.settle(self.mailbox.push_sized(message, self.trace(), bytes))
            .map_err(|refused| self.refused(refused))
    }

    /// Counts and answers the message that a push dropped, or gives back the refused one.
    fn settle(
        &self,
        pushed: Result<Dropped<A::Message>, Refused<A::Message>>,
    ) -> Result<(), Refused<A::Message>> {
        if let Some(message) = pushed? {
            self.drop_message(message);
        }
        Ok(())
    }

    /// Counts a dropped message, and answers it if it is a call. Runs in the sender, which a panic of the
    /// program's code must not end.
    pub(crate) fn drop_message(&self, message: A::Message) {
        self.note_overflow();
        self.refuse(message, CallError::Overloaded);
    }

    /// Answers the calls among items that will not be begun, so that their callers can turn to a successor.
    #[cold]
    pub(super) fn turn_away(&self, next: &mut dyn FnMut() -> Option<Item<A::Message>>) {
        for item in std::iter::from_fn(next) {
            if !item.is_message() {
                discard(item);
            } else if let Some(message) = item.into_message() {
                self.refuse(message, CallError::NoProc);
            }
        }
    }

    pub(super) fn refuse(&self, mut message: A::Message, error: CallError) {
        let reply = A::reply_of(&mut message).filter(|_| error == CallError::NoProc);
        if let Some(give_back) = reply.and_then(|it| it.take_return(self.core.pid().serial())) {
            return give_back(Box::new(message));
        }
        if let Err(reason) = catch_panic(|| A::refuse(message, error)) {
            warn_of_panic(&self.core, reason);
        }
    }

    fn refused(&self, refused: Refused<A::Message>) -> CastError {
        match refused {
            Refused::Full(message) => {
                self.note_overflow();
                discard(message);
                CastError::Overloaded
            }
            Refused::Closed(message) => {
                discard(message);
                CastError::NoProc
            }
        }
    }

    /// Appends the message of a call. If the mailbox is full and its policy is to wait, gives a future that
    /// waits for room and appends it.
    pub(crate) fn push_call(
        self: &Arc<Self>,
        message: A::Message,
    ) -> Result<Option<BoxFuture<'static, bool>>, CastError> {
        let trace = self.trace();
        match self.settle(self.mailbox.push(message, trace)) {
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

    /// The trace of a message that is sent to the actor now, if a subscriber wants traces.
    pub(crate) fn trace(&self) -> Option<TraceContext> {
        if !trace::is_wanted() {
            return None;
        }
        trace::outgoing_to(self.core.pid())
    }

    fn note_overflow(&self) {
        self.core.count(Counters::note_overflow);
    }
}

#[cold]
fn warn_of_panic(core: &Core, reason: ExitReason) {
    let (pid, kind) = (core.pid(), core.type_name());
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
        back: Arc<CallBack>,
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

    fn deliver_here(&self, source: Source<'_>, cast: Cast<'_>) {
        self.take_here(source, cast);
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
            self.note_overflow();
        }
        is_taken
    }

    fn has_room(&self) -> bool {
        self.mailbox.has_room_unasked()
    }

    fn stop(&self, reason: ExitReason) {
        if A::STOP_KILLS {
            self.core.kill(reason);
        } else if !self.core.tell_stop(&reason) {
            self.mailbox.stop(reason);
        }
    }

    fn close_mailbox(&self) {
        self.mailbox.close_with(|mut queue| {
            if let Some(handoff) = (!queue.is_empty()).then(|| self.core.handoff()).flatten() {
                backlog::hand_off_unhandled(self, &handoff, Part::Queued, &mut || {
                    queue.pop_front()
                });
            }
        });
    }

    fn turn_away_queued(&self) {
        if self.core.handoff().is_some() {
            return self.close_mailbox();
        }
        self.mailbox.close_with(|mut queue| self.turn_away(&mut || queue.pop_front()));
    }

    fn fill(&self) -> Fill {
        self.mailbox.fill()
    }

    fn drain(&self, reason: ExitReason) {
        if reason == HURRY {
            self.mailbox.drain(ExitReason::Shutdown);
        } else {
            draining::tell_parent(&self.core);
            if !self.core.tell_stop(&reason) && self.mailbox.shut() {
                self.mailbox.push_info(Info::new(MayEnd));
            }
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
