//! Waits until a set of actors is *quiet*: it has finished the work that it had accepted. This is the driver of [`Rounds`],
//! for a node that drains and for a [unit](super::unit) that stops.
//!
//! A mailbox with a [`Watch`] sends every message down its slow path, which reports the sender. Other mailboxes pay nothing.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::actor::info::Info;
use crate::life::activity::Activity;
use crate::life::cell::AnyCell;
use crate::life::draining::DrainMarker;
use crate::node::Node;
use crate::node::requests::NODE_TASK;
use crate::ordered::OrdSet;
use crate::proto::stop::{Finding, Next, Rounds};
use crate::remote::sender::current_actor;

pub(crate) type Members = Vec<Arc<dyn AnyCell>>;

/// Whose work is awaited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The program's actors.
    #[default]
    Node,
    /// An owner that is drained, and its children. Streams are left to the waits that follow.
    Owner,
    /// The children of an owner that has stopped.
    Children,
}

/// What the actors and their mailboxes report during a round.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    pub(crate) scope: Scope,
    members: Mutex<OrdSet<u64>>,
    was_passed_on: AtomicBool,
    has_waiting_work: AtomicBool,
    has_remote_senders: AtomicBool,
    timers_held_until: Mutex<Option<Instant>>,
}

/// Is told of each message for the mailboxes that it watches, under their locks.
pub(crate) trait Watcher: std::fmt::Debug + Send + Sync {
    /// Records that the running code sends a message.
    fn note_message(&self, is_remote: bool);
}

impl Watcher for Watch {
    fn note_message(&self, is_remote: bool) {
        if is_remote {
            return self.has_remote_senders.store(true, SeqCst);
        }

        let is_from_inside = match current_actor() {
            Some(serial) => self.scope == Scope::Node || self.members.lock().contains(&serial),
            None => NODE_TASK.try_with(|()| ()).is_ok(),
        };
        self.was_passed_on.fetch_or(is_from_inside, SeqCst);
    }
}

impl Watch {
    pub(crate) fn note_waiting_work(&self) {
        self.has_waiting_work.store(true, SeqCst);
    }

    pub(crate) fn has_remote_senders(&self) -> bool {
        self.has_remote_senders.load(SeqCst)
    }

    pub(crate) fn holds_timers(&self) -> bool {
        self.timers_held_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Watches the mailboxes of these actors until this is dropped. Returns whether any of them is new.
    pub(crate) fn add(self: &Arc<Self>, members: &Members) -> bool {
        let mut has_new = false;
        for cell in members {
            // The lock is released here, because senders take it under the lock of a mailbox.
            let is_new = self.members.lock().insert(cell.core().pid().serial());
            if is_new && let Some(record) = Arc::clone(cell).into_record() {
                record.mailbox().watch(Arc::<Self>::downgrade(self));
                has_new = true;
            }
        }
        has_new
    }

    /// Waits until these actors have handled the messages now in their mailboxes, and have answered the calls among them.
    pub(crate) async fn run_round(self: &Arc<Self>, members: &Members) {
        let (mark, mut dropped) = mpsc::channel(1);
        for cell in members {
            let marker = DrainMarker::Round { watch: Arc::downgrade(self), _open: mark.clone() };
            cell.push_info(Info::new(marker));
            tokio::task::coop::consume_budget().await;
        }
        drop(mark);
        dropped.recv().await;
    }
}

impl Node {
    /// Tells a drain that the running actor has sent or taken work that passes through no mailbox, so that more may follow.
    #[doc(hidden)]
    pub fn note_more_work(&self) {
        if self.is_draining()
            && let Some(actor) = current_actor()
        {
            self.count_event_as_work(actor);
        }
    }

    #[cold]
    pub(crate) fn count_event_as_work(&self, receiver: u64) {
        if let Some(record) = self.cell(receiver).and_then(AnyCell::into_record)
            && !record.activity().is_some_and(Activity::is_built_in)
        {
            record.mailbox().report_event();
        }
    }

    /// Waits, without a time limit, until the actors are quiet. `list` names them before each round, or ends the wait with `None`.
    pub(crate) async fn until_quiet(
        &self,
        scope: Scope,
        list: &(dyn Fn() -> Option<Members> + Sync),
    ) {
        let watch = Arc::new(Watch { scope, ..Watch::default() });
        let began = Instant::now();
        let mut rounds = Rounds::default();

        while let Some(members) = list() {
            watch.was_passed_on.store(false, SeqCst);
            watch.add(&members);
            watch.run_round(&members).await;

            let has_new_members = watch.add(&list().unwrap_or_default());
            // The routers are read before the mailboxes' report, because casts move from the former to the latter.
            let has_queued_casts = if scope == Scope::Node {
                self.has_queued_casts()
            } else {
                self.is_routing_to(&|serial| watch.members.lock().contains(&serial))
            };
            let is_waiting = watch.has_waiting_work.swap(false, SeqCst) || has_queued_casts;
            let finding = if watch.was_passed_on.load(SeqCst) || has_new_members {
                Finding::PassedOn
            } else if is_waiting {
                Finding::Waiting
            } else {
                Finding::Quiet
            };

            let Next::Round { pause, timers_held_until } = rounds.handle(began.elapsed(), finding)
            else {
                return;
            };
            *watch.timers_held_until.lock() = timers_held_until.map(|until| began + until);
            if !pause.is_zero() {
                self.timeout(pause, pending::<()>()).await;
            }
        }
    }
}

/// Names the types of the actors that have messages or a running handler, for the log.
pub(crate) fn busy_types(members: &Members) -> String {
    let busy = members.iter().filter(|cell| !cell.fill().is_waiting);
    let types: OrdSet<_> = busy.map(|cell| cell.core().type_name()).collect();
    Vec::from_iter(types).join(", ")
}
