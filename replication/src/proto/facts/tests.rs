use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::{AnyPid, Incarnation, NodeInstance};

use super::{COPY_BYTES_MAX, Changed, FACTS_BYTES_MAX, Facts, Outbox, SLICE, TooManyFacts};
use crate::proto::feed::CHANGES_AHEAD;
use crate::proto::{Input, Output, batch};

const NOW: Duration = Duration::ZERO;

fn home(node: &str) -> AnyPid {
    let node = node.parse().unwrap();
    AnyPid::unbound(NodeInstance { node, incarnation: Incarnation(1) }, 0)
}

fn up<V: PartialEq + Serialize + DeserializeOwned>(facts: &mut Facts<u32, V>, node: &str) {
    facts.handle(NOW, &Input::Up { home: home(node), version: 1 }, &mut Vec::new());
}

/// Delivers the pending messages of one node to another. Returns the number of messages, and the keys that changed on the
/// receiver.
fn pass<V: PartialEq + Serialize + DeserializeOwned>(
    from: &mut Facts<u32, V>,
    to: &mut Facts<u32, V>,
) -> (usize, Vec<u32>) {
    let (mut outbox, mut changes): (Outbox<_, _>, Outbox<_, _>) = Default::default();
    from.handle(NOW, &Input::Elapsed, &mut outbox);
    let me = from.me().instance().clone();
    let mut count = 0;
    for output in &outbox {
        let Output::Send { bytes, .. } = output else { continue };
        count += 1;
        for message in batch::read(bytes).unwrap() {
            to.handle(NOW, &Input::Received { from: &me, message }, &mut changes);
        }
    }
    let key = |output: Output<Changed<u32, V>>| output.event::<()>().ok().map(|it| it.key);
    (count, changes.into_iter().filter_map(key).collect())
}

/// Sequence: a peer's changes arrive before this node has learned that the peer runs the service.
#[test]
fn changes_that_come_too_early_are_asked_for_at_once() {
    for keys in [vec![], vec![7]] {
        let mut a = Facts::new(home("a@h"));
        let mut b = Facts::new(home("b@h"));
        keys.iter().for_each(|key| assert_eq!(a.put(*key, Some(1)), Ok(true)));
        up(&mut a, "b@h");
        assert_eq!(pass(&mut a, &mut b), (1, vec![]), "b does not know a");
        up(&mut b, "a@h");
        // b sends a request for a's facts, and its own empty set of facts.
        assert_eq!(pass(&mut b, &mut a), (2, vec![]));
        assert_eq!(pass(&mut a, &mut b).1, keys);
        assert!(!b.lacks(home("a@h").instance()), "{keys:?}");
    }
}

/// Sequence: a node restarts a service. The other node receives and acknowledges all facts before it learns of the
/// restart, and then starts a new replica.
#[test]
fn a_copy_that_starts_over_gets_what_the_one_before_had_taken() {
    let mut a = Facts::new(home("a@h"));
    let mut b = Facts::new(home("b@h"));
    a.put(7, Some(1)).unwrap();
    up(&mut a, "b@h");
    up(&mut b, "a@h");
    for _ in 0..3 {
        pass(&mut a, &mut b);
        pass(&mut b, &mut a);
    }
    up(&mut b, "a@h");
    assert!(b.lacks(home("a@h").instance()));
    pass(&mut b, &mut a);
    assert_eq!(pass(&mut a, &mut b).1, [7]);
    assert!(!b.lacks(home("a@h").instance()));
}

/// Goal: processing the loss of a node does not block other work, however many facts the node had.
#[test]
fn facts_of_a_lost_node_go_at_once_for_readers_and_in_slices_for_the_service() {
    let mut a = Facts::new(home("a@h"));
    let mut b = Facts::new(home("b@h"));
    let count = u32::try_from(SLICE).unwrap() + 1;
    (0..count).for_each(|key| assert_eq!(a.put(key, Some(1)), Ok(true)));
    up(&mut a, "b@h");
    up(&mut b, "a@h");
    assert_eq!(pass(&mut a, &mut b).1.len(), SLICE + 1);
    let seen = b.home(home("a@h").instance()).cloned().unwrap();
    b.handle(NOW, &Input::Down(home("a@h").instance()), &mut Vec::new());
    assert!(seen.is_gone() && b.copies.is_empty());
    let mut slices = Vec::new();
    while let Some(at) = b.deadline() {
        let mut outbox = Vec::new();
        b.handle(at, &Input::Elapsed, &mut outbox);
        slices.push(outbox.len());
    }
    assert_eq!(slices, [SLICE, 1]);
}

