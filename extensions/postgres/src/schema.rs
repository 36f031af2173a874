//! The version of the schema, and its migrations.

use starlings_tables::store::DatabaseError;
use tokio::time::timeout;
use tokio_postgres::Row;

use crate::connection::{Connection, TIMEOUT, get, only};
use crate::settings::Settings;

/// Each script sets `starlings.meta.version` to its own number, from 1.
pub(crate) const MIGRATIONS: &[&str] = &[
    include_str!("../migrations/1.sql"),
    include_str!("../migrations/2.sql"),
    include_str!("../migrations/3.sql"),
];

pub(crate) const READ_META: &str =
    "select version, oldest_client, starlings.micros() as clock from starlings.meta";

/// The number is the ASCII text "starling". Unlike the lock of a session, that of a transaction works through a pooler.
const BEGIN: &str =
    "begin isolation level read committed; select pg_advisory_xact_lock(8319381555733163623)";

const FIND_META: &str =
    "select from pg_catalog.pg_tables where schemaname = 'starlings' and tablename = 'meta'";

pub(crate) async fn migrate(settings: &Settings) -> Result<(), DatabaseError> {
    let mut connection = Connection::open(settings).await?;
    let busy = || {
        DatabaseError::Unavailable(
            "another migration has been running for a minute, or the server hangs".to_owned(),
        )
    };
    timeout(12 * TIMEOUT, connection.execute(BEGIN)).await.map_err(|_| busy())??;
    let version = if connection.query(FIND_META, &[]).await?.is_empty() {
        0
    } else {
        version_in(&only(connection.query(READ_META, &[]).await?)?, "version")?
    };
    for script in MIGRATIONS.iter().skip(version) {
        connection.execute(script).await?;
    }
    connection.refresh().await?;
    connection.query("commit", &[]).await?;
    Ok(())
}

/// Refuses an older schema, and a newer one that no longer serves this build.
pub(crate) fn check_row(meta: &Row) -> Result<(), DatabaseError> {
    let (version, own) = (version_in(meta, "version")?, MIGRATIONS.len());
    let why = if version < own {
        format!(
            "the schema `starlings` has version {version}, but this build needs {own}: call `migrate` first"
        )
    } else if own < version_in(meta, "oldest_client")? {
        format!(
            "the schema `starlings` has version {version}, which is too new for this build: upgrade this node"
        )
    } else {
        return Ok(());
    };
    Err(DatabaseError::Misconfigured(why))
}

fn version_in(meta: &Row, column: &str) -> Result<usize, DatabaseError> {
    Ok(usize::try_from(get::<i32>(meta, column)?).unwrap_or(0))
}
