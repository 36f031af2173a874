//! Runs operations on one cache name in the order of their calls. Operations on different names do not wait for each other.

use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use tokio::sync::OwnedMutexGuard;
use tokio::task::coop::unconstrained;

/// One queue for each name on which an operation is running or waiting.
#[derive(Debug, Default, Clone)]
pub(super) struct NameLocks(Arc<Mutex<OrdMap<String, Weak<Queue>>>>);

/// Exclusive access to one name, until it is dropped.
#[derive(Debug)]
pub(super) struct NameGuard {
    _guard: OwnedMutexGuard<()>,
    _queue: Arc<Queue>,
}

#[derive(Debug)]
struct Queue {
    name: String,
    lock: Arc<tokio::sync::Mutex<()>>,
    name_locks: NameLocks,
}

impl NameLocks {
    /// Joins the queue of a name at once; the future waits for the lock. The order therefore holds even if the future moves to
    /// another task before it is polled.
    pub(super) fn join(&self, name: &str) -> impl Future<Output = NameGuard> + Send + use<> {
        let queue = self.queue(name);
        let mut locking = Box::pin(unconstrained(Arc::clone(&queue.lock).lock_owned()));
        let first_poll = locking.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        async move {
            let guard = match first_poll {
                Poll::Ready(guard) => guard,
                Poll::Pending => locking.await,
            };
            NameGuard { _guard: guard, _queue: queue }
        }
    }

    fn queue(&self, name: &str) -> Arc<Queue> {
        let mut queues = self.0.lock();
        if let Some(queue) = queues.get(name).and_then(Weak::upgrade) {
            return queue;
        }
        let queue = Arc::new(Queue {
            name: name.to_owned(),
            lock: Arc::default(),
            name_locks: self.clone(),
        });
        queues.insert(name.to_owned(), Arc::downgrade(&queue));
        queue
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        let mut queues = self.name_locks.0.lock();
        // Another thread may have replaced this queue already.
        if queues.get(&self.name).is_some_and(|queue| queue.strong_count() == 0) {
            queues.remove(&self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};

    use super::*;

    fn poll(locking: Pin<&mut impl Future<Output = NameGuard>>) -> Poll<NameGuard> {
        locking.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn locks_follow_the_order_of_joining_and_leave_nothing_behind() {
        let name_locks = NameLocks::default();
        {
            let mut first = pin!(name_locks.join("a"));
            let mut second = pin!(name_locks.join("a"));
            assert!(poll(second.as_mut()).is_pending());
            assert!(poll(pin!(name_locks.join("b"))).is_ready());
            assert!(poll(first.as_mut()).is_ready());
            assert!(poll(second.as_mut()).is_ready());
        }
        assert!(name_locks.0.lock().is_empty());
    }
}
