//! A deterministic simulator for the pure protocols. Each crate has its own simulations in `src/proto/tests`.
//!
//! [`world`] runs state machines on virtual time, with faults drawn from a seed. [`invariant`] defines the trait for
//! properties that must hold in a run, and [`swarm`] runs a workload under faults with many seeds.

pub mod invariant;
pub mod swarm;
pub mod world;

/// Like `println!`, but bypasses the test runner's capture, so that it prints even if the test passes.
#[macro_export]
macro_rules! say {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}
