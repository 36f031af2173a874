//! The instance to which a router sends, and what the router knows about its start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

use super::Router;
use crate::actor::Actor;
use crate::actor::cell::{ActorCell, ActorRecord, AnyCell};
use crate::locator::{Location, Need};
use crate::message::erased::{ActorType, AnyMessage};
use crate::node::Node;
use crate::pid::{AnyPid, Pid};
use crate::routing::address::Context;
use crate::scheduling::running::current_actor;

/// The instance to which a router sends.
pub(in crate::routing) struct Binding {
    pub(in crate::routing) instance: Instance,
    pub(in crate::routing) location: Location,
    /// Set until the instance is known to have started.
    is_unconfirmed: AtomicBool,
    /// Whether the instance may lose its address to a concurrent claim, even if it is running. Calls and casts then wait until the
    /// locator says that it has started.
    is_provisional: bool,
}

/// A [`Pid`] of the router's actor type, or of any type if the router is shared.
#[derive(Clone)]
pub(in crate::routing) enum Instance {
    Local(Arc<dyn ActorRecord>),
    /// It may also be a local actor that has exited, or has another type.
    Remote(AnyPid),
}

impl Instance {
    pub(in crate::routing) fn of(node: &Node, actor: &ActorType, pid: &AnyPid) -> Self {
        if let Some(cell) = node.cell_of(pid).and_then(AnyCell::into_record)
            && cell.actor_type().accepts(actor)
        {
            return Self::Local(cell);
        }
        Self::Remote(node.bind(pid))
    }

    fn of_any_type(node: &Node, pid: &AnyPid) -> Self {
        match node.cell_of(pid).and_then(AnyCell::into_record) {
            Some(cell) => Self::Local(cell),
            None => Self::Remote(node.bind(pid)),
        }
    }

    /// Fails if this is a running local actor of another type.
    pub(in crate::routing) fn check_type(&self, message: &dyn AnyMessage) -> Result<(), String> {
        match self {
            Self::Remote(pid) if pid.is_local() => message.actor_type().check_receiver(pid),
            Self::Remote(_) | Self::Local(_) => Ok(()),
        }
    }

    pub(in crate::routing) fn pid(&self) -> &AnyPid {
        match self {
            Self::Local(cell) => cell.core().pid(),
            Self::Remote(pid) => pid,
        }
    }

    pub(super) fn is_current_actor(&self) -> bool {
        let Self::Local(cell) = self else { return false };
        current_actor() == Some(cell.core().pid().serial())
    }

    /// Whether this is the local actor whose task has this waker.
    pub(super) fn is_woken_by(&self, waker: &Waker) -> bool {
        let Self::Local(cell) = self else { return false };
        cell.activity().is_some_and(|activity| activity.is_woken_by(waker))
    }

    pub(in crate::routing) fn typed<A: Actor>(self) -> Pid<A> {
        if let Self::Local(cell) = &self
            && let Some(cell) = ActorCell::downcast(Arc::clone(cell) as _)
        {
            return Pid::local(cell);
        }
        Pid::typed(self.pid().clone())
    }
}

impl Binding {
    /// Whether casts must still wait for the instance's `init`, or for its claim to the address.
    pub(in crate::routing) fn is_starting(&self) -> bool {
        self.is_unconfirmed.load(Ordering::Acquire)
            && (self.is_provisional || self.instance.may_be_starting())
    }

    /// Waits until the instance has started and holds its address. Returns `false` if it never will.
    pub(in crate::routing) async fn until_started(&self, router: &Router) -> bool {
        let Context { node, locator, .. } = &*router.context;
        if !self.instance.until_init_ends(node).await {
            return false;
        }
        if !self.is_provisional {
            return true;
        }

        let owner = locator.locate(&router.key, Need::Started).await;
        owner.is_ok_and(|owner| owner.pid == self.location.pid)
    }

    pub(in crate::routing) fn note_started(&self) {
        self.is_unconfirmed.store(false, Ordering::Release);
    }

    /// Whether a caller may use the instance at once.
    pub(in crate::routing) fn meets(&self, need: Need) -> bool {
        match need {
            Need::Mailbox => !self.is_provisional || !self.is_starting(),
            Need::Started => self.location.has_started,
        }
    }
}

impl Router {
    /// Prepares an instance that the locator has found for sending.
    pub(in crate::routing) fn new_binding(&self, location: Location) -> Arc<Binding> {
        let Context { node, actor, shared_by, locator, .. } = &*self.context;
        let instance = if shared_by.is_some() {
            Instance::of_any_type(node, &location.pid)
        } else {
            Instance::of(node, actor, &location.pid)
        };

        let is_provisional = !location.has_started && locator.has_competing_starts();
        let is_unconfirmed =
            is_provisional || instance.may_be_starting() && locator.needs_start_check(&self.key);
        let is_unconfirmed = AtomicBool::new(is_unconfirmed);
        Arc::new(Binding { instance, location, is_unconfirmed, is_provisional })
    }
}
