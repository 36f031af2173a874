//! The leader's queue of operations for the next entries, without duplicates.
//!
//! Nodes send a request again each second until they have its outcome. If each copy went into the log, a leader that is
//! slow for a while would fall behind for good.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::batch::{self, Batch, Message, Need};
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::outlasts;

use super::WAIT_MAX;
use super::reservations::Reservations;
use super::wire::{Op, Sessions};

/// Most bytes of queued operations: the largest windows of eight nodes. Further ones are dropped, and their nodes send them
/// again.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// How long one write waits for reservations, which is well below the time after which its node gives it up.
const PARKED_MAX: Duration = Duration::from_secs(2);
const _: () = assert!(outlasts(WAIT_MAX, PARKED_MAX));

/// Operations with the same key have the effect of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Begin(u64),
    Request(u64, u64),
    End(u64),
}

/// A batch of operations, and their keys.
#[derive(Debug)]
struct Queued {
    ops: Bytes,
    keys: Vec<Key>,
}

#[derive(Debug, Default)]
pub(super) struct ProposalQueue {
    ready: VecDeque<Queued>,
    ready_bytes: usize,
    /// Single writes that wait for a reservation, the oldest first, each with the end of its wait.
    parked: Vec<(Duration, Queued)>,
    parked_bytes: usize,
    /// The keys of the queued operations, and of those in entries that are not applied yet.
    keys: OrdSet<Key>,
    /// The latter, each with the index of its entry.
    proposed: VecDeque<(u64, Key)>,
}

impl ProposalQueue {
    pub(super) const fn ready_bytes(&self) -> u64 {
        self.ready_bytes as u64
    }

    /// Takes the operations of a batch that this build knows, and that are neither applied nor on their way. Returns whether
    /// it has taken all.
    pub(super) fn add(
        &mut self,
        now: Duration,
        ops: &Bytes,
        sessions: &Sessions,
        reservations: &mut Reservations,
    ) -> bool {
        if self.ready_bytes + self.parked_bytes >= QUEUED_BYTES_MAX {
            return false;
        }
        let mut ready = batch::read(ops).unwrap_or_default();
        let mut keys = Vec::new();
        let all = ready.len();
        let parked_before = self.parked.len();
        ready.retain(|message| {
            let Some(key) = key(message, sessions).filter(|key| self.keys.insert(*key)) else {
                return false;
            };
            if reservations.admits(message) {
                keys.push(key);
                return true;
            }
            let ops = batch_of(&[*message]);
            self.parked_bytes += ops.len();
            self.parked.push((now + PARKED_MAX, Queued { ops, keys: vec![key] }));
            false
        });
        if !ready.is_empty() {
            let ops = if ready.len() == all { ops.clone() } else { batch_of(&ready) };
            self.ready_bytes += ops.len();
            self.ready.push_back(Queued { ops, keys });
        }
        ready.len() + self.parked.len() - parked_before == all
    }

    /// When the oldest parked write has waited long enough.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.parked.first().map(|(until, _)| *until)
    }

    /// Queues the parked writes that no longer have to wait.
    pub(super) fn unpark(&mut self, now: Duration, reservations: &mut Reservations) {
        let is_admitted = |(until, parked): &mut (Duration, Queued)| {
            *until <= now
                || batch::read(&parked.ops)
                    .unwrap_or_default()
                    .iter()
                    .all(|op| reservations.admits(op))
        };
        for (_, queued) in self.parked.extract_if(.., is_admitted) {
            self.parked_bytes -= queued.ops.len();
            self.ready_bytes += queued.ops.len();
            self.ready.push_back(queued);
        }
    }

    /// Forgets the operations of the entries up to this one. The store recognizes their duplicates.
    pub(super) fn on_applied(&mut self, index: u64) {
        while let Some((_, key)) = self.proposed.pop_front_if(|(entry, _)| *entry <= index) {
            self.keys.remove(&key);
        }
    }

    /// Appends the batches of the entry that will have this index.
    pub(super) fn take(&mut self, index: u64, bytes_max: u64, entry: &mut Vec<Bytes>) {
        let mut bytes = 0;
        while let Some(Queued { ops, keys }) = self
            .ready
            .pop_front_if(|next| bytes == 0 || (bytes + next.ops.len()) as u64 <= bytes_max)
        {
            bytes += ops.len();
            self.proposed.extend(keys.into_iter().map(|key| (index, key)));
            entry.push(ops);
        }
        self.ready_bytes -= bytes;
    }
}

fn batch_of(ops: &[Message<'_>]) -> Bytes {
    let mut batch = Batch::default();
    for op in ops {
        batch.push(op.number, Need::Required, op.body);
    }
    batch.into_bytes()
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
