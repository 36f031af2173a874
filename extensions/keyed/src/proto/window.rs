//! The limit on how many instances a host starts, or stops, at a time.

use std::time::Duration;

/// The time between two calls of [`Window::tick`].
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// The number of ticks without progress after which the limit is raised.
const PATIENCE: u32 = 10;

/// A concurrency limit that cannot deadlock.
///
/// The instances that are running may be waiting, through other actors, for one that is queued behind them. So if none of
/// them finishes for a second, the limit doubles with each tick until one does. It falls back when the queue is empty.
#[derive(Debug)]
pub(crate) struct Window {
    base: usize,
    limit: usize,
    idle_ticks: u32,
}

impl Window {
    pub(crate) const fn new(limit: usize) -> Self {
        Self { base: limit, limit, idle_ticks: 0 }
    }

    pub(crate) const fn has_room(&self, running: usize) -> bool {
        running < self.limit
    }

    pub(crate) const fn on_finished(&mut self) {
        self.idle_ticks = 0;
    }

    pub(crate) const fn tick(&mut self, has_queue: bool) {
        if !has_queue {
            *self = Self::new(self.base);
        } else if self.idle_ticks < PATIENCE {
            self.idle_ticks += 1;
        } else {
            self.limit = self.limit.saturating_mul(2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_holds_while_instances_finish() {
        let mut window = Window::new(4);
        for _ in 0..100 {
            for _ in 0..PATIENCE {
                window.tick(true);
            }
            window.on_finished();
        }
        assert!(window.has_room(3) && !window.has_room(4));
    }

    #[test]
    fn limit_doubles_without_progress_and_falls_back_when_the_queue_is_empty() {
        let mut window = Window::new(4);
        for _ in 0..PATIENCE + 3 {
            window.tick(true);
        }
        assert!(window.has_room(31) && !window.has_room(32));
        window.tick(false);
        assert!(!window.has_room(4));
    }
}
