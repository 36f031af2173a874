//! The shutdown of a node: in order, or within a given time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Node;
use super::leaving::Stage;
use crate::life::cell::AnyCell;
use crate::node::timers::moment;
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;
use crate::supervisor::is_supervisor;

/// How long actors without a supervisor may take to stop when the node shuts down.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// How long to wait for killed actors. One that never awaits cannot be killed.
const KILL_GRACE: Duration = Duration::from_secs(1);

/// A step of the shutdown. It is a plain function, so it cannot keep its node in memory.
type Step = fn(Node) -> BoxFuture<'static, ()>;

/// The steps that were given to [`Node::after_services`].
#[derive(Default)]
struct LastSteps(Mutex<Vec<Step>>);

/// Shutting down.
impl Node {
    /// Shuts the node down gracefully.
    ///
    /// The actors without a supervisor stop first, and with them the supervision trees that the program started. Then the
    /// node's own services say goodbye to the other nodes, and the sessions and the services stop.
    ///
    /// A node that was built with `drain_within` first stops accepting work, and finishes the work in progress. A handler
    /// that awaits the shutdown counts as unfinished work, so an actor should await it in a task instead.
    ///
    /// A supervisor may take as long as the shutdown times of its children allow, which can be forever. Any other actor
    /// is killed if it does not stop within 5 s. Any number of callers can wait for the same shutdown. An actor or
    /// remote function on the node can call this too, and is stopped by the shutdown. Modelled on OTP's `init:stop/0`.
    ///
    /// # Cancel safety
    /// Once polled, the shutdown continues even if the future is dropped.
    pub async fn shutdown(&self) {
        self.begin_shutdown(self.0.drain_time);
        self.is_shut_down().await;
    }

    /// Adds a step that the shutdown awaits after the node's services and sessions have ended. The step depends on no actor,
    /// so it runs even if the services have failed. [`Node::shutdown_within`] does not wait for it beyond its time.
    #[doc(hidden)]
    pub fn after_services(&self, step: Step) {
        self.extension(LastSteps::default).0.lock().push(step);
    }

    /// Runs the shutdown in a task of its own, so that stopping the caller does not end it.
    fn begin_shutdown(&self, drain_time: Duration) {
        let is_first = self.0.stage.advance(Stage::Leaving);
        if drain_time.is_zero() {
            self.0.stage.advance(Stage::Closing);
        }
        if is_first {
            tracing::info!(node = %self.name(), "node shutting down");
            let shutdown = Shutdown(self.clone());
            self.run(async move { shutdown.0.shut_down_in_order(drain_time).await });
        }
    }

    async fn is_shut_down(&self) {
        // The node owns the sender, so this does not fail.
        let _ = self.0.is_shut_down.subscribe().wait_for(|is_over| *is_over).await;
    }

    /// Like [`Node::shutdown`], but kills the actors that remain after `time`, regardless of their shutdown times.
    ///
    /// If a shutdown is already in progress, this sets a deadline for it. If this call begins the drain, the drain gets at
    /// most two thirds of `time`.
    ///
    /// # Cancel safety
    /// Once polled, the shutdown continues even if the future is dropped.
    pub async fn shutdown_within(&self, time: Duration) {
        self.note_deadline(moment(Instant::now(), time));
        self.begin_shutdown(self.0.drain_time.min(time - time / 3));
        let node = self.clone();
        // In a task of its own as well: the caller may be an actor, which is stopped first.
        let _ = self.run(async move { node.end_shutdown_within(time).await }).await;
    }

    fn note_deadline(&self, at: Instant) {
        let mut kills_at = self.0.kills_at.lock();
        *kills_at = Some(kills_at.map_or(at, |before| before.min(at)));
    }

    /// How long it is until a shutdown kills the actors that are left, if one will.
    #[doc(hidden)]
    #[must_use]
    pub fn time_to_kill(&self) -> Option<Duration> {
        self.0.kills_at.lock().map(|at| at.saturating_duration_since(Instant::now()))
    }

    async fn end_shutdown_within(&self, time: Duration) {
        if self.timeout(time, self.is_shut_down()).await.is_some() {
            return;
        }
        self.0.stage.advance(Stage::Closing);
        let (services, left) = self.actors().into_iter().partition(|cell| self.is_service(cell));
        self.kill_all(left).await;
        // The shutdown in order may be waiting for an actor that cannot be killed. Sessions end before the
        // services are killed: they are among the services, and other nodes have to see an orderly end.
        self.end_sessions().await;
        self.kill_all(services).await;
        self.let_go();
    }

