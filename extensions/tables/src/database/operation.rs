//! One operation on a [`Store`](crate::store::Store), which may consist of several requests.

use starlings_runtime::Node;
use starlings_runtime::internal::services::NodeForServices;

use super::{Database, Purpose};
use crate::error::TableError;
use crate::retries::{Retries, Setback};
use crate::store::{Answer, DatabaseError, Loaded, StateKey, StateWrite};

pub(crate) struct Operation<'a> {
    database: &'a Database,
    retries: Retries,
}

/// The outcome of a request that was sent until the database answered it.
struct Answered<T> {
    value: T,
    /// Whether an earlier attempt may have been applied.
    is_in_doubt: bool,
}

impl Database {
    pub(crate) fn begin(&self) -> Operation<'_> {
        Operation { database: self, retries: Retries::begin() }
    }
}

impl Operation<'_> {
    /// Repeats a request until the database answers. `unanswered` is what a missing answer means.
    async fn repeat<'r, T>(
        &mut self,
        purpose: Purpose,
        unanswered: Setback,
        mut request: impl FnMut() -> Answer<'r, T>,
    ) -> Result<Answered<T>, TableError> {
        let mut setback = Setback::Unavailable;
        loop {
            let error = match self.database.once(purpose, request()).await {
                Ok(value) => {
                    return Ok(Answered { value, is_in_doubt: setback == Setback::InDoubt });
                }
                Err(error) => error,
            };
            if matches!(error, DatabaseError::Unanswered(_)) {
                setback = unanswered;
            }
            let may_pass =
                matches!(error, DatabaseError::Unanswered(_) | DatabaseError::Unavailable(_));
            if !(may_pass && self.retries.allow_another(setback).await) {
                let is_in_doubt = setback == Setback::InDoubt;
                return Err(if is_in_doubt {
                    TableError::Forgotten
                } else {
                    error.into_read_error()
                });
            }
        }
    }

    /// Repeats a request that leaves no doubt.
    pub(crate) async fn insist<'r, T>(
        &mut self,
        purpose: Purpose,
        request: impl FnMut() -> Answer<'r, T>,
    ) -> Result<T, TableError> {
        Ok(self.repeat(purpose, Setback::Unavailable, request).await?.value)
    }

    pub(crate) async fn load(&mut self, key: &StateKey) -> Result<Loaded, TableError> {
        let store = &*self.database.store;
        self.insist(Purpose::Read, || store.load(key)).await
    }

    /// Offers a new owner in place of `before`. Returns that owner and the stored state, which has it unless another has won.
    pub(crate) async fn try_take_over(
        &mut self,
        node: &Node,
        key: &StateKey,
        before: Option<u64>,
    ) -> Result<(u64, Loaded), TableError> {
        let store = &*self.database.store;
        let attempt = self.insist(Purpose::Takeover, || {
            let owner = node.platform().random();
            Box::pin(async move { Ok((owner, store.take_over(key, before, owner).await?)) })
        });
        attempt.await
    }

    /// Repeats a write until its outcome is known.
    pub(crate) async fn write(&mut self, write: &StateWrite) -> Result<(), TableError> {
        let store = &*self.database.store;
        match self.repeat(Purpose::Write, Setback::InDoubt, || store.write(write)).await? {
            Answered { value: Some(owner), .. } if owner == write.owner => Ok(()),
            // An earlier attempt may have been applied before the owner changed.
            Answered { is_in_doubt: true, .. } => Err(TableError::Forgotten),
            Answered { is_in_doubt: false, .. } => Err(TableError::Replaced),
        }
    }
}
