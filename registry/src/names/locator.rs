//! Finds the owners of names for the routers of the runtime.

use std::sync::Arc;

use starlings_runtime::internal::hosting::{
    Address, Location, Locator, Namespace, Need, NodeForHosting, RouteChanges,
};
use starlings_runtime::internal::names::DeadLetterReasonForNames;
use starlings_runtime::{Actor, BoxFuture, DeadLetterReason, Node, RefError};

use super::standby::is_supervised;
use super::{Names, candidates};
use crate::DEFAULT_SCOPE;
use crate::groups::group_locator;
use crate::key::Key;

#[derive(Debug)]
struct NameLocator(Names);

impl Names {
    /// Returns the locator for the scope of a decoded `Ref`.
    pub(crate) fn locator_of(node: &Node, scope: &str) -> Arc<dyn Locator> {
        group_locator(node, scope).unwrap_or_else(|| Self::in_scope(node, scope).locator())
    }

    /// Returns the locator of this scope.
    #[must_use]
    pub(crate) fn locator(&self) -> Arc<dyn Locator> {
        Arc::new(NameLocator(self.clone()))
    }

    pub(super) fn address<A: Actor>(&self, name: &str) -> Address {
        let scope = Namespace::Scope(self.0.effects().scope.clone());
        self.0.node().address_space::<A>(scope, || self.locator()).address(name)
    }

    /// Whether a supervisor on a connected node declares a singleton with this name.
    pub(super) fn has_standby(&self, name: &str) -> bool {
        self.0.effects().scope == DEFAULT_SCOPE && !candidates(self.0.node(), name).is_empty()
    }
}

impl Locator for NameLocator {
    fn check(&self, name: &str) -> Result<(), RefError> {
        Key::check(name).map_err(|error| RefError::BadAddress(error.to_string()))
    }

    fn locate_now(&self, name: &str) -> Option<Location> {
        self.0.location(name)
    }

    fn locate<'a>(
        &'a self,
        name: &'a str,
        need: Need,
    ) -> BoxFuture<'a, Result<Location, RefError>> {
        let changes = &self.0.0.effects().changes;
        Box::pin(changes.until(RouteChanges::route_of(name), move || {
            let location = self.locate_now(name)?;
            if need == Need::Started && !location.has_started { None } else { Some(Ok(location)) }
        }))
    }

    fn is_current(&self, name: &str, location: &Location) -> bool {
        self.0.read_owner(name, |owner| owner.pid == location.pid) == Some(true)
    }

    fn changed<'a>(&'a self, name: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(self.0.0.effects().changes.next(RouteChanges::route_of(name)))
    }

    fn is_supervised(&self, name: &str) -> bool {
        is_supervised(self.0.0.node(), &self.0.0.effects().scope, name)
    }

    fn has_competing_starts(&self) -> bool {
        true
    }

    fn on_child_removed(&self, name: &str) {
        if self.0.whereis(name).is_none()
            && let Ok(name) = Key::new(name)
        {
            self.0
                .0
                .apply(|state, _, _| state.drop_backlog(&name, DeadLetterReason::child_removed()));
        }
    }

    fn has_candidates(&self, name: &str) -> bool {
        self.0.whereis(name).is_some() || self.0.has_standby(name)
    }
}
