//! The nodes that read a numbered stream, and the position of each, which determines what may be sent to it next.
//!
//! A reader gets batches within a window, and acknowledges them. After a loss or a refusal, sending resumes from the last
//! number that the reader is known to have.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::RetryPolicy;

use super::window::Window;

/// The size in bytes above which nothing more is added to a batch. 32 KiB is half the size at which a message counts as
/// long, so that other services are not held up.
pub const BATCH_BYTES: usize = 32 * 1024;

/// The number of unacknowledged bytes that may be in flight to a reader, unless its window has grown. 256 KiB is what a lane
/// accepts of replication before it refuses batches.
pub const WINDOW_BYTES: usize = 256 * 1024;

/// The size in bytes to which a window can grow on a long link. 4 MiB carries 70 MB/s at a round trip of 60 ms, and is a
/// sixteenth of what the reader's mailbox holds.
pub const WINDOW_BYTES_MAX: usize = 4 << 20;

/// Time after which a refused batch is sent again. It doubles up to the first pause for an unacknowledged batch.
pub const REFUSED_MIN: Duration = Duration::from_millis(2);

/// A reader's acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Have {
    /// The reader has everything up to this number.
    pub change: u64,
    /// Whether the reader is missing a batch, and needs everything after `change` to be sent again.
    pub has_gap: bool,
}

/// The readers of one stream. By default, each has a fixed window of [`WINDOW_BYTES`].
#[derive(Debug, Default)]
pub struct Readers {
    all: OrdMap<NodeInstance, Reader>,
    has_growing_windows: bool,
}

#[derive(Debug, Default)]
struct Reader {
    /// The last number that was sent; `None` before the first batch.
    sent: Option<u64>,
    /// Whether the last batch was sent since the last call of [`Readers::due`]. Any earlier one was accepted, so a refusal
    /// concerns another message of the service.
    may_be_refused: bool,
    acked: Option<u64>,
    in_flight: VecDeque<SentBatch>,
    in_flight_bytes: usize,
    window: Window,
    /// When the batches in flight count as lost, and how often in a row that has happened.
    retry_at: Duration,
    tries: u32,
    /// Nothing is sent before this time, because the last batch was refused.
    held_until: Duration,
    refusals: u32,
}

/// An unacknowledged batch.
#[derive(Debug)]
struct SentBatch {
    /// The last number before the batch, and the last number in it.
    after: Option<u64>,
    to: u64,
    bytes: usize,
    sent_at: Duration,
    /// The bytes in flight when it was sent, including its own.
    in_flight_bytes: usize,
}

impl Reader {
    /// Whether a batch can be sent from a stream that holds the numbers after `floor` and up to `last`.
    fn has_room(&self, floor: u64, last: u64) -> bool {
        let is_at = |sent: u64| (floor..last).contains(&sent);
        self.in_flight_bytes < self.window.bytes() && self.sent.map_or(floor == 0, is_at)
    }

    /// Resumes from the last acknowledged number.
    fn rewind(&mut self) {
        self.sent = self.acked;
        self.in_flight.clear();
        self.in_flight_bytes = 0;
        self.window = Window::default();
    }

    /// Removes the batches up to a number from those in flight, and returns the last of them.
    fn take_acknowledged(&mut self, change: u64) -> Option<SentBatch> {
        let mut last = None;
        while let Some(batch) = self.in_flight.pop_front_if(|batch| batch.to <= change) {
            self.in_flight_bytes -= batch.bytes;
            last = Some(batch);
        }
        last
    }
}

impl Readers {
    /// Creates readers whose windows grow on a long link, up to [`WINDOW_BYTES_MAX`]. The readers of every release must be able
    /// to take so much at once.
    #[must_use]
    pub fn with_growing_windows() -> Self {
        Self { all: OrdMap::new(), has_growing_windows: true }
    }

    /// Adds a reader that has everything up to `has`. With `None`, the reader gets a first batch even if the stream is
    /// empty.
    pub fn add(&mut self, reader: NodeInstance, has: Option<u64>) {
        self.all.insert(reader, Reader { sent: has, acked: has, ..Reader::default() });
    }

    /// Removes a reader. Returns `false` if the node was not one.
    pub fn remove(&mut self, reader: &NodeInstance) -> bool {
        self.all.remove(reader).is_some()
    }

    /// Whether there are no readers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Each reader, and the number up to which it is known to have everything.
    pub fn acked(&self) -> impl Iterator<Item = (&NodeInstance, u64)> {
        self.all.iter().map(|(node, reader)| (node, reader.acked.unwrap_or_default()))
    }

