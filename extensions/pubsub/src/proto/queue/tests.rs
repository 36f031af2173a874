//! One queue under overload.

use bytes::Bytes;
use starlings_runtime::internal::services::splitmix64;

use super::*;
use crate::proto::name::Name;

fn event(bytes: usize) -> Encoded {
    Encoded { form: 0, bytes: vec![0; bytes].into() }
}

fn source(topic: &str) -> Source {
    Source { topic: Name::new(topic).unwrap(), type_name: "T" }
}

fn opened() -> Queue {
    let mut queue = Queue::new(Item::Opened { has_published: false });
    queue.acknowledge(1);
    queue
}

/// Returns whether no event was dropped.
fn offer(queue: &mut Queue, topic: &str, event: &Encoded) -> bool {
    let mut losses = Losses::new();
    queue.offer(&source(topic), event, &mut losses);
    losses.is_empty()
}

fn bytes(queue: &Queue) -> usize {
    queue.bytes + queue.backlog.bytes() + queue.backlog.counts_bytes()
}

fn send(queue: &mut Queue) -> Vec<Item> {
    let batch = queue.batch(queue.acked());
    queue.acknowledge(queue.acked() + batch.len() as u64);
    batch
}

fn drain(queue: &mut Queue) -> Vec<Item> {
    let mut all = Vec::new();
    while queue.end() > queue.acked() {
        all.extend(send(queue));
    }
    all
}

#[test]
fn a_count_precedes_the_next_event_that_fits() {
    let (mut queue, topic, large) = (opened(), Name::new("t").unwrap(), event(1 << 20));
    assert_eq!((0..20).filter(|_| offer(&mut queue, "t", &large)).count(), 14);
    assert!(offer(&mut queue, "t", &event(1)));
    let dropped = Item::Dropped { topic: topic.clone(), count: 6 };
    assert_eq!(drain(&mut queue)[14..], [dropped, Item::Event { topic, event: event(1) }]);
    assert_eq!(bytes(&queue), 0);
}

#[test]
fn counts_that_do_not_fit_become_one_item() {
    let (mut queue, large) = (opened(), event(1 << 20));
    for number in 0..5000 {
        offer(&mut queue, &format!("{number:500}"), &large);
        assert!(bytes(&queue) <= QUEUE_BYTES_MAX);
    }
    let items = drain(&mut queue);
    // It comes first, because any waiting event may follow an uncounted one of its topic.
    assert_eq!(items.iter().rposition(|item| *item == Item::DroppedUncounted), Some(0));
    assert_eq!(bytes(&queue), 0);
}

// promise: topic.fair
#[test]
fn under_overload_each_gap_is_exact_and_in_place_and_a_quiet_topic_has_none() {
    let payload = Bytes::from(vec![0; 1 << 20]);
    for seed in 0..20 {
        let (mut queue, mut random, mut losses) = (opened(), seed, Losses::new());
        let (mut items, mut published) = (Vec::new(), OrdMap::<Name, u64>::new());
        for step in 0..3000 {
            let mut draw = |below| usize::try_from(splitmix64(&mut random) % below).unwrap();
            let (source, size) = match step % 100 {
                0 => (source("quiet"), 100),
                _ => (source(&format!("hot{}", draw(1 + 3 * seed))), 1 << draw(21)),
            };
            let number = published.entry(source.topic.clone()).or_default();
            let event = Encoded { form: *number, bytes: payload.slice(..size) };
            *number += 1;
            queue.offer(&source, &event, &mut losses);
            assert!(bytes(&queue) <= QUEUE_BYTES_MAX, "seed {seed}");
            if draw(8) == 0 {
                items.extend(send(&mut queue));
            }
        }
        queue.close();
        items.extend(drain(&mut queue));
        assert!(items.pop() == Some(Item::Closed) && bytes(&queue) == 0, "seed {seed}");

        let (mut passed, mut reported) = (OrdMap::new(), Losses::new());
        for item in items {
            match item {
                Item::Event { topic, event } => {
                    let next = passed.entry(topic).or_default();
                    assert_eq!(event.form, *next, "seed {seed}");
                    *next += 1;
                }
                Item::Dropped { topic, count } => {
                    *reported.entry(source(topic.as_str())).or_default() += count;
                    *passed.entry(topic).or_default() += count;
                }
                Item::Opened { .. } | Item::DroppedUncounted | Item::Closed => panic!("{item:?}"),
            }
        }
        assert_eq!((&passed, &reported), (&published, &losses), "seed {seed}");
        assert!(!losses.is_empty() && !losses.contains_key(&source("quiet")), "seed {seed}");
    }
}
