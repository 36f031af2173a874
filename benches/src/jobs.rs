//! The command `jobs`: job queues beside Sidekiq, Graphile Worker and plain SQL, with the same durability and concurrency.
//!
//! A job of Starlings counts as run once its deletion is committed. Sidekiq takes a job with a single command, so it
//! loses the job if its process is killed. The time to start in an idle queue is measured from the call that adds the
//! job.

mod graphile;
pub mod open_transaction;
mod postgres;
mod sidekiq;

use serde::{Deserialize, Serialize};

use crate::child::Result;
use crate::folder::Folder;
use crate::servers::has_postgres;
use crate::subjects::queues::{self, Setup};

/// The number of empty jobs that are added, or drained, in one measurement.
pub const JOBS: u32 = 40_000;

/// How many callers add jobs at once.
pub const CALLERS: u32 = 64;

/// The numbers of jobs that may run at once, in the two measurements of draining.
pub const SLOTS: [u32; 2] = [64, 512];

/// How many jobs are added to an idle queue, one at a time.
pub const IDLE_JOBS: u32 = 200;

const ROUNDS: usize = 3;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Figures {
    pub added_per_s: f64,
    /// For each of [`SLOTS`].
    pub drained_per_s: [f64; 2],
    /// The median time from the call that adds a job until the job starts.
    pub idle_ms: Option<f64>,
}

type Measure = fn(&Folder) -> Result<Figures>;

/// Prints the median of each figure, for the subjects whose names contain one of the texts in `filter`, which `|` separates.
pub fn run(filter: &str) -> Result<()> {
    let mut subjects: Vec<(&str, Measure)> = vec![
        ("Starlings, one node, file", |it| {
            queues::measure(it, Setup::File)
        }),
        ("the same, without prefetch", |it| {
            queues::measure(it, Setup::FileWithoutPrefetch)
        }),
        ("the same, a million delayed jobs", |it| {
            queues::measure(it, Setup::FileWithDelayedJobs)
        }),
        ("Starlings, three voters, files", |it| {
            queues::measure(it, Setup::ThreeVoters)
        }),
        ("Starlings, one node, memory", |it| {
            queues::measure(it, Setup::Memory)
        }),
    ];
    for (name, is_installed, measure) in [
        (
            "Sidekiq",
            sidekiq::is_installed(),
            sidekiq::measure as Measure,
        ),
        ("Starlings on PostgreSQL", has_postgres(), |it| {
            queues::measure_on_postgres(it, false)
        }),
        ("PostgreSQL, Starlings, no prefetch", has_postgres(), |it| {
            queues::measure_on_postgres(it, true)
        }),
        (
            "Graphile Worker on PostgreSQL",
            graphile::is_installed(),
            graphile::measure,
        ),
        (
            "PostgreSQL, single claims",
            has_postgres(),
            postgres::measure_singly,
        ),
        (
            "PostgreSQL, batches",
            has_postgres(),
            postgres::measure_batches,
        ),
    ] {
        match is_installed {
            true => subjects.push((name, measure)),
            false => eprintln!("{name} is not installed, and is left out"),
        }
    }
    subjects.retain(|(name, _)| filter.split('|').any(|text| name.contains(text)));
    let mut results = vec![Vec::new(); subjects.len()];
    for _ in 0..ROUNDS {
        for ((name, measure), rounds) in subjects.iter().zip(&mut results) {
            let figures = measure(&Folder::create()?)?;
            eprintln!("{name}: {figures:.1?}");
            rounds.push(figures);
        }
    }
    let [few, many] = SLOTS;
    println!(
        "{:34} added/s  drained/s ({few})  drained/s ({many})  idle start",
        ""
    );
    for ((name, _), rounds) in subjects.iter().zip(results) {
        let of = |figure: fn(&Figures) -> Option<f64>| {
            median(rounds.iter().filter_map(figure).collect())
        };
        println!(
            "{name:34} {:7.0}  {:14.0}  {:15.0}  {}",
            of(|it| Some(it.added_per_s)).unwrap_or_default(),
            of(|it| Some(it.drained_per_s[0])).unwrap_or_default(),
            of(|it| Some(it.drained_per_s[1])).unwrap_or_default(),
            of(|it| it.idle_ms)
                .map(|ms| format!("{ms:7.2} ms"))
                .unwrap_or_default(),
        );
    }
    Ok(())
}

pub fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}
