//! What is kept for one instance of an actor that uses saved state. Its gate and its writer share it.

use std::any::{TypeId, type_name};
use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::durable::{CxForDurable, HeldReply, refuse_commit};
use starlings_runtime::internal::hosting::CxForHosting;
use starlings_runtime::internal::services::{NodeForServices, ReadBack};
use starlings_runtime::{Actor, AnyPid, Cx, ExitReason, Node};
use tokio::sync::Notify;

use super::commit::StateWrite;
use super::custody::{Custody, SavedType};
use super::in_database::InDatabase;
use super::in_tables::{InTables, row_key};
use super::input_gate::Ownership;
use super::output_gate::Output;
use super::record::Record;
use super::writer::{Writer, is_outage};
use crate::database::look_for_stores;
use crate::durable::Book;
use crate::error::TableError;
use crate::lock::suspension::suspended;
use crate::service::Tables;
use crate::store::StateKey;
use crate::transaction::{Encoded, check_sizes};
use crate::value::state_text;

pub(crate) struct Instance {
    pub(crate) tables: Tables,
    pub(crate) pid: AnyPid,
    pub(crate) key: StateKey,
    pub(crate) record: Box<dyn Record>,
    /// Not set if no other node can take the actor over.
    pub(super) custody: Option<Arc<Custody>>,
    pub(crate) traits: Traits,
    pub(crate) state: Mutex<State>,
    /// Notified when a check or a write has finished, when the writer task exits, and when a full output gate has room again.
    pub(crate) changed: Notify,
    /// Held during each takeover and commit, so that the instance has one in flight.
    pub(crate) write_lock: tokio::sync::Mutex<()>,
}

/// What an instance needs to know of its actor.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Traits {
    /// Whether every reply of the actor passes through the output gate.
    pub(super) holds_all_replies: bool,
    pub(super) will_be_restarted: bool,
    pub(crate) is_durable: bool,
    /// Whether its node is one of the hosts among which it moves.
    is_on_a_host: bool,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) ownership: Ownership,
    pub(crate) output: Output<HeldReply>,
    pub(super) writer: Writer,
    pub(crate) has_exited: bool,
    /// How often the instance has become the owner.
    pub(super) takeovers: u64,
    /// Whether there is a state, according to its latest takeover or write.
    pub(super) has_stored_state: bool,
    /// Whether it has called `remove_saved`, and has begun no call or cast since.
    pub(super) has_removed_state: bool,
    /// The method of the cast that is being handled, until its handler calls `persist`.
    pub(crate) cast: Option<&'static str>,
    /// Set while the stored state may be newer than the actor's memory.
    pub(super) doubt: Option<Doubt>,
    /// The reason to exit with, if the current handler passes on the error of an outage.
    pub(super) outage: Option<Box<ExitReason>>,
    /// Set for a durable actor.
    pub(crate) durable: Option<Box<Book>>,
    /// The types that were passed to `saved`. The next instance will ask for the same ones.
    loaded_types: Vec<LoadedType>,
}

/// The outcome of a write is unknown. The flag is set if the actor settles that write itself.
pub(super) type Doubt = Arc<AtomicBool>;

#[derive(Clone, Copy)]
struct LoadedType {
    id: TypeId,
    name: &'static str,
    reader: ReadBack,
    decodes: fn(&Node, &Encoded) -> bool,
}

impl State {
    /// Notes the outcome of a commit, before the actor learns of it.
    pub(super) fn note_outcome(
        &mut self,
        write: Option<&StateWrite>,
        outcome: &mut Result<(), TableError>,
    ) {
        self.note_error(outcome.as_ref().err());
        let Some(write) = write else { return };

        let is_save = matches!(write, StateWrite::Save(_));
        match outcome {
            Ok(()) => self.note_stored(is_save),
            Err(error) => {
                if !is_save {
                    self.has_removed_state = false;
                }
                self.note_doubt(error);
            }
        }
    }

    pub(crate) fn note_stored(&mut self, has_state: bool) {
        self.has_stored_state = has_state;
        self.doubt = None;
    }

    /// Notes that a write has failed, if it may have been applied nevertheless.
    pub(super) fn note_doubt(&mut self, error: &mut TableError) {
        if error.is_retry_safe() {
            return;
        }

        let doubt = self.doubt.insert(Doubt::default());
        if let TableError::Unknown(write) = error {
            write.is_settled = Some(Arc::clone(doubt));
        }
    }

    /// Remembers whether the latest operation has failed because of an outage.
    pub(crate) fn note_error(&mut self, error: Option<&TableError>) {
        self.outage = match error {
            Some(error) if is_outage(error) => Some(Box::new(no_store(error))),
            Some(_) | None => None,
        };
    }
}

/// The record with this key, as the instance with this pid uses it.
pub(crate) fn record_of(
    tables: &Tables,
    key: &StateKey,
    pid: &AnyPid,
) -> Result<Box<dyn Record>, TableError> {
    Ok(match tables.database() {
        Some(database) => Box::new(InDatabase::new(tables, database, key.clone())),
        None => Box::new(InTables::new(tables.clone(), row_key(&key.kind, &key.key), pid)?),
    })
}

