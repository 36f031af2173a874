use std::time::Duration;

use starlings_replication::internal::proto::{Input, Machine as _, Output};
use starlings_runtime::{AnyPid, Incarnation, NodeInstance};

use super::{Change, Event, GroupError, MonitorId, Outbox, State, TooManyMonitors};
use crate::key::{Key, Metadata};

const NOW: Duration = Duration::ZERO;

fn pid_of(node: &str, serial: u64) -> AnyPid {
    let node = format!("{node}@test").parse().unwrap();
    AnyPid::unbound(NodeInstance { node, incarnation: Incarnation(1) }, serial)
}

fn scope() -> State {
    State::new(pid_of("a", 0))
}

fn pid(serial: u64) -> AnyPid {
    pid_of("a", serial)
}

fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

fn join(groups: &mut State, group: &str, pid: &AnyPid, outbox: &mut Outbox) {
    groups.join(key(group), pid, Metadata::EMPTY, outbox).unwrap();
}

fn members(groups: &State, group: &str) -> Vec<u64> {
    groups.members(&key(group)).iter().map(|pid| pid.serial()).collect()
}

/// Returns each reported change as the actor's serial, the kind of change, and the number of monitors notified.
fn events(outbox: &mut Outbox) -> Vec<(u64, Change, usize)> {
    let event = |output| match output {
        Output::Event(Event::Changed { pid, change, monitors, .. }) if !monitors.is_empty() => {
            Some((pid.serial(), change, monitors.len()))
        }
        Output::Event(_) | Output::Send { .. } | Output::Refuse { .. } => None,
    };
    outbox.drain(..).filter_map(event).collect()
}

fn monitor(groups: &mut State, group: Option<&str>) -> (MonitorId, Vec<(Key, AnyPid)>) {
    groups.monitor(group.map(key), pid(9), &mut Vec::new()).unwrap()
}

// promise: group.join: A pid that has joined a group n times is listed once, and stays a member until it has left n
// times.
#[test]
fn two_joins_need_two_leaves_and_show_once() {
    let mut groups = scope();
    let mut outbox = Vec::new();
    monitor(&mut groups, None);
    join(&mut groups, "g", &pid(1), &mut outbox);
    join(&mut groups, "g", &pid(1), &mut outbox);
    assert_eq!(events(&mut outbox), [(1, Change::Joined, 1)]);
    groups.leave(&key("g"), &pid(1), &mut outbox).unwrap();
    assert_eq!(members(&groups, "g"), [1]);
    assert_eq!(events(&mut outbox), []);
    groups.leave(&key("g"), &pid(1), &mut outbox).unwrap();
    assert_eq!(events(&mut outbox), [(1, Change::Left, 1)]);
    assert_eq!(groups.leave(&key("g"), &pid(1), &mut outbox), Err(GroupError::NotJoined));
    assert_eq!(groups.groups().count(), 0, "an empty group does not exist");
}

#[test]
fn three_joins_need_three_leaves() {
    let mut groups = scope();
    let mut outbox = Vec::new();
    for _ in 0..3 {
        join(&mut groups, "g", &pid(1), &mut outbox);
    }
    for left in [1, 1, 0] {
        groups.leave(&key("g"), &pid(1), &mut outbox).unwrap();
        assert_eq!(members(&groups, "g").len(), left);
    }
}

#[test]
fn only_pids_of_this_incarnation_join_and_leave() {
    let mut groups = scope();
    let mut outbox = Vec::new();
    let foreign = pid_of("b", 1);
    let joined = groups.join(key("g"), &foreign, Metadata::EMPTY, &mut outbox);
    assert_eq!(joined, Err(GroupError::NotLocal));
    assert_eq!(groups.leave(&key("g"), &foreign, &mut outbox), Err(GroupError::NotLocal));
    groups.handle(NOW, Input::Ended(&foreign), &mut outbox);
    assert_eq!(events(&mut outbox), []);
}

