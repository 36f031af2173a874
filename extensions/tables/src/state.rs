//! Persistent actor state. An actor with a cluster name or a key has one record in its store: its state, and the instance that
//! owns the state.
//!
//! Invariant: only the owner writes the state, and it writes states in the order of its calls. No reply precedes a state
//! that was persisted before it.
//!
//! | file | holds |
//! |---|---|
//! | `record` | the interface to a store, which `in_tables` implements for the tables, and `in_database` for a [store](crate::store) |
//! | `instance` | all that is kept for one instance of an actor |
//! | `custody` | whether this node may own the states of an actor type |
//! | `takeover` | the start and the end of an instance's ownership |
//! | `input_gate` | the decisions of the input gate |
//! | `gate` | the answers to the runtime, and the checks of the owner |
//! | `output_gate` | the decisions of the output gate |
//! | `persisting` | their driver, which sends held replies |
//! | `commit`, `writer` | what an instance has asked to write, and the task that writes it |
//! | `write_queue` | the node's limit on writes in flight |
//! | `actor_tx` | transactions that include the state |
//! | `fence` | what reminders need of an instance |
//! | `fields` | the fields that other builds have stored |
//! | `states` | access from outside the actors |
//! | `rewriting` | the conversion of positional states |

mod abandoned;
mod actor_tx;
pub(crate) mod commit;
pub(crate) mod custody;
mod fence;
pub(crate) mod fields;
mod gate;
pub(crate) mod in_database;
pub(crate) mod in_tables;
mod input_gate;
pub(crate) mod instance;
mod output_gate;
mod persisting;
pub(crate) mod record;
mod rewriting;
mod states;
mod takeover;
pub(crate) mod write_queue;
mod writer;

use std::future::ready;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::durable::CxForDurable;
use starlings_runtime::{Actor, BoxFuture, Cx};

use crate::error::TableError;
pub use actor_tx::ActorTx;
use commit::StateWrite;
pub use custody::child as custody_child;
pub use fence::OwnerFence;
use instance::Instance;
pub use states::{SavedRows, SavedStates, StateHosts};

