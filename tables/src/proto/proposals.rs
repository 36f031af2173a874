//! The leader's queue of operations for the next entries, without duplicates.
//!
//! Nodes send a request again each second until they have its outcome. If each copy went into the log, a leader that is
//! slow for a while would fall behind for good.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use starlings_replication::proto::batch::{self, Batch, Message, Need};

use super::wire::{Op, Sessions};

/// Most bytes of queued operations. Further ones are dropped, and their nodes send them again.
const QUEUED_BYTES_MAX: usize = 16 << 20;

/// Operations with the same key have the effect of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Begin(u64),
    Request(u64, u64),
    End(u64),
}

#[derive(Debug, Default)]
pub(super) struct ProposalQueue {
    batches: VecDeque<(Bytes, Vec<Key>)>,
    bytes: usize,
    /// The keys of the queued operations, and of those in the uncommitted entry.
    keys: BTreeSet<Key>,
    /// The keys of the operations in the uncommitted entry.
    proposed: Vec<Key>,
}

impl ProposalQueue {
    /// Takes the operations of a batch that this build knows, and that are neither applied nor on their way.
    pub(super) fn add(&mut self, ops: &Bytes, sessions: &Sessions) {
        if self.bytes >= QUEUED_BYTES_MAX {
            return;
        }
        let mut new = batch::read(ops).unwrap_or_default();
        let mut keys = Vec::new();
        let all = new.len();
        new.retain(|message| {
            let key = key(message, sessions).filter(|key| self.keys.insert(*key));
            keys.extend(key);
            key.is_some()
        });
        let ops = match new.len() {
            0 => return,
            len if len == all => ops.clone(),
            _ => {
                let mut batch = Batch::default();
                for op in &new {
                    batch.push(op.number, Need::Required, op.body);
                }
                batch.into_bytes()
            }
        };
        self.bytes += ops.len();
        self.batches.push_back((ops, keys));
    }

    /// Appends the batches of the next entry, once the last one is applied.
    pub(super) fn take(&mut self, bytes_max: u64, entry: &mut Vec<Bytes>) {
        for key in self.proposed.drain(..) {
            self.keys.remove(&key);
        }
        let mut bytes = 0;
        while let Some((ops, keys)) = self
            .batches
            .pop_front_if(|(ops, _)| bytes == 0 || (bytes + ops.len()) as u64 <= bytes_max)
        {
            bytes += ops.len();
            self.proposed.extend(keys);
            entry.push(ops);
        }
        self.bytes -= bytes;
    }
}

/// The key of an operation, unless it is known to have no effect.
fn key(message: &Message<'_>, sessions: &Sessions) -> Option<Key> {
    match Op::read(message)? {
        Op::Begin(token, _) => {
            sessions.open.values().all(|it| it.token != token).then_some(Key::Begin(token))
        }
        Op::End(session) => Some(Key::End(session)),
        Op::Write(request, _) | Op::Cancel(request) | Op::Release(request, _) => {
            // A follower may know a session whose beginning is not applied here yet.
            let is_done = sessions
                .open
                .get(&request.session)
                .map_or(request.session <= sessions.begun, |it| it.has_done(request.number));
            (!is_done).then_some(Key::Request(request.session, request.number))
        }
    }
}
