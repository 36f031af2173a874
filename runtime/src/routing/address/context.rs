//! The state that routers share with each other.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::space::Space;
use crate::diagnostics::dead_letters::{DeadLetterReason, Recipient};
use crate::error::reference::ANY_MEMBER;
use crate::locator::Locator;
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::routing::budget::Budget;
use crate::routing::router::Router;
use crate::routing::sharing::SharedTypes;

/// The routers that have been used for casts.
#[derive(Default)]
pub(super) struct CastingRouters {
    pub(super) by_id: Mutex<OrdMap<u64, Weak<Router>>>,
    /// The routers of local names, children and groups whose drivers are running, by a number for each run.
    pub(super) driven: Mutex<OrdMap<u64, Weak<Router>>>,
    /// Whether the node has shut down, so that no cast may be queued.
    pub(super) is_closed: AtomicBool,
}

/// The state that the routers of a namespace share.
pub(in crate::routing) struct Context {
    pub(in crate::routing) node: Node,
    /// If the routers are shared, this is only the first of their types.
    pub(in crate::routing) actor: &'static ActorType,
    pub(in crate::routing) shared_by: Option<SharedTypes>,
    pub(in crate::routing) locator: Arc<dyn Locator>,
    pub(in crate::routing) budget: Arc<Budget>,
    pub(in crate::routing) space: Space,
    pub(super) casting: Arc<CastingRouters>,
}

impl Context {
    /// Lists a router of a local address or a group while its driver runs. Returns the number for [`Context::note_idle`].
    pub(in crate::routing) fn note_driven(&self, router: &Arc<Router>) -> Option<u64> {
        if matches!(self.space, Space::Cluster(_)) {
            return None;
        }

        let number = self.node.next_ref();
        self.casting.driven.lock().insert(number, Arc::downgrade(router));
        Some(number)
    }

    pub(in crate::routing) fn note_idle(&self, number: u64) {
        self.casting.driven.lock().remove(&number);
    }

    /// Lists a router that sends casts. Returns its ID for [`Routing::router`](super::Routing::router).
    pub(in crate::routing) fn register(&self, router: Weak<Router>) -> u64 {
        let id = self.node.next_ref();
        self.casting.by_id.lock().insert(id, router);
        id
    }

    pub(in crate::routing) fn unregister(&self, id: u64) {
        self.casting.by_id.lock().remove(&id);
    }

    pub(in crate::routing) fn is_closed(&self) -> bool {
        self.casting.is_closed.load(Ordering::SeqCst) || self.node.is_released()
    }

    pub(in crate::routing) fn report_dead_letter(
        &self,
        name: &str,
        method: &str,
        reason: &DeadLetterReason,
    ) {
        self.node.report_dead_letter(self.recipient(name), method, reason);
    }

    /// Describes an address for an error or a report: a key as `kind/key`, and a name as it is.
    pub(in crate::routing) fn address_of(&self, name: &str) -> String {
        if matches!(self.space, Space::Groups(_)) {
            return format!("{ANY_MEMBER}{name}");
        }
        self.recipient(name).to_string()
    }

    fn recipient<'a>(&'a self, name: &'a str) -> Recipient<'a> {
        let kind = self.space.kind();
        Recipient { kind, name }
    }
}
