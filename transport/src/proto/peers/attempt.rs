//! A session that is being established.

use std::time::Duration;

use starlings_runtime::Incarnation;

use super::SessionKey;

#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) key: SessionKey,
    pub(super) stage: Stage,
    pub(super) lanes: u8,
    /// A bit set in which bit n means that lane n has joined.
    pub(super) joined: u32,
    pub(super) expires: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// A dial of this node; the peer has not answered yet.
    Calling,
    /// A dial of this node; the peer has answered with a challenge.
    Challenged,
    /// Both ends have agreed on the session.
    Agreed(Incarnation),
}

impl Attempt {
    pub(super) fn new(key: SessionKey, stage: Stage, lanes: u8, expires: Option<Duration>) -> Self {
        Self { key, stage, lanes, joined: 0, expires }
    }

    pub(super) fn has(&self, lane: u8) -> bool {
        self.joined & (1 << lane) != 0
    }

    pub(super) fn is_complete(&self) -> bool {
        self.joined.count_ones() == u32::from(self.lanes)
    }
}
