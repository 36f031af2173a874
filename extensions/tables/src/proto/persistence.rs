//! What a member keeps in its file, and what waits for a save.
//!
//! A member keeps working while it saves entries: it acknowledges only those that are saved. A new term, a vote and a
//! snapshot from the leader are different, because nearly every message depends on them. Until they are saved, the member is
//! *paused*: it handles no message and sends none. A member whose save has taken 5 s is paused too, so that others
//! replace it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::NodeInstance;

use super::SILENCE_MAX;
use super::log::Outgoing;
use super::store::Snapshot;
use super::wire::{Body, Entry, Group, MemberId, Route};

/// Most messages that wait for the end of a pause. Further ones are dropped, as the network might drop them. Windows limit their
/// size.
const WAITING_MAX: usize = 1024;

/// The vote that a member saves, in a new term, when its group is superseded. No member has this id, so the file needs no
/// new field.
pub(super) const SUPERSEDED_VOTE: Option<MemberId> = Some(0);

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

/// One change of a file, to be made as a whole or not at all. Only its snapshot [may follow
/// later](super::State::may_defer_snapshot).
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
    /// When the save in progress began.
    began: Option<Duration>,
    /// Whether that save is complete without its snapshot.
    pub(super) may_defer_snapshot: bool,
    pause: Option<Pause>,
}

/// The messages that wait while a member is paused.
#[derive(Debug, Default)]
pub(super) struct Pause {
    pub(super) outgoing: Outgoing,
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
        self.began.is_some()
    }

    /// Whether the save takes longer than others wait for a member.
    pub(super) fn is_stuck(&self, now: Duration) -> bool {
        self.began.is_some_and(|began| began + SILENCE_MAX <= now)
    }

    pub(super) const fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Pauses the member, and holds these messages back.
    pub(super) fn pause(&mut self, outgoing: &mut Outgoing) {
        self.pause.get_or_insert_default().outgoing.append(outgoing);
    }

    pub(super) fn hold(&mut self, message: Incoming) {
        if let Some(pause) = self.pause.as_mut().filter(|it| it.incoming.len() < WAITING_MAX) {
            pause.incoming.push(message);
        }
    }

    /// Ends a pause, and returns the messages that have waited.
    pub(super) fn resume(&mut self) -> Pause {
        self.pause.take().unwrap_or_default()
    }

    pub(super) const fn begin(&mut self, now: Duration) {
        self.began = Some(now);
    }

    /// Ends the save in progress. Returns `false` if there is none.
    pub(super) fn finish(&mut self) -> bool {
        let was_busy = self.began.take().is_some();
        self.saves += u64::from(was_busy);
        was_busy
    }
}
