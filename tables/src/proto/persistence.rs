//! What a member keeps in its file, and what waits for a save.
//!
//! While a save is under way, the member takes no message, and sends none that rests on what is being saved. What
//! arrives meanwhile is then handled together, and shares the next save.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::NodeInstance;

use super::SILENCE_MAX;
use super::log::Outgoing;
use super::store::Snapshot;
use super::wire::{Body, Entry, Group, MemberId, Route};

/// Most messages that wait for a save. Further ones are dropped, as the network might drop them. Windows limit their
/// size.
const WAITING_MAX: usize = 1024;

/// Who a member is. Frozen: files have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Its id.
    pub id: MemberId,
    /// Its group.
    pub group: Group,
    /// The latest term that it knows.
    pub term: u64,
    /// Whom it has voted for in that term.
    pub vote: Option<MemberId>,
    /// How often the file was saved, this time included.
    pub saves: u64,
}

/// What a file has.
#[derive(Debug, Clone)]
pub struct Saved {
    /// Who the member is.
    pub identity: Identity,
    /// Its last snapshot.
    pub snapshot: Snapshot,
    /// The entries after it.
    pub entries: Vec<Entry>,
}

/// One change of a file, to be made as a whole or not at all.
#[derive(Debug, Clone)]
pub struct Save {
    /// Who the member is.
    pub identity: Identity,
    /// The entries up to this one stay, unless the snapshot covers them.
    pub kept: u64,
    /// These follow, and no others.
    pub entries: Vec<Entry>,
    /// A snapshot, in place of the last one.
    pub snapshot: Option<Snapshot>,
}

/// The file, as the machine knows it.
#[derive(Debug, Default)]
pub(super) struct Persistence {
    /// How many saves are done.
    pub(super) saves: u64,
    in_progress: Option<SaveInProgress>,
}

/// A save that has begun, and the messages that wait for it.
#[derive(Debug, Default)]
pub(super) struct SaveInProgress {
    began: Duration,
    /// These are sent when the save is done.
    pub(super) outgoing: Outgoing,
    /// These have arrived during the save.
    pub(super) incoming: Vec<Incoming>,
}

/// A message from another member.
#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) from: NodeInstance,
    pub(super) route: Route,
    pub(super) body: Body,
}

impl Persistence {
    pub(super) fn new(saves: u64) -> Self {
        Self { saves, ..Self::default() }
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.in_progress.is_some()
    }

    /// Whether the save takes longer than others wait for a member.
    pub(super) fn is_stuck(&self, now: Duration) -> bool {
        self.in_progress.as_ref().is_some_and(|save| save.began + SILENCE_MAX <= now)
    }

    /// A save begins. The entries of a leader go ahead, and are saved by its followers at the same time, unless its term
    /// is not saved yet.
    pub(super) fn begin(&mut self, now: Duration, has_unsaved_vote: bool, outgoing: &mut Outgoing) {
        let waits = |(_, body): &mut (MemberId, Body)| {
            has_unsaved_vote || !matches!(body, Body::Append(_) | Body::Submit(_))
        };
        let outgoing = outgoing.extract_if(.., waits).collect();
        self.in_progress = Some(SaveInProgress { began: now, outgoing, incoming: Vec::new() });
    }

    pub(super) fn hold(&mut self, message: Incoming) {
        if let Some(save) = self.in_progress.as_mut().filter(|it| it.incoming.len() < WAITING_MAX) {
            save.incoming.push(message);
        }
    }

    /// Ends the save in progress, and returns the messages that have waited for it.
    pub(super) fn finish(&mut self) -> Option<SaveInProgress> {
        let save = self.in_progress.take()?;
        self.saves += 1;
        Some(save)
    }
}
