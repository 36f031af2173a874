//! Tests of sessions that only one end knows to be closed.

use super::*;

#[test]
fn session_that_is_over_is_not_found_by_who_connects() {
    let mut node = Node::new("a@h");
    assert_eq!(node.accept("b@h", 1, 1).len(), 1);
    assert_eq!(node.connect("b@h", 9), [Output::Connected]);
    assert_eq!(node.ending("b@h", accepted(8)), []);
    assert_eq!(node.connect("b@h", 9), [Output::Connected], "that was another session");
    assert_eq!(node.ending("b@h", accepted(1)), []);
    assert!(matches!(node.connect("b@h", 9)[..], [Output::Dial { .. }]));
    assert_eq!(node.end("b@h", accepted(1)), []);
}

/// Goal: a peer that has lost a session that this node still considers open gets a new one immediately.
#[test]
fn peer_that_says_which_session_it_lost_is_let_in() {
    let mut node = Node::new("a@h");
    assert_eq!(node.accept("b@h", 1, 1).len(), 1);
    let refused = [Output::Refused(Refusal::AlreadyConnected)];
    assert_eq!(node.claim_after("b@h", 1, 2, 0, None), refused);
    assert_eq!(node.claim_after("b@h", 1, 2, 0, Some(7)), refused, "that was another session");
    let closes = Output::Close {
        node: "b@h".parse().unwrap(),
        key: accepted(1),
        reason: DownReason::Closed,
    };
    assert_eq!(node.claim_after("b@h", 1, 2, 0, Some(1)), [Output::Admitted, closes]);
    let older = [Output::Refused(Refusal::OlderIncarnation)];
    assert_eq!(node.claim_after("b@h", 0, 3, 0, Some(1)), older);
}

#[test]
fn sessions_that_ended_are_remembered_within_bounds() {
    let mut node = Node::new("a@h");
    let b = "b@h".parse().unwrap();
    assert_eq!(node.0.last_ended(&b), None);
    node.accept("b@h", 1, 1);
    assert_eq!(node.0.last_ended(&b), None, "the session is still open");
    node.ending("b@h", accepted(1));
    assert_eq!(node.0.last_ended(&b), Some(1), "the close is about to be reported");
    node.end("b@h", accepted(1));
    assert_eq!(node.0.last_ended(&b), Some(1));
    for n in 0..ENDED_MAX {
        let name = format!("c{n}@h");
        node.accept(&name, 1, 5);
        node.end(&name, accepted(5));
    }
    assert_eq!(node.0.last_ended(&b), None, "the entry was evicted");
}
