//! One run of a test: its runtime and its limits.

use std::error::Error;
use std::panic::{AssertUnwindSafe, Location, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::simulator::NumberedSenders;
use tokio::runtime::Builder;
use tokio::task::LocalSet;

use crate::failure::{Event, panic_text};
use crate::random;
use crate::record::Record;
use crate::scheduler::Scheduler;
use crate::world::World;

/// A future that need not be `Send`, and may fail with any error.
pub(crate) type Fallible<'a, T> = Pin<Box<dyn Future<Output = Result<T, Box<dyn Error>>> + 'a>>;

/// A test, without its type, so that the rest of this crate is compiled only once.
pub(crate) struct Test<'a> {
    pub(crate) origin: &'static Location<'static>,
    pub(crate) start: &'a dyn Fn(World) -> Fallible<'a, ()>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) time: Duration,
    pub(crate) polls_per_instant: u64,
    pub(crate) allows_actor_panics: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            time: Duration::from_secs(60 * 60),
            polls_per_instant: 10_000_000,
            allows_actor_panics: false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Outcome {
    /// Why the run failed, if it did.
    pub(crate) cause: Option<String>,
    pub(crate) elapsed: Duration,
    pub(crate) record: Record,
    pub(crate) events: Vec<Event>,
}

/// Why a run ended before the test had passed.
enum Stop {
    Failed(String),
    /// With the states of the nodes at that moment.
    OutOfTime(String),
}

pub(crate) fn run_once(seed: u64, limits: Limits, test: &Test<'_>) -> Outcome {
    let _numbered = NumberedSenders::begin();
    let runtime = match Builder::new_current_thread().enable_all().start_paused(true).build() {
        Ok(runtime) => runtime,
        Err(error) => panic!("cannot start a tokio runtime: {error}"),
    };
    let handle = runtime.handle().clone();
    let entered = handle.enter();
    let mut random = random::of_seed(seed);
    let scheduler = Scheduler::new(random::fork(&mut random), limits);
    let world = World::new(seed, random, Arc::clone(&scheduler));
    let local = LocalSet::new();
    let supervised = supervise(&world, &scheduler, limits.time, test);
    let ended = catch_unwind(AssertUnwindSafe(|| local.block_on(&runtime, supervised)));
    let ended = ended.unwrap_or_else(|panic| {
        Err(Stop::Failed(format!("the test panicked: {}", panic_text(&*panic))))
    });
    let record = scheduler.take_record();
    let cause = ended.err().map(|stop| match stop {
        Stop::Failed(cause) => cause,
        Stop::OutOfTime(nodes) => format!(
            "the test did not finish in time; `max_time` changes this limit.{nodes}\n{}",
            record.busiest_tasks()
        ),
    });
    let outcome = Outcome { cause, elapsed: scheduler.elapsed(), record, events: world.finish() };
    let tear_down = move || {
        scheduler.release_all();
        drop(local);
        drop(entered);
        // A task from `spawn_blocking` may never end.
        runtime.shutdown_background();
    };
    // What the nodes log while they are dropped is not part of the run. Without a subscriber, setting one would stop
    // `tracing` from passing events to the `log` crate for good.
    if tracing::dispatcher::has_been_set() {
        tracing::subscriber::with_default(tracing::subscriber::NoSubscriber::new(), tear_down);
    } else {
        tear_down();
    }
    outcome
}

async fn supervise(
    world: &World,
    scheduler: &Arc<Scheduler>,
    time: Duration,
    test: &Test<'_>,
) -> Result<(), Stop> {
    let dispatching = Arc::clone(scheduler);
    let dispatcher = tokio::spawn(async move { dispatching.dispatch().await });
    // It is dropped only after the nodes were described, since dropping it kills those that are starting.
    let mut test =
        pin!(world.add_test_task(test.origin).run(Box::pin((test.start)(world.clone()))));
    tokio::select! {
        biased;
        failure = dispatcher => Err(Stop::Failed(failure.unwrap_or_else(|error| error.to_string()))),
        // The last poll of the test may have run an `init` that panicked.
        outcome = &mut test => match scheduler.failure() {
            Some(failure) => Err(Stop::Failed(failure)),
            None => outcome.map_err(|error| Stop::Failed(with_sources(&*error))),
        },
        () = tokio::time::sleep(time) => Err(Stop::OutOfTime(world.describe_stopped_nodes())),
    }
}

/// The text of an error, followed by those of its sources that it does not contain already.
fn with_sources(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for source in std::iter::successors(error.source(), |error| (*error).source()) {
        let source = source.to_string();
        if !text.contains(&source) {
            text = format!("{text}: {source}");
        }
    }
    text
}
