//! Remembers which node has sent which of a mailbox's casts, so that a drain that begins later can
//! [follow](crate::drain::following) them. Messages are numbered from 1, in the order of their arrival.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use super::AnyMailbox;
use crate::actor::activity::Activity;
use crate::drain::following::WorkToken;
use crate::remote::peer::Peer;

/// The senders of the unfinished casts. There is at most one run for each of those.
#[derive(Debug, Default)]
pub(super) struct RemoteCasts {
    runs: VecDeque<Run>,
    loans: Vec<Loan>,
}

/// Consecutive casts from one node.
#[derive(Debug)]
struct Run {
    from: Weak<Peer>,
    first: u64,
    last: u64,
}

/// The token for the casts of one node. It expires when the actor reaches the marker behind them.
#[derive(Debug)]
struct Loan {
    from: Weak<Peer>,
    token: Weak<WorkToken>,
}

impl Run {
    fn is_from(&self, peer: &Arc<Peer>) -> bool {
        std::ptr::eq(self.from.as_ptr(), Arc::as_ptr(peer))
    }
}

impl RemoteCasts {
    pub(super) const EMPTY: Self = Self { runs: VecDeque::new(), loans: Vec::new() };

    /// Records `count` casts that end with the number `last`, and forgets the runs before the message `handled`.
    #[inline]
    pub(super) fn note(&mut self, from: &Arc<Peer>, count: u64, last: u64, handled: u64) {
        if let Some(run) = self.runs.back_mut()
            && run.is_from(from)
            && run.last + count == last
        {
            run.last = last;
            return;
        }

        while self.runs.front().is_some_and(|run| run.last < handled) {
            self.runs.pop_front();
        }
        if self.runs.capacity() > 8 * (self.runs.len() + 1) {
            self.runs.shrink_to_fit();
        }
        self.runs.push_back(Run { from: Arc::downgrade(from), first: last + 1 - count, last });
    }
}

impl AnyMailbox {
    /// Lends a token to the handlers of a peer's casts, until the result is dropped. Returns `None` if they have all finished.
    pub(crate) fn lend_token(
        &self,
        from: &Arc<Peer>,
        token: &WorkToken,
        activity: &Activity,
    ) -> Option<Arc<WorkToken>> {
        let state = &mut self.locked.lock().state;
        let latest = state.pressure.remote_casts.runs.iter().rfind(|run| run.is_from(from))?;
        let handled = self.handled();
        let is_running = !state.is_actor_waiting && !activity.is_handling_event();
        if latest.last < handled || (latest.last == handled && !is_running) {
            return None;
        }

        let lent = Arc::new(token.clone());
        let loans = &mut state.pressure.remote_casts.loans;
        loans.retain(|loan| loan.token.strong_count() > 0);
        loans.push(Loan { from: Arc::downgrade(from), token: Arc::downgrade(&lent) });
        Some(lent)
    }

    /// Returns the tokens that are lent to the message that the actor has begun last.
    pub(crate) fn tokens_of_latest(&self) -> Vec<WorkToken> {
        let state = &self.locked.lock().state;
        let RemoteCasts { runs, loans } = &state.pressure.remote_casts;
        let number = self.handled();
        let run = match runs.get(runs.partition_point(|run| run.last < number)) {
            Some(run) if run.first <= number => run,
            Some(_) | None => return Vec::new(),
        };

        let of_sender = loans.iter().filter(|loan| loan.from.ptr_eq(&run.from));
        of_sender.filter_map(|loan| loan.token.upgrade()).map(Arc::unwrap_or_clone).collect()
    }
}
