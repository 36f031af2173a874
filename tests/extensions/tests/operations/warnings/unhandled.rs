//! Events for which the actor has no handler, and the names of the handlers that it has.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::paused;
use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::sleep;

use super::Warnings;
use crate::diagnosed::{own_problems, problem, row_where, rows, text};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Poll;

#[derive(Debug)]
struct Refresh;

#[derive(Debug)]
struct Explode;

type Setup = fn(&Cx<Tracker>);

/// Has handlers for `Refresh` and `Explode`, but for no other event.
struct Tracker;

#[actor(name = "test.tracker", spawnable = false)]
impl Tracker {
    fn init(setup: Setup, cx: &mut Cx<Self>) -> Self {
        setup(cx);
        Self
    }

    #[info]
    async fn refresh(&self, _: Refresh) {
        sleep(60 * SECOND).await;
    }

    #[info]
    fn explode(&self, _: Explode) -> Result<(), String> {
        Err("exploded".to_owned())
    }
}

async fn spawn(node: &Node, setup: Setup) -> Pid<Tracker> {
    node.spawn::<Tracker>(setup).await.unwrap()
}

/// Checks the warning and the problem that an actor with this setup causes.
async fn assert_reported(setup: Setup, event: &str, message: &str) {
    let warnings = Warnings::listen();
    let [node, _peer] = paused::pair().await;
    let tracker = spawn(&node, setup).await;
    let other = node.spawn::<Tracker>(|_| ()).name("other").group("trackers").await.unwrap();
    node.stop(&other, ExitReason::Normal);
    sleep(5 * SECOND).await;

    let line = warnings.only(message);
    assert!(line.contains(&format!("pid={tracker} kind=\"test.tracker\"")), "{line}");
    assert!(line.contains(event) && line.contains("add an #[info] method"), "{line}");

    let problems = own_problems(&node).await;
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert_eq!(text(problem, "kind"), "UnhandledEvent");
    assert_eq!(text(problem, "about"), "test.tracker");
    assert!(text(problem, "why").ends_with(event), "{problem:?}");
    assert!(text(problem, "description").starts_with(message), "{problem:?}");
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_timer_without_a_handler_is_reported() {
    let message = "no handler for the event of a timer";
    assert_reported(|cx| _ = cx.send_after(SECOND, Poll), "Poll", message).await;
    assert_reported(|cx| _ = cx.send_every(SECOND, || Poll), "Poll", message).await;
    assert_reported(|cx| std::mem::forget(cx.timeout(SECOND, Poll)), "Poll", message).await;
    assert_reported(|cx| cx.continue_with(Poll), "Poll", message).await;
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_watch_without_a_handler_is_reported() {
    let message = "no handler for the event of a watch, a monitor or a subscription";
    assert_reported(Cx::monitor_nodes, "NodeEvent", message).await;

    let monitor_group: Setup = |cx| drop(cx.node().groups().monitor("trackers", &cx.pid()));
    assert_reported(monitor_group, "GroupEvent", message).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_failure_of_a_monitored_actor_needs_a_handler() {
    let warnings = Warnings::listen();
    let node = Node::local().await.unwrap();
    for reason in [ExitReason::Normal, ExitReason::Shutdown, ExitReason::Killed] {
        let other = node.spawn::<Tracker>(|_| ()).name("other").await.unwrap();
        spawn(&node, |cx| _ = cx.monitor(&cx.node().whereis("other").unwrap())).await;
        node.stop(&other, reason);
        sleep(SECOND).await;
    }

    problem(&node, "UnhandledEvent", 1).await;
    assert!(warnings.only("no handler").contains("Killed"));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_stream_is_no_loss() {
    let warnings = Warnings::listen();
    let node = Node::local().await.unwrap();
    spawn(&node, |cx| _ = cx.stream(futures_util::stream::empty::<u32>())).await;
    sleep(SECOND).await;

    warnings.only("a stream has ended");
    assert_eq!(own_problems(&node).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_problem_has_the_description_of_its_latest_cause() {
    let [node, _peer] = paused::pair().await;
    spawn(&node, |cx| cx.continue_with(Poll)).await;
    problem(&node, "UnhandledEvent", 1).await;
    spawn(&node, Cx::monitor_nodes).await;

    let problem = problem(&node, "UnhandledEvent", 2).await;
    assert!(text(&problem, "why").ends_with("NodeEvent"), "{problem:?}");
    assert!(text(&problem, "description").contains("a watch"), "{problem:?}");
}

#[tokio::test(start_paused = true)]
async fn events_that_an_actor_may_ignore_stay_quiet() {
    let warnings = Warnings::listen();
    let node = Node::local().await.unwrap();
    let tracker = spawn(&node, |cx| {
        cx.task(async {});
        cx.task(async { 7 });
        cx.cancel(cx.send_after(SECOND, Poll));
        cx.trap_exits(true);
    })
    .await;
    node.exit(&tracker, ExitReason::Normal);
    node.notify(tracker.any(), Poll);
    sleep(5 * SECOND).await;

    assert_eq!(warnings.containing(""), [""; 0]);
    assert_eq!(own_problems(&node).await, []);
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_actors_without_a_handler_write_one_line_and_are_all_counted() {
    let warnings = Warnings::listen();
    let node = Node::local().await.unwrap();
    for _ in 0..10_000 {
        spawn(&node, |cx| cx.continue_with(Poll)).await;
    }
    problem(&node, "UnhandledEvent", 10_000).await;
    warnings.only("");

    sleep(300 * SECOND).await;
    spawn(&node, |cx| cx.continue_with(Poll)).await;
    problem(&node, "UnhandledEvent", 10_001).await;
    warnings.only("omitted=9999");
}

#[tokio::test(start_paused = true)]
async fn unnoticed_failures_and_failed_handoffs_are_logged_at_a_limited_rate() {
    let warnings = Warnings::listen();
    let node = Node::local().await.unwrap();
    for _ in 0..100 {
        let tracker = spawn(&node, |cx| assert!(cx.hand_on(&7).is_err())).await;
        node.notify_failure(tracker.any(), Poll);
    }

    problem(&node, "UnhandledEvent", 100).await;
    assert_eq!(warnings.containing("will not notice the failure").len(), 20);
    assert_eq!(warnings.containing("state handoff failed").len(), 20);
}

#[tokio::test(start_paused = true)]
async fn reports_and_the_log_name_an_info_method() {
    let warnings = Warnings::listen();
    let node = Node::local().await.unwrap();
    let busy = spawn(&node, |cx| cx.continue_with(Refresh)).await;
    sleep(SECOND).await;
    let method = node.visit_actor(busy.any().serial(), |seen| seen.method());
    assert_eq!(method, Some(Some("refresh")));

    spawn(&node, |cx| cx.continue_with(Explode)).await;
    row_where(&node, "events", |row| text(row, "method") == "explode").await;
    assert!(warnings.only("actor failed").contains("method=\"explode\""));

    sleep(60 * SECOND).await;
    let mut timings = rows(&node, "timings").await;
    timings.retain(|row| row["count"] == 1_u64.into() && row["is_for_events"] == true.into());
    let methods: Vec<_> = timings.iter().map(|row| text(row, "method")).collect();
    assert_eq!(methods, ["refresh", "explode"]);
}
