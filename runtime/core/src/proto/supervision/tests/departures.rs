//! How departures of nodes count towards the restart intensity.

use std::time::Duration;

use super::super::*;
use super::steps::{Run, child, start};
use crate::identity::{Incarnation, NodeInstance};

const PERIOD: Duration = Duration::from_secs(5);

fn there(serial: u64) -> AnyPid {
    let instance = NodeInstance { node: "b@h".parse().unwrap(), incarnation: Incarnation(1) };
    AnyPid::unbound(instance, serial)
}

fn lost(key: ChildKey) -> Input {
    let error = SpawnError::NoConnection("b@h".parse().unwrap());
    Input::StartFailed { key, error }
}

/// Starts children on another node, with serials from 1, under a supervisor that allows only one restart.
fn on_another_node(count: u64, restart: Restart) -> (Run, Vec<ChildKey>) {
    let mut run = Run::new(Strategy::OneForOne, 1);
    let keys = (1..=count).map(|serial| {
        let key = run.add(child(&serial.to_string(), restart));
        run.input(Input::Started { key, pid: there(serial) });
        key
    });
    let keys = keys.collect();
    (run, keys)
}

fn end(run: &mut Run, serial: u64, reason: ExitReason) -> Vec<Output> {
    run.input(Input::Exited { pid: there(serial), reason })
}

/// A supervisor of independent children responds to an exit with something other than a start only if it gives up.
fn has_given_up(outputs: &[Output]) -> bool {
    !outputs.is_empty() && !outputs.iter().any(|output| matches!(output, Output::Start { .. }))
}

#[test]
fn loss_of_a_node_counts_once_however_many_children_were_there() {
    let (mut run, keys) = on_another_node(4, Restart::Permanent);
    let here = run.running(child("here", Restart::Permanent), 9);
    for (key, serial) in keys.iter().zip(1..) {
        assert_eq!(end(&mut run, serial, ExitReason::NoConnection), [start(*key)]);
        assert_eq!(run.state.children().get(*key).unwrap().restarts, 1);
    }
    for (key, serial) in keys.iter().zip(11..) {
        run.started(*key, serial);
    }
    assert_eq!(run.state.children().get(here).unwrap().restarts, 0);
    assert!(has_given_up(&run.exited(9, ExitReason::Killed)), "the departure was counted");
}

#[test]
fn graceful_shutdown_of_a_node_counts_once_with_its_loss() {
    let (mut run, keys) = on_another_node(4, Restart::Transient);
    for (key, serial) in keys.iter().zip(1..=3) {
        assert_eq!(end(&mut run, serial, ExitReason::Killed), [start(*key)]);
    }
    assert_eq!(
        run.input(lost(keys[0])),
        [start(keys[0])],
        "the restart was attempted on the same node"
    );
    assert_eq!(run.input(lost(keys[1])), [start(keys[1])]);
    assert_eq!(end(&mut run, 4, ExitReason::NoConnection), [start(keys[3])]);
    assert!(
        has_given_up(&run.input(lost(keys[0]))),
        "the loss exempts only one start of each child"
    );
}

#[test]
fn connection_that_comes_and_goes_spends_the_intensity() {
    let (mut run, keys) = on_another_node(1, Restart::Permanent);
    assert_eq!(end(&mut run, 1, ExitReason::NoConnection), [start(keys[0])]);
    run.input(Input::Started { key: keys[0], pid: there(2) });
    assert!(has_given_up(&end(&mut run, 2, ExitReason::NoConnection)));
}

#[test]
fn start_during_which_its_node_is_lost_counts_each_time() {
    let mut run = Run::new(Strategy::OneForOne, 2);
    let key = run.running(child("c", Restart::Permanent), 1);
    assert_eq!(run.exited(1, ExitReason::Killed), [start(key)]);
    assert_eq!(run.input(lost(key)), [start(key)]);
    assert!(has_given_up(&run.input(lost(key))));
}

