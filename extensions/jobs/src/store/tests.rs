use super::*;
use crate::proto::picking::Offer;
use crate::proto::wire::{Failure, Outcome};

/// The head of `old@test` in its first epoch, as `tests/processes/tests/databases/schema-1.sql` has it.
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

#[test]
fn a_store_may_read_ahead_only_if_all_workers_that_want_jobs_prefetch() {
    let offer = |serial, is_prefetch| Offer {
        worker: WorkerId { node: "w@test".to_owned(), incarnation: 1, serial, is_remote: false },
        functions: Arc::default(),
        free: 1,
        is_prefetch,
    };
    let step = |offers| Step {
        head: Head::decode(HEAD).unwrap(),
        must_confirm: false,
        lease: Lease::Keep,
        is_leaving: false,
        peer_count: 0,
        ended: Vec::new(),
        offers,
        room: 8,
        rate: None,
        random: 0,
    };
    assert!(step(vec![offer(1, false), offer(1, true), offer(2, true)]).allows_read_ahead());
    assert!(!step(vec![offer(1, true), offer(2, false)]).allows_read_ahead());
    assert!(!step(Vec::new()).allows_read_ahead());
}

#[test]
fn a_renewal_answers_no_request_and_refuses_the_takeover_of_an_expired_head() {
    let head = Head::decode(HEAD).unwrap();
    let step = Step {
        head: head.clone(),
        must_confirm: false,
        lease: Lease::Renew,
        is_leaving: false,
        peer_count: 0,
        ended: Vec::new(),
        offers: Vec::new(),
        room: 0,
        rate: None,
        random: 0,
    };
    let renewed = step.plan(Duration::ZERO, Controls::default(), |_| Vec::new()).head_after(0);
    assert_eq!(renewed.answered, head.answered);
    let vacancy = Vacancy { epoch: head.epoch, expired: Some(head.clone()) };
    let takeover = Takeover { dispatcher: AnyPid::unbound(head.node.clone(), 1), vacancy };
    assert!(
        takeover.head_after(Some(&head)).is_some() && takeover.head_after(Some(&renewed)).is_none()
    );
}
