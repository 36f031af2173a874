//! What the caller's node records about a call: its duration, its failure, and that an actor awaits it.

use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use super::Pending;
use crate::actor::Actor;
use crate::error::CallError;
use crate::life::awaiting::{self, Callee, Waiting};
use crate::life::cell::ActorCell;
use crate::node::Node;
use crate::node::problems::Problem;
use crate::node::timings::{MethodTimings, Sample, TypeTimings};
use crate::pid::AnyPid;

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

/// Why a call has returned no reply.
#[derive(Clone, Copy)]
pub(crate) struct Failure<'a> {
    pub(crate) kind: &'static str,
    pub(crate) why: &'a dyn fmt::Display,
}

/// What is recorded about a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recorded {
    Everything,
    /// The caller sends the call to another instance after `NoProc`, so that is no failure.
    UnlessNoProc,
    /// The call is one attempt of a [`RefCall`](crate::RefCall), which records its own duration and outcome.
    WaitOnly,
    /// The call has ended, or goes to a host that only passes it on.
    Nothing,
}

/// The part of a [`PendingCall`](super::PendingCall) that this module uses.
#[derive(Debug)]
pub(crate) struct Tracking {
    method: CalledMethod,
    recorded: Recorded,
    waiting: Option<Waiting>,
    /// Boxed, because most calls have none.
    sample: Option<Box<Sample>>,
    self_call: Option<Box<SelfCall>>,
}

/// A call that its callee has made itself.
#[derive(Debug)]
struct SelfCall {
    /// The number of messages that the actor had taken when it made the call.
    taken: u64,
    /// Whether the actor skips a call whose caller has gone. One that is written by hand may not.
    can_be_skipped: bool,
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
    pub(crate) fn sample(self, methods: &[MethodTimings]) -> Option<Box<Sample>> {
        methods.get(self.index)?.calls.sample().map(Box::new)
    }

    /// Counts a failed call, and reports it as a problem. `address` is the pid, key or name that was called.
    #[cold]
    pub(crate) fn report_failure(
        self,
        node: &Node,
        address: &dyn fmt::Display,
        failure: Failure<'_>,
    ) {
        let methods = (self.timings)(node);
        let Some(method) = methods.get(self.index) else { return };
        method.calls.note_failure();
        let about = format!("{}::{}", method.type_name, method.name);
        let why = format_args!("{address}: {}", failure.why);
        let problem = Problem::failed_call(failure.kind, &about, &why);
        node.report_problem(problem.internal_if(method.is_built_in));
    }
}

impl<'a> Failure<'a> {
    pub(crate) const ABANDONED: Self = Self {
        kind: "Abandoned",
        why: &"the caller dropped the call before its answer, for example after a timeout of its own",
    };

    pub(crate) fn of(error: &'a CallError) -> Self {
        let is_self_call = matches!(error, CallError::BadMessage(why) if why == CALLS_ITSELF);
        Self { kind: if is_self_call { "SelfCall" } else { error.kind() }, why: error }
    }
}

impl Tracking {
    #[inline]
    pub(crate) const fn new(method: CalledMethod, recorded: Recorded) -> Self {
        Self { method, recorded, waiting: None, sample: None, self_call: None }
    }

    /// Moves the tracking to another future that awaits the same answer.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(self.method, Recorded::Nothing))
    }

    /// Whether the call's outcome is still to be recorded.
    #[inline]
    pub(super) fn is_open(&self) -> bool {
        matches!(self.recorded, Recorded::Everything | Recorded::UnlessNoProc)
    }

    /// Called before the call is put into the mailbox of a local actor.
    #[inline]
    pub(super) fn on_local_send(&mut self, methods: &[MethodTimings]) {
        if self.is_open() {
            self.sample = self.method.sample(methods);
        }
    }

    /// Called before a call that is about to be awaited is put into the mailbox of a local actor.
    #[inline]
    pub(super) fn note_if_self_call<A: Actor>(&mut self, callee: &ActorCell<A>) {
        if awaiting::is_polling(&callee.activity) {
            let taken = callee.mailbox.handled();
            self.self_call = Some(Box::new(SelfCall { taken, can_be_skipped: A::EXPOSES_REPLIES }));
        }
    }

    /// Returns an error if the callee itself awaits the call, and has taken no message since it made the call.
    ///
    /// A poll with another waker is not such a wait: a handler may put the call into a `FuturesUnordered`, take the first
    /// few answers, and leave the rest to a task.
    #[inline]
    pub(super) fn refuse_self_call<R>(
        &mut self,
        state: &Pending<R>,
        waker: &Waker,
    ) -> Option<CallError> {
        let SelfCall { taken, can_be_skipped } = **self.self_call.as_ref()?;
        let (Pending::Local { callee, .. } | Pending::Pushing { callee, .. }) = state else {
            return None;
        };
        if !awaiting::awaits_directly(callee.activity()?, waker) || callee.fill().handled != taken {
            return None;
        }
        let error = CallError::BadMessage(CALLS_ITSELF.to_owned());
        self.on_failure(Some(callee.core().pid()), Failure::of(&error));
        // Unlike `BadMessage`, `Timeout` says that the call may still be handled.
        Some(if can_be_skipped { error } else { CallError::Timeout })
    }

    /// Called before the call is sent to another node.
    pub(super) fn on_remote_send(&mut self, node: &Node) {
        if self.is_open() {
            self.sample = self.method.sample(&(self.method.timings)(node));
        }
    }

    /// Called when a poll finds the call not ready.
    #[inline]
    pub(super) fn on_pending<R>(&mut self, state: &Pending<R>) {
        if !awaiting::is_in_actor() {
            // The actor may have passed the call to a task.
            self.waiting = None;
        } else if self.recorded != Recorded::Nothing
            && !self.waiting.as_ref().is_some_and(Waiting::is_recorded)
        {
            self.waiting = Waiting::begin(self.method, || match state {
                Pending::Pushing { callee, .. }
                | Pending::Local { callee, .. }
                | Pending::Unanswered { callee, .. } => Some(Callee::Local(Arc::clone(callee))),
                Pending::Remote { .. } => state.callee().map(Callee::Remote),
                Pending::Failed(_) => None,
            });
        }
    }

    /// Called when the call has its reply.
    #[inline]
    pub(super) fn on_end(&mut self) {
        self.recorded = Recorded::Nothing;
        self.waiting = None;
        if let Some(sample) = self.sample.take() {
            sample.finish();
        }
    }

    /// Called when the call has failed. `callee` is `None` if the failure was recorded before.
    #[cold]
    pub(super) fn on_failure(&mut self, callee: Option<&AnyPid>, failure: Failure<'_>) {
        if self.recorded == Recorded::UnlessNoProc && failure.kind == CallError::NoProc.kind() {
            self.sample = None;
        } else if self.is_open()
            && let Some(pid) = callee
            && let Some(node) = pid.home().owner()
        {
            self.method.report_failure(
                &node,
                &format_args!("<{}.{}>", pid.node(), pid.serial()),
                failure,
            );
        }
        self.on_end();
    }
}
