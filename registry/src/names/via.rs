//! A name as an address.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use starlings_runtime::{Actor, Call, CallError, CastError, Pid};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Names;

/// How long a call waits for an actor that has the name, all in all. 5 s, as a call waits for its answer.
pub(super) const OWNER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Longest time between two looks for an owner.
const LOOK_MAX: Duration = Duration::from_millis(50);

/// An address that sends each message to the current owner of a cluster name.
///
/// A pid is useless once its actor has exited, whereas a `Via` follows the name to the next instance, on any node. Keep
/// one in long-lived code that talks to a cluster singleton. [`call`](Self::call) also waits for a successor during a
/// restart or failover, but [`cast`](Self::cast) does not.
///
/// [`Names::via`] creates one, and it is cheap to clone. It corresponds to OTP's `{via, Module, Name}`.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../examples/via.md"))]
#[doc(alias("singleton proxy", "named actor"))]
pub struct Via<A> {
    names: Names,
    name: String,
    actor: PhantomData<fn() -> A>,
}

impl<A: Actor> Via<A> {
    pub(super) fn new(names: Names, name: &str) -> Self {
        Self { names, name: name.to_owned(), actor: PhantomData }
    }

    /// Returns the name's current owner.
    #[must_use]
    pub fn pid(&self) -> Option<Pid<A>> {
        self.names.find(&self.name)
    }

    /// Sends a cast to the name's current owner.
    ///
    /// # Errors
    /// `NoProc` if the name has no owner, and any error that `cast` returns.
    pub fn cast(
        &self,
        cast: impl FnOnce(&Pid<A>) -> Result<(), CastError>,
    ) -> Result<(), CastError> {
        cast(&self.pid().ok_or(CastError::NoProc)?)
    }

    /// Calls the name's current owner.
    ///
    /// If the name has no owner, or the owner exits before it handles the call, this waits for up to 5 s for a successor
    /// and calls that instead. While the owner's node is draining, the wait is extended by the call's timeout.
    ///
    /// # Errors
    /// `NoProc` if there is no successor, and any other [`CallError`] of the call.
    ///
    /// # Cancel safety
    /// When the future is dropped, a call that was sent may still be carried out.
    pub async fn call<R: Send + 'static>(
        &self,
        call: impl Fn(&Pid<A>) -> Call<A, R> + Send,
    ) -> Result<R, CallError> {
        let (began, mut pause) = (Instant::now(), Duration::from_millis(1));
        let mut end = began + OWNER_WAIT_MAX;
        loop {
            if let Some(pid) = self.pid() {
                let call = call(&pid);
                if pid.any().is_on_leaving_node() {
                    end = Instant::now().min(began + call.time_limit()) + OWNER_WAIT_MAX;
                }
                match call.await {
                    // The call was not carried out.
                    Err(CallError::NoProc) => {}
                    answer => return answer,
                }
            }
            let next = Instant::now() + pause;
            if timeout_at(end, sleep_until(next)).await.is_err() {
                return Err(CallError::NoProc);
            }
            pause = LOOK_MAX.min(2 * pause);
        }
    }
}

impl<A> Clone for Via<A> {
    fn clone(&self) -> Self {
        Self { names: self.names.clone(), name: self.name.clone(), actor: PhantomData }
    }
}

impl<A> fmt::Debug for Via<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Via").field(&self.name).finish()
    }
}
