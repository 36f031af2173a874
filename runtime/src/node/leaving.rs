//! The drain of a node: before its shutdown stops any actor, it takes no new work, and finishes what it has.
//!
//! ```text
//!   running ─▶ leaving ─────────────▶ handing over ─────▶ refusing ────────────────▶ closing
//!              not picked; no spawns,  out of its groups;  calls of other nodes get    only services
//!              runs or standbys;       keyed actors move   `NoProc`; finishes what     start; all
//!              finishes what came      to other nodes      came before; singletons     are stopped
//!              before                                      move to their standbys
//! ```
//!
//! Ordinary actors live through all waits, so it does not matter which of them need each other. A singleton with a
//! standby accepts calls until it moves, because the work that the node waits for may depend on it. Children on other
//! nodes leave their groups at once, and are drained when their supervisors stop them.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Node;
use super::shutdown::ends;
use crate::actor::info::Info;
use crate::life::cell::AnyCell;
use crate::life::draining::Mark;
use crate::message::call::CALL_TIMEOUT_DEFAULT;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Header;

/// The part of the time that the first wait leaves to the second; at most half of it. 2 s: if some work never ends,
/// names have no owner that answers for so long, and a call by `via` waits for 5 s.
const REFUSING_MIN: Duration = Duration::from_secs(2);

/// How long the node waits for messages that its actors send each other, beyond those that they had. 500 ms: actors
/// with timers never come to rest.
const REST_WAIT_MAX: Duration = Duration::from_millis(500);

/// How long the node waits until its peers know what it has given up. 1 s: they acknowledge within 200 ms.
const KNOWN_WAIT_MAX: Duration = Duration::from_secs(1);

/// How long the node waits for calls whose callers had just looked up a pid. 100 ms: some time slices of a busy
/// machine.
const LINGER: Duration = Duration::from_millis(100);

/// How long the node waits until successors have the values that its actors have handed on. 15 s: the turns of five
/// standbys, or a pause of 10 s and a reconnection.
const HAND_ON_WAIT_MAX: Duration = Duration::from_secs(15);

/// How long it waits with values that no node is seen to want. 2 s: a session that was reset is back by then, and a
/// standby that has just started is known.
const SUCCESSOR_WAIT_MAX: Duration = Duration::from_secs(2);

/// Time between two looks at what is waited for.
const LOOK: Duration = Duration::from_millis(5);

/// How far the shutdown of a node has come.
#[derive(Clone, Copy)]
pub(super) enum Stage {
    Leaving = 1,
    Refusing,
    Closing,
    /// The program's actors have stopped.
    Stopped,
    /// The node has dropped its services and its transport.
    Released,
}

/// The latest [`Stage`], if any.
#[derive(Default)]
pub(super) struct Progress(AtomicU8);

impl Progress {
    /// Goes on to a stage; `false` if that was reached before.
    pub(super) fn advance(&self, stage: Stage) -> bool {
        self.0.fetch_max(stage as u8, Ordering::AcqRel) < stage as u8
    }

    pub(super) fn has_reached(&self, stage: Stage) -> bool {
        self.0.load(Ordering::Acquire) >= stage as u8
    }
}

