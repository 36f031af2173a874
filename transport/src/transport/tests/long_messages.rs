//! Tests of messages that are too long for one frame. They arrive intact and in order, and delay no other sender.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Waker};

use bytes::Bytes;
use starlings_runtime::internal::transport::{Outlet, OutletError, Urgency};
use starlings_runtime::{DownReason, Envelope, LaneKey};

use crate::frame::ENVELOPE_BYTES_MAX;
use crate::pack::Compress;
use crate::pipe::MemoryNetwork;
use crate::proto::bulk::{BEHIND_BYTES_SOFT, MESSAGE_BYTES_MAX};
use crate::testing::{DEADLINE, Event, Net, Node, TAKES_LONG, test_on_each_net};
use crate::transport::TransportConfig;

async fn pair(net: &Net, user_lanes: [u8; 2]) -> (Node, Node) {
    let start = async |name, user_lanes| {
        let change = |config: &mut TransportConfig, _: &mut Vec<u8>| {
            config.user_lanes = user_lanes;
            // This setting has no effect without the compression feature.
            config.compress = Compress::above(1000);
        };
        Node::start_as(net, name, 1, change).await
    };
    let a = start("a", user_lanes[0]).await;
    let b = start("b", user_lanes[1]).await;
    a.connect(&b).await.unwrap();
    b.sees_up(&a).await;
    (a, b)
}

/// Messages with odd keys share most of their bytes with the sender, without a copy.
async fn send(outlet: &Arc<dyn Outlet>, key: u64, envelope: &[u8]) {
    let (copied, rest) = envelope.split_at(envelope.len().min(10));
    let rest = Bytes::copy_from_slice(rest);
    let mut encode = |out: &mut Envelope| {
        out.end().extend_from_slice(copied);
        if key.is_multiple_of(2) {
            out.end().extend_from_slice(&rest);
        } else {
            out.append_shared(&rest);
        }
        Ok(())
    };
    while let Err(error) = outlet.send(LaneKey(key), Urgency::Refusable, &mut encode) {
        assert_eq!(error, OutletError::Overloaded);
        Arc::clone(outlet).ready(LaneKey(key)).await;
    }
}

fn delivered(node: &Node) -> Vec<Vec<u8>> {
    let events = node.events().into_iter().filter_map(|event| match event {
        Event::Delivered(_, envelope) => Some(envelope),
        Event::Up(_) | Event::Down(..) => None,
    });
    events.collect()
}

/// Returns a message of at least `bytes` bytes that contains its sender's key and its sequence number. No two parts are
/// alike, so a part that is missing, duplicated or from another message is detected.
fn message(key: u64, place: u32, bytes: usize) -> Vec<u8> {
    let mut message = [&key.to_le_bytes()[..], &place.to_le_bytes()].concat();
    let mut word = (key << 32) | u64::from(place);
    while message.len() < bytes {
        word = word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        message.extend_from_slice(&word.rotate_left(32).to_le_bytes());
    }
    message.truncate(bytes.max(12));
    message
}

// promise: message.long: A message of more than 64 KiB delays only later messages from the same sender to the same
// node.
test_on_each_net!(messages_of_one_sender_keep_their_order_whatever_their_size);
async fn messages_of_one_sender_keep_their_order_whatever_their_size(net: Net) {
    const KEYS: u64 = 5;
    const MESSAGES: u32 = 200;
    let lanes = match net {
        Net::Tcp => [1, 1],
        Net::Memory(_) => [3, 7],
    };
    let (a, b) = pair(&net, lanes).await;
    let outlet = a.outlet(&b);
    let mut random: u64 = 11;
    for place in 0..MESSAGES {
        for key in 0..KEYS {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let bytes = match (random >> 33) % 10 {
                0 => ENVELOPE_BYTES_MAX + 1 + (random >> 40) as usize % 300_000,
                1 => ENVELOPE_BYTES_MAX,
                2 => 5000,
                _ => 20,
            };
            send(&outlet, key, &message(key, place, bytes)).await;
        }
    }
    let all = MESSAGES as usize * KEYS as usize;
    b.sees("all of them", |events| events.len() == 1 + all).await;
    let mut next = BTreeMap::<u64, u32>::new();
    for envelope in delivered(&b) {
        let (key, rest) = envelope.split_first_chunk().unwrap();
        let place = u32::from_le_bytes(*rest.first_chunk().unwrap());
        let expected = next.entry(u64::from_le_bytes(*key)).or_default();
        assert_eq!(place, *expected, "of {key:?}");
        let whole = message(u64::from_le_bytes(*key), place, envelope.len());
        assert!(envelope == whole, "message {place} of {key:?} is corrupted");
        *expected += 1;
    }
}

