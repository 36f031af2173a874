//! InstallSnapshot: sends a snapshot to a follower whose next entry the leader has already compacted.
//!
//! ```text
//!   records:  the head; then for each of its tables the rows, and an empty record
//!   record:   length varint, bytes
//! ```
//!
//! The records are cut into pieces anywhere. A window of pieces is in flight at a time, and is sent again if none arrives.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::ordered::OrdMap;

use super::row::Row;
use super::store::Snapshot;
use super::tree::Item as _;
use super::window::{MESSAGES_MAX, Window};
use super::wire::Piece;

/// The leader's end.
pub(super) struct SnapshotSender {
    /// The last entry that the snapshot covers.
    pub(super) index: u64,
    next: Piece,
    /// What is encoded and in no piece yet.
    bytes: Vec<u8>,
    /// The rows; `None` ends a table.
    rows: Box<dyn Iterator<Item = Option<Row>> + Send>,
    unconfirmed: VecDeque<Piece>,
    has_advanced: bool,
    window: Window,
}

impl SnapshotSender {
    pub(super) fn new(term: u64, transfer: u64, snapshot: &Snapshot) -> Self {
        let mut head = Vec::new();
        batch::put_bytes(&mut head, &batch::encode(&snapshot.head));
        let rows = snapshot.rows.tables().flat_map(|it| it.rows.from(&[]).map(Some).chain([None]));
        Self {
            index: snapshot.head.last.index,
            next: Piece { term, transfer, number: 0, is_last: false, bytes: bytes::Bytes::new() },
            bytes: head,
            rows: Box::new(rows),
            unconfirmed: VecDeque::new(),
            has_advanced: true,
            window: Window::new(),
        }
    }

    /// The new pieces that the window has room for.
    pub(super) fn fill(&mut self, now: Duration, piece_bytes: usize) -> Vec<Piece> {
        let sent = self.unconfirmed.len();
        while !self.next.is_last {
            if self.unconfirmed.len() as u64 >= self.window.messages() {
                self.window.on_full(now, self.next.number);
                break;
            }
            while self.bytes.len() <= piece_bytes {
                let Some(row) = self.rows.next() else { break };
                batch::put_bytes(&mut self.bytes, row.as_ref().map_or(&[], Row::bytes));
            }
            let rest = self.bytes.split_off(piece_bytes.min(self.bytes.len()));
            let mut bytes = std::mem::replace(&mut self.bytes, rest);
            bytes.shrink_to_fit();
            self.next.is_last = self.bytes.is_empty();
            self.unconfirmed.push_back(Piece { bytes: bytes.into(), ..self.next });
            self.next.number += 1;
        }
        self.unconfirmed.iter().skip(sent).cloned().collect()
    }

    /// Notes how many pieces the follower has; `false` if that is fewer than before: it has lost them.
    pub(super) fn confirm(&mut self, now: Duration, transfer: u64, count: u64) -> bool {
        if transfer != self.next.transfer {
            return true;
        }
        while self.unconfirmed.pop_front_if(|piece| piece.number < count).is_some() {
            self.has_advanced = true;
        }
        self.window.on_acknowledged(now, count);
        count > 0 || self.unconfirmed.front().is_some_and(|piece| piece.number == 0)
    }

    /// Whether the follower has all pieces.
    pub(super) fn is_done(&self) -> bool {
        self.next.is_last && self.unconfirmed.is_empty()
    }

    /// At each heartbeat: the pieces to send again, if none has arrived since the last one.
    pub(super) fn overdue(&mut self) -> Vec<Piece> {
        if std::mem::take(&mut self.has_advanced) {
            return Vec::new();
        }
        // The follower may only be busy, so duplicates must not pile up.
        self.window = Window::new();
        let count = usize::try_from(self.window.messages()).unwrap_or(usize::MAX);
        self.unconfirmed.iter().take(count).cloned().collect()
    }
}

impl fmt::Debug for SnapshotSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sending(piece {} of the snapshot at {})", self.next.number, self.index)
    }
}

/// Identifies one transfer. Later transfers compare greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Transfer {
    term: u64,
    number: u64,
}

/// The follower's end.
#[derive(Debug, Default)]
pub(super) struct SnapshotReceiver {
    transfer: Transfer,
    count: u64,
    /// Pieces that have overtaken another one, by their numbers.
    early: OrdMap<u64, Piece>,
    /// The beginning of a record whose end is in a later piece.
    bytes: Vec<u8>,
    snapshot: Option<Snapshot>,
    /// Which of its tables the next row is of.
    table: usize,
}

impl SnapshotReceiver {
    /// Accepts a chunk. Returns how many consecutive chunks have arrived, and the snapshot once it is complete. Returns
    /// `None` for a chunk of an earlier transfer.
    pub(super) fn take(&mut self, piece: &Piece) -> Option<(u64, Option<Snapshot>)> {
        let transfer = Transfer { term: piece.term, number: piece.transfer };
        if transfer < self.transfer {
            return None;
        }
        if transfer > self.transfer {
            *self = Self { transfer, ..Self::default() };
        }
        if (self.count..self.count + MESSAGES_MAX).contains(&piece.number) {
            self.early.insert(piece.number, piece.clone());
        }
        let mut has_last = false;
        while let Some(piece) = self.early.remove(&self.count) {
            self.count += 1;
            has_last = piece.is_last;
            if self.read(&piece.bytes).is_none() {
                *self = Self { transfer, ..Self::default() };
            }
        }
        let is_whole = |it: &mut Snapshot| has_last && self.table == it.head.tables.len();
        Some((self.count, self.snapshot.take_if(is_whole)))
    }

    /// Drops a part of a snapshot that is needed no more.
    pub(super) fn abandon(&mut self) {
        if self.snapshot.is_some() {
            *self = Self { transfer: self.transfer, ..Self::default() };
        }
    }

    /// Reads the records that these bytes complete; `None` if one is malformed.
    fn read(&mut self, bytes: &[u8]) -> Option<()> {
        self.bytes.extend(bytes);
        let mut rest = &self.bytes[..];
        loop {
            let mut behind = rest;
            let Some(record) = batch::take_bytes(&mut behind) else { break };
            rest = behind;
            match &mut self.snapshot {
                None => {
                    self.snapshot = Some(Snapshot::of(postcard::take_from_bytes(record).ok()?.0));
                }
                Some(_) if record.is_empty() => self.table += 1,
                Some(snapshot) => {
                    let (table, _) = snapshot.head.tables.get(self.table)?;
                    let row = Row::decode(record)?;
                    snapshot.rows.set(0, table, row.key(), Some(row.clone()));
                }
            }
        }
        self.bytes.drain(..self.bytes.len() - rest.len());
        Some(())
    }
}
