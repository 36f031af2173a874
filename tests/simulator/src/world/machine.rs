//! What the world runs: a state machine with inputs, outputs and one deadline.

use std::fmt::Debug;
use std::time::Duration;

use starlings_runtime::NodeInstance;

/// The pure core of one node, as the world sees it.
///
/// Time is the virtual time since the world began; it is the same on all nodes and never goes back.
pub trait Machine: Sized {
    /// A message to other nodes.
    type Message: Clone + Debug;
    /// A command from the node's user.
    type Command: Clone + Debug;
    /// An event for the node's user.
    type Event: Clone + Debug;

    /// Creates a node with no state. `seed` differs for each node and each incarnation.
    fn new(me: NodeInstance, seed: u64) -> Self;

    /// Restarts a node after a crash, with the disk that its previous incarnation left.
    fn recover(me: NodeInstance, seed: u64, before: Self) -> Self {
        drop(before);
        Self::new(me, seed)
    }

    /// Handles one input, and appends the resulting outputs.
    fn handle(&mut self, now: Duration, input: InputOf<Self>, outputs: &mut Vec<OutputOf<Self>>);

    /// When the machine next needs [`Input::Elapsed`].
    fn deadline(&self) -> Option<Duration>;

    /// Describes the state, for a failure report.
    fn dump(&self) -> String;
}

/// The inputs of machine `M`.
pub type InputOf<M> = Input<<M as Machine>::Command, <M as Machine>::Message>;

/// The outputs of machine `M`.
pub type OutputOf<M> = Output<<M as Machine>::Message, <M as Machine>::Event>;

/// An input to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input<C, M> {
    /// A command from the node's user.
    Command(C),
    /// A message has arrived.
    Received {
        /// The incarnation of the node that sent it.
        from: NodeInstance,
        /// The message.
        message: M,
    },
    /// A session with this incarnation of a node has opened.
    NodeUp(NodeInstance),
    /// The session with this incarnation has closed.
    NodeDown(NodeInstance),
    /// The deadline has passed.
    Elapsed,
}

/// An output of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output<M, E> {
    /// Sends a message to an incarnation of another node.
    Send {
        /// The receiver.
        to: NodeInstance,
        /// The message.
        message: M,
    },
    /// Reports an event to the node's user.
    Event(E),
}
