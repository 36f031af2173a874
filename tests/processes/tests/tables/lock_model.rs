//! The model of a fenced lock, against which `porcupine-rs` checks histories. The tests of databases use it too.
//!
//! A holder can lose the lock at any time, so the model always allows a grant with a higher token. Mutual exclusion
//! shows in what follows: after that grant, the former holder must neither find `is_held` true nor commit a write.

use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation};
use starlings::tables::Token;

/// The search can take exponential time on a history that is not linearizable.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct FencedLock {
    /// The token of the last grant.
    newest: Option<Token>,
    is_released: bool,
    signatures: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Event {
    Granted(Token),
    FoundHeld(Token),
    Signed {
        token: Token,
        previous: u64,
    },
    /// A write with an unknown outcome. It takes effect if the search places it while the lock is held.
    MaybeSigned(Token),
    Released(Token),
}

impl Model for FencedLock {
    type State = Self;
    type Op = Event;
    type Metadata = ();

    fn init() -> Self {
        Self::default()
    }

    fn step(lock: &Self, event: &Event) -> (bool, Self) {
        let holds = |token| lock.newest == Some(token) && !lock.is_released;
        let mut next = lock.clone();
        let is_allowed = match *event {
            Event::Granted(token) => {
                next.newest = Some(token);
                next.is_released = false;
                lock.newest < Some(token)
            }
            Event::FoundHeld(token) => holds(token),
            Event::Signed { token, previous } => {
                next.signatures += 1;
                holds(token) && previous == lock.signatures
            }
            Event::MaybeSigned(token) => {
                next.signatures += u64::from(holds(token));
                true
            }
            Event::Released(token) => {
                next.is_released |= holds(token);
                true
            }
        };
        (is_allowed, next)
    }
}

pub(crate) fn operation(began: i64, ended: Option<i64>, event: Event) -> Operation<FencedLock> {
    Operation {
        client_id: None,
        call_time: began,
        return_time: ended.unwrap_or(i64::MAX),
        op: event,
        metadata: None,
    }
}

pub(crate) fn check(history: &[Operation<FencedLock>]) -> CheckResult {
    porcupine_rs::check_operations_timeout(history, SEARCH_TIME_MAX)
}
