//! Reports to a supervisor: the outcomes of its starts, the exits of children that it is stopping, and changes of
//! the owners of cluster names.
//!
//! Reports have their own queue, because a supervisor also waits for them in `init` and `terminate`, where it does not
//! read its mailbox.
//!
//! A successful restart wakes the supervisor only if something depends on it. Otherwise its `Reported` event waits in
//! the mailbox, ahead of whatever wakes the supervisor next, so no caller can see the child as still starting.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::evacuation::Moves;
use super::places::{Offer, Wish};
use super::{Supervisor, send_event};
use crate::actor::context::Cx;
use crate::actor::events::{Down, Info};
use crate::error::SpawnError;
use crate::identity::NodeId;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, Input, Shutdown, StopInput};
use crate::reason::ExitReason;

/// The event that tells the supervisor to read its report queue. Each successful start sends its own, and the other
/// reports share one.
#[derive(Debug)]
pub(super) struct Reported;

#[derive(Debug)]
pub(super) enum Report {
    /// `Started`, `Ignored` or `StartFailed`.
    Start(ChildKey, Input),
    /// A child that must stop has handled its last messages.
    ReadyToStop { key: ChildKey, pid: AnyPid, shutdown: Shutdown },
    /// A child that is being stopped has exited.
    Down(Down),
    /// The supervisor waits no longer for a child that is being stopped.
    Exited(AnyPid),
    /// A start has found no node with room.
    NoRoom(ChildKey, Wish),
    /// A child has left the queue for places, and must look for a node again.
    Woken(ChildKey, Option<Offer>),
    /// A node is evacuated, and waits for the answer.
    Evacuated(NodeId, oneshot::Sender<Moves>),
    /// A child's cluster name has changed its owner, or has become free.
    OwnerChanged(ChildKey),
    /// The peers have acknowledged the candidacy for a child's cluster name, or the wait for them has ended.
    Introduced(ChildKey),
    /// The singleton has finished under another supervisor.
    FinishedElsewhere(ChildKey),
}

impl Supervisor {
    /// Passes each queued report to the part of the supervisor that waits for it.
    pub(super) fn handle_reports(&mut self, cx: &Cx<Self>) {
        for report in self.reports.take() {
            match report {
                Report::Start(key, outcome) => self.on_start_report(key, outcome, cx),
                Report::ReadyToStop { key, pid, shutdown } => {
                    self.stop_child_now(key, pid, shutdown, cx);
                }
                Report::Down(down) => {
                    self.note_stop_reason(&down, cx);
                    self.handle_stop_input(StopInput::Exited(down.pid), cx);
                }
                Report::NoRoom(key, wish) => self.on_no_room(key, wish, cx),
                Report::Woken(key, offer) => self.on_woken(key, offer, cx),
                Report::Evacuated(host, answer) => drop(answer.send(self.move_off(&host, cx))),
                Report::Exited(pid) => self.handle_stop_input(StopInput::Exited(pid), cx),
                Report::OwnerChanged(key) => self.on_singleton_owner_changed(key, cx),
                Report::Introduced(key) => self.on_introduced(key, cx),
                Report::FinishedElsewhere(key) => {
                    self.handle_input(Input::FinishedElsewhere { key }, cx);
                }
            }
        }
    }

    /// Whether nothing depends on the next start. Its report is then deferred, which saves a wake-up for each restart.
    pub(super) fn is_wake_up_deferrable(&self) -> bool {
        let Some(key) = self.driver.state.deferrable_start() else { return false };
        !self.start_affects_singletons(key) && !self.start_ends_claims(key)
    }
}

/// The report queue of one supervisor. It holds at most one report for each start or stop in progress, for each child
/// that waits for a place, for each change of a name's owner, and for each round of an evacuation.
#[derive(Clone)]
pub(super) struct Reports {
    supervisor: AnyPid,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    notify: Notify,
    /// Whether the report of a successful start can wait until something else wakes the supervisor.
    is_wake_up_deferrable: AtomicBool,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<Report>,
    /// Whether a `Reported` that has woken the supervisor is in the mailbox.
    is_notified: bool,
}

