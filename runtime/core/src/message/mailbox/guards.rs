//! Guarded methods that are full, because no more of their messages may be postponed.
//!
//! Only that method is full: its messages are refused or wait, and other nodes pause only their messages to it.
//! Messages for other methods still find room, since one of them may satisfy the guard.

use std::future::poll_fn;
use std::task::Poll;

use super::Mailbox;
use super::remote::Cause;
use super::state::State;
use super::waiting::{WaitFor, WaitList, Waiter};

#[derive(Debug, Default)]
pub(super) struct Guards {
    /// The methods that are full.
    pub(super) full: Vec<usize>,
    pub(super) waiting: WaitList,
}

impl<M> State<M> {
    pub(super) fn has_full_methods(&self) -> bool {
        self.pressure.guards.as_ref().is_some_and(|guards| !guards.full.is_empty())
    }

    pub(super) fn is_full(&self, method: Option<usize>) -> bool {
        let full = self.pressure.guards.as_ref().map(|guards| &guards.full);
        method.zip(full).is_some_and(|(method, full)| full.contains(&method))
    }
}

impl<M> Mailbox<M> {
    /// Stops accepting messages for a method.
    #[cold]
    pub(crate) fn shut_method(&self, method: usize) {
        let mut state = self.state.lock();
        if !state.is_full(Some(method)) {
            state.pressure.guards.get_or_insert_default().full.push(method);
        }
        self.recheck_room(&mut state);
    }

    /// Accepts messages for all methods again. Wakes all waiting senders, because any one of them may be slow to
    /// respond.
    #[cold]
    pub(crate) fn open_methods(&self) {
        let mut state = self.state.lock();
        let wakeups = state.pressure.guards.as_mut().map(|guards| {
            guards.full.clear();
            guards.waiting.take_all()
        });
        drop(state);
        if let Some(wakeups) = wakeups {
            wakeups.wake(self);
        }
    }

    /// Accepts messages for one method again, after its last postponed message was taken.
    #[cold]
    pub(crate) fn open_method(&self, method: usize) {
        let mut state = self.state.lock();
        let wakeups = state.pressure.guards.as_mut().map(|guards| {
            guards.full.retain(|full| *full != method);
            guards.waiting.take_all_but(&|paused| paused.cause != Cause::Method(method))
        });
        drop(state);
        if let Some(wakeups) = wakeups {
            wakeups.wake(self);
        }
    }

    /// Waits until the method accepts messages again, or until the mailbox stops accepting messages altogether.
    pub(super) async fn open(&self, method: Option<usize>) {
        let mut waiter = Waiter::new(self, WaitFor::Method);
        poll_fn(|cx| {
            let mut state = self.state.lock();
            if waiter.may_claim_room(&mut state) && (state.is_shut || !state.is_full(method)) {
                return Poll::Ready(());
            }
            let earlier = waiter.wait(&mut state, cx.waker());
            drop(state);
            drop(earlier);
            Poll::Pending
        })
        .await;
    }
}
