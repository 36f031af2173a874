//! Tests that cannot run on this machine.

use std::fmt::Display;
use std::io::Write as _;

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
