//! Captures the log of one test.

use tracing::subscriber::{DefaultGuard, NoSubscriber, set_default};
use tracing::{Dispatch, Subscriber};

/// Makes `subscriber` this thread's default until the result is dropped.
pub fn log_to(subscriber: impl Subscriber + Send + Sync) -> DefaultGuard {
    // While only one subscriber exists, an event that another thread reaches first is disabled for all threads. A
    // second subscriber prevents that.
    std::mem::forget(Dispatch::new(NoSubscriber::default()));
    set_default(subscriber)
}
