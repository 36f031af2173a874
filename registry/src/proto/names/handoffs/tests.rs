use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::hosting::Encoded;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{RetryPolicy, encode_kept};
use starlings_runtime::{AnyPid, Incarnation, NodeInstance};

use super::super::{Fact, LEFT_BY, MISSED_BY, News, SIGHTED_BY, State};
use super::{
    ACK_WAIT, BATCH_BYTES, Handoffs, SENDERS_MAX, VALUE_BYTES, Value, Values, WAITING_BYTES_MAX,
};
use crate::key::Key;

const NOW: Duration = Duration::ZERO;

fn instance(incarnation: u64) -> NodeInstance {
    NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(incarnation) }
}

fn value(bytes: impl Into<Bytes>) -> Value {
    let form = encode_kept(&7_u8).unwrap().1;
    Value { key: String::new(), encoded: Encoded { form, bytes: bytes.into() } }
}

fn values(number: u64) -> Values {
    Values { number, by_name: OrdMap::from([(Key::of("n"), vec![value("v")])]) }
}

/// Returns the state of a node that has these values queued for the name `n`, which node 1 owns.
fn sender(values: Vec<Value>) -> Handoffs {
    let mut handoffs = Handoffs::default();
    handoffs.on_up(&instance(1));
    handoffs.add(&Key::of("n"), values);
    handoffs.route(&Key::of("n"), Some(&instance(1)));
    handoffs
}

/// Goal: nodes of all builds read each other's facts and messages.
#[test]
fn facts_and_messages_stay_as_they_are() {
    let facts = [Fact::Left, Fact::Misses(instance(9)), Fact::Sees].map(|it| batch::encode(&it));
    assert_eq!(facts, [&b"\x03"[..], b"\x04\x03a@h\x09", b"\x05"]);
    assert_eq!([LEFT_BY, MISSED_BY, SIGHTED_BY].map(|serial| u64::MAX - serial), [1, 2, 3]);
    let mut handoffs = sender(vec![Value { key: "k".into(), ..value("v") }]);
    handoffs.on_values(NOW, &instance(1), values(300), |_| true);
    let sends: Vec<_> = handoffs.sends(NOW).into_iter().map(|(_, bytes)| bytes).collect();
    let values = b"\x01\x07\x12\x02\x01\x01n\x01\x01k\x80\x80\x80\x80\x80\xe0\xbc\xb7<\x01v";
    assert_eq!(sends, [&b"\x01\x09\x02\xac\x02"[..], values]);
}

#[test]
fn the_oldest_values_are_dropped_when_too_many_wait() {
    let mut names = State::new(AnyPid::unbound(instance(0), 0));
    let len = WAITING_BYTES_MAX >> 20;
    let mebibyte = value(vec![0; (1 << 20) - VALUE_BYTES]);
    let mut hand_on = |name, values| {
        names.hand_on(&Key::of(name), values);
        let mut news = names.take_news();
        news.retain(|news| matches!(news, News::Dropped { .. }));
        news
    };
    assert_eq!(hand_on("older", vec![mebibyte.clone(); 2]), []);
    assert_eq!(hand_on("newer", vec![mebibyte; len - 2]), []);
    let why = "too many handoff states are waiting for a successor";
    let dropped = News::Dropped { name: Key::of("older"), count: 2, why };
    assert_eq!(hand_on("last", vec![value("")]), [dropped]);
    let left = names.facts().own().range(..).map(|((_, name), _)| name.as_str());
    assert_eq!(left.collect::<Vec<_>>(), ["last", "newer"]);
}

#[test]
fn the_sender_that_was_silent_longest_is_forgotten() {
    let mut handoffs = Handoffs::default();
    let mut takes = |at, from, number| {
        let now = Duration::from_secs(at);
        !handoffs.on_values(now, &instance(from), values(number), |_| true).is_empty()
    };
    let most = SENDERS_MAX as u64;
    assert!((0..most).all(|from| takes(from, from, 1)));
    assert!(takes(most, 0, 2) && !takes(most, 1, 1));
    assert!(takes(most, most, 1));
    assert!(!takes(most, 0, 2) && !takes(most, 2, 1) && takes(most, 1, 1));
    assert_eq!(handoffs.senders.len(), SENDERS_MAX);
}

#[test]
fn a_batch_is_sent_again_until_that_very_one_is_acknowledged() {
    let mut handoffs = sender(vec![value(vec![0; BATCH_BYTES]), value("next")]);
    let number = |sends: &[(NodeInstance, Bytes)]| {
        batch::read(&sends[0].1).unwrap()[0].read::<Values>().unwrap().0.number
    };
    let first = handoffs.sends(NOW);
    assert_eq!(
        (handoffs.sends(NOW).len(), handoffs.deadline()),
        (0, Some(RetryPolicy::BACKGROUND.first))
    );
    assert!(handoffs.sends(RetryPolicy::BACKGROUND.first) == first);
    handoffs.on_ack(&instance(1), number(&first));
    let second = handoffs.sends(RetryPolicy::BACKGROUND.first);
    handoffs.on_ack(&instance(1), number(&first));
    assert!(handoffs.has(&Key::of("n")));
    handoffs.on_ack(&instance(1), number(&second));
    assert!(handoffs.is_empty());
}

#[test]
fn a_batch_is_sent_again_soon_after_a_refusal_and_in_a_new_session() {
    let mut handoffs = sender(vec![value("v")]);
    let first = handoffs.sends(NOW);
    handoffs.on_refused(NOW, &instance(1));
    assert_eq!(handoffs.sends(RetryPolicy::BACKGROUND.first / 10), first);
    handoffs.on_down(&instance(1));
    handoffs.on_up(&instance(1));
    assert_eq!(handoffs.sends(RetryPolicy::BACKGROUND.first / 10), first);
}

#[test]
fn values_are_awaited_while_they_are_on_their_way_to_an_earlier_owner() {
    let mut handoffs = sender(vec![value("v")]);
    assert_eq!(handoffs.expected(&Key::of("n")), None);
    handoffs.sends(NOW);
    handoffs.route(&Key::of("n"), Some(&instance(0)));
    assert_eq!(handoffs.expected(&Key::of("n")), Some(Duration::ZERO));
}

#[test]
fn the_ack_for_forwarded_values_is_delayed_even_for_a_repeated_batch() {
    let mut handoffs = sender(Vec::new());
    for is_new in [true, false] {
        assert_eq!(!handoffs.on_values(NOW, &instance(1), values(1), |_| false).is_empty(), is_new);
        assert_eq!(handoffs.deadline(), Some(ACK_WAIT));
    }
    assert_eq!((handoffs.sends(NOW).len(), handoffs.sends(ACK_WAIT).len()), (0, 1));
}

#[test]
fn a_node_that_leaves_takes_no_values_and_acknowledges_those_that_it_has_taken() {
    let mut handoffs = sender(Vec::new());
    handoffs.on_values(NOW, &instance(1), values(1), |_| true);
    handoffs.sends(NOW);
    handoffs.set_leaving(true);
    for (number, acks) in [(2, 0), (1, 1)] {
        assert!(handoffs.on_values(NOW, &instance(1), values(number), |_| true).is_empty());
        assert_eq!(handoffs.sends(NOW).len(), acks);
    }
}
