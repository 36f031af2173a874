//! How an instance becomes the owner of its state, and how it gives up a record without one.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use starlings_runtime::internal::hosting::NodeForHosting;
use starlings_runtime::internal::services::Form;

use super::fields;
use super::instance::Instance;
use super::record::Decode;
use super::write_queue::WritePermit;
use crate::durable::record::has_ledger;
use crate::error::TableError;

impl Instance {
    /// Makes this instance the owner, after its earlier writes, and returns the state.
    ///
    /// This runs in the caller's task: an instance that is killed meanwhile must not go on to take the state from its
    /// successor.
    pub(crate) async fn take_over<T: DeserializeOwned + Send>(
        &self,
    ) -> Result<Option<T>, TableError> {
        let why = "it has the outbox of a durable actor, so the actor must keep `durable = Strict`";
        let decode = |bytes: &[u8], form| match has_ledger(form) {
            true => Err(why.to_owned()),
            false => fields::open(self.tables.node(), bytes, form).map(|opened| opened.value),
        };
        self.take_over_as(decode).await
    }

    /// The same, with the caller's decoder.
    pub(crate) async fn take_over_as<T: Send>(
        &self,
        decode: impl Fn(&[u8], Form) -> Result<T, String> + Send + Sync,
    ) -> Result<Option<T>, TableError> {
        let mut state = None;
        let decode: Decode<'_> = &mut |bytes, form| {
            state = Some(decode(bytes, form).map_err(|why| self.about(TableError::BadValue(why)))?);
            Ok(())
        };
        let has_state = self.take_over_with(decode).await;
        self.state.lock().note_error(has_state.as_ref().err());
        has_state.map(|has_state| state.filter(|_| has_state))
    }

    /// Returns whether there is a state, which is then the last one that was passed to `decode`.
    async fn take_over_with(&self, decode: Decode<'_>) -> Result<bool, TableError> {
        self.flushed().await;
        let _writing = self.write_lock.lock().await;
        if let Some(custody) = &self.custody {
            custody.admit(&self.tables, &self.pid).await?;
        }
        let permit = WritePermit::wait(&self.tables, &self.pid, 0).await?;
        if self.state.lock().has_exited {
            return Err(TableError::NoProc);
        }
        if self.tables.node().has_lost_conflict(&self.pid) {
            self.state.lock().ownership.on_refused();
            return Err(TableError::Replaced);
        }
        let sent_at = self.now();
        let has_state = permit.run(self.record.take_over(decode)).await?;
        let mut own = self.state.lock();
        own.ownership.on_taken_over(sent_at);
        own.takeovers += 1;
        own.has_stored_state = has_state;
        own.has_removed_state = false;
        own.doubt = None;
        Ok(has_state)
    }

    /// Removes the record of an instance that has exited without a state, so that a key that was only read leaves
    /// nothing behind. If that fails, the next instance of the key does it.
    pub(super) async fn remove_empty_record(self: Arc<Self>) {
        self.flushed().await;
        if self.remove_if_empty().await.is_ok() && self.traits.is_durable {
            Box::pin(self.remove_marker()).await;
        }
    }

    async fn remove_if_empty(&self) -> Result<(), TableError> {
        let _writing = self.write_lock.lock().await;
        let has_state = self.state.lock().has_stored_state;
        if !self.record.may_be_empty(has_state) {
            return Ok(());
        }

        let permit = WritePermit::wait(&self.tables, &self.pid, 0).await?;
        permit.run(self.record.remove_if_empty()).await
    }
}
