//! Supervisors of many children without ids.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{
    AnyPid, ChildCounts, ChildError, ExitReason, Node, Pid, Shutdown, SpawnError, SpecError,
    StartChildError, Supervisor, SupervisorMethods as _, spec,
};
use tokio::sync::Notify;

use super::worker::{Log, Plan, Start, Worker, WorkerMethods as _, pids, worker, written};
use crate::fixture::{Counter, eventually, node};

async fn start(supervisor: &Pid<Supervisor>, log: &Log) -> AnyPid {
    supervisor.start_child(worker("a", log)).await.unwrap()
}

fn crash(node: &Node, pid: &AnyPid) {
    node.pid::<Worker>(pid).crash().unwrap();
}

/// supervisor_SUITE: simple_one_for_one
#[tokio::test(start_paused = true)]
async fn dynamic_children_are_added_without_ids_and_restarted_one_by_one() {
    let (node, log) = (node("a@h"), Log::default());
    let supervisor = Supervisor::dynamic().start(&node).await.unwrap();
    let (one, two) = (start(&supervisor, &log).await, start(&supervisor, &log).await);
    crash(&node, &one);
    eventually("it is restarted", async || {
        let pids = pids(&supervisor).await;
        pids.len() == 2 && !pids.contains(&one)
    })
    .await;
    assert!(pids(&supervisor).await.contains(&two));
}

/// supervisor_SUITE: simple_one_for_one_escalation
#[tokio::test(start_paused = true)]
async fn a_dynamic_supervisor_gives_up_and_takes_all_along() {
    let (node, log) = (node("a@h"), Log::default());
    let spec = Supervisor::dynamic().intensity(0, Duration::from_secs(60));
    let supervisor = spec.start(&node).await.unwrap();
    let ended = node.monitor(&supervisor);
    let one = start(&supervisor, &log).await;
    start(&supervisor, &log).await;
    crash(&node, &one);
    assert_eq!(ended.await.reason, ExitReason::Shutdown);
    assert_eq!(node.actors_count(), 0);
}

/// supervisor_SUITE: child_adm_simple, count_children
#[tokio::test(start_paused = true)]
async fn dynamic_children_are_terminated_by_pid_and_then_forgotten() {
    let (node, log) = (node("a@h"), Log::default());
    let supervisor = Supervisor::dynamic().start(&node).await.unwrap();
    let (one, two) = (start(&supervisor, &log).await, start(&supervisor, &log).await);
    assert_eq!(supervisor.terminate_pid(one.clone()).await.unwrap(), Ok(()));
    assert_eq!(pids(&supervisor).await, [two]);
    let again = supervisor.terminate_pid(one.clone()).await.unwrap();
    assert_eq!(again, Err(ChildError::NotFound(one.to_string())));
    let counts = ChildCounts { specs: 1, active: 1, supervisors: 0, workers: 1 };
    assert_eq!(supervisor.count_children().await, Ok(counts));
    for refused in [
        supervisor.delete_child("a".to_owned()).await.unwrap(),
        supervisor.restart_child("a".to_owned()).await.unwrap().map(drop).map_err(refusal),
    ] {
        assert_eq!(refused, Err(ChildError::Dynamic));
    }
}

fn refusal(error: StartChildError) -> ChildError {
    let StartChildError::Refused(refused) = error else { panic!("{error}") };
    refused
}

/// supervisor_SUITE: sup_start_ignore_temporary_child_start_child_simple, and for a failed start
#[tokio::test(start_paused = true)]
async fn dynamic_children_that_do_not_start_are_not_there() {
    let (node, log) = (node("a@h"), Log::default());
    let supervisor = Supervisor::dynamic().start(&node).await.unwrap();
    let ignoring = Plan::new("a", &log).starts([Start::Ignore]).child();
    assert_eq!(supervisor.start_child(ignoring).await, Err(StartChildError::Ignored));
    let failing = Plan::new("a", &log).starts([Start::Fail]).child();
    let failed = supervisor.start_child(failing).await;
    assert!(matches!(failed, Err(StartChildError::Failed(SpawnError::InitFailed(_)))));
    assert_eq!(supervisor.count_children().await.unwrap().specs, 0);
}

