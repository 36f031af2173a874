//! What has happened to a feed since its driver last looked, for sending changes ahead of the program's messages.

use starlings_runtime::NodeInstance;

/// The capacity that a buffer keeps, in elements. It suffices for one change with the largest metadata.
const KEPT_LEN: usize = 8 << 10;

/// The latest changes of a feed, without a gap, and the latest news of its readers.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// The changes, encoded as the items of a batch.
    pub(crate) bytes: Vec<u8>,
    /// The end of each change in `bytes`.
    pub(crate) ends: Vec<usize>,
    /// The position up to which a reader needs nothing ahead, or `None` if it has gone.
    pub(crate) readers: Vec<(NodeInstance, Option<u64>)>,
}

impl Recent {
    pub(crate) fn clear_changes(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        if self.bytes.capacity() > 2 * KEPT_LEN {
            self.bytes.shrink_to(KEPT_LEN);
            self.ends.shrink_to(KEPT_LEN);
        }
    }
}
