//! Remembers which keys a reader of a log has been sent an *early value* of: the write that has replaced an operation's own.
//!
//! An early value outlives all operations that were in the log when it was sent, so those operations need no further value.
//! A reader that lags therefore gets one value of a key on its way through the backlog, however often the key was rewritten.

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

/// An early value that was put into a message.
#[derive(Debug, Clone, Copy)]
pub(super) struct EarlyValue {
    /// The hash of the key.
    pub(super) hash: u64,
    /// The operation that carried the value.
    pub(super) sent_with: u64,
    /// The last operation of the log at that time.
    pub(super) until: u64,
}

/// The early values of one reader. There is at most one for each key in the reader's backlog.
#[derive(Debug, Default)]
pub(super) struct EarlyValues {
    by_hash: OrdMap<u64, EarlyValue>,
    /// The `until` and the hash of each value.
    by_end: OrdSet<(u64, u64)>,
}

impl EarlyValues {
    /// Whether an earlier operation has carried a value of the key that outlives the operation `number`. If the carrying
    /// message is lost, sending resumes before that operation, which then carries a value again.
    pub(super) fn covers(&self, hash: u64, number: u64) -> bool {
        let value = self.by_hash.get(&hash);
        value.is_some_and(|value| value.sent_with < number && number <= value.until)
    }

    /// Records a message that reaches the operation `to`, and forgets the values that cover no later operation.
    pub(super) fn on_sent(&mut self, values: &[EarlyValue], to: u64) {
        for value in values.iter().filter(|value| value.until > to) {
            if let Some(earlier) = self.by_hash.insert(value.hash, *value) {
                self.by_end.remove(&(earlier.until, earlier.hash));
            }
            self.by_end.insert((value.until, value.hash));
        }

        while let Some(&(until, hash)) = self.by_end.first()
            && until <= to
        {
            self.by_end.pop_first();
            self.by_hash.remove(&hash);
        }
    }
}