#[tokio::test(start_paused = true)]
async fn a_child_beyond_the_bound_is_refused_until_another_ends() {
    let (node, log) = (node("a@h"), Log::default());
    let supervisor = Supervisor::dynamic().max_children(2).start(&node).await.unwrap();
    let one = start(&supervisor, &log).await;
    start(&supervisor, &log).await;
    let refused = supervisor.start_child(worker("a", &log)).await;
    assert_eq!(refused, Err(ChildError::MaxChildren(2).into()));
    supervisor.terminate_pid(one).await.unwrap().unwrap();
    start(&supervisor, &log).await;
}

#[tokio::test(start_paused = true)]
async fn a_dynamic_supervisor_begins_without_children() {
    let node = node("a@h");
    let spec = Supervisor::dynamic().child(spec::<Counter>(1).id("one"));
    assert_eq!(spec.check(), Err(SpecError::ChildOfDynamic));
    assert!(matches!(spec.start(&node).await, Err(SpawnError::BadArguments(_))));
    assert_eq!(node.actors_count(), 0);
}

/// OTP: "the children of a simple_one_for_one supervisor are stopped concurrently".
#[tokio::test(start_paused = true)]
async fn dynamic_children_are_stopped_all_at_once() {
    let (node, log, gate) = (node("a@h"), Log::default(), Arc::new(Notify::new()));
    let supervisor = Supervisor::dynamic().start(&node).await.unwrap();
    let holding = Plan::new("held", &log).holds(&gate).child().shutdown(Shutdown::Infinity);
    for _ in 0..10 {
        start(&supervisor, &log).await;
    }
    supervisor.start_child(holding).await.unwrap();
    let ended = node.monitor(&supervisor);
    node.stop(&supervisor, ExitReason::Shutdown);
    eventually("the others have ended", async || node.actors_count() == 2).await;
    gate.notify_one();
    assert_eq!(ended.await.reason, ExitReason::Shutdown);
    assert_eq!(written(&log).last().unwrap(), "-held");
}

/// Uses more children than the supervisor stops in one step, both when it is told to stop and when it gives up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn thousands_of_children_exit_with_their_supervisor() {
    for gives_up in [false, true] {
        let (node, log) = (node("a@h"), Log::default());
        let (gate, shut) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let spec = Supervisor::dynamic().intensity(0, Duration::from_secs(60));
        let supervisor = spec.start(&node).await.unwrap();
        let held = Plan::new("held", &log).holds(&gate).child().shutdown(Shutdown::Infinity);
        let late = Plan::new("late", &log).holds(&shut).child();
        let late = late.shutdown(Shutdown::After(Duration::from_millis(20)));
        let first = start(&supervisor, &log).await;
        supervisor.start_child(held).await.unwrap();
        supervisor.start_child(late).await.unwrap();
        for _ in 0..2500 {
            start(&supervisor, &log).await;
        }
        let ended = node.monitor(&supervisor);
        if gives_up {
            crash(&node, &first);
        } else {
            node.stop(&supervisor, ExitReason::Shutdown);
        }
        eventually("all but one have ended", async || node.actors_count() == 2).await;
        gate.notify_one();
        assert_eq!(ended.await.reason, ExitReason::Shutdown);
        assert_eq!(written(&log).last().unwrap(), "-held");
        assert_eq!(node.actors_count(), 0);
    }
}

/// Set this variable to test with a million children instead of five thousand.
const MANY: &str = "STARLINGS_TEST_MANY";

/// supervisor_SUITE: simple_one_for_one_scale_many_temporary_children
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn many_temporary_children_come_and_go() {
    let count = if std::env::var_os(MANY).is_some() { 1_000_000 } else { 5000 };
    let node = node("a@h");
    let supervisor = Supervisor::dynamic().start(&node).await.unwrap();
    let child = spec::<Counter>(1).temporary();
    let mut pids = Vec::new();
    for _ in 0..count {
        pids.push(supervisor.start_child(child.clone()).await.unwrap());
    }
    let children = async || supervisor.count_children().await.unwrap();
    assert_eq!(children().await.active, count);
    let half = pids.len() / 2;
    while pids.len() > half {
        // Kill only as many at a time as the supervisor can process within the timeout.
        let ended = pids.split_off(half.max(pids.len().saturating_sub(50_000)));
        ended.iter().for_each(|pid| node.kill(pid));
        let left = pids.len() as u64;
        eventually("they are forgotten", async || children().await.specs == left).await;
    }
    let down = node.monitor(&supervisor);
    node.stop(&supervisor, ExitReason::Shutdown);
    assert_eq!(down.await.reason, ExitReason::Shutdown);
    assert_eq!(node.actors_count(), 0);
}
