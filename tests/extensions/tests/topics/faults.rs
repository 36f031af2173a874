//! Topics and presence under random faults. Set `STARLINGS_SEEDS` for more seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings::nodes::NodeInstance;
use starlings::prelude::*;
use starlings_fixtures::DEADLINE;
use starlings_fixtures::world::plain;
use starlings_pubsub::prelude::*;
use starlings_testing::World;
use tokio::time::sleep;

use super::presence::View;

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Tick {
    from: NodeInstance,
    number: u64,
}

#[derive(Debug, Default)]
struct Records {
    is_over: bool,
    /// The number of events that each node has published.
    published: BTreeMap<NodeInstance, u64>,
    subscribers: BTreeMap<NodeInstance, Subscriber>,
    views: BTreeMap<NodeInstance, View>,
}

#[derive(Debug, Default)]
struct Subscriber {
    /// For each publisher, the first event that was published after `ready` and has not arrived.
    expected: BTreeMap<NodeInstance, u64>,
    received: BTreeMap<NodeInstance, u64>,
    /// The nodes with a gap since their latest event.
    gaps: BTreeSet<NodeId>,
    /// For each publisher, the number of events that it had published at the latest gap for its node.
    reported: BTreeMap<NodeInstance, u64>,
}

type Shared = Arc<Mutex<Records>>;

async fn publish(node: Node, records: Shared) {
    let topic = node.topic::<Tick>("ticks").unwrap();
    let Ok(entry) = node.presence::<u64>("room").unwrap().track("user", &0) else { return };
    for number in 0.. {
        let tick = Tick { from: node.instance().clone(), number };
        if records.lock().is_over || topic.publish(tick).is_err() || entry.update(&number).is_err()
        {
            break;
        }
        records.lock().published.insert(node.instance().clone(), number + 1);
        sleep(Duration::from_millis(700)).await;
    }
    std::future::pending::<()>().await;
}

async fn subscribe(node: Node, records: Shared) {
    let Ok(mut events) = node.topic::<Tick>("ticks").unwrap().subscribe() else { return };
    events.ready().await;
    let expected = records.lock().published.clone();
    let subscriber = Subscriber { expected, ..Subscriber::default() };
    records.lock().subscribers.insert(node.instance().clone(), subscriber);
    while let Some(event) = events.next().await {
        let mut records = records.lock();
        let Records { subscribers, published, .. } = &mut *records;
        let subscriber = subscribers.get_mut(node.instance()).unwrap();
        match event {
            TopicEvent::Missed(Gap::Node(node)) => {
                let incarnations = published.iter().filter(|(from, _)| from.node == node);
                subscriber
                    .reported
                    .extend(incarnations.map(|(from, count)| (from.clone(), *count)));
                subscriber.gaps.insert(node);
            }
            TopicEvent::Missed(gap) => panic!("{gap}"),
            TopicEvent::Published(tick) => {
                let before = subscriber.received.insert(tick.from.clone(), tick.number);
                assert!(before < Some(tick.number), "{tick:?} came after {before:?}");
                let expected = subscriber.expected.entry(tick.from.clone()).or_default();
                let has_gap = subscriber.gaps.remove(&tick.from.node);
                assert!(tick.number <= *expected || has_gap, "{tick:?} came before {expected}");
                *expected = (tick.number + 1).max(*expected);
            }
        }
    }
}

async fn watch(node: Node, records: Shared) {
    let Ok(mut changes) = node.presence::<u64>("room").unwrap().changes() else { return };
    while let Some(event) = changes.next().await {
        records.lock().views.entry(node.instance().clone()).or_default().apply(&event);
    }
}

async fn inject_fault(world: &World) -> Result<(), Box<dyn std::error::Error>> {
    let mut others = world.nodes();
    let node = others.remove(world.random(0..others.len()));
    let while_it_lasts = sleep(Duration::from_millis(world.random(100..20_000)));
    match world.random(0..9) {
        0 => {
            world.partition(&[&node], &others.iter().collect::<Vec<_>>());
            while_it_lasts.await;
        }
        1 => {
            world.one_way(&node, &others[0]);
            while_it_lasts.await;
        }
        2 => world.reset(&node, &others[0]),
        3 => {
            world.pause(&node);
            sleep(Duration::from_secs(10)).await;
            world.resume(&node);
        }
        4 => {
            world.crash(&node);
            while_it_lasts.await;
            world.restart(&node).await?;
        }
        5 => {
            node.shutdown().await;
            world.restart(&node).await?;
        }
        6 => {
            // The restarted node never meets the incarnation that publishes on the other side.
            world.partition(&[&node], &others.iter().collect::<Vec<_>>());
            world.crash(&node);
            world.restart(&node).await?;
            while_it_lasts.await;
            sleep(Duration::from_secs(2)).await;
            world.crash(&others[0]);
            world.heal();
            world.restart(&others[0]).await?;
        }
        7 => {
            // One incarnation lives and publishes only behind the partition.
            node.shutdown().await;
            world.partition(&[&node], &others.iter().collect::<Vec<_>>());
            let node = world.restart(&node).await?;
            while_it_lasts.await;
            node.shutdown().await;
            world.heal();
            world.restart(&node).await?;
        }
        _ => node.whereis("starlings.topics").iter().for_each(|server| node.kill(server)),
    }
    world.heal();
    sleep(Duration::from_millis(world.random(2000..4000))).await;
    Ok(())
}

// promise: topic.order
// promise: topic.gap
// promise: presence.diffs
#[test]
fn no_fault_causes_a_duplicate_a_reordering_an_unreported_gap_or_a_ghost() {
    World::seeds(if cfg!(starlings_long) { 100 } else { 2 }).run(async |world| {
        let records = Shared::default();
        let shared = Arc::clone(&records);
        let start = async move |builder| {
            let node = plain(builder).await?;
            node.task(publish(node.clone(), Arc::clone(&shared)));
            node.task(subscribe(node.clone(), Arc::clone(&shared)));
            node.task(watch(node.clone(), Arc::clone(&shared)));
            Ok::<_, Box<dyn std::error::Error>>(node)
        };
        world.start(["a", "b", "c"], start).await?;
        for _ in 0..6 {
            inject_fault(&world).await?;
        }
        sleep(DEADLINE / 2).await;
        records.lock().is_over = true;
        sleep(Duration::from_secs(5)).await;

        let (records, nodes) = (records.lock(), world.nodes());
        for node in &nodes {
            let list = node.presence::<u64>("room")?.list();
            assert_eq!(records.views[node.instance()], View::of(&list));
            assert_eq!(list.len(), nodes.len());
            let Subscriber { expected, reported, .. } = &records.subscribers[node.instance()];
            for (from, count) in &records.published {
                let covered = expected.get(from).max(reported.get(from));
                assert_eq!(covered, Some(count), "{} has no gap for {from:?}", node.name());
            }
            for publisher in nodes.iter().map(Node::instance) {
                let last = records.published[publisher] - 1;
                assert_eq!(records.subscribers[node.instance()].received[publisher], last);
                assert!(
                    list.iter().any(|it| *it.node() == publisher.node && it.meta() == Ok(last))
                );
            }
        }
        Ok(())
    });
}
