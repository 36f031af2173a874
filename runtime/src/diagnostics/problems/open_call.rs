//! Counts the failure of a call that no [`PendingCall`](crate::PendingCall) tracks, such as a remote function call, or a call
//! whose receiver has not been found yet.

use std::fmt;

use super::Problem;
use crate::call::tracking::Failure;
use crate::node::Node;

/// A call that its caller is waiting for. If this is dropped before [`OpenCall::finish`], the call is counted as `Abandoned`.
#[must_use = "dropping this counts the call as abandoned"]
pub struct OpenCall<'a> {
    node: &'a Node,
    about: &'a str,
    address: &'a (dyn fmt::Display + Sync),
    is_finished: bool,
}

impl<'a> OpenCall<'a> {
    /// Begins to track a call. `about` is the subject of its problems, and `address` says where the call is going.
    #[inline]
    pub fn new(node: &'a Node, about: &'a str, address: &'a (dyn fmt::Display + Sync)) -> Self {
        Self { node, about, address, is_finished: false }
    }

    /// Ends the tracking, and returns the outcome.
    ///
    /// # Errors
    /// The error of `outcome`, which is counted under the name that `kind` returns.
    #[inline]
    pub fn finish<T, E: fmt::Display>(
        mut self,
        outcome: Result<T, E>,
        kind: fn(&E) -> &'static str,
    ) -> Result<T, E> {
        self.is_finished = true;
        outcome.inspect_err(|error| self.report(Failure { kind: kind(error), why: error }))
    }

    #[cold]
    fn report(&self, failure: Failure<'_>) {
        let why = format_args!("{}: {}", self.address, failure.why);
        self.node.report_problem(Problem::failed_call(failure.kind, self.about, &why));
    }
}

impl Drop for OpenCall<'_> {
    #[inline]
    fn drop(&mut self) {
        if !self.is_finished {
            self.report(Failure::ABANDONED);
        }
    }
}

impl fmt::Debug for OpenCall<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OpenCall").field(&self.about).finish()
    }
}
