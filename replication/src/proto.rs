//! The pure pieces of the kit, and the shape of the machines that are made of them.
//!
//! Time is an argument: the time since any fixed moment of this node, never going back. A driver hands in
//! what happens, performs the outputs, and calls again at the deadline.

pub mod batch;
pub mod directory;
pub mod facts;
pub mod feed;
pub mod holding;
pub mod key;
pub mod readers;
pub mod reading;
pub mod report;
pub mod subscriptions;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use starlings_runtime::{AnyPid, NodeInstance};

use batch::Message;
use holding::Holding;

/// The decisions of one service on one node.
pub trait Machine: Send + fmt::Debug + 'static {
    /// What it reports to its own node.
    type Event;

    /// Whether it gets [`Input::Ended`] for actors of other nodes too. Of 20,000 that end at once, each costs a lock of
    /// each such service.
    const FOLLOWS_REMOTE: bool = false;

    /// It is opened: for the first time, or again after [`Input::Leaving`].
    fn on_open(&mut self) {}

    /// Handles one input, and appends what follows from it.
    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Vec<Output<Self::Event>>);

    /// When it wants [`Input::Elapsed`] next. A moment that has passed means: as soon as possible.
    fn deadline(&self) -> Option<Duration>;

    /// Whether facts of a connected node are still on their way.
    fn lacks(&self, peer: &NodeInstance) -> bool {
        let _ = peer;
        false
    }

    /// Whether all that connected nodes had to share at first has arrived, also what `connect` does not wait for.
    fn is_ready(&self) -> bool {
        true
    }

    /// Whether nothing is left to be said after [`Input::Leaving`]. True where nobody is connected.
    fn has_left(&self) -> bool {
        true
    }

    /// Whether data would be lost that a connected node can still take, if it ended now, after [`Input::Leaving`]. Silence does
    /// not end its goodbye then.
    fn would_lose(&self) -> bool {
        false
    }

    /// Changes while nodes take what only one of them has, after [`Input::Leaving`].
    fn taken(&self) -> u64 {
        0
    }

    /// Memory that it needs no more, and that may take long to free: it is dropped while the machine is not locked.
    fn take_spent(&mut self) -> Option<Box<dyn Send>> {
        None
    }

    /// What it holds, without its name and version.
    fn holding(&self) -> Holding {
        Holding::default()
    }

    /// Whether the session with a node is needed for what the service shares with it. For this node itself: whether it
    /// has something to share.
    fn needs(&self, peer: &NodeInstance) -> bool {
        let _ = peer;
        false
    }
}

/// The machine of a service that only answers questions.
impl Machine for () {
    type Event = ();

    fn handle(&mut self, _: Duration, input: Input<'_>, outbox: &mut Vec<Output<()>>) {
        if let Input::Received { from, message } = input {
            outbox.extend(Output::unknown(from, &message));
        }
    }

    fn deadline(&self) -> Option<Duration> {
        None
    }
}

/// What happens to a machine from outside, the commands of its own node's program apart.
#[derive(Debug, Clone)]
pub enum Input<'a> {
    /// A node that runs the service too is connected, or has begun to run it.
    Up {
        /// Any pid of that node, by which others of it are made.
        home: AnyPid,
        /// The version in which it runs the service.
        version: u32,
    },
    /// That node is not connected any more, or does not run the service any more.
    Down(&'a NodeInstance),
    /// A message came in.
    Received {
        /// The life of the node that sent it.
        from: &'a NodeInstance,
        /// The message.
        message: Message<'a>,
    },
    /// What was sent to a node last was refused: it, or the way to it, has no room.
    Refused(&'a NodeInstance),
    /// An actor has ended: one of this node that [`Driver::follow`](crate::Driver::follow) was called for, or, with
    /// [`Machine::FOLLOWS_REMOTE`], any of another node.
    Ended(&'a AnyPid),
    /// This node closes the service, or shuts down in order; its sessions still stand. What is sent until
    /// [`Machine::has_left`], for a short time at most, reaches the others. If the service is opened again, an
    /// [`Input::Up`] follows for each of them.
    Leaving,
    /// The deadline has passed.
    Elapsed,
}

/// What a machine wants done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output<E> {
    /// Send this to the same service on other nodes. If one refuses, [`Input::Refused`] follows.
    Send {
        /// To at least one node.
        to: Vec<NodeInstance>,
        /// A [`batch`].
        bytes: Bytes,
    },
    /// A message has a number that this machine does not know, or did not decode.
    Refuse {
        /// Its sender.
        from: NodeInstance,
        /// Its number.
        number: u32,
        /// Whether it matters.
        is_required: bool,
        /// What is wrong with it.
        why: &'static str,
    },
    /// Report this to the own node: to tables for readers, subscribers, and what takes time to do.
    Event(E),
}

impl<E> Output<E> {
    /// The refusal of a message that a machine does not know. An optional one is skipped.
    #[must_use]
    pub fn unknown(from: &NodeInstance, message: &Message<'_>) -> Option<Self> {
        let refusal =
            || Self::refusal(from, message, "the message type is unknown to this node's release");
        message.is_required.then(refusal)
    }

    /// The refusal of a message.
    #[must_use]
    pub fn refusal(from: &NodeInstance, message: &Message<'_>, why: &'static str) -> Self {
        let (from, number, is_required) = (from.clone(), message.number, message.is_required);
        Self::Refuse { from, number, is_required, why }
    }

    /// The event, or the output as one of another machine.
    ///
    /// # Errors
    /// The output, if it is no event.
    pub fn event<F>(self) -> Result<E, Output<F>> {
        match self {
            Self::Event(event) => Ok(event),
            Self::Send { to, bytes } => Err(Output::Send { to, bytes }),
            Self::Refuse { from, number, is_required, why } => {
                Err(Output::Refuse { from, number, is_required, why })
            }
        }
    }
}
