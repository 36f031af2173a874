use std::pin::pin;
use std::task::{Context, Poll, Waker};

use starlings_runtime::{LaneKey, Outlet as _, OutletError, Urgency};

use super::*;
use crate::frame::Frames;
use crate::proto::bulk::MESSAGE_BYTES_MAX;
use crate::wire::tests::instance;
use crate::wire::{LANES_MIN, NewPulse, Pulse, VERSION_MAX};

fn session() -> Arc<Session> {
    let agreement = Agreement {
        version: VERSION_MAX,
        peer: instance("b@h", 1),
        hidden: false,
        pulses: [pulse(1); 2],
        lanes: LANES_MIN,
        unpacks: false,
        greeting: Vec::new(),
    };
    let options = SessionOptions { compress: Compress::default(), close_idle: None };
    Session::new(Clock::start(), Side::Dialled, LANES_MIN, &agreement, options)
}

fn pulse(ms: u32) -> Pulse {
    Pulse { heartbeat_ms: ms, silent_ms: ms }
}

/// Goal: callers that request too much data at once get an error, and the session stays open.
#[test]
fn answers_that_are_too_long_to_wait_are_refused_and_short_ones_are_not() {
    let session = session();
    let answer = |key, bytes| {
        session.send(LaneKey(key), Urgency::Forced, &mut |out| {
            out.end().resize(bytes, 0);
            Ok(())
        })
    };
    assert_eq!([answer(1, MESSAGE_BYTES_MAX), answer(2, MESSAGE_BYTES_MAX)], [Ok(()), Ok(())]);
    assert_eq!(answer(1, 1 << 20), Err(OutletError::Overloaded));
    assert_eq!(
        [answer(1, 100), answer(3, 100)],
        [Ok(()), Ok(())],
        "short replies fit, so callers can be told of the error"
    );
    assert_eq!(session.closed.get(), None);
}

#[test]
fn a_malformed_acknowledgement_is_refused_with_its_cause() {
    let session = session();
    assert_eq!(session.on_acknowledgement(CONTROL_LANE, &[1, 0]), Ok(()));
    let cases: [(&[u8], _); 2] = [
        (&[1], "cannot decode the frame counts in the peer's acknowledgement"),
        (&[2, 0, 0], "an acknowledgement must have 1 frame counts, but the peer sent 2"),
    ];
    for (body, why) in cases {
        assert_eq!(session.on_acknowledgement(CONTROL_LANE, body), Err(why.to_owned()));
    }
}

/// Goal: frames are sent in the order in which they were decided, so that the peer does not keep an outdated heartbeat
/// setting.
/// Method: one thread changes the setting, while another makes the session reply with its current setting.
#[test]
fn what_is_decided_later_is_said_later() {
    const CHANGES: u32 = 20_000;
    let session = session();
    let asked = NewPulse { pulse: pulse(1), is_answer: false };
    std::thread::scope(|scope| {
        scope.spawn(|| (1..=CHANGES).for_each(|ms| session.handle(Input::NewPulse(pulse(ms)))));
        scope.spawn(|| (0..CHANGES).for_each(|_| session.handle(Input::PulseHeard(asked))));
    });
    let mut said = Vec::new();
    session.lanes[usize::from(CONTROL_LANE)].take(&mut said);
    let mut frames = Frames::default();
    let mut said = &said[..];
    let mut last = 0;
    while !said.is_empty() {
        let filled = pin!(frames.fill(&mut said)).poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(filled, Poll::Ready(Ok(1..))));
        while let Some(frame) = frames.next().unwrap() {
            let new: NewPulse = postcard::from_bytes(frame.body).unwrap();
            assert!(new.pulse.heartbeat_ms >= last, "{new:?} after {last}");
            last = new.pulse.heartbeat_ms;
        }
    }
    assert_eq!(last, CHANGES);
}
