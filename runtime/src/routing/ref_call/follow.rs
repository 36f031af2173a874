//! Routes a call according to its kind of address, and records its duration and outcome.
//!
//! An awaited call to an instance that is running on this node goes straight to its mailbox, in [`Following::poll_direct`].
//! Any other call, and one that this instance gives back, takes [`Following::follow`].

use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use super::attempt::send_once;
use super::continued::StopLimit;
use super::erased::AnyCall;
use super::{REF_TIMEOUT_DEFAULT, pooled, successive};
use crate::call::tracking::{CalledMethod, Failure};
use crate::diagnostics::timings::Sample;
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::message::erased::ActorType;
use crate::remote::delivery::NO_SUCH_METHOD;
use crate::routing::address::Address;
use crate::routing::reference::Target;
use crate::routing::router::{Instance, Mode};

/// The part of a call that does not depend on its types. If it is dropped before the outcome is known, the call counts as abandoned.
pub(super) struct Following {
    pub(super) target: Target,
    pub(super) timeout: Duration,
    /// See [`RefCall::counted_as`](super::RefCall::counted_as).
    counted_as: Option<u16>,
    /// Set from the first poll until the outcome is known.
    record: Option<Record>,
    /// When the call went straight to a mailbox.
    sent_at: Option<Instant>,
    /// The member of a process group that the direct path has picked, if it could not use that member.
    picked: Option<Instance>,
    stop_limit: StopLimit,
}

struct Record {
    method: CalledMethod,
    sample: Option<Sample>,
}

impl Following {
    #[inline]
    pub(super) const fn new(target: Target, timeout: Duration, counted_as: Option<u16>) -> Self {
        let stop_limit = StopLimit::UNSET;
        Self { target, timeout, counted_as, record: None, sent_at: None, picked: None, stop_limit }
    }

    /// Polls an awaited call. Returns `None` if no running local instance handles it, so that it must be [followed](Self::follow).
    pub(super) fn poll_direct(
        &mut self,
        call: &mut dyn AnyCall,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<(), RefError>>> {
        let Some(sent_at) = self.sent_at.or_else(|| self.send_directly(call)) else {
            return Poll::Ready(None);
        };
        match call.poll(task) {
            Poll::Pending => self.stop_limit.poll(task).map(|error| Some(Err(error))),
            Poll::Ready(Ok(())) => {
                self.end_record(None);
                Poll::Ready(Some(Ok(())))
            }
            Poll::Ready(Err(error)) => Poll::Ready(self.on_direct_error(call, error, sent_at)),
        }
    }

    #[cold]
    fn on_direct_error(
        &mut self,
        call: &mut dyn AnyCall,
        error: CallError,
        sent_at: Instant,
    ) -> Option<Result<(), RefError>> {
        if error == CallError::NoProc && call.take_back() {
            self.timeout = self.timeout.saturating_sub(sent_at.elapsed());
            return None;
        }

        self.end_record(Some(Failure::of(&error)));
        Some(Err(error.into()))
    }

    /// Returns the time at which the call was sent, if it was.
    fn send_directly(&mut self, call: &mut dyn AnyCall) -> Option<Instant> {
        let actor = call.message().actor_type();
        let address = self.target.bound().filter(|_| self.target.has_deadline())?;
        let router = address.router(actor).ok()?;
        let instance = match &router.mode {
            Mode::Successive => Instance::Local(router.running_here()?),
            Mode::Fixed(fixed) => fixed.instance.clone(),
            // The group keeps a record of such a call until its end.
            Mode::Pool(_) if call.opens_stream() || router.context.locator.prefers_near() => {
                return None;
            }
            Mode::Pool(pool) => pool.member_now(router)?,
        };

        let cell = match instance {
            Instance::Local(cell) if cell.actor_type().accepts(actor) => cell,
            Instance::Local(_) | Instance::Remote(_) => {
                self.picked = Some(instance);
                return None;
            }
        };
        self.record = Some(Record::begin(address, actor, self.counted_method(call)));
        call.send_local(cell, self.timeout);
        self.sent_at = Some(Instant::now());
        self.sent_at
    }

    /// Sends a call until an instance has answered it.
    pub(super) async fn follow(&mut self, call: &mut dyn AnyCall) -> Result<(), RefError> {
        let (called, actor) = (call.message().called(), call.message().actor_type());
        let method = self.counted_method(call);
        let Self { target, timeout, record, picked, .. } = self;
        let Some(address) = target.bound() else { return Err(target.unbound_error()) };
        let router = address.router(actor).inspect_err(|error| {
            let failure = Failure { kind: error.kind(), why: error };
            method.report_failure(&address.context().node, target, failure);
        })?;
        record.get_or_insert_with(|| Record::begin(address, actor, method));

        let timeout = *timeout;
        let find_max =
            if target.has_deadline() { timeout } else { timeout.min(REF_TIMEOUT_DEFAULT) };
        let mut answer = match &router.mode {
            Mode::Successive => successive::send(router, call, called, timeout, find_max).await,
            Mode::Pool(pool) => {
                Box::pin(pooled::send(router, pool, call, timeout, picked.take())).await
            }
            Mode::Fixed(fixed) => send_once(&fixed.instance, call, timeout).await,
        };

        // The other node does not know that the missing method belongs to an interface.
        if let Err(RefError::Call(CallError::BadMessage(why))) = &mut answer
            && actor.is_proxy()
            && why.ends_with(NO_SUCH_METHOD)
        {
            *why =
                format!("{why}: it must implement `{}` as this build declares it", (actor.name)());
        }

        self.end_record(match &answer {
            Ok(()) => None,
            // That no resident has the id is an answer, which the program expects as it does a 404.
            Err(error) if error.is_no_resident() => None,
            Err(RefError::Call(error)) => Some(Failure::of(error)),
            Err(error) => Some(Failure { kind: error.kind(), why: error }),
        });
        answer
    }

    fn counted_method(&self, call: &dyn AnyCall) -> CalledMethod {
        let called = call.message().called();
        self.counted_as.map_or(called, |index| called.with_index(index.into()))
    }

    #[inline]
    fn end_record(&mut self, failure: Option<Failure<'_>>) {
        let Some(Record { method, sample }) = self.record.take() else { return };
        if let Some(sample) = sample {
            sample.finish();
        }
        if let Some(failure) = failure {
            self.report(method, failure);
        }
    }

    #[cold]
    fn report(&self, method: CalledMethod, failure: Failure<'_>) {
        let Some(address) = self.target.bound() else { return };
        let context = address.context();
        method.report_failure(&context.node, &context.address_of(address.key()), failure);
    }
}

impl Drop for Following {
    #[inline]
    fn drop(&mut self) {
        if self.record.is_some() {
            self.end_record(Some(Failure::ABANDONED));
        }
    }
}

impl Record {
    /// A call through an interface is counted as one to the implementer, if the address knows that type.
    #[inline]
    fn begin(address: &Address, actor: &ActorType, mut method: CalledMethod) -> Self {
        let space = address.space();
        if let Some(listed) = space.actor.implementation_of(actor) {
            method = method.of_implementer(space.actor, listed.first);
        }
        Self { method, sample: method.sample(&space.timings) }
    }
}
