use super::*;
use crate::proto::wire::{Failure, Payload};

const SECOND: Micros = 1_000_000;
const DAY: Micros = 86_400 * SECOND;
const NOW: Micros = 1000 * DAY;

fn running(failures: u32) -> Status {
    let worker = WorkerId { node: "a@h".to_owned(), incarnation: 1, serial: 1, is_remote: false };
    Status {
        function: "f".to_owned(),
        priority: Priority::Normal,
        phase: Phase::Running { worker, decision: None },
        due: NOW,
        is_delayed: false,
        attempt: 7,
        failures,
        error: None,
        runs: 0,
        token: 0,
    }
}

const fn at(now: Micros, recurrence: Recurrence) -> Circumstances {
    Circumstances { now, failures_max: 20, recurrence, random: 0 }
}

const FAILED: Outcome = Outcome::Failed(Failure::Timeout);

#[test]
fn retries_back_off_from_a_second_to_an_hour_and_end_at_the_limit() {
    let after = |failures| running(failures).after(&FAILED, at(NOW, Recurrence::Once)).unwrap();
    assert_eq!([0, 1, 5, 18].map(|it| (after(it).due - NOW) / SECOND), [1, 2, 32, 3600]);
    assert_eq!((after(18).phase, after(19).phase), (Phase::Waiting, Phase::Dead));
    assert_eq!(after(19).error.as_deref(), Some("the attempt exceeded its timeout"));
}

#[test]
fn a_decision_outranks_the_outcome() {
    for wanted in [Decision::Finished, Decision::Cancelled] {
        let mut status = running(0);
        if let Phase::Running { decision, .. } = &mut status.phase {
            *decision = Some(wanted);
        }
        assert_eq!(status.after(&FAILED, at(NOW, Recurrence::Once)), None);
        let next = status.after(&FAILED, at(NOW, Recurrence::Next(NOW + DAY)));
        assert_eq!(next.map(|it| it.due), (wanted == Decision::Finished).then_some(NOW + DAY));
    }
}

#[test]
fn the_retries_of_a_cron_job_end_at_its_next_occurrence() {
    let after = |failures| {
        let status = running(failures).after(&FAILED, at(NOW, Recurrence::Next(NOW + 60 * SECOND)));
        status.map(|it| ((it.due - NOW) / SECOND, it.failures))
    };
    assert_eq!([0, 5, 6, 19].map(after), [(1, 1), (32, 6), (60, 0), (60, 0)].map(Some));
}

#[test]
fn the_due_time_of_a_cron_job_does_not_go_back_with_the_clock() {
    let Phase::Running { worker, .. } = running(0).phase else { unreachable!() };
    let claimed = running(0).claimed(worker, 1, NOW - DAY, true);
    for outcome in [FAILED, Outcome::Interrupted, Outcome::Succeeded(Payload::default())] {
        let after = claimed.after(&outcome, at(NOW - DAY, Recurrence::Next(NOW + DAY))).unwrap();
        assert!(after.due >= NOW, "{outcome:?}");
    }
}

#[test]
fn only_the_first_attempt_of_a_run_covers_the_occurrences_that_were_missed() {
    let Phase::Running { worker, .. } = running(0).phase else { unreachable!() };
    let first = Status { is_delayed: true, ..running(0) };
    for (outcome, covers) in
        [(Outcome::NotStarted, true), (Outcome::Interrupted, false), (FAILED, false)]
    {
        let waiting = first.after(&outcome, at(NOW, Recurrence::Next(NOW + DAY))).unwrap();
        let claimed = waiting.claimed(worker.clone(), 1, NOW + 2 * DAY, true);
        assert_eq!(claimed.due > NOW + DAY, covers, "{outcome:?}");
    }
}

#[test]
fn a_lost_attempt_of_a_cron_job_cannot_resume_once_its_run_is_over() {
    let lost = Outcome::Failed(Failure::WorkerLost(String::new()));
    let suspect = Status { error: Some(format!("{LOST}2): ")), ..running(0) };
    let attempt = suspect.running_attempt(JobId::new(0, 1)).unwrap();
    let after = |next| suspect.after(&lost, at(NOW, Recurrence::Next(next))).unwrap();
    assert_eq!(
        [NOW + DAY, NOW + 1].map(|next| after(next).may_resume(attempt, true)),
        [true, false]
    );
}

#[test]
fn a_snoozed_run_of_a_cron_job_shows_that_it_has_begun() {
    let snooze = Wish::Snooze(Duration::from_secs(1)).into_outcome();
    let has_error =
        |recurrence| running(0).after(&snooze, at(NOW, recurrence)).unwrap().error.is_some();
    assert_eq!([Recurrence::Next(NOW + DAY), Recurrence::Once].map(has_error), [true, false]);
}

#[test]
fn only_a_success_resumes_an_attempt_that_has_timed_out() {
    let attempt = running(0).running_attempt(JobId::new(0, 1)).unwrap();
    let after = running(0).after(&FAILED, at(NOW, Recurrence::Once)).unwrap();
    assert_eq!([true, false].map(|it| after.may_resume(attempt, it)), [true, false]);
}
