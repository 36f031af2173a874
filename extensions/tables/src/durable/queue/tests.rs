use std::sync::Weak;

use super::*;
use crate::durable::failing::{Extent, FAILING_MAX};
use crate::durable::row_store::PAGE_LEN;
use crate::durable::stored::POSITION_BYTES;
use crate::durable::waking::Via;

const SECOND: Duration = Duration::from_secs(1);

fn to(kind: &str, key: usize) -> Recipient {
    let namespace = Namespace::Kind(kind.to_owned());
    let address = Address { actor: String::new(), namespace, key: key.to_string() };
    Recipient { address: Arc::new(address), via: Via::Instance(Weak::new()), host: None }
}

fn channel(number: usize) -> Channel {
    Channel(number.to_be_bytes().into())
}

fn key(number: usize) -> Vec<u8> {
    [channel(number).0, vec![0; POSITION_BYTES]].concat()
}

fn announce(queue: &mut Queue, kind: &str, keys: std::ops::Range<usize>) {
    for key in keys {
        queue.on_announced(&to(kind, key), channel(key));
    }
}

fn take_all(queue: &mut Queue, now: Instant) -> Vec<WakeUp> {
    std::iter::from_fn(|| queue.take_next(now)).collect()
}

fn keys_of(wake_ups: &[WakeUp]) -> Vec<&str> {
    wake_ups.iter().map(|wake_up| &*wake_up.to.address.key).collect()
}

#[test]
fn a_fan_out_leaves_slots_to_other_kinds_and_causes() {
    let (mut queue, now) = (Queue::new(8), Instant::now());
    announce(&mut queue, "staff", 0..100);
    assert_eq!(take_all(&mut queue, now).len(), 4);

    announce(&mut queue, "others", 100..200);
    assert_eq!(take_all(&mut queue, now).len(), 2);
    queue.on_swept(now, Cause::Found, &to("staff", 200), Head { key: key(200), pause: None });
    assert_eq!(keys_of(&take_all(&mut queue, now)), ["200"]);
}

#[test]
fn a_later_send_does_not_wait_for_receivers_that_hang() {
    let (mut queue, now) = (Queue::new(4), Instant::now());
    announce(&mut queue, "k", 0..100);
    assert_eq!(keys_of(&take_all(&mut queue, now)), ["0", "99"]);

    announce(&mut queue, "k", 100..101);
    assert_eq!(queue.deadline(), Some(now + SECOND));
    assert_eq!(keys_of(&take_all(&mut queue, now + SECOND)), ["1", "100"]);
}

#[test]
fn wake_ups_keep_their_slots_while_all_answers_are_slow() {
    let (mut queue, now) = (Queue::new(4), Instant::now());
    announce(&mut queue, "k", 0..100);
    for wake_up in take_all(&mut queue, now) {
        queue.on_finished(&wake_up, Some(4 * SECOND));
    }

    assert_eq!(take_all(&mut queue, now).len(), 2);
    assert!(take_all(&mut queue, now + 3 * SECOND).is_empty());
}

#[test]
fn the_channels_of_a_receiver_take_turns_and_leave_nothing_behind() {
    let (mut queue, now, to) = (Queue::new(8), Instant::now(), to("k", 0));
    let mut firsts = Vec::new();
    for round in 0..3 {
        for number in 0..[PAGE_LEN + 1, PAGE_LEN, 0][round] {
            queue.on_announced(&to, channel(number));
        }
        let [wake_up] = &*take_all(&mut queue, now) else { panic!() };
        firsts.push(wake_up.channels[0].clone());
        queue.on_finished(wake_up, None);
    }

    assert_eq!(firsts, [0, PAGE_LEN, 0].map(channel));
    assert!(queue.lanes.is_empty() && queue.slots.is_empty() && queue.channels_len == 0);
    assert_eq!(queue.deadline(), None);
}

#[test]
fn a_paused_channel_is_neither_woken_nor_read_and_its_retry_reads_one_message() {
    let (mut queue, now) = (Queue::new(8), Instant::now());
    queue.failing.pause(&to("k", 0), key(0), now + SECOND);
    announce(&mut queue, "k", 0..1);
    assert!(take_all(&mut queue, now).is_empty());
    assert_eq!(queue.failing.begin_read(&channel(0)), Extent::Nothing);

    assert_eq!(queue.deadline(), Some(now + SECOND));
    assert_eq!(take_all(&mut queue, now + SECOND)[0].cause, Cause::Retry);
    assert_eq!(queue.failing.begin_read(&channel(0)), Extent::Through(key(0)));
    assert_eq!(queue.failing.begin_read(&channel(0)), Extent::All);
}

#[test]
fn a_retry_that_another_node_has_read_is_forgotten() {
    let (mut queue, now) = (Queue::new(8), Instant::now());
    queue.failing.pause(&to("k", 0), key(0), now);
    assert_eq!(take_all(&mut queue, now).len(), 1);
    assert!(take_all(&mut queue, now + 60 * SECOND).is_empty());
    assert_eq!(queue.deadline(), None);
}

#[test]
fn a_sweep_ends_an_outdated_pause() {
    for pause in [None, Some(Duration::ZERO)] {
        let (mut queue, now) = (Queue::new(8), Instant::now());
        queue.failing.pause(&to("k", 0), key(0), now + SECOND);
        queue.on_swept(now, Cause::Found, &to("k", 0), Head { key: key(0), pause });
        assert_eq!(take_all(&mut queue, now).len(), 1);
        assert!(!queue.failing.is_paused(&channel(0)));
    }
}

#[test]
fn at_its_limits_the_queue_still_serves_other_lanes_and_retries() {
    let (mut queue, now, full) = (Queue::new(8), Instant::now(), to("full", 0));
    for number in 0..=CHANNELS_MAX / 2 {
        queue.on_announced(&full, channel(number));
    }
    assert_eq!(queue.channels_len, CHANNELS_MAX / 2);
    for number in 0..=FAILING_MAX {
        queue.failing.pause(&full, key(number), now + SECOND);
    }
    assert!(!queue.failing.is_paused(&channel(FAILING_MAX)));

    let head = Head { key: key(FAILING_MAX), pause: Some(Duration::ZERO) };
    queue.on_swept(now, Cause::Found, &to("full", 1), head);
    assert_eq!(keys_of(&take_all(&mut queue, now)), ["1", "0"]);
}
