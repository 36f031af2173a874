//! The decisions of a planned stop: until when accepted work may run ([`Schedule`]), and when it is done ([`Marks`]).
//!
//! ```text
//!   begin ──────── accepted work ─────────────────▶ end of work ── the reserve ──▶ deadline
//!                      └ admission closes, at the latest          handovers, `terminate`
//! ```
//!
//! These times are limits: each step begins as soon as the one before it is done. They count from the start of the stop.

mod hold;
mod marks;
#[cfg(test)]
mod tests;
mod traffic;

use std::time::Duration;

pub(crate) use hold::{NODE_HOLD_MAX, TimerHold};
pub(crate) use marks::{Finding, MarkerId, Marks, Origin, Outcome};
pub(crate) use traffic::Traffic;

use crate::call::CALL_TIMEOUT_DEFAULT;
use crate::proto::timeouts::SHUTDOWN_DEFAULT;

/// What a delivery leaves of the time before the deadline: a second to close the sessions, and one to save files.
const ENDING_TIME: Duration = Duration::from_secs(2);

/// How long the default drain takes at most without a deadline, so that a call which has just begun can finish.
pub(crate) const DRAIN_DEFAULT: Duration = CALL_TIMEOUT_DEFAULT;

/// The limits of a node's shutdown. No input makes any of them later.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Schedule {
    deadline: Option<Deadline>,
    drain: Option<Drain>,
    delivering_since: Option<Duration>,
}

#[derive(Debug, Clone, Copy)]
struct Deadline {
    at: Duration,
    reserve_at: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Drain {
    began: Duration,
    time: Duration,
    /// How long before the deadline the work ends at the latest, even if the reserve is shorter.
    margin: Duration,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Input {
    /// The stop must be over within this time.
    Limited(Duration),
    /// The node has begun to shut down, and may drain for this time. `None` leaves the time to the deadline.
    Begun(Option<Duration>),
    /// The program's actors have stopped, and the node begins to wait for the delivery of what they have sent.
    Delivering,
}

impl Schedule {
    pub(crate) fn handle(&mut self, now: Duration, input: Input) {
        match input {
            Input::Limited(time) => {
                let at = now.saturating_add(time);
                let reserve_at = at - time / 3;
                let deadline = self.deadline.get_or_insert(Deadline { at, reserve_at });
                deadline.at = deadline.at.min(at);
                deadline.reserve_at = deadline.reserve_at.min(reserve_at);
            }
            Input::Begun(time) => {
                let margin = if time.is_some() { Duration::ZERO } else { SHUTDOWN_DEFAULT };
                let default = if self.deadline.is_some() { Duration::MAX } else { DRAIN_DEFAULT };
                let time = time.unwrap_or(default);
                self.drain.get_or_insert(Drain { began: now, time, margin });
            }
            Input::Delivering => _ = self.delivering_since.get_or_insert(now),
        }
    }

    /// When the remaining actors are killed.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.at)
    }

    /// When the reserve begins. It also ends the work that has a time of its own, such as a job.
    pub(crate) fn reserve(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.reserve_at)
    }

    /// When the drain stops waiting for accepted work.
    pub(crate) fn end_of_work(&self) -> Option<Duration> {
        let Drain { began, time, margin } = self.drain?;
        let end = began.saturating_add(time);
        let Some(Deadline { at, reserve_at }) = self.deadline else { return Some(end) };
        Some(end.min(reserve_at).min(at.saturating_sub(margin)))
    }

    /// Until when actors may handle what the `terminate` of others has sent them. Half of the reserve stays for their own.
    pub(crate) fn end_of_late_casts(&self) -> Option<Duration> {
        let end_of_work = self.end_of_work()?;
        let reserve = self.deadline().unwrap_or(Duration::MAX).saturating_sub(end_of_work);
        Some(end_of_work.saturating_add(CALL_TIMEOUT_DEFAULT.min(reserve / 2)))
    }

    /// From when slow handlers are killed. The other half stays for `terminate`.
    pub(crate) fn end_of_handlers(&self) -> Option<Duration> {
        let end_of_work = self.end_of_work()?;
        Some(end_of_work + self.deadline()?.saturating_sub(end_of_work) / 2)
    }

    /// When the node stops waiting for slow peers. If time is short, they still get half of it, and all that precedes the reserve.
    pub(crate) fn end_of_delivery(&self) -> Option<Duration> {
        let Deadline { at, reserve_at } = self.deadline?;
        let time_left = at.saturating_sub(self.delivering_since?);
        Some(reserve_at.max(at - ENDING_TIME.min(time_left / 2)))
    }

    /// When the node refuses calls at the latest, so that the last one that it accepts has the time of a whole call.
    pub(crate) fn end_of_admission(&self) -> Option<Duration> {
        let began = self.drain?.began;
        let time = self.end_of_work()?.saturating_sub(began);
        Some(began + (time - CALL_TIMEOUT_DEFAULT.min(time / 2)))
    }
}
