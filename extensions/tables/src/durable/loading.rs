//! The start of a durable actor: the takeover of its record, and its conversion if it has a ledger.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::generated::Target;
use starlings_runtime::internal::durable::RefCallForDurable;
use starlings_runtime::internal::services::{Form, NodeForServices};
use starlings_runtime::{Cx, ExitReason, Node};

use super::Durable;
use super::backlog::Backlogs;
use super::conversion::OldRecord;
use super::expiry::StoreClock;
use super::in_memory::{Book, Resume, RowStorage};
use super::receiver::Receiver;
use super::record::split;
use super::upkeep::Upkeep;
use super::wire::{Request, encode};
use crate::error::TableError;
use crate::state::fields::Loaded;
use crate::state::instance::Instance;
use crate::state::write_queue::WritePermit;
use crate::store::StateKey;

/// Makes an instance the owner of its record, and returns the stored state, or else the initial one.
pub async fn load<A: Durable>(initial_state: A, cx: &mut Cx<A>) -> Result<A, ExitReason> {
    let instance = Instance::of(cx).map_err(ExitReason::error)?;
    instance.note_loaded_type::<A>();
    let initial_state = instance.encode_strictly(&{ initial_state }).map_err(ExitReason::error)?;
    let node = instance.tables.node();
    Upkeep::join(node, A::RECEIVERS);

    let decode = |bytes: &[u8],
                  form: Form|
     -> Result<(Option<Loaded<A>>, Option<OldRecord>), String> {
        let state = split(bytes, form).state;
        let state = state.map(|(bytes, form)| instance.load_fields(bytes, form, A::REMOVED_FIELDS));
        Ok((state.transpose()?, OldRecord::decode(bytes, form)?))
    };
    let loaded = instance.take_over_as(decode).await.map_err(ExitReason::error)?;
    let (stored, old) = loaded.unwrap_or_default();
    let (actor, state, unknown) = match stored {
        Some(Loaded { actor, state, unknown }) => (actor, Some(state), unknown),
        // The initial state is decoded too, so that it is the same as after a rollback.
        None => (
            node.read_kept(&initial_state.0, initial_state.1).map_err(ExitReason::error)?,
            None,
            None,
        ),
    };

    let resume = Some(resume_of(cx, &instance));
    *instance.state.lock().book() = Book {
        committed_state: state,
        initial_state,
        unknown,
        resume,
        receivers: A::RECEIVERS,
        ..Book::default()
    };
    let retention = Duration::from_secs(A::IDEMPOTENCY_SECS);
    let started = Box::pin(instance.start(old, Receiver::of::<A>(), retention)).await;
    instance.state.lock().note_error(started.as_ref().err());
    started.map(|()| actor).map_err(ExitReason::error)
}

fn resume_of<A: Durable>(cx: &Cx<A>, instance: &Instance) -> Resume {
    let (pid, node, key) = (cx.pid(), cx.node().clone(), instance.key.clone());
    Arc::new(move || {
        let message = resume_message::<A>(&node, &key);
        let pid = pid.clone();
        Box::pin(async move { pid.cast_wait(message).await.is_ok() })
    })
}

/// The message with which an instance lets itself handle what it has queued or read.
pub(super) fn resume_message<A: Durable>(node: &Node, key: &StateKey) -> A::Message {
    let own = Target::at::<A>(node, Receiver::of::<A>().address_of(key).parts());
    let (_, message, _) = A::request(own, encode(&Request::Resume).into()).into_parts();
    message
}

impl Instance {
    async fn start(
        self: &Arc<Self>,
        old: Option<OldRecord>,
        receiver: Receiver,
        retention: Duration,
    ) -> Result<(), TableError> {
        let node = self.tables.node();
        self.tables.switch_to_rows().await?;
        if let Some(old) = old {
            self.convert(old, retention).await?;
        }

        let clock = StoreClock::of(&self.tables, &self.key).await?;
        let backlogs = node.extension(Backlogs::default);
        self.state.lock().book().row_storage =
            Some(Arc::new(RowStorage { receiver, retention, clock, backlogs }));
        if self.key.kind.is_empty() {
            node.run(Arc::clone(self).drive_singleton());
        }
        Ok(())
    }

    async fn convert(&self, old: OldRecord, retention: Duration) -> Result<(), TableError> {
        let has_state = old.state.is_some();
        let permit = WritePermit::wait(&self.tables, &self.pid, 0).await?;
        let outcome =
            permit.run(old.convert(&self.tables, &self.key, &*self.record, Some(retention))).await;

        match outcome {
            Ok(()) => self.state.lock().note_stored(has_state),
            Err(TableError::Replaced) => self.state.lock().ownership.on_refused(),
            Err(_) => {}
        }
        outcome
    }
}
