//! The rules by which a stop is judged.

use std::sync::Arc;
use std::time::Duration;

use starlings_conservation::{Address, Nodes, Step};
use starlings_fixtures::{ms, secs};
use tokio::time::Instant;

use super::case::{Case, IDLE_TIME, Load, Stop};
use super::stage::{Instance, Item, Ledger, Shared};

/// How much longer than its work a stop may take, for round trips to the other node.
const OVERHEAD_MAX: Duration = secs(2);

pub(super) struct Verdict<'a> {
    pub(super) case: Case,
    pub(super) nodes: &'a Nodes,
    pub(super) ledger: &'a Ledger,
    pub(super) began: Instant,
    pub(super) ended: Instant,
}

/// Whether each accepted cast has been handled or reported.
pub(super) fn is_settled(nodes: &Nodes, shared: &Shared) -> bool {
    let ledger = shared.ledger.lock();
    Arc::strong_count(&ledger.handlers) == 1
        && (ledger.unread_count == 0 || !shared.case.drains())
        && count_dropped(&ledger) <= count_reported(nodes)
}

impl Verdict<'_> {
    pub(super) fn complaints(&self) -> Vec<String> {
        let mut checks =
            vec![self.check_work(), self.check_reports(), self.check_time(), self.check_owner()];
        checks.extend(self.ledger.instances.iter().map(|instance| self.check_instance(instance)));
        let mut complaints: Vec<_> = checks.into_iter().filter_map(Result::err).collect();
        if self.case.has_bystander {
            complaints.extend(self.ledger.bystander.complaints(self.end_of_serving()));
        }
        complaints
    }

    /// Until when the draining node certainly had work, and had to accept calls meanwhile.
    fn end_of_serving(&self) -> Instant {
        let end_of_admission = self.began + self.case.admission_time();
        if self.case.load == Load::HangingHandler {
            return end_of_admission;
        }
        self.ledger.last_step_before_move_at.unwrap_or(self.began).min(end_of_admission)
    }

    fn check_work(&self) -> Step {
        let casts = &self.ledger.casts;
        if let Some(cast) = casts.iter().find(|cast| cast.begun_count > 1) {
            return Err(format!("a cast was handled twice: {cast:?}"));
        }

        let has_time = self.case.load.is_finite()
            || matches!(self.case.load, Load::EndlessStreams | Load::HangingTerminate);
        let is_passed_on = self.case.has_successors() && self.case.load == Load::EndlessMessages;
        let must_finish = self.case.drains() && (has_time || is_passed_on);
        if must_finish && self.ledger.unread_count > 0 {
            return Err(format!("{} items were left in streams", self.ledger.unread_count));
        }

        let unfinished =
            casts.iter().find(|cast| cast.item != Item::FromTimer && !cast.is_finished);
        match unfinished {
            Some(cast) if must_finish => Err(format!("work was lost, such as {cast:?}")),
            _ => Ok(()),
        }
    }

    fn check_reports(&self) -> Step {
        let (dropped, reported) = (count_dropped(self.ledger), count_reported(self.nodes));
        if dropped != reported {
            return Err(format!("{dropped} casts were dropped, but {reported} were counted"));
        }
        Ok(())
    }

    fn check_time(&self) -> Step {
        let (took, tolerance) = (self.ended - self.began, self.case.clock.tolerance());
        // The runtime rounds long timeouts up by a few percent.
        if took > self.case.deadline().mul_f64(1.04) + tolerance {
            return Err(format!("the stop took {took:?} of {:?}", self.case.deadline()));
        }

        let idle = self.ended - self.ledger.last_work_at.unwrap_or(self.began);
        let mut delay = if self.case.stop == Stop::IdleOwner { IDLE_TIME } else { Duration::ZERO };
        if self.case.address == Address::PlacedChild && self.case.has_timers {
            // The other node cannot tell the casts of timers from work, so each of its rounds waits behind them.
            delay += secs(1);
        }
        if self.case.stop.is_of_node() && self.case.drains() && self.case.has_timers {
            // A drain waits for quiet before and after it refuses calls, each time behind the casts of timers.
            delay += secs(1);
        }
        if self.case.has_bystander {
            // The node waits until the other has seen the bystander leave its group, and then for the last broadcasts.
            delay += ms(500);
        }
        if self.case.load.is_finite() && idle > delay + OVERHEAD_MAX + tolerance {
            return Err(format!("the stop ended {idle:?} after its work"));
        }
        Ok(())
    }

    fn check_owner(&self) -> Step {
        let count = self.ledger.owner_terminated_at.len();
        if self.case.has_owner() && self.case.stop != Stop::Actor && count != 1 {
            return Err(format!("the owner's `terminate` ran {count} times"));
        }

        if self.case.stop == Stop::IdleOwner
            && Some(self.ledger.owner_terminated_at[0]) < self.ledger.last_work_at
        {
            return Err("the owner was passivated while its children worked".to_owned());
        }
        Ok(())
    }

    fn check_instance(&self, instance: &Instance) -> Step {
        let case = self.case;
        let is_at_home = instance.is_first || case.crashes(instance.stage);
        let is_stopped = is_at_home && (case.stop != Stop::Actor || instance.stage == 0);
        // `Node::drain` kills an actor that runs out of time.
        let is_killed =
            case.hangs(instance.stage) || (case.stop == Stop::Actor && case.load == Load::Hurried);

        let fault = if instance.terminate_count > usize::from(is_stopped) {
            "`terminate` ran too often"
        } else if is_stopped && !is_killed && !instance.has_saved {
            "`terminate` did not save the state"
        } else if !is_at_home && !case.has_successors() {
            "a stage was restarted"
        } else if !is_at_home && !is_killed && !instance.has_inherited {
            "the state was not handed over"
        } else {
            return Ok(());
        };
        Err(format!("{fault}: {instance:?}"))
    }
}

fn count_dropped(ledger: &Ledger) -> u64 {
    ledger.casts.iter().filter(|cast| cast.refusal.is_none() && cast.begun_count == 0).count()
        as u64
}

fn count_reported(nodes: &Nodes) -> u64 {
    let counts = nodes.0.iter().map(|node| node.counters().read());
    counts.map(|counts| counts.discarded + counts.undeliverable + counts.refused).sum()
}