pub(super) fn no_store(why: &dyn Display) -> ExitReason {
    ExitReason::custom(ExitReason::NO_STORE, why)
}

impl Instance {
    /// Returns the instance that has this context. The first call creates it, and makes it the actor's gate.
    pub(crate) fn of<A: Actor>(cx: &Cx<A>) -> Result<Arc<Self>, TableError> {
        if let Some(instance) = cx.gate() {
            return Ok(instance);
        }

        let traits = Traits {
            holds_all_replies: cx.can_hold_all_replies(),
            will_be_restarted: cx.will_be_restarted(),
            is_durable: A::TYPE_FLAGS.is_durable,
            is_on_a_host: cx.will_be_restarted() && !cx.has_remote_parent(),
        };
        cx.set_gate(Self::new(cx.node(), cx.pid().any(), cx.lasting_name(), traits)?);
        cx.gate().ok_or(TableError::NoSuccessor)
    }

    /// The same, for a write that would bypass the commits of a durable actor.
    pub(super) fn for_saves<A: Actor>(cx: &Cx<A>) -> Result<Arc<Self>, TableError> {
        if const { !A::TYPE_FLAGS.is_durable } {
            return Self::of(cx);
        }

        let why = "a durable actor must not load or save its state itself: change `self`, or call `clear_state`";
        refuse_commit(&why);
        Err(TableError::BadValue(why.to_owned()))
    }

    fn new(
        node: &Node,
        pid: &AnyPid,
        name: Option<(Arc<str>, Arc<str>)>,
        traits: Traits,
    ) -> Result<Arc<Self>, TableError> {
        let (kind, key) = name.ok_or(TableError::NoSuccessor)?;
        check_sizes(&row_key(&kind, &key), None)?;
        let key = StateKey { kind, key };

        let tables = Tables::of(node);
        look_for_stores(&tables);
        let record = record_of(&tables, &key, pid)?;
        let custody = if node.has_transport() && traits.is_on_a_host {
            Some(Custody::of(node, SavedType::of(&key)))
        } else {
            None
        };

        Ok(Arc::new(Self {
            tables,
            pid: pid.clone(),
            key,
            record,
            custody,
            traits,
            state: Mutex::default(),
            changed: Notify::new(),
            write_lock: tokio::sync::Mutex::default(),
        }))
    }

    /// Returns an error if this node has lost *custody* of the actor's type, which is the right to own its saved state.
    pub(super) fn custody_error(&self) -> Option<TableError> {
        self.custody.as_ref()?.error()
    }

    /// Adds the actor's kind and key to an error.
    pub(super) fn about(&self, error: TableError) -> TableError {
        error.about(|| state_text(&row_key(&self.key.kind, &self.key.key)))
    }

    /// Notes that the actor loads its state as a `T`.
    pub(crate) fn note_loaded_type<T: DeserializeOwned + 'static>(&self) {
        let types = &mut self.state.lock().loaded_types;
        if types.iter().all(|known| known.id != TypeId::of::<T>()) {
            types.push(LoadedType {
                id: TypeId::of::<T>(),
                name: type_name::<T>(),
                reader: ReadBack::of::<T>(),
                decodes: |node, (bytes, form)| node.read_kept::<T>(bytes, *form).is_ok(),
            });
        }
    }

    /// Encodes a state for its row, so that it can be read as one of the types that the actor loads.
    pub(crate) fn encode<T: Serialize + ?Sized>(&self, state: &T) -> Result<Encoded, TableError> {
        let readers: Vec<_> =
            self.state.lock().loaded_types.iter().map(|loaded| loaded.reader).collect();
        if readers.is_empty() {
            return Err(TableError::NotTakenOver);
        }

        let encoded = self.tables.encode_value(state, &readers);
        encoded.map_err(|error| self.about(error))
    }

    /// Like [`Instance::encode`], but never accepts a state that the next instance could not load, or would load as
    /// another value.
    pub(crate) fn encode_strictly<T: Serialize + DeserializeOwned>(
        &self,
        state: &T,
    ) -> Result<Encoded, TableError> {
        let is_loaded_type =
            self.state.lock().loaded_types.iter().any(|loaded| loaded.name == type_name::<T>());
        if is_loaded_type {
            let encoded = self.tables.encode_value(state, &[ReadBack::unchanged::<T>()]);
            return encoded.map_err(|error| self.about(error));
        }

        let encoded = self.encode(state)?;
        // The list is copied, because the program's `Deserialize` must not run under the lock.
        let types = self.state.lock().loaded_types.clone();
        if types.iter().any(|loaded| (loaded.decodes)(self.tables.node(), &encoded)) {
            return Ok(encoded);
        }

        Err(self.about(TableError::BadValue(format!(
            "the value could not be read back: `{}` must be a type that the actor passes to `saved`",
            type_name::<T>()
        ))))
    }

    /// The time for [`Ownership`]. It advances while the machine is suspended.
    pub(crate) fn now(&self) -> Duration {
        self.tables.driver().now() + suspended()
    }

    /// Waits until a condition on the state holds.
    pub(crate) async fn until(&self, holds: impl Fn(&State) -> bool) {
        loop {
            // Registered before the check, so that no notification is missed.
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if holds(&self.state.lock()) {
                return;
            }
            changed.await;
        }
    }
}
