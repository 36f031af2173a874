//! Guarded methods for which no more messages may wait.
//!
//! Such a method is full by itself: its messages are refused or wait, and other nodes pause only what they
//! send to it. Messages for other methods still find room, since one of them may open the guard.

use std::future::poll_fn;
use std::task::Poll;

use super::Mailbox;
use super::remote::Cause;
use super::state::State;
use super::waiting::{Line, Place, Waiting};

#[derive(Debug, Default)]
pub(super) struct Guards {
    /// The methods that are full.
    pub(super) full: Vec<usize>,
    pub(super) waiting: Waiting,
}

impl<M> State<M> {
    pub(super) fn has_full_methods(&self) -> bool {
        self.guards.as_ref().is_some_and(|guards| !guards.full.is_empty())
    }

    pub(super) fn is_full(&self, method: Option<usize>) -> bool {
        let full = self.guards.as_ref().map(|guards| &guards.full);
        method.zip(full).is_some_and(|(method, full)| full.contains(&method))
    }
}

impl<M> Mailbox<M> {
    /// Lets in no more messages of a method.
    #[cold]
    pub(crate) fn shut_method(&self, method: usize) {
        let mut state = self.state.lock();
        if !state.is_full(Some(method)) {
            state.guards.get_or_insert_default().full.push(method);
        }
        self.look(&mut state);
    }

    /// Lets in messages of all methods again. All waiting senders are woken, since any of them may be slow to
    /// come.
    #[cold]
    pub(crate) fn open_methods(&self) {
        let mut state = self.state.lock();
        let told = state.guards.as_mut().map(|guards| {
            guards.full.clear();
            guards.waiting.take_all()
        });
        drop(state);
        if let Some(told) = told {
            told.go_on(self);
        }
    }

    /// Lets in messages of one method again, after the last postponed one of them was taken.
    #[cold]
    pub(crate) fn open_method(&self, method: usize) {
        let mut state = self.state.lock();
        let told = state.guards.as_mut().map(|guards| {
            guards.full.retain(|full| *full != method);
            guards.waiting.take_all_but(&|paused| paused.cause != Cause::Method(method))
        });
        drop(state);
        if let Some(told) = told {
            told.go_on(self);
        }
    }

    /// Waits until messages of a method are let in, or the mailbox takes no more messages at all.
    pub(super) async fn open(&self, method: Option<usize>) {
        let mut place = Place::new(self, Line::Method);
        poll_fn(|cx| {
            let mut state = self.state.lock();
            if place.is_its_turn(&mut state) && (state.is_shut || !state.is_full(method)) {
                return Poll::Ready(());
            }
            let earlier = place.wait(&mut state, cx.waker());
            drop(state);
            drop(earlier);
            Poll::Pending
        })
        .await;
    }
}
