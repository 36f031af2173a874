use super::*;
use crate::proto::wire::Payload;

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn worker(node: &str) -> WorkerId {
    WorkerId { node: node.to_owned(), incarnation: 1, serial: 1, is_remote: false }
}

const fn attempt(job: u64) -> AttemptId {
    AttemptId { job: JobId::new(0, job), number: 1, token: 1 }
}

fn attach(roster: &mut Roster, id: &WorkerId, session: u64, jobs: &[u64]) -> Result<(), Refusal> {
    let attempts = jobs.iter().copied().map(attempt).collect();
    roster.attach(id, session, Attach { functions: vec!["f".to_owned()], slots: 4, attempts })
}

fn assign(roster: &mut Roster, id: &WorkerId, job: u64) {
    let assignment = Assignment {
        attempt: attempt(job),
        function: "f".to_owned(),
        args: Payload::default(),
        run: 1,
        failures: 0,
        timeout_ms: 60_000,
    };
    roster.assign(Duration::ZERO, id, assignment);
}

/// Worker `a` has fetched the jobs 1 and 2, but not 3.
fn busy() -> (Roster, WorkerId) {
    let (mut roster, a) = (Roster::default(), worker("a"));
    attach(&mut roster, &a, 1, &[]).unwrap();
    assign(&mut roster, &a, 1);
    assign(&mut roster, &a, 2);
    assert_eq!(roster.take_orders(&a).unwrap().start.len(), 2);
    assign(&mut roster, &a, 3);
    (roster, a)
}

/// Returns the jobs that have ended, each with whether it has failed.
fn ended(roster: &mut Roster) -> Vec<(AttemptId, bool)> {
    let all = roster.take_ended(usize::MAX).into_iter();
    all.map(|it| (it.attempt, matches!(it.outcome, Outcome::Failed(_)))).collect()
}

#[test]
fn a_disconnected_worker_keeps_what_it_has_fetched_for_one_lease() {
    let (mut roster, a) = busy();
    roster.disconnect(secs(1), &a);
    roster.on_elapsed(secs(15));
    assert_eq!(ended(&mut roster), [(attempt(3), false)]);
    assert!(roster.offers().is_empty());
    roster.on_elapsed(secs(16));
    assert_eq!(ended(&mut roster), [(attempt(1), true), (attempt(2), true)]);
}

#[test]
fn attaching_again_returns_what_never_arrived_and_kills_what_is_stale() {
    let (mut roster, a) = busy();
    roster.disconnect(secs(1), &a);
    attach(&mut roster, &a, 2, &[1, 9]).unwrap();
    roster.on_elapsed(secs(30));
    assert_eq!(ended(&mut roster), [(attempt(3), false), (attempt(2), false)]);
    assert_eq!(roster.take_orders(&a), None, "the store may still resume it");
    for returned in roster.take_returned(9) {
        roster.settle(returned);
    }
    assert_eq!(roster.take_orders(&a).unwrap().kill, [attempt(9)]);
    assert_eq!(roster.offers()[0].free, 2, "the stale attempt keeps its slot until it has ended");
    assert_eq!(attach(&mut roster, &a, 1, &[]), Err(Refusal::Detached), "a late request");
}

#[test]
fn a_repeated_outcome_does_not_end_a_job_that_was_added_again() {
    let (mut roster, a) = (Roster::default(), worker("a"));
    attach(&mut roster, &a, 1, &[]).unwrap();
    assign(&mut roster, &a, 1);
    roster.take_orders(&a).unwrap();
    let earlier = AttemptId { token: 0, ..attempt(1) };
    roster
        .attach(&a, 2, Attach { functions: Vec::new(), slots: 4, attempts: vec![earlier] })
        .unwrap();
    let outcomes = vec![(earlier, Outcome::Succeeded(Payload::default()))];
    roster.report(&a, Report { outcomes, ..Report::default() });
    assert_eq!(roster.take_ended(9), [Ended { attempt: attempt(1), outcome: Outcome::NotStarted }]);
}

#[test]
fn the_slots_and_the_prefetching_of_a_worker_change_independently() {
    let (mut roster, a) = busy();
    let mut offers_after = |slots, prefetch| {
        roster.report(&a, Report { slots, prefetch, ..Report::default() });
        roster.offers().iter().map(|it| (it.free, it.is_prefetch)).collect::<Vec<_>>()
    };
    assert_eq!(offers_after(None, 2), [(1, false), (2, true)]);
    assert_eq!(offers_after(Some(6), 2), [(3, false), (2, true)]);
    assert_eq!(offers_after(None, 0), [(3, false)]);
    assert_eq!(offers_after(Some(0), 2), []);
}

