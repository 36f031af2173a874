use super::*;

/// Takes the replies that are ready, each with whether it succeeds.
fn release(output: &mut Output<u32>) -> Vec<(u32, bool)> {
    assert!(output.begin_release());
    std::iter::from_fn(|| output.take_ready()).map(|(reply, it)| (reply, it.is_ok())).collect()
}

/// Returns an output gate in which replies 1 and 2 each wait for a state to be saved.
fn with_two_states() -> Output<u32> {
    let mut output = Output::default();
    for reply in [1, 2] {
        output.on_queued();
        output.hold(reply);
    }
    output
}

#[test]
fn a_reply_waits_for_the_state_before_it_and_not_for_a_later_one() {
    let mut output = with_two_states();
    assert_eq!(release(&mut output), []);
    output.on_written(1);
    assert_eq!(release(&mut output), [(1, true)]);
    output.on_written(2);
    assert_eq!(release(&mut output), [(2, true)]);
    assert!(!output.holds_replies());
}

/// Sequence: one thread has taken the last held reply and not sent it yet, when another thread has a new reply.
#[test]
fn a_new_reply_does_not_overtake_one_that_is_being_sent() {
    let mut output = with_two_states();
    output.on_written(2);
    assert!(output.begin_release());
    assert!(output.take_ready().is_some() && output.take_ready().is_some());
    assert!(output.holds_replies());
    output.hold(3);
    assert!(!output.begin_release());
    assert_eq!(output.take_ready(), Some((3, Ok(()))));
}

#[test]
fn a_reply_is_ready_if_its_state_became_durable_before_it_was_held() {
    let mut output = Output::default();
    output.on_queued();
    assert!(output.holds_replies());
    output.on_written(1);
    output.hold(1);
    assert_eq!(release(&mut output), [(1, true)]);
}

#[test]
fn a_refused_state_fails_only_the_replies_after_it() {
    let mut output = with_two_states();
    output.on_refused(ExitReason::Killed);
    output.hold(3);
    assert_eq!(release(&mut output), []);
    output.on_written(2);
    assert_eq!(release(&mut output), [(1, true), (2, true), (3, false)]);
    assert!(output.holds_replies());
}

#[test]
fn a_failed_write_fails_all_replies_whose_state_is_not_durable() {
    let mut output = with_two_states();
    output.on_written(1);
    output.on_refused(ExitReason::Killed);
    output.on_write_failed(ExitReason::Killed);
    output.hold(3);
    assert_eq!(release(&mut output), [(1, true), (2, false), (3, false)]);
}
