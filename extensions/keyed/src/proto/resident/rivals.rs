//! What a host does with the states that other hosts leave, above all as the winner of a conflict about a shard.
//!
//! The loser's state is normally stale, and reaches the winner's instance as an event. In two cases it is the resident's only state:
//! - The loser has accepted the resident's start. The winner waits for the state before it starts an instance.
//! - The winner's instance is a *stand-in*, which began with nothing when the loser was lost. It restarts from the state.
//!
//! The loser sends a last note after what each of its residents has left, which ends both cases.
//!
//! If the winner is lost meanwhile, its successor starts from the winner's checkpoint, and gets the loser's state as an event.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::NodeInstance;
use starlings_runtime::internal::hosting::Encoded;

use super::{Action, Incident, Label, Lead, Origin, Run, ShardResidents, StartReason, View};
use crate::proto::side::Rank;

/// How long after a shard has opened the runs that its last owner has accepted may still arrive.
const LATE_ENTRIES_FOR: Duration = Duration::from_secs(5);

impl ShardResidents {
    /// Whether a run that another host has accepted may be running there. A third node may pass the run on before that host connects.
    pub(super) fn may_have_rival(&self, now: Duration) -> bool {
        !self.is_unrivalled || now > self.opened_at + LATE_ENTRIES_FOR
    }

    /// The shard is about to take the values that have come with it. Its states are from the claim before this host's, and overrule
    /// a lower finish even before an instance has begun with them.
    pub(crate) fn on_opening(
        &mut self,
        now: Duration,
        rank: Rank,
        lead_max: Lead,
        listed: Vec<Arc<str>>,
    ) {
        self.opened_at = now;
        (self.base_rank, self.lead_max) = (rank, lead_max);
        self.inherited_rank = Some(rank.saturating_sub(1));
        self.next_starts = listed.into_iter().map(|id| (id, StartReason::Move)).collect();
    }

    /// Returns the ids that have come with the shard. Each needs a refresh, because a finish may have unlisted it.
    pub(crate) fn on_opened(&mut self) -> Vec<Arc<str>> {
        self.inherited_rank = None;
        self.is_unrivalled = true;
        self.held.keys().cloned().collect()
    }

    /// A node has connected, which may hold the shard too.
    pub(crate) const fn on_node_connected(&mut self) {
        self.is_unrivalled = false;
    }

    /// The shard has opened after its last owner was lost, and has taken the values that came with it.
    pub(crate) fn adopt(&mut self, view: &View<'_>, lost: &NodeInstance) -> Vec<Action> {
        let (Some(run), None) = (view.record.run(), self.held_run(view.id)) else {
            return Vec::new();
        };

        self.next_starts.insert(view.id.into(), StartReason::LostNode);
        let has_checkpoint = view.checkpoints.of_run(run).next().is_some();
        if !has_checkpoint {
            self.hold(view.id, run).stands_in_for = Some(lost.clone());
        }
        vec![Action::Count { incident: Incident::Restarted, has_checkpoint }]
    }

    /// A state or casts of a run have arrived. Returns whether to keep them.
    pub(crate) fn on_value(&mut self, view: &View<'_>, label: Label<'_>, value: &Encoded) -> bool {
        let Label { run, is_ahead, .. } = label;
        let is_admitted = self.admit(view, run);

        // Casts may have waited for a late instance, whose finish counts however often the shard has moved.
        if is_admitted
            && !value.is_backlog()
            && let Some(inherited) = self.inherited_rank
        {
            self.hold(view.id, run).rank.get_or_insert(inherited);
        }

        // An instance that has begun gets the state only as an event.
        if is_admitted && is_ahead && self.recording_origin(view).is_none() {
            self.hold(view.id, run).is_ahead = true;
        }
        is_admitted
    }

    /// Another host has left something of a run. Returns `false` if this host knows that another run has the id.
    pub(super) fn admit(&mut self, view: &View<'_>, run: Run) -> bool {
        let known = [self.run(view), self.held_run(view.id)];
        if known.into_iter().flatten().any(|other| other != run) {
            return false;
        }
        self.hold(view.id, run);
        true
    }

    /// The next instance is about to inherit a state. Returns the checkpoint that outranks that state, and must precede it.
    pub(crate) fn newer_checkpoint(&mut self, view: &View<'_>, of: Origin) -> Option<Encoded> {
        // An instance that has begun gets the state only as an event.
        if self.recording_origin(view).is_some() {
            return None;
        }
        let state = view.checkpoints.outranking(of)?.state()?;
        if self.admit(view, of.run) { Some(state) } else { None }
    }

    /// A state has arrived for an id. Returns whether it is the original's, and a stand-in has begun without it.
    ///
    /// `is_empty` unless the stand-in has recorded a checkpoint, which it may have confirmed.
    pub(crate) fn end_stand_in(
        &mut self,
        id: &str,
        is_empty: bool,
        has_returned: impl FnOnce(NodeInstance) -> bool,
    ) -> bool {
        let Some(held) = self.held.get_mut(id) else { return false };
        let is_stand_in = held.stands_in_for.take().is_some_and(has_returned);
        let has_begun = held.last_start.is_some();
        let is_outranked = std::mem::take(&mut held.is_outranked);
        let must_restart = is_outranked || (has_begun && is_empty && is_stand_in);
        if must_restart {
            self.next_starts.insert(id.into(), StartReason::Conflict);
        }
        must_restart
    }

    /// Another host has handed on all that it had of a run.
    pub(crate) fn on_last_note(&mut self, view: &View<'_>, run: Run) -> Vec<Action> {
        if !self.admit(view, run) {
            return Vec::new();
        }
        let held = self.hold(view.id, run);
        held.stands_in_for = None;

        // The rival has left no state, so the present instance is all that there is.
        if std::mem::take(&mut held.is_outranked)
            && view.checkpoints.is_empty()
            && let Some(rank) = held.rank.take()
        {
            return self.raise(view, rank);
        }
        vec![Action::Restore]
    }
}