// promise: group.death
#[test]
fn a_death_leaves_all_groups_whatever_the_joins() {
    let mut groups = scope();
    let mut outbox = Vec::new();
    for group in &["g", "g", "h"] {
        join(&mut groups, group, &pid(1), &mut outbox);
    }
    join(&mut groups, "g", &pid(2), &mut outbox);
    groups.handle(NOW, Input::Ended(&pid(1)), &mut outbox);
    assert_eq!(groups.groups().collect::<Vec<_>>(), [&key("g")]);
    assert_eq!(members(&groups, "g"), [2]);
}

// promise: group.monitor
#[test]
fn a_monitor_hears_what_comes_after_its_snapshot() {
    let mut groups = scope();
    let mut outbox = Vec::new();
    join(&mut groups, "g", &pid(1), &mut outbox);
    let (id, snapshot) = monitor(&mut groups, Some("g"));
    let (_, all) = monitor(&mut groups, None);
    assert_eq!(snapshot, [(key("g"), pid(1))]);
    assert_eq!(all, snapshot);
    outbox.clear();
    join(&mut groups, "g", &pid(2), &mut outbox);
    join(&mut groups, "h", &pid(2), &mut outbox);
    assert_eq!(events(&mut outbox), [(2, Change::Joined, 2), (2, Change::Joined, 1)]);
    assert!(groups.demonitor(id) && !groups.demonitor(id));
    groups.leave(&key("g"), &pid(2), &mut outbox).unwrap();
    assert_eq!(events(&mut outbox), [(2, Change::Left, 1)]);
}

/// Goal: a subscriber that is too slow gets no events until it has taken a new snapshot.
#[test]
fn a_monitor_that_lags_is_offered_a_snapshot() {
    let mut groups = scope();
    let mut outbox = Vec::new();
    let (id, _) = monitor(&mut groups, Some("g"));
    groups.lag(id);
    join(&mut groups, "g", &pid(1), &mut outbox);
    assert_eq!(events(&mut outbox), []);
    let at = groups.deadline().unwrap();
    groups.handle(at, Input::Elapsed, &mut outbox);
    let is_offer = |output: &Output<Event>| matches!(output, Output::Event(Event::Lagging(ids)) if *ids == [id]);
    assert!(outbox.drain(..).any(|output| is_offer(&output)));
    assert!(groups.deadline().unwrap() > at, "the offer is repeated later");
    let (subscriber, snapshot) = groups.snapshot_for(id, &mut outbox).unwrap();
    assert_eq!((subscriber, snapshot), (pid(9), vec![(key("g"), pid(1))]));
    groups.catch_up(id);
    join(&mut groups, "g", &pid(2), &mut outbox);
    assert_eq!(events(&mut outbox), [(2, Change::Joined, 1)]);
}

#[test]
fn monitors_are_bounded() {
    let mut groups = scope();
    while groups.monitor(None, pid(9), &mut Vec::new()).is_ok() {}
    let refused = groups.monitor(None, pid(9), &mut Vec::new());
    assert_eq!(refused, Err(TooManyMonitors));
    groups.handle(NOW, Input::Ended(&pid(9)), &mut Vec::new());
    assert!(groups.monitor(None, pid(9), &mut Vec::new()).is_ok());
}

// promise: group.metadata
#[test]
fn metadata_goes_with_its_member() {
    let mut groups = scope();
    let mut outbox = Vec::new();
    let metadata = |text: &[u8]| Metadata::new(text).unwrap();
    groups.join(key("g"), &pid(1), metadata(b"eu"), &mut outbox).unwrap();
    join(&mut groups, "g", &pid(2), &mut outbox);
    let seen = groups.members(&key("g"));
    assert_eq!(
        (seen.metadata(&pid(1)), seen.metadata(&pid(2))),
        (Some(metadata(b"eu")), Some(Metadata::EMPTY))
    );
    groups.join(key("g"), &pid(1), metadata(b"us"), &mut outbox).unwrap();
    let with_metadata: Vec<_> = groups.members(&key("g")).with_metadata().collect();
    assert_eq!(with_metadata, [(pid(1), metadata(b"us")), (pid(2), Metadata::EMPTY)]);
    assert_eq!(
        seen.metadata(&pid(1)),
        Some(metadata(b"eu")),
        "an earlier snapshot does not change"
    );
    assert_eq!(seen.metadata(&pid(3)), None);
}
