//! Tells the rules of the starts and exits of instances, and opens and closes their recorders.

use std::sync::Arc;

use starlings_runtime::internal::hosting::{Encoded, FinalExit, Handoff, NodeForHosting};
use starlings_runtime::{Cx, SpawnError};

use super::recorder::{Author, Recorder};
use super::{Residents, Roster};
use crate::host::Host;
use crate::host::table::Life;
use crate::proto::Shard;
use crate::proto::life::Event;
use crate::proto::resident::wire::Start;
use crate::proto::resident::{Origin, Reach, Run, ShardResidents};

/// The other hosts know that the run of an instance which has exited is over.
#[derive(Debug)]
pub(in crate::host) struct EndConfirmed {
    pub(super) key: Arc<str>,
    pub(super) instance: u64,
    /// Set if all of them know of its finish, so that its entry can be removed.
    pub(super) finished: Option<Run>,
    /// Set if most of them know of it.
    pub(super) decided: Option<Run>,
}

impl Host {
    /// Assigns a new instance to the present run of its key, and returns the arguments of that run.
    pub(in crate::host) fn begin_instance(
        &mut self,
        shard: Shard,
        key: &str,
        id: u64,
    ) -> Option<Encoded> {
        let roster = &self.residents.as_ref()?.roster;
        let run = self.record_of(roster, key).run();
        let entry = roster.read::<(Start, Encoded)>(key.as_bytes());
        let args = entry.filter(|(start, _)| Some(start.run) == run).map(|(_, args)| args);
        let origin =
            |run| Origin { run, rank: self.table.shard(shard).residents.rank_of(key, run) };
        let origin = if args.is_some() { run.map(origin) } else { None };

        if self.table.shard_mut(shard).residents.on_created(key, id, origin) {
            self.drop_resting_values(shard, key);
        }
        args
    }

    /// An instance is about to run `init`.
    ///
    /// # Errors
    /// Its checkpoint cannot be decoded.
    pub(in crate::host) fn begin_tenure(
        &mut self,
        key: &Arc<str>,
        id: u64,
        handoff: &Arc<Handoff>,
    ) -> Result<(), SpawnError> {
        let Some(residents) = &self.residents else { return Ok(()) };
        let (rounds, state_type) = (Arc::clone(&residents.rounds), self.rules.checkpoint);
        let node = rounds.roster().node();
        let check = state_type.map(|declared| move |state: &Encoded| declared.check(node, state));
        let inherited = handoff.first_inherited();
        let begun = self.decide(key, |rules, view| rules.on_init(view, id, inherited, check));
        let Some(beginning) = begun.transpose()?.flatten() else { return Ok(()) };

        let shard = self.shard_of(key);
        if let (Some(state_type), Some(residents)) = (state_type, &mut self.residents) {
            let (kind, key, handoff) = (self.rules.kind.clone(), key.clone(), handoff.clone());
            let author = Author { kind, key, shard, handoff };
            let recorder = Recorder::open(author, &beginning, state_type, rounds);
            residents.recorders.insert(id, recorder);
        }
        if let Some(checkpoint) = beginning.start_from {
            handoff.give(checkpoint);
        }
        Ok(())
    }

    pub(in crate::host) fn on_resident_started(&mut self, shard: Shard, key: &str, id: u64) {
        if self.residents.is_some() && self.current_instance(shard, key) == Some(id) {
            self.table.shard_mut(shard).residents.on_started(key, self.service.now());
        }
    }

    /// Returns the recorder of a key's current instance.
    pub(super) fn recorder_of(&self, shard: Shard, key: &str) -> Option<&Recorder> {
        let instance = self.current_instance(shard, key)?;
        self.residents.as_ref()?.recorders.get(&instance).map(Arc::as_ref)
    }

    /// Whether a host may lack the checkpoint of an instance.
    pub(in crate::host) fn is_ahead(&self, id: u64) -> bool {
        let recorder = self.residents.as_ref().and_then(|residents| residents.recorders.get(&id));
        recorder.is_some_and(|recorder| recorder.is_ahead())
    }

    pub(super) fn stop_for_good(&mut self, shard: Shard, key: &Arc<str>, cx: &Cx<Self>) {
        let instance = self.table.life(shard, key).and_then(Life::current);
        if let Some(pid) = instance.and_then(|instance| instance.pid.as_ref()) {
            cx.node().set_final_exit(pid, FinalExit::Next);
        }
        self.stop_instance(shard, key, cx);
    }

    pub(super) fn stop_instance(&mut self, shard: Shard, key: &Arc<str>, cx: &Cx<Self>) {
        self.report(shard, key, Event::StopRequested { patience: self.patience() }, cx);
        self.invalidate_pids(shard);
    }

    /// Whether an instance is a resident whose run is over.
    pub(in crate::host) fn has_run_ended(&self, shard: Shard, key: &str, id: u64) -> bool {
        let Some(Residents { roster, .. }) = &self.residents else { return false };
        self.table.shard(shard).residents.has_run_ended(key, id, roster.record(key))
    }

    /// Whether the stopping instance of a key is such a resident. It must not receive the messages for the next run.
    pub(in crate::host) fn is_stopping_for_good(&self, shard: Shard, key: &str) -> bool {
        let stopping = self.table.life(shard, key).and_then(Life::stopping);
        stopping.is_some_and(|stopping| self.has_run_ended(shard, key, stopping.instance.id))
    }

    pub(super) fn confirm_end(roster: Roster, mut end: EndConfirmed, cx: &Cx<Self>) {
        let host = cx.pid();
        cx.task(async move {
            let reach = roster.confirm().await;
            end.decided = end.finished.filter(|_| roster.decides_finish(reach));
            if reach != Reach::AllHosts {
                end.finished = None;
            }
            roster.node().notify(host.any(), end);
        });
    }

    pub(in crate::host) fn on_end_confirmed(&mut self, end: &EndConfirmed, cx: &Cx<Self>) {
        if let Some(run) = end.decided {
            self.apply(&end.key, cx, |_, view| ShardResidents::on_finish_decided(view, run));
        }
        self.apply(&end.key, cx, |_, view| {
            ShardResidents::on_end_confirmed(view, end.instance, end.finished)
        });
    }

    /// Forgets an instance that has exited. Returns its origin, and drops what it has left if its run is over.
    pub(in crate::host) fn end_instance(
        &mut self,
        shard: Shard,
        key: &str,
        id: u64,
        left: &mut Vec<Encoded>,
    ) -> Option<Origin> {
        let has_run_ended = self.has_run_ended(shard, key, id);
        if has_run_ended {
            self.drop_values(key, &std::mem::take(left));
        }

        if let Some(recorder) = self.residents.as_mut()?.recorders.remove(&id) {
            recorder.close(has_run_ended);
            if !has_run_ended && recorder.is_ahead() {
                self.table.shard_mut(shard).residents.on_left_ahead(key);
            }
        }
        self.table.shard_mut(shard).residents.on_collected(id)
    }
}
