//! The callers of `confirm` that wait, each of which is woken only when enough nodes have its writes.
//!
//! A node that has a write also has the earlier ones. So among the callers with the same [`Confirm`], none can finish before
//! one that waits for an earlier write, and an acknowledgement needs to look only at the front of each queue.

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use tokio::sync::oneshot;

use super::Confirm;
use crate::proto::state::State;

/// Its lock is taken after that of the state.
#[derive(Debug, Default)]
pub(in crate::cache) struct Waiters(Mutex<Queues>);

#[derive(Debug, Default)]
struct Queues {
    /// No queue is empty.
    by_kind: Vec<(Confirm, OrdMap<Place, oneshot::Sender<()>>)>,
    count: u64,
}

/// The position of a caller in its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    written: u64,
    number: u64,
}

/// A caller in a queue, which it leaves when this is dropped.
pub(super) struct Waiter<'a> {
    waiters: &'a Waiters,
    place: Place,
    pub(super) woken: oneshot::Receiver<()>,
}

impl Waiters {
    /// Adds a caller. The state must stay locked from the caller's last check until this returns.
    pub(super) fn add(&self, by: Confirm, written: u64) -> Waiter<'_> {
        let (wake, woken) = oneshot::channel();
        let mut queues = self.0.lock();
        queues.count += 1;
        let place = Place { written, number: queues.count };

        match queues.by_kind.iter_mut().find(|(kind, _)| *kind == by) {
            Some((_, queue)) => drop(queue.insert(place, wake)),
            None => queues.by_kind.push((by, [(place, wake)].into_iter().collect())),
        }
        Waiter { waiters: self, place, woken }
    }

    /// Wakes the callers whose writes enough nodes have.
    pub(in crate::cache) fn wake_confirmed(&self, state: &State) {
        self.0.lock().by_kind.retain_mut(|(by, queue)| {
            while let Some((first, _)) = queue.first_key_value()
                && by.tally(state, first.written).is_enough()
                && let Some((_, wake)) = queue.pop_first()
            {
                let _ = wake.send(());
            }
            !queue.is_empty()
        });
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.waiters.0.lock().by_kind.retain_mut(|(_, queue)| {
            queue.remove(&self.place);
            !queue.is_empty()
        });
    }
}
