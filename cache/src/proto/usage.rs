//! The recent usage of an entry, in one byte that readers update without a lock.
//!
//! ```text
//!   6 bits: the step of its latest use, for `idle`    2 bits: how often it was read, for `bound`
//! ```
//!
//! If two readers update it at once, one of the reads may not be counted.

use super::entry::Entry;

/// The number of steps that can be distinguished.
pub(super) const STEPS: u8 = 64;

/// The read count saturates at this value.
const READS_MAX: u8 = 3;

/// Records a use of `entry`, continuing the count of `before`, which is the same entry or the one that it replaces.
pub(super) fn note(entry: &Entry, before: &Entry, step: u8) {
    let reads = READS_MAX.min((before.used() & READS_MAX) + 1);
    let used = step << 2 | reads;
    // Most reads change nothing. Skipping the store keeps the cache line shared between processors.
    if entry.used() != used {
        entry.set_used(used);
    }
}

/// Initializes the usage of a new entry.
pub(super) fn begin(entry: &Entry, step: u8) {
    entry.set_used(step << 2);
}

/// The step of its latest use.
pub(super) fn step(entry: &Entry) -> u8 {
    entry.used() >> 2
}

/// Decrements the read count. Returns `false` if it was zero.
pub(super) fn take_read(entry: &Entry) -> bool {
    let used = entry.used();
    let is_read = used & READS_MAX > 0;
    if is_read {
        entry.set_used(used - 1);
    }
    is_read
}