    /// Whether an actor is the supervisor of the node's own services, or a descendant of it.
    pub(super) fn is_service(&self, cell: &Arc<dyn AnyCell>) -> bool {
        let Some(system) = self.0.system.get() else { return false };
        // A parent on another node may have the serial of an unrelated local actor.
        let parent = |cell: &Arc<dyn AnyCell>| {
            let pid = cell.core().parent().filter(|pid| pid.is_local())?;
            self.cell(pid.serial())
        };
        let mut line = std::iter::successors(Some(Arc::clone(cell)), parent);
        line.any(|cell| cell.core().pid() == system)
    }

    async fn kill_all(&self, mut left: Vec<Arc<dyn AnyCell>>) {
        left.retain(|cell| cell.core().ended().is_none());
        if left.is_empty() {
            return;
        }
        let (node, ended) = (self.name(), ends(&left));
        tracing::warn!(%node, left = left.len(), "killing the remaining actors: the shutdown took too long");
        left.iter().for_each(|cell| cell.core().kill(ExitReason::Killed));
        let _ = self.timeout(KILL_GRACE, ended).await;
    }

    async fn shut_down_in_order(&self, drain_time: Duration) {
        let sessions_ended_before = self.count_ended_sessions();
        self.announce_stopping();
        if !drain_time.is_zero() {
            self.finish_work(drain_time).await;
            self.0.stage.advance(Stage::Closing);
        }
        let is_system = |cell: &Arc<dyn AnyCell>| self.0.system.get() == Some(cell.core().pid());
        self.stop_all(|cell| !cell.core().is_supervised() && !is_system(cell)).await;
        self.0.stage.advance(Stage::Stopped);
        self.announce_stopping();
        self.flush_routers().await;
        if self.is_draining() {
            // A call that meets the end of its session is not safe to repeat.
            self.peers_know().await;
        }
        self.handed_on(sessions_ended_before).await;
        // The answers also show a voter which of its peers have begun to shut down at the same moment.
        if self.0.has_routed_actors.load(Ordering::Relaxed) || self.is_voter() {
            self.say_farewell_to_routers().await;
        }
        self.close_routers();
        self.stay_for_stopping_peers().await;
        self.stop_all(is_system).await;
        self.end_sessions().await;
        let steps = self.find_extension::<LastSteps>().map(|steps| steps.0.lock().clone());
        for step in steps.unwrap_or_default() {
            step(self.clone()).await;
        }
        self.stop_all(|_| true).await;
        self.let_go();
    }

    async fn end_sessions(&self) {
        if let Some(carrier) = self.carrier() {
            carrier.shutdown().await;
        }
    }

    /// Drops everything that refers back to the node, and would keep it in memory for ever.
    pub(super) fn let_go(&self) {
        self.0.stage.advance(Stage::Released);
        self.close_routers();
        self.registry().filter(|it| it.count_values(self) > 0).inspect(|it| it.drop_backlogs(self));
        if let count @ 1.. = self.registry().map_or(0, |registry| registry.count_values(self)) {
            let why = "this node shut down before another node took over";
            tracing::warn!(node = %self.name(), count, why, "an actor's handoff state was lost before a successor received it");
        }
        let mut extensions = Vec::new();
        self.0.extensions.retain(|_, extension| {
            extensions.push(Arc::clone(extension));
            false
        });
        // Outside of the table's locks: a drop may look for another extension.
        drop(extensions);
        self.timers().forget_acts();
        let carrier = self.0.carrier.write().take();
        // Outside of the lock: the drop may read the carrier.
        drop(carrier);
    }

    /// Stops actors. Supervisors get the time that they need, others 5 s.
    async fn stop_all(&self, which: impl Fn(&Arc<dyn AnyCell>) -> bool) {
        let chosen = self.actors().into_iter().filter(which);
        let (supervisors, others): (Vec<_>, Vec<_>) =
            chosen.partition(|cell| is_supervisor(cell.core()));
        let (supervisors_end, others_end) = (ends(&supervisors), ends(&others));
        for cell in supervisors.iter().chain(&others) {
            cell.stop(ExitReason::Shutdown);
        }
        if self.timeout(SHUTDOWN_GRACE, others_end).await.is_none() {
            others.iter().for_each(|cell| cell.core().kill(ExitReason::Killed));
        }
        supervisors_end.await;
    }

    pub(super) fn actors(&self) -> Vec<Arc<dyn AnyCell>> {
        self.cells(|cell| cell.is_actor())
    }
}

/// A shutdown under way. Its drop reports that it is over, also if the runtime ended first.
struct Shutdown(Node);

impl Drop for Shutdown {
    fn drop(&mut self) {
        self.0.0.is_shut_down.send_replace(true);
    }
}

/// Resolves when all these actors have ended. They are observed from this call on.
pub(super) fn ends(cells: &[Arc<dyn AnyCell>]) -> impl Future<Output = ()> + use<> {
    let ends: Vec<_> = cells.iter().map(|cell| cell.core().when_ended()).collect();
    async move {
        for end in ends {
            let _ = end.await;
        }
    }
}
