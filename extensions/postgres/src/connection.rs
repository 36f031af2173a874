//! One connection, and the meaning of its errors.
//!
//! A connection has no task. Whoever uses it also drives it.

use std::error::Error as _;
use std::sync::atomic::Ordering;
use std::task::{Context, Waker};
use std::time::Duration;

use starlings_runtime::BoxFuture;
use starlings_tables::TableError;
use starlings_tables::store::DatabaseError;
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout};
use tokio_postgres::config::Host;
use tokio_postgres::error::{DbError, Severity, SqlState};
use tokio_postgres::types::{FromSql, Type};
use tokio_postgres::{Client, Config, Error, Row};

use crate::parameters::Parameters;
use crate::settings::Settings;
use crate::{schema, tls};

/// How long an operation waits for a connection, and how long for its answer.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// The SQLSTATE of a statement that has missed its deadline.
pub(crate) const TOO_LATE: &str = "SL004";

/// The SQLSTATE of a statement that takes a row which is missing.
const ROW_TAKEN: &str = "SL005";

/// How long a reading of the schema's version and the server's clock is used.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// Begins each statement that has the time limit `TIMEOUT`, and tells it from those of the program.
const MARK: &str = "/* starlings */ ";

/// An expression that is true, and makes its transaction wait for the disk, whatever the server's default is. It leaves no
/// state in the session, so it works through a pooler. As a subquery in a `where`, it is evaluated even if there is no row.
pub(crate) const DURABLY: &str = "case current_setting('synchronous_commit') \
    when 'off' then set_config('synchronous_commit', 'on', true) = 'on' else true end";

/// Ends the backends of the marked statements that their clients have given up, or are about to.
///
/// The server does not notice a closed connection while a statement waits, for example for a table or for an absent standby. A
/// cancel request can crash PgBouncer 1.18, and a `statement_timeout` would cost each statement a `set local` behind a pooler.
const END_ABANDONED: &str = "
    select count(pg_terminate_backend(pid)) from pg_stat_activity
    where state = 'active' and usename = session_user and datname = current_database() and starts_with(query, $1)
        and query_start < clock_timestamp() - interval '4.5s'";

pub(crate) struct Connection {
    client: Client,
    driver: BoxFuture<'static, Result<(), Error>>,
    clock: Option<Clock>,
}

/// A reading of the server's clock, and when its answer arrived.
#[derive(Clone, Copy)]
struct Clock {
    micros: i64,
    read_at: Instant,
}

/// Why a statement has failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The server has rolled it back, and the connection still works.
    Refused(Box<DbError>),
    Other(DatabaseError),
}

impl Connection {
    /// Tries each address of each host, beginning with the one that has worked last.
    pub(crate) async fn open(settings: &Settings) -> Result<Self, DatabaseError> {
        let (hosts, first) = (&settings.hosts, settings.failed_count.load(Ordering::Relaxed));
        let (_, tls) = tls::connector(&settings.info).map_err(DatabaseError::Misconfigured)?;
        let password = settings.password().map_err(DatabaseError::Misconfigured)?;
        let late = || format!("no answer within {:?}", settings.connect_timeout);
        let mut causes = Vec::new();
        let mut is_of_settings = false;
        let rotated = hosts.iter().cycle().skip(first % hosts.len()).take(hosts.len());
        for (attempt, host) in (first..).zip(rotated) {
            let addresses = addresses_of(host, attempt / hosts.len());
            let addresses = timeout(settings.connect_timeout, addresses).await;
            let addresses = addresses.unwrap_or_else(|_| Err(std::io::Error::other(late())));
            let addresses = addresses.map_err(|error| causes.push(error.to_string()));
            for (skipped, mut config) in addresses.into_iter().flatten().enumerate() {
                if let Some(password) = &password {
                    config.password(password);
                }
                match timeout(settings.connect_timeout, config.connect(tls.clone())).await {
                    Ok(Ok((client, driver))) => {
                        let attempt = attempt + skipped * hosts.len();
                        settings.failed_count.fetch_max(attempt, Ordering::Relaxed);
                        return Ok(Self { client, driver: Box::pin(driver), clock: None });
                    }
                    Ok(Err(error)) => {
                        is_of_settings |= needs_other_settings(&error);
                        causes.push(describe(&error));
                    }
                    Err(_) => causes.push(late()),
                }
            }
            // The caller may give up before the next host has answered.
            settings.failed_count.fetch_max(attempt + 1, Ordering::Relaxed);
        }
        causes.dedup();
        let is_of_tls = |cause: &String| cause.contains("certificate") || cause.contains("TLS");
        if tls::is_verified_by_default(&settings.info) && causes.iter().any(is_of_tls) {
            causes.push(tls::REMEDY.to_owned());
        }
        let why = format!("cannot connect to {}: {}", settings.name, causes.join("; "));
        Err(if is_of_settings {
            DatabaseError::Misconfigured(why)
        } else {
            DatabaseError::Unavailable(why)
        })
    }

