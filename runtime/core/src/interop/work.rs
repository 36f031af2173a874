//! Lets a stop wait for the work that is in no mailbox: that of ractor's queues, and the backlogs of relays.
//!
//! ractor does not tell the length of a queue, so an actor counts as *quiet* once it has run no handler for a moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::Mutex;
use slab::Slab;

use crate::node::Node;
use crate::node::progress::Phase;
use crate::node::progress::schedule::SHUTDOWN_GRACE;
use crate::scheduling::BoxFuture;

/// How long an actor must stay idle to be quiet. Each stop takes twice as long, so it is the shortest time that tokio can wait.
pub(super) const QUIET_TIME: Duration = Duration::from_millis(1);

/// Counts the handlers of a ractor actor, or the messages of a relay.
#[derive(Debug, Default)]
pub(super) struct Work {
    begun: AtomicU64,
    finished: AtomicU64,
    /// Whether the actor's task has ended, so that its unfinished work never finishes.
    is_over: AtomicBool,
}

/// Makes the node's shutdown wait for some work, until this is dropped.
pub(super) struct Tracked {
    all: Arc<AllWork>,
    key: usize,
}

#[derive(Default)]
struct AllWork(Mutex<Slab<Arc<Work>>>);

impl Work {
    /// Returns how much work is unfinished, including the new piece.
    pub(super) fn begin(&self) -> u64 {
        let begun = self.begun.fetch_add(1, SeqCst) + 1;
        begun - self.finished()
    }

    pub(super) fn finish(&self) {
        self.finished.fetch_add(1, SeqCst);
    }

    pub(super) fn begun(&self) -> u64 {
        self.begun.load(SeqCst)
    }

    pub(super) fn finished(&self) -> u64 {
        self.finished.load(SeqCst)
    }

    pub(super) fn track(self: &Arc<Self>, node: &Node) -> Tracked {
        let all = node.extension(|| {
            // Work that arrives during `Tasks` is finished in `Refuse`.
            node.on_phase(Phase::Tasks, "ractor", drain);
            node.on_phase(Phase::Refuse, "ractor", drain);
            node.on_phase(Phase::Actors, "ractor", flush_relays);
            AllWork::default()
        });
        let key = all.0.lock().insert(Arc::clone(self));
        Tracked { all, key }
    }

    fn is_quiet_since(&self, finished: u64) -> bool {
        self.begun() == finished || self.is_over.load(SeqCst)
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        let work = self.all.0.lock().remove(self.key);
        work.is_over.store(true, SeqCst);
    }
}

/// Waits until each of the actors has been quiet once. Many actors with timers would never be quiet at the same time.
pub(super) async fn until_quiet(mut busy: Vec<Arc<Work>>) {
    while !busy.is_empty() {
        let finished: Vec<u64> = busy.iter().map(|work| work.finished()).collect();
        tokio::time::sleep(QUIET_TIME).await;

        let looks = busy.into_iter().zip(finished);
        let still_busy = looks.filter(|(work, finished)| !work.is_quiet_since(*finished));
        busy = still_busy.map(|(work, _)| work).collect();
    }
}

/// A step of the node's drain, which limits its time.
fn drain(node: Node) -> BoxFuture<'static, ()> {
    let Some(all) = node.find_extension::<AllWork>() else { return Box::pin(async {}) };
    let works = all.0.lock().iter().map(|(_, work)| Arc::clone(work)).collect();
    Box::pin(until_quiet(works))
}

/// Sends what the relays have accepted. It runs after the actors have stopped, whose last hooks may cast through a relay.
fn flush_relays(node: Node) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        node.timeout(node.grace_period(SHUTDOWN_GRACE), drain(node.clone())).await;
    })
}
