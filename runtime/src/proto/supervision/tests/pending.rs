//! Which restarts leave a child pending, and which count towards the restart intensity.

use std::time::Duration;

use super::super::*;
use super::steps::{Run, child, end, panicked, start};

fn no_place() -> SpawnError {
    SpawnError::NoPlace { name: "c".to_owned() }
}

fn patient(id: &str) -> ChildRules {
    ChildRules { outlasts_failed_starts: true, ..child(id, Restart::Permanent) }
}

/// Returns a supervisor that allows one restart, as if that were the default.
fn run() -> Run {
    let mut run = Run::new(Strategy::OneForOne, 1);
    run.state.rules.has_explicit_intensity = false;
    run
}

/// Lets the delay pass, and returns it in milliseconds.
fn wait(run: &mut Run, key: ChildKey) -> u128 {
    let delay = run.state.deadline().unwrap() - run.now;
    run.now += delay;
    assert_eq!(run.input(Input::Elapsed), [start(key)]);
    delay.as_millis()
}

#[test]
fn a_connection_that_comes_and_goes_is_retried_ever_more_slowly_and_never_counts() {
    let mut run = Run::new(Strategy::OneForOne, 0);
    let key = run.running(child("c", Restart::Transient), 1);
    for (serial, delay) in (1..).zip([100, 200, 400, 800, 1600, 2000, 2000]) {
        assert_eq!(run.exited(serial, ExitReason::NoConnection), []);
        assert_eq!(wait(&mut run, key), delay);
        run.started(key, serial + 1);
    }
    run.now += Duration::from_secs(4);
    run.exited(8, ExitReason::NoConnection);
    assert_eq!(wait(&mut run, key), 100, "the child has run for long enough");
    run.started(key, 9);
    assert!(run.exited(9, panicked()).contains(&end(ExitCause::Intensity)), "a crash counts");
}

#[test]
fn under_an_intensity_that_was_set_only_the_lack_of_a_node_is_not_counted() {
    let lost = SpawnError::NoConnection("b@h".parse().unwrap());
    for error in [SpawnError::ShuttingDown, no_place(), lost] {
        let mut run = Run::new(Strategy::OneForOne, 1);
        let key = run.running(patient("c"), 1);
        assert_eq!(run.exited(1, ExitReason::Killed), [start(key)]);
        for delay in [100, 200, 400] {
            assert_eq!(
                run.input(Input::StartFailed { key, error: error.clone(), explanation: None }),
                []
            );
            assert_eq!(wait(&mut run, key), delay);
        }
        assert_eq!(run.failed(key), [end(ExitCause::Intensity)]);
    }
}

#[test]
fn under_the_default_intensity_a_patient_or_pending_child_outlasts_failed_restarts() {
    let plain = child("c", Restart::Permanent);
    for (rules, reason) in [(patient("c"), panicked()), (plain.clone(), ExitReason::NoConnection)] {
        let mut run = run();
        let key = run.running(rules, 1);
        if run.exited(1, reason).is_empty() {
            wait(&mut run, key);
        }
        for _ in 0..100 {
            assert_eq!(run.failed(key), []);
            wait(&mut run, key);
        }
    }
    let mut run = run();
    let key = run.running(plain, 1);
    assert_eq!(run.exited(1, panicked()), [start(key)]);
    assert_eq!(run.failed(key), [end(ExitCause::Intensity)]);
}

#[test]
fn each_initial_child_waits_its_start_timeout_for_a_node() {
    let mut run = Run::before(Strategy::OneForOne, 0);
    let rules = |id| ChildRules { start_timeout: Duration::from_secs(1), ..patient(id) };
    let children = ["a", "b"].map(|id| (run.state.next_key(), rules(id)));
    let [a, b] = children.clone().map(|(key, _)| key);
    assert_eq!(run.input(Input::Init(children.into())), [start(a)]);
    for key in [a, b] {
        for delay in [100, 100, 200, 400, 200] {
            assert_eq!(
                run.input(Input::StartFailed { key, error: no_place(), explanation: None }),
                []
            );
            assert_eq!(wait(&mut run, key), delay);
        }
        if key == a {
            assert_eq!(run.started(a, 1), [start(b)]);
        }
    }
    run.input(Input::StartFailed { key: b, error: no_place(), explanation: None });
    let outputs = run.exited(1, ExitReason::Killed);
    let [Output::Exit { reason, cause: ExitCause::StartFailed }] = &outputs[..] else {
        panic!("{outputs:?}")
    };
    assert!(reason.to_string().contains(r#"the child "b" did not start: no available node"#));
}
