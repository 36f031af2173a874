//! The record of one actor, shared by its pids, its task and its node.
//!
//! [`Core`] is the part that does not depend on the actor's type, and [`ActorCell`] adds the typed mailbox. The pid
//! table stores the record as an [`AnyCell`]. The record outlives the actor for as long as any of its pids exists.

mod actor;

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use actor::{ActorCell, ActorRecord, Unhandled, type_name};

use crate::actor::activity::Activity;
use crate::actor::events::Info;
use crate::actor::lifecycle::Core;
use crate::call::reply::RemoteCall;
use crate::diagnostics::problems::Loss;
use crate::links::signal::Signal;
use crate::mailbox::{Fill, Verdict};
use crate::node::Node;
use crate::proto::links::Effect;
use crate::reason::ExitReason;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::decoding::Source;
use crate::remote::delivery::EncodedMessage;
use crate::remote::limits::too_many_bonds;
use crate::remote::peer::Peer;
use crate::remote::wire::DrainRequest;

/// The record of an actor or of another kind of endpoint.
pub(crate) trait AnyCell: Any + Send + Sync + fmt::Debug {
    fn core(&self) -> &Core;

    /// Decodes and enqueues an encoded call from another node; a refusal is answered through `back`.
    fn deliver_call(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        cast: EncodedMessage<'_>,
        back: Arc<RemoteCall>,
    ) -> Verdict;

    /// Decodes and enqueues casts from another node, in order. Casts that do not decode are counted and
    /// dropped.
    fn deliver_casts(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        casts: &[EncodedMessage<'_>],
    ) -> Verdict;

    /// Like [`AnyCell::deliver_casts`] for one cast, but returns `None` if the mailbox is closed.
    fn deliver_returnable(
        &self,
        _: Source<'_>,
        _: ReceiverKey,
        _: EncodedMessage<'_>,
    ) -> Option<Verdict> {
        None
    }

    /// Counts inherited casts towards the capacity of the mailbox.
    fn note_inherited(&self, _: u64) {}

    /// Tells a peer to pause sending to this receiver. Called after the mailbox has returned [`Verdict::Pause`].
    fn tell_pause(&self, _: &Arc<Peer>, _: ReceiverKey) {}

    /// Decodes and enqueues a cast that is addressed to many actors on this node. If the cast does not decode or the
    /// mailbox is full, the cast is counted and dropped.
    fn deliver_broadcast(&self, source: Source<'_>, cast: EncodedMessage<'_>);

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
    fn drain(&self, request: DrainRequest);

    /// Drains a keyed or named actor for a successor. It [settles](crate::drain) if it may owe replies.
    fn hand_over(&self, _terminate_time: Duration) {
        self.drain(DrainRequest::Begin(ExitReason::Shutdown));
    }

    /// Whether this is an actor rather than another kind of endpoint.
    fn is_actor(&self) -> bool {
        true
    }

    /// What the actor is doing. `None` for other kinds of endpoint.
    fn activity(&self) -> Option<&Activity> {
        None
    }

    /// Closes the mailbox. The casts of a keyed or named actor go to its backlog, and other messages are dropped.
    /// Returns how many accepted messages the actor has not begun.
    fn close_mailbox(&self) -> u64;

    /// Closes the mailbox, and fails the calls in it, so that their callers can retry with a successor.
    fn reject_queued(&self) {}

    /// Returns how full the mailbox is.
    fn fill(&self) -> Fill;

    /// `None` for other kinds of endpoint.
    fn into_record(self: Arc<Self>) -> Option<Arc<dyn ActorRecord>> {
        None
    }
}

impl dyn AnyCell {
    /// Reports messages to this actor that will not be handled.
    #[cold]
    pub(crate) fn report_loss(&self, loss: Loss, count: u64, why: &dyn fmt::Display) {
        let core = self.core();
        let Some(node) = core.pid().home().owner() else { return };

        let is_built_in = self.activity().is_some_and(Activity::is_built_in);
        let problem = loss.problem(core.type_name(), why).of(core.pid()).times(count);
        node.report_problem(problem.internal_if(is_built_in));
    }

