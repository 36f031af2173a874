//! A deadline that can be moved.

use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::node::Node;
use crate::platform::Platform;
use crate::scheduling::BoxFuture;

/// Runs an action once at a given time, unless the alarm is reset first. Drivers use it for the deadline of their state
/// machine.
///
/// Dropping the alarm cancels it.
#[derive(Debug, Default)]
pub struct Alarm(Mutex<Option<(Instant, AbortHandle)>>);

impl Alarm {
    /// Sets the alarm to `at`, replacing the previous time; `None` cancels it. Setting the same future time again does
    /// nothing. `ring` runs on the node's runtime.
    pub fn set(&self, node: &Node, at: Option<Instant>, ring: impl FnOnce() + Send + 'static) {
        self.set_on_platform(node.platform(), at, ring);
    }

    /// Like [`Alarm::set`], but `ring` runs on the given platform.
    pub fn set_on_platform(
        &self,
        platform: &Platform,
        at: Option<Instant>,
        ring: impl FnOnce() + Send + 'static,
    ) {
        let mut set = self.0.lock();
        // An alarm that is due may have fired already, so it is set again even if the time is the same.
        if set.as_ref().map(|(at, _)| *at) == at && at.is_none_or(|at| at > Instant::now()) {
            return;
        }
        if let Some((_, task)) = set.take() {
            task.abort();
        }
        *set = at.map(|at| (at, platform.spawn(ring_at(at, Box::new(ring))).abort_handle()));
    }
}

fn ring_at(at: Instant, ring: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        tokio::time::sleep_until(at).await;
        ring();
    })
}

impl Drop for Alarm {
    fn drop(&mut self) {
        if let Some((_, task)) = self.0.lock().take() {
            task.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::time::timeout;

    use super::*;

    /// A supervisor with two deadlines at one instant sets the alarm to that instant again while it handles the first.
    #[tokio::test(start_paused = true)]
    async fn an_alarm_that_has_rung_rings_again_if_it_is_set_to_the_same_time() {
        let (node, alarm) = (crate::testing::node(), Alarm::default());
        let at = Some(Instant::now() + Duration::from_secs(1));
        for _ in 0..2 {
            let (ring, rung) = oneshot::channel();
            alarm.set(&node, at, move || ring.send(()).unwrap());
            timeout(Duration::from_secs(2), rung).await.unwrap().unwrap();
        }
    }
}
