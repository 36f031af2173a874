//! Follows the work of a set of actors. This is the driver of [`Marks`], for a node that drains and for a [unit](super::unit).
//!
//! A watched mailbox reports each message and event, and [`Inlet`] decides whether that is work. An actor reports the work
//! outside of its mailbox when it reaches a [`Marker`]. Messages to other mailboxes pay nothing.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::actor::activity::Activity;
use crate::actor::cell::AnyCell;
use crate::actor::events::{Down, Info};
use crate::actor::tasks::StreamMarker;
use crate::actor::timers::TimerFired;
use crate::drain::following::WorkToken;
use crate::drain::quiescence::{Members, Scope};
use crate::drain::{CheckDrained, DrainMarker};
use crate::node::Node;
use crate::node::tasks::NODE_TASK;
use crate::ordered::OrdMap;
use crate::proto::links::QueuedExit;
use crate::proto::retry::RECHECK_INTERVAL;
use crate::proto::stop::{
    Finding, MarkerId, Marks, NODE_HOLD_MAX, Origin, Outcome, TimerHold, Traffic,
};
use crate::scheduling::running::current_actor;

#[derive(Debug, Default)]
pub(crate) struct Watch {
    scope: Scope,
    /// Senders take this lock under the lock of a mailbox.
    state: Mutex<State>,
    on_change: Notify,
    has_remote_senders: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    members: OrdMap<u64, Weak<dyn AnyCell>>,
    marks: Marks,
    hold: Hold,
    traffic: Traffic,
}

/// A [`TimerHold`] with its clock.
#[derive(Debug, Default)]
pub(crate) struct Hold {
    timers: TimerHold,
    first_began: Option<Instant>,
}

/// Connects a mailbox to a watch.
#[derive(Debug)]
pub(crate) struct Inlet {
    watch: Weak<Watch>,
    receiver: u64,
}

/// What a mailbox reports.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Incoming<'a> {
    /// A message from the running code.
    Local,
    Remote,
    /// A broadcast from the running code, which may relay it for another node.
    Broadcast,
    Event(&'a Info),
    /// Work that passes through no mailbox, such as the backlog of a stream.
    Work,
}

/// Reports its finding when it is dropped: by its actor, by the last reply that the actor owed, or with the mailbox.
#[derive(Debug)]
pub(crate) struct Marker {
    pub(crate) watch: Weak<Watch>,
    id: MarkerId,
    pub(crate) scope: Scope,
    pub(crate) finding: Finding,
}

impl Watch {
    pub(crate) fn new(scope: Scope) -> Arc<Self> {
        Arc::new(Self { scope, ..Self::default() })
    }

    pub(crate) fn has_remote_senders(&self) -> bool {
        self.has_remote_senders.load(SeqCst)
    }

    pub(crate) fn holds_timers(&self) -> bool {
        self.state.lock().hold.is_active()
    }

    pub(super) fn has_member(&self, serial: u64) -> bool {
        self.state.lock().members.contains_key(&serial)
    }

    /// Watches the mailboxes of these actors until this is dropped. All that a new member has counts as work.
    pub(crate) fn add(self: &Arc<Self>, members: &Members) {
        self.state.lock().members.retain(|_, cell| cell.strong_count() > 0);
        for cell in members {
            if self.enrol(cell)
                && let Some(record) = Arc::clone(cell).into_record()
            {
                let receiver = cell.core().pid().serial();
                record.mailbox().watch(Inlet { watch: Arc::downgrade(self), receiver });
            }
        }
    }

    /// Marks an actor, unless it is a member already. Returns whether it is new.
    pub(crate) fn enrol(&self, cell: &Arc<dyn AnyCell>) -> bool {
        let serial = cell.core().pid().serial();
        let mut state = self.state.lock();
        let is_new = state.members.insert(serial, Arc::downgrade(cell)).is_none();
        if is_new {
            state.marks.mark(serial, Origin::Inside);
        }
        is_new
    }

