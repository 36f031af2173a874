//! Code that the tests share with the nodes that they start.

pub mod binary;
pub mod faults;
mod ports;
pub mod shop;
mod skipping;
pub mod teller;

pub use ports::free_address;
pub use skipping::skip;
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
