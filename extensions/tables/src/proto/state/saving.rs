//! When a save begins, and what happens when it is done. `persistence` explains which saves pause the member.

use std::time::Duration;

use starlings_replication::internal::proto::Output;

use super::{Outbox, State};
use crate::proto::Event;
use crate::proto::log::Outgoing;
use crate::proto::persistence::{Identity, Incoming, Pause, Persistence, SUPERSEDED_VOTE, Save};

impl State {
    /// The [`Event::Save`] is on disk.
    pub fn saved(&mut self, now: Duration, outbox: &mut Outbox) {
        if !self.file.as_mut().is_some_and(Persistence::finish) {
            return;
        }
        if let Some(raft) = &mut self.raft {
            raft.replica.log.finish_save();
        }
        if self.has_unsaved_promise() && self.halt.is_none() {
            // The pause began after this save, and lasts until the next one is done.
            return self.save(now, &mut Outgoing::new(), outbox);
        }
        let was_paused = self.is_paused();
        let Pause { mut outgoing, incoming } =
            self.file.as_mut().map(Persistence::resume).unwrap_or_default();
        if was_paused {
            self.announce(now, outbox);
        }
        outgoing.retain(|_| self.halt.is_none());
        self.send(&mut outgoing, outbox);
        for Incoming { from, route, body } in incoming {
            self.on_member(now, &from, route, body, &mut outgoing);
        }
        self.step_with(now, outgoing, outbox);
    }

    /// Whether a save is in progress.
    #[must_use]
    pub fn is_saving(&self) -> bool {
        self.file.as_ref().is_some_and(Persistence::is_busy)
    }

    /// Whether the save in progress counts as done before its snapshot is written, because the snapshot only replaces entries
    /// that the file keeps until then.
    #[must_use]
    pub fn may_defer_snapshot(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.may_defer_snapshot)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.file.as_ref().is_some_and(Persistence::is_paused)
    }

    /// The file keeps the rows of the old group until the reformed one has sent its snapshot, so nothing is saved until then.
    fn has_unsaved_promise(&self) -> bool {
        self.fallback.is_none()
            && self.raft.as_ref().is_some_and(|raft| raft.replica.has_unsaved_promise())
    }

    /// Pauses the member if its save is stuck.
    pub(super) fn watch_save(&mut self, now: Duration, outgoing: &mut Outgoing) {
        if let Some(file) = self.file.as_mut().filter(|file| file.is_stuck(now)) {
            file.pause(outgoing);
        }
    }

    /// Holds back the messages that depend on an unsaved promise, and begins a save unless one is in progress.
    pub(super) fn save(&mut self, now: Duration, outgoing: &mut Outgoing, outbox: &mut Outbox) {
        let (must_pause, is_superseded) = (self.has_unsaved_promise(), self.is_superseded());
        let (Some(file), Some(raft), None) = (&mut self.file, &mut self.raft, &self.fallback)
        else {
            return;
        };
        if must_pause {
            file.pause(outgoing);
        }
        if file.is_busy() || !(is_superseded || raft.replica.needs_save(&self.sizes)) {
            return;
        }
        file.begin(now);
        file.may_defer_snapshot = raft.replica.may_defer_snapshot();
        let snapshot = raft.replica.begin_save(&self.sizes);
        let log = &raft.replica.log;
        let identity = Identity {
            id: self.id,
            group: raft.group,
            term: log.term() + u64::from(is_superseded),
            vote: if is_superseded { SUPERSEDED_VOTE } else { log.voted_for() },
            saves: file.saves + 1,
        };
        let kept = log.stable_index();
        let entries = log.after(kept).cloned().collect();
        outbox.push(Output::Event(Event::Save(Box::new(Save {
            identity,
            kept,
            entries,
            snapshot,
        }))));
    }
}