impl Reports {
    pub(super) fn new(supervisor: AnyPid) -> Self {
        Self { supervisor, shared: Arc::default() }
    }

    pub(super) fn supervisor(&self) -> &AnyPid {
        &self.supervisor
    }

    pub(super) fn take(&self) -> Vec<Report> {
        std::mem::take(&mut self.shared.queue.lock().waiting)
    }

    /// Records that the supervisor has read the `Reported` event. The caller must take the queued reports afterwards.
    pub(super) fn note_read(&self) {
        self.shared.queue.lock().is_notified = false;
    }

    /// Waits until there may be a report. Cancel safe.
    pub(super) async fn wait(&self) {
        self.shared.notify.notified().await;
    }

    /// Sets whether the report of a successful start can wait until something else wakes the supervisor.
    ///
    /// The value is read under the mailbox's lock, which the supervisor takes before it goes idle. So either the
    /// supervisor finds the event of a start, or the start finds the new value.
    pub(super) fn set_wake_up_deferrable(&self, is_deferrable: bool) {
        self.shared.is_wake_up_deferrable.store(is_deferrable, Ordering::Relaxed);
    }

    /// Creates the reporter for one start of this child.
    pub(super) fn reporter(&self, key: ChildKey) -> Reporter {
        Reporter { reports: self.clone(), key, is_done: false }
    }

    /// Reports a successful start, and then releases the child's exit, which `proto::links` has held back.
    fn push_started(&self, key: ChildKey, pid: &AnyPid) {
        let Shared { queue, notify, is_wake_up_deferrable } = &*self.shared;
        queue.lock().waiting.push(Report::Start(key, Input::Started { key, pid: pid.clone() }));
        notify.notify_one();

        let Some(cell) = self.supervisor.home().local_cell(self.supervisor.serial()) else {
            return;
        };
        // A shared event would not do: another thread may still be about to send it, and the exit would overtake it.
        cell.push_info_lazily(Info::new(Reported), &|| {
            !is_wake_up_deferrable.load(Ordering::Relaxed)
        });
        if let Ok(Some(exit)) = cell.core().with_bonds(|bonds| bonds.release(pid)) {
            cell.push_info(Info::new(exit));
        }
    }

    /// Queues a report, and wakes the supervisor.
    pub(super) fn push(&self, report: Report) {
        let Shared { queue, notify, .. } = &*self.shared;
        let was_notified = {
            let mut queue = queue.lock();
            queue.waiting.push(report);
            std::mem::replace(&mut queue.is_notified, true)
        };

        notify.notify_one();
        if !was_notified {
            let _ = send_event(&self.supervisor, Reported);
        }
    }
}

impl fmt::Debug for Reports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reports").field("waiting", &self.shared.queue.lock().waiting.len()).finish()
    }
}

/// Reports the outcome of one start exactly once. If it is dropped first, it reports a failure: cloning a child's
/// arguments runs user code, which may panic.
#[derive(Debug)]
pub(super) struct Reporter {
    reports: Reports,
    key: ChildKey,
    is_done: bool,
}

impl Reporter {
    pub(super) fn supervisor(&self) -> &AnyPid {
        self.reports.supervisor()
    }

    pub(super) fn report(mut self, outcome: Result<AnyPid, SpawnError>) {
        let key = self.key;
        self.is_done = true;
        let input = match outcome {
            Ok(pid) => return self.reports.push_started(key, &pid),
            Err(SpawnError::InitFailed(ExitReason::Normal)) => Input::Ignored { key },
            Err(error) => Input::StartFailed { key, error, explanation: None },
        };
        self.reports.push(Report::Start(key, input));
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        if !self.is_done {
            let error = SpawnError::InitFailed(ExitReason::error(
                "the child's start was interrupted before it finished",
            ));
            self.reports.push(Report::Start(
                self.key,
                Input::StartFailed { key: self.key, error, explanation: None },
            ));
        }
    }
}
