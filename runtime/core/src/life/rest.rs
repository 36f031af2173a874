//! Decides whether the children in a [unit](super::unit) are *at rest*, so that their keyed owner may be passivated.
//!
//! What a periodic timer sends is not work. A drain finds that out by holding timers back, which a unit that may live on
//! cannot afford. So work is followed from mailbox to mailbox: a message is work unless it is sent by the handler of a periodic
//! timer, or by the handler of a message in a member that has no work.
//!
//! Invariant: the receiver of work is marked before its sender can come to rest, and all marks are under one lock.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::life::activity::Activity;
use crate::life::cell::AnyCell;
use crate::life::quiet::{Members, Watcher};
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::remote::sender::current_actor;
use crate::supervisor::has_casts_for_children;

/// What is known about the children of a keyed owner between two looks.
#[derive(Default)]
pub(super) struct Rest {
    /// How many messages the owner had taken at the last look.
    owner_handled: Option<u64>,
    trail: Arc<Trail>,
    /// The answers that the nodes of remote children still owe.
    answers: Vec<oneshot::Receiver<u64>>,
}

/// Follows the work of local actors, until it is dropped.
#[derive(Debug, Default)]
pub(super) struct Trail {
    /// Set away from the owner's node, which asks again if it may have sent more work.
    ignores_remote_senders: bool,
    marks: Mutex<Marks>,
}

#[derive(Debug, Default)]
struct Marks {
    members: OrdMap<u64, Member>,
    /// Whether the nodes of remote children were asked after the latest local work.
    has_asked_peers: bool,
}

#[derive(Debug)]
struct Member {
    cell: Weak<dyn AnyCell>,
    work: Work,
    _inlet: Arc<dyn Watcher>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Work {
    None,
    /// Work has arrived since the last look.
    New,
    /// The work ends with the message that has this number.
    Until(u64),
}

/// Watches the mailbox of one member.
#[derive(Debug)]
struct Inlet {
    trail: Weak<Trail>,
    receiver: u64,
}

impl Rest {
    /// Whether the children of an idle owner have work. They are not watched while the owner takes messages, since those keep it
    /// active anyway.
    pub(super) fn finds_work(
        &mut self,
        node: &Node,
        owner: &Arc<dyn AnyCell>,
        handled: u64,
    ) -> bool {
        let Some(supervisor) = node.supervisor_of_unit(owner.core()) else { return false };
        if self.owner_handled.replace(handled).is_some_and(|before| before != handled) {
            self.trail = Arc::default();
            return false;
        }

        self.answers.retain_mut(|answer| answer.try_recv() == Err(TryRecvError::Empty));
        let mut members = node.with_descendants(vec![supervisor]);
        members.push(Arc::clone(owner));
        if self.trail.finds_work(node, &members) || !self.answers.is_empty() {
            return true;
        }

        members.pop();
        if !std::mem::replace(&mut self.trail.marks.lock().has_asked_peers, true) {
            self.answers = node.ask_remote_members(&members, false);
        }
        !self.answers.is_empty()
    }
}

impl Trail {
    pub(super) fn of_remote_unit() -> Arc<Self> {
        Arc::new(Self { ignores_remote_senders: true, ..Self::default() })
    }

    /// Whether any of these actors has work. All messages that an actor has at its first look count as work.
    pub(super) fn finds_work(self: &Arc<Self>, node: &Node, members: &Members) -> bool {
        self.watch(members);
        // Casts move from handlers to routers and from routers to mailboxes, so the routers are read in between.
        for cell in members {
            self.look_at(&**cell);
        }
        let has_casts = members.iter().any(|cell| has_casts_for_children(node, cell.core()));

        let mut marks = self.marks.lock();
        let has_work = has_casts || marks.members.values().any(|member| member.work != Work::None);
        marks.has_asked_peers &= !has_work;
        has_work
    }

    fn watch(self: &Arc<Self>, members: &Members) {
        let mut inlets = Vec::new();
        let mut marks = self.marks.lock();
        let mut known = std::mem::take(&mut marks.members);
        for cell in members {
            let receiver = cell.core().pid().serial();
            let member = known.remove(&receiver).unwrap_or_else(|| {
                let inlet: Arc<dyn Watcher> =
                    Arc::new(Inlet { trail: Arc::downgrade(self), receiver });
                inlets.push((cell, Arc::downgrade(&inlet)));
                Member { cell: Arc::downgrade(cell), work: Work::New, _inlet: inlet }
            });
            marks.members.insert(receiver, member);
        }
        // Senders take this lock under the lock of a mailbox.
        drop(marks);

        for (cell, inlet) in inlets {
            if let Some(record) = Arc::clone(cell).into_record() {
                record.mailbox().watch(inlet);
            }
        }
    }

    fn look_at(&self, cell: &dyn AnyCell) {
        let serial = cell.core().pid().serial();
        let mut before = Work::None;
        if let Some(member) = self.marks.lock().members.get_mut(&serial) {
            before = member.work;
            if before == Work::New {
                member.work = Work::Until(u64::MAX);
            }
        }

        let fill = cell.fill();
        let is_in_tick = cell.activity().is_some_and(Activity::is_handling_tick);
        let is_in_other = !is_in_tick && cell.activity().is_some_and(Activity::is_handling_other);
        let last = match before {
            Work::None => None,
            Work::New => Some(fill.handled + fill.len),
            Work::Until(last) => Some(last),
        };
        let finished = fill.handled.saturating_sub(u64::from(!is_in_tick));
        let work = if fill.postponed > 0 || (is_in_other && !fill.is_waiting) {
            Work::Until(last.unwrap_or_default().max(fill.handled))
        } else {
            last.filter(|last| !fill.is_waiting && finished < *last).map_or(Work::None, Work::Until)
        };

        if let Some(member) = self.marks.lock().members.get_mut(&serial)
            && member.work != Work::New
        {
            member.work = work;
        }
    }
}

impl Member {
    /// Whether the running handler is that of a periodic timer, or follows from one.
    fn acts_for_timer(&self) -> bool {
        let Some(cell) = self.cell.upgrade() else { return false };
        cell.activity().is_some_and(|activity| {
            activity.is_handling_tick()
                || (self.work == Work::None && activity.is_handling_message())
        })
    }
}

impl Watcher for Inlet {
    fn note_message(&self, is_remote: bool) {
        let Some(trail) = self.trail.upgrade() else { return };
        let mut marks = trail.marks.lock();
        let sender = current_actor().and_then(|serial| marks.members.get(&serial));
        if (is_remote && trail.ignores_remote_senders) || sender.is_some_and(Member::acts_for_timer)
        {
            return;
        }

        // A remote sender may be the timer of a child.
        marks.has_asked_peers &= is_remote;
        if let Some(receiver) = marks.members.get_mut(&self.receiver) {
            receiver.work = Work::New;
        }
    }
}
