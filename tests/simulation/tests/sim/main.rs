//! The protocols, run in the simulated world under many seeds.

/// Like `println!`, but bypasses the test runner's capture, so that it prints even if the test passes.
macro_rules! say {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

mod cache;
mod membership;
mod placement;
mod registry;
mod session;
mod swarm;
mod tables;
