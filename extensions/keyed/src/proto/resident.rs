//! The rules for residents: which run an id has, from which state its instance starts, and what an exit means.
//!
//! The hosts of a kind share its residents in a cache, the *roster*. A resident counts as a kept key for as long as the roster
//! has its [run](Run). A normal exit ends it, and every other exit restarts it.
//!
//! The states of a run are ordered by rank, and a finish is one of them. The highest wins, whether it has come through the
//! roster, with the shard or in a note. The host passes each event to the [`ShardResidents`] of the id's shard, with a
//! [`View`] of the roster, and performs the [`Action`]s.
//!
//! | file | what it decides |
//! |---|---|
//! | `wire` | the keys and entries of the roster |
//! | `record` | whether a resident exists, and the answers to `start` and `stop` |
//! | `ranking` | which of two states wins |
//! | `rising` | when the rank of a resident rises |
//! | `instances` | the state from which an instance starts, and what its exit means |
//! | `fate` | whether an instance is told that its resident ends for good |
//! | `rivals` | what becomes of the states from another host |
//! | `recording` | which checkpoints an instance writes and removes |
//! | `failures` | how long a resident waits after a failure |
//! | `warnings`, `status` | what operators are told, and when |
//!
//! Invariants:
//! - An instance, and the state and casts that it leaves, belong to one run, and never reach another run of the id.
//! - The exit of an instance whose run is over is reported only when the other hosts know that. Its shard, or the note
//!   about it, therefore cannot overtake the change of the roster, and the next host does not start it again.
//! - A host removes the entry of a finished resident only when it is sure that no [larger side](super::side) runs it.
//!   Until then it leaves a mark, which an instance of a higher rank overrules.

mod failures;
mod fate;
mod instances;
mod ranking;
mod record;
mod recording;
mod rising;
mod rivals;
mod status;
mod warnings;
pub(crate) mod wire;

use std::sync::Arc;
use std::time::Duration;

use starlings_registry::internal::keyed::names::Value;
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::ordered::OrdMap;

use super::life::End;
use super::majority::Standing;
use super::side::{MissedClaim, Rank};
use failures::Failures;
use fate::LateRun;
pub use fate::ResidentFate;
pub(crate) use fate::{Departure, FateVerdict};
pub(crate) use instances::Beginning;
use instances::Tenure;
pub(crate) use ranking::Checkpoints;
pub(crate) use record::{ALL_HOSTS_WAIT, Reach, Record, StartVerdict, StopVerdict};
pub(crate) use recording::Recording;
pub(crate) use rising::Lead;
pub(crate) use status::ResidentStatus;
use status::{LastStart, StartReason};
pub(crate) use warnings::{Count, Imbalance, Incident, Warnings};
pub(crate) use wire::{Label, NotStarted, Origin, Run};

/// How long the roster keeps what belongs to no run. 30 s: by then an entry that was on its way has arrived, and a host that
/// was cut off has noticed that.
const LEFTOVERS_WAIT: Duration = Duration::from_secs(30);

/// What a host knows of the residents of one shard, beyond the roster.
#[derive(Debug, Clone, Default)]
pub(crate) struct ShardResidents {
    held: OrdMap<Arc<str>, Held>,
    /// By the number of each instance.
    tenures: OrdMap<u64, Tenure>,
    /// The ids without a run of which the roster still has something, and since when. Also while another node has the shard.
    leftovers: OrdMap<Arc<str>, Duration>,
    /// Why the next instance of an id will start, unless it is the first of its run.
    next_starts: OrdMap<Arc<str>, StartReason>,
    /// The runs that have begun while hosts were lost. Also while another node has the shard.
    late_runs: OrdMap<Arc<str>, LateRun>,
    /// When the shard last opened.
    opened_at: Duration,
    /// Whether the shard has opened since a node last connected, so that no other host has it.
    is_unrivalled: bool,
    /// While the shard opens, the rank of the states that have come with it.
    inherited_rank: Option<Rank>,
    /// The rank of the claim when the shard opened, or when the latest fault began.
    base_rank: Rank,
    /// The most that a running instance can gain in this fault.
    lead_max: Lead,
}

/// The run to which the current instance and the resting values of an id belong.
#[derive(Debug, Clone, Default)]
struct Held {
    run: Run,
    /// The rank of the instance, once one has begun here. Until then, that of a state which has come with the shard.
    rank: Option<Rank>,
    /// What it has gained since the latest fault.
    lead: Lead,
    /// Whether a host may lack the state that waits here for the next instance. That instance's [`Recording`] takes this over.
    is_ahead: bool,
    /// Whether a state of a higher rank is about to arrive from the loser of a conflict.
    is_outranked: bool,
    /// The lost host that had the resident's only state.
    stands_in_for: Option<NodeInstance>,
    failures: Failures,
    last_start: Option<LastStart>,
    /// Whether a sweep has found that the roster lacks the run.
    is_stray: bool,
}