    /// Checks the schema and reads the server's clock, unless that was done recently.
    pub(crate) async fn refresh(&mut self, settings: &Settings) -> Result<(), DatabaseError> {
        if self.clock.is_none_or(|clock| clock.read_at.elapsed() >= REFRESH_INTERVAL) {
            let meta = schema::meta_in(self.query(schema::READ_META, &[]).await?)?;
            schema::check_row(&meta)?;
            let id: String = get(&meta, "store_id")?;
            if settings.latest_id.lock().replace(id.clone()).is_some_and(|earlier| earlier != id) {
                tracing::warn!(store = settings.name, "PostgreSQL has lost all states and jobs");
            }
            self.clock = Some(Clock { micros: get(&meta, "clock")?, read_at: Instant::now() });
        }
        Ok(())
    }

    /// Frees the backends of statements that have timed out, on any node. Needs no table, so no lock can delay it.
    pub(crate) async fn end_abandoned_statements(&mut self) -> Result<(), DatabaseError> {
        match self.query(END_ABANDONED, &[(&MARK, Type::TEXT)]).await {
            // An administrator may have revoked the right.
            Ok(_) | Err(Failure::Refused(_)) => Ok(()),
            Err(Failure::Other(error)) => Err(error),
        }
    }

    /// A time that the server's clock will have reached after this delay, in microseconds since 1970.
    pub(crate) fn server_time_after(&self, delay: Duration) -> i64 {
        let after = |clock: Clock| {
            clock.micros.saturating_add((clock.read_at.elapsed() + delay).as_micros() as i64)
        };
        self.clock.map_or(0, after)
    }

    /// The reading may have been slow to arrive, or the server's clock may have jumped.
    pub(crate) const fn forget_clock(&mut self) {
        self.clock = None;
    }

    /// Whether the server has not closed an idle connection.
    pub(crate) fn is_open(&mut self) -> bool {
        self.driver.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    /// Runs an unnamed statement in one round trip, which any connection pooler passes on.
    pub(crate) async fn query(
        &mut self,
        text: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let late =
            || DatabaseError::Unanswered(format!("PostgreSQL has not answered within {TIMEOUT:?}"));
        let text = [MARK, text].concat();
        let rows = drive(&mut self.driver, self.client.query_typed(&text, parameters));
        timeout(TIMEOUT, rows).await.map_err(|_| Failure::Other(late()))?
    }

    /// Runs several statements, without a time limit.
    pub(crate) async fn execute(&mut self, script: &str) -> Result<(), Failure> {
        drive(&mut self.driver, self.client.batch_execute(script)).await
    }
}

/// Returns a `Config` for each address of a host, because the driver would report only the error of the last address.
///
/// `round` selects the first address, so that only one login waits for an address that does not answer.
async fn addresses_of(host: &Config, round: usize) -> std::io::Result<Vec<Config>> {
    let ([Host::Tcp(name)], []) = (host.get_hosts(), host.get_hostaddrs()) else {
        return Ok(vec![host.clone()]);
    };
    let addresses = lookup_host((name.as_str(), 0)).await?;
    let mut all: Vec<_> = addresses.map(|it| host.clone().hostaddr(it.ip()).clone()).collect();
    let first = round.checked_rem(all.len()).unwrap_or(0);
    all.rotate_left(first);
    Ok(all)
}

async fn drive<T>(
    driver: &mut BoxFuture<'static, Result<(), Error>>,
    operation: impl Future<Output = Result<T, Error>>,
) -> Result<T, Failure> {
    let error = tokio::select! {
        biased;
        outcome = operation => match outcome {
            Ok(value) => return Ok(value),
            Err(error) => Some(error),
        },
        end = driver => end.err(),
    };
    // A fatal error, or one that a pooler reports in class 08, may follow the commit.
    let is_rollback =
        |error: &&DbError| error.parsed_severity() == Some(Severity::Error) && class(error) != "08";
    if let Some(refusal) = error.as_ref().and_then(Error::as_db_error).filter(is_rollback) {
        return Err(Failure::Refused(Box::new(refusal.clone())));
    }
    let why = error.as_ref().map_or_else(|| "it was closed".to_owned(), describe);
    Err(Failure::Other(DatabaseError::Unanswered(format!(
        "the connection to PostgreSQL has failed: {why}"
    ))))
}

fn class(error: &DbError) -> &str {
    error.code().code().get(..2).unwrap_or_default()
}

fn describe(error: &Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(error), _) => error.message().to_owned(),
        (None, Some(cause)) if cause.to_string().contains("does not allow writes") => {
            "the server is a read-only standby".to_owned()
        }
        (None, Some(cause)) if cause.to_string().contains("UnsupportedCertVersion") => {
            "a certificate must have X.509 version 3, and a `subjectAltName`".to_owned()
        }
        (None, Some(cause)) => cause.to_string(),
        (None, None) => error.to_string(),
    }
}

