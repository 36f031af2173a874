//! Decides when a transaction that conflicts with others waits in the queue of a row, and when it gives up.

use tokio::time::Instant;

use super::Tx;
use super::row_queue::{Contested, FirstInQueue, Ticket};
use crate::error::TableError;
use crate::proto::WAIT_MAX;
use crate::service::Tables;

/// A transaction's place in the wait queue of a row, and the time that it has left.
pub(super) struct Contention<'a> {
    tables: &'a Tables,
    ticket: Option<Ticket<'a>>,
    /// The read that caused its last conflict.
    last_loss: Option<Contested>,
    /// Whether it has conflicted more than once. It then keeps its ticket even at a row that it only reads.
    is_starving: bool,
    /// Whether it has let a transaction with priority go first, which it does only once.
    pub(super) has_yielded: bool,
    /// Set at the first conflict. Waiting in a queue postpones it.
    deadline: Option<Instant>,
}

impl<'a> Contention<'a> {
    pub(super) const fn new(tables: &'a Tables) -> Self {
        Self {
            tables,
            ticket: None,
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
    pub(super) fn note_stale_read_and_pick_queue(
        &mut self,
        subject: Contested,
    ) -> Option<Contested> {
        self.is_starving = self.last_loss.is_some() && !subject.is_catalog_row();
        self.last_loss = Some(subject.clone());

        let has_ticket = self.ticket.as_ref().is_some_and(|ticket| ticket.subject == subject);
        if self.is_starving && !has_ticket { Some(subject) } else { None }
    }

    /// The wait queue to join instead of submitting this run. Gives up a ticket that the run does not need.
    pub(super) fn queue_to_join(&mut self, tx: &Tx<'_>) -> Option<Contested> {
        if let Some(ticket) = &mut self.ticket {
            if self.is_starving {
                ticket.note_conflict();
            }
            if self.is_starving || tx.contested().any(|subject| subject == ticket.subject) {
                ticket.claim_priority();
            } else {
                self.leave_queue();
            }
            return None;
        }

        let row_queues = &self.tables.shared().row_queues;
        if let Some(lost) = &self.last_loss
            && tx.contested().any(|subject| subject == *lost)
        {
            self.ticket = row_queues.try_take(lost.clone());
            return if self.ticket.is_some() { None } else { Some(lost.clone()) };
        }
        row_queues.first_busy(tx.contested())
    }

    pub(super) fn transaction_to_yield_to(&self, tx: &Tx<'_>) -> Option<FirstInQueue> {
        if self.ticket.is_some() || self.has_yielded {
            return None;
        }
        self.tables.shared().row_queues.first_priority(tx.written_rows())
    }

    /// Gives up its present ticket first, so that two transactions never wait for each other.
    pub(super) async fn wait_in_queue(&mut self, subject: Contested) -> Result<(), TableError> {
        self.leave_queue();

        let began = Instant::now();
        // Boxed, to keep the future of every transaction small.
        self.ticket = Box::pin(self.tables.shared().row_queues.wait(subject)).await;
        if let Some(deadline) = &mut self.deadline {
            *deadline += began.elapsed();
        }

        match self.ticket {
            Some(_) => Ok(()),
            None if self.tables.voters().leader.is_some() => Err(TableError::Contended),
            None => Err(self.tables.trouble()),
        }
    }

    pub(super) fn note_conflict_and_check_deadline(&mut self) -> Result<(), TableError> {
        if let Some(ticket) = &self.ticket {
            ticket.note_conflict();
        }

        let now = Instant::now();
        let deadline = *self.deadline.get_or_insert(now + WAIT_MAX);
        if now < deadline { Ok(()) } else { Err(TableError::Contended) }
    }

    pub(super) fn leave_queue(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            ticket.finish();
        }
    }
}
