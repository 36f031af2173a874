//! The probes of the observer, over a real socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use starlings_fixtures::alone;
use starlings_fixtures::http::{get, statuses};
use starlings_fixtures::polling::until;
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
