//! The decisions of dispatchers, without clocks, tasks or storage. `docs/contributing/protocol/jobs.md` describes the protocol.
//!
//! | file | decides |
//! |---|---|
//! | `roster` | which worker runs which attempt, and when an attempt counts as lost |
//! | `picking` | which waiting jobs go to which workers |
//! | `lifecycle` | what becomes of a durable job after an attempt |
//! | `lines` | which reminder of an actor is next |
//! | `rate` | how many jobs a rate limit allows |

pub(crate) mod id;
pub(crate) mod lifecycle;
pub(crate) mod lines;
pub(crate) mod picking;
pub(crate) mod postponement;
pub(crate) mod rate;
pub(crate) mod roster;
pub(crate) mod wire;
pub(crate) mod wish;

use std::time::Duration;

/// A time of the wall clock, in microseconds since 1970.
pub type Micros = u64;

pub(crate) fn micros(time: Duration) -> Micros {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
