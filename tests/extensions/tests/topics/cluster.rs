//! Topics across simulated nodes, one fault at a time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings::until;
use starlings_fixtures::world::plain;
use starlings_fixtures::{DEADLINE, seeds};
use starlings_pubsub::prelude::*;
use tokio::time::{sleep, timeout};

use super::common::{counted, lost, next, published, rest, rows};

/// Source: akka/akka-core#31035, where events are lost just after subscribing.
// promise: topic.ready: A subscription is in effect on its own node at once, and on all connected nodes when `ready`
// returns. `ready` waits for at most 1 s, and a node that answers later causes a gap.
#[test]
fn an_event_right_after_ready_arrives_even_from_a_node_that_never_used_topics() {
    seeds(5).run(async |world| {
        let [a, b, _without_topics] = world.start(["a", "b", "c"], plain).await?;
        world.delay(&a, &b, Duration::from_millis(20)..=Duration::from_millis(80));
        for name in ["first", "second", "third"] {
            let mut events = a.topic::<u8>(name)?.subscribe()?;
            events.ready().await;
            b.topic::<u8>(name)?.publish(1)?;
            assert_eq!(rest(&mut events).await, [published(1)]);
        }
        Ok(())
    });
}

#[test]
fn subscribers_of_one_node_share_one_fact_and_one_decoded_event() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let (topic, remote) = (a.topic::<u8>("t")?, b.topic::<u8>("t")?);
        remote.publish(0)?;
        sleep(Duration::from_secs(1)).await;
        let [mut one, mut other] = [topic.subscribe()?, topic.subscribe()?];
        one.ready().await;
        assert_eq!(rows(&b, "topics").await, ["t 0 1 0 0"]);
        remote.publish(1)?;
        let events = [next(&mut one).await, next(&mut other).await];
        let [TopicEvent::Published(first), TopicEvent::Published(second)] = &events else {
            panic!("{events:?}")
        };
        assert!(Arc::ptr_eq(first, second));
        drop([one, other]);
        until(DEADLINE, async || rows(&b, "topics").await.is_empty()).await?;
        Ok(())
    });
}

#[test]
fn an_event_of_another_type_is_a_gap() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let mut events = a.topic::<u8>("t")?.subscribe()?;
        events.ready().await;
        b.topic("t")?.publish("text".to_owned())?;
        b.topic::<u8>("t")?.publish(1)?;
        assert_eq!(rest(&mut events).await, [TopicEvent::Missed(Gap::BadEvent), published(1)]);
        assert_eq!(counted(&a, "TopicBadEvent"), 1);
        Ok(())
    });
}

#[test]
fn with_named_values_an_event_can_gain_a_field() {
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Old {
        amount: u8,
    }
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    struct New {
        bidder: Option<String>,
        amount: u8,
    }
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let mut events = a.topic::<New>("t")?.subscribe()?;
        events.ready().await;
        b.topic("t")?.publish(Old { amount: 7 })?;
        assert_eq!(rest(&mut events).await, [published(New { bidder: None, amount: 7 })]);
        Ok(())
    });
}

// promise: topic.gap: The report comes before the publisher's next event. Events that a node publishes while it is cut
// off are reported when a node of that name next connects. A `Node` gap does not prove that an event was lost.
#[test]
fn a_partition_is_a_gap_when_it_begins_and_when_it_heals() {
    seeds(3).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let (mut events, topic) = (a.topic::<u8>("t")?.subscribe()?, b.topic::<u8>("t")?);
        events.ready().await;
        world.partition(&[&a], &[&b]);
        topic.publish(1)?;
        assert_eq!(next(&mut events).await, lost(&b));
        until(DEADLINE, async || b.nodes().is_empty()).await?;
        topic.publish(2)?;
        world.heal();
        // One gap is for the return of the node, and one for the events that preceded the new link.
        assert_eq!([next(&mut events).await, next(&mut events).await], [lost(&b), lost(&b)]);
        topic.publish(3)?;
        assert_eq!(rest(&mut events).await, [published(3)]);
        assert_eq!(counted(&a, "TopicGap"), 1);
        Ok(())
    });
}

#[test]
fn a_full_queue_is_a_gap_with_the_exact_count() {
    seeds(1).allow_nondeterminism().run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let (mut events, topic) = (a.topic::<Bytes>("t")?.subscribe()?, b.topic::<Bytes>("t")?);
        events.ready().await;
        (0..20).try_for_each(|_| topic.publish(vec![0; 1_000_000].into()))?;
        let events = rest(&mut events).await;
        assert_eq!(events.len(), 16);
        assert!(events[15] == TopicEvent::Missed(Gap::Overloaded(5)));
        assert_eq!(counted(&b, "TopicOverloaded"), 5);
        Ok(())
    });
}

