//! What the winner of a conflict about a shard does with the states of the loser's residents.
//!
//! Such a state is normally stale, and reaches the winner's instance as an event. In two cases it is the resident's only state:
//! - The loser has accepted the resident's start. The winner waits for the state before it starts an instance.
//! - The winner's instance is a *stand-in*, which began with nothing when the loser was lost. It restarts from the state.
//!
//! The loser sends a last note after what each of its residents has left, which ends both cases.
//!
//! If the winner is lost meanwhile, its successor starts from the winner's checkpoint, and gets the loser's state as an event.

use std::sync::Arc;

use starlings_runtime::Cx;
use starlings_runtime::service::Encoded;

use super::Residents;
use super::recorder::Recorder;
use crate::host::Host;
use crate::host::table::Life;
use crate::proto::life::Event;
use crate::proto::resident::{Origin, Run};
use crate::proto::{OPENING_MAX, Shard};

impl Host {
    /// A node has connected, which may hold any of the shards that are open by now.
    pub(in crate::host) fn expect_rivals(&mut self) {
        if let Some(residents) = &mut self.residents {
            residents.unrivalled.clear();
        }
    }

    /// Another host has accepted a run for an open shard of this one. The run waits, as for a late instance, until that host
    /// has given up the shard. The time limit is for a host that is lost meanwhile, or runs 0.1.6.
    pub(super) fn await_rival(&mut self, shard: Shard, key: &Arc<str>, cx: &Cx<Self>) {
        let Some(residents) = &self.residents else { return };
        if residents.unrivalled.contains(&shard) || self.table.life(shard, key).is_some() {
            return;
        }

        let on = self.pid.instance().clone();
        let until = Some(self.service.now() + OPENING_MAX);
        self.report(shard, key, Event::Noted { on, until, settling: None }, cx);
    }

    /// Ends the wait of [`Host::await_rival`].
    pub(in crate::host) fn stop_awaiting_rival(
        &mut self,
        shard: Shard,
        key: &Arc<str>,
        cx: &Cx<Self>,
    ) {
        if self.residents.is_none() {
            return;
        }

        let on = self.pid.instance().clone();
        let remote = self.table.life(shard, key).and_then(Life::remote);
        if remote.is_some_and(|remote| remote.on == on) {
            self.report(shard, key, Event::Noted { on, until: None, settling: None }, cx);
        }
    }

    /// The next instance is about to inherit a state. If the checkpoint outranks that state, it inherits the checkpoint first.
    pub(in crate::host) fn give_newer_checkpoint(&mut self, shard: Shard, key: &str, of: Origin) {
        let Some(Residents { roster, .. }) = &self.residents else { return };
        let has_begun = self.recorder_of(shard, key).is_some();
        if self.rules.checkpoint.is_none() || has_begun || self.is_other_run(shard, key, of.run) {
            return;
        }

        let newer = roster.checkpoints(key, of.run).next().filter(|stored| stored.rank > of.rank);
        if let Some(state) = newer.and_then(|stored| stored.state()) {
            self.hold(shard, key, of.run);
            self.table.give(shard, &Arc::from(key), state);
        }
    }

    /// Another host has handed on all that it had of a run.
    pub(in crate::host) fn on_last_note(&mut self, shard: Shard, key: &str, run: Run) {
        if self.is_other_run(shard, key, run) {
            return;
        }

        self.hold(shard, key, run).stands_in_for = None;
        if let Some(recorder) = self.recorder_of(shard, key) {
            recorder.restore();
        }
    }

    /// Passes a state or casts from another host to the instance of a key.
    pub(in crate::host) fn give_from_other_host(
        &mut self,
        shard: Shard,
        key: &Arc<str>,
        value: Encoded,
        cx: &Cx<Self>,
    ) {
        if value.is_backlog() || !self.end_stand_in(shard, key) {
            return self.table.give(shard, key, value);
        }

        // The next instance starts from this state, and receives that of the stand-in as an event.
        self.report(shard, key, Event::StopRequested { patience: self.patience() }, cx);
        self.invalidate_pids(shard);
        self.report(shard, key, Event::Prompted, cx);
        match self.table.life(shard, key).and_then(Life::current) {
            Some(next) => next.handoff.give(value),
            None => self.table.give(shard, key, value),
        }
    }

    /// A state has arrived for a key. Returns whether it is the original's, and a stand-in has begun without it.
    fn end_stand_in(&mut self, shard: Shard, key: &str) -> bool {
        let Some(resident) = self.table.shard_mut(shard).residents.get_mut(key) else {
            return false;
        };
        let Some(original) = resident.stands_in_for.take() else { return false };
        let has_begun = resident.rank.is_some();
        let has_returned = self.service.node().connected_instance(&original.node) == Some(original);

        // A stand-in that has recorded a checkpoint may have confirmed it.
        has_begun && has_returned && self.recorder_of(shard, key).is_none_or(Recorder::is_empty)
    }
}
