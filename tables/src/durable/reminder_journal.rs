//! Decides which calls of a reminder's closure get a stored reply instead of running. Pure: `reminder_replay` reads and writes.
//!
//! With `durable = true`, the job outlives the closure's commits, because its later steps must be retried. So each commit adds a row
//! to the *journal* of the occurrence, with its own reply and those of the queries before it. An attempt after an interruption
//! *replays* those replies, and so continues after the last commit.
//!
//! Invariant: an attempt that has replayed a reply makes no new call, and does not succeed, until it has replayed all commits.
//! Otherwise it could rely on a call that a later one has undone. It has then *diverged*, and the closure must start again.

use std::collections::VecDeque;

use bytes::Bytes;

use super::in_memory::CHANGES_BYTES_MAX;
use super::wire::Step;

/// Most bytes of the queries in one row, which leaves the commit room for its own reply. Further queries run again in a replay.
const QUERIES_BYTES_MAX: usize = CHANGES_BYTES_MAX / 2;

/// What one attempt knows of the journal.
#[derive(Default)]
pub(super) struct Journal {
    /// The position of the next row, or `None` until the journal has been read.
    pub(super) next_position: Option<u64>,
    /// The steps of earlier attempts that are still to be replayed. Unless it is empty, it has a commit.
    remaining: VecDeque<Step>,
    has_replayed: bool,
    /// The calls without effect since the last commit. They are stored with the next one.
    pub(super) queries: Vec<Step>,
    /// How many calls have ended without an answer, so that the closure cannot know whether they have committed.
    pub(super) unanswered_count: usize,
}

/// A stored row.
pub(super) struct Row {
    pub(super) position: u64,
    /// The last one has committed. There are none if its reply could not be stored.
    pub(super) steps: Vec<Step>,
}

/// What to do with a call.
pub(super) enum Action {
    Run,
    Replay(Bytes),
    /// The closure has not relied on the journal, so the call can run once that is deleted.
    DeleteAndRun,
    Diverge,
}

impl Journal {
    /// Takes the rows from the next position on. Returns `false` if they cannot be replayed, and so must be deleted.
    pub(super) fn on_read(&mut self, rows: Vec<Row>) -> bool {
        if self.next_position.is_some() {
            // These are this attempt's own calls, whose answers were lost.
            if let Some(last) = rows.last() {
                self.on_committed(last.position);
            }
            return true;
        }

        // Expiry and an interrupted deletion both leave a gap.
        let is_complete = (0..)
            .zip(&rows)
            .all(|(position, row)| row.position == position && !row.steps.is_empty());
        if is_complete {
            self.next_position = Some(rows.len() as u64);
            self.remaining = rows.into_iter().flat_map(|row| row.steps).collect();
        }
        is_complete
    }

    /// Calls match in any order, because concurrent ones have none.
    pub(super) fn on_call(&mut self, digest: Option<u64>) -> Action {
        if self.remaining.is_empty() {
            return Action::Run;
        }

        let index = self.remaining.iter().position(|step| step.digest == digest);
        let Some(step) = index.and_then(|index| self.remaining.remove(index)) else {
            return if self.has_replayed { Action::Diverge } else { Action::DeleteAndRun };
        };
        if !self.remaining.iter().any(|step| step.has_committed) {
            self.remaining.clear();
        }

        let Some(reply) = step.reply else { return Action::Run };
        self.has_replayed = true;
        Action::Replay(reply)
    }

    pub(super) fn on_queried(&mut self, digest: Option<u64>, reply: &Bytes) {
        let bytes_of = |step: &Step| size_of::<Step>() + step.reply.as_ref().map_or(0, Bytes::len);
        let bytes: usize = self.queries.iter().map(bytes_of).sum();
        if bytes >= QUERIES_BYTES_MAX {
            return;
        }

        let can_store = digest.is_some() && bytes + reply.len() <= QUERIES_BYTES_MAX;
        let reply = if can_store { Some(reply.clone()) } else { None };
        self.queries.push(Step { digest, reply, has_committed: false });
    }

    pub(super) fn on_committed(&mut self, position: u64) {
        self.next_position = Some(position + 1);
        self.queries.clear();
    }

    /// Forgets the rows, before they are deleted. If the deletion fails, the next call reads what is left.
    pub(super) fn reset(&mut self) {
        *self = Self { unanswered_count: self.unanswered_count, ..Self::default() };
    }

    pub(super) fn has_rows(&self) -> bool {
        self.next_position.is_some_and(|position| position > 0)
    }

    pub(super) fn is_partly_replayed(&self) -> bool {
        self.has_replayed && !self.remaining.is_empty()
    }
}
