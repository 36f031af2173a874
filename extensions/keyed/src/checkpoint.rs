//! The method with which a resident records its state on the other hosts.

use std::any::{TypeId, type_name};
use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::hosting::{CxForHosting, Encoded};
use starlings_runtime::internal::services::{NodeForServices, Problem, ReadBack, StoreError};
use starlings_runtime::{Actor, Cx, Escaped, Node, SpawnError};

use crate::host::{Receipt, Recorders};
use crate::proto::resident::NotStarted;
use crate::spec::decode;

/// The most bytes that a checkpoint may have. Every host keeps the checkpoints of all residents in memory.
const CHECKPOINT_BYTES_MAX: usize = 1 << 20;

/// Adds `checkpoint` to the context of a [resident](crate::Keyed::residents). The prelude imports this trait.
pub trait Checkpoints {
    /// Records the resident's state, so that it survives a crash, a move and the loss of this node.
    ///
    /// The state must have the type that the kind [declares](crate::Keyed::checkpoints), and at most 1 MiB. It is sent to
    /// all hosts of the kind in the background; [`Checkpoint::confirmed`] waits for that. If the resident records faster
    /// than the network carries, only its newest state is sent.
    ///
    /// The resident's next `init` gets the last state that has reached its node from
    /// [`handed_on_or_default`](Cx::handed_on_or_default). A later [`hand_on`](Cx::hand_on) takes precedence, unless this
    /// node is lost.
    ///
    /// When a partition heals, an instance that has recorded another state beats one that has not. If both have, the checkpoints of
    /// the side with fewer hosts are discarded.
    ///
    /// # Errors
    /// `NotDeclared`, `WrongType`, `TooLarge` and `BadValue`. The previous checkpoint stays, and the node reports the
    /// problem `CheckpointFailed`.
    fn checkpoint<T: Serialize + 'static>(&self, state: &T) -> Result<Checkpoint, CheckpointError>;
}

/// A checkpoint that is on its way to the other hosts. Dropping this does not cancel it.
pub struct Checkpoint(Receipt);

/// Why a checkpoint has failed. It can be the error of a remote call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum CheckpointError {
    /// The actor is no resident, or its kind declares no checkpoint.
    #[error(
        "only a resident whose kind is declared with `Keyed::residents().checkpoints::<T>()` can record a checkpoint: other actors keep their state with `hand_on`, or as durable actors"
    )]
    NotDeclared,
    /// The state does not have the type that the kind declares.
    #[error("the kind declares checkpoints of the type `{declared}`, but the state is a `{given}`")]
    WrongType {
        /// The name of the declared type.
        declared: String,
        /// The name of the state's type.
        given: String,
    },
    /// The encoded state is larger than 1 MiB.
    #[error("the state has {bytes} bytes, but the limit for a checkpoint is {bytes_max}")]
    TooLarge {
        /// The size of the encoded state in bytes.
        bytes: usize,
        /// The limit in bytes.
        bytes_max: usize,
    },
    /// The state cannot be encoded, or could not be decoded again.
    #[error("cannot encode the state for a checkpoint: {}", Escaped(.0))]
    BadValue(String),
    /// The next instance may or may not get this state.
    #[error(
        "no other host has confirmed the checkpoint in time, or one has taken the resident over"
    )]
    Unconfirmed,
}

/// The type that a kind declares for its checkpoints.
#[derive(Clone, Copy)]
pub(crate) struct StateType {
    id: TypeId,
    name: &'static str,
    read_back: ReadBack,
    try_decode: fn(&Node, &Encoded) -> Result<(), String>,
}

impl StateType {
    pub(crate) fn of<T: DeserializeOwned + 'static>() -> Self {
        Self {
            id: TypeId::of::<T>(),
            name: type_name::<T>(),
            read_back: ReadBack::of::<T>(),
            try_decode: |node, state| decode::<T>(node, state).map(drop),
        }
    }

    /// Fails if a value cannot be decoded as this type.
    pub(crate) fn check(&self, node: &Node, state: &Encoded) -> Result<(), SpawnError> {
        let refuse = |why| NotStarted::BadCheckpoint { type_name: self.name, why }.into();
        (self.try_decode)(node, state).map_err(refuse)
    }

    /// Refuses a state that cannot be read back, because the resident could never start from it.
    fn encode<T: Serialize + 'static>(
        &self,
        node: &Node,
        state: &T,
    ) -> Result<Encoded, CheckpointError> {
        if TypeId::of::<T>() != self.id {
            let (declared, given) = (self.name.to_owned(), type_name::<T>().to_owned());
            return Err(CheckpointError::WrongType { declared, given });
        }

        let bytes_max = CHECKPOINT_BYTES_MAX;
        match node.encode_stored(state, bytes_max, &[self.read_back]) {
            Ok((bytes, form)) => Ok(Encoded { form, bytes: bytes.into_boxed_slice().into() }),
            Err(StoreError::BadValue(why)) => Err(CheckpointError::BadValue(why)),
            Err(StoreError::TooLarge { bytes }) => {
                Err(CheckpointError::TooLarge { bytes, bytes_max })
            }
        }
    }
}

impl<A: Actor> Checkpoints for Cx<A> {
    fn checkpoint<T: Serialize + 'static>(&self, state: &T) -> Result<Checkpoint, CheckpointError> {
        let node = self.node();
        let record = || {
            let recorder = self.lasting_name().and_then(|name| Recorders::of(node).get(&name));
            let recorder = recorder.ok_or(CheckpointError::NotDeclared)?;
            let state = recorder.state_type().encode(node, state)?;
            Ok(Checkpoint(recorder.record(state)))
        };

        record().inspect_err(|error| {
            let id = self.lasting_name().map(|(_, id)| id);
            report_failure(node, type_name::<A>(), id.as_deref(), error);
        })
    }
}

/// A resident that records from a timer has nobody to whom it could return the error.
pub(crate) fn report_failure(node: &Node, about: &str, id: Option<&str>, error: &dyn fmt::Display) {
    // The id comes last, because a long text is truncated.
    let why = match id {
        Some(id) => format!("{error} (id {id:?})"),
        None => error.to_string(),
    };
    let problem = Problem::error("CheckpointFailed", about, &why);
    node.report_problem(problem.described("a checkpoint was not recorded"));
}

impl Checkpoint {
    /// Waits until all connected hosts have the checkpoint, or two hosts if the others do not answer within a second.
    ///
    /// This is not consensus. It succeeds on a host that is alone, and so on the smaller side of a partition.
    /// While only the link between two hosts is cut, both may take a shard that is free or has no checkpoint yet. One of them
    /// gives way after about two seconds, and the checkpoints that it has confirmed meanwhile are discarded.
    ///
    /// # Errors
    /// `Unconfirmed` after 4 s, or if another host is known to have taken the resident over.
    pub async fn confirmed(self) -> Result<(), CheckpointError> {
        if self.0.await_confirmation().await { Ok(()) } else { Err(CheckpointError::Unconfirmed) }
    }
}

impl fmt::Debug for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Checkpoint")
    }
}
