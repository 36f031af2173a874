//! A deadline that can be moved.

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::life::hosting::spawn_boxed;
use crate::node::Node;

/// Runs an action once at a given time, unless it is set anew before. Drivers use it for the deadline of
/// their state machine.
///
/// Dropping it cancels.
#[derive(Debug, Default)]
pub struct Alarm(Mutex<Option<(Instant, AbortHandle)>>);

impl Alarm {
    /// Sets the alarm to `at`, in place of the earlier time; `None` cancels it. Setting the same time again
    /// costs nothing. `ring` runs on the node's runtime.
    pub fn set(&self, node: &Node, at: Option<Instant>, ring: impl FnOnce() + Send + 'static) {
        self.set_on(&node.0.runtime, at, ring);
    }

    /// As [`Alarm::set`]; `ring` runs on this runtime.
    pub fn set_on(
        &self,
        runtime: &Handle,
        at: Option<Instant>,
        ring: impl FnOnce() + Send + 'static,
    ) {
        let mut set = self.0.lock();
        if set.as_ref().map(|(at, _)| *at) == at {
            return;
        }
        if let Some((_, task)) = set.take() {
            task.abort();
        }
        *set = at.map(|at| (at, ring_at(runtime, at, Box::new(ring))));
    }
}

fn ring_at(runtime: &Handle, at: Instant, ring: Box<dyn FnOnce() + Send>) -> AbortHandle {
    let task = async move {
        tokio::time::sleep_until(at).await;
        ring();
    };
    spawn_boxed(runtime, Box::pin(task)).abort_handle()
}

impl Drop for Alarm {
    fn drop(&mut self) {
        if let Some((_, task)) = self.0.lock().take() {
            task.abort();
        }
    }
}
