//! The instances of residents: the run and the state with which each begins, and what its exit means.

use std::time::Duration;

use starlings_runtime::internal::hosting::Encoded;
use starlings_runtime::{ExitReason, SpawnError};

use super::rising::FINAL;
use super::{Action, LastStart, Origin, Record, Run, ShardResidents, StartReason, View};
use crate::proto::life::{End, Ending};

/// The end of an instance whose run is over. It must not delay the next run.
const END_OF_RUN: End = End::Exit { was_used: true, is_young: false };

/// What an instance runs as, until its values are collected.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tenure {
    /// It is `None` if the run had ended when the instance was created.
    pub(super) origin: Option<Origin>,
    /// Whether this host has ended the run while the instance was alive, by a stop or by a finish before its exit.
    pub(super) ends_here: bool,
    /// Set when `init` begins, if the kind declares checkpoints.
    pub(super) is_recording: bool,
    /// How many messages it had taken when the latest fault began, unless it was created later.
    pub(super) taken_before_fault: Option<u64>,
    /// The epoch in which its run has begun, if hosts were lost then.
    pub(super) late_in: Option<u64>,
}

/// The states with which an instance begins.
pub(crate) struct Beginning {
    pub(crate) origin: Origin,
    /// The checkpoint that `init` gets, because the instance has inherited no state.
    pub(crate) start_from: Option<Encoded>,
    pub(crate) first_checkpoint: Option<Encoded>,
    /// Whether a host may lack that checkpoint.
    pub(crate) is_ahead: bool,
}

/// Starts.
impl ShardResidents {
    /// Assigns a new instance to the present run of its id. Returns whether the id's resting values must be dropped.
    pub(crate) fn on_created(&mut self, id: &str, instance: u64, origin: Option<Origin>) -> bool {
        let run = origin.map(|origin| origin.run);
        let is_other_run = self.held_run(id) != run;
        if is_other_run {
            self.forget(id);
        }
        if let Some(run) = run {
            self.hold(id, run);
        }

        let late_in =
            self.late_runs.get(id).filter(|late| Some(late.run) == run).map(|late| late.epoch);
        let tenure = Tenure {
            origin,
            ends_here: false,
            is_recording: false,
            taken_before_fault: None,
            late_in,
        };
        let earlier = self.tenures.insert(instance, tenure);
        debug_assert!(earlier.is_none(), "two instances have one number");
        is_other_run
    }

    /// An instance is about to run `init`, with the first state that it has inherited, or else with the highest checkpoint.
    /// [`Self::newer_checkpoint`] has made sure that no checkpoint outranks an inherited state. `check` is set if the kind
    /// declares checkpoints, and tells whether a state has their type.
    ///
    /// # Errors
    /// The checkpoint cannot be decoded. `init` must not run then, because it might replace that with a fresh state.
    pub(crate) fn on_init(
        &mut self,
        view: &View<'_>,
        instance: u64,
        inherited: Option<Encoded>,
        check: Option<impl Fn(&Encoded) -> Result<(), SpawnError>>,
    ) -> Result<Option<Beginning>, SpawnError> {
        let Some(tenure) = self.tenures.get_mut(&instance) else { return Ok(None) };
        let Some(origin) = tenure.origin else { return Ok(None) };
        if view.has_started_after_inherited_loss() {
            tenure.late_in = Some(view.standing.epoch);
        }
        let checkpoint = view.checkpoints.highest_state(origin.run);
        let start_from = if inherited.is_none() { checkpoint.clone() } else { None };

        let reason = match self.next_starts.remove(view.id) {
            // A host that leaves as planned hands its checkpoint on. A new host may never have seen the one that was lost.
            Some(StartReason::Move) if start_from.is_some() => StartReason::LostNode,
            Some(reason) => reason,
            None => StartReason::First,
        };
        if let Some(held) = self.held.get_mut(view.id) {
            held.rank = held.rank.max(Some(origin.rank));
            held.last_start = Some(LastStart { at: view.now, reason });
        }

        let mut first_checkpoint = None;
        if let Some(check) = check {
            checkpoint.as_ref().map_or(Ok(()), &check)?;
            tenure.is_recording = true;

            // A build without checkpoints may have handed on another type, which only `init` can convert.
            first_checkpoint = inherited.filter(|state| check(state).is_ok()).or(checkpoint);
        }

        let held = self.held.get_mut(view.id);
        let is_ahead = held.is_some_and(|held| std::mem::take(&mut held.is_ahead));
        Ok(Some(Beginning { origin, start_from, first_checkpoint, is_ahead }))
    }