/// What the host knows of an id when it reports an event.
pub(crate) struct View<'a> {
    pub(crate) id: &'a str,
    pub(crate) now: Duration,
    pub(crate) wall_ns: u64,
    pub(crate) record: Record,
    pub(crate) checkpoints: Checkpoints<'a>,
    /// The number of the id's current instance. An instance that the host has asked to exit is not current.
    pub(crate) current: Option<u64>,
    pub(crate) is_open: bool,
    /// Whether the id counts as a kept key.
    pub(crate) is_listed: bool,
    /// Whether the host takes shards only to finish their messages.
    pub(crate) is_retiring: bool,
    /// Whether no larger side can be running this host's residents.
    pub(crate) is_sure: bool,
    pub(crate) is_smaller: bool,
    /// Whether an equally large side can be running them.
    pub(crate) is_contested: bool,
    /// Whether the resident may have a second instance, and its rank rises with a change.
    pub(crate) is_in_fault: bool,
    pub(crate) claim_rank: Rank,
    pub(crate) standing: Standing,
}

impl View<'_> {
    /// Whether no second instance can overrule a finish any more.
    const fn may_remove(&self) -> bool {
        self.is_sure && !(self.is_in_fault && self.is_contested)
    }
}

/// What the host does about an id.
#[derive(Debug)]
pub(crate) enum Action {
    /// Write the mark of a finish.
    WriteFinish(Origin),
    /// Remove that mark, if the roster has one.
    RemoveFinish,
    /// Remove the entry, the mark and the checkpoints.
    Remove,
    /// Make the checkpoint of the current instance the only one.
    Prevail,
    /// Write that checkpoint again, if the roster has another state under its rank.
    Restore,
    /// Give the shard up as after a conflict. The host takes that claim's node for the shard's last owner, so it claims the
    /// shard again only if no other host is connected to that node, and then with a higher rank.
    GiveWay(MissedClaim),
    /// Give the claim to the shard this rank.
    RankClaim(Rank),
    /// Move the checkpoint of the current instance to this rank.
    RankCheckpoint(Rank),
    SetListed(bool),
    /// Make the current instance exit, because its run is over.
    Stop,
    /// Call [`ShardResidents::forget`], and drop the resting values.
    Forget,
    /// Unless the id has a life, keep it from starting until the rival has given up the shard.
    AwaitRival,
    /// Start an instance, if that is due.
    Prompt,
    /// Call [`ShardResidents::refresh`].
    Refresh,
    /// Wait until the other hosts have this node's changes, and then call [`ShardResidents::on_end_confirmed`].
    ConfirmEnd {
        instance: u64,
        finished: Option<Run>,
    },
    /// Tell the life of the id that an instance has ended.
    Ended {
        instance: u64,
        end: End,
    },
    /// Count the resident for a warning.
    Count {
        incident: Incident,
        has_checkpoint: bool,
    },
    /// Report that the resident keeps failing, with its last error.
    ReportSeries(Arc<str>),
    ReportFailedStart(String),
    /// Log that the resident has exited with `Shutdown`, although this host has not asked it to.
    ReportShutdown,
}

impl ShardResidents {
    /// The roster may have changed. Stops the instance of a run that is over, and starts that of the present run.
    pub(crate) fn refresh(&mut self, view: &View<'_>) -> Vec<Action> {
        let record = self.judge(view.id, view.record);
        let (run, held) = (record.run(), self.held_run(view.id));
        let mut actions = Vec::new();

        // The entry of a stopped run is a write that the stop had not seen.
        if view.is_open && record.is_stopped() {
            actions.push(Action::Remove);
            self.note_leftovers(view, record.finish.is_some());
        } else {
            if view.is_open {
                self.enforce_ranks(view, run, &mut actions);
            }
            let has_remains = view.record.finish.is_some() || !view.checkpoints.is_empty();
            self.note_leftovers(view, run.is_none() && has_remains);
        }

        if run.is_none() || held.is_some_and(|held| Some(held) != run) {
            self.next_starts.remove(view.id);
        }
        if run.is_none() {
            self.late_runs.remove(view.id);
        } else if !view.is_listed && view.standing.is_quiet {
            self.note_new_run(view);
        }
        if view.is_listed != run.is_some() {
            actions.push(Action::SetListed(run.is_some()));
        }
        if !view.is_open {
            return actions;
        }

        // Values may arrive before their entry, so a run that was never listed is not over.
        if held.is_some() && held != run && (view.is_listed || run.is_some()) {
            actions.extend([Action::Stop, Action::Forget]);
        }
        // A host lists the runs that it accepts, so another host has accepted this one.
        if run.is_some() && held != run && !view.is_listed && self.may_have_rival(view.now) {
            actions.push(Action::AwaitRival);
        }
        if run.is_some() && !view.is_retiring {
            actions.push(Action::Prompt);
        }
        actions
    }

