//! Decides when a transaction that conflicts with others waits in the queue of a row, and when it gives up.

use tokio::time::Instant;

use super::Tx;
use super::row_queue::{Contested, Priority, Turn};
use crate::error::TableError;
use crate::proto::WAIT_MAX;
use crate::service::Tables;

/// A transaction's place in the wait queue of a row, and the time that it has left.
pub(super) struct Contention<'a> {
    pub(super) tables: &'a Tables,
    turn: Option<Turn<'a>>,
    /// The read that caused its last conflict.
    last_loss: Option<Contested>,
    /// Whether it has conflicted more than once. It then keeps its turn even at a row that it only reads.
    is_starving: bool,
    /// Whether it has let a transaction with priority go first, which it does only once.
    pub(super) has_yielded: bool,
    /// Set at the first conflict. Waiting for a turn postpones it.
    deadline: Option<Instant>,
}

impl<'a> Contention<'a> {
    pub(super) const fn new(tables: &'a Tables) -> Self {
        Self {
            tables,
            turn: None,
            last_loss: None,
            is_starving: false,
            has_yielded: false,
            deadline: None,
        }
    }

    pub(super) const fn has_conflicted(&self) -> bool {
        self.deadline.is_some()
    }

    /// Notes a conflict, and returns the wait queue to join before the next run, if any.
    ///
    /// One conflict is no reason to queue. When a row changes once, as a table's metadata row does, a whole burst of
    /// writes is refused, and all of them can run again at the same time.
    pub(super) fn note_stale_read(&mut self, subject: Contested) -> Option<Contested> {
        self.is_starving = self.last_loss.is_some() && !subject.is_catalog_row();
        self.last_loss = Some(subject.clone());

        let has_turn = self.turn.as_ref().is_some_and(|turn| turn.subject == subject);
        if self.is_starving && !has_turn { Some(subject) } else { None }
    }

    /// The wait queue to join instead of submitting this run. Gives up a turn that the run does not need.
    pub(super) fn queue_to_join(&mut self, tx: &Tx<'_>) -> Option<Contested> {
        if let Some(turn) = &mut self.turn {
            if self.is_starving {
                turn.note_conflict();
            }
            if self.is_starving || tx.contested().any(|subject| subject == turn.subject) {
                turn.claim_priority();
            } else {
                self.release_turn();
            }
            return None;
        }

        let turns = &self.tables.shared().turns;
        if let Some(lost) = &self.last_loss
            && tx.contested().any(|subject| subject == *lost)
        {
            self.turn = turns.try_take(lost.clone());
            return if self.turn.is_some() { None } else { Some(lost.clone()) };
        }
        turns.first_busy(tx.contested())
    }

    pub(super) fn priority_to_respect(&self, tx: &Tx<'_>) -> Option<Priority> {
        if self.turn.is_some() || self.has_yielded {
            return None;
        }
        self.tables.shared().turns.first_priority(tx.written_rows())
    }

    /// Gives up its present turn first, so that two transactions never wait for each other.
    pub(super) async fn wait_for_turn(&mut self, subject: Contested) -> Result<(), TableError> {
        self.release_turn();

        let began = Instant::now();
        // Boxed, to keep the future of every transaction small.
        self.turn = Box::pin(self.tables.shared().turns.wait(subject)).await;
        if let Some(deadline) = &mut self.deadline {
            *deadline += began.elapsed();
        }

        match self.turn {
            Some(_) => Ok(()),
            None if self.tables.voters().leader.is_some() => Err(TableError::Contended),
            None => Err(self.tables.trouble()),
        }
    }

    pub(super) fn on_conflict(&mut self) -> Result<(), TableError> {
        if let Some(turn) = &self.turn {
            turn.note_conflict();
        }

        let now = Instant::now();
        let deadline = *self.deadline.get_or_insert(now + WAIT_MAX);
        if now < deadline { Ok(()) } else { Err(TableError::Contended) }
    }

    pub(super) fn release_turn(&mut self) {
        if let Some(turn) = self.turn.take() {
            turn.finish();
        }
    }
}
