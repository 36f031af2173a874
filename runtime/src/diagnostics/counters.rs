//! Counts of what happened on a node, readable without locks.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::diagnostics::problems::Loss;
use crate::node::per_thread::PerThread;

/// A node's counters, which accumulate from its start.
#[derive(Debug, Default)]
pub struct Counters {
    actors: PerThread<ActorCounters>,
    refused: AtomicU64,
    undeliverable: AtomicU64,
    overflows: AtomicU64,
    given_up: AtomicU64,
    over_limit: AtomicU64,
    discarded: AtomicU64,
    /// Shared with the transport, if there is one.
    refused_connections: OnceLock<Arc<AtomicU64>>,
}

/// The counters that every actor writes.
#[derive(Debug, Default)]
struct ActorCounters {
    spawned: AtomicU64,
    exited: AtomicU64,
    messages: AtomicU64,
}

/// A snapshot of a node's [`Counters`].
///
/// They include the library's own actors. A cast from another node that finds a full mailbox is counted in both `overflows`
/// and `refused`, so do not add those two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Actors that were started, whether or not their `init` succeeded.
    pub spawned: u64,
    /// Actors that have exited.
    pub exited: u64,
    /// Casts from other nodes that could not be decoded, or arrived at a full mailbox.
    pub refused: u64,
    /// Casts from other nodes to actors that did not exist, casts that waited in vain for a connection, and
    /// [dead letters](crate::Node::dead_letters).
    pub undeliverable: u64,
    /// Messages that were handled. Each actor updates this count after every 64 messages, and when it exits.
    pub messages: u64,
    /// Messages that arrived at a full mailbox, and were refused or dropped.
    pub overflows: u64,
    /// Incoming connections that were refused, whether or not they sent any data.
    /// If it grows, something is scanning the port, or a node has a different cookie.
    pub refused_connections: u64,
    /// Calls that were skipped because their callers had stopped waiting.
    pub given_up: u64,
    /// Remote function calls, spawns, links and monitors that were refused because a peer had reached its
    /// [`PeerLimits`](crate::PeerLimits).
    /// If it grows, a peer is leaking those, or is retrying in a loop.
    pub over_limit: u64,
    /// Messages that were still in the mailbox when their actor exited. A keyed actor or a singleton passes such messages
    /// to its next instance instead.
    pub discarded: u64,
}

impl Counters {
    pub(crate) fn note_spawned(&self) {
        self.actors.here().spawned.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn note_exited(&self) {
        self.actors.here().exited.fetch_add(1, Ordering::Relaxed);
    }

    /// Only [`Node::report_problem`](crate::Node::report_problem) calls this.
    pub(super) fn note_loss(&self, loss: Loss, count: u64) {
        let counter = match loss {
            Loss::MailboxFull | Loss::Dropped => &self.overflows,
            Loss::Discarded => &self.discarded,
            Loss::NoActor | Loss::NoConnection | Loss::DeadLetter => &self.undeliverable,
            Loss::GivenUp => &self.given_up,
            // `note_refused` counts the first two, and `overflows` counts only on the node of the mailbox.
            // An unconfirmed cast may have arrived.
            Loss::BadMessage | Loss::Exiting | Loss::SendQueueFull | Loss::Unconfirmed => return,
        };
        counter.fetch_add(count, Ordering::Relaxed);
    }

    /// Counts a cast from another node that an existing actor did not accept, for any reason.
    pub(crate) fn note_refused(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn note_messages(&self, count: u64) {
        self.actors.here().messages.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the new count.
    pub(crate) fn note_over_limit(&self) -> u64 {
        self.over_limit.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Registers the counter in which the transport counts refused connections. Only the first call has an effect.
    pub(crate) fn set_refused_connections(&self, count: Arc<AtomicU64>) {
        let _ = self.refused_connections.set(count);
    }

    /// Returns a snapshot of the counters.
    #[must_use]
    pub fn read(&self) -> Counts {
        let sum = |counter: fn(&ActorCounters) -> &AtomicU64| {
            self.actors.all().map(|it| counter(it).load(Ordering::Relaxed)).sum()
        };
        // Exits are read first, so that they never exceed the spawns.
        let exited = sum(|it| &it.exited);
        Counts {
            spawned: sum(|it| &it.spawned),
            exited,
            refused: self.refused.load(Ordering::Relaxed),
            undeliverable: self.undeliverable.load(Ordering::Relaxed),
            messages: sum(|it| &it.messages),
            overflows: self.overflows.load(Ordering::Relaxed),
            given_up: self.given_up.load(Ordering::Relaxed),
            discarded: self.discarded.load(Ordering::Relaxed),
            over_limit: self.over_limit.load(Ordering::Relaxed),
            refused_connections: self
                .refused_connections
                .get()
                .map_or(0, |count| count.load(Ordering::Relaxed)),
        }
    }
}
