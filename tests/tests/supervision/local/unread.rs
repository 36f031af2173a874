//! A successful restart does not wake its supervisor unless something depends on it. These tests use no calls to wait,
//! because a call would wake the supervisor and hide a missing wake-up.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{
    Backoff, ChildSpec, ChildState, ExitReason, Node, Pid, Shutdown, Supervisor,
    SupervisorMethods as _, SupervisorSpec,
};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::worker::{Log, Plan, Start, eventually_written, pids, states, worker, written};
use crate::captured_log::lines_containing;
use crate::fixture::node;

const SECOND: Duration = Duration::from_secs(1);

/// Lets the paused clock advance, which it does only when all tasks are idle.
async fn pass(time: Duration) {
    timeout(time, std::future::pending::<()>()).await.unwrap_err();
}

/// A child `a` whose first restart waits for the gate.
fn gated(log: &Log, gate: &Arc<Notify>) -> ChildSpec {
    Plan::new("a", log).starts([Start::Up, Start::Hang(Arc::clone(gate))]).child().name("a")
}

async fn kill(node: &Node, name: &str) {
    node.kill(&node.whereis(name).unwrap());
    pass(SECOND).await;
}

/// Starts the supervisor, kills its child `a`, and waits until all tasks are idle.
async fn restart(node: &Node, spec: SupervisorSpec) -> Pid<Supervisor> {
    let supervisor = spec.start(node).await.unwrap();
    kill(node, "a").await;
    supervisor
}

