//! Chooses the jobs that start next, and their workers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use super::Micros;
use super::id::JobId;
use super::lifecycle::Priority;
use super::wire::WorkerId;

/// A worker that has free slots.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Offer<'a> {
    pub(crate) worker: &'a WorkerId,
    pub(crate) functions: &'a BTreeSet<String>,
    pub(crate) free: usize,
}

/// A job that is due. Jobs start in the order of this type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ready {
    pub(crate) priority: Reverse<Priority>,
    pub(crate) due: Micros,
    pub(crate) job: JobId,
}

/// Some of the due jobs of one function, in order.
pub(crate) type Lane<'a> = Box<dyn Iterator<Item = Ready> + 'a>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pick {
    pub(crate) job: JobId,
    pub(crate) worker: WorkerId,
}

/// Picks up to `count_max` jobs. `lanes_of` returns the due jobs of a function, and is called only for functions that a free
/// worker can run, so the jobs of other functions block nothing.
pub(crate) fn pick<'a>(
    mut offers: Vec<Offer<'_>>,
    count_max: usize,
    random: u64,
    mut lanes_of: impl FnMut(&str) -> Vec<Lane<'a>>,
) -> Vec<Pick> {
    // Otherwise one broken worker would get every retry of a job in a quiet queue.
    let first = (random as usize).checked_rem(offers.len()).unwrap_or(0);
    offers.rotate_left(first);
    offers.sort_by_key(|offer| Reverse(offer.free));
    // The workers of each function take turns, beginning with the least busy one.
    let mut turns: BTreeMap<&str, VecDeque<usize>> = BTreeMap::new();
    for (index, offer) in offers.iter().enumerate() {
        for function in offer.functions {
            turns.entry(function).or_default().push_back(index);
        }
    }
    let mut lanes = Vec::new();
    let mut first_jobs = BinaryHeap::new();
    for function in turns.keys() {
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
            && let Some(worker) = turns.get_mut(function).and_then(|it| take_slot(it, &mut offers))
        {
            picks.push(Pick { job: ready.job, worker: worker.clone() });
            first_jobs.extend(lane.next().map(|ready| Reverse((ready, index))));
        }
    }
    picks
}

fn take_slot<'a>(turn: &mut VecDeque<usize>, offers: &mut [Offer<'a>]) -> Option<&'a WorkerId> {
    while let Some(index) = turn.pop_front() {
        if let Some(offer) = offers.get_mut(index).filter(|offer| offer.free > 0) {
            offer.free -= 1;
            turn.push_back(index);
            return Some(offer.worker);
        }
    }
    None
}
