//! Drives the [rules for residents](crate::proto::resident): reports events with a view of the roster, and performs the
//! actions.
//!
//! | file | holds |
//! |---|---|
//! | `roster` | the cache that the hosts share |
//! | `requests`, `listing` | the answers to `start`, `stop`, `list` and the report |
//! | `reading` | the checkpoint for a shell |
//! | `instances` | the start and the exit of an instance |
//! | `fate` | the answer to `resident_fate` |
//! | `rising` | faults and changes |
//! | `shards` | the opening and the sweep of a shard |
//! | `pinning` | the shards that rebalancing leaves |
//! | `values` | states and casts between instances |
//! | `recorder`, `rounds` | checkpoints |
//! | `warnings` | what operators are told |

mod fate;
mod instances;
mod listing;
mod pinning;
mod reading;
mod recorder;
mod requests;
mod rising;
mod roster;
mod rounds;
mod shards;
mod values;
mod warnings;

use std::sync::Arc;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::{Cx, Timeout};

use super::Host;
use super::table::{Life, Stage};
use super::troubles::Trouble;
use crate::proto::life::Event;
use crate::proto::resident::{Action, NotStarted, Record, ShardResidents, View, Warnings};
use crate::proto::{Refusal, Shard};
pub(crate) use fate::FateAsked;
pub(super) use instances::EndConfirmed;
pub(crate) use listing::ListResidents;
use recorder::Recorder;
pub(crate) use recorder::{Receipt, Recorders};
pub(super) use rising::Changed;
use rising::Pulse;
use roster::Entries;
pub(super) use roster::Roster;
use rounds::Rounds;
pub(super) use warnings::CountsDue;

pub(super) struct Residents {
    roster: Roster,
    /// Whether the roster has arrived from the other hosts.
    is_loaded: bool,
    /// By the number of each instance that has begun `init`, if the kind declares checkpoints.
    recorders: OrdMap<u64, Arc<Recorder>>,
    rounds: Arc<Rounds>,
    /// The residents that have had children since the last sweep of their shard.
    parents: OrdMap<Shard, OrdSet<Arc<str>>>,
    /// The latest fault of which the rules know.
    fault: Option<u64>,
    pulse: Pulse,
    warnings: Warnings,
    /// Sends [`CountsDue`].
    counts_timer: Option<Timeout>,
}

/// The roster has arrived from the other hosts.
#[derive(Debug)]
pub(super) struct RosterLoaded;

impl Residents {
    pub(super) fn new(roster: Roster, cx: &Cx<Host>) -> Self {
        crate::report::add_residents(cx.node());

        // This can take longer than `init` may, so the host's shards wait instead.
        let rounds = Arc::new(Rounds::new(roster.clone()));
        let (host, own_rounds) = (cx.pid(), Arc::clone(&rounds));
        cx.task(async move {
            let roster = own_rounds.roster();
            roster.load().await;
            roster.node().notify(host.any(), RosterLoaded);
            own_rounds.run(host.any()).await;
        });

        Self {
            roster,
            is_loaded: false,
            recorders: OrdMap::new(),
            rounds,
            parents: OrdMap::new(),
            fault: None,
            pulse: Pulse::default(),
            warnings: Warnings::default(),
            counts_timer: None,
        }
    }
}

impl Host {
    pub(super) fn refresh_resident(&mut self, key: &str, cx: &Cx<Self>) {
        self.apply(key, cx, ShardResidents::refresh);
    }

    /// Returns the refusal for a message to an id that no resident has.
    pub(super) fn check_resident(
        &mut self,
        shard: Shard,
        key: &str,
        cx: &Cx<Self>,
    ) -> Option<Refusal> {
        let run = self.record_of(&self.residents.as_ref()?.roster, key).run();
        if run.is_none() {
            return Some(NotStarted::NoResident.into());
        }

        // The event about a change of the roster may still be in the mailbox.
        let keys = self.table.shard(shard);
        if keys.residents.held_run(key) != run || !keys.kept.contains(key) {
            self.refresh_resident(key, cx);
        }
        self.on_asked_for(key, cx);
        None
    }

