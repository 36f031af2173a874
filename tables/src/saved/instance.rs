//! What is kept for one instance of an actor that uses saved state. Its gate and its writer share it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::{Actor, AnyPid, Cx, encode_kept};
use tokio::sync::Notify;

use super::ownership::Ownership;
use super::rows::ActorRows;
use super::writer::Writer;
use crate::error::TableError;
use crate::proto::row::Row;
use crate::service::Tables;
use crate::suspension::suspended;
use crate::transaction::{Encoded, check_sizes};

pub(super) struct Instance {
    pub(super) tables: Tables,
    pub(super) pid: AnyPid,
    pub(super) rows: ActorRows,
    pub(super) state: Mutex<State>,
    /// Notified when a check or the writer has finished.
    pub(super) changed: Notify,
    /// Held during each transaction, so that the instance has one in flight.
    pub(super) turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) ownership: Ownership,
    pub(super) writer: Writer,
    pub(super) has_exited: bool,
}

impl Instance {
    /// The instance that has this context.
    pub(super) fn of<A: Actor>(cx: &Cx<A>) -> Result<Arc<Self>, TableError> {
        if let Some(instance) = cx.gate() {
            return Ok(instance);
        }
        let (kind, name) = cx.lasting_name().ok_or(TableError::NoSuccessor)?;
        let pid = AnyPid::from(cx.pid());
        let instance = Self {
            tables: Tables::of(cx.node()),
            rows: ActorRows::new(&kind, &name, &pid)?,
            pid,
            state: Mutex::default(),
            changed: Notify::new(),
            turn: tokio::sync::Mutex::default(),
        };
        cx.set_gate(Arc::new(instance));
        cx.gate().ok_or(TableError::NoSuccessor)
    }

    /// Encodes a state for its row.
    pub(super) fn encode<T: Serialize + ?Sized>(&self, state: &T) -> Result<Encoded, TableError> {
        let encoded = encode_kept(state).map_err(TableError::BadValue)?;
        check_sizes(self.rows.key(), Some(&encoded))?;
        Ok(encoded)
    }

    /// Decodes the state in a row.
    pub(super) fn decode<T: DeserializeOwned>(&self, row: &Row) -> Result<T, TableError> {
        self.tables.node().read_kept(row.value(), row.form()).map_err(TableError::BadValue)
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
