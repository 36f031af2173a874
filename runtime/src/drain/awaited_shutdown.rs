//! The actors whose handlers or tasks await the shutdown of their own node. That is no work that a drain could finish.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::actor::awaiting::polled_actor_of;
use crate::node::Node;
use crate::scheduling::running::{PRINCIPAL, current_actor};

/// The serials of those actors, once for each wait.
#[derive(Default)]
struct Awaiting(Mutex<Vec<u64>>);

/// Lists an actor until it is dropped.
pub(crate) struct AwaitedShutdown {
    awaiting: Arc<Awaiting>,
    serial: u64,
}

impl Node {
    /// Lists the running actor, if the caller is a handler of this node, or a task of `cx.then` or `cx.task`.
    pub(crate) fn note_awaited_shutdown(&self) -> Option<AwaitedShutdown> {
        let serial = match current_actor() {
            Some(_) => polled_actor_of(self)?,
            None => self.cell(PRINCIPAL.get())?.core().pid().serial(),
        };
        let awaiting = self.extension(Awaiting::default);
        awaiting.0.lock().push(serial);
        Some(AwaitedShutdown { awaiting, serial })
    }

    pub(crate) fn actors_awaiting_shutdown(&self) -> Vec<u64> {
        self.find_extension::<Awaiting>().map(|all| all.0.lock().clone()).unwrap_or_default()
    }
}

impl Drop for AwaitedShutdown {
    fn drop(&mut self) {
        let mut serials = self.awaiting.0.lock();
        if let Some(index) = serials.iter().position(|serial| *serial == self.serial) {
            serials.swap_remove(index);
        }
    }
}
