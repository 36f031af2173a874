//! A node does not act on what it knows to be incomplete.

use starlings::StartNodeError;
use starlings::caches::CacheError;
use starlings::nodes::ConnectError;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::world::{cluster, simulate, start, start_with};
use starlings_fixtures::{connect, ms, paused, secs};
use starlings_runtime::internal::jobs::NodeForJobs;
use tokio::time::Instant;

// promise: node.connected
#[test]
fn connect_to_waits_for_the_entries_of_that_peer_and_for_no_other_node() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let c = start(&world, "c").await;
        let (there, here) = (a.open_cache("c").await.unwrap(), c.open_cache("c").await.unwrap());
        b.open_cache("c").await.unwrap();
        for number in 0..10 {
            there.put(&format!("key{number}"), &"x".repeat(100_000)).unwrap();
        }
        connect(&c, &b).await;
        world.pause(&b);
        world.delay(&a, &c, ms(20)..=ms(20));

        let began = Instant::now();
        c.connect_to(a.name()).at(a.address().unwrap()).await.unwrap();
        assert_eq!(here.len(), 10);
        assert!(began.elapsed() < secs(4), "{:?}", began.elapsed());
    });
}

#[test]
fn connect_to_names_a_stall_and_keeps_the_session() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        a.open_cache("c").await.unwrap().put("key", &1).unwrap();
        b.open_cache("c").await.unwrap();
        a.admit_only_calls_to("nobody");

        let connected = b.connect_to(a.name()).at(a.address().unwrap()).await;
        assert_eq!(connected, Err(ConnectError::Incomplete(a.name().clone())));
        assert_eq!(b.nodes(), [a.name().clone()]);
    });
}

#[tokio::test(start_paused = true)]
async fn a_node_that_its_peers_refuse_does_not_start() {
    let network = MemoryNetwork::default();
    let a = paused::start(&network, "a").await;
    let joiner = |name| paused::builder(&network, name).keep_connected("a@h", a.address().unwrap());

    let refused = joiner("b").cookie("a cookie of another cluster").start().await;
    assert!(
        matches!(&refused, Err(StartNodeError::Refused(why)) if why.contains("cookie")),
        "{refused:?}"
    );
    assert_eq!(joiner("b").start().await.unwrap().nodes(), [a.name().clone()]);
}

#[test]
fn a_hidden_node_refuses_to_open_a_cache() {
    simulate(async |world| {
        let hidden = start_with(&world, "a", starlings::NodeBuilder::hidden).await;
        assert_eq!(hidden.open_cache("c").await.err(), Some(CacheError::Hidden));
    });
}
