//! Without a world, the tables and locks of nodes work under tokio's paused clock.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{Idle, secs};
use tokio::time::{sleep, timeout};

#[tokio::test(start_paused = true)]
async fn tables_with_a_real_file_take_writes() {
    let folder = tempfile::tempdir().unwrap();
    let tables = TablesConfig::alone().stored_in(folder.path().join("tables"));
    let node = Node::builder("a@test").tables(tables).start().await.unwrap();
    node.open_table::<u8, u8>("numbers").await.unwrap().put(&1, &1).await.unwrap();
    node.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_listening_node_keeps_its_lock_and_loses_its_lease_on_time() {
    let builder = Node::builder("a@test").cookie("the cookie of this test").port_mapper(None);
    let node = builder
        .listen("127.0.0.1:0")
        .tables(TablesConfig::voters(["a@test"]).in_memory())
        .start()
        .await
        .unwrap();
    let lock = node.lock(["kept"]).await.unwrap();
    let lease = node.tables().lease(["leased"], secs(5)).await.unwrap();
    timeout(secs(7), lease.lost()).await.unwrap();
    sleep(secs(60)).await;
    assert!(lock.is_held());
    node.shutdown().await;
}

fn in_memory(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    let builder = Node::builder(&format!("{name}@test")).cookie("the cookie of this test");
    builder.pipe(network.pipe(name)).listen(format!("memory:{name}")).spawnable::<Idle>()
}

/// The clock of the first node stands still, and its only thread is blocked, while the second node connects.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_node_keeps_the_threads_that_answer_nodes_in_real_time() {
    let network = MemoryNetwork::default();
    let paused = in_memory(&network, "paused")
        .tables(TablesConfig::voters(["paused@test"]).in_memory())
        .start()
        .await
        .unwrap();
    let in_real_time = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let real = in_memory(&network, "real").keep_connected("paused@test", "memory:paused");
            let real = real.starting().start().await.unwrap();
            until(secs(30), async || real.connected_instance(paused.name()).is_some()).await
        })
    });
    in_real_time.join().unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_node_with_tables_stays_connected_to_one_without_over_tcp() {
    let builder = |name| {
        let builder = Node::builder(name).cookie("the cookie of this test").port_mapper(None);
        builder.listen("127.0.0.1:0")
    };
    let voter = builder("a@test")
        .tables(TablesConfig::voters(["a@test"]).in_memory())
        .start()
        .await
        .unwrap();
    let client = builder("b@test").start().await.unwrap();
    tokio::time::resume();
    voter.connect(client.name(), client.address().as_deref()).await.unwrap();
    tokio::time::pause();
    for _ in 0..60 {
        sleep(secs(1)).await;
        assert!(voter.connected_instance(client.name()).is_some());
    }
}

/// The session hears its peer in real time, so it must not measure the peer's silence by the paused clock.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn messages_are_delivered_when_the_clock_is_far_ahead_of_the_heartbeats() {
    let network = MemoryNetwork::default();
    let a = in_memory(&network, "a").start().await.unwrap();
    tokio::time::resume();
    let b = in_memory(&network, "b").start().await.unwrap();
    a.connect(b.name(), Some("memory:b")).await.unwrap();
    a.on(b.name()).spawn::<Idle>(()).await.unwrap();
    tokio::time::pause();
    sleep(secs(600)).await;
    a.on(b.name()).spawn::<Idle>(()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn nodes_without_own_threads_share_tables_and_notice_silence_by_the_paused_clock() {
    let network = MemoryNetwork::default();
    let builder = |name| {
        in_memory(&network, name)
            .without_own_threads()
            .tables(TablesConfig::voters(["a@test"]).in_memory())
    };
    let voter = builder("a").start().await.unwrap();
    let replica = builder("b").keep_connected("a@test", "memory:a").start().await.unwrap();
    replica.open_table::<u8, u8>("numbers").await.unwrap().put(&1, &1).await.unwrap();
    network.silence("a", "b");
    network.swallow("a");
    network.swallow("b");
    sleep(secs(10)).await;
    assert!(voter.connected_instance(replica.name()).is_none());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_strong_name_outlasts_a_jump_of_the_clock_if_the_voters_have_their_own_threads() {
    let network = MemoryNetwork::default();
    let builder = |name| {
        in_memory(&network, name).tables(TablesConfig::voters(["a@test", "b@test"]).in_memory())
    };
    let a = builder("a").start().await.unwrap();
    let _b = builder("b").keep_connected("a@test", "memory:a").start().await.unwrap();
    tokio::time::resume();
    let idle = a.spawn::<Idle>(()).await.unwrap();
    a.tables().ready().await.unwrap();
    let _name = a.register_strong("idle", &idle).await.unwrap();

    tokio::time::pause();
    tokio::time::advance(secs(60)).await;
    sleep(secs(1)).await;
    assert!(a.is_alive(idle.any()));
}
