//! Runs a test with one seed after another, and checks that a seed repeats.

use std::error::Error;
use std::ops::RangeInclusive;
use std::panic::Location;
use std::time::Duration;

use crate::failure::Failure;
use crate::run::{Limits, Outcome, Test, run_once};
use crate::world::World;

/// Selects a single seed.
pub(crate) const SEED_VARIABLE: &str = "STARLINGS_SEED";

/// Replaces the number of seeds.
const SEEDS_VARIABLE: &str = "STARLINGS_SEEDS";

/// The seeds and limits of a test. [`World::seeds`] makes one.
#[derive(Debug, Clone)]
#[must_use = "nothing is tested until `run` is called"]
pub struct Runs {
    seeds: RangeInclusive<u64>,
    limits: Limits,
    checks_repetition: bool,
}

/// A run that passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Passed {
    /// The seed.
    pub seed: u64,
    /// The virtual time that the run took.
    pub elapsed: Duration,
    /// How often tasks were polled.
    pub polls: u64,
    /// A hash of which task was polled when. The same seed and build give the same digest.
    pub digest: u64,
}

impl World {
    /// Prepares to run a test with the seeds from 1 to `count`.
    ///
    /// Two environment variables override `count`: `STARLINGS_SEED=7` runs only seed 7, and `STARLINGS_SEEDS=1000` runs the
    /// first 1,000 seeds. `STARLINGS_SEEDS=500..1000` runs the seeds from 500 to 999, so that several processes can share them.
    ///
    /// # Panics
    /// If the number of seeds is zero, or one of the variables is not a number.
    #[track_caller]
    pub fn seeds(count: u64) -> Runs {
        assert!(count > 0, "a test needs at least one seed");
        let seeds = match (variable(SEED_VARIABLE), variable(SEEDS_VARIABLE)) {
            (Some(seed), _) => return Self::only_seed(number(SEED_VARIABLE, &seed)),
            (None, Some(seeds)) => selected_seeds(&seeds),
            (None, None) => 1..=count,
        };
        Runs { seeds, limits: Limits::default(), checks_repetition: true }
    }

    /// Prepares to run a test with one seed, whatever the environment says.
    ///
    /// A seed leads to the same run only as long as the code is unchanged, so it is a poor regression test.
    pub fn only_seed(seed: u64) -> Runs {
        Runs { seeds: seed..=seed, limits: Limits::default(), checks_repetition: true }
    }
}

impl Runs {
    /// Sets the virtual time after which a run fails. The default is one hour.
    pub const fn max_time(mut self, time: Duration) -> Self {
        self.limits.time = time;
        self
    }

    /// Sets how often tasks may be polled while no virtual time passes, before a run fails. The default is ten million.
    pub const fn max_polls_per_instant(mut self, polls: u64) -> Self {
        self.limits.polls_per_instant = polls;
        self
    }

    /// Lets a run continue when an actor or one of its tasks panics, as it would in production. Use this to test supervision.
    ///
    /// By default such a panic fails the run, so that a supervisor cannot hide a failed assertion.
    pub const fn allow_actor_panics(mut self) -> Self {
        self.limits.allows_actor_panics = true;
        self
    }

    /// Does not check that seeds repeat. Use this if code that you cannot change is not deterministic. The seed of a failure
    /// may then pass when you run it again.
    pub const fn allow_nondeterminism(mut self) -> Self {
        self.checks_repetition = false;
        self
    }

    /// Runs the test once for each seed, each time in a new world.
    ///
    /// The first seed and a seed that fails are run twice, to check that they repeat.
    ///
    /// # Panics
    /// With the text of the [`Failure`], if the test returns an error, an actor or a task of the world panics, a limit is exceeded, or a seed does not
    /// repeat. Also if it is called within a tokio runtime: use `#[test]`, not `#[tokio::test]`.
    #[track_caller]
    pub fn run(self, test: impl AsyncFn(World) -> Result<(), Box<dyn Error>>) {
        if let Err(failure) = self.try_run(test) {
            panic!("{failure}");
        }
    }

    /// Like [`Runs::run`], but returns a summary of each run.
    ///
    /// # Errors
    /// The first seed that fails or does not repeat.
    ///
    /// # Panics
    /// If it is called within a tokio runtime.
    #[track_caller]
    pub fn try_run(
        self,
        test: impl AsyncFn(World) -> Result<(), Box<dyn Error>>,
    ) -> Result<Vec<Passed>, Failure> {
        assert!(
            tokio::runtime::Handle::try_current().is_err(),
            "a world has its own tokio runtime: mark this test with `#[test]` instead of `#[tokio::test]`"
        );
        self.run_each(&Test { origin: Location::caller(), start: &|world| Box::pin(test(world)) })
    }

    fn run_each(&self, test: &Test<'_>) -> Result<Vec<Passed>, Failure> {
        let mut passed = Vec::new();
        for seed in self.seeds.clone() {
            let outcome = run_once(seed, self.limits, test);
            let is_repeated =
                self.checks_repetition && (passed.is_empty() || outcome.cause.is_some());
            let second = is_repeated.then(|| run_once(seed, self.limits, test));
            let difference = second.and_then(|second| difference(&outcome, &second));
            let Outcome { cause, elapsed, record, events } = outcome;
            if cause.is_some() || difference.is_some() {
                return Err(Failure { seed, at: elapsed, cause, difference, events });
            }
            passed.push(Passed { seed, elapsed, polls: record.polls(), digest: record.digest() });
        }
        Ok(passed)
    }
}

fn difference(first: &Outcome, second: &Outcome) -> Option<String> {
    first.record.first_difference(&second.record).or_else(|| match (&first.cause, &second.cause) {
        (Some(_), None) => Some("the second run passed, with the same order of tasks".to_owned()),
        (None, Some(cause)) => {
            Some(format!("only the second run failed, with the same order of tasks: {cause}"))
        }
        (Some(_), Some(_)) | (None, None) => None,
    })
}

/// Reads an environment variable. An empty one counts as unset.
fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().into_owned();
    Some(value).filter(|value| !value.trim().is_empty())
}

/// Parses `COUNT`, `FIRST..END` or `FIRST..=LAST`.
#[track_caller]
fn selected_seeds(text: &str) -> RangeInclusive<u64> {
    let seeds = match text.split_once("..") {
        None => Some(1..=number(SEEDS_VARIABLE, text)),
        Some((first, end)) => {
            let first = number(SEEDS_VARIABLE, first);
            match end.strip_prefix('=') {
                Some(last) => Some(first..=number(SEEDS_VARIABLE, last)),
                None => number(SEEDS_VARIABLE, end).checked_sub(1).map(|last| first..=last),
            }
        }
    };
    match seeds {
        Some(seeds) if !seeds.is_empty() => seeds,
        _ => panic!("{SEEDS_VARIABLE} must select at least one seed, but it is {text:?}"),
    }
}

#[track_caller]
fn number(variable: &str, text: &str) -> u64 {
    match text.trim().replace('_', "").parse() {
        Ok(number) => number,
        Err(_) => {
            panic!("{variable} must be a whole number that is not negative, but it has {text:?}")
        }
    }
}
