//! When each of the three probes fails.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::alone;
use starlings_observer::Observer;

use crate::http::get;
use crate::shop::Shop;
use crate::until;

fn statuses(address: &str) -> [u16; 3] {
    ["startup", "live", "ready"].map(|probe| get(address, &format!("/health/{probe}")).0)
}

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

#[test]
fn a_program_that_blocks_is_not_alive_until_it_continues() {
    let shop = Shop::start("shop@a", None);
    assert_eq!(statuses(shop.observer()), [200; 3]);
    shop.ok("make block 9000");
    until(|| statuses(shop.observer()), |seen| *seen == [200, 503, 503]);
    until(|| statuses(shop.observer()), |seen| *seen == [200; 3]);
}

#[test]
fn a_node_is_ready_once_it_has_what_its_peers_share() {
    let a = Shop::start("shop@a", None);
    a.ok("make cache 300");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = Node::builder("late@h")
        .cookie(starlings_tests::shop::COOKIE)
        .keep_connected(&a.name, &a.address);
    let (node, observing) = runtime.block_on(async {
        let node = node.port_mapper(None).start().await.unwrap();
        node.ready().await;
        let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();
        (node, observing)
    });
    let address = observing.address().to_string();
    // The peer stays connected, and its cache sends nothing.
    a.ok("make block 9000");
    until(|| get(a.observer(), "/health/live").0, |status| *status == 503);
    let cache = runtime.block_on(node.open_cache("photos")).unwrap();
    let said =
        until(|| (cache.len(), get(&address, "/health/ready")), |(_, (status, _))| *status != 0);
    assert!(said.1.0 == 503 || cache.len() == 300, "{said:?}");
    until(|| statuses(&address), |seen| *seen == [200; 3]);
    assert_eq!(cache.len(), 300);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probes_that_overlap_share_one_call_of_a_check() {
    let node = alone().await;
    let check = || {
        std::thread::park_timeout(Duration::from_millis(100));
        true
    };
    let observer = Observer::new("127.0.0.1:0").ready("database", check);
    let address = observer.start(&node).await.unwrap().address().to_string();
    // One after another, twelve calls would take more than twice the timeout of a check.
    let probe = || get(&address, "/health/ready").0;
    let probe_all = || {
        std::thread::scope(|threads| {
            [(); 12].map(|()| threads.spawn(probe)).map(|it| it.join().unwrap())
        })
    };
    until(probe_all, |statuses| *statuses == [200; 12]);
}
