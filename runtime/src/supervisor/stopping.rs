//! The driver of `proto::supervision::stops`: it monitors a child, asks it to stop, and kills it if it exceeds its
//! shutdown time.
//!
//! One watcher and one deadline serve all stops. A task for each takes three times the memory, and a link fails if the
//! child unlinks.

use std::future::pending;
use std::time::Duration;

use super::reports::Report;
use super::{Supervisor, owned};
use crate::actor::context::Cx;
use crate::actor::lifecycle::Stage;
use crate::call::CALL_TIMEOUT_MAX;
use crate::drain::groups::LINGER;
use crate::links::monitor::DownListener;
use crate::pid::AnyPid;
use crate::proto::stop::Schedule;
use crate::proto::supervision::{ChildKey, Input, Shutdown, StopInput, StopOutput};
use crate::proto::timeouts::SHUTDOWN_DEFAULT;
use crate::reason::ExitReason;
use crate::scheduling::first::first;

impl Supervisor {
    /// Stops a local or remote child. After a drain of the node, a local child first handles its queued messages.
    pub(super) fn stop_child(
        &mut self,
        key: ChildKey,
        pid: AnyPid,
        shutdown: Shutdown,
        cx: &Cx<Self>,
    ) {
        // An owned child is drained in any case, by `ask_to_stop`.
        if cx.node().is_draining()
            && !self.drains_children
            && shutdown != Shutdown::Brutal
            && let Some(cell) = cx.node().cell_of(&pid)
            && let Some(finished) = cx.node().ports().shutdown.finish_late_casts(cx.node(), &cell)
        {
            let reports = self.reports.clone();
            cx.node().run(async move {
                finished.await;
                reports.push(Report::ReadyToStop { key, pid, shutdown });
            });
        } else {
            self.stop_child_now(key, pid, shutdown, cx);
        }
    }

    /// Stops a child within its shutdown time.
    pub(super) fn stop_child_now(
        &mut self,
        key: ChildKey,
        pid: AnyPid,
        shutdown: Shutdown,
        cx: &Cx<Self>,
    ) {
        let reports = &self.reports;
        let listener = self.listener.get_or_insert_with(|| {
            let reports = reports.clone();
            DownListener::new(cx.node(), move |down| reports.push(Report::Down(down)))
        });

        if let Shutdown::After(time) = shutdown
            && let Some(cell) = cx.node().cell_of(&pid)
        {
            cell.core().limit_stop(time);
        }

        listener.monitor(&pid);
        self.handle_stop_input(StopInput::Requested { key, pid, shutdown }, cx);
    }

    /// Asks a child to stop. An owned child is drained instead, since its mailbox holds work that its owner has accepted.
    /// So is a remote child while this node is draining, because the node's drain covers only local actors. So is a
    /// child that moves off an evacuated node.
    fn ask_to_stop(&self, pid: AnyPid, cx: &Cx<Self>) {
        let drains = self.drains_children || self.driver.state.is_moving(&pid);
        if !drains && (pid.is_local() || !cx.node().is_draining()) {
            return cx.node().stop(&pid, ExitReason::Shutdown);
        }

        let children = self.driver.state.children();
        let child = children.by_pid(&pid).and_then(|key| children.get(key));
        let within = match child.map(|child| child.rules.shutdown) {
            Some(Shutdown::After(time)) => time,
            Some(Shutdown::Brutal | Shutdown::Infinity) | None => CALL_TIMEOUT_MAX,
        };

        let node = cx.node().clone();
        if drains {
            let unit = cx.cell().core().drained();
            cx.node().run(owned::drain_child(node, pid, within, unit));
        } else {
            let reports = self.reports.clone();
            cx.node().run(async move {
                // This node cannot tell whether a remote child hangs, so it only stops waiting when time is short.
                let stop_waiting = async {
                    if within <= SHUTDOWN_DEFAULT {
                        node.until_limit(Schedule::end_of_handlers).await;
                        node.timeout(LINGER, pending::<()>()).await;
                        reports.push(Report::Exited(pid.clone()));
                    }
                    pending().await
                };
                first(node.drain(&pid, within), stop_waiting).await
            });
        }
    }

    /// Stops waiting for a killed child, unless the child is only waiting for its own children.
    fn wait_for_descendants(&self, pid: AnyPid, cx: &Cx<Self>) {
        let node = cx.node().clone();
        let reports = self.reports.clone();
        cx.node().run(async move {
            match node.cell_of(&pid) {
                Some(cell) => node.wait_for_exit(cell.core(), Duration::ZERO).await,
                None => node.wait_if_exiting(&pid).await,
            }
            reports.push(Report::Exited(pid));
        });
    }

    /// Passes one input to the `Stops` state machine, and performs the outputs.
    pub(super) fn handle_stop_input(&mut self, input: StopInput, cx: &Cx<Self>) {
        let mut outbox = Vec::new();
        self.stops.handle(self.driver.now(), input, &mut outbox);

        for output in outbox {
            match output {
                StopOutput::RequestStop { pid } => self.ask_to_stop(pid, cx),
                StopOutput::Kill { key, pid, is_late } => {
                    if is_late {
                        self.log_late_kill(key, &pid, cx);
                    }
                    cx.node().kill(&pid);
                }
                StopOutput::Overdue { pid } => self.wait_for_descendants(pid, cx),
                StopOutput::Finished { key, pid } => {
                    self.handle_input(Input::Stopped { key, pid }, cx);
                }
            }
        }
        self.set_alarm(cx);
    }

    fn log_late_kill(&self, key: ChildKey, pid: &AnyPid, cx: &Cx<Self>) {
        if cx.node().cell_of(pid).is_some_and(|cell| cell.core().stage() >= Stage::Lingering) {
            return;
        }

        tracing::warn!(
            node = %cx.node().name(),
            supervisor = %cx.pid(),
            child = self.id_of(key),
            %pid,
            "killing a child that did not stop within its `shutdown` time"
        );
    }
}
