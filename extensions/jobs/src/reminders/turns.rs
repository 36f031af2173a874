//! Lets a node deliver one reminder at a time to each actor. The actor handles only one at a time anyway, so further calls
//! would time out in its mailbox, and be repeated although they were handled.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// How long a reminder occupies its slot while it waits for its turn. After that it is postponed, so that the reminders of
/// other actors get the slot.
const TURN_WAIT_MAX: Duration = Duration::from_secs(2);

/// The actors that have had a delivery, by the encoding of their `Ref`.
#[derive(Debug, Default)]
pub(super) struct Turns(Mutex<Lines>);

#[derive(Debug, Default)]
struct Lines {
    by_actor: BTreeMap<Vec<u8>, Weak<Semaphore>>,
    /// The length at which the lines that are no longer used are removed.
    prune_at: usize,
}

impl Turns {
    /// Returns `None` if the actor stays busy with other reminders.
    pub(super) async fn wait(&self, actor: Vec<u8>) -> Option<OwnedSemaphorePermit> {
        let line = self.0.lock().join(actor);
        timeout(TURN_WAIT_MAX, line.acquire_owned()).await.ok()?.ok()
    }
}

impl Lines {
    fn join(&mut self, actor: Vec<u8>) -> Arc<Semaphore> {
        if let Some(line) = self.by_actor.get(&actor).and_then(Weak::upgrade) {
            return line;
        }
        if self.by_actor.len() >= self.prune_at {
            self.by_actor.retain(|_, line| line.strong_count() > 0);
            self.prune_at = 2 * self.by_actor.len() + 1;
        }
        let line = Arc::new(Semaphore::new(1));
        self.by_actor.insert(actor, Arc::downgrade(&line));
        line
    }
}
