//! Remote function calls between processes.

use serde_json::json;
use starlings_fixtures::send_signal;
use tokio::time::Instant;

use crate::shell::Shell;

// promise: run.output
#[test]
fn a_function_runs_in_another_process() {
    let (mut a, mut b) = Shell::pair();
    assert_eq!(a.ok("run b@localhost 0"), "b@localhost");
    assert_eq!(a.ok("run a@localhost 0"), "a@localhost");
    assert_eq!(a.refused("run c@localhost 0"), "NoConnection");
    assert_eq!(a.refused("run b@localhost 60000 timeout 20"), "Timeout");
    assert_eq!(b.ok("run a@localhost 1"), "a@localhost");
    // The function's node is killed while it runs.
    a.send("run b@localhost 60000 timeout 60000");
    b.kill();
    assert_eq!(a.answer().unwrap_err()["kind"], "NoConnection");
}

/// Goal: the caller enforces the timeout of a remote function call.
/// Method: the other process is paused, as if it were swapping or being debugged, and resumed later.
#[test]
fn a_timeout_comes_on_time_from_a_process_that_is_paused() {
    let (mut a, b) = Shell::pair();
    send_signal(b.process(), "-STOP");
    let start = Instant::now();
    assert_eq!(a.refused("run b@localhost 0 timeout 500"), "Timeout");
    let took = start.elapsed().as_millis();
    assert!((500..2000).contains(&took), "{took} ms");
    send_signal(b.process(), "-CONT");
    assert_eq!(
        a.ok("run b@localhost 1"),
        "b@localhost",
        "must not be the late reply to the first call"
    );
    assert_eq!(a.ok("flush"), json!([]));
}
