//! Which seeds a test runs.

use std::panic::resume_unwind;
use std::{env, thread};

/// Returns the seeds of a test: the one in `STARLINGS_SEED`, or else as many as `STARLINGS_SEEDS` says, which may also be
/// a range such as `1000..2000`. Without those, it returns `len` seeds in a long run, and a fortieth of them otherwise.
///
/// # Panics
/// If a variable has any other format.
#[must_use]
pub fn seeds(len: u64) -> Vec<u64> {
    let number = |text: &str| text.parse::<u64>().expect("a number, or a range of them");
    if let Ok(seed) = env::var("STARLINGS_SEED") {
        return vec![number(&seed)];
    }
    match env::var("STARLINGS_SEEDS") {
        Ok(seeds) => match seeds.split_once("..") {
            Some((first, end)) => (number(first)..number(end)).collect(),
            None => (0..number(&seeds)).collect(),
        },
        Err(_) if cfg!(starlings_long) => (0..len).collect(),
        Err(_) => (0..len.div_ceil(40)).collect(),
    }
}

/// Runs all seeds with one thread for each processor, and returns the results in the order of the seeds.
///
/// # Panics
/// If a run panics.
pub fn run_all<T: Send>(seeds: &[u64], run: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let parts = seeds.chunks(seeds.len().div_ceil(threads).max(1));
    let run_part = |part: &[u64]| part.iter().map(|seed| run(*seed)).collect::<Vec<_>>();
    thread::scope(|scope| {
        let parts: Vec<_> = parts.map(|part| scope.spawn(|| run_part(part))).collect();
        let runs =
            parts.into_iter().map(|part| part.join().unwrap_or_else(|why| resume_unwind(why)));
        runs.flatten().collect()
    })
}