    /// Undoes the writes that this host's instance outranks, or gives way to a higher one.
    fn enforce_ranks(&self, view: &View<'_>, run: Option<Run>, actions: &mut Vec<Action>) {
        // A mark beside a live run is overruled, or belongs to another run.
        if run.is_some() {
            actions.push(Action::RemoveFinish);
        }

        let Some(own) = self.recording_origin(view) else { return };
        match view.checkpoints.outranking(own) {
            // This host has missed a claim, and may have returned after the winner was lost.
            Some(higher) if view.is_sure => actions.extend(higher.claim().map(Action::GiveWay)),
            None if run.is_some() && run == self.held_run(view.id) => actions.push(Action::Prevail),
            // While the host is in doubt, the winner's claim may still be on its way.
            Some(_) | None => {}
        }
    }

    fn note_leftovers(&mut self, view: &View<'_>, has_leftovers: bool) {
        if has_leftovers {
            self.leftovers.entry(view.id.into()).or_insert(view.now);
        } else {
            self.leftovers.remove(view.id);
        }
    }

    /// Returns the ids whose values are to be forgotten, because the roster has lacked their runs since the last sweep.
    pub(crate) fn sweep_strays(&mut self, is_listed: impl Fn(&str) -> bool) -> Vec<Arc<str>> {
        let mut strays = Vec::new();
        for (id, held) in &mut self.held {
            let is_stray = !is_listed(id);
            if is_stray && held.is_stray {
                strays.push(Arc::clone(id));
            }
            held.is_stray = is_stray;
        }
        strays
    }

    /// Returns the ids for [`Self::on_leftovers_due`].
    pub(crate) fn old_leftovers(&self, now: Duration) -> Vec<Arc<str>> {
        let old = self.leftovers.iter().filter(|(_, since)| **since + LEFTOVERS_WAIT <= now);
        old.map(|(id, _)| Arc::clone(id)).collect()
    }

    pub(crate) fn on_leftovers_due(&mut self, view: &View<'_>) -> Vec<Action> {
        let is_due = view.may_remove() && self.run(view).is_none();
        if is_due { vec![Action::Remove] } else { Vec::new() }
    }

    /// Returns a record without the finish that this host's instance or inherited state overrules.
    pub(crate) fn judge(&self, id: &str, mut record: Record) -> Record {
        if let Some(&Held { run, rank: Some(rank), .. }) = self.held.get(id) {
            record.finish.take_if(|finish| Origin { run, rank }.outranks(*finish));
        }
        record
    }

    pub(crate) fn held_run(&self, id: &str) -> Option<Run> {
        self.held.get(id).map(|held| held.run)
    }

    pub(crate) fn held_runs(&self) -> impl Iterator<Item = (&Arc<str>, Run)> {
        self.held.iter().map(|(id, held)| (id, held.run))
    }

    pub(crate) fn forget(&mut self, id: &str) {
        self.held.remove(id);
    }

    fn label<'a>(&self, id: &'a str) -> Option<Label<'a>> {
        self.held.get(id).map(|held| Label { id, run: held.run, is_ahead: held.is_ahead })
    }

    /// The shard leaves with these values, which get the labels of their runs. Its late instances keep their tenures.
    pub(crate) fn release(&mut self, values: &mut [Value]) {
        for value in values {
            if let Some(label) = self.label(&value.key) {
                value.key = label.to_key();
            }
        }
        self.held.clear();
        self.next_starts.clear();
    }

    fn run(&self, view: &View<'_>) -> Option<Run> {
        self.judge(view.id, view.record).run()
    }

    fn hold(&mut self, id: &str, run: Run) -> &mut Held {
        let held = self.held.entry(id.into()).or_insert_with(|| Held { run, ..Held::default() });
        debug_assert_eq!(held.run, run, "the values of two runs would be mixed");
        held
    }
}

#[cfg(test)]
mod tests;
