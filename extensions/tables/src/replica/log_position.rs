//! How much of the log a replica has applied.

use serde::{Deserialize, Serialize};

use crate::proto::View;
use crate::proto::wire::Group;

/// The last entry that a snapshot includes. Frozen: it is sent to other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogPosition {
    pub(crate) group: Group,
    pub(crate) index: u64,
}

impl LogPosition {
    pub(crate) const fn of(view: &View) -> Self {
        Self { group: view.group, index: view.index }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    pub(crate) fn encode(self) -> Option<Vec<u8>> {
        postcard::to_vec(&self).ok()
    }
}
