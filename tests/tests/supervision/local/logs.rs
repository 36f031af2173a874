//! Tests of what a supervisor logs. Each event names its node, because one process may run several nodes.

use std::time::Duration;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{
    ExitReason, OnConflict, Placement, Shutdown, Supervisor, SupervisorMethods as _, spec, spec_on,
};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use super::worker::{self, Plan, Start, WorkerMethods as _, up};
use crate::bridge::Bridge;
use crate::captured_log::{Log, assert_one, lines_containing};
use crate::fixture::{Counter, eventually, node};

#[tokio::test(start_paused = true)]
async fn restarts_and_starts_that_fail_are_logged_with_node_child_and_error() {
    let (node, log, listener) = (node("a@h"), worker::Log::default(), Log::default());
    let _listening = listener.listen();
    let starts = [Start::Up, Start::Up, Start::Fail, Start::Fail];
    let child = Plan::new("job", &log).starts(starts).child();
    let spec = Supervisor::one_for_one().intensity(2, Duration::from_secs(60)).child(child);
    let supervisor = spec.start(&node).await.unwrap();
    let ended = node.monitor(&supervisor);
    let first = up(&node, &supervisor, "job", None).await;
    first.end(ExitReason::error("bad")).unwrap();
    let second = up(&node, &supervisor, "job", Some(&first)).await;
    let of = |pid: &str| format!("node=a@h supervisor={supervisor} child=\"job\"{pid}");
    assert_one(&listener, "INFO", "child exited", &of(&format!(" pid={first} reason=Error: bad")));
    assert_one(&listener, "INFO", "child restarted", &of(&format!(" pid={second}")));
    assert!(second.to_string().starts_with("<0."), "{second}");
    second.crash().unwrap();
    assert_eq!(ended.await.reason, ExitReason::Shutdown);
    let error = of(" error=init failed: Error: told to fail");
    assert_one(&listener, "WARN", "child failed to restart", &error);
    let supervisor = format!("node=a@h supervisor={supervisor}");
    let gave_up =
        "supervisor gives up: its children needed more restarts than allowed by `intensity`";
    assert_one(&listener, "WARN", gave_up, &of(" reason=init failed: Error: told to fail"));
    let end = format!("{supervisor} reason=Shutdown cause=Intensity");
    assert_one(&listener, "INFO", "supervisor exiting", &end);
}

