use super::*;
use crate::Supervisor;
use crate::message::erased::ActorType;

const LANE: u8 = 1;

fn request(sender: u64, call: u64, bytes: usize) -> Entry {
    let options = SendOptions::request(LaneKey(sender), CallRef(call), Timeout { millis: 4000 });
    Entry::new(options, vec![0; bytes].into())
}

fn push_waiting(queue: &mut SendQueue, entry: Entry) {
    let sender = entry.options.sender;
    let is_first = !queue.has_sender(sender);
    queue.push(entry);
    if is_first {
        queue.wait_for_lane(LANE, sender);
    }
}

/// Empties the queue, and returns the senders in the order in which they were served.
fn served(queue: &mut SendQueue) -> Vec<u64> {
    let mut senders = Vec::new();
    while let Some(position) = queue.next_for(LANE) {
        queue.remove(position);
        queue.wait_for_lane(LANE, position.sender());
        senders.push(position.sender().0);
    }
    senders
}

#[test]
fn senders_alternate_and_a_small_request_goes_first() {
    let mut queue = SendQueue::default();
    for (call, sender) in (0..).zip([9, 9, 9, 5, 5, 7]) {
        push_waiting(&mut queue, request(sender, call, 16 << 10));
    }
    push_waiting(&mut queue, request(1, 100, 10));

    assert_eq!(queue.next_for(LANE - 1), None);
    assert_eq!(served(&mut queue), [1, 9, 5, 7, 9, 5, 9]);
    assert!(queue.is_empty());
}

#[test]
fn a_small_request_passes_a_burst_of_many_senders_that_has_begun() {
    let mut queue = SendQueue::default();
    for sender in 1..=4 {
        push_waiting(&mut queue, request(sender, sender, 16 << 10));
    }
    let first = queue.next_for(LANE).unwrap();
    queue.remove(first);

    push_waiting(&mut queue, request(5, 5, 16 << 10));
    push_waiting(&mut queue, request(6, 6, 10));
    assert_eq!(served(&mut queue), [6, 2, 3, 4, 5]);
}

#[test]
fn one_sender_fills_half_of_the_room_and_all_senders_fill_the_rest() {
    let mut queue = SendQueue::default();
    let mut try_push = |sender, call| {
        let entry = request(sender, call, 1 << 20);
        let has_room = queue.has_room_for(&entry);
        if has_room {
            queue.push(entry);
        }
        has_room
    };

    assert_eq!((0..100).filter(|call| try_push(1, *call)).count(), 32);
    assert_eq!((100..200).filter(|call| try_push(*call, *call)).count(), 32);
}

#[test]
fn a_request_is_shed_early_only_after_a_timeout_as_long_as_its_own_was_missed() {
    let mut queue = SendQueue::default();
    push_waiting(&mut queue, request(1, 1, 10));
    let entry = request(2, 2, 10);
    let is_late = |queue: &SendQueue| {
        [900, 1100, 3800, 4000]
            .map(|waited| queue.is_too_late(&entry, entry.since + Duration::from_millis(waited)))
    };

    queue.note_missed(CallRef(9), Timeout { millis: 4000 });
    assert_eq!(is_late(&queue), [false, false, false, true], "that request was sent in good time");
    queue.note_missed(CallRef(1), Timeout { millis: 500 });
    assert_eq!(is_late(&queue), [false, false, true, true]);
    queue.note_missed(CallRef(1), Timeout { millis: 4000 });
    assert_eq!(is_late(&queue), [false, true, true, true]);
    served(&mut queue);
    assert_eq!(is_late(&queue), [false, false, false, true], "the overload is over");
}

/// The long cast is accepted because it is the first one. A signal without room would close the session.
#[test]
fn signals_have_room_behind_a_long_cast() {
    let entry = |class, bytes| {
        let cast = SendOptions::cast_to(ActorType::of::<Supervisor>(), LaneKey(1));
        Entry { options: SendOptions { class, ..cast }, ..request(1, 1, bytes) }
    };
    let mut queue = SendQueue::default();

    for (class, bytes) in [(Class::Cast, FORCED_BYTES_MAX + 1), (Class::Forced, FORCED_BYTES_MAX)] {
        assert!(queue.has_room_for(&entry(class, bytes)));
        queue.push(entry(class, bytes));
        assert!(!queue.has_room_for(&entry(class, 1)));
    }
}

fn exit_report(envelope: Bytes) -> Entry {
    Entry::new(SendOptions { class: Class::Exit, ..request(1, 1, 0).options }, envelope)
}

#[test]
fn the_reports_of_one_exit_share_its_reason() {
    let envelope = |watcher: usize| {
        let reason = if watcher < 60 { 1 } else { 2 };
        [vec![0; 1 + watcher % 30], vec![reason; 4000]].concat()
    };
    let mut queue = SendQueue::default();
    (0..100).for_each(|watcher| queue.push(exit_report(envelope(watcher).into())));

    assert!(queue.exit_bytes < 2 * 4100 + 100 * (EXIT_OVERHEAD_BYTES + 2 * EXIT_HEAD_BYTES));
    let queued = queue.entries.values().map(|entry| [&*entry.envelope, &entry.shared_end].concat());
    assert!(queued.eq((0..100).map(envelope)));
}

#[test]
fn the_reports_of_exits_have_a_limit() {
    let reasons = [1, 2].map(|byte| Bytes::from(vec![byte; EXIT_BYTES_MAX / 1024]));
    let mut queue = SendQueue::default();
    for reason in reasons.iter().cycle().take(1024) {
        assert!(queue.has_room_for(&exit_report(reason.clone())));
        queue.push(exit_report(reason.clone()));
    }
    assert!(!queue.has_room_for(&exit_report(Bytes::new())));
}
