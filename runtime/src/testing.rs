//! The fixtures of the unit tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Wake;
use std::time::Duration;

use crate::node::parts::NodeParts;
use crate::{Incarnation, Node, NodeInstance};

/// How long a test waits for a condition. Only a failing test waits that long, even on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Starts the node `a@h`, which has no network.
pub(crate) fn node() -> Node {
    let instance = NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(1) };
    NodeParts::new(instance).start()
}

/// A waker that counts how many times it has been woken.
#[derive(Default)]
pub(crate) struct Woken(AtomicU32);

impl Woken {
    pub(crate) fn count(&self) -> u32 {
        self.0.load(Ordering::SeqCst)
    }

    /// Returns the count, and resets it to zero.
    pub(crate) fn take(&self) -> u32 {
        self.0.swap(0, Ordering::SeqCst)
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}
