//! The probes and metrics of the observer, over a real socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::http::{get, send, statuses};
use starlings_fixtures::polling::until;
use starlings_fixtures::{alone, connect, tcp};
use starlings_observer::Observer;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checks_of_the_program_decide_even_if_they_panic_or_hang() {
    let node = alone().await;
    let stage = Arc::new(AtomicU8::new(0));
    let (of_startup, of_ready) = (Arc::clone(&stage), Arc::clone(&stage));
    let observer = Observer::new("127.0.0.1:0")
        .startup("schema", move || of_startup.load(Ordering::Relaxed) == 1);
    let observer = observer.ready("database", move || match of_ready.load(Ordering::Relaxed) {
        2 => false,
        3 => panic!("no pool"),
        4 => until(|| of_ready.load(Ordering::Relaxed), |stage| *stage != 4) > 0,
        _ => true,
    });
    let observing = observer.start(&node).await.unwrap();
    let address = observing.address().to_string();
    assert_eq!(statuses(&address), [503, 200, 503]);
    for (next, said) in [
        (1, "ok"),
        (2, "\"database\" has failed"),
        (3, "has panicked"),
        (4, "did not finish in time"),
        (5, "ok"),
    ] {
        stage.store(next, Ordering::Relaxed);
        until(|| get(&address, "/health/ready").1, |body| body.contains(said));
        assert_eq!(statuses(&address)[..2], [200, 200], "the startup check must not run again");
    }
    observing.withdraw(Duration::ZERO).await;
    assert_eq!(statuses(&address), [200, 200, 503]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_local_client_may_send_only_a_host_name_that_is_allowed() {
    let node = alone().await;
    let observer = Observer::new("127.0.0.1:0").allow_host("proxy.example");
    let address = observer.start(&node).await.unwrap().address().to_string();
    let status =
        |host| send(&address, &format!("GET /metrics HTTP/1.0\r\nHost: {host}"), "").unwrap().0;
    assert_eq!(["proxy.example", "other.example"].map(status), [200, 403]);
}

struct Mute;

#[actor(name = "observer.mute")]
impl Mute {
    fn init() -> Self {
        Self
    }

    #[call]
    fn ask(&self, _reply: Reply<()>) -> Result<(), &'static str> {
        Err("no answer")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_has_the_metrics_of_recovery_and_of_failed_calls() {
    let (a, b) = (tcp::start("a@localhost").await, tcp::start("b@localhost").await);
    connect(&a, &b).await;
    a.spawn::<Mute>(()).await.unwrap().ask().await.unwrap_err();

    let metrics = Observer::new("127.0.0.1:0").start(&a).await.unwrap().metrics().await;
    for name in [
        "session_resumptions_total",
        "session_detours_total",
        "session_recoveries_refused_total",
        "session_stalled_lanes_total",
        "session_retained_bytes",
        "session_detour_seconds",
        "relayed_connections",
        "calls_failed_total",
        "method_calls_failed_total",
    ] {
        assert!(metrics.contains(&format!("\nstarlings_{name}{{")), "{name} is not in {metrics}");
    }
}
