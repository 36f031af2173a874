//! The part of an actor's context that does not depend on the actor's type, and the events that the runtime consumes itself.

mod closures;
mod drain;

use std::collections::VecDeque;
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use closures::Closures;
use parking_lot::Mutex;

use crate::actor::cell::ActorRecord;
use crate::actor::events::{Down, Info};
use crate::actor::lifecycle::Core;
use crate::actor::tasks::Tasks;
use crate::actor::tasks::continuations::{Order, ReadyMarker};
use crate::actor::timers::{self, ActorTimers};
use crate::call::no_deadline::ReplyDropped;
use crate::drain::DeferredReplies;
use crate::hosting::gate::{AskGate, Gate};
use crate::hosting::handoff::{self, Handoff, ValueReceived};
use crate::lazy::Outlined;
use crate::node::Node;
use crate::panics::discard;
use crate::pid::AnyPid;
use crate::proto::links::{LostMonitors, QueuedExit};

pub(crate) struct Common {
    pub(crate) node: Node,
    /// What a handler can set up through a shared reference, allocated on first use.
    started: ManuallyDrop<OnceLock<Box<Started>>>,
    pub(super) extras: Outlined<Box<Extras>>,
}

/// The work that an actor has started for itself.
#[derive(Default)]
pub(super) struct Started {
    /// Events to be handled before the rest of the mailbox.
    pub(super) next: Mutex<VecDeque<Info>>,
    /// Monitors of actors on lost nodes. Their `Down`s are handled after the events in `next`.
    lost: Option<LostMonitors>,
    pub(super) timers: OnceLock<Arc<ActorTimers>>,
    pub(super) tasks: Tasks,
    closures: Option<Box<Closures>>,
}

/// State that most actors do not need. It is boxed because the context is stored in every actor's task.
#[derive(Default)]
pub(super) struct Extras {
    deferred: Option<Box<DeferredReplies>>,
    /// Set for an actor with a cluster name or a key.
    pub(super) handoff: Option<Arc<Handoff>>,
    /// Set if such an actor uses persistent state.
    pub(super) gate: OnceLock<Arc<dyn Gate>>,
    /// Whether such an actor is about to exit, and leaves calls with deferred replies to its successor.
    is_exiting: bool,
    /// Whether it has passivated itself, and exits as soon as it owes no replies.
    is_passivating: AtomicBool,
    /// The supervisor of the children that the actor owns.
    supervisor: Option<AnyPid>,
}

impl Drop for Common {
    /// Not inlined, so that the timers and tasks stay out of the drop glue of each actor type.
    #[inline(never)]
    fn drop(&mut self) {
        self.started.take();
    }
}

impl Common {
    #[inline]
    pub(super) fn new(node: Node, core: &Core, handoff: Option<Arc<Handoff>>) -> Self {
        let extras = handoff.map(|handoff| {
            core.set_handoff(Arc::clone(&handoff));
            node.note_routed_actor();
            Box::new(Extras { handoff: Some(handoff), ..Extras::default() })
        });
        Self { node, started: ManuallyDrop::default(), extras: extras.into() }
    }

    /// Cancels the actor's tasks and timers, and closes its gate.
    #[inline]
    pub(super) fn close(&mut self, core: &Core) {
        if self.started.get().is_some() {
            self.report_cut_off(core);
        }
        if let Some(started) = self.started.get_mut() {
            started.cancel(core);
        }
        if let Some(gate) = self.any_gate() {
            drop(gate.close());
        }
    }

    pub(super) fn started(&self) -> &Started {
        self.started.get_or_init(Box::default)
    }

    pub(super) fn abandon_continuations(&self) {
        if self.has_continuations()
            && let Some(continuations) = self.continuations()
        {
            continuations.are_abandoned.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn passivate(&self, cell: &dyn ActorRecord) {
        cell.core().note_passivated();

        // The host limits the wait.
        if let Some(Extras { handoff: Some(handoff), is_passivating, .. }) = self.extras.as_deref()
            && handoff.note_passivating(&self.node)
            && handoff.owes_replies()
        {
            is_passivating.store(true, Ordering::Relaxed);
        } else {
            cell.core().note_closing();
            cell.mailbox().stop(handoff::passivated());
        }
    }

    pub(crate) fn any_gate(&self) -> Option<Arc<dyn Gate>> {
        self.extras.as_ref()?.gate.get().cloned()
    }

    #[inline]
    pub(crate) fn has_gate(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.gate.get().is_some())
    }

    /// Whether each message must be checked before it is handled.
    #[inline]
    pub(crate) fn checks_messages(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.gate.get().is_some()) || self.is_exiting()
    }