#[test]
fn a_cancellation_is_repeated_in_the_next_session() {
    let (mut roster, a) = busy();
    roster.cancel(attempt(1));
    assert_eq!(roster.take_orders(&a).unwrap().kill, [attempt(1)]);
    attach(&mut roster, &a, 2, &[1, 2, 3]).unwrap();
    assert_eq!(roster.take_orders(&a).unwrap().kill, [attempt(1)]);
}

#[test]
fn a_new_incarnation_ends_the_lease_but_a_remote_namesake_does_not() {
    let (mut roster, a) = busy();
    let next = WorkerId { incarnation: 2, ..a };
    attach(&mut roster, &WorkerId { is_remote: true, ..next.clone() }, 1, &[]).unwrap();
    assert_eq!(ended(&mut roster), []);
    attach(&mut roster, &next, 1, &[]).unwrap();
    assert_eq!(ended(&mut roster), [(attempt(3), false), (attempt(1), true), (attempt(2), true)]);
}

#[test]
fn reports_on_the_jobs_of_another_worker_and_invalid_progress_are_ignored_and_counted() {
    let (mut roster, a) = busy();
    let b = worker("b");
    attach(&mut roster, &b, 1, &[1]).unwrap();
    let outcomes = vec![(attempt(1), Outcome::Succeeded(Payload::default()))];
    roster.report(&b, Report { outcomes, progress: vec![(attempt(2), 0.1)], ..Report::default() });
    let progress = vec![(attempt(1), f32::NAN), (attempt(2), 0.5)];
    roster.report(&a, Report { progress, ..Report::default() });
    assert_eq!((ended(&mut roster), roster.totals().ignored), (vec![], 3));
    assert_eq!([1, 2].map(|job| roster.progress(attempt(job).job)), [None, Some(0.5)]);
}

#[test]
fn an_attempt_on_a_blocked_worker_fails_one_lease_after_its_timeout() {
    let (mut roster, _) = busy();
    roster.on_elapsed(secs(74));
    assert_eq!(ended(&mut roster), []);
    roster.on_elapsed(secs(75));
    assert_eq!(ended(&mut roster), [(attempt(1), true), (attempt(2), true), (attempt(3), false)]);
}

#[test]
fn the_number_of_workers_is_limited() {
    let mut roster = Roster::default();
    for number in 0..WORKERS_MAX {
        attach(&mut roster, &worker(&number.to_string()), 1, &[]).unwrap();
    }
    assert!(matches!(attach(&mut roster, &worker("x"), 1, &[]), Err(Refusal::Denied(_))));
    assert_eq!(attach(&mut roster, &worker("0"), 2, &[]), Ok(()));
}

#[test]
fn a_pool_runs_again_only_what_a_worker_has_never_fetched() {
    let (roster, a) = busy();
    let mut roster = Roster { is_unfenced: true, ..roster };
    attach(&mut roster, &a, 2, &[1]).unwrap();
    assert_eq!(ended(&mut roster), [(attempt(3), false), (attempt(2), true)]);
}

#[test]
fn remote_workers_cannot_lock_out_those_of_the_cluster() {
    let mut roster = Roster::default();
    let remote = |serial| WorkerId { serial, is_remote: true, ..worker("far") };
    for serial in 0..WORKERS_MAX as u64 {
        attach(&mut roster, &remote(serial), 1, &[]).unwrap();
    }
    assert!(attach(&mut roster, &remote(u64::MAX), 1, &[]).is_err());
    attach(&mut roster, &worker("near"), 1, &[]).unwrap();
}

#[test]
fn a_success_after_the_timeout_counts_if_the_store_resumes_its_attempt() {
    let (mut roster, a) = busy();
    roster.on_elapsed(secs(75));
    let outcomes = [1, 2].map(|job| (attempt(job), Outcome::Succeeded(Payload::default())));
    roster.report(&a, Report { outcomes: outcomes.to_vec(), ..Report::default() });
    assert!(roster.take_returned(9).is_empty(), "the losses are recorded first");
    ended(&mut roster);
    roster.inherit(secs(75), &a, attempt(1), 1);
    for returned in roster.take_returned(9) {
        roster.settle(returned);
    }
    assert_eq!((ended(&mut roster), roster.totals().ignored), (vec![(attempt(1), false)], 1));
}
