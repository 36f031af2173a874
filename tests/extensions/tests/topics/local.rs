//! Topics on one node: limits, bad input and slow subscribers.

use std::sync::Arc;

use bytes::Bytes;
use starlings_fixtures::DEADLINE;
use starlings_pubsub::prelude::*;
use starlings_pubsub::{EVENT_BYTES_MAX, META_BYTES_MAX};

use super::common::{alone, counted, next, published, rest, rows};

#[tokio::test(start_paused = true)]
async fn bad_input_is_refused_with_its_cause() {
    let node = alone().await;
    let presence = node.presence::<Bytes>("room").unwrap();
    for bytes in [0, 513] {
        let (name, error) = ("x".repeat(bytes), TopicError::BadKey { bytes });
        assert_eq!(node.topic::<u8>(&name).unwrap_err(), error);
        assert_eq!(node.presence::<u8>(&name).unwrap_err(), error);
        assert_eq!(presence.track(&name, &Bytes::new()).unwrap_err(), error);
    }
    let topic = node.topic::<Bytes>(&"x".repeat(512)).unwrap();
    topic.publish(vec![0; EVENT_BYTES_MAX - 3].into()).unwrap();
    let error = TopicError::TooLarge { bytes: EVENT_BYTES_MAX + 1, bytes_max: EVENT_BYTES_MAX };
    assert_eq!(topic.publish(vec![0; EVENT_BYTES_MAX - 2].into()), Err(error));

    let entry = presence.track("ada", &vec![0; META_BYTES_MAX - 2].into()).unwrap();
    let error = TopicError::TooLarge { bytes: META_BYTES_MAX + 1, bytes_max: META_BYTES_MAX };
    assert_eq!(entry.update(&vec![0; META_BYTES_MAX - 1].into()), Err(error));
    assert_eq!(presence.list().iter().next().unwrap().meta().unwrap().len(), META_BYTES_MAX - 2);

    let before_1970 = std::time::UNIX_EPOCH - std::time::Duration::from_secs(1);
    let refused = node.topic("times").unwrap().publish(before_1970);
    assert!(matches!(refused, Err(TopicError::BadValue(_))), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn a_topic_has_one_type_while_it_is_in_use() {
    let node = alone().await;
    let events = node.topic::<u8>("a\nb").unwrap().subscribe().unwrap();
    let error = node.topic::<u16>("a\nb").unwrap_err();
    assert!(matches!(error, TopicError::WrongType { used: "u8", requested: "u16", .. }));
    assert!(!error.to_string().contains('\n'));
    let _presence = node.presence::<bool>("a\nb").unwrap();
    assert!(matches!(node.presence::<u8>("a\nb"), Err(TopicError::WrongType { .. })));
    drop(events);
    node.topic::<u16>("a\nb").unwrap();
}

/// Source: actix/actix#534, where a full subscriber is silently detached, and asynkron/protoactor-dotnet#2021, where it
/// cannot tell what it missed.
// promise: topic.slow: A slow subscriber delays nobody and stays subscribed, and `Slow` has the exact number of events
// that it missed.
#[tokio::test(start_paused = true)]
async fn a_stalled_subscriber_delays_nobody_learns_what_it_missed_and_stays_subscribed() {
    let node = alone().await;
    let topic = node.topic::<u32>("t").unwrap();
    let [mut quick, mut stalled, abandoned] = [(); 3].map(|()| topic.subscribe().unwrap());
    for number in 0..3000 {
        topic.publish(number).unwrap();
        assert_eq!(next(&mut quick).await, published(number));
    }
    assert_eq!(next(&mut stalled).await, TopicEvent::Missed(Gap::Slow(1976)));
    topic.publish(3000).unwrap();
    assert_eq!(next(&mut stalled).await, TopicEvent::Missed(Gap::Slow(1)));
    assert_eq!(rest(&mut stalled).await, (1977..=3000).map(published).collect::<Vec<_>>());
    drop(abandoned);
    assert_eq!(counted(&node, "TopicSlow"), 2 * 1977);
}

#[tokio::test(start_paused = true)]
async fn rings_are_limited_each_and_together() {
    let node = alone().await;
    let large = Bytes::from(vec![0; 1_000_000]);
    let small = node.topic::<u8>("small").unwrap();
    let mut spared = small.subscribe().unwrap();
    small.publish(1).unwrap();
    let mut missed = Vec::new();
    let fill = |number: u32| {
        let topic = node.topic::<Bytes>(&number.to_string()).unwrap();
        let events = topic.subscribe().unwrap();
        (0..9).for_each(|_| topic.publish(large.clone()).unwrap());
        events
    };
    for mut events in (0..35).map(fill).collect::<Vec<_>>() {
        let events = rest(&mut events).await;
        let TopicEvent::Missed(Gap::Slow(count)) = events[0] else { panic!("no gap") };
        assert_eq!(count + events.len() as u64 - 1, 9);
        missed.push(count);
    }
    assert_eq!(missed.iter().min(), Some(&1));
    assert!((35 * 9 - missed.iter().sum::<u64>()) * 1_000_000 <= 256 << 20, "{missed:?}");
    assert_eq!(next(&mut spared).await, published(1));
}

#[tokio::test(start_paused = true)]
async fn all_of_many_waiting_subscribers_share_one_event_which_is_then_freed() {
    let node = alone().await;
    let topic = node.topic::<u8>("t").unwrap();
    let wait = |_| {
        let mut events = topic.subscribe().unwrap();
        tokio::spawn(async move { events.next().await })
    };
    let readers: Vec<_> = (0..3000).map(wait).collect();
    let mut last = topic.subscribe().unwrap();
    assert_eq!(rest(&mut last).await, []);
    assert_eq!(rows(&node, "topics").await, ["t 3001 1 0 0"]);
    topic.publish(7).unwrap();
    let TopicEvent::Published(event) = next(&mut last).await else { panic!("a gap") };
    for reader in readers {
        let other = tokio::time::timeout(DEADLINE, reader).await.unwrap().unwrap();
        assert!(matches!(other, Some(TopicEvent::Published(it)) if Arc::ptr_eq(&it, &event)));
    }
    assert_eq!(Arc::strong_count(&event), 1);
    drop(last);
    assert_eq!(rows(&node, "topics").await, [""; 0]);
}

// promise: topic.shutdown
#[tokio::test(start_paused = true)]
async fn streams_end_at_shutdown_after_their_last_events() {
    let node = alone().await;
    let (topic, presence) = (node.topic::<u8>("t").unwrap(), node.presence::<u8>("t").unwrap());
    let (mut events, mut changes) = (topic.subscribe().unwrap(), presence.changes().unwrap());
    let waiting = tokio::spawn(async move { while changes.next().await.is_some() {} });
    topic.publish(1).unwrap();
    node.shutdown().await;
    assert_eq!([events.next().await, events.next().await], [Some(published(1)), None]);
    waiting.await.unwrap();
    events.ready().await;
    assert_eq!(topic.publish(2), Err(TopicError::Closed));
    assert_eq!(topic.subscribe().unwrap_err(), TopicError::Closed);
    assert_eq!(presence.track("ada", &1).unwrap_err(), TopicError::Closed);

    let unused = alone().await;
    unused.shutdown().await;
    assert_eq!(unused.topic("t").unwrap().publish(1), Err(TopicError::Closed));
}

#[tokio::test(start_paused = true)]
#[ignore = "very slow"]
async fn a_node_with_too_many_entries_is_full_until_one_is_dropped() {
    let node = alone().await;
    let room = node.presence::<Bytes>("room").unwrap();
    let meta = Bytes::from(vec![0; META_BYTES_MAX - 2]);
    let mut entries: Vec<_> = (0..70_000).map_while(|_| room.track("ada", &meta).ok()).collect();
    assert_eq!(room.track("ada", &meta).unwrap_err(), TopicError::Full);
    entries.pop();
    let _entry = room.track("ada", &meta).unwrap();
}