// promise: message.long
#[tokio::test]
#[ignore = "real time"]
async fn huge_message_does_not_hold_up_a_small_one_of_another_sender() {
    // Build the message before the session exists, because that takes seconds on the only thread, which also keeps the
    // session alive.
    let huge = message(1, 0, MESSAGE_BYTES_MAX);
    for net in [Net::Tcp, Net::memory()] {
        let (a, b) = pair(&net, [1, 1]).await;
        let outlet = a.outlet(&b);
        send(&outlet, 1, &huge).await;
        send(&outlet, 1, b"behind it").await;
        send(&outlet, 2, b"of another").await;
        b.sees("all of them", |events| events.len() == 4).await;
        let came = delivered(&b);
        let lengths: Vec<_> = came.iter().map(Vec::len).collect();
        assert_eq!(lengths, [b"of another".len(), MESSAGE_BYTES_MAX, b"behind it".len()]);
        assert!(came[1] == huge, "the long message is corrupted");
    }
}

/// Goal: small messages are delivered while a long one is being decoded, even on a node with one thread.
#[tokio::test]
#[ignore = "real time"]
async fn small_messages_come_while_a_long_one_is_decoded() {
    let (a, b) = pair(&Net::Tcp, [1, 1]).await;
    let long = [TAKES_LONG, &vec![0; 8 << 20]].concat();
    let outlet = a.outlet(&b);
    send(&outlet, 1, &long).await;
    // However much of the long message has arrived, it is delivered after the last of these.
    while delivered(&b).iter().all(|envelope| envelope.len() < long.len()) {
        send(&outlet, 2, b"small").await;
        tokio::task::yield_now().await;
    }
}

// promise: message.size
test_on_each_net!(what_is_larger_than_a_message_may_be_is_refused_by_its_sender);
async fn what_is_larger_than_a_message_may_be_is_refused_by_its_sender(net: Net) {
    let (a, b) = pair(&net, [1, 1]).await;
    let refused = a.send(&b, &vec![0; MESSAGE_BYTES_MAX + 1]);
    let bytes = MESSAGE_BYTES_MAX + 1;
    let bytes_max = MESSAGE_BYTES_MAX;
    assert_eq!(refused, Err(OutletError::TooLarge { bytes, bytes_max }));
    a.talks_to(&b, "still here").await;
}

#[tokio::test(start_paused = true)]
async fn encoding_may_send_by_the_same_lane() {
    let net = Net::memory();
    let (a, b) = pair(&net, [1, 1]).await;
    let outlet = a.outlet(&b);
    let inner = Arc::clone(&outlet);
    let mut encode = |out: &mut Envelope| {
        let out = out.end();
        out.extend_from_slice(b"outer");
        let sent = inner.send(LaneKey(1), Urgency::Refusable, &mut |out| {
            out.end().extend_from_slice(b"inner");
            Ok(())
        });
        assert_eq!(sent, Ok(()));
        Ok(())
    };
    outlet.send(LaneKey(1), Urgency::Refusable, &mut encode).unwrap();
    b.sees("both", |events| events.len() == 3).await;
    assert_eq!(delivered(&b), [&b"inner"[..], &b"outer"[..]]);
}

