//! The version of the schema, and its migrations.

use std::time::Duration;

use starlings_tables::store::DatabaseError;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::Row;

use crate::connection::{Connection, DURABLY, Failure, TIMEOUT, get, only};
use crate::settings::Settings;

/// Each script sets `starlings.meta.version` to its own number, from 1.
pub(crate) const MIGRATIONS: &[&str] = &[
    include_str!("../migrations/1.sql"),
    include_str!("../migrations/2.sql"),
    include_str!("../migrations/3.sql"),
    include_str!("../migrations/4.sql"),
    include_str!("../migrations/5.sql"),
    include_str!("../migrations/6.sql"),
];

/// The oldest schema that this build can start with.
const VERSION_MIN: usize = 4;

/// The first schema that has the rows of durable actors.
const VERSION_WITH_ROWS: usize = 6;

pub(crate) const READ_META: &str =
    "select store_id, version, oldest_client, starlings.micros() as clock from starlings.meta";

/// The number is the ASCII text "starling". Unlike the lock of a session, that of a transaction works through a pooler.
const LOCK_SCHEMA: &str = "select pg_advisory_xact_lock(8319381555733163623)";

/// How long `migrate` waits for the migration of another node.
const SCHEMA_LOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// Other statements queue behind a migration that waits for a table. The limit is far below their own ones, and below the
/// server's `deadlock_timeout`, so the migration also gives way if it takes its locks in another order than they do.
const LOCK_TIMEOUT: Duration = Duration::from_millis(200);

/// How long other statements run undisturbed between two attempts of a migration.
const RETRY_PAUSE: Duration = Duration::from_millis(800);

/// How long after it was called `migrate` still begins another attempt.
const RETRY_TIME: Duration = Duration::from_secs(20);

const FIND_META: &str =
    "select from pg_catalog.pg_tables where schemaname = 'starlings' and tablename = 'meta'";

/// Gives a copy without data, as `pg_dump --schema-only` makes it, its own identity. The index exists from version 4 on.
const ADOPT_COPY: &str = "
    insert into starlings.meta select gen_random_uuid(), 4 + count(*), 1, starlings.micros() from pg_catalog.pg_attribute
    where attrelid = 'starlings.jobs'::regclass and attname = 'parameters'
        or attrelid = 'starlings.meta'::regclass and attname = 'durable_format'
    having to_regclass('starlings.meta_has_one_row') is not null";

/// The restore of a dump adds each table's primary key only after its rows.
const FIND_UNRESTORED: &str = "
    select from pg_catalog.pg_class class join pg_catalog.pg_namespace space on space.oid = relnamespace
    where nspname = 'starlings' and relname in ('durable_rows', 'jobs', 'locks', 'queues', 'sessions', 'states')
        and not exists (select from pg_catalog.pg_index where indrelid = class.oid and indisprimary)";

/// Fails during a restore, because actors whose rows have not arrived yet would start from nothing.
pub(crate) async fn is_new(settings: &Settings) -> Result<bool, DatabaseError> {
    let mut connection = Connection::open(settings).await?;
    let is_new = connection.query(FIND_META, &[]).await?.is_empty()
        || connection.query(READ_META, &[]).await?.is_empty();

    if !connection.query(FIND_UNRESTORED, &[]).await?.is_empty() {
        let why = "a table of the schema `starlings` has no primary key, so its restore is not complete: wait for the restore, or repeat it";
        return Err(DatabaseError::Unavailable(why.to_owned()));
    }
    Ok(is_new)
}

/// Returns the `store_id`.
pub(crate) async fn migrate(settings: &Settings) -> Result<String, DatabaseError> {
    let began = Instant::now();
    let mut connection = Connection::open(settings).await?;
    let busy = || {
        DatabaseError::Unavailable(
            "another migration has been running for a minute, or the server hangs".to_owned(),
        )
    };
    let limit = |time: Duration| format!("set local lock_timeout = {}", time.as_millis());
    let begin = format!(
        "begin isolation level read committed; {}; {LOCK_SCHEMA}",
        limit(SCHEMA_LOCK_TIMEOUT)
    );
    match timeout(SCHEMA_LOCK_TIMEOUT + TIMEOUT, connection.execute(&begin))
        .await
        .map_err(|_| busy())?
    {
        Err(failure) if failure.conflict().is_some() => return Err(busy()),
        outcome => outcome?,
    }
    connection.execute(&format!("{}; savepoint attempt", limit(LOCK_TIMEOUT))).await?;
    while let Err(failure) = run_scripts(&mut connection).await {
        if failure.conflict().is_none() {
            return Err(failure.into());
        }
        // This frees the tables, but keeps the advisory lock, so other nodes do not fill the pause with their own attempts.
        connection.query("rollback to attempt", &[]).await?;
        if began.elapsed() >= RETRY_TIME {
            return Err(DatabaseError::Unavailable(format!(
                "cannot migrate the schema `starlings`, because an open transaction, a backup or a vacuum has been using its \
                tables for {RETRY_TIME:?}; nothing was changed: find it in `pg_stat_activity`, and call `migrate` again when it has ended"
            )));
        }
        sleep(RETRY_PAUSE).await;
    }
    let meta = meta_in(connection.query(READ_META, &[]).await?)?;
    check_row(&meta)?;
    connection.query(&format!("select {DURABLY}"), &[]).await?;
    connection.query("commit", &[]).await?;
    get(&meta, "store_id")
}

async fn run_scripts(connection: &mut Connection) -> Result<(), Failure> {
    let mut is_copy = false;
    let version = if connection.query(FIND_META, &[]).await?.is_empty() {
        0
    } else {
        is_copy = connection.query(READ_META, &[]).await?.is_empty();
        if is_copy {
            connection.execute(ADOPT_COPY).await?;
        }
        version_in(&meta_in(connection.query(READ_META, &[]).await?)?, "version")?
    };

    for script in MIGRATIONS.iter().skip(version) {
        connection.execute(script).await?;
    }

    if is_copy {
        connection.execute("select starlings.infer_durable_format()").await?;
    } else if (1..VERSION_WITH_ROWS).contains(&version) {
        // An earlier release has created the store, and must be able to return even if it has stored nothing yet.
        connection.execute("select starlings.raise_durable_format(1::smallint)").await?;
    }
    Ok(())
}

/// Returns the row of a statement that has read `starlings.meta`.
pub(crate) fn meta_in(rows: Vec<Row>) -> Result<Row, DatabaseError> {
    let why = "`starlings.meta` is empty: stop all nodes and restore the database's data, or call `migrate` to begin without it (for the runner, restart all nodes and run `init`)";
    only(rows).map_err(|_| DatabaseError::Misconfigured(why.to_owned()))
}

/// Refuses an older schema, and a newer one that no longer serves this build.
pub(crate) fn check_row(meta: &Row) -> Result<(), DatabaseError> {
    let (version, own) = (version_in(meta, "version")?, MIGRATIONS.len());
    let why = if version < VERSION_MIN {
        format!(
            "the schema `starlings` has version {version}, but this build needs {VERSION_MIN}: call `migrate` first, as the runner does at its start"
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
