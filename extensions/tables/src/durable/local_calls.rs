//! Passes the message and the reply of a reminder's `#[local]` call, which cannot be encoded, between a worker and an actor of one node.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::Node;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;

/// A message, which the actor replaces by its reply.
pub(super) type Slot = Option<Box<dyn Any + Send>>;

/// The slots that are lent, by their tickets.
#[derive(Default)]
struct LocalCalls(Mutex<OrdMap<u64, Slot>>);

/// Lets the actor use a slot until this value is dropped.
pub(super) struct Lent<'a> {
    calls: Arc<LocalCalls>,
    ticket: u64,
    slot: &'a mut Slot,
}

impl<'a> Lent<'a> {
    pub(super) fn new(node: &Node, ticket: u64, slot: &'a mut Slot) -> Self {
        let calls = node.extension(LocalCalls::default);
        calls.0.lock().insert(ticket, slot.take());
        Self { calls, ticket, slot }
    }
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        *self.slot = self.calls.0.lock().remove(&self.ticket).flatten();
    }
}

/// Returns the content of a slot, or `None` if it is not lent on this node.
pub(super) fn replace(node: &Node, ticket: u64, content: Slot) -> Slot {
    let calls = node.extension(LocalCalls::default);
    let mut slots = calls.0.lock();
    std::mem::replace(slots.get_mut(&ticket)?, content)
}
