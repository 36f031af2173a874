//! Casts that wait for room, with the actor's own methods: `counter.waiting().add(1).await`.
//!
//! A pid gets new methods through `Deref`. An inherent method would shadow an actor's generated method of the same
//! name, and a trait's method would be ambiguous with it. Rust looks at the target of `Deref` last, so `waiting` on
//! `PidExtras` changes no existing program.

use std::fmt;
use std::future::IntoFuture;
use std::time::Duration;

use crate::actor::Actor;
use crate::actor::cell::type_name;
use crate::diagnostics::problems::Loss;
use crate::error::CastError;
use crate::node::Node;
use crate::pid::{Locality, PidExtras};
use crate::routing::reference::Target;
use crate::scheduling::BoxFuture;

/// A cast that waits for room (backpressure), and has not been sent yet. Await it to send it.
///
/// `counter.waiting()` has a method for each `#[cast]` of the actor, which returns this type. It works on a
/// [`Pid`](crate::Pid) and on a [`Ref`](crate::Ref), and behaves like [`Pid::cast_wait`](crate::Pid::cast_wait) and
/// [`Ref::cast_wait`](crate::Ref::cast_wait). If the actor has its own method named `waiting`, write `(*pid).waiting()`, or
/// use `cast_wait` on a `Ref`.
///
/// # Cancel safety
/// If the future is dropped early, the message is not sent.
#[must_use = "a waiting cast does nothing until it is awaited"]
#[doc(alias("backpressure", "waiting"))]
pub struct WaitingCast<'a, A: Actor> {
    to: Receiver<'a, A>,
    message: A::Message,
    timeout: Option<Duration>,
}

/// An actor type whose pids have the method `waiting`. `#[actor]` implements this trait if the actor has a cast.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no `#[cast]` method",
    note = "for an actor that is written by hand, use `cast_wait`"
)]
pub trait Casts: Actor {
    /// The type that has a method for each cast, which returns a [`WaitingCast`].
    type Waiting<'a>;

    #[doc(hidden)]
    fn waiting(to: CastTo<'_, Self>) -> Self::Waiting<'_>;
}

/// The content of [`Casts::Waiting`].
pub struct CastTo<'a, A: Actor>(Receiver<'a, A>);

enum Receiver<'a, A: Actor> {
    Pid(&'a Locality<A>),
    Ref(&'a Target),
}

impl<A: Casts> PidExtras<A> {
    /// Returns the actor's casts in a form that waits for room instead of failing with `Overloaded`, as in
    /// `counter.waiting().add(1).await`. See [`WaitingCast`].
    #[must_use]
    pub fn waiting(&self) -> A::Waiting<'_> {
        A::waiting(CastTo(Receiver::Pid(&self.0)))
    }
}

impl<'a, A: Actor> CastTo<'a, A> {
    pub(crate) const fn of_ref(target: &'a Target) -> Self {
        Self(Receiver::Ref(target))
    }

    /// Builds a cast. The macro's methods call this.
    pub const fn cast(&self, message: A::Message) -> WaitingCast<'a, A> {
        WaitingCast { to: self.0, message, timeout: None }
    }
}

impl<A: Actor> WaitingCast<'_, A> {
    /// Limits the wait, which has no limit by default. After this time, the cast fails with `Overloaded` and is not sent.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl<'a, A: Actor> IntoFuture for WaitingCast<'a, A> {
    type Output = Result<(), CastError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { to, message, timeout } = self;
        let limit = timeout.and_then(|timeout| Some((to.node()?, timeout)));
        let sending: Self::IntoFuture = match to {
            Receiver::Pid(pid) => Box::pin(pid.cast_wait(message)),
            Receiver::Ref(target) => Box::pin(target.cast_wait::<A>(message)),
        };
        let Some((node, timeout)) = limit else { return sending };
        Box::pin(async move {
            node.timeout(timeout, sending).await.unwrap_or_else(|| {
                let why = format_args!("{to:?}: no room within the timeout");
                node.report_problem(Loss::MailboxFull.problem(type_name::<A>(), &why));
                Err(CastError::Overloaded)
            })
        })
    }
}

impl<A: Actor> Receiver<'_, A> {
    /// Returns `None` if the address is not bound to a running node, in which case a cast fails at once.
    fn node(&self) -> Option<Node> {
        match self {
            Self::Pid(pid) => pid.any().home().owner(),
            Self::Ref(target) => target.node().cloned(),
        }
    }
}

impl<A: Actor> Clone for Receiver<'_, A> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<A: Actor> Copy for Receiver<'_, A> {}

impl<A: Actor> fmt::Debug for Receiver<'_, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pid(pid) => write!(f, "{}", pid.any()),
            Self::Ref(target) => write!(f, "{target}"),
        }
    }
}

impl<A: Actor> fmt::Debug for CastTo<'_, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<A: Actor> fmt::Debug for WaitingCast<'_, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WaitingCast").field("to", &self.to).finish_non_exhaustive()
    }
}
