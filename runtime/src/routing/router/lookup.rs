//! Finds the instance for a call, a link or a monitor.
//!
//! A caller gets its instance only after the casts that were queued before it have left, so it cannot overtake them.

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use tokio::sync::oneshot;

use super::instance::{Binding, Instance};
use super::{Mode, Router};
use crate::actor::awaiting::Callee;
use crate::actor::cell::ActorRecord;
use crate::error::reference::RefError;
use crate::locator::relay::{HostRequest, RelayedCall};
use crate::locator::{Need, Retry};
use crate::message::erased::AnyMessage;
use crate::pid::AnyPid;
use crate::remote::returns::Receipt;
use crate::routing::caller::Caller;
use crate::scheduling::first::first;
use crate::scheduling::running::current_actor;

/// What a caller does to get a pid.
enum Access {
    /// Nothing is queued, so the caller uses the current instance.
    Bound(Arc<Binding>),
    /// No instance is known and no cast is in flight, so the caller asks the locator itself.
    Locate,
    /// The caller waits behind the casts until the driver admits it.
    Wait(oneshot::Receiver<Result<Arc<Binding>, RefError>>),
}

/// Why a sender asks for a pid.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Call,
    /// It wants a link or a monitor, and sends no message.
    Lookup,
}

impl Router {
    /// The current instance, if it has started on this node, and a caller may send to it at once.
    pub(in crate::routing) fn running_here(&self) -> Option<Arc<dyn ActorRecord>> {
        self.forbid_retry_of_previous_call();
        let route = self.lock_and_rebind();
        let bound = route.binding_unless_queueing()?;
        let Instance::Local(cell) = &bound.instance else { return None };
        (cell.core().has_started() && bound.meets(Need::Mailbox)).then(|| Arc::clone(cell))
    }

    /// The pid to which a caller may send at once, if there is one.
    pub(in crate::routing) fn pid_now(&self, need: Need) -> Option<Instance> {
        self.forbid_retry_of_previous_call();
        let bound = self.lock_and_rebind().binding_unless_queueing().cloned()?;
        if !bound.meets(need) {
            return None;
        }

        if !bound.location.has_started {
            self.note_wait();
        }
        Some(bound.instance.clone())
    }

    /// Prepares the first call for a relay through the key's host, which saves the round trip that asks for the pid. Later
    /// calls ask for the pid, so that the host is no bottleneck.
    pub(in crate::routing) fn relay(&self, message: &dyn AnyMessage) -> Option<HostRequest> {
        let is_first_call = !self.call_state.has_relayed.swap(true, Ordering::Relaxed);
        if !is_first_call || !self.is_settled() {
            return None;
        }

        self.note_wait();
        self.context.locator.relay(&self.key, &|| RelayedCall::of(message))
    }

    /// Reports that the calling actor waits for another instance. Hosts limit how many instances start at once, and an
    /// instance whose `init` waits for another must not count towards that limit, or the two could deadlock.
    pub(in crate::routing) fn note_wait(&self) {
        if let Some(serial) = current_actor()
            && let Some(caller) = self.context.node.cell(serial)
            && let Some(handoff) = caller.core().handoff()
        {
            handoff.note_wait();
        }
    }

    /// Waits for a pid to which a caller may send without overtaking its own casts.
    pub(in crate::routing) async fn pid(
        self: &Arc<Self>,
        need: Need,
    ) -> Result<Instance, RefError> {
        self.note_wait();
        loop {
            let bound = match self.access() {
                Access::Bound(bound) => bound,
                Access::Locate => {
                    let bound = self.locate(need).await?;
                    if need == Need::Started {
                        return Ok(bound.instance.clone());
                    }
                    bound
                }
                Access::Wait(admitted) => {
                    let early = async { Ok(Ok(self.admit_during_init(Purpose::Call).await)) };
                    // Boxed, so that the future of a first call stays small.
                    let Ok(bound) = Box::pin(first(admitted, early)).await else { continue };
                    bound?
                }
            };
            // An instance must not wait for its own start. Its call to itself fails at once instead.
            if bound.meets(need) || (need == Need::Mailbox && bound.instance.is_current_actor()) {
                return Ok(bound.instance.clone());
            }

            // The caller needs a started instance. If the locator finds another one, the caller must queue again.
            let location = self.context.locator.locate(&self.key, Need::Started).await?;
            let started = self.new_binding(location);
            if started.location.pid == bound.location.pid {
                self.refresh_binding(started);
                return Ok(bound.instance.clone());
            }
            self.unbind(bound.instance.pid());
        }
    }

