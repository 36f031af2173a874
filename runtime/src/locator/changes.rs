//! The wait lists through which a locator announces that a route has changed.

use std::hash::BuildHasher;
use std::pin::pin;

use foldhash::fast::FixedState;
use tokio::sync::Notify;

/// Wakes the tasks that wait for a route to change. Routes share a fixed number of wait lists, so a task may be woken for
/// another route.
#[derive(Debug)]
pub struct RouteChanges(Box<[Notify; WAIT_LISTS]>);

const WAIT_LISTS: usize = 256;

impl Default for RouteChanges {
    fn default() -> Self {
        Self(Box::new(std::array::from_fn(|_| Notify::new())))
    }
}

impl RouteChanges {
    /// Returns the hash under which the changes to a name or a group are announced.
    #[must_use]
    pub fn route_of(name: &str) -> u64 {
        FixedState::default().hash_one(name)
    }

    /// Wakes the tasks that wait for the route with this number or hash.
    pub fn notify(&self, route: u64) {
        self.list(route).notify_waiters();
    }

    /// Wakes all waiting tasks.
    pub fn notify_all(&self) {
        for list in self.0.iter() {
            list.notify_waiters();
        }
    }

    /// Completes at the first notification after this call.
    pub fn next(&self, route: u64) -> impl Future<Output = ()> + Send + '_ {
        self.list(route).notified()
    }

    /// Waits until `find` returns a value. It is called now, and after each notification.
    pub async fn until<T>(&self, route: u64, mut find: impl FnMut() -> Option<T>) -> T {
        loop {
            // Subscribe first, so that a change during `find` is not missed.
            let changed = pin!(self.next(route));
            if let Some(value) = find() {
                return value;
            }
            changed.await;
        }
    }

    pub(crate) fn list(&self, route: u64) -> &Notify {
        // There is a list for each value of the lowest byte, so the fallback is never used.
        let [lowest_byte, ..] = route.to_le_bytes();
        let [fallback, ..] = &*self.0;
        self.0.get(usize::from(lowest_byte)).unwrap_or(fallback)
    }
}
