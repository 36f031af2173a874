//! The rounds of a host through its slots: idle actors end, and old values go if there are too many.

use std::time::Duration;

use starlings_runtime::Cx;
use tokio::time::Instant;

use super::Host;
use super::table::{Phase, Stage};
use super::troubles::Trouble;
use crate::proto::Slot;

/// Rounds within the idle time. Count. An actor's last message is noticed a round late, and its end another one.
const ROUNDS: u32 = 4;

/// Longest round. 30 s: so often are kept keys tried for which there was no room.
const ROUND_MAX: Duration = Duration::from_secs(30);

/// Steps of a round. Count. 32: with a million actors, a step keeps callers waiting for some milliseconds.
const STEPS: u16 = 32;

/// The next step of a round is due.
#[derive(Debug)]
pub(super) struct Sweep(u16);

impl Sweep {
    pub(super) fn begin(idle: Duration, cx: &Cx<Host>) {
        let mut steps = (0..STEPS).cycle();
        let next = move || Self(steps.next().unwrap_or_default());
        cx.send_every(ROUND_MAX.min(idle / ROUNDS) / u32::from(STEPS), next);
    }
}

impl Host {
    pub(super) fn sweep(&mut self, &Sweep(step): &Sweep, cx: &Cx<Self>) {
        for slot in (step..self.rules.shape.slots).step_by(STEPS.into()) {
            if self.table.stage(slot) == Stage::Open {
                self.sweep_slot(slot, cx);
            }
        }
        let count = self.table.thin(self.rules.idle_bytes_max, self.rules.idle);
        let why = "the state kept for passivated actors of this keyed actor type has reached `max_idle_bytes`: raise the limit, or persist the state with `save`";
        self.troubles.note(Trouble::DroppedValue, count, (None, &why), cx.node());
    }

    fn sweep_slot(&mut self, slot: Slot, cx: &Cx<Self>) {
        let (now, idle) = (Instant::now(), self.rules.idle);
        self.table.keep_awaited(slot, |_, awaited| now < awaited.until);
        let mut kept_len = 0;
        for (key, life, is_kept) in self.table.lives(slot) {
            kept_len += usize::from(is_kept);
            let Phase::Running(running) = &mut life.phase else { continue };
            let handled = life.handoff.handled_at_rest();
            if is_kept || handled != Some(running.handled) {
                (running.used_at, running.handled) = (now, handled.unwrap_or(u64::MAX));
            } else if running.used_at + idle <= now {
                life.handoff.note_idle();
                life.drain(key, self.rules.shutdown, cx);
            }
        }
        if kept_len < self.table.kept_len(slot) {
            self.table.kept(slot).iter().for_each(|key| self.find_in(slot, key, None, cx));
        }
    }
}
