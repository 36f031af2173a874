//! Has `porcupine-rs` check that the operations on the lock are linearizable, against the model of a fenced lock.

use porcupine_rs::CheckResult;
use starlings::tables::Token;
use starlings_processes::teller::{Answer, Ask};

use super::history::Operation;
use crate::lock_model::{self, Event};

pub(super) fn check(history: &[Operation]) -> CheckResult {
    let convert = |operation: &Operation| {
        let event = event_of(&operation.ask, &operation.outcome.answer)?;
        // A write with an unknown outcome may take effect at any later time.
        let ended = operation.ended.filter(|_| operation.outcome.answer != Answer::Unknown);
        Some(lock_model::operation(operation.began, ended, event))
    };
    lock_model::check(&history.iter().filter_map(convert).collect::<Vec<_>>())
}

/// Refused requests are left out, so a refused write that did take effect leaves a gap in the counter. Grants and
/// releases with an unknown outcome are left out too: they could only forbid more.
fn event_of(ask: &Ask, answer: &Answer) -> Option<Event> {
    match (ask, answer) {
        (Ask::Lock, &Answer::Locked(token)) => Some(Event::Granted(token)),
        (&Ask::IsHeld(token), Answer::Held) => Some(Event::FoundHeld(token)),
        (&(Ask::Sign(token) | Ask::SignUnfenced(token)), &Answer::Signed { previous }) => {
            Some(Event::Signed { token, previous })
        }
        (&Ask::Sign(token), Answer::Unknown) => Some(Event::MaybeSigned(token)),
        (&Ask::Unlock(token), Answer::Unlocked) => Some(Event::Released(token)),
        _ => None,
    }
}

#[test]
fn the_model_rejects_each_way_in_which_a_lock_can_fail() {
    let [low, high] = [1, 2].map(|version| Token { epoch: 1, version });
    let operation = |ask, answer: Answer| Operation {
        node: 0,
        began: 0,
        ended: None,
        ask,
        outcome: answer.into(),
    };
    let grant = |token| operation(Ask::Lock, Answer::Locked(token));
    let held = |token| operation(Ask::IsHeld(token), Answer::Held);
    let sign = |token, previous| operation(Ask::Sign(token), Answer::Signed { previous });
    let unknown = |token| operation(Ask::Sign(token), Answer::Unknown);
    let refused = |token| operation(Ask::Sign(token), Answer::Refused("NotCommitted".to_owned()));
    let release = |token| operation(Ask::Unlock(token), Answer::Unlocked);
    // Each operation begins 10 ticks after the previous one.
    let verdict = |duration: i64, history: &[Operation]| {
        let place = |(operation, began): (&Operation, i64)| Operation {
            began,
            ended: Some(began + duration),
            ..operation.clone()
        };
        check(&history.iter().zip((0..).step_by(10)).map(place).collect::<Vec<_>>())
    };
    let accepts = |history: &[Operation]| assert_eq!(verdict(1, history), CheckResult::Ok);
    let rejects = |fault: &str, history: &[Operation]| {
        assert_eq!(verdict(1, history), CheckResult::Illegal, "{fault}");
    };

    accepts(&[grant(low), held(low), sign(low, 0), release(low), grant(high), sign(high, 1)]);
    accepts(&[grant(low), grant(high), release(low), held(high)]);
    accepts(&[grant(low), unknown(low), grant(high), sign(high, 0)]);
    accepts(&[grant(low), unknown(low), grant(high), sign(high, 1)]);
    let overlapping = verdict(15, &[grant(low), grant(high), sign(low, 0)]);
    assert_eq!(overlapping, CheckResult::Ok);

    rejects("a token is granted twice", &[grant(low), release(low), grant(low)]);
    rejects("tokens fall", &[grant(high), release(high), grant(low)]);
    rejects("two holders", &[grant(low), grant(high), held(low)]);
    rejects("a former holder writes", &[grant(low), grant(high), sign(low, 0)]);
    rejects("a write after the release", &[grant(low), release(low), sign(low, 0)]);
    rejects("a write without a grant", &[sign(low, 0)]);
    rejects("a lost write", &[grant(low), sign(low, 0), grant(high), sign(high, 0)]);
    rejects("a refused write takes effect", &[grant(low), refused(low), sign(low, 1)]);
    rejects("a late write takes effect", &[grant(low), grant(high), unknown(low), sign(high, 1)]);
}