/// Goal: a sender that waits for room learns that the session has closed, instead of waiting forever.
#[tokio::test(start_paused = true)]
async fn a_sender_that_waits_for_room_learns_of_the_exit() {
    let network = MemoryNetwork::default();
    let (a, b) = pair(&Net::Memory(network.clone()), [1, 1]).await;
    network.silence("a", "b");
    let outlet = a.outlet(&b);
    let long = message(1, 0, 1 << 20);
    let send = || {
        outlet.send(LaneKey(1), Urgency::Refusable, &mut |out| {
            out.end().extend_from_slice(&long);
            Ok(())
        })
    };
    let mut sent = (0..100).map(|_| send());
    assert_eq!(sent.find(Result::is_err), Some(Err(OutletError::Overloaded)));
    let waits = Arc::clone(&outlet).ready(LaneKey(1));
    outlet.close(DownReason::Closed);
    tokio::time::timeout(DEADLINE, waits)
        .await
        .expect("the wait should end when the session closes");
    assert_eq!(send(), Err(OutletError::Closed));
}

/// Goal: a sender that is woken and finds the room taken by another one is woken again.
/// Method: the first message of each sender is accepted, and the second leaves no room behind it.
#[tokio::test(start_paused = true)]
async fn who_finds_the_room_taken_waits_for_the_next() {
    let (a, b) = pair(&Net::memory(), [1, 1]).await;
    let outlet = a.outlet(&b);
    let long = message(1, 0, BEHIND_BYTES_SOFT);
    let one = async {
        for _ in 0..3 {
            send(&outlet, 1, &long).await;
        }
    };
    let both = async { tokio::join!(biased; one, send(&outlet, 2, &long)) };
    tokio::time::timeout(DEADLINE, both).await.expect("the lane should drain");
    b.sees("all of them", |events| events.len() == 5).await;
}

/// Goal: a sender that waits for room waits for the long messages of others only if they are in its way.
/// Method: nothing is written, so the bulk lane stays full. One sender is at its limit, one has a first long
/// message, and one has sent short messages only.
#[tokio::test(start_paused = true)]
async fn short_messages_do_not_wait_for_the_long_ones_of_other_senders() {
    let network = MemoryNetwork::default();
    let (a, b) = pair(&Net::Memory(network.clone()), [1, 1]).await;
    network.silence("a", "b");
    let outlet = a.outlet(&b);
    let long = message(1, 0, 1 << 20);
    let send = |key, envelope: &[u8]| {
        outlet.send(LaneKey(key), Urgency::Refusable, &mut |out| {
            out.end().extend_from_slice(envelope);
            Ok(())
        })
    };
    let mut sent = (0..100).map(|_| send(1, &long));
    assert_eq!(sent.find(Result::is_err), Some(Err(OutletError::Overloaded)));
    let mut others = (0..100).map(|number| send(10 + number / 2, &long));
    assert_eq!(others.find(Result::is_err), Some(Err(OutletError::Overloaded)));
    assert_eq!(send(2, &long), Err(OutletError::Overloaded));
    assert_eq!(send(3, b"short"), Ok(()));
    let mut context = Context::from_waker(Waker::noop());
    let is_ready =
        |key| Arc::clone(&outlet).ready(LaneKey(key)).as_mut().poll(&mut context).is_ready();
    assert_eq!([1, 2, 3].map(is_ready), [false, false, true]);
}

test_on_each_net!(goodbye_comes_after_the_long_messages);
async fn goodbye_comes_after_the_long_messages(net: Net) {
    let (a, b) = pair(&net, [1, 1]).await;
    a.send(&b, &message(1, 0, 3_000_000)).unwrap();
    a.send(&b, b"last").unwrap();
    assert!(a.disconnect(&b));
    b.sees("its end", |events| matches!(events.last(), Some(Event::Down(..)))).await;
    let lengths: Vec<_> = delivered(&b).iter().map(Vec::len).collect();
    assert_eq!(lengths, [3_000_000, 4]);
}
