//! One multiplexed connection, which is opened when it is needed, and dropped when it has failed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, ErrorKind, FromRedisValue, RedisError, RedisResult,
    ScriptInvocation,
};
use starlings_tables::TableError;
use starlings_tables::store::DatabaseError;
use tokio::task::JoinError;
use tokio::time::{Instant, timeout};

use crate::server::{Need, Server};
use crate::settings::Settings;

/// How long an operation waits for a connection, and how long for its answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long the settings of the server are trusted before they are read again.
const SETTINGS_TIME: Duration = Duration::from_secs(1);

/// The codes of the errors that only another setting cures. The last three are those of the scripts.
const MISCONFIGURED_CODES: [&str; 7] =
    ["NOAUTH", "WRONGPASS", "NOPERM", "WRONGTYPE", "FORMAT", "EMPTIED", "REPLICAS"];

/// Parts of the texts of such errors that have no code of their own.
const MISCONFIGURED_TEXTS: [&str; 6] =
    ["ertificate", "DB index", "unknown command", "ACL", "can't access", "can't run"];

pub(crate) struct Link {
    settings: Arc<Settings>,
    current: Mutex<Option<Arc<Connected>>>,
    /// Locked while a task connects or reads the server's settings, so that only one task does.
    connecting: tokio::sync::Mutex<ServerHistory>,
}

/// What [`Server::note_history`] needs from earlier readings of the settings.
#[derive(Default)]
struct ServerHistory {
    /// Whether `appendonly` may have been off. `None` until the server has been asked.
    append_only_was_off: Option<bool>,
}

/// A connection never reconnects by itself, so it belongs to one run of one server.
pub(crate) struct Connected {
    pub(crate) connection: MultiplexedConnection,
    pub(crate) server: Server,
    checked_at: Instant,
}

