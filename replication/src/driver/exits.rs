//! Tells a machine when local actors exit, so that it can remove their names, memberships or subscriptions.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::AnyPid;
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::NodeForServices;

use super::{Driver, Effects, Service as _};
use crate::proto::{Input, Machine};

/// The serial numbers of the local actors whose exits are awaited.
#[derive(Debug, Default)]
pub(super) struct WatchedActors(Mutex<OrdSet<u64>>);

impl<M: Machine, S: Effects<M>> Driver<M, S> {
    /// Passes the exit of a local actor to the machine when it happens, before any other actor learns of it.
    pub fn follow(self: &Arc<Self>, pid: &AnyPid) {
        let is_new = self.watched_actors.0.lock().insert(pid.serial());
        if !is_new {
            return;
        }

        // The actor may outlive the service, so it holds only weak references to the driver.
        let driver = Arc::downgrade(self);
        let is_service_gone = move || driver.strong_count() == 0;

        let driver = Arc::downgrade(self);
        let exited = pid.clone();
        let on_exit = move || {
            if let Some(driver) = driver.upgrade() {
                driver.watched_actors.0.lock().remove(&exited.serial());
                driver.handle(Input::Ended(&exited));
            }
        };
        self.node.at_end_unless(pid, is_service_gone, on_exit);
    }
}