impl AnyPid {
    /// Whether the node of the actor is known to drain.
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
        self.0.stage.has_reached(Stage::Leaving)
    }

    /// Whether the shutdown has begun to stop actors. From then on, only the node's own services can start.
    #[doc(hidden)]
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.0.stage.has_reached(Stage::Closing)
    }

    /// Whether an actor takes calls from other nodes.
    pub(crate) fn takes_calls(&self, cell: &Arc<dyn AnyCell>) -> bool {
        !self.0.stage.has_reached(Stage::Refusing)
            || !self.is_draining()
            || self.is_service(cell)
            || self.has_standby(&**cell)
    }

    /// Whether an actor is a singleton of a local supervisor, and a node that stays would take it over.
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
        self.0.stage.has_reached(Stage::Released)
    }

    /// Whether the node shuts down, and has begun with a drain.
    pub(crate) fn is_draining(&self) -> bool {
        self.own_peer().is_leaving.load(Ordering::Acquire)
    }

    /// Tells a peer if this node drains.
    pub(super) fn tell_leaving(&self, peer: &Arc<Peer>) {
        if self.is_draining() {
            peer.give_notice(LaneKey::of_sender(), &Header::Leaving);
        }
    }

    /// Another node drains. The actors whose parents are there will end with it.
    pub(crate) fn on_leaving(&self, peer: &Arc<Peer>) {
        if peer.is_leaving.swap(true, Ordering::AcqRel) {
            return;
        }
        let (node, peer) = (self.clone(), Arc::clone(peer));
        self.run(async move {
            let is_there = |parent: &AnyPid| parent.instance() == peer.instance();
            let bonded = peer.bonded_serials().into_iter().filter_map(|serial| node.cell(serial));
            let children = bonded.filter(|cell| cell.core().parent().is_some_and(is_there));
            let children: BTreeSet<_> = children.map(|cell| cell.core().pid().serial()).collect();
            if let Some(registry) = node.registry().filter(|_| !children.is_empty()) {
                registry.withdraw(&node, &|pid| pid.is_local() && children.contains(&pid.serial()));
            }
        });
    }

    /// Takes no new work, and finishes what the node has, within this time.
    pub(super) async fn finish_work(&self, time: Duration) {
        let began = Instant::now();
        self.own_peer().is_leaving.store(true, Ordering::Release);
        let peers = self.nodes().into_iter().chain(self.hidden_nodes());
        peers
            .filter_map(|peer| self.connected_peer(&peer))
            .for_each(|peer| self.tell_leaving(&peer));
        let first = async {
            self.timeout(LINGER, pending::<()>()).await;
            let actors = self.program();
            finished(&actors).await;
            let guarded: Vec<_> = actors.iter().filter(|cell| cell.fill().postponed > 0).collect();
            let are_open = || guarded.iter().all(|cell| cell.fill().postponed == 0);
            self.wait_until(CALL_TIMEOUT_DEFAULT, are_open).await;
        };
        let before_refusing = time - REFUSING_MIN.min(time / 2);
        self.timeout(before_refusing, first).await;
        self.registry().inspect(|registry| registry.withdraw(self, &AnyPid::is_on_leaving_node));
        let have_keys_moved = || !self.registry().is_some_and(|it| it.is_handing_over_keys(self));
        self.wait_until(before_refusing.saturating_sub(began.elapsed()), have_keys_moved).await;
        self.timeout(time / 4, self.peers_know()).await;
        self.0.stage.advance(Stage::Refusing);
        let last = async {
            self.at_rest().await;
            self.hand_over_singletons().await;
        };
        if self.timeout(time.saturating_sub(began.elapsed()), last).await.is_none() {
            tracing::warn!(node = %self.name(), ?time, "stopping actors that have not finished their work, because the drain timeout has expired: raise `drain_within` to give them more time");
        }
    }

    /// Lets the singletons that have a standby answer the calls that they have accepted, and exit.
    async fn hand_over_singletons(&self) {
        let mut singletons = self.program();
        singletons.retain(|cell| self.has_standby(&**cell));
        let ended = ends(&singletons);
        singletons.iter().for_each(|cell| cell.drain(ExitReason::Shutdown));
        ended.await;
    }

    /// Waits until no more calls come for the names and groups that this node has given up.
    pub(super) async fn peers_know(&self) {
        let Some(registry) = self.registry().filter(|_| !self.nodes().is_empty()) else { return };
        self.wait_until(KNOWN_WAIT_MAX, || registry.is_known(self)).await;
        self.timeout(LINGER, pending::<()>()).await;
    }

    /// Waits until the successors of the actors that have ended have their values. A node that has fallen silent during
    /// the shutdown may be a successor that is only paused.
    pub(super) async fn handed_on(&self, sessions_ended_before: u64) {
        let Some(registry) = self.registry() else { return };
        let (began, has_had_peers) = (Instant::now(), self.has_had_peers());
        let mut wanted_at = began;
        while has_had_peers && registry.count_values(self) > 0 && began.elapsed() < HAND_ON_WAIT_MAX
        {
            if registry.is_handing_on(self) || self.misses_node_since(sessions_ended_before) {
                wanted_at = Instant::now();
            } else if wanted_at.elapsed() >= SUCCESSOR_WAIT_MAX {
                return;
            }
            self.timeout(LOOK, pending::<()>()).await;
        }
    }

    pub(super) async fn wait_until(&self, within: Duration, holds: impl Fn() -> bool) {
        let end = Instant::now() + within;
        while !holds() && Instant::now() < end {
            self.timeout(LOOK, pending::<()>()).await;
        }
    }

    /// Waits until the program's actors have finished what they have, and what they send each other meanwhile.
    async fn at_rest(&self) {
        // Changes with each message, and with each actor that starts.
        let activity = |actors: &[Arc<dyn AnyCell>]| {
            let fills = actors.iter().map(|cell| cell.fill());
            fills.map(|fill| fill.handled + fill.len).sum::<u64>() + self.counters().read().spawned
        };
        let mut end = None;
        while end.is_none_or(|end| Instant::now() < end) {
            let actors = self.program();
            let before = activity(&actors);
            finished(&actors).await;
            // Twice at least: the reader of a session may just have let a call in.
            if end.is_some() && activity(&actors) == before {
                return;
            }
            end.get_or_insert_with(|| Instant::now() + REST_WAIT_MAX);
            self.timeout(LOOK, pending::<()>()).await;
        }
    }

    /// The actors of the program.
    fn program(&self) -> Vec<Arc<dyn AnyCell>> {
        self.actors().into_iter().filter(|cell| !self.is_service(cell)).collect()
    }
}

/// Waits until these actors have handled what is in their mailboxes, and have answered the calls among that.
async fn finished(actors: &[Arc<dyn AnyCell>]) {
    let (mark, mut dropped) = mpsc::channel(1);
    for cell in actors {
        cell.push_info(Info::new(Mark::Node(mark.clone())));
        tokio::task::coop::consume_budget().await;
    }
    drop(mark);
    dropped.recv().await;
}
