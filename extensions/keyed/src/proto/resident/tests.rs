mod orders;
mod replica;

use starlings_replication::internal::proto::batch::encode;
use starlings_runtime::Incarnation;
use starlings_runtime::internal::hosting::Encoded;

use super::failures::HEALTHY_AFTER;
use super::warnings::is_lopsided;
use super::wire::*;
use super::*;
use crate::proto::shard_of;

fn started(record: Record, run: Run, wall_ns: u64) -> Record {
    let StartVerdict::New(start) = record.judge_start(run, wall_ns, false) else {
        panic!("{record:?}")
    };
    Record { start: Some(start), ..record }
}

fn stopped(record: Record, request: u64, wall_ns: u64) -> Record {
    let StopVerdict::New(tombstone) = record.judge_stop(request, wall_ns) else {
        panic!("{record:?}")
    };
    Record { tombstone: Some(tombstone), ..Record::default() }
}

#[test]
fn a_repeated_request_gets_its_first_answer_and_changes_nothing() {
    let running = started(Record::default(), 1, 10);
    assert_eq!(running.judge_start(1, 20, false), StartVerdict::Repeated);
    assert_eq!(running.judge_start(2, 20, false), StartVerdict::InUse);

    let reused = started(stopped(running, 7, 30), 2, 40);
    assert_eq!(reused.judge_start(1, 50, false), StartVerdict::Repeated);
    assert_eq!(reused.judge_stop(7, 50), StopVerdict::Repeated { has_found: true });
}

#[test]
fn a_stop_ends_an_earlier_start_that_arrives_after_it() {
    let tombstone = stopped(Record::default(), 7, 20).tombstone;
    let merged = |at| Record { tombstone, ..started(Record::default(), 1, at) };

    assert_eq!([merged(10).run(), merged(30).run()], [None, Some(1)]);
}

#[test]
fn clocks_do_not_decide_between_changes_that_a_host_has_seen() {
    let after_stop = stopped(started(Record::default(), 1, 100), 7, 50);
    let copy_of_the_start = started(Record::default(), 1, 900).start;

    assert_eq!(Record { start: copy_of_the_start, ..after_stop }.run(), None);
    assert_eq!(started(after_stop, 2, 10).run(), Some(2));
}

#[test]
fn the_copy_of_a_finish_yields_only_the_last_real_stop() {
    let stop = Tombstone { at: 2, run: None, request: 7, has_found: true };
    for (copy, last_stop) in [([0, 1, 1, 0, 0, 1], None), ([2, 1, 1, 7, 1, 1], Some(stop))] {
        assert_eq!(StopEntry::read(&copy), Some(StopEntry::CopyOfFinish { last_stop }));
    }
}

#[test]
fn pauses_grow_from_the_third_failure_until_an_instance_stays_up() {
    let mut failures = Failures::default();
    let pauses = [(); 8].map(|()| {
        failures.on_failed(Duration::ZERO, false);
        failures.pause().map(|pause| pause.as_secs())
    });
    assert_eq!(pauses, [None, None, Some(2), Some(4), Some(8), Some(16), Some(30), Some(30)]);

    failures.on_started(Duration::ZERO);
    assert_eq!(failures.in_a_row(HEALTHY_AFTER / 2), 8);
    failures.on_failed(HEALTHY_AFTER, false);
    assert_eq!((failures.pause(), failures.is_series()), (None, false));
}

#[test]
fn an_instance_that_has_worked_ends_the_backoff_but_not_the_series() {
    let mut failures = Failures::default();
    for has_worked in [false, false, false, false, true, false, false] {
        failures.on_failed(Duration::ZERO, has_worked);
    }
    assert_eq!((failures.pause(), failures.is_series()), (None, true));
}

#[test]
fn only_a_large_imbalance_is_lopsided() {
    let lopsided: [&[usize]; 3] = [&[41, 19, 0], &[501, 499, 0], &[3607, 2013, 380]];
    assert!(lopsided.into_iter().all(is_lopsided));
    let tolerable: [&[usize]; 5] = [&[], &[900], &[9, 3, 0], &[22, 14, 24], &[421, 371, 208]];
    assert!(!tolerable.into_iter().any(is_lopsided));
}

#[test]
fn a_label_keeps_the_id_and_its_shard() {
    for id in ["m1", "game7/alice", "a/\0f"] {
        for is_ahead in [false, true] {
            let label = Label { id, run: 255, is_ahead };
            let key = label.to_key();
            assert_eq!(Label::read(&key), Some(label));
            assert_eq!(shard_of(&key, 1024), shard_of(id, 1024));
        }
    }
    assert_eq!(Label::read("game7/ff"), None);
}

/// Goal: hosts of all builds read each other's labels. Each parses all that follows the separator as a number.
#[test]
fn labels_stay_as_they_are() {
    let keys = [false, true].map(|is_ahead| Label { id: "m", run: 255, is_ahead }.to_key());
    assert_eq!(keys, ["m/\0ff", "m/\0+ff"]);
}

/// Goal: hosts of all builds read each other's entries.
#[test]
fn entries_and_tombstones_stay_as_they_are() {
    let (start, args) = (Start { run: 1, at: 2 }, Encoded { form: 3, bytes: vec![4].into() });
    let entry = encode(&(start, &args));
    assert_eq!(entry, [1, 2, 3, 1, 4]);
    assert_eq!(read(&entry), Some(start));
    assert_eq!(read(&entry), Some((start, args)));

    let tombstone = Tombstone { at: 2, run: Some(1), request: 7, has_found: true };
    assert_eq!(encode(&tombstone), [2, 1, 1, 7, 1]);
    assert_eq!(StopEntry::read(&encode(&tombstone)), Some(StopEntry::Stop(tombstone)));

    assert_eq!(encode(&Origin { run: 1, rank: 2 }), [1, 2]);
    let state = Encoded { form: 3, bytes: vec![4].into() };
    let writer = NodeInstance { node: "b@h".parse().unwrap(), incarnation: Incarnation(2) };
    let entry = Stored::encode(1, &writer, &state);
    assert_eq!(entry, b"\x01\x03b@h\x02\x03\x01\x04");
    let stored = Stored::read(&checkpoint_key("m", Some(5)), &entry).unwrap();
    assert_eq!(checkpoint_key("m", Some(5)), b"\xfam\xff\0\0\0\0\0\0\0\x05");
    assert_eq!(stored.claim().unwrap().owner, writer);
    assert_eq!((stored.origin, stored.state()), (Origin { run: 1, rank: 5 }, Some(state)));
}
