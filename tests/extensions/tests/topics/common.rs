//! What the tests share.

use std::time::Duration;

use serde::de::DeserializeOwned;
use starlings::prelude::*;
use starlings_fixtures::DEADLINE;
use starlings_pubsub::Subscription;
use starlings_pubsub::prelude::*;
use tokio::time::timeout;

pub(crate) async fn alone() -> Node {
    Node::builder("a@localhost").port_mapper(None).start().await.unwrap()
}

pub(crate) fn published<T>(event: T) -> TopicEvent<T> {
    TopicEvent::Published(event.into())
}

pub(crate) fn lost<T>(node: &Node) -> TopicEvent<T> {
    TopicEvent::Missed(Gap::Node(node.name().clone()))
}

pub(crate) async fn next<T: DeserializeOwned + Send + Sync + 'static>(
    events: &mut Subscription<T>,
) -> TopicEvent<T> {
    timeout(DEADLINE, events.next()).await.unwrap().unwrap()
}

/// Reads until nothing has come for five seconds of virtual time.
pub(crate) async fn rest<T: DeserializeOwned + Send + Sync + 'static>(
    events: &mut Subscription<T>,
) -> Vec<TopicEvent<T>> {
    let mut all = Vec::new();
    while let Ok(Some(event)) = timeout(Duration::from_secs(5), events.next()).await {
        all.push(event);
    }
    all
}

/// The number of losses of one kind that a node has counted.
pub(crate) fn counted(node: &Node, kind: &str) -> u64 {
    node.problems().iter().filter(|it| it.kind == kind).map(|it| it.count).sum()
}

/// The rows of a report, each as the text of its cells.
pub(crate) async fn rows(node: &Node, report: &str) -> Vec<String> {
    let report = node.report(node.name(), report).await.unwrap();
    let text = |row: &Vec<_>| row.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    report.rows.iter().map(text).collect()
}
