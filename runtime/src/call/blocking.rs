//! Calls from synchronous code.

use super::Call;
use crate::actor::Actor;
use crate::error::CallError;

impl<A: Actor, R: Send + 'static> Call<A, R> {
    /// Sends the call, and blocks the thread until it is answered or has timed out.
    ///
    /// Use it in synchronous code, such as a thread of your own or a closure given to `task_blocking`. The node's tokio
    /// runtime must keep running on another thread.
    ///
    /// # Errors
    /// The same as awaiting the call.
    ///
    /// # Panics
    /// In async code, because blocking there could stop the callee as well. That includes all handlers of an actor, unless
    /// it has `thread = true`. The call is then not sent.
    ///
    /// Like tokio's `block_on`, it may also panic in the destructor of a thread-local. A cast works there.
    #[doc(alias("block_on", "blocking"))]
    #[track_caller]
    pub fn wait(self) -> Result<R, CallError> {
        match self.target.pid().home().owner() {
            Some(node) => node.platform().runtime().block_on(async { self.await }),
            // The pid is not bound to a node, so the call fails at once.
            None => Err(self.send().failed().unwrap_or(CallError::NoProc)),
        }
    }
}