    /// Handles a signal that has arrived at `node`.
    pub(crate) fn on_signal(&self, node: &Node, signal: Signal) {
        match signal {
            Signal::Stop { reason } => {
                self.core().limit_stop_by_default();
                self.stop(reason);
            }
            Signal::Drain(request) => self.drain(request),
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

    /// Handles a signal about a link or a monitor.
    fn on_bond_signal(&self, node: &Node, signal: Signal) {
        let core = self.core();
        let ends_with_node = matches!(
            &signal,
            Signal::Exit { from, reason, linked: true } if from.has_exited_with_node(reason)
        );
        let mut stopped = None;
        if let Signal::Exit { from, reason, linked: true } = &signal
            && (ends_with_node || matches!(reason, ExitReason::Shutdown))
        {
            stopped = Some(from.clone());
        }

        // The closure does not run if the actor has exited, and the signal then stays here.
        let mut unhandled = Some(signal);
        let effect = core.change_links(node, |bonds| {
            let Some(signal) = unhandled.take() else { return (Effect::Nothing, None) };
            let effect = bonds.handle(core.pid(), signal);
            if let Effect::Answer(to, answer) = effect {
                // Answers leave through the same queue as the actor's own link signals, to keep their order.
                return (Effect::Nothing, Some((to, answer)));
            }
            (effect, None)
        });

        let Ok(effect) = effect else {
            if let Some(signal) = unhandled {
                self.bounce_after_exit(node, signal);
            }
            return;
        };

        match (effect, stopped) {
            (Effect::Ends(_), Some(from)) if ends_with_node => {
                // To this actor's supervisor, a node that shuts down is the same as a lost one.
                node.note_link_to_stopped_actor(self, &from, &ExitReason::NoConnection);
                core.kill(ExitReason::NoConnection);
            }
            (Effect::Ends(ExitReason::Shutdown), Some(from))
                if from.is_local() && node.is_closing() =>
            {
                node.on_link_shut_down(core, &from);
            }
            (Effect::Ends(reason), Some(from)) => {
                node.note_link_to_stopped_actor(self, &from, &reason);
                self.act(node, Effect::Ends(reason));
            }
            (effect, _) => self.act(node, effect),
        }
    }

    /// Answers a signal as if the pid had never existed, but only after the actor has released everything that it held.
    fn bounce_after_exit(&self, node: &Node, signal: Signal) {
        let node = node.clone();
        let pid = self.core().pid().clone();
        self.core().on_end(
            Box::new(move |_| node.bounce(&pid, signal, ExitReason::NoProc)),
            Box::new(|| false),
        );
    }

    /// Performs the effect of a change to the actor's bonds.
    pub(crate) fn act(&self, node: &Node, effect: Effect) {
        match effect {
            Effect::Nothing => {}
            Effect::Ends(reason) => {
                if reason == ExitReason::Shutdown {
                    crate::actor::exit_notices::report_unfinished(self.core());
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
        node.signal_by(self.core().lane(), &to, answer);
    }

    /// Fires the links and monitors that depended on the session with `peer`, which was lost in `epoch`.
    pub(crate) fn on_loss(&self, node: &Node, peer: &Peer, epoch: u64, reason: &ExitReason) {
        let core = self.core();
        let loss = core.with_bonds(|bonds| {
            let loss = bonds.lose(peer.instance(), epoch, reason);
            // This runs under the lock of the bonds, as it does in `Node::bond`.
            if loss.is_last {
                peer.unbond(core.pid().serial());
            }
            loss
        });
        let Ok(loss) = loss else { return };

        if let Some(monitors) = loss.monitors {
            self.push_info(Info::new(monitors));
        }
        for effect in loss.links {
            if let Effect::Ends(reason) = &effect {
                node.note_link_to_lost_node(self, &peer.instance().node, reason);
            }
            self.act(node, effect);
        }
    }
}
