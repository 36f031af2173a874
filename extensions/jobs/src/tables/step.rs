//! The transactions of a dispatcher. Each of them reads the head, so a dispatcher that was replaced changes nothing.

use std::time::Duration;

use starlings_tables::internal::jobs::ReservedSnapshot;
use starlings_tables::{TableError, Tx};

use super::{CONTROLS, HEAD, QueueRows, SpecRow, read};
use crate::proto::id::JobId;
use crate::proto::lifecycle::{Options, Phase, Status};
use crate::proto::micros;
use crate::store::{
    Claim, Controls, Ended, Head, Pick, Plan, Step, Stepped, Takeover, WorkerId, encode,
};

/// The most dead jobs that one step deletes.
const EXPIRED_MAX: usize = 256;

/// A step, with what was read for it from a snapshot.
pub(super) struct Prepared<'a> {
    step: &'a Step,
    pub(super) now: Duration,
    plan: Plan,
    expired: Vec<JobId>,
    is_full: bool,
    /// Whether it has to be committed.
    pub(super) is_needed: bool,
}

impl QueueRows {
    pub(super) fn take_over(
        &self,
        tx: &mut Tx<'_>,
        takeover: &Takeover,
    ) -> Result<Option<Head>, TableError> {
        self.register(tx)?;
        let Some(head) = takeover.head_after(read(&self.meta, tx, HEAD)?.as_ref()) else {
            return Ok(None);
        };
        self.meta.set(tx, HEAD, Some(encode(&head))).map(|()| Some(head))
    }

    pub(super) fn resume(
        &self,
        tx: &mut Tx<'_>,
        head: &Head,
        job: JobId,
        lost: &Status,
        worker: &WorkerId,
    ) -> Result<Option<Options>, TableError> {
        if read(&self.meta, tx, HEAD)?.as_ref() != Some(head)
            || self.status(tx, job)?.as_ref() != Some(lost)
        {
            return Ok(None);
        }
        let phase = Phase::Running { worker: worker.clone(), decision: None };
        self.set_status(tx, job, Some(lost), Some(&Status { phase, error: None, ..lost.clone() }))?;
        self.options(tx, job).map(Some)
    }

