//! Limits on the resources that one peer may use on this node. Each remote function call, spawned actor, link and
//! monitor holds a permit from its peer's quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::diagnostics::log_limit::LogRate;
use crate::diagnostics::problems::Problem;
use crate::node::Node;
use crate::reason::ExitReason;
use crate::remote::peer::Peer;

/// Limits on the resources that each peer may use on this node at one time. A request beyond a limit is refused with
/// `Overloaded`, and counted in `Counts::over_limit`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub struct PeerLimits {
    runs: usize,
    actors: usize,
    bonds: usize,
}

impl Default for PeerLimits {
    fn default() -> Self {
        Self { runs: 1 << 16, actors: 1 << 20, bonds: 1 << 22 }
    }
}

impl PeerLimits {
    /// Sets how many functions a peer may have running on this node, whether or not their callers still wait. The
    /// default is 65,536, the same as the default capacity of a mailbox.
    pub const fn runs(mut self, count: usize) -> Self {
        self.runs = count;
        self
    }

    /// Sets how many running actors a peer may have spawned on this node. The default is 1,048,576, which is about
    /// 1.5 GB of idle actors.
    pub const fn actors(mut self, count: usize) -> Self {
        self.actors = count;
        self
    }

    /// Sets how many links and monitors a peer may have on this node's actors, not counting those created by its
    /// spawns.
    ///
    /// The default is 4,194,304, which is four for each actor. A link or monitor beyond the limit fires immediately,
    /// with an exit reason of the kind `Overloaded`.
    pub const fn bonds(mut self, count: usize) -> Self {
        self.bonds = count;
        self
    }
}

/// The kinds of permits.
pub(crate) const RUN: u8 = 0;
pub(crate) const ACTOR: u8 = 1;
pub(crate) const BOND: u8 = 2;

/// The permits that a peer has left, by kind.
pub(super) struct Quota([AtomicUsize; 3]);

impl Default for Quota {
    /// An unlimited quota.
    fn default() -> Self {
        Self([usize::MAX; 3].map(AtomicUsize::new))
    }
}

impl Quota {
    const fn of(&self, kind: u8) -> &AtomicUsize {
        let [runs, actors, bonds] = &self.0;
        match kind {
            RUN => runs,
            ACTOR => actors,
            _ => bonds,
        }
    }
}

/// A unit of a peer's quota, which is returned on drop. The kind is part of the type, so that a bond stores only a
/// pointer.
#[derive(Debug, Default)]
pub(crate) struct Permit<const KIND: u8>(Option<Arc<Peer>>);

impl<const KIND: u8> Drop for Permit<KIND> {
    fn drop(&mut self) {
        if let Some(peer) = &self.0 {
            peer.quota.of(KIND).fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Peer {
    pub(crate) fn with_limits(mut self, PeerLimits { runs, actors, bonds }: PeerLimits) -> Self {
        self.quota = Quota([runs, actors, bonds].map(AtomicUsize::new));
        self
    }

    /// Takes a permit, if the peer has one left. The local node always gets one.
    pub(crate) fn permit<const KIND: u8>(self: &Arc<Self>) -> Option<Permit<KIND>> {
        if self.is_own() {
            return Some(Permit(None));
        }
        let take = |left: usize| left.checked_sub(1);
        self.quota.of(KIND).try_update(Ordering::Relaxed, Ordering::Relaxed, take).ok()?;
        Some(Permit(Some(Arc::clone(self))))
    }

    /// Counts and logs a refusal.
    pub(crate) fn note_over_limit(&self, node: &Node, limit: &str) {
        let refused = node.counters().note_over_limit();
        let peer = &self.instance().node;
        let problem = Problem::error("PeerLimit", peer.as_str(), &limit);
        node.report_problem(
            problem.described(
                "refused a request from a peer that has reached one of the `peer_limits`",
            ),
        );
        if let Some(line) = node.admit_log_line(LogRate::INCIDENT, "peer limit", peer.as_str()) {
            let node = node.name();
            tracing::warn!(%node, %peer, limit, refused, omitted = line.omitted, "refused a request from a peer that has reached one of the `peer_limits`");
        }
    }
}

/// The exit reason with which a link or monitor is refused. The actor itself keeps running.
pub(crate) fn too_many_bonds() -> ExitReason {
    ExitReason::custom("Overloaded", TOO_MANY_BONDS)
}

pub(crate) fn is_too_many_bonds(reason: &ExitReason) -> bool {
    reason.message() == Some(TOO_MANY_BONDS)
}

const TOO_MANY_BONDS: &str = "the actor's node takes no more links and monitors of this one";
