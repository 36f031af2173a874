//! The behaviour of `ready` while a node connects to a peer that it has discovered.

use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use starlings::discovery::{
    BoxFuture, DiscoveredNode, DiscoveryError, DiscoveryStrategy, Hosts, LocalNode,
};
use starlings::nodes::ConnectError;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::{assert_fails, log_to, paused};
use tokio::sync::Notify;

/// Polls `ready` at the moment when the node logs that it has found a peer, as another thread might.
#[derive(Clone, Default)]
struct Probe {
    node: Arc<Mutex<Option<Node>>>,
    answers: Arc<Mutex<Vec<bool>>>,
}

impl io::Write for Probe {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if String::from_utf8_lossy(line).contains("discovery found a node") {
            let node = self.node.lock().unwrap().clone().unwrap();
            let poll = pin!(node.ready()).poll(&mut Context::from_waker(Waker::noop()));
            self.answers.lock().unwrap().push(poll.is_ready());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Finds node `a` once it is told to.
#[derive(Debug)]
struct Delayed(Arc<Notify>);

impl DiscoveryStrategy for Delayed {
    fn url(&self) -> String {
        "delayed:".to_owned()
    }

    fn look(
        &self,
        here: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let go = Arc::clone(&self.0);
        let places = Hosts::list("memory:a").look(here);
        Box::pin(async move {
            go.notified().await;
            places.await
        })
    }
}

/// Goal: a node does not become ready too early, which would start a second instance of each singleton.
#[tokio::test(start_paused = true)]
async fn a_node_is_not_ready_between_finding_a_peer_and_dialling_it() {
    let probe = Probe::default();
    let writer = probe.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
    let _logging = log_to(subscriber);
    let network = MemoryNetwork::default();
    let builder = |name| paused::builder(&network, name);
    let a = builder("a").start().await.unwrap();
    let go = Arc::new(Notify::new());
    let b = builder("b").discover_by(Delayed(Arc::clone(&go))).starting().start().await.unwrap();
    *probe.node.lock().unwrap() = Some(b.clone());
    go.notify_one();

    b.ready().await;
    assert_eq!(*probe.answers.lock().unwrap(), [false]);
    assert_eq!(b.nodes(), [a.name().clone()]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_to_a_malformed_name_is_refused() {
    let node = paused::start(&MemoryNetwork::default(), "a").await;
    assert_fails!(node.connect_to("no name").await, ConnectError::BadName(_));
}
