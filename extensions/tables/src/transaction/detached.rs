//! The transactions of an actor whose state is in a database. They only collect changes, and cannot use the tables.

use super::Tx;
use super::untracked::RunningClosure;
use crate::error::{TableError, counted};
use crate::proto::wire::Group;
use crate::service::Tables;
use crate::store::{Attachment, RowChange, StateChange};
use crate::table::fetch::Source;
use crate::transaction::{TRANSACTION_BYTES_MAX, WRITES_MAX};

#[derive(Default)]
pub(crate) struct Detached {
    pub(crate) change: Option<StateChange>,
    pub(crate) attachments: Vec<Attachment>,
    pub(crate) rows: Vec<RowChange>,
    /// Set if the commit may be a repetition of the previous one, which then has the same id.
    pub(crate) id: Option<u64>,
    bytes: usize,
}

impl Tables {
    /// Runs a closure once, on an excerpt that covers no row.
    pub(crate) fn run_detached<T>(
        &self,
        body: impl FnOnce(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<(T, Detached), TableError> {
        let source = no_rows();
        let mut tx = Tx::new(self, &source);
        tx.detached = Some(Detached::default());
        let running = RunningClosure::begin();
        let outcome = body(&mut tx);
        running.finish()?;
        if !tx.missed.is_empty() || tx.has_writes() {
            return Err(TableError::OtherStore);
        }
        Ok((outcome?, tx.detached.unwrap_or_default()))
    }

    /// Tries a change without committing it, and returns the error with which the commit of an actor's state would refuse it, as far
    /// as this node can tell at once.
    pub(crate) fn rehearse(
        &self,
        change: &dyn Fn(&mut Tx<'_>) -> Result<(), TableError>,
    ) -> Result<(), TableError> {
        if let Some(database) = self.database() {
            let ((), detached) = self.run_detached(change)?;
            let is_accepted = detached.attachments.iter().all(|it| database.store.accepts(it));
            return if is_accepted { Ok(()) } else { Err(TableError::OtherStore) };
        }
        let view = self.shared().view.load_full();
        let source = view.map_or_else(no_rows, |view| Source { view, coverage: None });
        let mut tx = Tx::new(self, &source);
        change(&mut tx).or_else(|error| if tx.missed.is_empty() { Err(error) } else { Ok(()) })
    }
}

fn no_rows() -> Source {
    Source::empty_excerpt(Group { family: 0, began: 0, salt: 0 }, 0)
}

impl Tx<'_> {
    /// Adds a change of about `bytes` bytes that the node's [store](crate::store) commits together with the actor's state. This is
    /// for implementations of job stores.
    ///
    /// # Errors
    /// `OtherStore` unless this is the transaction of an actor whose state is in a database, and `TooLarge`.
    pub fn attach(&mut self, attachment: Attachment, bytes: usize) -> Result<(), TableError> {
        let detached = self.detached.as_mut().ok_or(TableError::OtherStore)?;
        TableError::check_size(counted::WRITES, detached.attachments.len() + 1, WRITES_MAX)?;
        TableError::check_size(
            counted::TRANSACTION_BYTES,
            detached.bytes + bytes,
            TRANSACTION_BYTES_MAX,
        )?;
        detached.bytes += bytes;
        detached.attachments.push(attachment);
        Ok(())
    }
}