/// The driver does not expose the kinds of its own errors, and PgBouncer gives all of its errors one code.
fn needs_other_settings(error: &Error) -> bool {
    const SIGNS: [&str; 7] = [
        "authentication",
        "no such",
        "invalid configuration",
        "certificate",
        "does not support TLS",
        "password missing",
        "unsupported startup parameter",
    ];
    let text = format!("{error}: {}", describe(error));
    error.as_db_error().is_some_and(|error| ["28", "3D", "42"].contains(&class(error)))
        || (!text.contains("os error") && SIGNS.iter().any(|sign| text.contains(sign)))
}

impl Failure {
    pub(crate) fn has_code(&self, code: &str) -> bool {
        matches!(self, Self::Refused(error) if error.code().code() == code)
    }

    /// Returns the error if the statement has lost a race, has waited in vain for a row, or has missed its deadline.
    pub(crate) fn conflict(&self) -> Option<&DbError> {
        let Self::Refused(error) = self else { return None };
        let is_conflict = class(error) == "40"
            || *error.code() == SqlState::LOCK_NOT_AVAILABLE
            || self.has_code(TOO_LATE);
        is_conflict.then_some(error)
    }

    /// Whether the server may have been replaced, so that the other connections are useless too.
    pub(crate) fn suggests_failover(&self) -> bool {
        match self {
            Self::Refused(error) => is_of_standby(error),
            Self::Other(_) => true,
        }
    }
}

/// A standby refuses writes, and does not support reading unlogged tables.
fn is_of_standby(error: &DbError) -> bool {
    [SqlState::READ_ONLY_SQL_TRANSACTION, SqlState::FEATURE_NOT_SUPPORTED].contains(error.code())
}

impl From<DatabaseError> for Failure {
    fn from(error: DatabaseError) -> Self {
        Self::Other(error)
    }
}

impl From<Failure> for DatabaseError {
    fn from(failure: Failure) -> Self {
        let error = match failure {
            Failure::Refused(error) => error,
            Failure::Other(error) => return error,
        };
        let message = error.message();
        if [SqlState::UNDEFINED_TABLE, SqlState::INVALID_SCHEMA_NAME].contains(error.code()) {
            Self::Misconfigured(format!(
                "the schema `starlings` is missing: call `migrate` first; for the runner, restore the data, or restart all nodes and run `init` ({message})"
            ))
        } else if [SqlState::UNDEFINED_FUNCTION, SqlState::CASE_NOT_FOUND].contains(error.code()) {
            Self::Misconfigured(format!(
                "the schema `starlings` is too old for this operation: call `migrate` first, as the runner does at its start ({message})"
            ))
        } else if error.code().code() == ROW_TAKEN {
            Self::Rejected(|| TableError::Replaced)
        } else if *error.code() == SqlState::LOCK_NOT_AVAILABLE {
            Self::Unavailable(
                "another transaction has locked a row that the operation needs".to_owned(),
            )
        } else if is_of_standby(&error)
            || ["40", "53", "55", "57", "58", "SL"].contains(&class(&error))
        {
            // These classes are conflicts, exhausted resources and interventions of an operator.
            Self::Unavailable(format!("PostgreSQL says: {message}"))
        } else {
            Self::Misconfigured(format!("PostgreSQL says: {message}"))
        }
    }
}

/// Reads a column.
pub(crate) fn get<'a, T: FromSql<'a>>(row: &'a Row, column: &str) -> Result<T, DatabaseError> {
    row.try_get(column).map_err(|error| unexpected(&describe(&error)))
}

pub(crate) fn only(rows: Vec<Row>) -> Result<Row, DatabaseError> {
    rows.into_iter().next().ok_or_else(|| unexpected("a row is missing"))
}

pub(crate) fn unexpected(what: &str) -> DatabaseError {
    DatabaseError::Misconfigured(format!("the schema `starlings` was changed by hand: {what}"))
}
