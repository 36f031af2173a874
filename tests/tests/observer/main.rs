//! The observer and the attached shell, tested with real processes, a real browser and Prometheus' own tools.
//!
//! Tests that need Chromium or `promtool` report that they are skipped if those are missing. `.ci/run` has both.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests are tests too; an answer of another form fails them"
)]

mod attach;
#[path = "../it/binary.rs"]
mod binary;
mod browser;
mod causes;
mod diagnosed;
mod guards;
mod http;
mod jobs;
mod page;
mod pods;
mod probes;
mod problems;
mod prometheus;
mod questions;
mod readiness;
mod shop;
mod timings;
mod waits;

use std::fmt::Debug;
use std::process::Command;
use std::time::Duration;

use tokio::time::Instant;

/// How long anything may take before a test fails. Far above what it takes on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// Polls `look` until its result satisfies `fits`, and returns that result.
#[track_caller]
fn until<T: Debug>(mut look: impl FnMut() -> T, fits: impl Fn(&T) -> bool) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let seen = look();
        if fits(&seen) {
            return seen;
        }
        assert!(Instant::now() < deadline, "the condition was never met; last value: {seen:#?}");
        std::thread::park_timeout(Duration::from_millis(100));
    }
}

/// Whether a program is installed. If not, reports the test as skipped.
fn has(program: &str) -> bool {
    let is_there = Command::new(program).arg("--version").output().is_ok();
    if !is_there {
        starlings_tests::skip(format!("there is no {program}"));
    }
    is_there
}
