//! The fixtures of the unit tests.

use std::time::Duration;

/// How long a test waits for a condition. Only a failing test waits that long, even on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);