    pub(super) fn prepare<'a>(
        &self,
        snapshot: &ReservedSnapshot,
        step: &'a Step,
        now: Duration,
    ) -> Prepared<'a> {
        let controls = self.peek_controls(snapshot);
        let plan =
            step.plan(now, controls, |function| self.due_jobs(snapshot, function, micros(now)));
        let expired: Vec<_> = self.expired_jobs(snapshot, micros(now)).take(EXPIRED_MAX).collect();
        let is_full = self.is_full(snapshot);
        let is_needed = step.must_confirm()
            || step.ended().len() + plan.picks.len() + expired.len() > 0
            || self.peek_head(snapshot) != Some(plan.head_after(0))
            || controls.is_full != is_full;
        Prepared { step, now, plan, expired, is_full, is_needed }
    }

    /// Records outcomes and claims jobs. Fails with `Replaced` if another dispatcher has taken over.
    pub(super) fn commit(
        &self,
        tx: &mut Tx<'_>,
        prepared: &Prepared<'_>,
    ) -> Result<Stepped, TableError> {
        let Prepared { step, now, ref plan, ref expired, is_full, .. } = *prepared;
        let is_own = |it: &Head| it.epoch == step.head.epoch && it.node == step.head.node;
        let before = read(&self.meta, tx, HEAD)?.filter(is_own).ok_or(TableError::Replaced)?;
        self.check_format(tx)?;
        let mut stepped = Stepped::new(before, now);
        for ended in step.ended() {
            let dead =
                self.record(tx, step, ended, now)?.filter(|status| status.phase == Phase::Dead);
            stepped.died.extend(dead.map(|status| (ended.attempt.job, status.function)));
        }
        for id in expired {
            if let Some(status) = self.status(tx, *id)?.filter(|it| it.phase == Phase::Dead) {
                self.delete(tx, *id, &status)?;
            }
        }
        let controls = self.controls(tx)?;
        if controls.is_full != is_full {
            self.meta.set(tx, CONTROLS, Some(encode(&Controls { is_full, ..controls })))?;
        }
        let mut bytes = 0;
        for pick in &plan.picks {
            if !controls.is_paused
                && bytes < Plan::ARGUMENT_BYTES
                && let Some(claim) = self.claim(tx, pick, step.token(), now)?
            {
                bytes += claim.assignment.args.bytes.len();
                stepped.claims.push(claim);
            }
        }
        let head = plan.head_after(stepped.claims.len());
        if head != stepped.head {
            self.meta.set(tx, HEAD, Some(encode(&head)))?;
        }
        Ok(Stepped { head, ..stepped })
    }

    /// Returns the new status of the job, unless it is deleted or the attempt is stale.
    fn record(
        &self,
        tx: &mut Tx<'_>,
        step: &Step,
        ended: &Ended,
        now: Duration,
    ) -> Result<Option<Status>, TableError> {
        let id = ended.attempt.job;
        let is_current = |it: &Status| it.running_attempt(id) == Some(ended.attempt);
        let Some(before) = self.status(tx, id)?.filter(is_current) else { return Ok(None) };
        let options = self.options(tx, id)?;
        let is_replaced = options
            .key
            .as_ref()
            .map_or(Ok(false), |key| self.holder(tx, key).map(|it| it != Some(id)))?;
        let Some(after) = step.status_after(ended, now, &before, &options, is_replaced) else {
            return self.delete_with(tx, id, &before, &options).map(|()| None);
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
        token: u64,
        now: Duration,
    ) -> Result<Option<Claim>, TableError> {
        let Pick { job, ref worker } = *pick;
        let now = micros(now);
        let is_due = |it: &Status| it.phase == Phase::Waiting && (!it.is_delayed || it.due <= now);
        let Some(before) = self.status(tx, job)?.filter(is_due) else { return Ok(None) };
        let SpecRow { spec, parameters } = self.spec(tx, job)?;
        let after = before.claimed(worker.clone(), token, now, spec.options.schedule.is_some());
        self.set_status(tx, job, Some(&before), Some(&after))?;
        Ok(Claim::new(job, after, spec).map(|claim| claim.with_parameters(&parameters)))
    }
}

#[cfg(test)]
mod tests {
    use starlings::prelude::*;

    use super::*;
    use crate::store::{JobStore as _, Lease, Vacancy};
    use crate::tables::InTables;

    #[tokio::test(start_paused = true)]
    async fn a_dispatcher_that_was_replaced_cannot_step_or_take_over_with_its_old_epoch() {
        let node = Node::builder("a@h")
            .without_own_threads()
            .tables(TablesConfig::alone().in_memory())
            .start()
            .await
            .unwrap();
        let store = InTables(node.clone()).queue("work");
        let take_over = async |epoch| {
            let dispatcher = AnyPid::unbound(node.instance().clone(), 1);
            let takeover = Takeover { dispatcher, vacancy: Vacancy { epoch, expired: None } };
            store.take_over(&takeover).await.unwrap().map(|it| it.head)
        };
        let step = async |head| {
            let step = Step {
                head,
                must_confirm: true,
                lease: Lease::Keep,
                is_leaving: false,
                peer_count: 0,
                ended: Vec::new(),
                offers: Vec::new(),
                room: 0,
                rate: None,
                random: 0,
            };
            store.step(&step).await
        };
        let first = take_over(0).await.unwrap();
        let second = take_over(first.epoch).await.unwrap();
        assert_eq!(take_over(first.epoch).await, None);
        assert!(matches!(step(first).await, Err(TableError::Replaced)));
        step(second).await.unwrap();
    }
}