    #[inline]
    pub(crate) fn is_exiting(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.is_exiting) || self.is_passivating()
    }

    #[inline]
    fn is_passivating(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.is_passivating.load(Ordering::Relaxed))
    }

    /// Stops an actor that has passivated itself, once it has sent the replies that it owed.
    pub(crate) fn finish_passivation(&mut self, cell: &dyn ActorRecord) {
        if self.is_passivating()
            && !self.has_next()
            && !self.awaits_replies()
            && !self.has_continuations()
        {
            cell.core().note_closing();
            cell.mailbox().stop(handoff::passivated());
        }
    }

    #[inline]
    pub(crate) fn handoff(&self) -> Option<&Handoff> {
        self.extras.as_ref()?.handoff.as_deref()
    }

    pub(crate) fn own_supervisor(&mut self) -> &mut Option<AnyPid> {
        &mut self.extras.get_or_insert_default().supervisor
    }

    pub(crate) fn deferred(&mut self) -> &mut DeferredReplies {
        self.extras.get_or_insert_default().deferred.get_or_insert_default()
    }

    #[inline]
    pub(crate) fn has_next(&mut self) -> bool {
        self.started.get_mut().is_some_and(|started| started.has_next())
    }

    /// Like [`Common::has_next`], but also counts the ready closures that wait for the next round.
    #[inline]
    pub(crate) fn may_have_next(&mut self) -> bool {
        let Some(started) = self.started.get_mut() else { return false };
        started.has_next() || started.closures.as_deref().is_some_and(Closures::has_ready)
    }

    /// Takes an event that precedes all messages, or a closure of `Cx::then_ahead`.
    pub(crate) fn take_next(&mut self, cell: &dyn ActorRecord) -> Option<Info> {
        let started = self.started.get_mut()?;
        if started.next.get_mut().is_empty()
            && let Some(closure) = started.take_due_closure(Order::Ahead)
        {
            return Some(closure);
        }
        self.take_next_event(cell)
    }

    /// Like [`Common::take_next`], but leaves the closures, which only the message loop can run.
    pub(crate) fn take_next_event(&mut self, cell: &dyn ActorRecord) -> Option<Info> {
        let started = self.started.get_mut()?;
        if let Some(event) = started.next.get_mut().pop_front() {
            return Some(event);
        }

        let lost = started.lost.as_mut()?;
        let down = cell.core().with_bonds(|bonds| bonds.take_lost(lost)).ok().flatten();
        if down.is_none() {
            started.lost = None;
        }
        down.map(Info::down)
    }

    /// Converts an event from the mailbox to the form that the actor sees. Returns `None` if the runtime consumes the
    /// event itself, or if its link, monitor, timer or task was cancelled while the event was queued.
    pub(crate) fn unwrap(&mut self, cell: &dyn ActorRecord, info: Info) -> Option<Info> {
        let core = cell.core();
        if let Some(&Down { monitor, .. }) = info.get() {
            let wanted = core.with_bonds(|bonds| bonds.take_down(monitor));
            return (wanted == Ok(true)).then_some(info);
        }
        let info = match info.downcast::<QueuedExit>() {
            Ok(queued) => {
                let wanted = core.with_bonds(|bonds| bonds.take_exit(&queued));
                return (wanted == Ok(true)).then(|| Info::new(queued.exit));
            }
            Err(info) => info,
        };
        let info = if self.holds_timers(cell) { self.hold_back(cell, info)? } else { info };
        let mut no_tasks = Tasks::default();
        let (timers, tasks) = self
            .started
            .get_mut()
            .map_or((None, &mut no_tasks), |it| (it.timers.get(), &mut it.tasks));
        let info = match timers::unwrap_fired(info, timers) {
            Ok(event) => return event,
            Err(info) => info,
        };
        #[cfg(feature = "streams")]
        let info = match tasks.unwrap_item(&self.node, info, cell.mailbox()) {
            Ok(event) => {
                if event.as_ref().is_some_and(Info::is::<crate::TaskDone<()>>) {
                    self.queue_drain_check(cell);
                }
                return event;
            }
            Err(info) => info,
        };
        let info = match tasks.unwrap_done(info) {
            Ok(event) => {
                self.queue_drain_check(cell);
                return event;
            }
            Err(info) if info.is::<ReadyMarker>() => {
                self.note_marker_taken(*info.get()?);
                self.queue_drain_check(cell);
                return None;
            }
            Err(info) if info.is::<ValueReceived>() => {
                return self.handoff()?.take_event(&self.node);
            }
            Err(info) if info.is::<AskGate>() => return None,
            Err(info) if info.is::<ReplyDropped>() => {
                info.downcast::<ReplyDropped>().ok()?.fail_call();
                return None;
            }
            Err(info) => self.consume_drain_event(cell, info)?,
        };
        match info.downcast::<LostMonitors>() {
            Ok(lost) => {
                self.started();
                self.started.get_mut()?.lost = Some(lost);
                None
            }
            Err(info) => Some(info),
        }
    }
}

impl Started {
    #[inline]
    fn has_next(&mut self) -> bool {
        !self.next.get_mut().is_empty()
            || self.lost.is_some()
            || self.closures.as_deref().is_some_and(Closures::has_due)
    }

    fn cancel(&mut self, core: &Core) {
        self.closures = None;
        if let Some(stopped) = self.tasks.cancel_all() {
            core.set_stopping_tasks(stopped);
        }
        if let Some(timers) = self.timers.get() {
            timers.cancel_all();
        }
        for event in self.next.get_mut().drain(..) {
            discard(event);
        }
    }
}
