//! The inspector, on a node that has threads of its own.

use starlings::inspection::InspectorMethods as _;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::memory::{self, cluster};

struct Stuck;

#[actor(name = "it.stuck")]
impl Stuck {
    fn init() -> Self {
        Self
    }

    #[cast]
    async fn hang(&mut self) {
        std::future::pending::<()>().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(deprecated, reason = "shells of earlier releases rely on the inspector")]
async fn the_inspector_sees_what_its_caller_has_sent() {
    let [a, b] = cluster(&MemoryNetwork::default(), ["a", "b"]).await;
    let inspector = a.inspector(b.name()).await.unwrap();
    let stuck = a.pid::<Stuck>(b.spawn::<Stuck>(()).await.unwrap().any());
    for round in 1..=200 {
        (0..10).for_each(|_| stuck.hang().unwrap());
        let info = inspector.info(stuck.any().clone()).await.unwrap().unwrap();
        assert!(info.mailbox_len >= 10 * round - 1);
    }
}

/// Goal: starting and stopping a node never waits for another thread with a timeout, which a paused clock would expire at
/// once.
#[test]
#[expect(deprecated, reason = "the inspector must work under a paused clock too")]
fn a_node_starts_and_stops_under_a_paused_clock() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(true).build().unwrap().block_on(async {
        let listens = memory::builder(&MemoryNetwork::default(), "a").start().await.unwrap();
        for _ in 0..100 {
            listens.inspector(listens.name()).await.unwrap().stats().await.unwrap();
        }
        listens.shutdown().await;
        let alone = Node::builder("a@h").start().await.unwrap();
        assert!(alone.report(alone.name(), "tree").await.unwrap().total > 1);
        assert!(alone.inspector(alone.name()).await.unwrap().tree().await.unwrap().len() > 1);
    });
}
