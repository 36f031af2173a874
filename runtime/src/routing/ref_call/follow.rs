//! Routes a call according to its kind of address, and records its duration and outcome.

use std::time::Duration;

use super::attempt::send_once;
use super::erased::AnyCall;
use super::{REF_TIMEOUT_DEFAULT, pooled, successive};
use crate::call::tracking::{CalledMethod, Failure};
use crate::diagnostics::timings::Sample;
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::remote::delivery::NO_SUCH_METHOD;
use crate::routing::reference::Target;
use crate::routing::router::{Mode, Router};

/// Sends a call until an instance has answered it, and records its outcome.
pub(super) async fn follow(
    target: &Target,
    call: &mut dyn AnyCall,
    timeout: Duration,
    counted_as: Option<u16>,
) -> Result<(), RefError> {
    let called = call.message().called();
    let actor = call.message().actor_type();
    let mut method = match counted_as {
        Some(index) => called.with_index(index.into()),
        None => called,
    };

    let Some(address) = target.bound() else { return Err(target.unbound_error()) };
    let router = match address.router(actor) {
        Ok(router) => router,
        Err(error) => {
            let failure = Failure { kind: error.kind(), why: &error };
            method.report_failure(&address.context().node, target, failure);
            return Err(error);
        }
    };

    // A call through an interface is counted as one to the implementer, if the address knows that type.
    let space = address.space();
    if let Some(listed) = space.actor.implementation_of(actor) {
        method = method.of_implementer(space.actor, listed.first);
    }

    let sample = method.sample(&space.timings);
    let mut outcome = Outcome { router, method, sample, is_known: false };
    let find_max = if target.has_deadline() { timeout } else { timeout.min(REF_TIMEOUT_DEFAULT) };
    let mut answer = match &router.mode {
        Mode::Successive => successive::send(router, call, called, timeout, find_max).await,
        Mode::Pool(pool) => Box::pin(pooled::send(router, pool, call, timeout)).await,
        Mode::Fixed(fixed) => send_once(&fixed.instance, call, timeout).await,
    };

    // The other node does not know that the missing method belongs to an interface.
    if let Err(RefError::Call(CallError::BadMessage(why))) = &mut answer
        && actor.is_proxy()
        && why.ends_with(NO_SUCH_METHOD)
    {
        *why = format!("{why}: it must implement `{}` as this build declares it", (actor.name)());
    }

    outcome.is_known = true;
    match &answer {
        Ok(()) => {}
        // That no resident has the id is an answer, which the program expects as it does a 404.
        Err(error) if error.is_no_resident() => {}
        Err(RefError::Call(error)) => outcome.report(Failure::of(error)),
        Err(error) => outcome.report(Failure { kind: error.kind(), why: error }),
    }
    answer
}

/// Records the duration of a call when it is dropped, and counts the call as abandoned unless its outcome is known.
struct Outcome<'a> {
    router: &'a Router,
    method: CalledMethod,
    sample: Option<Sample>,
    is_known: bool,
}

impl Outcome<'_> {
    fn report(&self, failure: Failure<'_>) {
        let Router { context, key, .. } = self.router;
        self.method.report_failure(&context.node, &context.address_of(key), failure);
    }
}

impl Drop for Outcome<'_> {
    fn drop(&mut self) {
        if let Some(sample) = self.sample.take() {
            sample.finish();
        }
        if !self.is_known {
            self.report(Failure::ABANDONED);
        }
    }
}
