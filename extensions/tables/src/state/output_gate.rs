//! The *output gate* holds back an actor's replies until the state that the actor passed to `persist` is *stored*, which
//! means that the store has committed it. This module only decides when each reply may leave, and whether it succeeds. It
//! performs no I/O.
//!
//! Each *instance* (one run of an actor) numbers its calls to `persist` from 1. A reply waits for the latest `persist` that
//! preceded it.
//!
//! A `persist` is retried for as long as the store is unavailable, because the state may contain the effects of casts,
//! whose senders cannot learn that it was lost. If a `persist` fails for good, the actor exits, because its memory has
//! changes that the store may lack.
//!
//! Invariant: replies leave in the order in which they came, and a reply succeeds only if its state is stored.

use std::collections::VecDeque;

use starlings_runtime::ExitReason;

/// The maximum number of replies that the gate of one instance holds back. At this limit, the actor starts no further
/// message. With a commit every 10 ms, one actor can still answer 50,000 calls a second.
const HELD_REPLIES_MAX: usize = 1024;

/// The output gate of one instance. `R` is the type of a reply.
pub(crate) struct Output<R> {
    /// The number of the latest call to `persist`.
    persisted: u64,
    /// The calls to `persist` up to this number are stored.
    stored: u64,
    /// Each reply with the number of the `persist` that it waits for, oldest first.
    held: VecDeque<(u64, R)>,
    /// Whether a thread is sending replies. To keep the order, new replies are queued for that thread to send.
    is_releasing: bool,
    failure: Option<Box<Failure>>,
}

/// The calls to `persist` from the number `first` on will never be stored.
struct Failure {
    first: u64,
    reason: ExitReason,
}

impl<R> Default for Output<R> {
    fn default() -> Self {
        Self { persisted: 0, stored: 0, held: VecDeque::new(), is_releasing: false, failure: None }
    }
}

impl<R> Output<R> {
    pub(crate) const fn persisted(&self) -> u64 {
        self.persisted
    }

    pub(crate) const fn is_stored(&self, number: u64) -> bool {
        number <= self.stored
    }

    pub(crate) const fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.held.len() >= HELD_REPLIES_MAX
    }

    /// Whether a reply must be passed to [`Output::hold`] instead of being sent.
    pub(super) fn holds_replies(&self) -> bool {
        !self.is_stored(self.persisted) || self.is_releasing || !self.held.is_empty()
    }

    pub(crate) fn hold(&mut self, reply: R) {
        self.held.push_back((self.persisted, reply));
    }

    /// Notes that a call to `persist` has queued its state.
    pub(super) const fn on_queued(&mut self) {
        self.persisted += 1;
    }

    /// Notes that a call to `persist` could not queue its state. Earlier states may still be stored.
    pub(crate) fn on_refused(&mut self, reason: ExitReason) {
        self.persisted += 1;
        self.failure.get_or_insert_with(|| Box::new(Failure { first: self.persisted, reason }));
    }

    /// Notes that a write was committed, so the calls to `persist` up to `number` are stored.
    pub(super) const fn on_written(&mut self, number: u64) {
        self.stored = number;
    }

    /// Notes that a write has failed for good. No further write follows, so every `persist` that is not stored yet fails.
    pub(super) fn on_write_failed(&mut self, reason: ExitReason) {
        self.failure = Some(Box::new(Failure { first: self.stored + 1, reason }));
    }

    /// Makes the calling thread the sender of the replies, or returns `false` if a thread is already sending them. After
    /// `true`, the caller must call [`Output::take_ready`] until it returns `None`.
    pub(super) const fn begin_release(&mut self) -> bool {
        !std::mem::replace(&mut self.is_releasing, true)
    }

    /// Takes the oldest reply, if its outcome is known.
    pub(super) fn take_ready(&mut self) -> Option<(R, Result<(), ExitReason>)> {
        let outcome = self.held.front().and_then(|(number, _)| self.outcome_of(*number));
        self.is_releasing = outcome.is_some();
        let outcome = outcome?;

        let (_, reply) = self.held.pop_front()?;
        Some((reply, outcome))
    }

    fn outcome_of(&self, number: u64) -> Option<Result<(), ExitReason>> {
        if let Some(failure) = &self.failure
            && failure.first <= number
        {
            return Some(Err(failure.reason.clone()));
        }
        if self.is_stored(number) { Some(Ok(())) } else { None }
    }
}

#[cfg(test)]
mod tests;
