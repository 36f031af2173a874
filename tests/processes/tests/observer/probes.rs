//! When each of the three probes fails.

use std::time::Duration;

use starlings::prelude::*;
use starlings_observer::Observer;

use crate::shop::Shop;
use crate::until;
use starlings_fixtures::alone;
use starlings_fixtures::http::{get, statuses};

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
        .cookie(starlings_processes::shop::COOKIE)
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