#[test]
fn going_explains_ends_only_as_long_as_it_counts() {
    let (mut run, keys) = on_another_node(3, Restart::Permanent);
    assert_eq!(end(&mut run, 1, ExitReason::NoConnection), [start(keys[0])]);
    run.now += PERIOD + Duration::from_secs(1);
    assert_eq!(
        end(&mut run, 2, ExitReason::NoConnection),
        [start(keys[1])],
        "the departure is counted again"
    );
    assert_eq!(
        end(&mut run, 3, ExitReason::NoConnection),
        [start(keys[2])],
        "this restart belongs to the same departure"
    );
    run.started(keys[0], 9);
    assert!(has_given_up(&run.exited(9, ExitReason::Killed)), "the departure was counted");
}

#[test]
fn crashes_of_children_elsewhere_count_each() {
    for reason in [ExitReason::Normal, ExitReason::Panic(String::new())] {
        let (mut run, keys) = on_another_node(2, Restart::Permanent);
        assert_eq!(end(&mut run, 1, reason.clone()), [start(keys[0])]);
        assert!(has_given_up(&end(&mut run, 2, reason)));
    }
    let (mut run, keys) = on_another_node(2, Restart::Permanent);
    assert_eq!(end(&mut run, 1, ExitReason::NoConnection), [start(keys[0])]);
    assert!(has_given_up(&end(&mut run, 2, ExitReason::error("its own"))));
}

#[test]
fn losses_of_two_nodes_count_each() {
    let (mut run, keys) = on_another_node(1, Restart::Permanent);
    let instance = NodeInstance { node: "c@h".parse().unwrap(), incarnation: Incarnation(1) };
    let key = run.add(child("c", Restart::Permanent));
    let elsewhere = AnyPid::unbound(instance, 1);
    run.input(Input::Started { key, pid: elsewhere.clone() });
    assert_eq!(end(&mut run, 1, ExitReason::NoConnection), [start(keys[0])]);
    let exited = Input::Exited { pid: elsewhere, reason: ExitReason::NoConnection };
    assert!(has_given_up(&run.input(exited)));
}

#[test]
fn transient_child_elsewhere_that_its_node_stopped_is_restarted_and_one_that_shut_down_is_not() {
    let (mut run, keys) = on_another_node(3, Restart::Transient);
    assert_eq!(end(&mut run, 1, ExitReason::Killed), [start(keys[0])]);
    for (serial, reason) in [(2, ExitReason::Normal), (3, ExitReason::Shutdown)] {
        assert_eq!(end(&mut run, serial, reason), []);
    }
    assert_eq!(run.state.children().get(keys[2]).unwrap().status, ChildStatus::Stopped);
}

#[test]
fn start_that_fails_for_the_supervisors_own_node_is_no_loss_of_it() {
    let mut run = Run::new(Strategy::OneForOne, 3);
    let keys = [1, 2].map(|serial| {
        let key = run.running(child(&serial.to_string(), Restart::Permanent), serial);
        assert_eq!(run.exited(serial, ExitReason::Normal), [start(key)]);
        key
    });
    let failed = |key| {
        let error = SpawnError::NoConnection("a@h".parse().unwrap());
        Input::StartFailed { key, error }
    };
    assert_eq!(run.input(failed(keys[0])), [start(keys[0])]);
    assert!(has_given_up(&run.input(failed(keys[1]))), "each failure is counted");
}

#[test]
fn start_that_finds_no_node_is_repeated_after_a_pause_and_does_not_count() {
    let nowhere = SpawnError::NoPlace { name: "c".to_owned() };
    for error in [SpawnError::ShuttingDown, nowhere] {
        let mut run = Run::new(Strategy::OneForOne, 1);
        let key = run.running(child("c", Restart::Permanent), 1);
        assert_eq!(run.exited(1, ExitReason::Killed), [start(key)]);
        for pause in [100, 200, 400, 800, 1600, 2000, 2000] {
            assert_eq!(run.input(Input::StartFailed { key, error: error.clone() }), []);
            run.now += Duration::from_millis(pause);
            assert_eq!(run.state.deadline(), Some(run.now));
            assert_eq!(run.input(Input::Elapsed), [start(key)]);
        }
        assert_eq!(run.failed(key), [start(key)]);
        assert!(has_given_up(&run.failed(key)), "failures of the child count");
    }
}
