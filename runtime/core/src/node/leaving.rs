//! Draining a node: before the shutdown stops any actor, the node stops accepting work and finishes the work in
//! progress.
//!
//! The drain consists of the phases from [`Phase::Finish`] to [`Phase::Refuse`].
//!
//! Ordinary actors keep running through all of them, so dependencies between them do not matter. A singleton with a
//! standby accepts calls until it moves, because the work that the node waits for may depend on it. Children on other
//! nodes leave their groups at once, and are drained when their supervisors stop them.
//!
//! A refused call is retried only until its timeout, so a node must not refuse for as long as a job can take. The drain
//! therefore waits for jobs before it refuses calls. That wait ends one call timeout before the drain does, so that the
//! calls accepted meanwhile can finish; ending it halfway would waste half of a long drain. A worker's `shutdown` time
//! may exceed the drain time, so the limit for all waits for jobs is the longest drain that the deadline allows.
//!
//! Keyed actors move first, because a moving actor may need a singleton on that node. A pool also moves before the wait
//! for jobs, since it would keep starting calls.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Node;
use super::phases::{Phase, work_time};
use super::shutdown::{SHUTDOWN_GRACE, all_exited};
use crate::actor::info::Info;
use crate::life::cell::AnyCell;
use crate::life::draining::DrainMarker;
use crate::message::call::CALL_TIMEOUT_DEFAULT;
use crate::ordered::OrdSet;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Header;

/// The part of the drain time that is reserved for [`Phase::Refuse`]. It is only 2 s because, if some work
/// never finishes, names have no responsive owner for this long, and a call through `via` waits for 5 s.
const REFUSING_MIN: Duration = Duration::from_secs(2);

/// How long the node waits for new messages that its actors send each other, once they have handled those already
/// queued. It is limited to 500 ms because actors with timers never become idle.
const IDLE_WAIT_MAX: Duration = Duration::from_millis(500);

/// How long the node waits for its peers to learn which names and groups it has given up. 1 s is enough, because peers
/// acknowledge within 200 ms.
const KNOWN_WAIT_MAX: Duration = Duration::from_secs(1);

/// How long the node waits for calls from callers that have just looked up a pid. 100 ms covers a few time slices on a
/// busy machine.
const LINGER: Duration = Duration::from_millis(100);

/// How long the node waits for successors to receive the state that its actors have handed off. 15 s covers the turns
/// of five standbys, or a pause of 10 s and a reconnection.
const HAND_ON_WAIT_MAX: Duration = Duration::from_secs(15);

/// How long the node holds handoff state for which no successor is in sight. Within 2 s, a session that was reset has
/// reconnected, and a standby that has just started is known.
const SUCCESSOR_WAIT_MAX: Duration = Duration::from_secs(2);

/// The interval at which a drain polls the mailboxes of the program's actors. Waking the drain instead would add work to
/// the handling of every message.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl AnyPid {
    /// Whether the actor's node is known to be draining.
    #[doc(hidden)]
    #[must_use]
    pub fn is_on_leaving_node(&self) -> bool {
        self.home().is_leaving.load(Ordering::Acquire)
    }
}

