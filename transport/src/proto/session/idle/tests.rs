use std::time::Duration;

use starlings_runtime::DownReason;

use super::super::{GRACE, Input, Output, QUIET_MAX, State};
use super::{Facts, IdleRules};
use crate::wire::{Goodbye, Idle, Pulse};

const AFTER: u64 = 400;

fn at(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A session that sends no heartbeat during a test.
fn state(after: Option<u64>, is_dialler: bool) -> State {
    let pulse = Pulse { heartbeat_ms: 1_000_000, silent_ms: 5_000_000 };
    let rules = IdleRules { after: after.map(at), is_dialler };
    State::new(at(0), 3, [pulse; 2]).with_idle(rules)
}

fn dialler() -> State {
    state(Some(AFTER), true)
}

fn listener() -> State {
    state(Some(AFTER), false)
}

fn handle(state: &mut State, now: u64, input: Input) -> Vec<Output> {
    let mut outbox = Vec::new();
    state.handle(at(now), input, &mut outbox);
    outbox
}

fn facts(needed: bool, sent: u32, delivered: u32) -> Facts {
    Facts { needed, sent: vec![sent, 0], delivered: vec![delivered, 0] }
}

/// The facts of an end that has sent 7 frames and received 9.
fn quiet() -> Facts {
    facts(false, 7, 9)
}

fn ask() -> Idle {
    Idle::Ask(vec![7, 0])
}

fn agree() -> Idle {
    Idle::Agree(vec![9, 0])
}

fn heard(state: &mut State, now: u64, said: Idle, facts: Facts) -> Vec<Output> {
    handle(state, now, Input::IdleHeard(said, facts))
}

/// Runs each idle check when it is due, until this end asks to close the session. Returns the time at which it asked.
fn asks(state: &mut State) -> u64 {
    loop {
        let now = u64::try_from(state.deadline().unwrap().as_millis()).unwrap();
        assert!(now <= 10 * AFTER, "the end should eventually ask");
        assert_eq!(handle(state, now, Input::Elapsed), [Output::Look]);
        match &handle(state, now, Input::Looked(quiet()))[..] {
            [] => {}
            [Output::Idle(said)] => {
                assert_eq!(*said, ask());
                return now;
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Returns an end that agreed to close the session, at twice the idle timeout.
fn agreed() -> State {
    let mut state = listener();
    let outputs = heard(&mut state, 2 * AFTER, Idle::Ask(vec![9, 0]), quiet());
    assert_eq!(outputs, [Output::Idle(Idle::Agree(vec![7, 0]))]);
    state
}

/// Ends all lanes in both directions, and returns the outputs.
fn end_lanes(state: &mut State, now: u64) -> Vec<Output> {
    let ended = (0..3).map(|lane| Input::LaneEnded { lane });
    let flushed = (0..3).map(|lane| Input::Flushed { lane });
    ended.chain(flushed).flat_map(|input| handle(state, now, input)).collect()
}

#[test]
fn side_that_is_quiet_for_the_time_asks_and_closes_when_the_other_agrees() {
    let mut state = dialler();
    assert_eq!(asks(&mut state), AFTER);
    let outputs = heard(&mut state, AFTER + 1, agree(), quiet());
    assert_eq!(outputs, [Output::Goodbye(Goodbye::Idle)]);
    assert_eq!(
        end_lanes(&mut state, AFTER + 2),
        [Output::EndControlLane, Output::Closed(DownReason::Idle)]
    );
}

#[test]
fn need_puts_the_ask_off_for_the_whole_time() {
    let mut state = dialler();
    let used = AFTER / 2;
    for now in [AFTER / 4, used] {
        assert_eq!(handle(&mut state, now, Input::Elapsed), [Output::Look]);
        assert_eq!(handle(&mut state, now, Input::Looked(facts(true, 7, 9))), []);
    }
    assert_eq!(asks(&mut state), used + AFTER);
}

#[test]
fn side_that_needs_it_or_is_not_quiet_or_misses_something_declines() {
    let declines = [Output::Thaw, Output::Idle(Idle::Decline)];
    let late = 2 * AFTER;
    let theirs = || Idle::Ask(vec![9, 0]);
    assert_eq!(heard(&mut listener(), late, theirs(), facts(true, 7, 9)), declines, "needed");
    assert_eq!(heard(&mut listener(), AFTER - 1, theirs(), quiet()), declines, "too early");
    assert_eq!(
        heard(&mut listener(), late, theirs(), facts(false, 7, 8)),
        declines,
        "a frame is in flight"
    );
    assert_eq!(
        heard(&mut listener(), late, Idle::Ask(vec![]), quiet()),
        declines,
        "the number of lanes differs"
    );
    let mut never = state(None, false);
    assert_eq!(
        heard(&mut never, late, theirs(), quiet()),
        declines,
        "this end never closes idle sessions"
    );
}

#[test]
fn side_that_closes_no_sessions_does_not_poll() {
    let mut never = state(None, true);
    assert_eq!(handle(&mut never, 5_000, Input::Elapsed), []);
    assert_eq!(never.deadline(), Some(QUIET_MAX));
}

#[test]
fn requester_that_is_declined_asks_again_soon_and_agrees_meanwhile() {
    let mut state = dialler();
    let asked = asks(&mut state);
    assert_eq!(heard(&mut state, asked, Idle::Decline, quiet()), []);
    let outputs = heard(&mut state, asked + 1, Idle::Ask(vec![9, 0]), quiet());
    assert_eq!(outputs, [Output::Idle(Idle::Agree(vec![7, 0]))]);
    let mut state = dialler();
    let asked = asks(&mut state);
    heard(&mut state, asked, Idle::Decline, quiet());
    assert_eq!(asks(&mut state), asked + AFTER / 4);
}

#[test]
fn requester_that_needs_it_meanwhile_or_misses_something_withdraws() {
    let withdraws = [Output::Thaw, Output::Idle(Idle::Withdraw)];
    for facts in [facts(true, 7, 9), facts(false, 8, 9), facts(false, 7, 8)] {
        let mut state = dialler();
        let asked = asks(&mut state);
        assert_eq!(heard(&mut state, asked, agree(), facts.clone()), withdraws, "{facts:?}");
    }
}

#[test]
fn side_that_agreed_continues_after_a_withdrawal_and_closes_with_the_goodbye() {
    let mut state = agreed();
    assert_eq!(heard(&mut state, 2 * AFTER, Idle::Withdraw, quiet()), [Output::Thaw]);
    let mut state = agreed();
    let goodbye = Goodbye::Idle;
    let outputs = handle(&mut state, 2 * AFTER, Input::GoodbyeHeard { lane: 1, goodbye });
    assert_eq!(outputs, [Output::Goodbye(goodbye)]);
    assert_eq!(
        end_lanes(&mut state, 2 * AFTER),
        [Output::EndControlLane, Output::Closed(DownReason::Idle)]
    );
}

/// Goal: an end that has agreed to close waits only a bounded time for the other end.
#[test]
fn side_that_agreed_and_hears_no_more_closes_after_the_silent_period() {
    let pulse = Pulse { heartbeat_ms: 100, silent_ms: 500 };
    let rules = IdleRules { after: Some(at(AFTER)), is_dialler: false };
    let mut state = State::new(at(0), 3, [pulse; 2]).with_idle(rules);
    let agrees = heard(&mut state, AFTER, Idle::Ask(vec![9, 0]), quiet());
    assert_eq!(agrees.len(), 1);
    for now in (AFTER..AFTER + 500).step_by(100) {
        handle(&mut state, now, Input::Heard);
        let outputs = handle(&mut state, now, Input::Elapsed);
        assert!(outputs.iter().all(|output| *output == Output::Heartbeat), "{outputs:?}");
    }
    let outputs = handle(&mut state, AFTER + 500, Input::Elapsed);
    assert_eq!(outputs, [Output::Closed(DownReason::HeartbeatTimeout)]);
}

/// The end that says goodbye waits for as long as the peer may still be alive, not only for the grace period. If it
/// dialled again too early, it would cut the peer off.
#[test]
fn goodbye_of_an_idle_close_is_waited_for() {
    let mut state = dialler();
    let asked = asks(&mut state);
    heard(&mut state, asked, agree(), quiet());
    let until = state.deadline().unwrap();
    let silent = at(5_000_000);
    assert_eq!(until, at(asked) + silent.max(GRACE));
}

#[test]
fn of_asks_that_cross_that_of_the_dialler_counts() {
    let mut a = dialler();
    let mut b = listener();
    let now = asks(&mut a).max(asks(&mut b));
    assert_eq!(heard(&mut a, now, Idle::Ask(vec![9, 0]), quiet()), [Output::Thaw]);
    let outputs = heard(&mut b, now, Idle::Ask(vec![9, 0]), quiet());
    assert_eq!(outputs, [Output::Idle(Idle::Agree(vec![7, 0]))]);
    assert_eq!(heard(&mut a, now, agree(), quiet()), [Output::Goodbye(Goodbye::Idle)]);
}

#[test]
fn unexpected_messages_are_violations() {
    let is_violation =
        |outputs: &[Output]| matches!(outputs, [Output::Closed(DownReason::ProtocolError(_))]);
    for said in [agree(), Idle::Decline, Idle::Withdraw] {
        let outputs = heard(&mut dialler(), 1, said.clone(), quiet());
        assert!(is_violation(&outputs), "{said:?} without a request: {outputs:?}");
    }
    for said in [ask(), agree(), Idle::Decline] {
        let outputs = heard(&mut agreed(), 2 * AFTER, said.clone(), quiet());
        assert!(is_violation(&outputs), "{said:?} after the agreement: {outputs:?}");
    }
    let goodbye = Goodbye::Idle;
    let outputs = handle(&mut dialler(), 1, Input::GoodbyeHeard { lane: 1, goodbye });
    assert!(is_violation(&outputs), "{outputs:?}");
    let pulse = Pulse { heartbeat_ms: 1000, silent_ms: 5000 };
    let mut earlier = State::new(at(0), 3, [pulse; 2]);
    assert!(
        is_violation(&heard(&mut earlier, 1, ask(), quiet())),
        "an earlier version has no idle close"
    );
}

#[test]
fn end_in_another_way_wins() {
    let mut state = agreed();
    let outputs = handle(&mut state, 2 * AFTER, Input::Close(DownReason::Disconnected));
    assert_eq!(outputs, [Output::Goodbye(Goodbye::Disconnect)]);
    let mut state = dialler();
    let asked = asks(&mut state);
    handle(&mut state, asked, Input::Close(DownReason::Disconnected));
    assert_eq!(heard(&mut state, asked, agree(), quiet()), [Output::Thaw]);
}

/// Returns an end that is closing the session after the other end has agreed.
fn closing() -> (State, u64) {
    let mut state = dialler();
    let now = asks(&mut state);
    assert_eq!(heard(&mut state, now, agree(), quiet()), [Output::Goodbye(Goodbye::Idle)]);
    (state, now)
}

/// Goal: a peer that has meanwhile declared the session lost gets a new one immediately.
#[test]
fn session_that_is_over_for_the_peer_ends_while_it_is_closed() {
    let (mut state, now) = closing();
    let outputs = handle(&mut state, now, Input::Close(DownReason::Closed));
    assert_eq!(outputs, [Output::Closed(DownReason::Idle)]);
}

/// Goal: messages that are sent during an idle close do not reconnect a node from which the program has disconnected.
#[test]
fn disconnect_applies_while_the_session_is_closed_as_idle() {
    let (mut state, now) = closing();
    assert_eq!(handle(&mut state, now, Input::Close(DownReason::Disconnected)), []);
    assert!(state.is_by_hand());
    assert_eq!(
        end_lanes(&mut state, now),
        [Output::EndControlLane, Output::Closed(DownReason::Disconnected)]
    );
}

/// Goal: a node that disconnects or shuts down does not wait for a peer that is slow to close the idle
/// session.
#[test]
fn disconnect_shortens_an_idle_close() {
    for reason in [DownReason::Disconnected, DownReason::Shutdown] {
        let mut state = dialler();
        let now = asks(&mut state);
        assert_eq!(heard(&mut state, now, agree(), quiet()), [Output::Goodbye(Goodbye::Idle)]);
        assert!(state.deadline() > Some(at(now + 1) + GRACE));
        assert_eq!(handle(&mut state, now + 1, Input::Close(reason.clone())), []);
        assert_eq!(state.deadline(), Some(at(now + 1) + GRACE), "{reason:?}");
    }
}

/// Goal: a session is closed once the idle timeout has passed since its last use, whenever that use was.
/// Method: the session is used while the other end declines to close it.
#[test]
fn use_counts_though_this_end_has_asked_meanwhile() {
    let mut state = dialler();
    let now = asks(&mut state);
    assert_eq!(heard(&mut state, now, Idle::Decline, facts(true, 8, 9)), []);
    assert!(asks(&mut state) >= now + AFTER);
}
