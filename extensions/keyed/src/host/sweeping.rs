//! Passivation. In rounds through its shards, a host stops idle actors, and drops old values if there are too many.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::Cx;

use super::Host;
use super::table::Stage;
use super::troubles::Trouble;
use crate::proto::Shard;
use crate::proto::life::{Event, Life};

/// Passivation rounds per idle period. An actor's last message is noticed a round late, and its exit comes another
/// round late.
const ROUNDS: u32 = 4;

/// Longest round, and so the longest interval between attempts to start kept keys for which there was no room.
const ROUND_MAX: Duration = Duration::from_secs(30);

/// Steps per round. With 32 steps and a million actors, one step delays callers by a few milliseconds.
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
        for shard in (step..self.rules.shape.slots).step_by(STEPS.into()) {
            self.table.shrink(shard);
            self.sweep_parents(shard);
            if self.table.stage(shard) == Stage::Open {
                self.sweep_shard(shard, cx);
                self.refresh_kept_of(shard, cx);
                self.sweep_residents(shard, cx);
            }
        }
        if step == 0 {
            self.check_balance();
        }

        // This also starts a fetch if the node has learned by now that it gets no replica.
        self.sync_records(cx);
        let count = self.table.evict_values(self.rules.idle_bytes_max, self.rules.idle);
        let why = "the state kept for passivated actors of this keyed actor type has reached `max_idle_bytes`: raise the limit, or persist the state with `save`";
        self.troubles.note(Trouble::DroppedValue, count, (None, &why), cx.node());
    }

    fn sweep_shard(&mut self, shard: Shard, cx: &Cx<Self>) {
        let now = self.service.now();
        let keys = self.table.shard_mut(shard);
        let mut idle_keys = Vec::new();
        for (key, life) in &mut keys.lives {
            let taken = life.active().and_then(|it| it.handoff.handled_at_rest());
            if keys.kept.contains(key) {
                life.use_running(now);
            }
            if life.observe(now, taken).is_some_and(|used_at| used_at + self.rules.idle <= now)
                && life.active().is_none_or(|instance| instance.handoff.confirm_idle())
            {
                idle_keys.push(Arc::clone(key));
            }
        }
        idle_keys.sort_unstable();

        // Their leases have expired, so no sender needs to be told.
        for key in &idle_keys {
            _ = self.passivate_key(shard, key, cx);
        }
    }

    /// Stops the actor of a key with the reason `Idle`. Returns `false` if it is not running.
    fn passivate_key(&mut self, shard: Shard, key: &Arc<str>, cx: &Cx<Self>) -> bool {
        let Some(instance) = self.table.life(shard, key).and_then(Life::active) else {
            return false;
        };
        instance.handoff.note_idle();
        self.report(shard, key, Event::StopRequested { patience: self.patience() }, cx);
        true
    }

    /// Like [`Host::passivate_key`], for an actor whose pid senders may still be using.
    pub(super) fn passivate_on_request(
        &mut self,
        shard: Shard,
        key: &Arc<str>,
        cx: &Cx<Self>,
    ) -> bool {
        let was_running = self.passivate_key(shard, key, cx);
        if was_running {
            self.invalidate_pids(shard);
        }
        was_running
    }
}
