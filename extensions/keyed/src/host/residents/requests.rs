//! How a host answers `start`, `stop` and `list`.

use starlings_cache::CacheError;
use starlings_runtime::internal::hosting::Encoded;
use starlings_runtime::{Cx, Reply};

use super::Roster;
use crate::host::Host;
use crate::host::table::Life;
use crate::host::troubles::Trouble;
use crate::proto::resident::{
    Lead, NotStarted, Reach, Run, ShardResidents, StartVerdict, StopVerdict,
};
use crate::proto::{IDS_PER_PAGE, Refusal, Rejection, ResidentAnswer};

impl Host {
    /// Makes a change if this host may write the key's entry, and answers when the other hosts have that.
    pub(in crate::host) fn change_roster<T: Send + 'static>(
        &mut self,
        key: &str,
        reply: Reply<ResidentAnswer<T>>,
        cx: &Cx<Self>,
        change: impl FnOnce(&mut Self, &Roster) -> ResidentAnswer<T>,
    ) {
        let Some(roster) = self.residents.as_ref().map(|residents| residents.roster.clone()) else {
            return reply.send(Ok(Err(Rejection::NoResidents)));
        };
        if self.open_shard_of(key).is_none() {
            return reply.send(Err(Refusal::Later));
        }

        let answer = change(self, &roster);
        if !matches!(answer, Ok(Ok(_))) {
            return reply.send(answer);
        }
        cx.task(async move {
            let is_confirmed = roster.confirm().await != Reach::ThisHost;
            reply.send(if is_confirmed { answer } else { Ok(Err(Rejection::Unconfirmed)) });
        });
    }

    pub(in crate::host) fn start_run(
        &mut self,
        roster: &Roster,
        key: &str,
        run: Run,
        args: &Encoded,
        cx: &Cx<Self>,
    ) -> ResidentAnswer<()> {
        // Kinds without checkpoints promise that a finished id is free, even on the only host that has survived.
        let is_in_doubt = self.rules.checkpoint.is_some()
            && roster.side().is_some_and(|side| side.is_smaller(self.service.now()));
        let start = match self.record_of(roster, key).judge_start(run, self.wall_ns(), is_in_doubt)
        {
            StartVerdict::New(start) => start,
            StartVerdict::Repeated => return Ok(Ok(())),
            StartVerdict::InUse => return Ok(Err(Rejection::InUse)),
            StartVerdict::HostsLost => return Err(NotStarted::HostsLost.into()),
        };

        let shard = self.shard_of(key);
        if let Err(why) = (self.rules.check_args)(cx.node(), args) {
            return Ok(Err(Rejection::BadArguments(why)));
        }
        if self.is_retiring() && !self.service.read(|state| state.has_takers(&self.kind)) {
            return Ok(Err(Rejection::LastHostLeaves));
        }
        if !self.has_room_for(shard, key) {
            let why = "add nodes, stop residents, or raise the limit";
            self.troubles.note(Trouble::NoRoom, 1, (Some(key), &why), cx.node());
            return Err(Refusal::Full);
        }
        match roster.insert(key, start, args) {
            Ok(()) => {}
            Err(CacheError::NotOpen(_)) => return Err(Refusal::Later),
            Err(_) => return Err(Refusal::Full),
        }

        self.decide(key, ShardResidents::note_new_run);
        // An id that a refresh finds unlisted was accepted by another host.
        self.set_listed(shard, key, true);
        self.refresh_resident(key, cx);
        self.on_lead(key, Lead::Changes, cx);
        Ok(Ok(()))
    }

    /// Returns whether the id had a run.
    pub(in crate::host) fn stop_run(
        &mut self,
        roster: &Roster,
        key: &str,
        request: u64,
        cx: &Cx<Self>,
    ) -> ResidentAnswer<bool> {
        let has_instance =
            self.table.life(self.shard_of(key), key).and_then(Life::active).is_some();
        if !has_instance && self.decide(key, |rules, view| rules.is_arriving(view)) == Some(true) {
            return Err(Refusal::Later);
        }

        match self.record_of(roster, key).judge_stop(request, self.wall_ns()) {
            StopVerdict::Repeated { has_found } => Ok(Ok(has_found)),
            StopVerdict::New(tombstone) => {
                if tombstone.has_found {
                    self.decide(key, ShardResidents::on_stopped);
                }
                roster.stop(key, tombstone);
                self.refresh_resident(key, cx);
                Ok(Ok(tombstone.has_found))
            }
        }
    }

    pub(in crate::host) fn on_list_residents(
        &self,
        after: String,
        reply: Reply<ResidentAnswer<Vec<String>>>,
        cx: &Cx<Self>,
    ) {
        let Some(residents) = &self.residents else {
            return reply.send(Ok(Err(Rejection::NoResidents)));
        };
        if !residents.is_loaded {
            return reply.send(Err(Refusal::Later));
        }

        // A large roster takes long to read, and the host must keep answering.
        let roster = residents.roster.clone();
        cx.task(async move { reply.send(Ok(Ok(roster.ids_after(&after, IDS_PER_PAGE)))) });
    }
}