    /// The `init` of the current instance has succeeded.
    pub(crate) fn on_started(&mut self, id: &str, now: Duration) {
        if let Some(held) = self.held.get_mut(id) {
            held.failures.on_started(now);
        }
    }

    /// Returns the origin of the current instance, if it records checkpoints.
    pub(super) fn recording_origin(&self, view: &View<'_>) -> Option<Origin> {
        let tenure = self.tenures.get(&view.current?)?;
        if tenure.is_recording { tenure.origin } else { None }
    }
}

/// Exits.
impl ShardResidents {
    pub(crate) fn has_run_ended(&self, id: &str, instance: u64, record: Record) -> bool {
        let Some(tenure) = self.tenures.get(&instance) else { return false };
        tenure.origin.is_none_or(|origin| Some(origin.run) != self.judge(id, record).run())
    }

    /// An instance has exited, or has failed to start.
    pub(crate) fn on_exit(
        &mut self,
        view: &View<'_>,
        instance: u64,
        ending: Ending,
    ) -> Vec<Action> {
        let Some(tenure) = self.tenures.get(&instance) else {
            // The host has discarded the instance before its `init`.
            return vec![Action::Ended { instance, end: ending.end }];
        };

        let mut actions = Vec::new();
        let mut finished = None;
        if let Some(origin) = tenure.origin
            && Some(origin.run) == self.run(view)
        {
            if !ending.reason.as_ref().is_some_and(ExitReason::is_normal) {
                return self.on_exit_within_run(view, instance, ending);
            }
            actions.push(Action::WriteFinish(origin));
            finished = Some(origin.run);
        } else if let (Some(origin), Some(finish)) = (tenure.origin, view.record.finish)
            && tenure.ends_here
            && (finish == origin || finish == Origin { rank: FINAL, ..origin })
        {
            finished = Some(origin.run);
        }

        actions.extend([Action::Refresh, Action::ConfirmEnd { instance, finished }]);
        actions
    }

    /// The other hosts know that the run of an instance is over. `finished` is set if all of them know of its finish.
    pub(crate) fn on_end_confirmed(
        view: &View<'_>,
        instance: u64,
        finished: Option<Run>,
    ) -> Vec<Action> {
        let has_entry = view.record.start.is_some_and(|start| Some(start.run) == finished);
        if has_entry && view.may_remove() {
            // The other hosts have the finish, so the shard need not wait until they have this removal too.
            return vec![Action::Remove, Action::Ended { instance, end: END_OF_RUN }];
        }
        vec![Action::Ended { instance, end: END_OF_RUN }]
    }

    /// Forgets an instance whose values the host has collected, and returns its origin.
    pub(crate) fn on_collected(&mut self, instance: u64) -> Option<Origin> {
        self.tenures.remove(&instance)?.origin
    }

    /// The resident starts again, here or on the next host of its shard.
    fn on_exit_within_run(
        &mut self,
        view: &View<'_>,
        instance: u64,
        ending: Ending,
    ) -> Vec<Action> {
        if view.is_open {
            let reason = StartReason::after(ending.reason.as_ref());
            self.next_starts.entry(view.id.into()).or_insert(reason);
        }

        let mut actions = Vec::new();
        let end = match self.held.get_mut(view.id) {
            Some(held) if view.current == Some(instance) => {
                if ending.reason == Some(ExitReason::Shutdown) && !view.is_retiring {
                    actions.push(Action::ReportShutdown);
                }
                held.failures.judge(view.now, ending, &mut actions)
            }
            Some(_) | None => ending.end,
        };
        actions.push(Action::Ended { instance, end });
        actions
    }
}
