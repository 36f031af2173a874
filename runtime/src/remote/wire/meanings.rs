//! The fields of headers in which some values have a second meaning, because the protocol has no header for it.
//!
//! Only this file knows those values. The rest of the runtime uses the enums.

use super::Header;
use crate::reason::ExitReason;

/// What a [`Header::Drain`] asks of an actor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DrainRequest {
    /// Finish the accepted work, and then stop.
    Begin(ExitReason),
    /// Follows `Begin`: stop waiting for pending replies and continuations.
    SkipReplies,
    /// Sent by an `interop::owning_ref`. As in ractor, the actor handles its queued messages, and waits for nothing else.
    /// A node without the feature begins an ordinary drain.
    #[cfg(feature = "ractor")]
    FromOwningRef,
}

/// What a [`Header::Checkpoint`] says about the sender's drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checkpoint {
    /// The sender's children on the receiving node must leave their groups. No node waits for this.
    AboutToRefuse,
    /// The drain has reached the checkpoint with this number. The first has the number 1.
    Reached(u64),
}

impl DrainRequest {
    pub(crate) fn decode(reason: ExitReason) -> Self {
        #[cfg(feature = "ractor")]
        if reason == ExitReason::Normal {
            return Self::FromOwningRef;
        }
        if reason == ExitReason::Killed { Self::SkipReplies } else { Self::Begin(reason.bounded()) }
    }

    pub(crate) fn header(self, to: u64) -> Header {
        let reason = match self {
            Self::Begin(reason) => {
                debug_assert!(!matches!(reason, ExitReason::Killed | ExitReason::Normal));
                reason
            }
            Self::SkipReplies => ExitReason::Killed,
            #[cfg(feature = "ractor")]
            Self::FromOwningRef => ExitReason::Normal,
        };
        Header::Drain { to, reason }
    }
}

impl Checkpoint {
    pub(crate) fn decode(number: u64) -> Self {
        if number == 0 { Self::AboutToRefuse } else { Self::Reached(number) }
    }

    pub(crate) fn header(self) -> Header {
        let number = match self {
            Self::AboutToRefuse => 0,
            Self::Reached(number) => number,
        };
        debug_assert_eq!(Self::decode(number), self);
        Header::Checkpoint { number }
    }
}
