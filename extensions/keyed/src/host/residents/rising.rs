//! Tells the rules of the faults, and of the changes, with which ranks rise.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::Cx;

use crate::host::Host;
use crate::host::table::{Life, Stage};
use crate::proto::resident::Lead;

/// A host sweeps at least once a second, so it was frozen if it has not done so for this long. No peer gives it up sooner.
const FROZEN_MIN: Duration = Duration::from_secs(3);

/// These residents have recorded a checkpoint during a fault.
#[derive(Debug)]
pub(in crate::host) struct Changed(pub(in crate::host) Vec<Arc<str>>);

/// Notices that the host was frozen.
#[derive(Debug, Default)]
pub(super) struct Pulse {
    last_at: Option<Duration>,
    thawed_until: Duration,
}

impl Pulse {
    /// Returns whether the host has just been frozen.
    fn beat(&mut self, now: Duration) -> bool {
        if self.last_at.replace(now).is_some_and(|last| last + FROZEN_MIN < now) {
            self.thawed_until = now + FROZEN_MIN;
        }
        now < self.thawed_until
    }
}

impl Host {
    pub(in crate::host) fn note_awake(&mut self) {
        if let Some(residents) = &mut self.residents {
            residents.pulse.beat(self.service.now());
        }
    }

    pub(in crate::host) fn on_fault(&mut self, cx: &Cx<Self>) {
        let Some(residents) = &mut self.residents else { return };
        residents.fault = residents.roster.fault();
        let is_stale = residents.pulse.beat(self.service.now()) && self.rules.checkpoint.is_none();
        let lead_max = if is_stale { Lead::Frozen } else { Lead::Changes };

        for shard in 0..self.rules.shape.slots {
            if self.table.stage(shard) != Stage::Open {
                continue;
            }
            let rank = self.service.read(|state| state.rank(&self.kind, shard));
            for key in self.table.shard_mut(shard).residents.on_fault(rank, lead_max) {
                let instance = self.table.life(shard, &key).and_then(Life::current);
                let taken = instance.map_or(0, |instance| instance.handoff.taken_messages());
                let lead = if self.rules.checkpoint.is_none() {
                    Lead::Used
                } else if instance.is_some_and(|instance| self.is_ahead(instance.id)) {
                    Lead::Changes
                } else {
                    Lead::Nothing
                };
                self.apply(&key, cx, |rules, view| rules.on_rival_possible(view, taken, lead));
            }
        }
    }

    /// If the shard is moving, the state stays ahead, and its rank rises on the next host.
    pub(in crate::host) fn on_resident_changed(&mut self, key: &str, cx: &Cx<Self>) {
        let Some(shard) = self.open_shard_of(key) else { return };
        self.on_lead(key, Lead::Changes, cx);
        if let Some(recorder) = self.recorder_of(shard, key) {
            recorder.on_risen();
        }
    }

    pub(super) fn on_lead(&mut self, key: &str, lead: Lead, cx: &Cx<Self>) {
        let is_in_fault = self.residents.as_ref().is_some_and(|it| it.fault.is_some());
        if is_in_fault && self.table.shard(self.shard_of(key)).residents.would_rise(key, lead) {
            self.apply(key, cx, |rules, view| rules.on_lead(view, lead));
        }
    }

    /// A sender asks for a resident, as each does again after a fault, because a new rank voids the pids of its shard.
    pub(in crate::host) fn on_asked_for(&mut self, key: &str, cx: &Cx<Self>) {
        if self.rules.checkpoint.is_none() {
            self.on_lead(key, Lead::Changes, cx);
        }
    }
}
