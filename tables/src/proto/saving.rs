//! What a member keeps in its file, and what waits for a save.
//!
//! While a save is under way, the member takes no message, and sends none that rests on what is being saved. What
//! arrives meanwhile is then handled together, and shares the next save.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::NodeInstance;

use super::SILENCE_MAX;
use super::log::Mail;
use super::store::Snapshot;
use super::wire::{Body, Entry, Group, MemberId, Route};

/// Messages that wait for a save; further ones are dropped, as the network might. Count. Windows bound their bytes.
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
pub(super) struct Saving {
    /// How many saves are done.
    pub(super) saves: u64,
    /// While one is under way: when it began, and the messages that leave when it is done.
    held: Option<(Duration, Mail)>,
    waiting: Vec<(NodeInstance, Route, Body)>,
}

impl Saving {
    pub(super) fn new(saves: u64) -> Self {
        Self { saves, ..Self::default() }
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.held.is_some()
    }

    /// Whether the save takes longer than others wait for a member.
    pub(super) fn is_stuck(&self, now: Duration) -> bool {
        self.held.as_ref().is_some_and(|(began, _)| *began + SILENCE_MAX <= now)
    }

    /// A save begins. The entries of a leader go ahead, and are saved by its followers at the same time, unless its term
    /// is not saved yet.
    pub(super) fn begin(&mut self, now: Duration, has_new_vote: bool, mail: &mut Mail) {
        let waits = |(_, body): &mut (MemberId, Body)| {
            has_new_vote || !matches!(body, Body::Append(_) | Body::Submit(_))
        };
        self.held = Some((now, mail.extract_if(.., waits).collect()));
    }

    pub(super) fn hold(&mut self, from: NodeInstance, route: Route, body: Body) {
        if self.waiting.len() < WAITING_MAX {
            self.waiting.push((from, route, body));
        }
    }

    /// The save is done. Gives what may leave now, and what has arrived meanwhile.
    pub(super) fn finish(&mut self) -> (Mail, Vec<(NodeInstance, Route, Body)>) {
        self.saves += 1;
        (self.held.take().unwrap_or_default().1, std::mem::take(&mut self.waiting))
    }
}
