//! The observer and the attached shell, tested with real processes, a real browser and Prometheus' own tools.
//!
//! Tests that need Chromium or `promtool` report that they are skipped if those are missing. `.ci/run` has both.

mod attach;
mod browser;
mod causes;
#[expect(dead_code, reason = "the tests in virtual time use the rest")]
#[path = "../../../extensions/tests/operations/diagnosed.rs"]
mod diagnosed;
mod durable;
mod endpoints;
mod gaps;
mod guards;
mod jobs;
mod page;
mod pods;
mod probes;
mod problems;
mod programs;
mod prometheus;
mod questions;
mod readiness;
mod replicas;
mod shop;
mod timings;

use programs::has;
use starlings_fixtures::http;
use starlings_fixtures::polling::until;
use starlings_processes::binary;
