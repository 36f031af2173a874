//! Lets a node deliver one reminder at a time to each actor. The actor handles only one at a time anyway, so further calls
//! would time out in its mailbox, and be repeated although they were handled.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most reminders of one actor type that occupy a slot while they wait for their turn. Further ones are postponed, so that
/// actors that are not busy get the other slots. With fewer than 64 slots, the limit is half of them.
const WAITING_MAX: usize = 32;

/// The most slots that the reminders of one actor occupy, so that it leaves places for other busy actors. With fewer than
/// 64 slots, the limit is a quarter of them.
const LINE_LEN_MAX: usize = 16;

/// The actors that have had a delivery, by the encoding of their `Ref`.
#[derive(Debug)]
pub(super) struct DeliveryQueues {
    lines: Mutex<Lines>,
    waiting: Semaphore,
    line_len_max: usize,
}

#[derive(Debug, Default)]
struct Lines {
    by_actor: BTreeMap<Vec<u8>, Weak<Semaphore>>,
    /// The length at which the lines that are no longer used are removed.
    prune_at: usize,
}

impl DeliveryQueues {
    pub(super) fn new(slots: usize) -> Self {
        Self {
            lines: Mutex::default(),
            waiting: Semaphore::new(WAITING_MAX.min(slots / 2)),
            line_len_max: LINE_LEN_MAX.min(slots / 4),
        }
    }

    /// Returns `None` if the actor is busy, and too many reminders are waiting.
    pub(super) async fn wait(&self, actor: Vec<u8>) -> Option<OwnedSemaphorePermit> {
        let line = self.lines.lock().join(actor);
        if let Ok(turn) = Arc::clone(&line).try_acquire_owned() {
            return Some(turn);
        }
        if Arc::strong_count(&line) > self.line_len_max {
            return None;
        }
        let _waiting = self.waiting.try_acquire().ok()?;
        line.acquire_owned().await.ok()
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