/// Keeps the state of an actor with a cluster name, a strong name or a key in the tables or in the node's
/// [store](crate::store), where the next instance of the actor finds it, on any node and after any crash.
///
/// The state has one owner: the instance that called [`saved`](SaveState::saved) last. After a partition or a pause, an
/// older instance may still be running. It exits with the reason [`REPLACED`](starlings_runtime::ExitReason::REPLACED)
/// before its next message. Calls that it has not begun fail with `NoProc`, so a `Ref` sends them to the successor, and
/// casts that it has not begun are passed on to the successor. An instance that has lost its store cannot tell whether it was
/// replaced, so it stops handling messages [after 2 s](SaveState::max_staleness).
///
/// Most programs should use [durable actors](crate::durable) instead, which need none of these methods. Use this trait if handlers must
/// be `async`, or must write rows of tables.
///
/// There are three ways to write the state. [`persist`](SaveState::persist) lets the actor continue, and holds its replies
/// until the state is durable. [`save`](SaveState::save) returns a future, so the actor can handle a failure itself.
/// [`transaction`](SaveState::transaction) writes the state together with rows of tables.
///
/// # Rules
///
/// - Give every node the same list of voters or the same database. Supervise the actor, and call `saved` only in `init`.
/// - Prefer `persist` to `save`. If you use `save`, change the actor's fields only after it has returned `Ok`.
/// - `persist` delays only replies, so await `save` before any other side effect that must follow the write.
/// - To reset a running actor, let it call `remove_saved`. A removal from outside loses the actor's concurrent changes.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("examples/persist.md"))]
pub trait SaveState {
    /// Makes this instance the owner of the state, and returns what was saved last. Call it in `init`.
    ///
    /// If the store is not available within 5 s, return the error from `init`. That is no crash: a singleton waits as a standby,
    /// and the casts for a keyed actor stay queued.
    ///
    /// A node runs a keyed actor type or a singleton only while it can own the state. It gives the type up if the other hosts
    /// keep the state in another store, if it is cut off from most of them, or if it alone has lacked the store for 10 s.
    /// After two hosts or more have crashed together, it waits 3 s for a sign of life from them in the store.
    ///
    /// When many actors load or save at once, they wait in a queue instead of failing with `Overloaded`. An actor that
    /// never saves leaves no rows when it exits.
    ///
    /// # Errors
    /// `NoTables` if the node has no store; `NoSuccessor`; `BadValue` if the state is not a `T`, in which case the state and its owner are unchanged;
    /// `WrongStore`; and the errors of a transaction.
    fn saved<T: DeserializeOwned + Send + 'static>(
        &self,
    ) -> BoxFuture<'static, Result<Option<T>, TableError>>;

    /// Saves the state. Once the future has returned `Ok`, every later instance finds this state or a later one.
    ///
    /// The state is encoded and queued by the call itself, so saves take effect in the order of the calls, whether or not
    /// their futures are awaited. While one write is in flight, only the newest waiting state is kept, and its write
    /// completes all the saves that it has superseded. Unless the actor is killed, its exit waits for its saves.
    ///
    /// Unlike `persist`, this holds no replies, so await it before you change the actor's memory. A failed save that
    /// nobody awaits is logged. A save continues through a change of the Raft leader. If it is refused, the message
    /// that was being handled is not retried on the successor, so use a call if the sender must learn of that.
    ///
    /// # Errors
    /// `Replaced` if another instance has taken the state over: this instance exits after the current handler.
    /// `BadValue` if the state could not be read back as any type that this instance has passed to `saved`. With
    /// `positional_values`, a state of another type than those is saved anyway, with a warning.
    /// `NotTakenOver` before [`SaveState::saved`], and `PersistFailed` after a failed [`SaveState::persist`]. Otherwise the
    /// errors of a transaction. A save that follows a `persist` waits for as long as that `persist` is retried.
    ///
    /// `Unknown` and `Forgotten` mean that an outage has lasted for 15 s, and that the stored state may be newer than the actor's
    /// memory. Unless the handler settles the write or saves again, the instance exits before its next message, with the reason
    /// [`NO_STORE`](starlings_runtime::ExitReason::NO_STORE). If nothing would restart it, it continues, and its node reports
    /// the error `SaveInDoubt`.
    fn save<T: Serialize + ?Sized>(&self, state: &T) -> BoxFuture<'static, Result<(), TableError>>;

    /// Saves the state in the background, and holds all later replies of this instance until the state is durable.
    ///
    /// The actor continues with its next message at once, so one write can acknowledge many calls. No caller learns of a
    /// state that could still be lost, because the replies of reads and of tasks wait too. Replies are released in order.
    /// While 1,024 replies are held, the actor begins no further message. The state is encoded and queued as by
    /// [`save`](SaveState::save), and the actor's exit waits for it in the same way.
    ///
    /// Only replies are held: casts, calls and other effects of the handler take place at once. The write begins when the actor
    /// next waits, and includes the reminders that it has set or cancelled until then, if they are in the same store.
    ///
    /// While the tables have no quorum, the write is retried until it succeeds, or until the node stops its actors or
    /// gives their type up. Calls time out meanwhile, and later saves and the actor's exit wait too.
    ///
    /// If the state cannot be stored for another reason, the instance exits after its current handler and writes nothing
    /// more. The calls whose replies waited for the state fail with `Down`. The exit reason has the kind `"PersistFailed"`, or
    /// [`REPLACED`](starlings_runtime::ExitReason::REPLACED) if the instance has lost its ownership. The casts whose changes
    /// are lost become dead letters, with the reason `NotStored`.
    ///
    /// # Errors
    /// `TooLarge`; `BadValue` if the state could not be read back as a type that this instance has passed to `saved`;
    /// `NotTakenOver` before `saved`; `CannotHoldReplies` if the actor is not written with `#[actor]`, or began a message
    /// before it called `saved`; `NoSuccessor`; and `PersistFailed` or `Replaced` after an earlier `persist` has failed.
    /// The instance exits after each of these too, since its memory differs from the stored state. Use the error to skip
    /// the rest of the handler.
    #[doc(alias("output gate", "write-behind", "group commit"))]
    fn persist<T: Serialize + DeserializeOwned>(&self, state: &T) -> Result<(), TableError> {
        let _ = state;
        Err(TableError::NoSuccessor)
    }

    /// Runs a transaction in which [`tx.save(&state)`](ActorTx::save) writes the actor's state together with rows of tables.
    ///
    /// The transaction runs after the earlier saves of this instance, and is never merged with another one. Whether or not
    /// it saves, it commits only while this instance owns the state. As with [`Tables::transaction`](crate::Tables::transaction),
    /// the closure may run several times, so change the actor's memory only after the transaction has returned `Ok`.
    /// [`ActorTx`] has an example.
    ///
    /// If the state is kept in a database, the transaction can add and cancel jobs and reminders that are kept in the same
    /// database. It fails with `OtherStore` if it uses a table.
    ///
    /// # Errors
    /// `Replaced`, `NotTakenOver`, `NoSuccessor`, `PersistFailed`, and the errors of a transaction. An unknown outcome
    /// has the same effect as that of a [`save`](SaveState::save).
    ///
    /// # Cancel safety
    /// If the future is dropped, the transaction may still be committed as a whole, but not after a later save. Its outcome
    /// counts as unknown.
    fn transaction<'a, T: Send + 'a>(
        &'a mut self,
        body: impl FnMut(&mut ActorTx<'_, '_>) -> Result<T, TableError> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, TableError>> {
        let _ = body;
        Box::pin(ready(Err(TableError::NoSuccessor)))
    }

    /// Removes the state, in order with the saves. This instance stays the owner.
    ///
    /// Saves fail with `NotTakenOver` until the actor begins its next call or cast, so that neither a timer nor `terminate` brings
    /// the data back.
    ///
    /// # Errors
    /// The same as [`SaveState::save`].
    fn remove_saved(&self) -> BoxFuture<'static, Result<(), TableError>>;

    /// Bounds how stale the answers of this instance can be, even in a partition. The default is 2 s. Call it in `init`.
    ///
    /// The instance begins a message or an event only if a quorum has confirmed it as the owner within `time`. With
    /// zero, each message waits for a confirmation of its own, so reads are linearizable if handlers use `persist` or await
    /// their saves.
    /// Without a quorum, messages wait in the mailbox and calls time out.
    ///
    /// A successful save counts as a confirmation. A longer time keeps reads available through an outage of the store, but an
    /// instance that was replaced may then answer from its old state for that long.
    fn max_staleness(&self, time: Duration) {
        let _ = time;
    }
}

