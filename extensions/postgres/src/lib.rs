//! PostgreSQL as the store of a Starlings cluster: saved state, locks, strong names, jobs, reminders and discovery.
//!
//! ```no_run
//! use starlings::prelude::*;
//! use starlings_jobs::prelude::*;
//! use starlings_postgres::Postgres;
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let pg = Postgres::new("postgres://shop@db.internal/shop")?;
//! pg.migrate().await?;
//! let builder = Node::builder("shop@h1").listen("10.0.0.1:4040").cookie("a secret");
//! let builder = builder.store(pg.clone()).jobs_in(pg.clone());
//! let node = builder.discover_by(pg.discovery("shop")).start().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The manual's page "Postgres and Redis" is the guide. The feature `jobs`, which is on by default, adds the job store.

mod connection;
mod discovery;
#[cfg(feature = "jobs")]
mod jobs;
#[cfg(doctest)]
mod manual;
mod parameters;
mod pool;
mod schema;
mod settings;
mod store;
mod tls;

use std::fmt;
use std::sync::Arc;

use starlings_tables::store::DatabaseError;
use starlings_tables::{Lock, TableError};

pub use discovery::PostgresDiscovery;
use pool::Pool;
use settings::Settings;

/// A PostgreSQL database, of version 13 or later. It is cheap to clone, and clones share their connections.
///
/// Pass it to `store` and `jobs_in` on the node builder. It works through PgBouncer in transaction mode.
#[derive(Clone)]
#[doc(alias("PostgreSQL", "SQL", "database"))]
pub struct Postgres(Arc<Inner>);

struct Inner {
    settings: Arc<Settings>,
    pool: Pool,
    /// For the renewals of sessions.
    lease_pool: Pool,
}

/// A statement for the program's own transaction, with any driver: execute `text` with `argument` as its parameter `$1`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "a statement does nothing until it is executed"]
#[non_exhaustive]
pub struct Sql {
    /// The statement.
    pub text: &'static str,
    /// Its only parameter, of the type `text`.
    pub argument: String,
}

impl Postgres {
    /// The scripts that create and upgrade the schema `starlings`, for use with your own migration tool. Run each of them once, in
    /// order, in a transaction with a short `lock_timeout`. Later releases only append to this list.
    pub const MIGRATIONS: &[&str] = schema::MIGRATIONS;

    /// The SQLSTATE with which the statement of [`holds`](Self::holds) fails.
    pub const LOCK_LOST: &str = "SL001";

    /// Parses a URL such as `postgres://user:password@host:5432/database?sslmode=verify-full`. It does not connect yet.
    ///
    /// With several hosts, separated by commas, the first one that accepts writes is used. `sslmode`, `sslrootcert`, `sslcert` and
    /// `sslkey` are those of `psql`, with stricter rules for certificates, and `pool_size` changes the number of connections from 8.
    ///
    /// # Errors
    /// `Misconfigured` if the URL is malformed, or a certificate cannot be read. The error never contains the password.
    pub fn new(url: &str) -> Result<Self, DatabaseError> {
        let settings = Arc::new(Settings::parse(url).map_err(DatabaseError::Misconfigured)?);
        let lease_pool = Pool::new(&settings, 1, None);
        Ok(Self(Arc::new(Inner {
            pool: Pool::new(&settings, settings.pool_size, Some(&lease_pool)),
            lease_pool,
            settings,
        })))
    }

    /// Creates or upgrades the schema `starlings`, in one transaction. Every node may call this at each start, even at the same time.
    ///
    /// # Errors
    /// `Misconfigured` for a wrong password, missing rights or a schema that is too new, and `Unavailable` or `Unanswered` if the
    /// server cannot be reached or is read-only. `Unavailable` also if other transactions keep using a table that must be
    /// changed for 20 s. It is safe to call this again.
    pub async fn migrate(&self) -> Result<(), DatabaseError> {
        schema::migrate(&self.0.settings).await
    }

    /// Returns a discovery strategy for `discover_by`, through which the nodes that give the same `cluster` name find each other.
    #[must_use]
    pub fn discovery(&self, cluster: &str) -> PostgresDiscovery {
        PostgresDiscovery::new(self.clone(), cluster)
    }

    /// Returns a statement that lets a transaction commit only if no one else has acquired this lock in the meantime.
    ///
    /// If the lock is lost, the statement fails with the SQLSTATE [`LOCK_LOST`](Self::LOCK_LOST), which aborts the transaction.
    /// Otherwise no one can acquire the lock until the transaction ends, and the server ends it if it is idle for 8 s.
    ///
    /// # Errors
    /// `LockLost`, or `OtherStore` if the lock is kept in the tables.
    #[doc(alias = "fencing")]
    pub fn holds(&self, lock: &Lock) -> Result<Sql, TableError> {
        let claim = lock.claim().ok_or(TableError::OtherStore)?;
        let argument = format!("{}/{}", claim.session.cast_signed(), claim.number);
        lock.is_held()
            .then_some(Sql { text: "select starlings.holds($1)", argument })
            .ok_or(TableError::LockLost)
    }
}

impl fmt::Debug for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Postgres").field(&self.0.settings.name).finish()
    }
}
