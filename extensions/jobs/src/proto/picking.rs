//! Chooses the jobs that start next, and their workers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::sync::Arc;

use super::Micros;
use super::id::JobId;
use super::lifecycle::Priority;
use super::wire::WorkerId;

/// A worker that has free slots.
#[derive(Debug, Clone)]
pub(crate) struct Offer {
    pub(crate) worker: WorkerId,
    pub(crate) functions: Arc<BTreeSet<String>>,
    pub(crate) free: usize,
    /// Whether the jobs would wait in the worker, because these slots are for prefetching.
    pub(crate) is_prefetch: bool,
}

/// A job that is due. Jobs start in the order of this type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ready {
    /// Its priority.
    pub priority: Reverse<Priority>,
    /// Its due time.
    pub due: Micros,
    /// Its id.
    pub job: JobId,
}

/// Some of the due jobs of one function, in order.
pub type Lane<'a> = Box<dyn Iterator<Item = Ready> + 'a>;

/// A job that should start. A store may claim another due job of the same function and priority instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pick {
    /// The job.
    pub job: JobId,
    /// The worker that gets it.
    pub worker: WorkerId,
}

/// The slots of an offer that are still free.
struct Slots<'a> {
    offer: &'a Offer,
    free: usize,
}

/// The offers that can run one function, as indexes, in the order of their turns.
#[derive(Default)]
struct Rotation {
    immediate: VecDeque<usize>,
    prefetching: VecDeque<usize>,
}

/// Picks up to `count_max` jobs. `lanes_of` returns the due jobs of a function, and is called only for functions that a free
/// worker can run, so the jobs of other functions block nothing.
pub(crate) fn pick<'a>(
    offers: &[Offer],
    count_max: usize,
    random: u64,
    mut lanes_of: impl FnMut(&str) -> Vec<Lane<'a>>,
) -> Vec<Pick> {
    let mut slots: Vec<_> = offers.iter().map(|offer| Slots { offer, free: offer.free }).collect();
    // Otherwise one broken worker would get every retry of a job in a quiet queue.
    slots.rotate_left((random as usize).checked_rem(offers.len()).unwrap_or(0));
    slots.sort_by_key(|slots| Reverse(slots.free));
    // The workers of each function take turns, beginning with the least busy one.
    let mut rotations: BTreeMap<&str, Rotation> = BTreeMap::new();
    for (index, offer) in slots.iter().map(|slots| slots.offer).enumerate() {
        for function in offer.functions.iter() {
            let Rotation { immediate, prefetching } = rotations.entry(function).or_default();
            if offer.is_prefetch { prefetching } else { immediate }.push_back(index);
        }
    }
    let mut lanes = Vec::new();
    let mut first_jobs = BinaryHeap::new();
    for function in rotations.keys() {
        for mut lane in lanes_of(function) {
            first_jobs.extend(lane.next().map(|ready| Reverse((ready, lanes.len()))));
            lanes.push((*function, lane));
        }
    }
    let mut picks = Vec::new();
    while picks.len() < count_max
        && let Some(Reverse((ready, index))) = first_jobs.pop()
    {
        if let Some((function, lane)) = lanes.get_mut(index)
            && let Some(worker) =
                rotations.get_mut(function).and_then(|it| it.take_slot(&mut slots))
        {
            picks.push(Pick { job: ready.job, worker: worker.clone() });
            first_jobs.extend(lane.next().map(|ready| Reverse((ready, index))));
        }
    }
    picks
}

impl Rotation {
    fn take_slot<'a>(&mut self, all: &mut [Slots<'a>]) -> Option<&'a WorkerId> {
        take_slot(&mut self.immediate, all).or_else(|| take_slot(&mut self.prefetching, all))
    }
}

fn take_slot<'a>(order: &mut VecDeque<usize>, all: &mut [Slots<'a>]) -> Option<&'a WorkerId> {
    while let Some(index) = order.pop_front() {
        if let Some(slots) = all.get_mut(index).filter(|slots| slots.free > 0) {
            slots.free -= 1;
            order.push_back(index);
            return Some(&slots.offer.worker);
        }
    }
    None
}
