//! Waiting for a condition on the state of a node, such as readiness or a step of the shutdown.
//!
//! A node has one notification for all such conditions. A writer therefore does not need to know who waits for what: it
//! wakes all waiters, and each of them checks its own condition. A condition may read only the following state:
//!
//! | State | Who wakes the waiters |
//! |---|---|
//! | a service's machine, its phase, and the tables that its effects maintain | the service's `Driver` |
//! | the set of open services | `Services` |
//! | the connected and the lost nodes | `Node::session_up`, `Node::session_down` |
//! | whether a peer is stopping its actors | `Node::on_stopping` |
//! | the phase and the deadline of the shutdown | `Node::advance`, `Node::note_deadline` |
//! | the removal of the node's extensions | `Node::release_resources` |
//! | the queue of a router | the router's task, whenever it yields or exits |
//! | the address book | the transport's `Hub` |
//! | whether discovery has settled | the discovery actor |
//! | the failure of the tables' file | the actor that writes the file |
//!
//! A condition must not change any of this state, or its waiter would wake itself forever. A condition that depends on
//! the time uses [`Waiters::until_due`]. Mailboxes wake nobody, because that would add work to every message.
//!
//! A waiter sleeps on its own tokio runtime, because it may outlive the node's runtime, and with it the node's timers.

mod budget;

use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Node;
use super::timers::saturating_add;
use crate::scheduling::BoxFuture;
use budget::Budget;

/// The tasks that wait for a condition on the state of one node.
#[derive(Debug)]
// Every change reads `is_watched`, so it must not share a cache line with the node's counters.
#[repr(align(64))]
pub struct Waiters {
    /// Whether a waiter has checked its condition since the last wake-up.
    is_watched: AtomicBool,
    changed: Notify,
    budget: Mutex<Budget>,
}

impl Node {
    /// The tasks that wait for a condition on this node's state.
    #[inline]
    #[must_use]
    pub(crate) fn state_waiters(&self) -> &Waiters {
        &self.0.waiters
    }
}

/// For writers.
impl Waiters {
    pub(crate) fn new() -> Self {
        Self {
            is_watched: AtomicBool::new(false),
            changed: Notify::new(),
            budget: Mutex::new(Budget::new(Instant::now())),
        }
    }

    /// Makes all waiters check their conditions. Call it after a change.
    pub fn wake(&self) {
        // With the fence in `watch`, either the waiter sees the change, or this thread sees the waiter.
        fence(Ordering::SeqCst);
        self.wake_after_unlock();
    }

    /// Like [`Waiters::wake`], for state that is written and read under a lock. While nobody waits, this is one relaxed
    /// load.
    ///
    /// If the waiter had the lock first, this thread sees `is_watched`. Otherwise, the waiter sees the change.
    #[inline]
    pub fn wake_after_unlock(&self) {
        if self.is_watched.load(Ordering::Relaxed) && self.is_watched.swap(false, Ordering::AcqRel)
        {
            self.changed.notify_waiters();
        }
    }
}

/// For waiters. All methods are cancel safe.
impl Waiters {
    /// Waits until `holds` returns `true`.
    pub async fn until(&self, mut holds: impl FnMut() -> bool) {
        self.until_due(|| holds().then(Instant::now)).await;
    }

    /// Like [`Waiters::until`], for at most `time`. Returns whether the condition holds.
    pub async fn within(&self, time: Duration, mut holds: impl FnMut() -> bool) -> bool {
        let end = saturating_add(Instant::now(), time);
        let mut has_held = false;
        self.until_due(|| {
            has_held = holds();
            Some(if has_held { Instant::now() } else { end })
        })
        .await;
        has_held
    }

    /// Waits until `due` returns a time that is not in the future. `due` returns when the wait ends if nothing changes,
    /// or `None` if only a change can end it. It is called again at that time, and after changes.
    pub async fn until_due(&self, mut due: impl FnMut() -> Option<Instant>) {
        consume_budget().await;
        // A condition that already holds causes no work for writers.
        if due().is_some_and(|at| at <= Instant::now()) {
            return;
        }
        loop {
            let changed = self.watch();
            let began = Instant::now();
            let due_at = due();
            let now = Instant::now();
            if due_at.is_some_and(|at| at <= now) {
                return;
            }
            self.budget.lock().charge(began, now);
            self.until_next_check(changed, due_at).await;
        }
    }

    /// Waits for a change, or until `due_at`. The future is boxed, so that it is not compiled again for each condition.
    #[inline(never)]
    fn until_next_check<'a>(
        &'a self,
        changed: Notified<'a>,
        due_at: Option<Instant>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            match due_at {
                Some(at) => drop(timeout_at(at, changed).await),
                None => changed.await,
            }
            self.wait_for_budget(due_at).await;
        })
    }

    /// Returns a future that completes at the first wake-up after this call.
    fn watch(&self) -> Notified<'_> {
        let changed = self.changed.notified();
        // A swap, so that the writer that clears the flag synchronizes with every waiter, and not only with the last.
        self.is_watched.swap(true, Ordering::AcqRel);
        fence(Ordering::SeqCst);
        changed
    }

    /// Waits until another check is affordable, or until `due_at`. That check covers all changes in the meantime.
    async fn wait_for_budget(&self, due_at: Option<Instant>) {
        let now = Instant::now();
        let affordable_at = now + self.budget.lock().pause(now);
        let at = due_at.map_or(affordable_at, |at| at.min(affordable_at));
        if at > now {
            sleep_until(at).await;
        }
        consume_budget().await;
    }
}

#[cfg(test)]
mod tests;
