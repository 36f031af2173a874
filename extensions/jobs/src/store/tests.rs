use super::*;
use crate::proto::wire::{Failure, Outcome};

/// The head of `old@test` in its first epoch, as `tests/tests/databases/schema-1.sql` has it.
const HEAD: &[u8] = b"\x01\x08old@test\xbb\xbd\xa5\x82\xd7\xf8\x98\x03\x16\0\0\0\x01\0";

#[test]
fn the_fields_of_a_stored_head_keep_their_order() {
    let stored = Head::decode(HEAD).unwrap();
    assert_eq!((stored.epoch, stored.node.node.as_str(), stored.serial), (1, "old@test", 22));
    assert_eq!(stored.encode(), HEAD);
    let head =
        Head { answered: 2, bucket_full_at: 3, is_leaving: true, peer_count: Some(4), ..stored };
    assert_eq!(head.encode(), [&HEAD[..19], &[2, 3, 1, 1, 4]].concat());
}

#[test]
fn a_status_of_format_1_has_no_token_and_format_2_appends_one() {
    const FORMAT_1: &[u8] = b"\x01f\x01\x01\x03w@h\x01\x02\0\0\x09\0\x03\x02\0\0";
    let job = JobId::new(0, 1);
    let status: Status = decode(FORMAT_1).unwrap();
    assert_eq!(status.running_attempt(job), Some(AttemptId { job, number: 3, token: 0 }));
    let status = Status { token: 7, ..status };
    assert_eq!(encode(&status), [FORMAT_1, &[7]].concat());
    assert_eq!(decode::<Status>(&encode(&status)).unwrap(), status);
}

#[test]
fn a_stored_outcome_keeps_its_bytes() {
    let attempt = AttemptId { job: JobId::new(0, 1), number: 2, token: 3 };
    for (outcome, bytes) in [
        (Outcome::Succeeded(Payload::default()), &[1, 2, 3, 0, 0, 0][..]),
        (Outcome::Failed(Failure::WorkerLost("x".to_owned())), &[1, 2, 3, 1, 5, 1, b'x']),
        (Outcome::Postponed("x".to_owned()), &[1, 2, 3, 4, 1, b'x']),
    ] {
        let ended = Ended { attempt, outcome };
        assert_eq!(ended.encode(), bytes);
        assert_eq!(Ended::decode(bytes).unwrap(), ended);
    }
}
