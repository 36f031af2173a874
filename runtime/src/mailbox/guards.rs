//! Guarded methods that are full, because no more of their messages may be postponed.
//!
//! Only that method is full: its messages are refused or wait, and other nodes pause only their messages to it.
//! Messages for other methods still find room, since one of them may satisfy the guard.
//!
//! Stopping the actor, as Akka's stash does, would lose its state to a passing overload.

use std::future::poll_fn;
use std::task::Poll;

use super::AnyMailbox;
use super::remote_backpressure::Cause;
use super::typed::State;
use super::waiting_senders::{WaitFor, WaitList, Waiter};

#[derive(Debug, Default)]
pub(super) struct Guards {
    /// The methods that are full.
    pub(super) full: Vec<usize>,
    pub(super) waiting: WaitList,
}

impl State {
    pub(super) fn has_full_methods(&self) -> bool {
        self.pressure.guards.as_ref().is_some_and(|guards| !guards.full.is_empty())
    }

    pub(super) fn is_full(&self, method: Option<usize>) -> bool {
        let Some(method) = method else { return false };
        self.pressure.guards.as_ref().is_some_and(|guards| guards.full.contains(&method))
    }

    /// Adds a method to `found` if it is full. `found` is sorted in descending order.
    pub(super) fn note_if_full(&self, method: Option<usize>, found: &mut Vec<usize>) {
        if self.is_full(method)
            && let Some(method) = method
            && let Err(at) = found.binary_search_by(|other| method.cmp(other))
        {
            found.insert(at, method);
        }
    }
}

impl AnyMailbox {
    /// Stops accepting messages for a method.
    #[cold]
    pub(crate) fn shut_method(&self, method: usize) {
        let mut locked = self.locked.lock();
        let state = &mut locked.state;
        if !state.is_full(Some(method)) {
            state.pressure.guards.get_or_insert_default().full.push(method);
        }
        self.recheck_room(state);
    }

    /// Accepts messages for all methods again. Wakes all waiting senders, because any one of them may be slow to
    /// respond.
    #[cold]
    pub(crate) fn open_methods(&self) {
        let mut locked = self.locked.lock();
        let Some(guards) = &mut locked.state.pressure.guards else { return };
        guards.full.clear();
        let wakeups = guards.waiting.take_all();
        drop(locked);

        wakeups.wake(self);
    }

    /// Accepts messages for one method again, after its last postponed message was taken.
    #[cold]
    pub(crate) fn open_method(&self, method: usize) {
        let mut locked = self.locked.lock();
        let Some(guards) = &mut locked.state.pressure.guards else { return };
        guards.full.retain(|full| *full != method);
        let wakeups = guards.waiting.take_all_but(&|paused| paused.cause != Cause::Method(method));
        drop(locked);

        wakeups.wake(self);
    }

    /// Waits until the method accepts messages again, or until the mailbox stops accepting messages altogether.
    pub(super) async fn open(&self, method: Option<usize>) {
        let mut waiter = Waiter::new(self, WaitFor::Method);
        poll_fn(|cx| {
            let mut locked = self.locked.lock();
            let state = &mut locked.state;
            if waiter.may_claim_room(state)
                && (state.stopping.refuses_messages() || !state.is_full(method))
            {
                return Poll::Ready(());
            }

            let earlier = waiter.wait(state, cx.waker());
            drop(locked);
            drop(earlier);
            Poll::Pending
        })
        .await;
    }
}
