//! What keeps a session from being closed as idle, and what does not.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{ExitReason, Pid};

use super::{Log, LogMessage, LogMethods, Pair};
use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods, DEADLINE, eventually, node};
use crate::puppet::{busy, on, trapper};

/// Returns whether neither node needs the session.
fn is_idle(pair: &Pair) -> bool {
    let needs = [&pair.a, &pair.b].map(|node| pair.bridge().is_needed(node));
    needs == [false, false]
}

/// Resets the record of recent use, so that the messages sent so far do not keep the session open.
fn forget_use(pair: &Pair) {
    let _ = is_idle(pair);
}

#[tokio::test(start_paused = true)]
async fn session_is_needed_by_what_hangs_on_it() {
    let pair = Pair::new().await;
    pair.note(1);
    assert!(pair.bridge().is_needed(&pair.a), "the session was used recently");
    assert_eq!(pair.log.all().await, Ok(vec![1]));
    forget_use(&pair);
    assert!(is_idle(&pair), "holding a pid does not keep the session open");

    // Each of these needs the session on at least one node, for as long as it exists.
    let monitor = pair.a.monitor(&pair.log);
    forget_use(&pair);
    assert!(
        pair.bridge().is_needed(&pair.a) && pair.bridge().is_needed(&pair.b),
        "a monitor keeps the session open"
    );
    drop(monitor);
    forget_use(&pair);
    assert!(is_idle(&pair), "the monitor was removed");

    let counter = pair.b.spawn::<Counter>(7).await.unwrap();
    let counter = pair.a.pid::<Counter>(counter.any());
    let call = counter.get_later().send();
    forget_use(&pair);
    assert!(pair.bridge().is_needed(&pair.a), "a call is pending");
    drop(call);
    assert!(!pair.bridge().is_needed(&pair.a), "no call is pending any more");

    let holds = [pair.a.hold(pair.b.name()), pair.a.hold(pair.b.name())];
    for hold in holds {
        assert!(pair.bridge().is_needed(&pair.a), "{hold:?}");
    }
    assert!(!pair.bridge().is_needed(&pair.a), "the hold was released");
    let shares = Arc::new(AtomicBool::new(true));
    let (shared, b) = (Arc::clone(&shares), pair.b.name().clone());
    pair.a.hold_while(move |peer| peer.node == b && shared.load(Ordering::SeqCst));
    assert!(pair.bridge().is_needed(&pair.a), "a service shares state with the peer");
    shares.store(false, Ordering::SeqCst);
    assert!(!pair.bridge().is_needed(&pair.a));
}

#[tokio::test(start_paused = true)]
async fn background_casts_do_not_count_as_use_and_other_casts_by_name_do() {
    let pair = Pair::new().await;
    pair.b.register("log", &pair.b.bind(pair.log.any())).unwrap();
    forget_use(&pair);
    let message = || LogMessage::Note { number: 1, bytes: vec![] };
    let on_b = pair.a.on(pair.b.name());
    on_b.cast_named_in_background::<Log>("log", message()).unwrap();
    assert!(!pair.bridge().is_needed(&pair.a));
    on_b.cast_named::<Log>("log", message()).unwrap();
    assert!(pair.bridge().is_needed(&pair.a));
    assert_eq!(pair.log.all().await, Ok(vec![1, 1]));
}

/// Goal: messages with which nodes synchronize shared state do not reopen a session that is being closed.
#[tokio::test(start_paused = true)]
async fn background_casts_open_no_session() {
    let pair = Pair::new().await;
    pair.b.register("log", &pair.b.bind(pair.log.any())).unwrap();
    pair.bridge().freeze(&pair.a);
    let note = LogMessage::Note { number: 1, bytes: vec![] };
    pair.a.on(pair.b.name()).cast_named_in_background::<Log>("log", note).unwrap();
    pair.bridge().end_idle();
    assert_eq!(pair.carrier.dials.load(Ordering::SeqCst), 0);
}

/// Goal: a send by name reopens an idle session, even if other nodes have disconnected in the meantime.
#[tokio::test(start_paused = true)]
async fn a_node_that_was_idle_is_reached_by_name_after_others_have_gone() {
    let Pair { a, b, carrier, log: there } = Pair::new().await;
    let log: Pid<Log> = b.pid(there.any());
    b.register("log", &log).unwrap();
    // Drop the pid, because it would be enough to reopen the session too.
    drop(there);
    let other = Bridge::between(&a, &node("c@h"));
    carrier.bridges.lock().drain(..).for_each(|bridge| bridge.end_idle());
    other.cut();
    let note = LogMessage::Note { number: 1, bytes: vec![] };
    a.on(b.name()).cast_named::<Log>("log", note).unwrap();
    eventually("it has come", async || log.all().await == Ok(vec![1])).await;
}

/// Goal: removing a link or monitor after its session was lost does not open a new session.
#[tokio::test(start_paused = true)]
async fn bonds_taken_back_after_their_session_make_no_other_one() {
    let pair = Pair::new().await;
    let (watcher, log) = (trapper(&pair.a).await, pair.log.clone());
    let monitor = on(&watcher, move |cx| {
        cx.link(&log);
        cx.monitor(&log)
    })
    .await;
    let log = pair.log.clone();
    let go = busy(&watcher, move |cx| {
        cx.demonitor(monitor);
        cx.unlink(&log);
    })
    .await;
    pair.bridge().cut();
    go.send(()).unwrap();
    on(&watcher, |_| ()).await;
    pair.a.stop_within(&watcher, ExitReason::Shutdown, DEADLINE).await;
    assert_eq!(pair.carrier.dials.load(Ordering::SeqCst), 0);
}
