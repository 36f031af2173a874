//! Waiting for a condition that other tasks change.

use tokio::sync::Notify;

/// Waits until `holds` returns `true`. Calls it at once, and after each `notify_waiters` on `changed`.
///
/// # Cancel safety
/// Nothing is lost.
pub(crate) async fn until(changed: &Notify, mut holds: impl FnMut() -> bool) {
    loop {
        let mut notified = std::pin::pin!(changed.notified());
        // Enabled before the check: a change between the check and the wait is not missed.
        notified.as_mut().enable();
        if holds() {
            return;
        }
        notified.await;
    }
}
