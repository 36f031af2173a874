//! Persistent actor state. An actor with a cluster name or a key has two rows: its state, and the pid of the instance
//! that owns the state.
//!
//! Invariant: only the owner writes the state, and it writes states in the order of its calls to `save`.
//!
//! | file | holds |
//! |---|---|
//! | `instance` | all that is kept for one instance of an actor |
//! | `ownership` | the decisions of the input gate |
//! | `gate` | their driver, which checks the owner row |
//! | `writer` | the ordered, coalescing writer |
//! | `rows` | the two rows, and the transactions on them |
//! | `committing` | the wait for room, and the settling of unknown outcomes |

mod committing;
mod gate;
mod instance;
mod ownership;
mod rows;
mod writer;

use std::future::ready;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::{Actor, BoxFuture, Cx};

use crate::error::TableError;
use instance::Instance;
use writer::Change;

/// Keeps the state of an actor with a cluster name, a strong name or a key in the tables, where the next instance of the
/// actor finds it, on any node and after any crash.
///
/// The state has one owner: the instance that called [`saved`](SaveState::saved) last. After a partition or a pause, an
/// older instance may still be running. It exits with the reason [`REPLACED`](starlings_runtime::ExitReason::REPLACED)
/// before its next message. Calls that it has not begun fail with `NoProc`, so `via` repeats them at the successor, and
/// casts that it has not begun are passed on to the successor.
pub trait SaveState {
    /// Makes this instance the owner of the state, and returns what was saved last. Call it in `init`.
    ///
    /// # Errors
    /// `NoSuccessor`; `BadValue` if the state is not a `T`, in which case the state and its owner are unchanged; and the
    /// errors of a transaction.
    fn saved<T: DeserializeOwned + Send + 'static>(
        &self,
    ) -> BoxFuture<'static, Result<Option<T>, TableError>>;

    /// Saves the state. Once the future has returned `Ok`, every later instance finds this state or a later one.
    ///
    /// The state is encoded and queued by the call itself, so saves take effect in the order of the calls, whether or not
    /// their futures are awaited. While one write is in flight, only the newest waiting state is kept, and its write
    /// completes all the saves that it has superseded. Unless the actor is killed, its exit waits for its saves.
    ///
    /// # Errors
    /// `Replaced` if another instance has taken the state over: this instance exits after the current handler.
    /// `BadValue` if the state could not be read back as any type that this instance has passed to `saved`. Without
    /// `named_values`, a state of another type than those is saved anyway, with a warning.
    /// `NotTakenOver` before [`SaveState::saved`]. Otherwise the errors of a transaction. An unknown outcome is settled
    /// internally, so `Unknown` and `Forgotten` mean that the outage has lasted for 15 s; it is safe to save again.
    fn save<T: Serialize + ?Sized>(&self, state: &T) -> BoxFuture<'static, Result<(), TableError>>;

    /// Removes the state and its owner, in order with the saves. To save again, call [`SaveState::saved`] first.
    ///
    /// # Errors
    /// The same as [`SaveState::save`].
    fn remove_saved(&self) -> BoxFuture<'static, Result<(), TableError>>;

    /// Bounds how stale the answers of this instance can be, even in a partition. Call it in `init`.
    ///
    /// The instance then begins a message or an event only if a quorum has confirmed it as the owner within `time`. With
    /// zero, each message waits for a confirmation of its own, so reads are linearizable if handlers await their saves.
    /// Without a quorum, messages wait in the mailbox and calls time out.
    ///
    /// By default, an instance asks for a confirmation when its last one is 2 s old, and answers from memory if none
    /// arrives within 250 ms.
    fn max_staleness(&self, time: Duration) {
        let _ = time;
    }
}

impl<A: Actor> SaveState for Cx<A> {
    fn saved<T: DeserializeOwned + Send + 'static>(
        &self,
    ) -> BoxFuture<'static, Result<Option<T>, TableError>> {
        let instance = Instance::of(self).inspect(|instance| instance.note_loaded_type::<T>());
        Box::pin(async move { instance?.take_over().await })
    }

    fn save<T: Serialize + ?Sized>(&self, state: &T) -> BoxFuture<'static, Result<(), TableError>> {
        let queued = Instance::of(self)
            .and_then(|instance| instance.enqueue(Change::Save(instance.encode(state)?)));
        queued.unwrap_or_else(|error| Box::pin(ready(Err(error))))
    }

    fn remove_saved(&self) -> BoxFuture<'static, Result<(), TableError>> {
        let queued = Instance::of(self).and_then(|instance| instance.enqueue(Change::Remove));
        queued.unwrap_or_else(|error| Box::pin(ready(Err(error))))
    }

    fn max_staleness(&self, time: Duration) {
        // An actor that cannot have saved state learns that from `saved`.
        if let Ok(instance) = Instance::of(self) {
            instance.state.lock().ownership.set_max_staleness(time);
        }
    }
}
