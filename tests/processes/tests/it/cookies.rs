//! A cluster that changes its cookie.

use std::net::SocketAddr;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, free_address};

const OLD: &str = "the cookie that was";
const NEW: &str = "the cookie that will be";

async fn start(name: &str, names: SocketAddr, cookies: &[&str]) -> Node {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookies(cookies);
    builder.port_mapper(names).discover("machine:").start().await.unwrap()
}

async fn are_one(nodes: &[Node]) {
    for node in nodes {
        let others = nodes.len() - 1;
        until(DEADLINE, async || node.nodes().len() == others).await.unwrap();
    }
}

/// Goal: three rolling restarts rotate a cluster's cookie without splitting the cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_changes_its_cookie_and_stays_one() {
    let names = free_address();
    let mut nodes = Vec::new();
    for name in ["a@localhost", "b@localhost", "c@localhost"] {
        nodes.push(start(name, names, &[OLD]).await);
    }
    are_one(&nodes).await;
    for cookies in [&[OLD, NEW][..], &[NEW, OLD], &[NEW]] {
        for index in 0..nodes.len() {
            let before = nodes.remove(index);
            before.shutdown().await;
            nodes.insert(index, start(before.name().as_str(), names, cookies).await);
            are_one(&nodes).await;
        }
    }
    let late = start("late@localhost", names, &[OLD]).await;
    let refused = late.connect(nodes[0].name(), nodes[0].address().as_deref()).await;
    assert!(refused.unwrap_err().to_string().contains("the cookies differ"));
    let problems = late.report(late.name(), starlings::inspection::Query::new("problems")).await;
    assert_eq!(problems.unwrap().cell(0, "kind"), Some(&"WrongCookie".into()));
    let counts = || nodes[0].counters().read().refused_connections;
    until(DEADLINE, async || counts() > 0).await.unwrap();
}