/// Sequence: a dynamic supervisor removes its child as it gives up, and the supervisor above it gives up in turn.
#[tokio::test(start_paused = true)]
async fn supervisors_that_give_up_name_the_child_whose_failure_began_it() {
    let (node, log, listener) = (node("a@h"), worker::Log::default(), Log::default());
    let _listening = listener.listen();
    let period = Duration::from_secs(60);
    let pool = Supervisor::dynamic().intensity(0, period).name("pool").into_child("pool");
    let top = Supervisor::one_for_one().intensity(0, period).child(pool);
    let top = top.start(&node).await.unwrap();
    let ended = node.monitor(&top);

    let pool = node.named::<Supervisor>("pool").unwrap();
    let job = pool.start_child(Plan::new("job\n", &log).child()).await.unwrap();
    node.stop(&job, ExitReason::error("bad\ntariff"));
    assert_eq!(ended.await.reason, ExitReason::Shutdown);

    let cause =
        r#"the restart limit was reached when the child "job\n" exited with Error: bad\ntariff"#;
    let lines = lines_containing(&listener, "supervisor gives up");
    let [of_pool, of_top] = &lines[..] else { panic!("{lines:#?}") };
    assert!(of_pool.ends_with(r#"child="job\n" reason=Error: bad\ntariff"#), "{of_pool}");
    assert!(of_top.ends_with(&format!("child=\"pool\" reason=Shutdown; {cause}")), "{of_top}");

    let entries = node.journal().entries();
    let gave_up = entries
        .iter()
        .find(|(_, entry)| entry.serial == Some(pool.any().serial()) && entry.kind == "GaveUp");
    assert!(gave_up.unwrap().1.why.ends_with(cause));
}

#[tokio::test(start_paused = true)]
async fn a_child_that_is_killed_since_it_did_not_stop_is_logged_with_its_node() {
    let (node, log, listener) = (node("a@h"), worker::Log::default(), Log::default());
    let held = Plan::new("held", &log).holds(&std::sync::Arc::default()).child();
    let held = held.shutdown(Shutdown::After(Duration::from_secs(1)));
    let supervisor = Supervisor::one_for_one().child(held).start(&node).await.unwrap();
    let pid = up(&node, &supervisor, "held", None).await;
    let _listening = listener.listen();
    supervisor.terminate_child("held".to_owned()).await.unwrap().unwrap();
    let fields = format!("node=a@h supervisor={supervisor} child=\"held\" pid={pid}");
    assert_one(
        &listener,
        "WARN",
        "killing a child that did not stop within its `shutdown` time",
        &fields,
    );
}

#[tokio::test(start_paused = true)]
async fn that_a_node_starts_no_more_children_is_logged() {
    let (a, b, listener) = (node("a@h"), node("b@h"), Log::default());
    let _bridge = Bridge::between(&a, &b);
    let placement = Placement::FirstOf(vec![b.name().clone(), a.name().clone()]);
    let child = spec_on::<Counter>(placement, 1).id("one");
    let supervisor = Supervisor::one_for_one().child(child).start(&a).await.unwrap();
    let _listening = listener.listen();
    b.shutdown().await;
    eventually("it is logged", async || !lines_containing(&listener, "child restarted").is_empty())
        .await;
    let fields = format!("node=a@h supervisor={supervisor} child=\"one\" peer=b@h");
    assert_one(
        &listener,
        "INFO",
        "the child's node is shutting down: starting the child on another node",
        &fields,
    );
}

#[tokio::test(start_paused = true)]
async fn the_option_that_keeps_a_spec_from_being_sent_is_named() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let supervisor = Supervisor::one_for_one().start(&b).await.unwrap();
    let supervisor = a.pid::<Supervisor>(supervisor.any());

    let child = || spec_on::<Counter>(Placement::Here, 1);
    for (option, spec) in [
        ("spec_on`", spec::<Counter>(1)),
        ("on_conflict`", child().on_conflict(OnConflict::Notify)),
        ("may_start_pending`", child().may_start_pending()),
        ("with_ref`", child().with_ref::<Counter>(&a).0),
        ("strong_name`", child().strong_name("one")),
    ] {
        let listener = Log::default();
        let _listening = listener.listen();
        let error = supervisor.start_child(spec).await.unwrap_err();
        assert!(error.to_string().contains(option), "{error}");

        let lines = lines_containing(&listener, "cannot be sent");
        assert!(matches!(&lines[..], [line] if line.contains(option)), "{option}: {lines:?}");
    }
}

/// The values that are dropped here panic, which is logged.
#[tokio::test(start_paused = true)]
async fn a_drop_that_panics_is_logged() {
    let (node, listener) = (node("a@h"), Log::default());
    let supervisor = Supervisor::one_for_one().start(&node).await.unwrap();
    supervisor.start_child(super::drops::armed("armed").temporary()).await.unwrap();
    let _listening = listener.listen();
    supervisor.terminate_child("armed".to_owned()).await.unwrap().unwrap();
    let fields = format!("node=a@h supervisor={supervisor} child=\"armed\"");
    assert_one(
        &listener,
        "WARN",
        "caught a panic while dropping a child's arguments or the state kept for its restart",
        &fields,
    );
}

/// Panics when a restart is logged.
struct Panicking;

impl<S: tracing::Subscriber> Layer<S> for Panicking {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        assert!(!format!("{event:?}").contains("child restarted"), "a bug in the subscriber");
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_that_panics_at_a_restart_does_not_start_the_child_again() {
    let (node, log) = (node("a@h"), worker::Log::default());
    let _listening = starlings_fixtures::log_to(tracing_subscriber::registry().with(Panicking));
    let child = Plan::new("job", &log).child();
    let supervisor = Supervisor::one_for_one().child(child).start(&node).await.unwrap();
    let first = up(&node, &supervisor, "job", None).await;
    first.end(ExitReason::error("bad")).unwrap();
    up(&node, &supervisor, "job", Some(&first)).await;
    assert_eq!(supervisor.which_children().await.unwrap()[0].restarts, 1);
}

#[tokio::test(start_paused = true)]
async fn a_child_type_that_keeps_failing_does_not_hide_the_failure_of_another() {
    let (node, log, listener) = (node("a@h"), worker::Log::default(), Log::default());
    let _listening = listener.listen();
    let supervisor = Supervisor::one_for_one()
        .intensity(100, Duration::from_secs(60))
        .child(Plan::new("job", &log).child())
        .child(spec::<Counter>(0).id("counter"))
        .start(&node)
        .await
        .unwrap();

    let mut job = up(&node, &supervisor, "job", None).await;
    for _ in 0..30 {
        job.end(ExitReason::error("bad")).unwrap();
        job = up(&node, &supervisor, "job", Some(&job)).await;
    }
    assert_eq!(lines_containing(&listener, "child exited").len(), 20);

    let children = supervisor.which_children().await.unwrap();
    let counter = children.iter().find(|child| child.id == "counter").unwrap();
    node.kill(counter.pid.as_ref().unwrap());
    eventually("it is logged", async || lines_containing(&listener, "child exited").len() == 21)
        .await;
}
