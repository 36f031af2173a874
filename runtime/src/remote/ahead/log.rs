//! The encoded changes of one service that some reader has not acknowledged.
//!
//! Changes are numbered from 1, and a *position* is the number of the last change that somebody has.

use std::collections::VecDeque;

use crate::identity::NodeInstance;
use crate::ordered::OrdMap;

/// The size of a log in bytes, which holds about 10,000 joins. A peer that lags further gets nothing ahead, so that the copies,
/// together with the service's own batches, never fill a lane.
const LOG_BYTES_MAX: usize = 192 << 10;

/// The size in bytes from which nothing is added to a payload. Its envelope must not count as long, or it would leave its lane.
const PAYLOAD_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Log {
    pub(super) service: String,
    /// The position before the first change that is kept.
    floor: u64,
    bytes: VecDeque<u8>,
    /// The end of each change, counted in the bytes that were ever logged.
    ends: VecDeque<u64>,
    /// The start of the first change, counted likewise.
    start: u64,
    readers: OrdMap<NodeInstance, u64>,
}

impl Log {
    pub(super) fn new(service: String) -> Self {
        let (bytes, ends, readers) = Default::default();
        Self { service, floor: 0, bytes, ends, start: 0, readers }
    }

    pub(super) fn push(&mut self, after: u64, bytes: &[u8], ends: &[usize]) {
        if after != self.last() {
            // Changes are not logged while the service has no readers.
            self.trim(self.last());
            self.floor = after;
        }

        let mut start = 0;
        for &end in ends {
            self.bytes.extend(bytes.get(start..end).unwrap_or_default());
            self.ends.push_back(self.start + self.bytes.len() as u64);
            start = end;
            while self.bytes.len() > LOG_BYTES_MAX {
                self.trim(self.floor + 1);
            }
        }
    }

    pub(super) fn set_reader(&mut self, reader: NodeInstance, position: Option<u64>) {
        if let Some(position) = position {
            let known = self.readers.entry(reader).or_default();
            *known = position.max(*known);
        } else {
            self.readers.remove(&reader);
        }

        let slowest = self.readers.values().copied().min().unwrap_or(u64::MAX);
        self.trim(slowest.clamp(self.floor, self.last()));
    }

    /// Returns the next changes that a peer has neither acknowledged nor been sent, and advances `carried` past them.
    pub(super) fn take_payload(&self, peer: &NodeInstance, carried: &mut u64) -> Option<Vec<u8>> {
        let acknowledged = *self.readers.get(peer)?;
        let after = acknowledged.max(*carried);
        if acknowledged < self.floor || after >= self.last() {
            return None;
        }

        let start = self.offset_of(after);
        *carried = after + 1;
        while *carried < self.last() && self.offset_of(*carried) - start < PAYLOAD_BYTES {
            *carried += 1;
        }

        let mut payload = postcard::to_vec(&after).ok()?;
        payload.extend(self.bytes.range(start..self.offset_of(*carried)));
        Some(payload)
    }

    fn last(&self) -> u64 {
        self.floor + self.ends.len() as u64
    }

    /// The index in `bytes` of the change that follows a position.
    fn offset_of(&self, position: u64) -> usize {
        let index = ((position - self.floor) as usize).checked_sub(1);
        index.and_then(|index| self.ends.get(index)).map_or(0, |end| (end - self.start) as usize)
    }

    /// Drops the changes up to a position.
    fn trim(&mut self, position: u64) {
        let offset = self.offset_of(position);
        self.bytes.drain(..offset);
        self.ends.drain(..(position - self.floor) as usize);
        self.start += offset as u64;
        self.floor = position;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Incarnation;

    fn peer(name: &str) -> NodeInstance {
        NodeInstance { node: name.parse().unwrap(), incarnation: Incarnation(1) }
    }

    #[test]
    fn a_session_carries_each_unacknowledged_change_once() {
        let (mut log, mut carried) = (Log::new(String::new()), 0);
        log.set_reader(peer("a@h"), Some(5));
        log.push(5, b"abbccc", &[1, 3, 6]);
        log.set_reader(peer("a@h"), Some(6));

        assert_eq!(log.take_payload(&peer("a@h"), &mut carried).unwrap(), b"\x06bbccc");
        assert_eq!(log.take_payload(&peer("a@h"), &mut carried), None);
        assert_eq!(log.take_payload(&peer("b@h"), &mut 0), None);
        log.set_reader(peer("a@h"), None);
        assert!(log.bytes.is_empty() && log.ends.is_empty());
    }

    #[test]
    fn a_reader_that_lags_beyond_the_log_gets_nothing_until_it_has_caught_up() {
        let mut log = Log::new(String::new());
        log.set_reader(peer("a@h"), Some(0));
        for after in 0..100 {
            log.push(after, &[0; PAYLOAD_BYTES], &[PAYLOAD_BYTES]);
        }
        assert_eq!(log.bytes.len(), LOG_BYTES_MAX);

        let mut carried = 0;
        assert_eq!(log.take_payload(&peer("a@h"), &mut carried), None);
        log.set_reader(peer("a@h"), Some(90));
        let payloads = std::iter::from_fn(|| log.take_payload(&peer("a@h"), &mut carried));
        assert_eq!(payloads.count(), 10);
    }
}
