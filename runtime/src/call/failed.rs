//! The error of a call, and who has sent it. Only the runtime can say that a call was not handled.

use crate::error::CallError;
use crate::reason::ExitReason;

/// An error on its way to the caller.
#[derive(Debug)]
pub(crate) struct Failed {
    pub(crate) error: CallError,
    /// Whether a handler has had the call. If so, the error may be about another call, whatever its variant claims.
    pub(crate) is_by_handler: bool,
}

impl Failed {
    pub(crate) const fn by_handler(error: CallError) -> Self {
        Self { error, is_by_handler: true }
    }

    /// Whether the error claims that the call was not handled, although it was.
    pub(crate) fn is_misleading(&self) -> bool {
        self.is_by_handler && self.error.is_retry_safe()
    }

    /// Returns the error for a caller that sends a call again if it was not handled.
    pub(super) fn into_trusted(self) -> CallError {
        if !self.is_misleading() {
            self.error
        } else if self.error == CallError::NoProc {
            CallError::Down(ExitReason::NoProc)
        } else {
            let why = format!("the handler has failed the call with `{}`", self.error.kind());
            CallError::Down(ExitReason::error(why))
        }
    }
}

impl From<CallError> for Failed {
    fn from(error: CallError) -> Self {
        Self { error, is_by_handler: false }
    }
}