#[test]
fn a_crash_of_either_server_loses_nothing() {
    seeds(5).run(async |world| {
        let nodes = world.start(["a", "b"], plain).await?;
        let (mut events, topic) = (nodes[0].topic::<u8>("t")?.subscribe()?, nodes[1].topic("t")?);
        events.ready().await;
        for (node, number) in nodes.iter().zip(0_u8..) {
            topic.publish(number)?;
            sleep(Duration::from_millis(world.random(0..3))).await;
            node.kill(&node.whereis("starlings.topics").unwrap());
            assert_eq!(rest(&mut events).await, [published(number)]);
        }
        Ok(())
    });
}

// promise: topic.shutdown: A node that shuts down gracefully first sends its events to the nodes that answer, for at
// most 20 s, and then ends its own streams. If it has sent them all, its exit causes no gap on those nodes.
#[test]
fn a_node_that_publishes_and_shuts_down_at_once_leaves_no_gap() {
    seeds(5).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let mut events = a.topic::<u32>("t")?.subscribe()?;
        events.ready().await;
        let topic = b.topic::<u32>("t")?;
        (0..500).try_for_each(|number| topic.publish(number))?;
        b.shutdown().await;
        assert_eq!(rest(&mut events).await, (0..500).map(published).collect::<Vec<_>>());
        assert_eq!(counted(&a, "TopicGap"), 0);
        Ok(())
    });
}

#[test]
fn a_new_subscriber_is_not_told_of_what_was_published_before_it_was_ready() {
    seeds(3).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        b.topic::<u8>("t")?.publish(0)?;
        let mut events = a.topic::<u8>("t")?.subscribe()?;
        events.ready().await;
        b.topic::<u8>("t")?.publish(1)?;
        assert_eq!(rest(&mut events).await, [published(1)]);
        Ok(())
    });
}

#[test]
fn a_burst_from_another_node_does_not_overrun_a_subscriber_that_keeps_reading() {
    seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let (mut events, topic) = (a.topic::<u32>("t")?.subscribe()?, b.topic::<u32>("t")?);
        events.ready().await;
        (0..5000).try_for_each(|number| topic.publish(number))?;
        assert!(rest(&mut events).await.into_iter().eq((0..5000).map(published)));
        Ok(())
    });
}

/// Sequence: the publisher uses topics for the first time, and crashes before the subscriber's node has learned of that.
// promise: topic.gap
#[test]
fn a_crash_of_a_node_that_was_not_known_to_use_topics_is_a_gap() {
    seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let mut events = a.topic::<u8>("t")?.subscribe()?;
        events.ready().await;
        world.partition(&[&a], &[&b]);
        b.topic::<u8>("t")?.publish(1)?;
        world.crash(&b);
        assert_eq!(next(&mut events).await, lost(&b));
        assert_eq!(rest(&mut events).await, []);
        Ok(())
    });
}

/// Sequence: the publisher publishes after the gap of a partition, and crashes. Its next incarnation does not use topics.
// promise: topic.gap
#[test]
fn a_lost_node_that_returns_as_a_new_incarnation_is_a_gap() {
    seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let (mut events, topic) = (a.topic::<u8>("t")?.subscribe()?, b.topic::<u8>("t")?);
        events.ready().await;
        world.partition(&[&a], &[&b]);
        assert_eq!(next(&mut events).await, lost(&b));
        topic.publish(1)?;
        world.crash(&b);
        world.heal();
        world.restart(&b).await?;
        assert_eq!(next(&mut events).await, lost(&b));
        assert_eq!(rest(&mut events).await, []);
        Ok(())
    });
}

// promise: topic.ready
#[test]
fn ready_waits_one_second_for_a_silent_node_whose_late_answer_is_a_gap() {
    seeds(3).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let (mut other, topic) = (a.topic::<u8>("other")?.subscribe()?, b.topic::<u8>("t")?);
        other.ready().await;
        world.pause(&b);
        let mut events = a.topic::<u8>("t")?.subscribe()?;
        let in_time = timeout(Duration::from_millis(1100), events.ready()).await;
        topic.publish(1)?;
        world.resume(&b);
        in_time?;
        assert_eq!(next(&mut events).await, lost(&b));
        topic.publish(2)?;
        assert_eq!(rest(&mut events).await, [published(2)]);
        assert_eq!(rest(&mut other).await, []);
        Ok(())
    });
}

// promise: topic.fair: Topics with events waiting for a node get equal shares of the bytes that are sent to it. A full
// queue drops only events of the topic with the largest backlog.
#[test]
fn a_quiet_topic_loses_nothing_when_a_hot_one_has_filled_the_queue() {
    seeds(1).allow_nondeterminism().run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let mut hot = a.topic::<Bytes>("hot")?.subscribe()?;
        let mut quiet = a.topic::<String>("quiet")?.subscribe()?;
        quiet.ready().await;
        (0..200).try_for_each(|_| b.topic::<Bytes>("hot")?.publish(vec![0; 100_000].into()))?;
        b.topic("quiet")?.publish("x".repeat(200_000))?;
        let (hot, quiet) = tokio::join!(rest(&mut hot), rest(&mut quiet));
        assert!(quiet == [published("x".repeat(200_000))], "the quiet topic lost its event");

        let dropped = 200 - (hot.len() as u64 - 1);
        assert!(hot.last() == Some(&TopicEvent::Missed(Gap::Overloaded(dropped))));
        assert_eq!(counted(&b, "TopicOverloaded"), dropped);
        assert!(!format!("{:?}", b.problems()).contains("quiet"));
        Ok(())
    });
}

