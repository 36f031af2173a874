//! A topic on which every node publishes and listens, and a presence entry for each node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::nodes::NodeInstance;
use starlings::prelude::*;
use starlings::until;
use starlings_pubsub::Subscription;
use starlings_pubsub::prelude::*;

use crate::Fallible;
use crate::history::{Answer, History};

const NAME: &str = "news";

/// The events of each incarnation of a node are numbered from 1.
#[derive(Debug, Serialize, Deserialize)]
struct News {
    from: NodeInstance,
    number: u64,
}

type Numbers = BTreeMap<NodeInstance, u64>;

#[derive(Debug, Default)]
pub(crate) struct Records {
    published: Numbers,
    /// For each subscriber, the latest event of each publisher.
    received: BTreeMap<NodeInstance, Numbers>,
}

pub(crate) fn start(node: &Node, history: &History) -> Fallible<()> {
    let entry = node.presence::<NodeInstance>(NAME)?.track("node", node.instance())?;
    let events = node.topic::<News>(NAME)?.subscribe()?;
    let (own, history) = (node.instance().clone(), history.clone());
    node.task(async move {
        listen(events, own, history).await;
        drop(entry);
    });
    Ok(())
}

pub(crate) fn publish(node: &Node, history: &History) -> Answer {
    let mut records = history.records();
    let published = records.topics.published.entry(node.instance().clone()).or_default();
    let news = News { from: node.instance().clone(), number: *published + 1 };
    if node.topic(NAME).and_then(|topic| topic.publish(news)).is_err() {
        return Answer::NotDone;
    }
    *published += 1;
    Answer::Done
}

/// Checks that no event is repeated or late, and that none is skipped without a gap.
async fn listen(mut events: Subscription<News>, own: NodeInstance, history: History) {
    events.ready().await;
    let before_ready = history.records().topics.published.clone();
    let mut gaps = BTreeSet::new();
    while let Some(event) = events.next().await {
        match event {
            TopicEvent::Missed(Gap::Node(node)) => drop(gaps.insert(node)),
            TopicEvent::Missed(gap) => panic!("{own:?}: {gap}"),
            TopicEvent::Published(news) => {
                let mut records = history.records();
                let received = records.topics.received.entry(own.clone()).or_default();
                let last = received.insert(news.from.clone(), news.number).unwrap_or(0);
                assert!(last < news.number, "{own:?} got {news:?} after {last}");
                let next = last.max(before_ready.get(&news.from).copied().unwrap_or(0)) + 1;
                let has_gap = gaps.remove(&news.from.node);
                assert!(news.number <= next || has_gap, "{own:?} got {news:?} instead of {next}");
            }
        }
    }
}

/// Every node hears every node, and exactly the running nodes are present.
pub(crate) async fn check(nodes: &[Node], history: &History) -> Fallible<()> {
    let running: BTreeSet<_> = nodes.iter().map(|node| node.instance().clone()).collect();
    for node in nodes {
        assert_eq!(publish(node, history), Answer::Done);
        let list = node.presence::<NodeInstance>(NAME)?.list();
        let present = list.iter().map(|entry| entry.meta()).collect::<Result<BTreeSet<_>, _>>()?;
        assert_eq!(present, running, "on {}", node.name());
    }
    let all_have_heard = async || {
        let records = history.records();
        let Records { published, received } = &records.topics;
        let has_heard =
            |heard: &Numbers| running.iter().all(|it| heard.get(it) == published.get(it));
        running.iter().all(|node| received.get(node).is_some_and(has_heard))
    };
    Ok(until(Duration::from_secs(10), all_have_heard).await?)
}
