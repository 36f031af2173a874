//! What is kept for one instance of an actor that uses saved state. Its gate and its writer share it.

use std::any::{TypeId, type_name};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::service::{HeldReply, ReadBack};
use starlings_runtime::{Actor, AnyPid, Cx, Node};
use tokio::sync::Notify;

use super::fence::requires_confirmation;
use super::in_database::InDatabase;
use super::output::Output;
use super::ownership::{Ownership, STALENESS_DEFAULT};
use super::rows::ActorRows;
use super::writer::Writer;
use crate::database::look_for_stores;
use crate::error::TableError;
use crate::service::Tables;
use crate::store::StateKey;
use crate::suspension::suspended;
use crate::transaction::Encoded;
use crate::value::state_text;

pub(super) struct Instance {
    pub(super) tables: Tables,
    pub(super) pid: AnyPid,
    pub(super) rows: ActorRows,
    /// Set if the state is not kept in those rows.
    pub(super) in_database: Option<Box<InDatabase>>,
    /// Whether every reply of the actor passes through the output gate.
    pub(super) holds_all_replies: bool,
    pub(super) state: Mutex<State>,
    /// Notified when a check or a write has finished, when the writer task exits, and when a full output gate has room again.
    pub(super) changed: Notify,
    /// Held during each transaction, so that the instance has one in flight.
    pub(super) turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) ownership: Ownership,
    pub(super) output: Output<HeldReply>,
    pub(super) writer: Writer,
    pub(super) has_exited: bool,
    /// How often the instance has become the owner.
    pub(super) takeovers: u64,
    /// Whether it has loaded or saved a state.
    pub(super) has_stored_state: bool,
    /// The types that were passed to `saved`. The next instance will ask for the same ones.
    loaded_types: Vec<LoadedType>,
}

#[derive(Clone, Copy)]
struct LoadedType {
    id: TypeId,
    name: &'static str,
    reader: ReadBack,
    decodes: fn(&Node, &Encoded) -> bool,
}

impl Instance {
    /// The instance that has this context.
    pub(super) fn of<A: Actor>(cx: &Cx<A>) -> Result<Arc<Self>, TableError> {
        if let Some(instance) = cx.gate() {
            return Ok(instance);
        }
        let (kind, name) = cx.lasting_name().ok_or(TableError::NoSuccessor)?;
        let pid = AnyPid::from(cx.pid());
        let tables = Tables::of(cx.node());
        look_for_stores(&tables);
        let instance = Self {
            rows: ActorRows::new(&kind, &name, &pid)?,
            in_database: tables.database().map(|it| {
                Box::new(InDatabase::new(
                    it,
                    StateKey { kind, key: name },
                    cx.node().platform().random(),
                ))
            }),
            tables,
            pid,
            holds_all_replies: cx.can_hold_all_replies(),
            state: Mutex::default(),
            changed: Notify::new(),
            turn: tokio::sync::Mutex::default(),
        };
        if requires_confirmation::<A>(cx.node()) {
            instance.state.lock().ownership.set_max_staleness(STALENESS_DEFAULT);
        }
        cx.set_gate(Arc::new(instance));
        cx.gate().ok_or(TableError::NoSuccessor)
    }

    /// Notes that the actor loads its state as a `T`.
    pub(super) fn note_loaded_type<T: DeserializeOwned + 'static>(&self) {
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
    pub(super) fn encode<T: Serialize + ?Sized>(&self, state: &T) -> Result<Encoded, TableError> {
        let readers: Vec<_> = self.state.lock().loaded_types.iter().map(|it| it.reader).collect();
        if readers.is_empty() {
            return Err(TableError::NotTakenOver);
        }
        let encoded = self.tables.encode_value(state, &readers);
        encoded.map_err(|error| error.about(|| state_text(self.rows.key())))
    }

    /// Like [`Instance::encode`], but never accepts a state that the next instance could not load, or would load as
    /// another value.
    pub(super) fn encode_strictly<T: Serialize + DeserializeOwned>(
        &self,
        state: &T,
    ) -> Result<Encoded, TableError> {
        let about = |error: TableError| error.about(|| state_text(self.rows.key()));
        if self.state.lock().loaded_types.iter().any(|it| it.name == type_name::<T>()) {
            return self.tables.encode_value(state, &[ReadBack::unchanged::<T>()]).map_err(about);
        }
        let encoded = self.encode(state)?;
        let types = self.state.lock().loaded_types.clone();
        if types.iter().any(|it| (it.decodes)(self.tables.node(), &encoded)) {
            return Ok(encoded);
        }
        Err(about(TableError::BadValue(format!(
            "the value could not be read back: `{}` must be a type that the actor passes to `saved`",
            type_name::<T>()
        ))))
    }

    /// The time for [`Ownership`]. It advances while the machine is suspended.
    pub(super) fn now(&self) -> Duration {
        self.tables.driver().now() + suspended()
    }

    /// Waits until a condition on the state holds.
    pub(super) async fn until(&self, holds: impl Fn(&State) -> bool) {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if holds(&self.state.lock()) {
                return;
            }
            changed.await;
        }
    }
}
