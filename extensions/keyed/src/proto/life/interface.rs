//! What the host and the state machine of a key exchange: events, their context, and actions.

use std::time::Duration;

use starlings_runtime::internal::hosting::Need;
use starlings_runtime::{AnyPid, ExitReason, NodeInstance};

use super::{Instance, RemoteInstance, Removed};
#[cfg(doc)]
use super::{Life, Stopping};
use crate::proto::wire::{Failure, Refusal};

/// What a key leaves when its shard moves on.
pub(crate) struct Released {
    /// Whether the stopping instance has become late through this move.
    pub(crate) is_newly_late: bool,
    /// The note about a late instance on an earlier host, which goes with the shard.
    pub(crate) remote: Option<Box<RemoteInstance>>,
}

/// What the host knows when it reports an event, and the outbox for the actions.
pub(crate) struct Context<H, C, G> {
    pub(crate) now: Duration,
    pub(crate) is_open: bool,
    pub(crate) is_kept: bool,
    /// Whether casts wait for the key, and no instance has them.
    pub(crate) has_backlog: bool,
    /// Whether the host has reached `max_actors`.
    pub(crate) is_full: bool,
    /// Whether the window lets an `init` run at once.
    pub(crate) is_window_free: bool,
    /// Whether the [`Stopping`] instance still accepts messages.
    pub(crate) is_settling: bool,
    /// Whether the node of the [`RemoteInstance`] instance is connected.
    pub(crate) is_connected: bool,
    pub(crate) outbox: Vec<Action<H, C, G>>,
}

/// What the host knows when it checks the [`Stopping`] instance.
pub(crate) struct Check {
    pub(crate) shutdown: Duration,
    /// The `shutdown` time, or less if the node has a deadline.
    pub(crate) patience: Duration,
    /// Set if a handler may be killed, because the host stops or the run of a resident is over.
    pub(crate) must_end_since: Option<Duration>,
    /// `false` while the node's own deadline is far away.
    pub(crate) may_kill: bool,
    pub(crate) is_terminating: bool,
    /// Whether a drain of the node waits for replies that the instance owes.
    pub(crate) is_awaited: bool,
}

/// A request for the pid of the key.
pub(crate) struct Request<C> {
    pub(crate) caller: C,
    pub(crate) need: Need,
}

pub(crate) enum Event<H, C, G> {
    /// A sender needs the pid.
    Requested(Request<C>),
    /// The key was kept, casts have arrived for it, or a connection has changed.
    Prompted,
    /// A node has connected, so an earlier failure to start may have had its cause in a partition that is over.
    Reconnected,
    /// Follows [`Action::Create`].
    Created { instance: Instance<H>, gate: Option<G>, request: Option<Request<C>> },
    /// Follows [`Action::Queue`], once the window has room.
    Admitted,
    /// `init` has succeeded.
    Started { id: u64, at: Duration },
    /// The actor is passivated, or its shard drains.
    StopRequested { patience: Duration },
    /// An instance has exited, or has failed to start.
    Ended { id: u64, end: End },
    /// Follows [`Action::Finish`], in a context that includes what the instance has left.
    Finished { failures: u32, end: End },
    /// A note about a late instance has arrived. It has no time if the instance has exited.
    Noted { on: NodeInstance, until: Option<Duration>, settling: Option<u64> },
    /// The [deadline](Life::deadline) has passed.
    Elapsed(Check),
}

#[derive(Debug)]
pub(crate) enum End {
    /// A start that fails for lack of a store does not count, so that casts outlast an outage.
    FailedStart { failure: Failure, counts: bool },
    /// A start has failed for lack of a store, but a node has connected since it began. Callers do not get that error, because
    /// the key may have run well on the other side of a partition until this host won the shard back.
    OutdatedStart,
    /// `was_used` if the instance has taken a message, and `is_young` if it has run for less than `START_PAUSE`.
    Exit { was_used: bool, is_young: bool },
    /// A resident has crashed or failed to start several times in a row, and backs off.
    Repeated { failure: Failure, was_used: bool, pause: Duration },
}

/// How an instance has exited, or has failed to start.
#[derive(Debug)]
pub(crate) struct Ending {
    pub(crate) reason: Option<ExitReason>,
    pub(crate) end: End,
    /// Whether it has completed a message.
    pub(crate) has_worked: bool,
    pub(crate) was_passivated: bool,
}

/// The instance that receives the messages of the key.
#[derive(Clone)]
pub(crate) enum Target {
    Current(AnyPid),
    /// An instance that is stopping, on this node or on an earlier host.
    Settling(AnyPid),
}

pub(crate) enum Action<H, C, G> {
    /// Send a caller the pid, or a refusal.
    Answer(C, Result<Target, Refusal>),
    /// Report that there is no room for an instance, and refuse the caller.
    RefuseAsFull(Option<C>),
    /// Create an instance with the values of the key. It needs a gate if it must wait.
    Create { failures: u32, must_wait: bool, request: Option<Request<C>> },
    /// Wait for room in the window.
    Queue,
    /// Open the gate of an instance.
    Start { id: u64, gate: G },
    /// Make the instance handle its mailbox and exit.
    Drain { pid: AnyPid, patience: Duration },
    /// Make the instance stop after its current message.
    Interrupt(AnyPid),
    /// Kill an instance that does not stop. Its exit is reported as usual.
    KillStuck(AnyPid),
    /// Kill an instance that has not passed its gate, and collect what it leaves.
    Discard(Removed<H, C, G>),
    /// Pass what an instance has left to the [heir](Life::heir), or after the shard if the instance is late.
    Collect(Removed<H, C, G>),
    /// Make senders ask again for the pid.
    Invalidate,
    /// Report [`Event::Finished`], and do what the exit has made possible for the shard and the host.
    Finish { failures: u32, end: End },
    /// Report the casts that wait for the key as dead letters, with this cause.
    DropBacklog(String),
    /// Renew the note about the late instance.
    RenewNote,
}

/// What a key adds to the counts of its shard and of its host.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Census {
    /// Current and stopping instances, and keys that are paused after a failed start.
    pub(crate) actors: usize,
    pub(crate) current: usize,
    pub(crate) stopping: usize,
    /// The stopping instances that are not late.
    pub(crate) draining: usize,
}

impl Census {
    /// Updates a sum after one of its keys has changed.
    pub(crate) const fn replace(&mut self, old: Self, new: Self) {
        self.actors = self.actors + new.actors - old.actors;
        self.current = self.current + new.current - old.current;
        self.stopping = self.stopping + new.stopping - old.stopping;
        self.draining = self.draining + new.draining - old.draining;
    }
}
