//! Keeps a node from using a database that may be the wrong one, because it is empty.

use std::fmt;

use parking_lot::Mutex;

use crate::store::{Answer, DatabaseError};

const EMPTY: &str = "the database has no data of Starlings: correct STARLINGS_STORE, restore the data, \
    or copy the data of the service's folder with STARLINGS_COPY_TO; \
    only if this is the service's first start, run `starlings attach HOST:PORT init`";

/// The extension of a node that must not use its database before that is known to exist, since any use could create it.
pub struct DatabaseGate {
    pub(crate) prepare: Box<dyn Fn(bool) -> Answer<'static, bool> + Send + Sync>,
    /// Why the gate is closed. Once open, it stays so.
    obstacle: Mutex<Option<DatabaseError>>,
}

impl DatabaseGate {
    /// `prepare` returns whether the database was new, and migrates it. It must leave a new one untouched unless its argument
    /// is `true`.
    pub fn new(prepare: impl Fn(bool) -> Answer<'static, bool> + Send + Sync + 'static) -> Self {
        let obstacle = Mutex::new(Some(DatabaseError::Misconfigured(EMPTY.to_owned())));
        Self { prepare: Box::new(prepare), obstacle }
    }

    /// Opens the gate if the database exists or may be created, and returns whether the gate is open.
    ///
    /// # Errors
    /// Those of `prepare`.
    pub async fn try_open(&self, may_create: bool) -> Result<bool, DatabaseError> {
        if self.check().is_ok() {
            return Ok(true);
        }

        let was_new = (self.prepare)(may_create).await;
        let mut obstacle = self.obstacle.lock();
        if obstacle.is_some() {
            *obstacle = match &was_new {
                Ok(true) if !may_create => Some(DatabaseError::Misconfigured(EMPTY.to_owned())),
                Ok(_) => None,
                Err(error) => Some(error.clone()),
            };
        }
        was_new.map(|_| obstacle.is_none())
    }

    pub(crate) fn open(&self) {
        *self.obstacle.lock() = None;
    }

    pub(super) fn check(&self) -> Result<(), DatabaseError> {
        self.obstacle.lock().clone().map_or(Ok(()), Err)
    }
}

impl fmt::Debug for DatabaseGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DatabaseGate").field(&self.obstacle).finish()
    }
}
