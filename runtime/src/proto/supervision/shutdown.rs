//! The shutdown of a supervisor: why it exits, and how it stops its children first.

use super::children::{ChildKey, ChildStatus};
use super::requests::refuse;
use super::rules::{AutoShutdown, ChildError};
use super::tracks::Work;
use super::{Answer, Outbox, Output, State};
use crate::reason::ExitReason;

/// The most children that a dynamic supervisor stops for one input during its shutdown. While more remain, its deadline
/// is immediate. The limit keeps the outputs below 100 KiB, and lets other actors run between batches.
const STOP_BATCH_MAX: usize = 1024;

/// Why a supervisor exits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitCause {
    /// It was asked to stop.
    Asked,
    /// There were more restarts than its intensity allows.
    Intensity,
    /// Its significant children have exited.
    AutoShutdown,
    /// One of its initial children did not start.
    StartFailed,
    /// Its spec is not valid.
    BadSpec,
}

#[derive(Debug)]
pub(super) enum Phase {
    Initializing,
    Running,
    /// The children are being stopped. `remaining` lists those that still have to be processed, in start order.
    ShuttingDown {
        reason: ExitReason,
        cause: ExitCause,
        remaining: Vec<ChildKey>,
    },
    Stopped,
}

impl Phase {
    /// Whether the shutdown has begun. This remains `true` after it has finished.
    pub(super) fn is_shutting_down(&self) -> bool {
        matches!(self, Self::ShuttingDown { .. } | Self::Stopped)
    }
}

impl State {
    /// Applies the auto-shutdown rule after a significant child has exited by itself and will not be restarted.
    pub(super) fn consider_auto_shutdown(&mut self, outbox: &mut Outbox) {
        let must_shut_down = match self.rules.auto_shutdown {
            AutoShutdown::Never => false,
            AutoShutdown::AnySignificant => true,
            AutoShutdown::AllSignificant => self.children.tally().significant == 0,
        };
        if must_shut_down {
            self.shut_down(ExitReason::Shutdown, ExitCause::AutoShutdown, outbox);
        }
    }

    /// Begins the shutdown: refuses all pending requests, stops the children in reverse start order, and then exits. A
    /// dynamic supervisor stops its children concurrently, unless an actor owns them.
    pub(super) fn shut_down(&mut self, reason: ExitReason, cause: ExitCause, outbox: &mut Outbox) {
        if self.phase.is_shutting_down() {
            return;
        }

        self.delayed_restarts.clear();
        for track in self.tracks.clear_all() {
            if let Some(request_id) = track.operation.purpose.request_id() {
                let answer = Answer::Refused(ChildError::Ending);
                outbox.push(Output::Answer { request_id, answer });
            }
            for queued in track.waiting {
                if let Work::Request(request_id, request) = queued.work {
                    refuse(request_id, &request, ChildError::Ending, outbox);
                }
            }
        }

        for (key, child) in self.children.iter() {
            if child.status == ChildStatus::Starting {
                outbox.push(Output::Cancel { key, shutdown: child.rules.shutdown });
            }
        }

        let remaining = self.children.iter().map(|(key, _)| key).collect();
        self.phase = Phase::ShuttingDown { reason, cause, remaining };
        self.continue_shutdown(None, outbox);
    }

    /// Whether a dynamic supervisor that is shutting down has another batch of children to stop.
    pub(super) fn has_more_to_stop(&self) -> bool {
        let Phase::ShuttingDown { remaining, .. } = &self.phase else { return false };
        self.rules.stops_concurrently() && !remaining.is_empty()
    }

    /// Returns how many singletons and standbys an ordered shutdown has passed since the last call.
    pub(crate) fn take_passed_singletons(&mut self) -> u64 {
        std::mem::take(&mut self.passed_singletons)
    }

    /// Stops the next children, or exits if none remain. `start_finished` is a child whose start has finished during
    /// the shutdown.
    pub(super) fn continue_shutdown(
        &mut self,
        start_finished: Option<ChildKey>,
        outbox: &mut Outbox,
    ) {
        let Phase::ShuttingDown { reason, cause, mut remaining } =
            std::mem::replace(&mut self.phase, Phase::Stopped)
        else {
            return;
        };

        // A concurrent shutdown does not wait at a starting child, so it may have passed this one already.
        let is_concurrent = self.rules.stops_concurrently();
        if is_concurrent && let Some(key) = start_finished {
            self.begin_stop(key, outbox);
        }

        let limit = if is_concurrent { STOP_BATCH_MAX } else { usize::MAX };
        for _ in 0..limit {
            let Some(key) = remaining.last().copied() else { break };
            let is_stopping = self.begin_stop(key, outbox);
            let in_transition = is_stopping
                || self.children.get(key).is_some_and(|child| child.status.is_in_transition());
            if in_transition && !is_concurrent {
                break;
            }
            if !is_concurrent
                && self.children.get(key).is_some_and(|child| child.rules.has_cluster_name)
            {
                self.passed_singletons += 1;
            }
            if !in_transition {
                self.mark_stopped(key, outbox);
            }
            remaining.pop();
        }

        if remaining.is_empty() && self.children.tally().in_transition == 0 {
            outbox.push(Output::Exit { reason, cause });
        } else {
            self.phase = Phase::ShuttingDown { reason, cause, remaining };
        }
    }
}