#[tokio::test(start_paused = true)]
async fn a_restart_is_logged_at_once_and_the_next_call_sees_the_new_instance() {
    let (node, log, listener) = (node("a@h"), Log::default(), crate::captured_log::Log::default());
    let _listening = listener.listen();
    let spec = Supervisor::one_for_one().child(worker("a", &log).name("a"));
    let supervisor = restart(&node, spec).await;
    assert_eq!(lines_containing(&listener, "child restarted").len(), 1);
    assert!(node.journal().entries().iter().any(|(_, entry)| entry.kind == "Restarted"));
    assert_eq!(pids(&supervisor).await, [node.whereis("a").unwrap()]);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_exits_before_its_restart_is_read_is_restarted_again() {
    let (node, log) = (node("a@h"), Log::default());
    let child = Plan::new("a", &log).starts([Start::Up, Start::Crash]).child().name("a");
    restart(&node, Supervisor::one_for_one().child(child)).await;
    assert_eq!(written(&log), ["+a", "+a", "-a", "+a"]);
    kill(&node, "a").await;
    assert_eq!(written(&log), ["+a", "+a", "-a", "+a", "+a"]);
}

#[tokio::test(start_paused = true)]
async fn a_child_whose_restart_is_unread_is_stopped_gracefully_and_in_order() {
    let (node, log) = (node("a@h"), Log::default());
    let spec = Supervisor::one_for_one().child(worker("first", &log));
    let spec = spec.child(worker("a", &log).name("a")).child(worker("last", &log));
    let supervisor = restart(&node, spec).await;
    log.lock().clear();
    let reason = node.stop_within(&supervisor, ExitReason::Shutdown, SECOND).await;
    assert_eq!(reason, ExitReason::Shutdown);
    assert_eq!(written(&log), ["-last", "-a", "-first"]);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_arrives_during_a_restart_is_served_when_the_child_has_started() {
    let (node, log, gate) = (node("a@h"), Log::default(), Arc::default());
    let supervisor = restart(&node, Supervisor::one_for_all().child(gated(&log, &gate))).await;
    let child = worker("b", &log);
    let added = tokio::spawn(async move { supervisor.start_child(child).await });
    pass(SECOND).await;
    gate.notify_one();
    timeout(SECOND, added).await.unwrap().unwrap().unwrap();
    assert_eq!(written(&log), ["+a", "+a", "+b"]);
}

#[tokio::test(start_paused = true)]
async fn an_exit_that_arrives_during_a_restart_is_handled_when_the_child_has_started() {
    let (node, log, gate) = (node("a@h"), Log::default(), Arc::default());
    let spec = Supervisor::rest_for_one().child(worker("first", &log).name("first"));
    restart(&node, spec.child(gated(&log, &gate))).await;
    kill(&node, "first").await;
    gate.notify_one();
    eventually_written(&log, "+a", 3).await;
    assert_eq!(written(&log), ["+first", "+a", "+a", "-a", "+first", "+a"]);
}

#[tokio::test(start_paused = true)]
async fn a_supervisor_that_gives_up_during_a_restart_exits_when_the_child_has_started() {
    let (node, log, gate) = (node("a@h"), Log::default(), Arc::default());
    let spec = Supervisor::one_for_one().intensity(1, 60 * SECOND).child(gated(&log, &gate));
    let supervisor = restart(&node, spec.child(worker("b", &log).name("b"))).await;
    let ended = node.monitor(&supervisor);
    kill(&node, "b").await;
    gate.notify_one();
    assert_eq!(timeout(SECOND, ended).await.unwrap().reason, ExitReason::Shutdown);
    assert_eq!(written(&log), ["+a", "+b", "+a", "-a"]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_that_times_out_is_retried() {
    let (node, log, gate) = (node("a@h"), Log::default(), Arc::default());
    let child = gated(&log, &gate).start_timeout(2 * SECOND);
    restart(&node, Supervisor::one_for_one().child(child)).await;
    pass(2 * SECOND).await;
    assert_eq!(written(&log), ["+a", "+a"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_restart_is_abandoned_after_the_shutdown_time() {
    let (node, log, gate) = (node("a@h"), Log::default(), Arc::default());
    let child = gated(&log, &gate).shutdown(Shutdown::After(SECOND));
    let supervisor = restart(&node, Supervisor::one_for_one().child(child)).await;
    let began = Instant::now();
    supervisor.terminate_child("a".to_owned()).await.unwrap().unwrap();
    assert_eq!(began.elapsed(), SECOND);
    assert_eq!(states(&supervisor).await, [("a".to_owned(), ChildState::Stopped)]);
}

#[tokio::test(start_paused = true)]
async fn a_killed_supervisor_leaves_no_child_whether_its_restart_is_unread_or_unfinished() {
    for is_finished in [false, true] {
        let (node, log, gate) = (node("a@h"), Log::default(), Arc::default());
        let supervisor = restart(&node, Supervisor::one_for_one().child(gated(&log, &gate))).await;
        if is_finished {
            gate.notify_one();
            pass(SECOND).await;
        }
        node.kill(&supervisor);
        pass(SECOND).await;
        assert_eq!(node.actors_count(), 0, "finished: {is_finished}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_uptime_that_resets_a_backoff_counts_from_the_start_of_the_child() {
    let (node, log) = (node("a@h"), Log::default());
    let backoff = Backoff::new(10 * SECOND, 60 * SECOND).jitter(0.0).reset_after(30 * SECOND);
    let child = worker("a", &log).name("a").backoff(backoff);
    restart(&node, Supervisor::one_for_one().child(child)).await;
    pass(60 * SECOND).await;
    kill(&node, "a").await;
    pass(10 * SECOND).await;
    assert_eq!(written(&log), ["+a", "+a", "+a"]);
}

/// The end of `init` races with the calls that wake the supervisor, and the child's exit with the report of its start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn no_restart_is_lost_on_two_threads() {
    const RESTARTS: usize = 500;
    let (node, log) = (node("a@h"), Log::default());
    let starts = std::iter::repeat_n(Start::Stop, RESTARTS);
    let spec = Supervisor::one_for_one().intensity(RESTARTS, 600 * SECOND);
    let supervisor =
        spec.child(Plan::new("a", &log).starts(starts).child()).start(&node).await.unwrap();
    for _ in 0..RESTARTS / 10 {
        supervisor.count_children().await.unwrap();
    }
    eventually_written(&log, "+a", RESTARTS + 1).await;
}
