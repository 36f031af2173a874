//! Tests of what a node logs.

use std::io;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Exit, ExitReason, Pid};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tracing::Level;

use crate::bridge::Bridge;
use crate::captured_log::{Log, assert_one, lines_containing};
use crate::fixture::{Counter, DEADLINE, eventually, node};

#[tokio::test(start_paused = true)]
async fn the_exit_of_an_actor_is_logged_with_its_node_pid_type_and_reason() {
    let (a, b, log) = (node("a@h"), node("b@h"), Log::default());
    let _listening = log.listen();
    let ended: Pid<Counter> = a.spawn::<Counter>(1).await.unwrap();
    let _alive = b.spawn::<Counter>(1).await.unwrap();
    a.stop(&ended, ExitReason::Shutdown);
    a.monitor(&ended).await;
    // The exit of the monitor's own endpoint is logged too.
    let end = format!("actor exited node=a@h pid={ended}");
    eventually("it is logged", async || !lines_containing(&log, &end).is_empty()).await;
    assert_one(&log, "DEBUG", &end, "kind=\"test.counter\" reason=Shutdown");
}

#[tokio::test(start_paused = true)]
async fn failures_without_a_supervisor_are_warnings_at_a_limited_rate() {
    let (node, log) = (node("a@h"), Log::default());
    let _listening = log.listen_at(Level::INFO);
    let fail = async || {
        let pid: Pid<Counter> = node.spawn::<Counter>(1).await.unwrap();
        let ended = node.monitor(&pid);
        node.stop(&pid, ExitReason::error("enough"));
        ended.await;
    };

    for _ in 0..1000 {
        fail().await;
    }
    let lines = lines_containing(&log, "actor failed");
    assert_eq!(lines.len(), 20);
    assert!(
        lines[0].starts_with("WARN") && lines[0].ends_with("reason=Error: enough"),
        "{lines:?}"
    );

    tokio::time::sleep(std::time::Duration::from_secs(10)).await;
    fail().await;
    assert!(lines_containing(&log, "actor failed")[20].ends_with("omitted=980"));
}

#[tokio::test(start_paused = true)]
async fn nodes_that_come_and_go_are_logged_with_both_names_and_the_reason() {
    let (a, b, log) = (node("a@h"), node("b@h"), Log::default());
    let _listening = log.listen();
    let bridge = Bridge::between(&a, &b);
    bridge.cut();
    eventually("it is logged", async || lines_containing(&log, "node down").len() == 2).await;
    for (at, peer) in [("a@h", "b@h"), ("b@h", "a@h")] {
        let of = format!("node={at} peer={peer}");
        assert_one(&log, "INFO", &format!("node up {of}"), "incarnation=1 hidden=false");
        assert_one(&log, "INFO", &format!("node down {of}"), "reason=Closed");
    }
}

/// Goal: a failure for which the actor has no handler is a warning; other events without a handler are not.
#[tokio::test(start_paused = true)]
async fn a_failure_that_no_handler_takes_is_a_warning() {
    let (node, log) = (node("a@h"), Log::default());
    let _listening = log.listen();
    let counter: Pid<Counter> = node.spawn::<Counter>(1).await.unwrap();
    let ended = |reason| Exit { pid: counter.any().clone(), reason, linked: true };
    node.notify(counter.any(), ended(ExitReason::Killed));
    node.notify(counter.any(), ended(ExitReason::Shutdown));
    node.notify(counter.any(), "something else");
    node.notify_failure(counter.any(), "a name is lost");
    let unheard = || lines_containing(&log, "no handler for this event");
    eventually("it is logged", async || unheard().len() == 4).await;
    let levels: Vec<_> =
        unheard().iter().map(|line| line.split(' ').next().unwrap().to_owned()).collect();
    assert_eq!(levels, ["WARN", "DEBUG", "DEBUG", "WARN"]);
}

/// Goal: the program's code runs without any lock held, so a tracing subscriber may query the connected nodes.
#[tokio::test]
async fn a_subscriber_may_ask_for_the_nodes_that_it_hears_of() {
    let (a, b) = (node("a@h"), node("b@h"));
    let (done, is_done) = oneshot::channel();
    // Use a separate thread, because a timeout cannot interrupt a thread that has deadlocked on itself.
    std::thread::spawn(move || {
        let asked = a.clone();
        let asks = move || {
            let _ = asked.nodes();
            io::sink()
        };
        let subscriber = tracing_subscriber::fmt().with_writer(asks).finish();
        tracing::subscriber::with_default(subscriber, || Bridge::between(&a, &b).cut());
        done.send(())
    });
    timeout(DEADLINE, is_done).await.expect("the subscriber should not deadlock").unwrap();
}
