//! Without a world, the tables and locks of nodes work under tokio's paused clock.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use tokio::time::{sleep, timeout};

use crate::shop::secs;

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
    let node = builder.listen("127.0.0.1:0").tables(["a@test"]).start().await.unwrap();
    let lock = node.lock(["kept"]).await.unwrap();
    let lease = node.tables().lease(["leased"], secs(5)).await.unwrap();
    timeout(secs(7), lease.lost()).await.unwrap();
    sleep(secs(60)).await;
    assert!(lock.is_held());
    node.shutdown().await;
}

/// The clock of the first node stands still, and its only thread is blocked, while the second node connects.
#[tokio::test(start_paused = true)]
async fn a_node_without_tables_keeps_the_threads_that_answer_nodes_in_real_time() {
    let start = async |name| {
        let builder = Node::builder(name).cookie("the cookie of this test").port_mapper(None);
        builder.listen("127.0.0.1:0").start().await.unwrap()
    };
    let paused = start("paused@test").await;
    let in_real_time = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            start("real@test").await.connect(paused.name(), paused.address().as_deref()).await
        })
    });
    in_real_time.join().unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn nodes_in_memory_stay_connected_whether_or_not_they_have_tables() {
    let network = MemoryNetwork::default();
    let builder = |name: &str| {
        let builder = Node::builder(&format!("{name}@test")).cookie("the cookie of this test");
        builder.pipe(network.pipe(name)).listen(format!("memory:{name}"))
    };
    let voter = builder("a").tables(["a@test"]).start().await.unwrap();
    let replica = builder("b").tables(["a@test"]).start().await.unwrap();
    let client = builder("c").start().await.unwrap();
    for node in [&replica, &client] {
        node.connect(voter.name(), Some("memory:a")).await.unwrap();
    }
    sleep(secs(60)).await;
    replica.open_table::<u8, u8>("numbers").await.unwrap().put(&1, &1).await.unwrap();
    assert!(client.connected_instance(voter.name()).is_some());
}