/// Returns a value so large that 32 of them, with their keys and lengths, fill a node's quota.
fn large() -> Option<Bytes> {
    Some(vec![0; FACTS_BYTES_MAX / 32 - 5].into())
}

#[test]
fn a_node_that_is_full_of_bytes_refuses_large_facts_until_there_is_room() {
    let mut a = Facts::new(home("a@h"));
    let large = large();
    let of = |len| Some(Bytes::from(vec![0; len]));
    (0..32_u32).for_each(|key| assert_eq!(a.put(key, large.clone()), Ok(true)));
    assert_eq!(a.put(32, of(127)), Err(TooManyFacts));
    assert_eq!(a.put(32, of(126)), Ok(true), "a small value still fits");
    assert_eq!(a.put(32, of(127)), Err(TooManyFacts), "the value must not grow beyond the limit");
    assert_eq!(a.own().get(&32), of(126).as_ref());
    assert_eq!(a.put(0, large.clone()), Ok(false), "a value can replace itself");
    for (key, less) in [(0, None), (1, of(1))] {
        assert_eq!(a.put(40 + key, large.clone()), Err(TooManyFacts));
        a.put(key, less).unwrap();
        assert_eq!(a.put(40 + key, large.clone()), Ok(true));
    }
}

/// Sequence: a peer that does not enforce the limit publishes too much, and then withdraws some of it.
#[test]
#[ignore = "very slow"]
fn a_copy_leaves_out_what_is_beyond_its_bytes() {
    let mut a = Facts::new(home("a@h"));
    let mut b = Facts::new(home("b@h"));
    let large = large();
    up(&mut a, "b@h");
    up(&mut b, "a@h");
    let mut is_held = |key, value| {
        a.own.put(key, value);
        pass(&mut a, &mut b);
        pass(&mut b, &mut a);
        b.keys_of(home("a@h").instance(), key..=key).count() == 1
    };
    let room = u32::try_from(32 * (COPY_BYTES_MAX / FACTS_BYTES_MAX)).unwrap();
    assert!((0..room).all(|key| is_held(key, large.clone())));
    assert!(is_held(room, Some(Bytes::new())));
    assert!(!is_held(room, large.clone()), "the earlier value is dropped too");
    assert!(!is_held(0, None));
    assert!(is_held(room + 1, large));
}

/// Sequence: one batch is lost, and the next reveals the gap. Then all changes arrive ahead of a message.
#[test]
fn changes_that_are_sent_ahead_end_the_report_of_a_gap() {
    let (mut a, mut b) = (Facts::new(home("a@h")), Facts::new(home("b@h")));
    a.record_recent();
    up(&mut a, "b@h");
    up(&mut b, "a@h");
    pass(&mut a, &mut b);
    a.put(1, Some(1)).unwrap();
    a.handle(NOW, &Input::Elapsed, &mut Vec::new());
    a.put(2, Some(2)).unwrap();
    a.put(1, Some(3)).unwrap();
    assert_eq!(pass(&mut a, &mut b).1, [0; 0]);

    let body = [&[0], &a.recent_mut().unwrap().bytes[..]].concat();
    let message = batch::Message { number: CHANGES_AHEAD, is_required: false, body: &body };
    let input = Input::Received { from: a.me().instance(), message };
    let changes = b.changes::<()>(NOW, &input, &mut Vec::new());
    let changes: Vec<_> = changes.iter().map(|changed| (changed.key, changed.value)).collect();
    assert_eq!(changes, [(2, Some(2)), (1, Some(3))]);
    assert!(b.changes::<()>(NOW, &input, &mut Vec::new()).is_empty());

    pass(&mut b, &mut a);
    pass(&mut a, &mut b);
    assert_eq!(b.deadline(), None);
}
