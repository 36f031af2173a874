//! The types of `Ref` that use the same routers, so that a sender's messages keep their order across those types.
//!
//! A node cannot know which actor is behind an interface. So in each namespace, all interfaces and all actor types that
//! implement any share one router for each address. Such a router binds to an instance of any type, and a message of a wrong
//! type fails alone. Its type is checked only when a message must wait or has been refused, which keeps the direct path short.

use parking_lot::Mutex;

use super::router::{Instance, Router};
use crate::actor::Actor;
use crate::error::reference::RefError;
use crate::message::erased::ActorType;
use crate::pid::Pid;
use crate::remote::delivery::EncodedMessage;

/// The types whose messages the shared routers of a namespace may hold. Each interface comes before its implementers.
#[derive(Default)]
pub(super) struct SharedTypes(Mutex<Vec<&'static ActorType>>);

impl SharedTypes {
    /// Adds a type and its interfaces. Returns `false` if another type has the wire name of one of them, because a returned
    /// cast could then be decoded as the wrong one.
    pub(super) fn admit(&self, actor: &'static ActorType) -> bool {
        let mut types = self.0.lock();
        let mut added: Vec<_> = actor.interfaces.iter().map(|listed| listed.proxy).collect();
        added.push(actor);
        added.retain(|new| types.iter().all(|known| known.id != new.id));

        let is_taken = |name| types.iter().any(|known| known.wire_name() == Some(name));
        if added.iter().filter_map(|new| new.wire_name()).any(is_taken) {
            return false;
        }
        types.extend(added);
        true
    }

    /// Returns the type that declares the method of a returned cast.
    pub(super) fn declaring(&self, cast: EncodedMessage<'_>) -> Option<&'static ActorType> {
        let types = self.0.lock().clone();
        types.into_iter().find(|actor| actor.resolve(cast).is_some())
    }
}

impl ActorType {
    /// Whether `Ref`s of another type can reach the same actor. Built-in services are left out, since they use other lanes.
    pub(super) const fn shares_routers(&self) -> bool {
        let is_service = self.on_service_thread || self.is_built_in;
        (self.is_proxy() || !self.interfaces.is_empty()) && !is_service
    }

    fn wire_name(&self) -> Option<&'static str> {
        Some((self.remote)()?.type_name)
    }
}

impl Router {
    #[inline]
    pub(super) fn typed_pid<A: Actor>(&self, instance: Instance) -> Result<Pid<A>, RefError> {
        self.check_lookup::<A>(Some(&instance))?;
        Ok(instance.typed())
    }

    /// Like [`Router::check_type`], for a sender that asks for a pid.
    #[inline]
    pub(super) fn check_lookup<A: Actor>(
        &self,
        instance: Option<&Instance>,
    ) -> Result<(), RefError> {
        if const { ActorType::of::<A>().shares_routers() } {
            self.check_type(ActorType::of::<A>(), instance).map_err(RefError::Mismatch)?;
        }
        Ok(())
    }

    /// Fails if the router is shared, and its address or `instance` is known not to take the messages of `sent`.
    pub(super) fn check_type(
        &self,
        sent: &ActorType,
        instance: Option<&Instance>,
    ) -> Result<(), String> {
        if self.context.shared_by.is_none() {
            return Ok(());
        }

        if !sent.is_proxy()
            && let Some(name) = sent.wire_name()
        {
            self.context.locator.check_type(name)?;
        }
        if let Some(Instance::Local(cell)) = instance
            && !cell.actor_type().accepts(sent)
        {
            return Err(sent.mismatch(cell.core()));
        }
        Ok(())
    }
}
