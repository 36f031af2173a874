//! Standbys: children whose cluster name is held by another actor.

use std::time::Duration;

use super::super::*;
use super::steps::{Run, child, end, panicked, pid, start};

const STRATEGIES: [Strategy; 4] =
    [Strategy::OneForOne, Strategy::OneForAll, Strategy::RestForOne, Strategy::Dynamic];

/// Returns a supervisor that gives up at the first counted restart, and whose delays have no jitter.
fn run(strategy: Strategy) -> Run {
    let mut run = Run::new(strategy, 0);
    run.state.standby_backoff = run.state.standby_backoff.jitter(0.0);
    run
}

fn conflict() -> ExitReason {
    ExitReason::custom("NameConflict", "leader belongs to <b@h.7>")
}

/// Lets the delay pass, and returns it in seconds.
fn wait(run: &mut Run, expected: &[Output]) -> u64 {
    let until = run.state.deadline().unwrap();
    let delay = until - run.now;
    run.now = until;
    assert_eq!(run.input(Input::Elapsed), expected);
    delay.as_secs()
}

// promise: supervisor.standby
#[test]
fn loser_of_a_name_is_started_until_it_comes_up_and_spends_no_intensity() {
    for strategy in STRATEGIES {
        let mut run = run(strategy);
        let key = run.running(child("leader", Restart::Transient), 1);
        assert_eq!(run.exited(1, conflict()), []);
        for seconds in [1, 2, 4, 8, 16, 30, 30] {
            assert_eq!(wait(&mut run, &[start(key)]), seconds, "{strategy:?}");
            assert_eq!(run.failed(key), []);
        }
        wait(&mut run, &[start(key)]);
        assert_eq!(run.started(key, 2), []);
        assert_eq!(run.exited(2, conflict()), [], "the child lost its name again");
        assert_eq!(wait(&mut run, &[start(key)]), 1, "the delays start over");
        assert_eq!(run.started(key, 3), []);
        assert!(
            run.exited(3, panicked()).contains(&end(ExitCause::Intensity)),
            "a crash is counted"
        );
    }
}

/// Goal: a child with its own backoff uses the standby delays while it is a standby, and its own backoff afterwards.
#[test]
fn backoff_of_the_child_begins_at_its_base_after_it_took_over() {
    let mut run = run(Strategy::OneForOne);
    run.state.recent_restarts =
        RecentRestarts::new(Intensity { restarts: 9, ..Intensity::default() });
    let backoff = Backoff::new(Duration::from_secs(3), Duration::from_secs(60)).jitter(0.0);
    let rules = ChildRules { backoff: Some(Box::new(backoff)), ..child("c", Restart::Permanent) };
    let key = run.running(rules, 1);
    run.exited(1, conflict());
    assert_eq!(wait(&mut run, &[start(key)]), 1);
    run.failed(key);
    assert_eq!(wait(&mut run, &[start(key)]), 2);
    run.started(key, 2);
    run.exited(2, panicked());
    assert_eq!(wait(&mut run, &[start(key)]), 3);
}

/// Goal: under `OneForAll`, all children wait with the one that lost its name, and a child that loses a name while it
/// is being stopped for that restart also becomes a standby.
#[test]
fn group_of_a_loser_waits_with_it() {
    let mut run = run(Strategy::OneForAll);
    let keys = ["a", "b"].map(|id| child(id, Restart::Permanent));
    let [a, b] = [1, 2].map(|serial| run.running(keys[serial - 1].clone(), serial as u64));
    assert_eq!(run.exited(1, conflict()).len(), 1, "the sibling is stopped");
    assert_eq!(run.exited(2, conflict()), []);
    assert_eq!(run.input(Input::Stopped { key: b, pid: pid(2) }), []);
    assert_eq!(wait(&mut run, &[start(a)]), 1);
    assert_eq!(run.started(a, 3), [start(b)]);
    assert!(matches!(&run.failed(b)[..], [Output::Stop { key, .. }] if *key == a));
    assert_eq!(run.input(Input::Stopped { key: a, pid: pid(3) }), []);
    assert_eq!(wait(&mut run, &[start(a)]), 1);
    assert_eq!(run.started(a, 4), [start(b)]);
    assert_eq!(run.started(b, 5), []);
}

/// Goal: a supervisor does not fail if a child's cluster name is taken at its first start, and the child starts once the
/// name's owner has exited.
#[test]
fn child_that_finds_its_name_taken_starts_at_the_exit_of_the_owner() {
    let taken = |key| Input::StartFailed {
        key,
        error: SpawnError::NameTaken("leader".to_owned()),
        explanation: None,
    };
    for strategy in [Strategy::OneForOne, Strategy::RestForOne, Strategy::OneForAll] {
        let mut run = Run::before(strategy, 0);
        let rules =
            |id| ChildRules { has_cluster_name: id == "b", ..child(id, Restart::Permanent) };
        let children = ["a", "b", "c"].map(|id| (run.state.next_key(), rules(id)));
        let [a, b, c] = children.clone().map(|(key, _)| key);
        assert_eq!(run.input(Input::Init(children.into())), [start(a)]);
        assert_eq!(run.started(a, 1), [start(b)]);
        match strategy {
            Strategy::OneForOne => {
                assert_eq!(run.input(taken(b)), [start(c)]);
                assert_eq!(run.started(c, 3), []);
            }
            Strategy::RestForOne | Strategy::Dynamic => assert_eq!(run.input(taken(b)), []),
            Strategy::OneForAll => {
                assert!(
                    matches!(&run.input(taken(b))[..], [Output::Stop { key, .. }] if *key == a)
                );
                assert_eq!(run.input(Input::Stopped { key: a, pid: pid(1) }), []);
            }
        }
        assert!(run.state.is_running(), "{strategy:?}");
        let first = if strategy == Strategy::OneForAll { a } else { b };
        assert_eq!(run.input(Input::NameFreed { key: b }), [start(first)]);
        assert_eq!(run.input(Input::NameFreed { key: b }), [], "the child is already starting");
    }
}
