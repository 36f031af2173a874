//! What the caller's node records about a call: its duration, its failure, and that an actor awaits it.

use std::fmt;
use std::sync::Arc;

use super::Pending;
use crate::actor::Actor;
use crate::error::CallError;
use crate::life::awaiting::{self, Callee, Wait};
use crate::life::cell::AnyCell;
use crate::node::Node;
use crate::node::problems::Problem;
use crate::node::timings::{MethodTimings, Sample, TypeTimings};
use crate::pid::AnyPid;
use crate::remote::sender::current_actor;

/// The text of the error for a call that an actor makes to itself. `CallError` cannot get a variant for this, because its
/// variants are part of the schema of every method that returns one.
const CALLS_ITSELF: &str = "an actor cannot await a call to itself, because it handles one message at a time: \
                            call the method on `self`, send a cast, or await the call in `cx.task`";

/// A method of an actor type.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CalledMethod {
    timings: fn(&Node) -> TypeTimings,
    index: usize,
}

/// Which failures of a call are counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counted {
    All,
    /// The caller sends the call to another instance after `NoProc`.
    UnlessNoProc,
    /// The call is one attempt of a [`RefCall`](crate::RefCall), which counts its own outcome.
    Never,
}

/// The part of a [`PendingCall`](super::PendingCall) that this module uses.
#[derive(Debug)]
pub(crate) struct Tracking {
    method: CalledMethod,
    counted: Counted,
    /// When an actor first found the call not ready.
    awaited_since: Option<coarsetime::Instant>,
    /// Boxed, because most calls have none of these.
    extras: Option<Box<Extras>>,
}

#[derive(Debug, Default)]
struct Extras {
    sample: Option<Sample>,
    /// If the callee itself has sent the call: the number of messages that it had taken by then.
    taken_by_sender: Option<u64>,
    /// Set if the call travels through the host of a key.
    key: Option<Arc<str>>,
}

impl CalledMethod {
    #[inline]
    pub(crate) fn of<A: Actor>(message: &A::Message) -> Self {
        Self { timings: Node::timings_of::<A>, index: A::method_index(message) }
    }

    /// Returns the method's name.
    pub(crate) fn name(self, node: &Node) -> Option<&'static str> {
        (self.timings)(node).get(self.index).map(|method| method.name)
    }

    /// Begins to time a call, if it is sampled. `methods` are the timings of the method's type.
    #[inline]
    pub(crate) fn sample(self, methods: &[MethodTimings]) -> Option<Sample> {
        methods.get(self.index)?.calls.sample()
    }

    /// Counts a failed call, and reports it as a problem.
    #[cold]
    pub(crate) fn report_failure(
        self,
        node: &Node,
        kind: &'static str,
        callee: Option<&AnyPid>,
        why: &dyn fmt::Display,
    ) {
        let methods = (self.timings)(node);
        let Some(method) = methods.get(self.index) else { return };
        method.calls.note_failure();
        let about = format!("{}::{}", method.type_name, method.name);
        let problem = Problem::failed_call(kind, &about, why).internal_if(method.is_built_in);
        node.report_problem(match callee {
            Some(pid) => problem.of(pid),
            None => problem,
        });
    }
}

impl Tracking {
    #[inline]
    pub(crate) const fn new(method: CalledMethod, counted: Counted) -> Self {
        Self { method, counted, awaited_since: None, extras: None }
    }

    /// Moves the tracking to another future that awaits the same answer.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(self.method, Counted::Never))
    }

    /// Names the key whose host passes the call on.
    pub(crate) fn through_host_of(mut self, key: impl FnOnce() -> String) -> Self {
        if awaiting::is_in_actor() {
            self.extras.get_or_insert_default().key = Some(key().into());
        }
        self
    }

    /// Called before the call is put into the mailbox of a local actor.
    #[inline]
    pub(super) fn on_local_send(&mut self, callee: &dyn AnyCell, methods: &[MethodTimings]) {
        self.begin(methods);
        if awaiting::is_in_actor() && is_running(callee) {
            self.extras.get_or_insert_default().taken_by_sender = Some(callee.fill().handled);
        }
    }

    /// Called before the call is sent to another node.
    pub(super) fn on_remote_send(&mut self, node: &Node) {
        if self.counted != Counted::Never {
            self.begin(&(self.method.timings)(node));
        }
    }

    #[inline]
    fn begin(&mut self, methods: &[MethodTimings]) {
        if self.counted != Counted::Never
            && let Some(sample) = self.method.sample(methods)
        {
            self.extras.get_or_insert_default().sample = Some(sample);
        }
    }

    /// Called when an actor's code finds the call not ready.
    ///
    /// # Errors
    /// Fails if that actor is the callee, and has taken no message since it sent the call. The call is then still in its
    /// mailbox, and cannot be handled before the running handler returns.
    pub(super) fn on_awaited<R>(&mut self, state: &Pending<R>) -> Result<(), CallError> {
        let extras = self.extras.as_deref();
        let callee = match state {
            Pending::Pushing { callee, .. }
            | Pending::Local { callee, .. }
            | Pending::Unanswered { callee, .. } => {
                if let Some(taken) = extras.and_then(|extras| extras.taken_by_sender)
                    && is_running(&**callee)
                    && callee.fill().handled == taken
                {
                    return Err(CallError::BadMessage(CALLS_ITSELF.to_owned()));
                }
                Callee::Local(Arc::clone(callee))
            }
            Pending::Remote { peer, serial, .. } => match extras.and_then(|it| it.key.clone()) {
                Some(key) => Callee::Key(key),
                None => Callee::Remote(AnyPid::new(Arc::clone(peer), *serial)),
            },
            Pending::Failed(_) => return Ok(()),
        };
        let since =
            *self.awaited_since.get_or_insert_with(coarsetime::Instant::now_without_cache_update);
        let call = std::ptr::from_ref(self).addr();
        awaiting::note_wait(Wait { callee, method: self.method, since, call });
        Ok(())
    }

    /// Called when the call is dropped.
    #[inline]
    pub(super) fn stop_waiting(&mut self) {
        if self.awaited_since.take().is_some() {
            awaiting::forget_wait(std::ptr::from_ref(self).addr());
        }
    }

    /// Called when the call has its answer.
    #[inline]
    pub(super) fn on_answer(&mut self) {
        if let Some(sample) = self.extras.take().and_then(|extras| extras.sample) {
            sample.finish();
        }
    }

    /// Called when the call has failed. A later call of this method has no effect.
    #[cold]
    pub(super) fn on_failure(&mut self, callee: Option<&AnyPid>, error: &CallError) {
        let is_counted = match std::mem::replace(&mut self.counted, Counted::Never) {
            Counted::All => true,
            Counted::UnlessNoProc => *error != CallError::NoProc,
            Counted::Never => false,
        };
        if !is_counted {
            self.extras = None;
        } else if let Some(pid) = callee
            && let Some(node) = pid.home().owner()
        {
            let why = format_args!("{pid}: {error}");
            self.method.report_failure(&node, failure_kind(error), Some(pid), &why);
        }
    }
}

/// The kind under which a failed call is counted.
pub(crate) fn failure_kind(error: &CallError) -> &'static str {
    let is_self_call = matches!(error, CallError::BadMessage(why) if why == CALLS_ITSELF);
    if is_self_call { "SelfCall" } else { error.kind() }
}

/// Whether the calling code is this actor's own. The `init` of a child may run within its parent's task.
fn is_running(actor: &dyn AnyCell) -> bool {
    awaiting::is_polling(actor) && current_actor() == Some(actor.core().pid().serial())
}
