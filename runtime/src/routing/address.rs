//! The handle through which a sender uses a router.
//!
//! A node's [`Routing`] has an [`AddressSpace`] for each actor type and namespace, which has a router for each key. An
//! [`Address`] looks its router up at its first use, and then keeps it.

mod context;
mod directory;
mod space;

use std::fmt;
use std::sync::{Arc, OnceLock};

pub(super) use self::context::Context;
pub(super) use self::directory::Routing;
pub use self::space::AddressSpace;
pub(super) use self::space::Space;
use self::space::TypedSpace;
use super::fixed::Lifetime;
use super::router::{Mode, Router};
use crate::actor::Actor;
use crate::error::CastError;
use crate::error::reference::RefError;
use crate::locator::{Need, Retry};
use crate::message::erased::ActorType;
use crate::pid::{AnyPid, Pid};
use crate::scheduling::running::current_actor;

/// A key or cluster name, bound to a node. Its methods must be called with the actor type of its [`AddressSpace`].
#[derive(Clone)]
pub struct Address(Arc<Shared>);

/// What the clones of an address share. Each call has a clone.
struct Shared {
    space: AddressSpace,
    key: Arc<str>,
    router: OnceLock<Arc<Router>>,
}

impl Address {
    /// The key, or the cluster name.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.0.key
    }

    /// Whether the actor stops when the last clone of this address is dropped.
    pub(super) fn owns_actor(&self) -> bool {
        let Some(router) = self.0.router.get() else { return false };
        let Mode::Fixed(fixed) = &router.mode else { return false };
        fixed.lifetime == Lifetime::StopsOnDrop
    }

    pub(super) fn context(&self) -> &Context {
        &self.0.space.0.routers.context
    }

    pub(super) fn space(&self) -> &TypedSpace {
        &self.0.space.0
    }

    /// Returns the router, unless the key is invalid or the address does not take the messages of `actor`.
    #[inline]
    pub(super) fn router(&self, actor: &ActorType) -> Result<&Arc<Router>, RefError> {
        if !self.space().actor.accepts(actor) {
            return Err(RefError::Mismatch("the address has another actor type".to_owned()));
        }

        let Shared { space, key, router } = &*self.0;
        if let Some(router) = router.get() {
            return Ok(router);
        }
        self.context().locator.check(key)?;
        Ok(router.get_or_init(|| space.router(key)))
    }

    /// Returns the pid to which a call may be sent at once, if there is one.
    #[must_use]
    pub fn pid_now<A: Actor>(&self, need: Need) -> Option<Pid<A>> {
        let router = self.router(ActorType::of::<A>()).ok()?;
        router.typed_pid(router.pid_now(need)?).ok()
    }

    /// Waits, without a time limit, for a pid to which a call may be sent without overtaking earlier casts.
    ///
    /// # Errors
    /// Any error of the [`Locator`](crate::locator::Locator).
    pub async fn pid<A: Actor>(&self, need: Need) -> Result<Pid<A>, RefError> {
        let router = self.router(ActorType::of::<A>())?;
        router.check_lookup::<A>(None)?;
        router.forbid_retry_of_previous_call();
        router.typed_pid(router.pid(need).await?)
    }

    /// Waits until the casts that this node has queued for the address have left.
    pub async fn until_casts_have_left(&self) {
        let routers = &self.space().routers.by_key;
        let router = routers.get(&self.0.key).map(|router| Arc::clone(&router));
        if let Some(router) = router {
            router.wait_behind_casts().await;
        }
    }

    /// Like [`Address::pid_for_casts`], but returns `None` instead of waiting.
    #[must_use]
    pub fn pid_for_casts_now<A: Actor>(&self) -> Option<Pid<A>> {
        let router = self.router(ActorType::of::<A>()).ok()?;
        let instance =
            if current_actor().is_some() { router.target() } else { router.pid_now(Need::Started) };
        router.typed_pid(instance?).ok()
    }

    /// Waits for the pid to pass to a closure that sends casts. Outside of an actor, this waits until the instance has
    /// started, and so reports a failed start. An actor never waits for another one to start, since that could
    /// deadlock.
    ///
    /// # Errors
    /// Any error of the [`Locator`](crate::locator::Locator).
    pub async fn pid_for_casts<A: Actor>(&self) -> Result<Pid<A>, RefError> {
        let router = self.router(ActorType::of::<A>())?;
        router.check_lookup::<A>(None)?;

        let instance = if current_actor().is_some() {
            router.any_pid().await?
        } else {
            router.pid(Need::Started).await?
        };
        router.typed_pid(instance)
    }

    /// Returns the same pid, but with its casts redirected through the router. Clones of the result are ordinary pids.
    #[must_use]
    pub fn redirect<A: Actor>(&self, pid: Pid<A>) -> Pid<A> {
        match self.router(ActorType::of::<A>()) {
            Ok(router) => pid.redirected(Arc::clone(router)),
            Err(_) => pid,
        }
    }

    /// Checks that an instance which has answered a call with `NoProc` has not done so because of its type.
    ///
    /// # Errors
    /// Names both types.
    pub fn check_type(&self, instance: &AnyPid) -> Result<(), String> {
        self.space().actor.check_receiver(instance)
    }

    /// Reports that an instance has answered a call with `NoProc`, and waits until another attempt may succeed.
    pub async fn on_refused<A: Actor>(&self, by: &AnyPid, retry: &mut Retry) {
        if let Ok(router) = self.router(ActorType::of::<A>()) {
            router.on_refused(by, retry).await;
        }
    }
}

/// The error of a cast to an invalid address.
pub(super) fn bad_address(error: &RefError) -> CastError {
    CastError::BadMessage(error.to_string())
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Address").field(&self.context().space).field(&self.0.key).finish()
    }
}
