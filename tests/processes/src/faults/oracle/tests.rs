//! Checks that the oracle reports each kind of violation that it is meant to detect.

use super::*;
use crate::faults::{CallLog, PairId, SessionLog};

fn sent(accepted: u64, confirmed: u64, failed: bool) -> Sent {
    let failed = failed.then(|| "NoConnection".to_owned());
    Sent { sender: 0, logger: 0, accepted, confirmed, failed, violation: None }
}

fn session(streams: &[(u32, u64)]) -> SessionLog {
    let received =
        |(epoch, count): &(u32, u64)| Received { sender: 0, epoch: *epoch, count: *count };
    SessionLog { peer_incarnation: 1, streams: streams.iter().map(received).collect(), ended: None }
}

/// Returns the oracle's complaints about these epochs and sessions.
fn judged(epochs: Vec<Sent>, sessions: Vec<SessionLog>, watcher: WatchLog) -> Vec<String> {
    let streams = |sent| vec![sent];
    let (asks, pairs) = (Vec::new, Vec::new);
    let epochs = (0..).zip(epochs).map(|(epoch, sent)| {
        let streams = streams(sent);
        SendLog { epoch, streams, asks: asks(), pairs: pairs() }
    });
    let send_logs: Vec<_> = epochs.collect();
    let loggers = vec![LoggerLog { sessions, ..LoggerLog::default() }];
    let received = NodeLog { loggers, watcher };
    complaints(Sending { send_logs: &send_logs, received: &received, sender: None })
}

#[test]
fn what_is_as_promised_is_not_complained_of() {
    let epochs = vec![sent(10, 5, true), sent(0, 0, true), sent(7, 7, false), sent(4, 1, true)];
    let sessions = vec![session(&[(0, 6)]), session(&[]), session(&[(2, 7), (3, 2)])];
    let watcher = WatchLog { made: 3, ended: 3, ..WatchLog::default() };
    assert_eq!(judged(epochs, sessions, watcher), [""; 0]);
}

#[test]
fn everything_else_is() {
    let cases = [
        ("more than was sent", vec![sent(5, 0, true)], vec![session(&[(0, 6)])]),
        ("less than was confirmed", vec![sent(5, 5, true)], vec![session(&[(0, 4)])]),
        ("less than all, and no fault", vec![sent(5, 0, false)], vec![session(&[(0, 4)])]),
        ("nothing, and no fault", vec![sent(5, 0, false)], vec![]),
        ("of nobody", vec![], vec![session(&[(0, 4)])]),
        ("in two sessions", vec![sent(5, 0, true)], vec![session(&[(0, 2)]), session(&[(0, 2)])]),
        (
            "an epoch that was lost, and another one in the same session",
            vec![sent(5, 0, true), sent(5, 0, true)],
            vec![session(&[(0, 2), (1, 2)])],
        ),
        (
            "an earlier epoch in a later session",
            vec![sent(5, 0, true), sent(5, 0, true)],
            vec![session(&[(1, 2)]), session(&[(0, 2)])],
        ),
    ];
    for (what, epochs, sessions) in cases {
        assert_eq!(judged(epochs, sessions, WatchLog::default()).len(), 1, "{what}");
    }
    let watcher = WatchLog { made: 3, ended: 2, ..WatchLog::default() };
    assert_eq!(judged(vec![], vec![], watcher).len(), 1);
}

/// Counts the oracle's complaints about calls of which the logger received `count`.
fn asked(asked: CallLog, count: u64) -> usize {
    let send_log = SendLog { epoch: 3, streams: vec![], asks: vec![asked], pairs: vec![] };
    let calls = vec![Received { sender: 0, epoch: 3, count }];
    let loggers = vec![LoggerLog { asked: calls, ..LoggerLog::default() }];
    let received = NodeLog { loggers, watcher: WatchLog::default() };
    complaints(Sending { send_logs: &[send_log], received: &received, sender: None }).len()
}

#[test]
fn calls_finish_once_and_are_handled_once() {
    let errors = BTreeMap::from([("Timeout".to_owned(), 2)]);
    let log =
        |made| CallLog { asked: made, answered: 3, errors: errors.clone(), ..CallLog::default() };
    for count in 3..=5 {
        assert_eq!(asked(log(5), count), 0);
    }
    assert_eq!(asked(log(5), 2), 1, "a reply that the logger never sent");
    assert_eq!(asked(log(5), 6), 1, "more calls received than made");
    assert_eq!(asked(log(6), 5), 1, "a call that never finished");
    assert_eq!(asked(log(4), 4), 1, "a call that finished twice");
    let violations = vec!["late".to_owned()];
    assert_eq!(asked(CallLog { violations, ..log(5) }, 5), 1);
}

