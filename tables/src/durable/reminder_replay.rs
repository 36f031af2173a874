//! Drives the [journal](super::reminder_journal) of a reminder whose closure is retried until it succeeds.
//!
//! Each call leaves a ticket before it reads the job and the journal. That revokes the ticket of any earlier call, so such a call
//! is either in the journal or never runs.

use starlings_runtime::RefError;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64;

use super::local_calls::Slot;
use super::reminder_journal::{Action, Journal};
use super::reminder_replies::journal_key;
use super::reminder_worker::{Progress, Reminding};
use super::serving::digest;
use super::sweep::SWEEP_INTERVAL;
use super::wire::{Due, Proof, ReminderCall, Response, encode};
use crate::error::TableError;
use crate::service::Tables;

impl Reminding {
    /// Waits until the closure has diverged from its journal. The caller must then drop the closure.
    pub async fn diverged(&self) {
        self.divergence.notified().await;
    }

    /// Deletes the journal if the next attempt must not replay it. Call this when the closure has ended, before its outcome is reported.
    ///
    /// A closure that fails although all its calls were answered may need new replies, or may have undone a call with a cast.
    pub async fn conclude(&self, has_succeeded: bool) -> Progress {
        if self.reminder.may_end() {
            return self.progress();
        }

        let mut journal = self.journal.lock().await;
        // A task that outlives the closure makes ordinary calls.
        let mut progress = self.set_progress(Progress::Ended);
        if has_succeeded && journal.is_partly_replayed() && progress == Progress::Begun {
            progress = Progress::Diverged;
        }

        let has_failed = !has_succeeded && journal.unanswered_count == 0;
        if journal.has_rows() && (has_failed || progress == Progress::Diverged) {
            while self.delete_journal(&mut journal).await.is_err() {
                sleep(SWEEP_INTERVAL).await;
            }
        }
        progress
    }

    /// Returns `None` if the call must be made as an ordinary one.
    pub(super) async fn deliver_with_journal(
        &self,
        call: &ReminderCall,
        slot: &mut Slot,
    ) -> Result<Option<Response>, RefError> {
        let mut journal = self.journal.lock().await;
        // The count stays raised if the call fails or is dropped.
        journal.unanswered_count += 1;
        let response = self.replay_or_run(&mut journal, call, slot).await?;
        journal.unanswered_count -= 1;
        Ok(response)
    }

    async fn replay_or_run(
        &self,
        journal: &mut Journal,
        call: &ReminderCall,
        slot: &mut Slot,
    ) -> Result<Option<Response>, RefError> {
        let digest = digest_of(call);
        let unavailable = |error| self.unavailable(&error);

        while self.progress() != Progress::Ended {
            if self.progress() == Progress::Diverged {
                return Err(self.diverge().await);
            }
            let ticket = self.node.platform().random();
            if self.watch(ticket).await?.is_none() {
                break;
            }
            if !self.may_call().await.map_err(unavailable)? {
                return Err(self.refuse(Progress::Withdrawn));
            }

            self.read_journal(journal).await.map_err(unavailable)?;
            match journal.on_call(digest) {
                Action::Run => {}
                Action::Replay(reply) => {
                    self.on_stored(Progress::Begun);
                    return Ok(Some(Response::Reply(reply)));
                }
                Action::DeleteAndRun => self.delete_journal(journal).await.map_err(unavailable)?,
                Action::Diverge => return Err(self.diverge().await),
            }

            let position = *journal.next_position.get_or_insert(0);
            let key = journal_key(&self.reminder.occurrence_id(), position);
            let proof = Proof::Journal { key, queries: journal.queries.clone(), digest };
            #[expect(clippy::wildcard_enum_match_arm, reason = "all others are refusals")]
            let reply = match self.remind(Due { ticket, proof }, call, slot).await? {
                Response::NoTicket | Response::NotBegun => continue,
                Response::Reply(reply) => {
                    journal.on_queried(digest, &reply);
                    reply
                }
                Response::Recorded(reply) => {
                    journal.on_committed(position);
                    self.on_stored(Progress::Begun);
                    reply
                }
                Response::Ended(reply) => {
                    self.on_stored(Progress::Ended);
                    reply
                }
                // The actor is on another node. Arguments that cannot be stored may still reach it in an ordinary call.
                Response::Refused(_) if *call == ReminderCall::Local && slot.is_some() => {
                    self.delete_journal(journal).await.map_err(unavailable)?;
                    self.set_progress(Progress::Ended);
                    break;
                }
                refusal => return Ok(Some(refusal)),
            };
            return Ok(Some(Response::Reply(reply)));
        }
        Ok(None)
    }

    /// Once a call has taken effect, the closure may finish even if its reminder is replaced, but not beside another attempt.
    async fn may_call(&self) -> Result<bool, TableError> {
        if self.progress() == Progress::Begun {
            self.reminder.is_running().await
        } else {
            Ok(self.reminder.read().await?.is_some())
        }
    }

    async fn read_journal(&self, journal: &mut Journal) -> Result<(), TableError> {
        let first = journal.next_position.unwrap_or(0);
        let rows =
            Tables::of(&self.node).journal_rows(&self.reminder.occurrence_id(), first).await?;
        let can_replay = journal.on_read(rows);
        if !can_replay {
            self.delete_journal(journal).await?;
        }
        Ok(())
    }

    /// Leaves the rows alone if another attempt has taken them over.
    async fn delete_journal(&self, journal: &mut Journal) -> Result<(), TableError> {
        journal.reset();
        if self.reminder.is_running().await? {
            Tables::of(&self.node).delete_memos(&self.reminder.occurrence_id()).await?;
        }
        Ok(())
    }

    async fn diverge(&self) -> RefError {
        let error = self.refuse(Progress::Diverged);
        self.divergence.notify_one();
        // The worker drops the closure here, so only a task that the closure has started gets the error.
        tokio::task::yield_now().await;
        error
    }
}

/// Returns `None` if the call has no encoding.
fn digest_of(call: &ReminderCall) -> Option<u64> {
    match call {
        ReminderCall::None | ReminderCall::Local => None,
        ReminderCall::Plain(message) => Some(digest(message)),
        ReminderCall::Idempotent { request_id, message } => {
            Some(xxh3_64(&encode(&(request_id, digest(message)))))
        }
    }
}