    /// Waits until the marked actors have handled their messages, have answered the calls among them, and the watched actors
    /// have done the same for the work that followed.
    pub(crate) async fn run_round(self: &Arc<Self>, node: &Node) {
        self.state.lock().marks.begin_round();
        let mut round = std::pin::pin!(async {
            while !self.state.lock().marks.is_round_over() {
                for id in self.take_due() {
                    self.send_marker(id);
                    tokio::task::coop::consume_budget().await;
                }
                self.on_change.notified().await;
            }
        });

        while node.timeout(RECHECK_INTERVAL, &mut round).await.is_none() {
            self.excuse_those_awaiting_the_shutdown(node);
            self.state.lock().marks.recheck_occupied();
            self.on_change.notify_one();
        }
    }

    /// A handler that awaits the node's shutdown returns only after the drain, so the drain must not wait for it.
    fn excuse_those_awaiting_the_shutdown(&self, node: &Node) {
        let awaiting = node.actors_awaiting_shutdown();
        let mut state = self.state.lock();
        for serial in awaiting {
            state.marks.excuse(serial);
        }
    }

    pub(super) fn end_round(&self, has_queued_casts: bool) -> Outcome {
        self.state.lock().marks.end_round(has_queued_casts)
    }

    /// Sends the markers that are due, for a caller that cannot wait for a round.
    pub(super) fn send_markers(self: &Arc<Self>) {
        self.state.lock().marks.recheck_occupied();
        for id in self.take_due() {
            self.send_marker(id);
        }
    }

    pub(super) fn has_marks(&self) -> bool {
        !self.state.lock().marks.is_empty()
    }

    /// See [`Traffic::causes_of`].
    pub(super) fn causes_of_work(&self) -> Members {
        let state = self.state.lock();
        let causes = state.traffic.causes_of(&state.marks);
        causes.iter().filter_map(|serial| state.members.get(serial)?.upgrade()).collect()
    }

    fn take_due(&self) -> Vec<MarkerId> {
        self.state.lock().marks.take_due()
    }

    fn send_marker(self: &Arc<Self>, id: MarkerId) {
        let watch = Arc::downgrade(self);
        let marker = Marker { watch, id, scope: self.scope, finding: Finding::NoWork };
        let cell = self.state.lock().members.get(&id.actor).and_then(Weak::upgrade);
        let Some(cell) = cell else { return };

        let fill = cell.fill();
        let is_idle = || fill.is_waiting && fill.postponed == 0 && !cell.core().is_busy();
        if self.scope != Scope::Idle || !is_idle() {
            cell.push_info(Info::new(DrainMarker::Round(Arc::new(marker))));
        }
    }
}

impl Inlet {
    pub(crate) fn is_open(&self) -> bool {
        self.watch.strong_count() > 0
    }

    /// Marks the receiver if this is work. It is called under the lock of the mailbox.
    #[cold]
    pub(crate) fn report(&self, incoming: Incoming<'_>) {
        let Some(watch) = self.watch.upgrade() else { return };
        let mut state = watch.state.lock();
        let origin = match incoming {
            Incoming::Work => Some(Origin::Inside),
            Incoming::Remote => {
                // Work that comes back to a pid is no reason to move its actor early.
                if watch.scope != Scope::Node || !WorkToken::is_delivering_to_pid() {
                    watch.has_remote_senders.store(true, SeqCst);
                }
                Some(Origin::Outside)
            }
            Incoming::Broadcast => {
                let origin = state.origin_of_sender();
                let is_outside = origin == Some(Origin::Outside);
                if is_outside {
                    watch.has_remote_senders.store(true, SeqCst);
                }
                // The actors of a draining node stay in their groups, so broadcasts may never stop coming.
                if is_outside && watch.scope == Scope::Node {
                    Some(Origin::Background)
                } else {
                    origin
                }
            }
            Incoming::Event(info)
                if info.is::<TimerFired>()
                    || info.is::<DrainMarker>()
                    || info.is::<CheckDrained>() =>
            {
                None
            }
            // A stream that is woken from outside may be periodic, so a stop waits only once it has a backlog.
            Incoming::Event(info) if info.is::<StreamMarker>() && watch.scope != Scope::Idle => {
                state.origin_of_sender().filter(|origin| *origin == Origin::Inside)
            }
            // A member loses its mark with its mailbox, before it reports its exit.
            Incoming::Event(info) if info.is::<Down>() || info.is::<QueuedExit>() => {
                match state.origin_of_sender() {
                    Some(Origin::Background) => Some(Origin::Inside),
                    origin => origin,
                }
            }
            Incoming::Local | Incoming::Event(_) => state.origin_of_sender(),
        };

        if origin.is_some() && watch.scope == Scope::Node {
            state.note_traffic(incoming, self.receiver);
        }
        if origin == Some(Origin::Inside) {
            let hold_max = if watch.scope == Scope::Node { NODE_HOLD_MAX } else { Duration::MAX };
            state.hold.on_passed_on(hold_max);
        }
        if let Some(origin) = origin {
            state.marks.mark(self.receiver, origin);
            watch.on_change.notify_one();
        }
    }
}