/// Leaving the cluster.
impl Node {
    /// Whether the node has begun to shut down. Use it in a readiness probe, and to stop accepting work from outside.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.0.progress.has_reached(Phase::Finish)
    }

    /// Whether the shutdown has begun to stop actors. From then on, only the node's own services can start.
    #[doc(hidden)]
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.0.progress.has_reached(Phase::Actors)
    }

    /// Whether an actor accepts calls from other nodes.
    pub(crate) fn accepts_calls(&self, cell: &Arc<dyn AnyCell>) -> bool {
        !self.0.progress.has_reached(Phase::Refuse)
            || !self.is_draining()
            || self.is_exempt_from_drain(cell)
            || self.has_standby(&**cell)
    }

    fn is_exempt_from_drain(&self, cell: &Arc<dyn AnyCell>) -> bool {
        cell.core().is_exempt_from_drain.load(Ordering::Relaxed) || self.is_service(cell)
    }

    /// Whether an actor is a singleton under a local supervisor, and has a standby on a node that is not leaving.
    fn has_standby(&self, cell: &dyn AnyCell) -> bool {
        let core = cell.core();
        let is_local_child = core.is_supervised() && core.parent().is_some_and(AnyPid::is_local);
        let handoff = is_local_child.then(|| core.handoff()).flatten();
        let Some(((_, name), registry)) = handoff.and_then(|it| it.name()).zip(self.registry())
        else {
            return false;
        };
        let candidates = registry.candidates(self, &name);
        candidates.iter().any(|(supervisor, _)| !self.bind(supervisor).is_on_leaving_node())
    }

    /// Whether the shutdown is over, or has reached its deadline.
    #[doc(hidden)]
    #[must_use]
    pub fn is_released(&self) -> bool {
        self.0.progress.has_reached(Phase::Released)
    }

    /// Whether the node is shutting down, and began its shutdown with a drain.
    #[doc(hidden)]
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.own_peer().is_leaving.load(Ordering::Acquire)
    }

    /// If this node is draining, tells the peer so.
    pub(super) fn send_leaving(&self, peer: &Arc<Peer>) {
        if self.is_draining() {
            peer.send_notice(LaneKey::of_sender(), &Header::Leaving);
        }
    }

    /// Handles the notice that another node is draining. Local actors whose parents are on that node will exit with it,
    /// so they are withdrawn from their groups.
    pub(crate) fn on_leaving(&self, peer: &Arc<Peer>) {
        if peer.is_leaving.swap(true, Ordering::AcqRel) {
            return;
        }
        let node = self.clone();
        let peer = Arc::clone(peer);
        self.run(async move {
            let is_on_peer = |parent: &AnyPid| parent.instance() == peer.instance();
            let bonded = peer.bonded_serials().into_iter().filter_map(|serial| node.cell(serial));
            let children = bonded.filter(|cell| cell.core().parent().is_some_and(is_on_peer));
            let children: OrdSet<_> = children.map(|cell| cell.core().pid().serial()).collect();
            if let Some(registry) = node.registry().filter(|_| !children.is_empty()) {
                registry.withdraw(&node, &|pid| pid.is_local() && children.contains(&pid.serial()));
            }
        });
    }

    /// Stops accepting work, and finishes the work in progress, for at most `time`.
    pub(super) async fn finish_work(&self, time: Duration) {
        let began = Instant::now();
        self.own_peer().is_leaving.store(true, Ordering::Release);
        let peers = self.nodes().into_iter().chain(self.hidden_nodes());
        for peer in peers.filter_map(|peer| self.connected_peer(&peer)) {
            self.send_leaving(&peer);
        }
        let left = |of: Duration| of.saturating_sub(began.elapsed());
        let accepting = work_time(time, REFUSING_MIN);
        let finish = async {
            self.timeout(LINGER, pending::<()>()).await;
            let actors = self.program_actors();
            wait_for_queued_work(&actors).await;
            self.wait_for_postponed(actors).await;
        };
        self.drain_phase(Phase::Finish, accepting, finish).await;
        let withdraw = async {
            if let Some(registry) = self.registry() {
                registry.withdraw(self, &AnyPid::is_on_leaving_node);
            }
        };
        self.drain_phase(Phase::Move, left(accepting), withdraw).await;
        let confirming = work_time(left(time), REFUSING_MIN);
        self.drain_phase(Phase::Confirm, confirming, self.wait_for_peer_acks()).await;
        // A singleton that the drain does not wait for only hands out work, which would otherwise keep coming.
        let dispatchers =
            self.hand_over_singletons(left(time), |cell| self.is_exempt_from_drain(cell));
        // The node keeps accepting calls meanwhile, so the last of them needs the time of a whole call afterwards.
        let tasks = work_time(time, CALL_TIMEOUT_DEFAULT);
        self.drain_phase(Phase::Tasks, left(tasks), dispatchers).await;
        let refuse = async {
            self.wait_until_idle().await;
            self.hand_over_singletons(left(time), |_| true).await;
        };
        self.drain_phase(Phase::Refuse, left(time), refuse).await;
    }

    /// Runs a phase for at most `time`. Even without any time, the phase is polled once.
    async fn drain_phase(&self, phase: Phase, time: Duration, own: impl Future<Output = ()>) {
        if self.timeout(time, self.run_phase(phase, own)).await.is_some() {
            return;
        }
        let (node, name, step) =
            (self.name(), self.0.progress.phase(), *self.0.progress.step.lock());
        if phase < Phase::Tasks {
            tracing::info!(%node, phase = name, step, "a phase of the drain is late; its work continues during the next phase");
        } else {
            tracing::warn!(%node, phase = name, step, "stopping actors that have not finished their work, because the drain timeout has expired: raise `drain_within` to give them more time");
        }
    }

    /// Lets the selected singletons that have a standby answer the calls that they have accepted, and exit.
    async fn hand_over_singletons(
        &self,
        time: Duration,
        which: impl Fn(&Arc<dyn AnyCell>) -> bool,
    ) {
        let mut singletons = self.actors();
        singletons.retain(|cell| self.has_standby(&**cell) && which(cell));
        let ended = all_exited(&singletons);
        for cell in &singletons {
            cell.hand_over(time.max(SHUTDOWN_GRACE));
        }
        ended.await;
    }

    /// Waits until no more calls come for the names and groups that this node has given up.
    pub(super) async fn wait_for_peer_acks(&self) {
        let Some(registry) = self.registry().filter(|_| !self.nodes().is_empty()) else { return };
        self.state_waiters().within(KNOWN_WAIT_MAX, || registry.is_known(self)).await;
        self.timeout(LINGER, pending::<()>()).await;
    }

    /// Waits until the successors of the actors that have exited have received their handoff state. A node that has
    /// gone silent during the shutdown is waited for too, because it may be a successor that is only paused.
    pub(super) async fn wait_for_handoffs(&self, sessions_ended_before: u64) {
        let Some(registry) = self.registry().filter(|_| self.has_had_peers()) else { return };
        let end = Instant::now() + HAND_ON_WAIT_MAX;
        let mut unwanted_since = None;
        let due = || {
            if registry.count_values(self) == 0 {
                return Some(Instant::now());
            }
            if registry.is_handing_on(self) || self.has_silent_node_since(sessions_ended_before) {
                unwanted_since = None;
                return Some(end);
            }
            Some(end.min(*unwanted_since.get_or_insert_with(Instant::now) + SUCCESSOR_WAIT_MAX))
        };
        self.state_waiters().until_due(due).await;
    }

    /// Waits until those of these actors that have postponed messages have none, for at most the default call timeout.
    async fn wait_for_postponed(&self, mut actors: Vec<Arc<dyn AnyCell>>) {
        let end = Instant::now() + CALL_TIMEOUT_DEFAULT;
        let has_postponed = |cell: &Arc<dyn AnyCell>| cell.fill().postponed > 0;
        actors.retain(has_postponed);
        while actors.iter().any(has_postponed) && Instant::now() < end {
            self.timeout(POLL_INTERVAL, pending::<()>()).await;
        }
    }

    /// Waits until the program's actors have handled their queued messages, and those that they send each other
    /// meanwhile.
    async fn wait_until_idle(&self) {
        // This sum changes with every message, and with every actor that starts.
        let activity = |actors: &[Arc<dyn AnyCell>]| {
            let fills = actors.iter().map(|cell| cell.fill());
            fills.map(|fill| fill.handled + fill.len).sum::<u64>() + self.counters().read().spawned
        };
        let mut end = None;
        while end.is_none_or(|end| Instant::now() < end) {
            let actors = self.program_actors();
            let before = activity(&actors);
            wait_for_queued_work(&actors).await;
            // Check at least twice, because the reader of a session may just have admitted a call.
            if end.is_some() && activity(&actors) == before {
                return;
            }
            end.get_or_insert_with(|| Instant::now() + IDLE_WAIT_MAX);
            self.timeout(POLL_INTERVAL, pending::<()>()).await;
        }
    }

    /// Returns the program's actors: all but the node's built-in services, and those of extensions.
    fn program_actors(&self) -> Vec<Arc<dyn AnyCell>> {
        self.actors().into_iter().filter(|cell| !self.is_exempt_from_drain(cell)).collect()
    }
}

/// Waits until these actors have handled the messages now in their mailboxes, and have answered the calls among them.
async fn wait_for_queued_work(actors: &[Arc<dyn AnyCell>]) {
    let (mark, mut dropped) = mpsc::channel(1);
    for cell in actors {
        cell.push_info(Info::new(DrainMarker::Node(mark.clone())));
        tokio::task::coop::consume_budget().await;
    }
    drop(mark);
    dropped.recv().await;
}