    /// Replaces the binding with a newer one, unless the router has changed instances meanwhile.
    fn refresh_binding(&self, newer: Arc<Binding>) {
        let mut route = self.route.lock();
        if let Some(bound) = route.binding_mut()
            && bound.location.pid == newer.location.pid
        {
            *bound = newer;
        }
    }

    /// Completes if an actor must not wait behind casts that wait for `init`, because that could deadlock. That is so if it
    /// only asks for the pid, or if it is the starting instance, whose call to itself then fails at once.
    async fn admit_during_init(self: &Arc<Self>, purpose: Purpose) -> Arc<Binding> {
        if current_actor().is_none() {
            return pending().await;
        }

        loop {
            let next_start = self.cast_state().starting.notified();
            let admitted = poll_fn(|task| {
                let Some(bound) = self.starting() else { return Poll::Pending };
                if purpose == Purpose::Lookup || bound.instance.is_woken_by(task.waker()) {
                    Poll::Ready(Some(bound))
                } else {
                    Poll::Pending
                }
            });
            let changed = async {
                next_start.await;
                None
            };
            if let Some(bound) = first(admitted, changed).await {
                return bound;
            }
        }
    }

    /// Waits for a pid for a link or a monitor.
    pub(in crate::routing) async fn look_up(self: &Arc<Self>) -> Result<Instance, RefError> {
        match &self.mode {
            Mode::Fixed(fixed) => Ok(fixed.instance.clone()),
            Mode::Pool(pool) => Ok(pool.next_member(self, &[]).await),
            Mode::Successive => {
                let early =
                    async { Ok(self.admit_during_init(Purpose::Lookup).await.instance.clone()) };
                first(self.pid(Need::Started), early).await
            }
        }
    }

    /// The current instance, if casts wait for its `init`.
    pub(super) fn starting(&self) -> Option<Arc<Binding>> {
        let route = self.route.lock();
        let bound = route.binding()?;
        if bound.is_starting() { Some(Arc::clone(bound)) } else { None }
    }

    /// The error of a call that has found no instance in time.
    pub(in crate::routing) fn unavailable(&self) -> RefError {
        RefError::Unavailable(self.context.address_of(&self.key))
    }

    /// What a sender that waits in this router is waiting for.
    pub(in crate::routing) fn callee(&self) -> Callee {
        match self.target() {
            Some(Instance::Local(cell)) => Callee::Local(cell),
            Some(Instance::Remote(pid)) => Callee::Remote(pid),
            None => Callee::Key(self.context.address_of(&self.key)),
        }
    }

    /// The pid of the current instance if it is known, regardless of queued casts.
    pub(in crate::routing) fn target(&self) -> Option<Instance> {
        if let Mode::Fixed(fixed) = &self.mode {
            return Some(fixed.instance.clone());
        }
        self.lock_and_rebind().binding().map(|bound| bound.instance.clone())
    }

    /// Like [`Router::target`], but locates the instance if necessary.
    pub(in crate::routing) async fn any_pid(&self) -> Result<Instance, RefError> {
        match self.target() {
            Some(instance) => Ok(instance),
            None => Ok(self.locate(Need::Mailbox).await?.instance.clone()),
        }
    }

    /// Called when an instance has answered a call with `NoProc`. Waits until another attempt may succeed.
    pub(in crate::routing) async fn on_refused(&self, by: &AnyPid, retry: &mut Retry) {
        self.unbind(by);
        if retry.is_repeated(by) {
            retry.wait(self.context.locator.changed(&self.key)).await;
        }
    }

    fn access(self: &Arc<Self>) -> Access {
        let mut route = self.lock_and_rebind();
        if let Some(bound) = route.binding_unless_queueing() {
            return Access::Bound(Arc::clone(bound));
        }
        if route.try_settle(Receipt::is_confirmed) {
            return Access::Locate;
        }

        let (caller, admitted) = oneshot::channel();
        route.wait(Caller::Awaited(caller), Caller::is_closed);
        self.unlock_and_start_driver(route);
        Access::Wait(admitted)
    }

    async fn locate(&self, need: Need) -> Result<Arc<Binding>, RefError> {
        let bound = self.new_binding(self.context.locator.locate(&self.key, need).await?);
        self.route.lock().bind_if_settled(Arc::clone(&bound));
        Ok(bound)
    }
}
