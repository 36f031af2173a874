//! Children that wait for a place on a node, and children that move off an evacuated node.
//!
//! A child that finds no room is `Waiting` without a deadline, until the driver reports that it may find some. Its wait is no
//! restart, so it counts towards no limit. In a restart group, the later children wait with it and the earlier ones keep
//! running, as during a slow start. If those were stopped, a group that needs two places could give up one to get the other.

use std::collections::VecDeque;
use std::time::Duration;

use super::children::{ChildKey, ChildStatus};
use super::tracks::{Operation, Purpose};
use super::{Answer, Outbox, State};
use crate::pid::AnyPid;

/// The status of a child that waits for a place, or for an earlier child of its restart group that does.
const AWAITING_PLACE: ChildStatus = ChildStatus::Waiting { at: Duration::MAX };

impl State {
    pub(crate) fn lacks_place(&self, key: ChildKey) -> bool {
        self.children.status(key) == Some(&AWAITING_PLACE)
    }

    /// Whether an instance is being stopped in order to start on another node.
    pub(crate) fn is_moving(&self, pid: &AnyPid) -> bool {
        let child = || self.children.get(self.children.by_pid(pid)?);
        self.has_moved_children && child().is_some_and(|child| child.is_moving)
    }

    pub(super) fn on_no_room(
        &mut self,
        now: Duration,
        key: ChildKey,
        stand_in: AnyPid,
        outbox: &mut Outbox,
    ) {
        if !self.is_starting(key) {
            return;
        }
        if self.phase.is_shutting_down() {
            self.children.set_status(key, ChildStatus::Stopped);
            return self.continue_shutdown(Some(key), outbox);
        }

        // No caller gets the error of the start that follows the wait, so its failure leaves the child pending.
        if let Some(child) = self.children.get_mut(key) {
            child.is_waiting_out_outage = true;
        }

        let track = self.track_of(key);
        self.children.set_status(key, AWAITING_PLACE);
        if self.rules.strategy.is_grouped()
            && let Some(operation) = self.tracks.operation_mut(track)
        {
            for later in operation.starts.drain(..) {
                self.children.set_status(later, AWAITING_PLACE);
            }
        }

        if self.is_requested(key) {
            self.children.set_last_pid(key, &stand_in);
            self.answer(track, Answer::Started(stand_in), outbox);
        }
        self.advance(now, track, outbox);
    }

    /// Starts a child that waits for a place, and then those that wait for it.
    pub(super) fn end_wait_for_place(&mut self, now: Duration, key: ChildKey, outbox: &mut Outbox) {
        let starts = if self.rules.strategy.is_grouped() {
            self.all_awaiting_place().collect()
        } else if self.lacks_place(key) {
            VecDeque::from([key])
        } else {
            return;
        };

        if starts.front() == Some(&key) {
            let operation = Operation { starts, ..Operation::new(Purpose::Restart) };
            self.start_operation(now, self.track_of(key), operation, outbox);
        }
    }

    /// Returns the first child of a restart group that waits for a place. It must look for one if an earlier child has been
    /// terminated, because it may only have waited for that child.
    pub(super) fn first_awaiting_place_in_group(&self) -> Option<ChildKey> {
        if self.rules.strategy.is_grouped() { self.all_awaiting_place().next() } else { None }
    }

    fn all_awaiting_place(&self) -> impl Iterator<Item = ChildKey> {
        self.children.iter().filter(|(_, child)| child.status == AWAITING_PLACE).map(|(key, _)| key)
    }

    /// Stops an instance with its restart group, and starts them again. This counts towards no limit.
    pub(super) fn move_child(
        &mut self,
        now: Duration,
        key: ChildKey,
        pid: &AnyPid,
        outbox: &mut Outbox,
    ) {
        let Some(child) = self.children.get_mut(key) else { return };
        if !child.is_running() || child.status.pid() != Some(pid) {
            return;
        }
        child.is_moving = true;
        child.restarts += 1;
        self.has_moved_children = true;

        let is_wanted =
            |member: &ChildKey| self.children.status(*member) != Some(&ChildStatus::Stopped);
        let stops: Vec<_> = self.group(key).filter(is_wanted).collect();
        let starts = stops.iter().copied().collect();
        let operation = Operation { stops, starts, ..Operation::new(Purpose::Restart) };
        self.start_operation(now, self.track_of(key), operation, outbox);
    }
}
