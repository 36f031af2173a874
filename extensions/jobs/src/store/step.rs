//! The transactions of a dispatcher. Each of them reads the head, so a dispatcher that was replaced changes nothing.

use std::time::Duration;

use starlings_runtime::AnyPid;
use starlings_runtime::service::splitmix64;
use starlings_tables::{TableError, Tx};

use super::{CONTROLS, Controls, HEAD, Head, Spec, Store, encode, read};
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Circumstances, Phase, Recurrence, Status};
use crate::proto::micros;
use crate::proto::picking::Pick;
use crate::proto::rate::Rate;
use crate::proto::roster::{Ended, MESSAGE_BYTES};
use crate::proto::wire::{Assignment, AttemptId, WorkerId};

/// The conditions under which a candidate may take a queue over.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Takeover {
    /// The epoch of the dispatcher that is to be replaced, or 0 if there has been none.
    pub(crate) epoch: u64,
    /// If the dispatcher has answered this request, it is alive and stays.
    pub(crate) unless_answered: Option<u64>,
}

/// What a dispatcher wants to commit.
#[derive(Debug)]
pub(crate) struct Step {
    /// The head that the dispatcher would write if it claimed no job.
    pub(crate) head: Head,
    pub(crate) now: Duration,
    pub(crate) random: u64,
    pub(crate) rate: Option<Rate>,
    pub(crate) ended: Vec<Ended>,
    pub(crate) picks: Vec<Pick>,
    pub(crate) expired: Vec<JobId>,
    pub(crate) is_full: bool,
}

#[derive(Debug)]
pub(crate) struct Stepped {
    pub(crate) head: Head,
    pub(crate) claims: Vec<Claim>,
    /// The jobs that have died, with their functions.
    pub(crate) died: Vec<(JobId, String)>,
}

#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) worker: WorkerId,
    pub(crate) assignment: Assignment,
}

impl Store {
    /// Makes an actor the dispatcher. Returns `None` if the conditions no longer hold.
    pub(crate) fn take_over(
        &self,
        tx: &mut Tx<'_>,
        dispatcher: &AnyPid,
        Takeover { epoch, unless_answered }: Takeover,
    ) -> Result<Option<Head>, TableError> {
        self.register(tx)?;
        let before: Option<Head> = read(&self.meta, tx, HEAD)?;
        let answered = before.as_ref().map_or(0, |head| head.answered);
        if before.as_ref().map_or(0, |head| head.epoch) != epoch
            || unless_answered.is_some_and(|request| request <= answered)
        {
            return Ok(None);
        }
        let head = Head {
            epoch: epoch + 1,
            node: dispatcher.instance().clone(),
            serial: dispatcher.serial(),
            answered,
            bucket_full_at: before.map_or(0, |head| head.bucket_full_at),
            is_leaving: false,
        };
        self.meta.set(tx, HEAD, Some(encode(&head))).map(|()| Some(head))
    }

    /// Records outcomes and claims jobs. Fails with `Replaced` if another dispatcher has taken over.
    pub(crate) fn step(&self, tx: &mut Tx<'_>, step: &Step) -> Result<Stepped, TableError> {
        let is_own = |it: &Head| it.epoch == step.head.epoch && it.node == step.head.node;
        let before = read(&self.meta, tx, HEAD)?.filter(is_own).ok_or(TableError::Replaced)?;
        self.check_format(tx)?;
        let mut stepped = Stepped { head: step.head.clone(), claims: Vec::new(), died: Vec::new() };
        let mut random = step.random;
        for ended in &step.ended {
            let after = self.record(tx, ended, step.now, splitmix64(&mut random))?;
            let dead = after.filter(|status| status.phase == Phase::Dead);
            stepped.died.extend(dead.map(|status| (ended.attempt.job, status.function)));
        }
        for id in &step.expired {
            if let Some(status) = self.status(tx, *id)?.filter(|it| it.phase == Phase::Dead) {
                self.delete(tx, *id, &status)?;
            }
        }
        let controls = self.controls(tx)?;
        if controls.is_full != step.is_full {
            let controls = Controls { is_full: step.is_full, ..controls };
            self.meta.set(tx, CONTROLS, Some(encode(&controls)))?;
        }
        let mut bytes = 0;
        for pick in &step.picks {
            if !controls.is_paused
                && bytes < MESSAGE_BYTES
                && let Some(claim) = self.claim(tx, pick, step.now)?
            {
                bytes += claim.assignment.args.bytes.len();
                stepped.claims.push(claim);
            }
        }
        if let Some(rate) = step.rate.filter(|_| !stepped.claims.is_empty()) {
            let full_at = &mut stepped.head.bucket_full_at;
            *full_at = rate.take(*full_at, step.now, stepped.claims.len());
        }
        if stepped.head != before {
            self.meta.set(tx, HEAD, Some(encode(&stepped.head)))?;
        }
        Ok(stepped)
    }