/// Counts the oracle's complaints about a link. The arguments say which actors were killed, whether both knew of the
/// link, how many exits and downs the maker received, and how many exits its partner received.
fn linked(killed: (bool, bool), is_settled: bool, maker: (u32, u32), other: u32) -> usize {
    let pair_id = PairId { incarnation: 1, epoch: 0, number: 0 };
    let (maker_killed, other_ends) = killed;
    let linked = LinkedPair { pair_id, is_settled, is_told: true, maker_killed, other_ends };
    let node = |is_maker, (exits, downs)| {
        let end = PairLog { is_maker, exits, downs, ..PairLog::default() };
        let watcher = WatchLog { pairs: vec![(pair_id, end)], ..WatchLog::default() };
        NodeLog { loggers: vec![], watcher }
    };
    let send_log = SendLog { epoch: 0, streams: vec![], asks: vec![], pairs: vec![linked] };
    let (sender, received) = (node(true, maker), node(false, (other, 0)));
    let sending = Sending { send_logs: &[send_log], received: &received, sender: Some(&sender) };
    complaints(sending).len()
}

#[test]
fn links_break_on_both_sides() {
    let (none, maker, other) = ((false, false), (true, false), (false, true));
    for (killed, is_settled, of_maker, of_other) in [
        (none, true, (1, 1), 1),
        (none, false, (1, 1), 0),
        (none, false, (1, 1), 1),
        (maker, true, (0, 0), 1),
        (maker, true, (1, 1), 1),
        (other, true, (1, 1), 0),
    ] {
        assert_eq!(linked(killed, is_settled, of_maker, of_other), 0);
    }
    for (what, killed, is_settled, of_maker, of_other) in [
        ("the maker alone", none, true, (1, 1), 0),
        ("the other one alone", none, true, (0, 1), 1),
        ("no down", none, true, (1, 0), 1),
        ("two downs", none, true, (1, 2), 1),
        ("two exits", none, true, (2, 1), 1),
        ("two exits of the other one", none, false, (1, 1), 2),
        ("no exit of a maker that was killed", maker, true, (0, 0), 0),
        ("no exit of one that was killed", other, true, (0, 1), 0),
    ] {
        assert_eq!(linked(killed, is_settled, of_maker, of_other), 1, "{what}");
    }
}

#[test]
fn an_exit_that_is_only_reported_when_the_session_ends_is_a_violation() {
    let pair_id = PairId { incarnation: 1, epoch: 0, number: 0 };
    let (is_settled, is_told) = (false, false);
    let linked = LinkedPair { pair_id, is_settled, is_told, maker_killed: false, other_ends: true };
    let send_log = SendLog { epoch: 0, streams: vec![], asks: vec![], pairs: vec![linked] };
    let received = NodeLog::default();
    let sending = Sending { send_logs: &[send_log], received: &received, sender: None };
    assert_eq!(complaints(sending).len(), 1);
}

#[test]
fn a_violation_that_no_later_event_can_undo_is_reported_at_once() {
    let violation = Some("the count is not answered".to_owned());
    let stream = Sent { violation, ..sent(10, 5, false) };
    let send_log = SendLog { epoch: 0, streams: vec![stream], asks: vec![], pairs: vec![] };
    let found = violations_of(&send_log);
    assert!(found[0].starts_with("the count is not answered: Sent"), "{found:?}");

    let asked = CallLog { violations: vec!["call 3 is open".to_owned()], ..CallLog::default() };
    let send_log = SendLog { epoch: 0, streams: vec![], asks: vec![asked], pairs: vec![] };
    assert_eq!(violations_of(&send_log), ["call 3 is open: from 0 to 0"]);

    let mut log = NodeLog::default();
    assert_eq!(violations(&log), [""; 0]);
    log.loggers.push(LoggerLog { violations: vec!["twice".to_owned()], ..LoggerLog::default() });
    log.watcher.violations.push("again".to_owned());
    assert_eq!(violations(&log), ["logger 0: twice", "watcher: again"]);
}

/// Returns the immediate complaint about an epoch, and checks that the final verdict includes it.
fn violations_of(send_log: &SendLog) -> Vec<String> {
    let received = NodeLog { loggers: vec![LoggerLog::default()], watcher: WatchLog::default() };
    let send_logs = std::slice::from_ref(send_log);
    let all = complaints(Sending { send_logs, received: &received, sender: None });
    let found = send_logs.iter().flat_map(sender_violations).collect::<Vec<_>>();
    assert!(found.len() == 1 && all.contains(&found[0]), "{found:?} {all:?}");
    found
}

#[test]
fn monitors_that_do_not_fire_are_named() {
    let open = vec!["#7 of <b.3>".to_owned()];
    let watcher = WatchLog { made: 3, ended: 2, open, ..WatchLog::default() };
    let found = judged(vec![], vec![], watcher);
    assert!(found[0].contains("#7 of <b.3>"), "{found:?}");
}

#[test]
fn violations_that_paired_actors_observe_are_reported() {
    let end = PairLog { violations: vec!["a word after the end".to_owned()], ..PairLog::default() };
    let pairs = vec![(PairId { incarnation: 1, epoch: 0, number: 0 }, end)];
    assert_eq!(judged(vec![], vec![], WatchLog { pairs, ..WatchLog::default() }).len(), 1);
}
