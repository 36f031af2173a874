//! The time limits that several crates share, and the check that one limit outlasts another.

use std::time::Duration;

use crate::CALL_TIMEOUT_DEFAULT;

/// How long a child, a keyed actor or a worker may take to stop by default. Source: OTP.
pub const SHUTDOWN_DEFAULT: Duration = Duration::from_secs(5);

/// How long a node waits for the state that the services of a connected node share. 5 s is enough for a few million names.
/// If those services do not answer, the node continues without their state.
pub const SHARED_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a peer may leave a question unanswered before a claim, a successor or a new cache continues without it. 1 s is enough
/// for a loaded or distant node, and short beside the timeouts of calls and spawns.
pub const ANSWER_WAIT_MAX: Duration = Duration::from_secs(1);

/// How long a new candidate for a singleton or for shards waits until its peers have acknowledged it. 4 s is a round trip at
/// the longest delay that an election tolerates. A peer that stays silent for so long is ignored.
pub const INTRODUCTION_MAX: Duration = Duration::from_secs(4);

/// How long a message through `Via` or `ViaKey` waits while its name or key has no owner.
pub const OWNER_WAIT_MAX: Duration = CALL_TIMEOUT_DEFAULT;

/// How long a report waits for a supervisor or a host, which cannot answer while the program blocks its threads. One that
/// takes longer than 500 ms deserves attention.
pub const INSPECTION_WAIT_MAX: Duration = Duration::from_millis(500);

/// About thirty years. It replaces a duration that would overflow the clock.
pub const FAR_FUTURE: Duration = Duration::from_secs(1_000_000_000);

/// Whether `longer` exceeds `shorter`. Unlike `>`, it can be used in `const _: () = assert!(..)`.
#[must_use]
pub const fn outlasts(longer: Duration, shorter: Duration) -> bool {
    longer.as_nanos() > shorter.as_nanos()
}
