//! Readiness of a node with tables.

use std::fs;

use starlings::prelude::*;
use starlings_observer::Observer;

use crate::http::get;
use crate::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_not_ready_while_it_cannot_save_its_tables() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.tables");
    let moved = folder.path().join("moved");
    let node =
        Node::builder("a@h").tables(TablesConfig::alone().stored_in(&file)).start().await.unwrap();
    let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();
    let ready = || get(&observing.address().to_string(), "/health/ready");
    let table = node.open_table::<u8, u8>("t").await.unwrap();
    table.put(&1, &1).await.unwrap();
    assert_eq!(ready().0, 200);

    fs::rename(&file, &moved).unwrap();
    tokio::spawn(async move { table.put(&1, &2).await });
    until(ready, |(status, body)| *status == 503 && body.contains("a.tables"));
    fs::rename(&moved, &file).unwrap();
    until(ready, |(status, _)| *status == 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_without_a_quorum_is_ready() {
    let builder = Node::builder("a@h").cookie("the cookie of this test").port_mapper(None);
    let node = builder.tables(["a@h", "b@h", "c@h"]).start().await.unwrap();
    let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();
    until(|| get(&observing.address().to_string(), "/health/ready").0, |status| *status == 200);
}