impl<A: Actor> SaveState for Cx<A> {
    fn saved<T: DeserializeOwned + Send + 'static>(
        &self,
    ) -> BoxFuture<'static, Result<Option<T>, TableError>> {
        let instance =
            Instance::for_saves(self).inspect(|instance| instance.note_loaded_type::<T>());
        Box::pin(async move { instance?.take_over().await })
    }

    fn save<T: Serialize + ?Sized>(&self, state: &T) -> BoxFuture<'static, Result<(), TableError>> {
        let queued = Instance::for_saves(self)
            .and_then(|instance| instance.enqueue(StateWrite::Save(instance.encode(state)?)));
        queued.unwrap_or_else(|error| Box::pin(ready(Err(error))))
    }

    fn persist<T: Serialize + DeserializeOwned>(&self, state: &T) -> Result<(), TableError> {
        let queued = Instance::for_saves(self).and_then(|instance| {
            let state = instance.encode_strictly(state)?;
            if !instance.traits.holds_all_replies {
                return Err(TableError::CannotHoldReplies);
            }
            instance.enqueue_persisted(state)
        });
        queued.inspect_err(|error| {
            self.stop(Instance::refuse_persist(self.gate::<Instance>().as_deref(), error));
        })
    }

    fn transaction<'a, T: Send + 'a>(
        &'a mut self,
        mut body: impl FnMut(&mut ActorTx<'_, '_>) -> Result<T, TableError> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, TableError>> {
        let instance = Instance::for_saves(self);
        Box::pin(async move {
            let mut value = None;
            instance?.transaction(&mut |tx| body(tx).map(|it| value = Some(it))).await?;
            value.ok_or(TableError::Forgotten)
        })
    }

    fn remove_saved(&self) -> BoxFuture<'static, Result<(), TableError>> {
        let queued =
            Instance::for_saves(self).and_then(|instance| instance.enqueue(StateWrite::Remove));
        queued.unwrap_or_else(|error| Box::pin(ready(Err(error))))
    }

    fn max_staleness(&self, time: Duration) {
        // An actor that cannot have saved state learns that from `saved`.
        if let Ok(instance) = Instance::of(self) {
            instance.state.lock().ownership.set_max_staleness(time);
        }
    }
}