impl Link {
    pub(crate) fn new(settings: &Arc<Settings>) -> Arc<Self> {
        Arc::new(Self {
            settings: Arc::clone(settings),
            current: Mutex::default(),
            connecting: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.settings.name
    }

    /// Runs a script, if the server's settings meet the need.
    pub(crate) async fn run<'s, T: FromRedisValue>(
        self: &Arc<Self>,
        need: Need,
        script: impl FnOnce(&Server) -> ScriptInvocation<'s>,
    ) -> Result<T, DatabaseError> {
        let connected = self.checked(need).await?;
        let (invocation, mut connection) =
            (script(&connected.server), connected.connection.clone());
        self.answer(&connected, invocation.invoke_async(&mut connection)).await
    }

    /// Returns the connection, if the server's settings meet the need.
    pub(crate) async fn checked(
        self: &Arc<Self>,
        need: Need,
    ) -> Result<Arc<Connected>, DatabaseError> {
        let name = self.name();
        let connected = match self.fresh() {
            Some(connected) => connected,
            // In a task, so that a caller that stops polling does not keep the lock.
            None => {
                let link = Arc::clone(self);
                let late = || {
                    DatabaseError::Unavailable(format!(
                        "cannot connect to {name}: no answer within {TIMEOUT:?}"
                    ))
                };
                let connecting =
                    tokio::spawn(async move { timeout(TIMEOUT, link.connected()).await });
                // rustls panics if the program enables two crypto providers, and installs neither as the default.
                let failed = |error: JoinError| {
                    let why = format!("cannot connect to {name}: {error}");
                    if error.is_panic() {
                        DatabaseError::Misconfigured(why)
                    } else {
                        DatabaseError::Unavailable(why)
                    }
                };
                connecting.await.map_err(failed)?.map_err(|_| late())??
            }
        };
        // After a failover, the same address leads to another server.
        connected.server.check(name, need).inspect_err(|error| {
            if matches!(error, DatabaseError::Unavailable(_)) {
                self.forget(&connected);
            }
        })?;
        Ok(connected)
    }

    /// Waits for the answer to a request on this connection.
    pub(crate) async fn answer<T>(
        &self,
        connected: &Arc<Connected>,
        request: impl Future<Output = RedisResult<T>>,
    ) -> Result<T, DatabaseError> {
        let name = self.name();
        let why = match timeout(TIMEOUT, request).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) if error.code().is_some() => return Err(self.refusal(&error)),
            Ok(Err(error)) => format!("the connection to {name} has failed: {error}"),
            Err(_) => format!("{name} has not answered within {TIMEOUT:?}"),
        };
        self.forget(connected);
        Err(DatabaseError::Unanswered(why))
    }

    fn forget(&self, connected: &Arc<Connected>) {
        self.current.lock().take_if(|current| Arc::ptr_eq(current, connected));
    }

    fn fresh(&self) -> Option<Arc<Connected>> {
        self.current.lock().clone().filter(|it| it.checked_at.elapsed() < SETTINGS_TIME)
    }

    async fn connected(&self) -> Result<Arc<Connected>, DatabaseError> {
        let mut history = self.connecting.lock().await;
        if let Some(connected) = self.fresh() {
            return Ok(connected);
        }
        // Taken out, so that a connection that hangs is not used again.
        let earlier = self.current.lock().take();
        let checked = match earlier {
            Some(it) => inspect(it.connection.clone(), it.server.has_waitaof).await.ok(),
            None => None,
        };
        let mut connected = match checked {
            Some(connected) => connected,
            None => {
                let client = self.settings.client().map_err(DatabaseError::Misconfigured)?;
                connect(&client, &mut history).await.map_err(|error| self.refusal(&error))?
            }
        };
        connected.server.note_history(history.append_only_was_off.get_or_insert(true));
        Ok(Arc::clone(self.current.lock().insert(Arc::new(connected))))
    }

    /// The error of an operation that the server has not carried out.
    pub(crate) fn refusal(&self, error: &RedisError) -> DatabaseError {
        if error.code() == Some("TAKEN") {
            return DatabaseError::Rejected(|| TableError::Replaced);
        }

        let why = format!("{}: {error}", self.name());
        let kinds = [ErrorKind::AuthenticationFailed, ErrorKind::InvalidClientConfig];
        let is_of_settings = kinds.contains(&error.kind())
            || error.code().is_some_and(|code| MISCONFIGURED_CODES.contains(&code))
            || MISCONFIGURED_TEXTS.iter().any(|text| why.contains(text));
        // A server at its limit of clients refuses the login.
        if is_of_settings && !why.contains("max number of clients") {
            DatabaseError::Misconfigured(why)
        } else {
            DatabaseError::Unavailable(why)
        }
    }
}

async fn connect(client: &Client, history: &mut ServerHistory) -> RedisResult<Connected> {
    let config =
        AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
    if history.append_only_was_off.is_none() {
        let commands: Option<String> = ask(&mut connection, &["INFO", "commandstats"]).await?;
        // `appendonly` can have been off in this run only if `CONFIG SET` was used. Redis 6.2 counts `CONFIG GET` with it.
        history.append_only_was_off =
            commands.map(|it| it.replace("config|get", "").contains("cmdstat_config"));
    }
    // This waits for nothing. The version would not show whether the ACL allows the command.
    let synced: Option<(u64, u64)> = ask(&mut connection, &["WAITAOF", "0", "0", "0"]).await?;
    inspect(connection, synced.is_some()).await
}

async fn inspect(
    mut connection: MultiplexedConnection,
    has_waitaof: bool,
) -> RedisResult<Connected> {
    let info: String = redis::cmd("INFO").query_async(&mut connection).await?;
    let config: Option<HashMap<_, _>> =
        ask(&mut connection, &["CONFIG", "GET", "*appendfsync*"]).await?;
    let server = Server::parse(&info, &config.unwrap_or_default(), has_waitaof);
    Ok(Connected { connection, server, checked_at: Instant::now() })
}

/// Returns `None` if the server lacks a command, or does not allow it. A server that is only busy or loading fails.
async fn ask<T: FromRedisValue>(
    connection: &mut MultiplexedConnection,
    words: &[&str],
) -> RedisResult<Option<T>> {
    match redis::Cmd::new().arg(words).query_async(connection).await {
        Err(error) if !matches!(error.code(), None | Some("BUSY" | "LOADING")) => Ok(None),
        outcome => outcome.map(Some),
    }
}