// promise: topic.fair
#[test]
fn a_quiet_topic_does_not_wait_for_the_backlog_of_a_hot_one() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let _hot = a.topic::<u32>("hot")?.subscribe()?;
        let mut quiet = a.topic::<u32>("quiet")?.subscribe()?;
        quiet.ready().await;
        world.delay(&a, &b, Duration::from_millis(50)..=Duration::from_millis(50));
        let hot = b.topic::<u32>("hot")?;
        (0..20_000).try_for_each(|number| hot.publish(number))?;
        sleep(Duration::from_millis(120)).await;
        let start = world.elapsed();
        b.topic::<u32>("quiet")?.publish(1)?;
        assert_eq!(next(&mut quiet).await, published(1));
        let waited = world.elapsed().saturating_sub(start);
        assert!(waited < Duration::from_millis(200), "{waited:?} is more than two round trips");
        Ok(())
    });
}

/// Sequence: the publisher is cut off, and only then does either node use topics. The publisher publishes and crashes. The
/// subscriber's node has either lost a session with it, or has restarted and knows nothing of it.
// promise: topic.gap
#[test]
fn a_node_that_was_cut_off_before_the_first_use_of_topics_and_restarts_is_a_gap() {
    for subscriber_restarts in [false, true] {
        seeds(2).run(async |world| {
            let [mut a, b] = world.start(["a", "b"], plain).await?;
            world.partition(&[&a], &[&b]);
            until(DEADLINE, async || a.nodes().is_empty() && b.nodes().is_empty()).await?;
            if subscriber_restarts {
                world.crash(&a);
                a = world.restart(&a).await?;
            }
            let mut events = a.topic::<u8>("t")?.subscribe()?;
            events.ready().await;
            b.topic::<u8>("t")?.publish(1)?;
            world.crash(&b);
            world.heal();
            world.restart(&b).await?;
            assert_eq!(next(&mut events).await, lost(&b));
            assert_eq!(rest(&mut events).await, []);
            Ok(())
        });
    }
}

/// Sequence: the publisher shuts down gracefully, restarts behind a partition, publishes, and stops again.
// promise: topic.gap
// promise: topic.shutdown
#[test]
fn a_graceful_shutdown_is_no_gap_and_the_next_incarnation_that_connects_is_one() {
    seeds(3).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let mut events = a.topic::<u8>("t")?.subscribe()?;
        events.ready().await;
        b.topic::<u8>("t")?.publish(1)?;
        b.shutdown().await;
        assert_eq!(rest(&mut events).await, [published(1)]);

        world.partition(&[&a], &[&b]);
        let b = world.restart(&b).await?;
        b.topic::<u8>("t")?.publish(2)?;
        b.shutdown().await;
        world.heal();
        world.restart(&b).await?;
        assert_eq!(next(&mut events).await, lost(&b));
        assert_eq!(rest(&mut events).await, []);
        assert_eq!(counted(&a, "TopicGap"), 0);
        Ok(())
    });
}

#[test]
fn ready_takes_one_round_trip() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let delay = Duration::from_millis(10);
        world.delay(&a, &b, delay..=delay);
        let _unused = [a.topic::<u8>("t")?, b.topic::<u8>("t")?];
        sleep(Duration::from_secs(5)).await;
        // The same topic is subscribed again before its removal has been acknowledged.
        for name in ["first", "second", "second"] {
            let events = a.topic::<u8>(name)?.subscribe()?;
            timeout(4 * delay, events.ready()).await?;
        }
        Ok(())
    });
}

#[test]
fn a_connected_hidden_node_reports_once_that_it_shares_nothing() {
    for is_presence in [false, true] {
        seeds(1).run(async |world| {
            let share = |node: &starlings::Node| match is_presence {
                true => drop(node.presence::<u8>("t").unwrap().track("ada", &1).unwrap()),
                false => node.topic::<u8>("t").unwrap().publish(1).unwrap(),
            };
            let [tool] = world.start(["tool"], async |it| plain(it.hidden()).await).await?;
            share(&tool);
            assert_eq!(counted(&tool, "TopicHidden"), 0);
            let [member] = world.start(["member"], plain).await?;
            until(DEADLINE, async || !tool.hidden_nodes().is_empty()).await?;
            [&tool, &tool, &member].into_iter().for_each(share);
            assert_eq!([&tool, &member].map(|node| counted(node, "TopicHidden")), [1, 0]);
            Ok(())
        });
    }
}