    /// Returns the new status of the job, unless it is deleted or the attempt is stale.
    fn record(
        &self,
        tx: &mut Tx<'_>,
        Ended { attempt, outcome }: &Ended,
        now: Duration,
        random: u64,
    ) -> Result<Option<Status>, TableError> {
        let id = attempt.job;
        let is_current =
            |it: &Status| it.attempt == attempt.number && matches!(it.phase, Phase::Running { .. });
        let Some(before) = self.status(tx, id)?.filter(is_current) else { return Ok(None) };
        let options = self.options(tx, id)?;
        let has_key = options
            .key
            .as_ref()
            .map_or(Ok(true), |key| self.holder(tx, key).map(|it| it == Some(id)))?;
        let recurrence = match &options.schedule {
            _ if !has_key => Ok(Recurrence::Over),
            Some(schedule) => schedule.next_after(before.due).map(Recurrence::Next),
            None => Ok(Recurrence::Once),
        };
        let (now, failures_max) = (micros(now), options.failures_max);
        let after = match recurrence {
            Ok(recurrence) => {
                before.after(outcome, Circumstances { now, failures_max, recurrence, random })
            }
            // The schedule has ended, or a newer build has stored one that this build cannot read.
            Err(error) => {
                let last =
                    Circumstances { now, failures_max, recurrence: Recurrence::Once, random };
                before.after(outcome, last).or_else(|| Some(before.dead(now, &error)))
            }
        };
        let Some(after) = after else {
            return self.delete(tx, id, &before).map(|()| None);
        };
        if after.phase == Phase::Dead {
            self.release_key(tx, id, &options)?;
        }
        self.set_status(tx, id, Some(&before), Some(&after)).map(|()| Some(after))
    }

    /// Returns `None` if the job has changed since it was picked.
    fn claim(
        &self,
        tx: &mut Tx<'_>,
        pick: &Pick,
        now: Duration,
    ) -> Result<Option<Claim>, TableError> {
        let Pick { job, ref worker } = *pick;
        let now = micros(now);
        let is_due = |it: &Status| it.phase == Phase::Waiting && (!it.is_delayed || it.due <= now);
        let Some(before) = self.status(tx, job)?.filter(is_due) else { return Ok(None) };
        let Spec { options, args } = self.spec(tx, job)?;
        let after = before.claimed(worker.clone(), now, options.schedule.is_some());
        self.set_status(tx, job, Some(&before), Some(&after))?;
        let assignment = Assignment {
            attempt: AttemptId { job, number: after.attempt },
            function: after.function,
            args,
            run: after.runs.wrapping_add(1),
            failures: after.failures,
            timeout_ms: options.timeout_ms,
        };
        Ok(Some(Claim { worker: worker.clone(), assignment }))
    }
}

#[cfg(test)]
mod tests {
    use starlings::prelude::*;

    use super::*;

    #[tokio::test]
    async fn a_dispatcher_that_was_replaced_cannot_step_or_take_over_with_its_old_epoch() {
        let node = Node::builder("a@h").start().await.unwrap();
        let (store, pid) = (Store::new("work"), AnyPid::unbound(node.instance().clone(), 1));
        let take_over = async |epoch| {
            let takeover = Takeover { epoch, unless_answered: None };
            node.transaction(|tx| store.take_over(tx, &pid, takeover)).await.unwrap()
        };
        let step = async |head| {
            let step = Step {
                head,
                now: Duration::ZERO,
                random: 0,
                rate: None,
                ended: Vec::new(),
                picks: Vec::new(),
                expired: Vec::new(),
                is_full: false,
            };
            node.transaction(|tx| store.step(tx, &step)).await
        };
        let first = take_over(0).await.unwrap();
        let second = take_over(first.epoch).await.unwrap();
        assert_eq!(take_over(first.epoch).await, None);
        assert!(matches!(step(first).await, Err(TableError::Replaced)));
        step(second).await.unwrap();
    }
}