impl State {
    fn note_traffic(&mut self, incoming: Incoming<'_>, receiver: u64) {
        let is_from_outside = match incoming {
            Incoming::Remote => true,
            Incoming::Broadcast => self.origin_of_sender() == Some(Origin::Outside),
            Incoming::Local | Incoming::Event(_) | Incoming::Work => false,
        };

        if is_from_outside {
            let cell = self.members.get(&receiver).and_then(Weak::upgrade);
            if cell.is_some_and(|cell| cell.core().has_joined_group()) {
                self.traffic.on_message_to_member(receiver);
            }
        } else if let Some(sender) = current_actor() {
            self.traffic.on_local_message(sender, receiver);
        } else if matches!(incoming, Incoming::Event(_)) && NODE_TASK.try_with(|_| ()).is_ok() {
            // The receiver's own task or continuation has ended.
            self.traffic.on_local_message(receiver, receiver);
        }
    }

    /// Returns `None` if the running code is the handler of a periodic timer, which sends no work.
    fn origin_of_sender(&self) -> Option<Origin> {
        let Some(serial) = current_actor() else {
            return Some(NODE_TASK.try_with(|_| Origin::Inside).unwrap_or(Origin::Outside));
        };
        let Some(sender) = self.members.get(&serial) else { return Some(Origin::Outside) };

        if sender.upgrade()?.activity().is_some_and(Activity::is_handling_tick) {
            return None;
        }
        Some(if self.marks.is_marked(serial) { Origin::Inside } else { Origin::Background })
    }
}

impl Hold {
    pub(crate) fn on_passed_on(&mut self, hold_max: Duration) {
        let now = self.first_began.get_or_insert_with(Instant::now).elapsed();
        self.timers.on_passed_on(now, hold_max);
    }

    pub(crate) fn is_active(&self) -> bool {
        self.first_began.is_some_and(|began| self.timers.is_active(began.elapsed()))
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        if let Some(watch) = self.watch.upgrade() {
            watch.state.lock().marks.on_reached(self.id, self.finding);
            watch.on_change.notify_one();
        }
    }
}

#[cfg(test)]
#[cfg(not(starlings_loom))]
mod tests {
    use super::{Arc, Inlet, Watch};
    use crate::mailbox::{Mailbox, Origin, Overflow};

    #[test]
    fn a_remote_cast_without_arguments_counts_as_remote() {
        let watch = Arc::<Watch>::default();
        let mailbox = Mailbox::new(1, Overflow::DropOldest);
        mailbox.watch(Inlet { watch: Arc::downgrade(&watch), receiver: 1 });

        mailbox.push_with_policy(1_u32, None, Origin::Local).unwrap();
        assert!(!watch.has_remote_senders());

        mailbox.push_with_policy(2, None, Origin::Remote { bytes: 0 }).unwrap();
        assert!(watch.has_remote_senders());
    }
}