    /// The readers that were sent everything up to `last`, but have not acknowledged all of it.
    pub fn unacked(&self, last: u64) -> impl Iterator<Item = &NodeInstance> {
        let is_unacked =
            move |reader: &Reader| reader.sent == Some(last) && !reader.in_flight.is_empty();
        self.all.iter().filter(move |(_, reader)| is_unacked(reader)).map(|(node, _)| node)
    }

    /// Handles an acknowledgement for a stream that ends at `last`. Returns `false` if the node is not a reader, or
    /// claims to have more than exists.
    pub fn on_have(&mut self, now: Duration, from: &NodeInstance, have: Have, last: u64) -> bool {
        let Some(reader) = self.all.get_mut(from).filter(|_| have.change <= last) else {
            return false;
        };
        // A reader that has nothing and reports a gap needs a first batch, even if that only says that the stream is
        // empty.
        let has_any = have.change > 0 || !have.has_gap;
        // The latest acknowledgement wins even if it is lower: an earlier copy may have had more.
        let acked = std::mem::replace(&mut reader.acked, has_any.then_some(have.change));
        if have.has_gap {
            reader.rewind();
        }
        if let Some(batch) = reader.take_acknowledged(have.change) {
            // The connection has delivered something, so it may have room again.
            reader.held_until = Duration::ZERO;
            if self.has_growing_windows {
                let round_trip = now.saturating_sub(batch.sent_at);
                reader.window.on_acknowledged(now, round_trip, batch.in_flight_bytes);
            }
        }
        if reader.in_flight.is_empty() {
            reader.sent = reader.acked;
        }
        reader.refusals = 0;
        // A repeated acknowledgement does not postpone the retry, because the reader may still lack a lost batch.
        if reader.acked != acked || have.has_gap {
            reader.tries = 0;
            reader.retry_at = now + RetryPolicy::BACKGROUND.first;
        }
        true
    }

    /// A message to a node was refused. Takes back the batch that was just sent to it, if there is one.
    pub fn on_refused(&mut self, now: Duration, reader: &NodeInstance) {
        let Some(reader) = self.all.get_mut(reader) else {
            return;
        };
        if !std::mem::take(&mut reader.may_be_refused) {
            return;
        }

        if let Some(batch) = reader.in_flight.pop_back() {
            reader.in_flight_bytes -= batch.bytes;
            reader.sent = batch.after;
        }
        let policy = RetryPolicy::new(REFUSED_MIN, RetryPolicy::BACKGROUND.first);
        reader.held_until = now + policy.pause(reader.refusals);
        reader.refusals += 1;
    }

    /// When [`Readers::due`] is to be called next, for a stream that has the numbers after `floor` and up to
    /// `last`; zero if there is something to send.
    #[must_use]
    pub fn deadline(&self, floor: u64, last: u64) -> Option<Duration> {
        let of = |reader: &Reader| {
            let next = reader.has_room(floor, last).then_some(reader.held_until);
            let retry = (!reader.in_flight.is_empty()).then_some(reader.retry_at);
            next.into_iter().chain(retry).min()
        };
        self.all.values().filter_map(of).min()
    }

    /// Returns the readers that can be sent a batch, grouped by the last number that was sent to them.
    pub fn due(
        &mut self,
        now: Duration,
        floor: u64,
        last: u64,
    ) -> OrdMap<Option<u64>, Vec<NodeInstance>> {
        let mut by_position: OrdMap<_, Vec<_>> = OrdMap::new();
        for (node, reader) in &mut self.all {
            reader.may_be_refused = false;
            if !reader.in_flight.is_empty() && reader.retry_at <= now {
                reader.rewind();
                reader.tries += 1;
            }
            if reader.held_until <= now && reader.has_room(floor, last) {
                by_position.entry(reader.sent).or_default().push(node.clone());
            }
        }
        by_position
    }

    /// Records that a batch that ends at `to` was sent to these readers.
    pub fn note_sent(&mut self, now: Duration, readers: &[NodeInstance], to: u64, bytes: usize) {
        for node in readers {
            let Some(reader) = self.all.get_mut(node) else { continue };
            if reader.in_flight.is_empty() {
                reader.retry_at = now + RetryPolicy::BACKGROUND.pause(reader.tries);
            }

            let after = reader.sent.replace(to);
            reader.may_be_refused = true;
            reader.in_flight_bytes += bytes;
            let in_flight_bytes = reader.in_flight_bytes;
            reader.in_flight.push_back(SentBatch {
                after,
                to,
                bytes,
                sent_at: now,
                in_flight_bytes,
            });
        }
    }
}
