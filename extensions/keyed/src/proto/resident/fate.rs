//! Whether a resident whose instance is in `terminate` ends for good.
//!
//! Invariant: at most one instance of a run is told that it ends. An end that this host has only foreseen could be undone by a
//! new host, a panic in `terminate` or the loss of this node. So the host first makes the end true, by writing a finish, and
//! answers when most hosts have that. An end that another host has written is that host's to tell.
//!
//! A host that [lacks a majority](crate::proto::majority) tells only the runs that no lost host knows.

use std::time::Duration;

use super::{Origin, Run, ShardResidents, StartReason, View};
use crate::proto::side::DOUBT;

/// How long after a shard has opened a stop waits for the instance that follows a move. 5 s is the default time for the
/// predecessor's `terminate`. The wait must end, because the predecessor may be stuck, or may itself be waiting for the stop.
const ARRIVAL_WAIT_MAX: Duration = Duration::from_secs(5);

/// A run that has begun while hosts were lost, and that they cannot know for as long as this epoch lasts.
#[derive(Debug, Clone, Copy)]
pub(super) struct LateRun {
    pub(super) run: Run,
    pub(super) epoch: u64,
}

/// What becomes of a resident whose instance is exiting. [`resident_fate`](crate::ResidentContext::resident_fate) returns it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResidentFate {
    /// The resident has finished or was stopped, or its last host is shutting down. No other instance follows, and no other
    /// instance gets this answer.
    Ends,
    /// The resident starts again, here or on another node: it moves, has crashed, or was passivated.
    Continues,
    /// Another instance may continue the resident, or may have been told that it ends.
    Unknown,
}

/// What the host knows of an instance that asks for its fate.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Departure {
    pub(crate) instance: u64,
    /// Whether its exit counts as a normal one.
    pub(crate) is_finishing: bool,
    pub(crate) has_lost_conflict: bool,
    /// Whether the kind has a host on another node that is not shutting down. An evacuated host counts, since it takes shards
    /// again when it is the last one.
    pub(crate) has_other_hosts: bool,
    /// Whether a lost host may return.
    pub(crate) has_lost_hosts: bool,
    pub(crate) is_node_leaving: bool,
    /// Set when the question follows [`FateVerdict::Confirm`]: whether most hosts have the end.
    pub(crate) is_confirmed: Option<bool>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FateVerdict {
    Answer(ResidentFate),
    /// Write the finish, if there is one, wait for the other hosts, and ask again.
    Confirm {
        finish: Option<Origin>,
    },
}

impl View<'_> {
    /// A newcomer has seen neither the loss nor the start, so it compares their times. The margin allows for unequal clocks.
    pub(super) fn has_started_after_inherited_loss(&self) -> bool {
        self.record.start.is_some_and(|start| {
            let age = Duration::from_nanos(self.wall_ns.saturating_sub(start.at));
            age + DOUBT < self.standing.since_inherited_loss
        })
    }
}

impl ShardResidents {
    /// This host has accepted the id's run, or has learned of it long after the last loss of a host.
    pub(crate) fn note_new_run(&mut self, view: &View<'_>) {
        if view.standing.lacks_majority
            && let Some(run) = self.run(view)
        {
            self.late_runs.insert(view.id.into(), LateRun { run, epoch: view.standing.epoch });
        }
    }

    /// Whether a stop must wait, because the id has just moved here and has no instance yet. The predecessor was told
    /// that the resident continues, so only the next instance can be told that it ends.
    pub(crate) fn is_arriving(&self, view: &View<'_>) -> bool {
        let last_start = self.held.get(view.id).and_then(|held| held.last_start);
        let reason = self.next_starts.get(view.id).copied().or_else(|| Some(last_start?.reason));
        matches!(reason, Some(StartReason::Move | StartReason::LostNode))
            && view.now < self.opened_at + ARRIVAL_WAIT_MAX
            && !view.is_retiring
            && self.run(view).is_some()
    }

    /// This host has accepted a `stop` for the run of an id's current instance.
    pub(crate) fn on_stopped(&mut self, view: &View<'_>) {
        if let Some(tenure) = view.current.and_then(|instance| self.tenures.get_mut(&instance)) {
            tenure.ends_here = true;
        }
    }

    pub(crate) fn on_fate_asked(&mut self, view: &View<'_>, departure: Departure) -> FateVerdict {
        let unknown = FateVerdict::Answer(ResidentFate::Unknown);
        let run = self.run(view);
        let Some(tenure) = self.tenures.get_mut(&departure.instance) else { return unknown };
        let Some(origin) = tenure.origin else { return unknown };

        let is_over = run != Some(origin.run);
        let is_last_host = !view.is_open && !departure.has_other_hosts;
        if !(is_over || tenure.ends_here || departure.is_finishing || is_last_host) {
            return FateVerdict::Answer(ResidentFate::Continues);
        }

        // Either another host has ended the run, or one has overruled this host's finish.
        let is_decided_elsewhere = is_over != tenure.ends_here;
        // A supervisor may start the last host again, and that may find the roster.
        let may_be_hosted_again = !is_over && !departure.is_finishing && !departure.is_node_leaving;
        let may_be_known = tenure.late_in != Some(view.standing.epoch);
        let may_lose = departure.has_lost_conflict
            || (may_be_known && view.standing.lacks_majority)
            || view.checkpoints.outranking(origin).is_some();
        // The end vanishes with the last host, so a lost host would never learn of it.
        let may_be_forgotten = is_last_host && may_be_known && departure.has_lost_hosts;
        if is_decided_elsewhere || may_be_hosted_again || may_lose || may_be_forgotten {
            return unknown;
        }

        match departure.is_confirmed {
            Some(true) => FateVerdict::Answer(ResidentFate::Ends),
            Some(false) => unknown,
            None => {
                tenure.ends_here = true;
                FateVerdict::Confirm { finish: if is_over { None } else { Some(origin) } }
            }
        }
    }
}
