//! Lets a successor on another node read the writes of its predecessor.
//!
//! An actor that exits waits until the other replicas have its writes. If its node is lost instead, the successors wait until their
//! replica has what the remaining peers have received from that node.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use starlings_replication::internal::proto::Machine as _;
use starlings_runtime::internal::services::{
    ANSWER_WAIT_MAX, NodeForServices, Writes, current_writer,
};
use starlings_runtime::{BoxFuture, Node, NodeInstance};
use tokio::time::Instant;

use super::{Cache, Confirm, open};
use crate::proto::state::State;

/// How long an exit waits. It is half of the time for which `find_or_start` lets an actor wait for an exiting owner. On a
/// slower link, the writes still have that much of a lead over the news of the exit.
const FLUSH_WAIT_MAX: Duration = Duration::from_millis(250);

/// The number of slots for the latest writes of actors. They take 2 KiB for each cache.
const WRITER_SLOTS: usize = 256;

/// What the exits of actors need to know about the writes to one cache.
#[derive(Debug)]
pub(super) struct WritesOfActors {
    /// The number of the latest write of each actor, by its serial. Actors share slots, so that nothing must be removed. At
    /// worst, an exit waits for the write of another actor.
    latest: [AtomicU64; WRITER_SLOTS],
    /// The number of the latest write for which an exit has waited in vain, or 0.
    overdue: AtomicU64,
}

impl WritesOfActors {
    pub(super) const fn new() -> Self {
        Self { latest: [const { AtomicU64::new(0) }; WRITER_SLOTS], overdue: AtomicU64::new(0) }
    }

    /// Records that the running actor, if there is one, may have made the latest write.
    pub(super) fn note(&self, state: &State) {
        let writer = current_writer();
        if writer != 0 {
            self.slot(writer).store(state.number(), Relaxed);
        }
    }

    #[expect(clippy::indexing_slicing, reason = "the remainder is below the length")]
    const fn slot(&self, serial: u64) -> &AtomicU64 {
        &self.latest[(serial % WRITER_SLOTS as u64) as usize]
    }
}

/// Returns the wait for the program's caches, or `None` if the connected replicas have these writes.
pub(super) fn flush(node: &Node, writes: Writes) -> Option<BoxFuture<'static, ()>> {
    let caches = open::of_program(node).into_iter();
    let flushes: Vec<_> = caches.filter_map(|cache| Flush::of(cache, writes)).collect();
    if flushes.is_empty() {
        return None;
    }

    Some(Box::pin(async move {
        let deadline = Instant::now() + FLUSH_WAIT_MAX;
        for flush in flushes {
            flush.wait_until(deadline).await;
        }
    }))
}

/// The writes of one cache that an exit waits for.
struct Flush {
    cache: Cache,
    by: Confirm,
    written: u64,
}

impl Flush {
    fn of(cache: Cache, writes: Writes) -> Option<Self> {
        let of_actors = &cache.driver.effects().awaited_at_exits;
        let overdue = of_actors.overdue.load(Relaxed);
        let (by, written) = cache.driver.read(|state| {
            // A supervisor stops its children in turn, so only the first exit may wait for a replica that is frozen.
            let tally = Confirm::Connected.tally(state, overdue);
            let is_stalled = overdue > 0 && !tally.is_enough();
            let by = if is_stalled { Confirm::Nodes(tally.has) } else { Confirm::Connected };

            let written = match writes {
                Writes::OfActor(serial) => of_actors.slot(serial).load(Relaxed),
                Writes::OfNode => state.number(),
            };
            (written > 0 && !by.tally(state, written).is_enough()).then_some((by, written))
        })?;
        Some(Self { cache, by, written })
    }

    async fn wait_until(self, deadline: Instant) {
        let within = deadline.saturating_duration_since(Instant::now());
        if self.cache.confirm(self.by, within).await.is_err() {
            self.cache.driver.effects().awaited_at_exits.overdue.fetch_max(self.written, Relaxed);
        }
    }
}

/// Delays the successors on this node until one of the program's caches has what its peers have from a lost node.
pub(super) fn fetch_last_writes(node: &Node, name: &str, lost: &NodeInstance) {
    let Some(cache) = open::named(node, name).map(|open| open.cache) else { return };
    if open::is_built_in(name) || !cache.driver.read(|state| state.may_lack_writes_of(lost)) {
        return;
    }

    let lost = lost.clone();
    node.delay_successors(Box::pin(async move {
        let asked = cache.apply(|state, now, outbox| {
            state.begin_waiting(now.at, outbox);
            state.ask_peers(now.at)
        });
        let Ok(number) = asked else { return };
        cache.driver.hurry_server();
        until_none_left(&cache, &|state| state.unanswered(number)).await;
        cache.driver.apply(|state, _, _| state.end_waiting());

        let operations = cache.driver.read(|state| state.operations_of(&lost));
        until_none_left(&cache, &|state| state.lacking(&operations)).await;
    }));
}

/// Waits until a count is 0, or until neither it nor a full sync has advanced for [`ANSWER_WAIT_MAX`].
async fn until_none_left(cache: &Cache, left: &(dyn Fn(&State) -> u64 + Sync)) {
    let waiters = cache.driver.node().state_waiters();
    let progress = || cache.driver.read(|state| (left(state), state.arrived(&[])));
    loop {
        let before @ (left, _) = progress();
        if left == 0 || !waiters.within(ANSWER_WAIT_MAX, || progress() != before).await {
            return;
        }
    }
}
