//! Chooses the jobs that start next, and their workers.
//!
//! Slots are drawn at random. Tracking the health of workers would need a threshold, and could not tell a broken worker
//! from a batch of bad jobs. While all healthy workers are full, a broken one still gets every job that is due.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::splitmix64;

use super::Micros;
use super::id::JobId;
use super::lifecycle::Priority;
use super::wire::WorkerId;

/// A worker that has free slots.
#[derive(Debug, Clone)]
pub(crate) struct Offer {
    pub(crate) worker: WorkerId,
    pub(crate) functions: Arc<OrdSet<String>>,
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

/// The offers that can run one function, as indexes.
#[derive(Default)]
struct Eligible {
    immediate: Vec<usize>,
    prefetching: Vec<usize>,
}

/// Picks up to `count_max` jobs. `lanes_of` returns the due jobs of a function, and is called only for functions that a free
/// worker can run, so the jobs of other functions block nothing.
pub(crate) fn pick<'a>(
    offers: &[Offer],
    count_max: usize,
    mut random: u64,
    mut lanes_of: impl FnMut(&str) -> Vec<Lane<'a>>,
) -> Vec<Pick> {
    let mut free: Vec<_> = offers.iter().map(|offer| offer.free).collect();
    let mut eligible: OrdMap<&str, Eligible> = OrdMap::new();
    for (index, offer) in offers.iter().enumerate() {
        for function in offer.functions.iter() {
            let Eligible { immediate, prefetching } = eligible.entry(function).or_default();
            if offer.is_prefetch { prefetching } else { immediate }.push(index);
        }
    }
    let mut lanes = Vec::new();
    let mut first_jobs = BinaryHeap::new();
    for (function, eligible) in &eligible {
        for mut lane in lanes_of(function) {
            first_jobs.extend(lane.next().map(|ready| Reverse((ready, lanes.len()))));
            lanes.push((eligible, lane));
        }
    }
    let mut picks = Vec::new();
    while picks.len() < count_max
        && let Some(Reverse((ready, index))) = first_jobs.pop()
    {
        let mut draw = |among| take_slot(among, &mut free, splitmix64(&mut random));
        if let Some((Eligible { immediate, prefetching }, lane)) = lanes.get_mut(index)
            && let Some(offer) = draw(immediate).or_else(|| draw(prefetching))
            && let Some(Offer { worker, .. }) = offers.get(offer)
        {
            picks.push(Pick { job: ready.job, worker: worker.clone() });
            first_jobs.extend(lane.next().map(|ready| Reverse((ready, index))));
        }
    }
    picks
}

/// Draws one of the free slots of these offers, and returns its offer. A worker that fails fast is always the least busy one,
/// so any preference for idle workers would give it every retry.
fn take_slot(among: &[usize], free: &mut [usize], random: u64) -> Option<usize> {
    let count: usize = among.iter().filter_map(|index| free.get(*index)).sum();
    let mut position = (random as usize).checked_rem(count)?;
    for index in among {
        let slots = free.get_mut(*index)?;
        if position < *slots {
            *slots -= 1;
            return Some(*index);
        }
        position -= *slots;
    }
    None
}
