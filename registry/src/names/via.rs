//! An address that follows a cluster name.

use std::fmt;
use std::marker::PhantomData;

use starlings_runtime::internal::hosting::{Address, CallForHosting, Need, OWNER_WAIT_MAX, Retry};
use starlings_runtime::internal::names::CallForNames;
use starlings_runtime::internal::services::{OpenCall, PidForServices};
use starlings_runtime::{Actor, AnyPid, Call, CallError, CastError, Pid};
use tokio::time::{Instant, timeout_at};

use super::Names;

/// An address that sends each message to the current owner of a cluster name.
///
/// A pid is useless once its actor has exited, whereas a `Via` follows the name to the next instance, on any node. Its
/// methods take closures, so it works with any actor type. For an actor with a `name`, [`Names::get`] is more convenient.
///
/// [`Names::via`] creates one, and it is cheap to clone. It corresponds to OTP's `{via, Module, Name}`.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../examples/via.md"))]
#[doc(alias("singleton proxy", "named actor"))]
pub struct Via<A> {
    names: Names,
    address: Address,
    actor: PhantomData<fn() -> A>,
}

impl<A: Actor> Via<A> {
    pub(super) fn new(names: Names, name: &str) -> Self {
        Self { address: names.address::<A>(name), names, actor: PhantomData }
    }

    /// Returns the name's current owner.
    #[must_use]
    pub fn pid(&self) -> Option<Pid<A>> {
        self.names.find(self.address.key())
    }

    /// Sends a cast to the name's current owner, without waiting.
    ///
    /// While a singleton restarts or moves, the cast is queued on this node, and the closure `cast` receives a
    /// placeholder pid, which belongs to no actor. Casts that an instance has not begun when it exits go to the next instance.
    ///
    /// # Errors
    /// `NoProc` if the name has neither an owner nor a standby, and any error that `cast` returns.
    pub fn cast(
        &self,
        cast: impl FnOnce(&Pid<A>) -> Result<(), CastError>,
    ) -> Result<(), CastError> {
        let placeholder = || {
            let node = self.names.0.node();
            let has_standby = self.names.has_standby(self.address.key());
            has_standby.then(|| node.pid(&AnyPid::unbound(node.instance().clone(), 0)))
        };
        cast(&self.address.redirect(self.pid().or_else(placeholder).ok_or(CastError::NoProc)?))
    }

    /// Calls the name's current owner.
    ///
    /// If the name has no owner, or the owner exits before it handles the call, this waits for up to 5 s for a successor
    /// and calls that instead. While the owner's node is draining, the wait is extended by the call's timeout.
    ///
    /// # Errors
    /// `NoProc` if there is no successor, `BadMessage` if the owner has another type, and any other [`CallError`] of the call.
    ///
    /// # Cancel safety
    /// When the future is dropped, a call that was sent may still be carried out.
    pub async fn call<R: Send + 'static>(
        &self,
        call: impl Fn(&Pid<A>) -> Call<A, R> + Send,
    ) -> Result<R, CallError> {
        let began = Instant::now();
        let mut retry = Retry::default();
        let mut end = began + OWNER_WAIT_MAX;
        let mut refused_by = None;
        loop {
            // This covers only the search for an owner, because a call that was sent counts its own failure.
            let open = OpenCall::new(self.names.0.node(), self.address.key(), &"cluster name");
            let found = self.find_owner(refused_by.take(), &mut retry, end).await;
            let pid = open
                .finish(found.ok_or("no actor has this name"), |_| CallError::NoProc.kind())
                .map_err(|_| CallError::NoProc)?;
            let call = call(&pid).retried_after_no_proc();
            if pid.any().is_on_leaving_node() {
                end = Instant::now().min(began + call.time_limit()) + OWNER_WAIT_MAX;
            }
            match call.await {
                // The call was not handled, so it is safe to retry.
                Err(CallError::NoProc) => {
                    self.address.check_type(pid.any()).map_err(CallError::BadMessage)?;
                    refused_by = Some(pid);
                }
                answer => return answer,
            }
        }
    }

    /// Waits for the owner that the next attempt of a call goes to. Returns `None` if there is none by `end`.
    async fn find_owner(
        &self,
        refused_by: Option<Pid<A>>,
        retry: &mut Retry,
        end: Instant,
    ) -> Option<Pid<A>> {
        if let Some(pid) = refused_by {
            let _ = Box::pin(timeout_at(end, self.address.on_refused::<A>(pid.any(), retry))).await;
            if Instant::now() >= end {
                return None;
            }
        }
        match self.address.pid_now::<A>(Need::Mailbox) {
            Some(pid) => Some(pid),
            None => Box::pin(timeout_at(end, self.address.pid(Need::Mailbox))).await.ok()?.ok(),
        }
    }
}

impl<A> Clone for Via<A> {
    fn clone(&self) -> Self {
        Self { names: self.names.clone(), address: self.address.clone(), actor: PhantomData }
    }
}

impl<A> fmt::Debug for Via<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Via").field(&self.address.key()).finish()
    }
}