    /// Passes an event about a key to the rules, and performs the actions.
    pub(super) fn apply(
        &mut self,
        key: &str,
        cx: &Cx<Self>,
        event: impl FnOnce(&mut ShardResidents, &View<'_>) -> Vec<Action>,
    ) {
        for action in self.decide(key, event).unwrap_or_default() {
            self.perform_for_resident(key, action, cx);
        }
    }

    /// Asks the rules about a key. Returns `None` if the kind has no residents.
    fn decide<T>(
        &mut self,
        key: &str,
        rule: impl FnOnce(&mut ShardResidents, &View<'_>) -> T,
    ) -> Option<T> {
        let Residents { roster, fault, .. } = self.residents.as_ref()?;
        let shard = self.shard_of(key);
        let keys = self.table.shard(shard);
        let record = roster.record(key);

        // Every host is told of every checkpoint, but no rule reads those of a run that lives on another host.
        let is_elsewhere = self.table.stage(shard) == Stage::Closed
            && keys.residents.held_run(key).is_none()
            && record.run().is_some();
        let entries = if is_elsewhere { Entries::default() } else { roster.checkpoints(key) };

        let now = self.service.now();
        let (side, claim_rank, standing) = self.service.read(|state| {
            (state.side(&self.kind), state.rank(&self.kind, shard), state.standing(now, &self.kind))
        });
        let view = View {
            id: key,
            now,
            wall_ns: self.wall_ns(),
            record,
            checkpoints: entries.read(),
            current: self.current_instance(shard, key),
            is_open: self.open_shard_of(key).is_some(),
            is_listed: keys.kept.contains(key),
            is_retiring: self.is_retiring(),
            is_sure: side.is_some_and(|side| side.is_sure(now)),
            is_smaller: side.is_some_and(|side| side.is_smaller(now)),
            is_contested: side.is_some_and(|side| side.is_contested(now)),
            is_in_fault: fault.is_some() && side.is_some_and(|side| side.fault(now) == *fault),
            claim_rank,
            standing,
        };
        Some(rule(&mut self.table.shard_mut(shard).residents, &view))
    }

    fn perform_for_resident(&mut self, key: &str, action: Action, cx: &Cx<Self>) {
        let Some(Residents { roster, .. }) = &self.residents else { return };
        let shard = self.shard_of(key);
        match action {
            Action::WriteFinish(origin) => roster.finish(key, origin),
            Action::RemoveFinish => roster.remove_finish(key),
            Action::Remove => roster.remove(key),
            Action::Prevail => self.recorder_of(shard, key).map_or((), Recorder::prevail),
            Action::Restore => self.recorder_of(shard, key).map_or((), Recorder::restore),
            Action::GiveWay(missed) => _ = self.give_way(shard, missed),
            Action::RankClaim(rank) => {
                let shard = (&self.kind, shard);
                self.service.apply(|state, now, out| state.set_rank(now, shard, rank, out));
            }
            Action::RankCheckpoint(rank) => {
                if let Some(recorder) = self.recorder_of(shard, key) {
                    recorder.set_rank(rank);
                }
            }
            Action::SetListed(is_listed) => self.set_listed(shard, key, is_listed),
            Action::Stop => self.stop_for_good(shard, &key.into(), cx),
            Action::Forget => self.forget_run(shard, key),
            Action::AwaitRival => self.await_rival(shard, &key.into(), cx),
            Action::Prompt => self.report(shard, &key.into(), Event::Prompted, cx),
            Action::Refresh => self.refresh_resident(key, cx),
            Action::ConfirmEnd { instance, finished } => {
                let end = EndConfirmed { key: key.into(), instance, finished, decided: None };
                Self::confirm_end(roster.clone(), end, cx);
            }
            Action::Ended { instance, end } => {
                self.report(shard, &key.into(), Event::Ended { id: instance, end }, cx);
            }
            Action::Count { incident, has_checkpoint } => {
                self.count_incident(incident, has_checkpoint, cx);
            }
            Action::ReportSeries(why) => {
                self.troubles.note(Trouble::KeepsFailing, 1, (Some(key), &why), cx.node());
            }
            Action::ReportShutdown => {
                let why = "to end a resident for good, exit with `ExitReason::Normal`, or call `stop` on its kind";
                self.troubles.note(Trouble::OwnShutdown, 1, (Some(key), &why), cx.node());
            }
            Action::ReportFailedStart(why) => {
                self.troubles.note(Trouble::FailedStart, 1, (Some(key), &why), cx.node());
            }
        }
    }

    /// Returns what the roster has for a key, without a finish that this host's instance overrules.
    fn record_of(&self, roster: &Roster, key: &str) -> Record {
        self.table.shard(self.shard_of(key)).residents.judge(key, roster.record(key))
    }

    fn current_instance(&self, shard: Shard, key: &str) -> Option<u64> {
        self.table.life(shard, key).and_then(Life::current).map(|instance| instance.id)
    }
}
