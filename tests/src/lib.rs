//! Code that the tests share with the nodes that they start.

pub mod faults;
pub mod shop;
pub mod teller;

use std::fmt::Display;
use std::io::Write as _;

use starlings_testing::World;

/// Runs a test in a simulated world with one seed, or with those that `STARLINGS_SEEDS` selects. It skips the second run
/// of the first seed, since the tests of `starlings-testing` check that nodes repeat.
#[track_caller]
pub fn simulate(test: impl AsyncFn(World)) {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        test(world).await;
        Ok(())
    });
}

/// Reports that a test is skipped because the machine lacks something that it needs.
///
/// # Panics
/// If `STARLINGS_NO_SKIP` is set, as it is in `.ci/run`.
#[track_caller]
pub fn skip(why: impl Display) {
    assert!(std::env::var_os("STARLINGS_NO_SKIP").is_none(), "the test cannot run: {why}");
    let thread = std::thread::current();
    // The test harness would hide the output of `eprintln!`.
    let _ = writeln!(std::io::stderr(), "skipped {}: {why}", thread.name().unwrap_or("a test"));
}
